//! Compares the results of two versions of a module in a dry run.

use std::collections::BTreeMap;

use levada_extension::ModuleCallError;
use levada_model::{CollectTree, PartitionIndex};

use crate::dry_runs::types::{DryRunOutput, DryRunRecord, DryRunSide};

/// The indexes of the records or members for which two versions differ.
pub(super) fn differences(records: &[DryRunRecord], inputs: usize, a: &DryRunSide, b: &DryRunSide) -> Vec<usize> {
    match (by_input(records, a), by_input(records, b)) {
        (Ok(a), Ok(b)) => (0..inputs).filter(|index| a[*index] != b[*index]).collect(),
        (a, b) if a.as_ref().err() == b.as_ref().err() => Vec::new(),
        _ => (0..inputs).collect(),
    }
}

/// The result for each record or member, in a form that can be compared.
fn by_input<'a>(records: &[DryRunRecord], side: &'a DryRunSide) -> Result<Vec<String>, &'a ModuleCallError> {
    let results: Vec<String> = match side.output.as_ref()? {
        DryRunOutput::Verdicts(verdicts) => verdicts.iter().map(|verdict| format!("{verdict:?}")).collect(),
        DryRunOutput::Assignment(shares) => shares.iter().map(|share| format!("{share:?}")).collect(),
        DryRunOutput::Partitions(partitions) => partitions.iter().map(PartitionIndex::to_string).collect(),
        DryRunOutput::Values(values) => {
            let values: BTreeMap<_, _> = values.iter().map(|(key, value)| (key, value)).collect_tree();
            let indexes = side.answered(records.len());
            indexes.map(|index| format!("{:?}", values.get(&records[index].record.key))).collect()
        }
    };
    let mut by_input: BTreeMap<usize, String> =
        side.faults.iter().map(|(index, fault)| (*index, format!("fails: {fault}"))).collect_tree();
    by_input.extend(side.answered(results.len() + side.faults.len()).zip(results));
    Ok(by_input.into_values().collect())
}
