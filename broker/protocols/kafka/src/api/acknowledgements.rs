//! The acknowledgements of ShareFetch and ShareAcknowledge, as the engine's ranges.

use std::ops::Range;

use levada_engine::{Acknowledgement, DEFAULT_REJECT_REASON};
use levada_model::Offset;

use crate::failure::{Failure, invalid};
use crate::messages::share_fetch::AcknowledgementBatch;

// The types of acknowledgements. With a gap, the client says that an offset has no record.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// The fewest ranges for the batches of one partition. A batch can declare any number of offsets, so the work depends
/// only on the number of its types. `may_renew` is the request's `is_renew_ack`.
pub(super) fn ranges(
    batches: &[AcknowledgementBatch],
    may_renew: bool,
) -> Result<Vec<(Range<Offset>, Acknowledgement)>, Failure> {
    let mut ranges: Vec<(Range<Offset>, Acknowledgement)> = Vec::new();
    for AcknowledgementBatch { first_offset, last_offset, acknowledge_types } in batches {
        let lowest = ranges.last().map_or(0, |(offsets, _)| offsets.end.0.cast_signed());
        if *first_offset < lowest || !(*first_offset..i64::MAX).contains(last_offset) {
            let rule = format!("expected ascending offsets from {lowest} on");
            return Err(invalid(format!("invalid acknowledgement of {first_offset} to {last_offset}: {rule}")));
        }
        let first = first_offset.cast_unsigned();
        let count = last_offset.abs_diff(*first_offset) + 1;
        let offsets_per_type = match acknowledge_types.len() as u64 {
            1 => count,
            types if types == count => 1,
            types => return Err(invalid(format!("{count} offsets have {types} types: expected 1 or {count}"))),
        };
        for (index, number) in (0..).zip(acknowledge_types) {
            let start = Offset(first + index);
            let end = start.advance(offsets_per_type);
            let acknowledgement = kind(*number, may_renew)?;
            match ranges.last_mut() {
                Some((offsets, before)) if *before == acknowledgement && offsets.end == start => offsets.end = end,
                _ => ranges.push((start..end, acknowledgement)),
            }
        }
    }
    Ok(ranges)
}

fn kind(number: i8, may_renew: bool) -> Result<Acknowledgement, Failure> {
    match number {
        GAP | ACCEPT => Ok(Acknowledgement::Accept),
        RELEASE => Ok(Acknowledgement::Release { delay_ms: None, jitter_percent: 0 }),
        REJECT => Ok(Acknowledgement::Reject { reason: DEFAULT_REJECT_REASON.into() }),
        RENEW if may_renew => Ok(Acknowledgement::Extend { lock_ms: None }),
        _ => {
            Err(invalid(format!("invalid type {number} of an acknowledgement: expected 0 to 3, or 4 with IsRenewAck")))
        }
    }
}
