//! Dry runs: a module or a processor's document on given or stored records. Nothing is stored. Each dry run has
//! instances of its modules, so that the same one always has the same results. The explanation of a window is a dry run
//! too.

mod assignor;
mod explain;
mod history;
mod module;
mod processor;
mod report;
mod rules;
mod search;
mod slots;
mod stored_rows;
mod types;

pub(crate) use explain::explain_window;
pub use levada_api::{DryRunMember, DryRunTopic};
pub(crate) use module::dry_run_module;
pub(crate) use processor::{Span, dry_run_processor};
pub(crate) use slots::DryRunSlots;
pub use types::{
    CompareWith, DecodedText, DryRun, DryRunInput, DryRunOutput, DryRunRecord, DryRunReport, DryRunRow, DryRunSide,
    Explanation, ProcessorDryRun,
};
