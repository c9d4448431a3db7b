//! SQL statements, bounded, push and live queries, look-ups by key, and the dry run of a schema. They stand above the
//! processors, which do not know them.
//!
//! Every call names its [`Principal`](levada_model::Principal) and checks its permissions. A good place to start is
//! `calls`: every call of [`QueryService`] begins there.
//!
//! Not here: the language (`levada_sql`), the tasks of persistent queries (`levada_processors`), and HTTP.

mod bearer;
mod calls;
mod catalog;
mod changes;
mod dry_run;
mod error;
mod feed;
mod hidden_records;
mod key_index;
mod lines;
mod live;
mod live_run;
mod lookup;
mod memory;
mod mirrors;
mod planning;
mod prepared;
mod query;
mod reader;
mod request_context;
mod run;
mod running;
mod runs;
mod sample;
mod schema_versions;
mod second_rows;
mod service;
mod spelled_tables;
mod statements;
mod stored_params;
mod tombstones;
mod views;
mod warning_watches;
mod watcher;

pub use bearer::{BearerError, BearerLines};
pub use error::{ApplyError, QueryCause, QueryError};
pub use feed::{FedRead, FeedNews, FeedSubscription, Feeds};
pub use lines::SqlLines;
pub use lookup::LookedUp;
pub use mirrors::{CommitRecord, DeclarationHash, MirrorFuture, MirrorProgress, TableCommit};
pub use service::{QueryService, QueryStats};
pub use statements::SqlWriteOptions;
