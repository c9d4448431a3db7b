//! The search of a module's dry run for the records that fail. Not here: the end of a dry run at a record that is too
//! slow alone. The host does that, for processors too.

use std::ops::Range;

use levada_engine::in_parts;
use levada_extension::{ModuleCallError, ModuleVersion, WithExceptions};
use levada_model::limits;

use super::types::DryRunLimit;

/// The factor by which calls shrink after one was too slow. With halving, each step would cost another slow call.
const SLOW_CALL_PARTS: usize = 16;

/// The indexes of records on which a module fails, and why.
pub(super) type Faults = Vec<(usize, ModuleCallError)>;

/// Calls `call` for `count` records, and again with fewer after a failure. Returns the parts with their results, in
/// order.
pub(super) fn search<R>(
    version: &dyn ModuleVersion,
    count: usize,
    mut call: impl FnMut(Range<usize>) -> Result<R, ModuleCallError>,
) -> impl Iterator<Item = (Range<usize>, Result<R, ModuleCallError>)> {
    // The most records of a call, and the error that has lowered this number.
    let mut limit: Option<(usize, ModuleCallError)> = None;
    in_parts(count, move |part| {
        let records = part.len();
        if let Some((records_max, fault)) = &limit
            && records > *records_max
        {
            return Err(fault.clone());
        }
        check_budget(version)?;
        let result = call(part);
        match (&result, &mut limit) {
            (Err(ModuleCallError::Busy(_)), _) => {}
            (Err(fault), _) if fault.is_deadline() => {
                limit = Some((records.div_ceil(SLOW_CALL_PARTS).max(1), fault.clone()));
            }
            // A text that is half typed fails on all records, and each failure costs a new instance.
            (Err(fault), _) if records == 1 => limit = Some((1, fault.clone())),
            (Ok(_), Some((records_max, fault))) if !fault.is_deadline() => *records_max = records_max.saturating_mul(2),
            _ => {}
        }
        result
    })
}

/// The results for all records, without those on which the module fails.
///
/// # Errors
/// When the host is busy.
pub(super) fn collect<R>(
    parts: impl Iterator<Item = (Range<usize>, Result<WithExceptions<Vec<R>>, ModuleCallError>)>,
    faults: &mut Faults,
) -> Result<Vec<R>, ModuleCallError> {
    let mut results = Vec::new();
    for (part, result) in parts {
        match result {
            Ok(more) => {
                for (index, result) in part.zip(more.into_each()) {
                    match result {
                        Ok(result) => results.push(result),
                        Err(fault) => faults.push((index, fault)),
                    }
                }
            }
            Err(busy @ ModuleCallError::Busy(_)) => return Err(busy),
            Err(fault) => faults.push((part.start, fault)),
        }
    }
    Ok(results)
}

/// Checks that a dry run may continue. Each call has its own limit, but many calls may stay just below it.
fn check_budget(version: &dyn ModuleVersion) -> Result<(), ModuleCallError> {
    match version.stats().instructions {
        Some(used) if used > limits::DRY_RUN_INSTRUCTIONS_MAX => {
            Err(ModuleCallError::DryRunEnded(DryRunLimit::Instructions.to_string()))
        }
        _ => Ok(()),
    }
}
