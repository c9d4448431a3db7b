//! Write modules for Levada: filters, transforms, partitioners, assignors, aggregators and stateful modules, as
//! WebAssembly.
//!
//! A complete filter, which keeps strong earthquakes:
//!
//! ```
//! use levada_plugin::{Fields, Filter, Module, Record};
//! use serde::Deserialize;
//!
//! #[derive(Deserialize)]
//! struct Strong {
//!     at_least: f64,
//! }
//!
//! #[derive(Deserialize)]
//! struct Quake {
//!     magnitude: f64,
//! }
//!
//! impl Module for Strong {
//!     type Config = Self;
//!     const FIELDS: Fields = Fields::VALUE;
//!
//!     fn new(config: Self) -> Result<Self, String> {
//!         Ok(config)
//!     }
//! }
//!
//! impl Filter for Strong {
//!     fn keep(&self, record: &Record<'_>) -> bool {
//!         record.json::<Quake>().is_ok_and(|quake| quake.magnitude >= self.at_least)
//!     }
//! }
//!
//! levada_plugin::export!(Strong: filter);
//! # // A test, which needs no WebAssembly.
//! # use levada_plugin::testing::{TestRecord, filter};
//! let records = [r#"{"magnitude":6.1}"#, r#"{"magnitude":2.5}"#, "no JSON"].map(TestRecord::value);
//! assert_eq!(filter(&Strong { at_least: 5.0 }, &records), [true, false, false]);
//! ```
//!
//! Its `Cargo.toml` needs `crate-type = ["cdylib"]`. `cargo build --release --target wasm32-wasip1` then creates
//! a `.wasm` file for the broker. [`testing`] runs a module in native tests, with the same bytes that the broker sends.
//!
//! A module names the parts of a record that it reads ([`Module::FIELDS`]); other parts are null. The only clock and
//! source of random numbers is [`Call`], so that the broker can repeat a call and get the same result. A module may
//! write to its log ([`log`]) and has counters ([`counter`]). A panic stops the instance. Then the broker finds the
//! record that caused it, writes the record's offset and the message to the module's log, and handles the record as its
//! user configured.
//!
//! Not here: the contract itself (`plugins/wit`), which this crate hides.

#![warn(missing_docs)]

mod aggregator;
mod assignor;
#[doc(hidden)]
pub mod bindings;
mod export;
mod host;
mod layout;
mod module;
mod partitioner;
mod pointer;
mod random;
mod stateful;
pub mod testing;
mod transform;

pub use aggregator::{Aggregator, Group, Window};
pub use assignor::{Assignor, AssignorInput, Member, Partition, Topic, TopicPartition};
#[doc(hidden)]
pub use export::glue;
pub use host::{Level, counter, log};
pub use layout::{Headers, KeyRecord, LayoutError, Record};
pub use module::{Call, Fault, Fields, Module, NoConfig};
pub use partitioner::{Partitioner, default_partition, murmur2};
pub use pointer::{Pointer, PointerError};
pub use stateful::{Event, EventRecord, Reaction, Stateful};
pub use transform::{Emitted, Filter, Transform, Verdict};
