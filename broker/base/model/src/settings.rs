//! The settings of topics, queues and tables.

pub(crate) mod config;
pub(crate) mod kafka_settings;
pub(crate) mod table_schema;
