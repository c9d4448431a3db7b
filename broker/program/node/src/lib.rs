//! A node: one running broker. It owns the data directory, opens the engine, and starts and stops the listeners in the
//! right order.
//!
//! Not here: what a listener does (`levada_http`, `levada_kafka`), what the engine does, and the command line.

mod cluster_settings;
mod directory_lock;
mod error;
mod jwt_keys;
mod kafka_settings;
mod node;
mod operator_files;
mod options;
mod process_limits;
mod process_metrics;
mod store_settings;
mod tls;

pub use directory_lock::DirectoryLock;
pub use error::{ReadyError, ShutdownError, StartError};
pub use jwt_keys::JwtSettings;
pub use kafka_settings::KafkaSettings;
pub use levada_access::Secret;
pub use levada_engine::{ClusterOptions, ClusterTiming, Engine, LoginMode, RecoveryLosses, Watermarks};
pub use levada_extension::ModuleHost;
pub use levada_http::{ClusterSecret, OidcOptions, OptionError, ServerOptions, StartError as ServerStartError};
pub use node::{Node, start, start_with, start_with_modules};
pub use operator_files::OperatorFiles;
pub use options::{EngineSettings, NodeOptions};
pub use process_limits::resident_bytes;
pub use store_settings::StoreSettings;
pub use tls::{TlsSettings, authority_file};
