//! A client of Levada's HTTP interface: typed requests, a [`Producer`] that batches and retries, a
//! [`TransactionalProducer`], a [`GroupConsumer`], and [`Follow`] for live records.
//!
//! Payloads are bytes or JSON text, never parsed trees. Not here: the types and error codes of the interface
//! (`levada-api`), and the command line.

#![warn(missing_docs)]

mod access;
mod client;
mod cluster;
mod error;
mod fetch;
mod follow;
mod group_consumer;
mod groups;
mod inlets;
mod lines;
mod login;
mod mirrors;
mod modules;
mod processors;
mod produce;
mod producer;
mod queues;
mod record;
mod retry;
mod schemas;
mod sql;
mod sse;
mod store;
mod topics;
mod transactional_producer;
mod transactions;

pub use client::{Client, ClientOptions};
pub use error::{ClientError, TlsError};
pub use fetch::{FetchQuery, FetchedPartition, FetchedTopic};
pub use follow::{Follow, FollowEvent};
pub use group_consumer::GroupConsumer;
pub use groups::{GroupFetched, GroupQuery, GroupRecord};
pub use levada_api::AcksWord;
pub use processors::StateQuery;
pub use produce::RawOptions;
pub use producer::{Delivery, DeliveryResult, Producer, ProducerOptions, ProducerTotals};
pub use queues::{Received, ReceivedRecord};
pub use record::{NewRecord, NewValue, Record};
pub use retry::Backoff;
pub use schemas::SchemaQuery;
pub use sql::SqlResponse;
pub use transactional_producer::{Transaction, TransactionalProducer};
pub use transactions::{ExecuteRecord, ExecuteResult, ExecuteTransaction};
