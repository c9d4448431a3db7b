//! Topics as Iceberg tables: the task that writes each table, and the calls behind the catalog. A good place to start
//! is `task`.
//!
//! [`TableService`] stands above the engine and has the calls of clients. [`reached`], [`check_file`] and
//! [`without_objects`] need no engine: backups, sweeps and restores use them.
//!
//! Not here: the formats of a table's files (`levada_iceberg`), deleting files (`levada_backup`), and the routes of the
//! catalog (`levada_http`). The tests are in `broker/services/backup/tests/it/tables`, where they share a simulated
//! store and cluster with those of backups.

mod calls;
mod data_file;
mod error;
mod files;
mod memory;
mod positions;
mod reads;
mod service;
mod task;

pub use calls::LoadedTable;
pub use error::CatalogError;
pub use files::{check_file, reached, without_objects};
pub use service::TableService;
