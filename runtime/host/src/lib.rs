//! Runs modules: the only crate that names wasmtime. [`Host`] implements the broker's trait
//! [`ModuleHost`](levada_extension::ModuleHost), and limits everything that a module can use.
//!
//! - Time: a call has a limit of CPU time, which a thread of the operating system checks every few milliseconds.
//! - Memory: each instance has a limit, and so have all instances together.
//! - Threads: modules run on threads of the host, where each use of a module has a bounded queue.
//! - Permissions: a module may write to its log and change its counters. WASI has no files and no network.
//! - Trust: an instance that trapped is never used again, and every result is checked (in `levada-extension`).
//!
//! Not here: names, versions and uses of modules (`broker/engine/engine`), the reaction to an error (the caller's), the
//! byte layouts and the checks of results (`levada-extension`).

mod artifact;
mod compiler;
mod contract;
mod deadline;
mod engine;
mod host;
mod imports;
mod inspect;
mod instance;
mod pool;
mod records;
mod schema;
mod source_lines;
mod state;
mod telemetry;
mod threads;
mod time_limits;
mod upgrade;
mod version;
mod wasi;

pub use compiler::{Compiler, CompilerPriority, run_compiler};
pub use host::{Host, HostError, HostOptions};
pub use levada_extension::ModuleTimeLimits;
