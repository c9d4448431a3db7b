//! The rows that a run prints, as a Markdown table for `broker/docs/internals/measurements.md`.

use std::io::Write;

use super::samples::Samples;

fn line(text: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{text}").expect("standard output takes it");
}

/// Prints the head of the table.
pub(crate) fn head() {
    line("| what | Levada | against | ratio | lowest to highest round |");
    line("|---|---|---|---|---|");
}

/// Prints a comparison. Its figure is the median of the ratios of all rounds.
pub(crate) fn row(what: &str, ours: &str, theirs: &str, ratio: Samples) {
    line(&format!("| {what} | {ours} | {theirs} | {ratio:.2} | {} |", ratio.spread(2)));
}

/// Prints a figure without a baseline.
pub(crate) fn figure(what: &str, ours: &str) {
    line(&format!("| {what} | {ours} | | | |"));
}
