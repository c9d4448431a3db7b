//! The rows of `EXPLAIN` for people. A table would put each tree on one line.

use std::io;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::output::Printer;

#[derive(Deserialize)]
struct Stage {
    /// The tree of relations. A broker of an earlier release sends none.
    plan: Option<String>,
    processor: String,
    /// The processor's definition; `None` for a stage that only a one-time query has.
    document: Option<Box<RawValue>>,
    /// Whether the query is routed, indexed and shared. Only the last stage of a `SELECT` has this.
    cost: Option<String>,
    /// Statements that make it cheaper.
    advice: Option<String>,
}

/// Prints the name of a stage, and below it the tree and the document. The costs of the query follow its last stage.
pub(super) fn print_stage(row: &RawValue, printer: &mut Printer) -> io::Result<()> {
    let stage: Stage = serde_json::from_str(row.get())?;
    printer.line(format!("stage {}", stage.processor))?;
    for line in stage.plan.unwrap_or_default().lines() {
        printer.line(format!("  {line}"))?;
    }
    if let Some(document) = stage.document {
        printer.line(format!("  definition: {}", document.get()))?;
    }
    for (title, text) in [("cost", stage.cost), ("to scan once for all values of the parameters", stage.advice)] {
        if let Some(text) = text {
            printer.line(title)?;
            text.lines().try_for_each(|line| printer.line(format!("  {line}")))?;
        }
    }
    Ok(())
}
