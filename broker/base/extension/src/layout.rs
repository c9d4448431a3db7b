//! The bytes that modules receive and return, from the broker's side: input is encoded here, and results are decoded
//! and checked. `plugins/wit/0.1.0/layouts.md` describes them byte for byte.
//!
//! Decoders accept any bytes: they return a value or a typed error, and never allocate memory by a declared size. Not
//! here: the calls themselves (in the module host).
//!
//! How the host uses this for each call:
//!
//! - `transform`: [`CallBatch::encode`](crate::CallBatch::encode). [`check_verdicts`] checks a result of `keep`,
//!   [`decode_verdicts`] reads and checks one of `each`.
//! - `transform-json`: [`encode_json`] and [`decode_json_verdicts`]. If a record has no JSON form, the error names it,
//!   and [`CallBatch::split_at`](crate::CallBatch::split_at) separates it from the others. The host uses the same
//!   method to find the record that causes a failure.
//! - `partitioner`: [`Keys::encode`], then [`check_partitions`](crate::check_partitions).
//! - `assignor`: typed. Topics are indexes in `input.topics`; unknown topics of a member are left out.
//!   [`read_assignment`](crate::read_assignment) reads the result.
//! - `aggregator`: [`Groups::encode`](crate::Groups::encode). [`decode_accumulators`] expects
//!   [`Groups::fold_answers`](crate::Groups::fold_answers) items for `fold` and one for each group for the other calls.
//!   [`decode_values`] expects one for each group for `result`.
//! - `stateful`: [`encode_events`] and [`decode_reactions`], or [`encode_states`] and [`decode_states`].
//!
//! A guest's `fault` becomes [`ModuleCallError::Unsupported`](crate::ModuleCallError::Unsupported) or
//! [`Failed`](crate::ModuleCallError::Failed). Its reason is the guest's, cut to
//! [`MODULE_REASON_BYTES_MAX`](levada_model::limits::MODULE_REASON_BYTES_MAX). The host must limit the size of a call
//! before it encodes it: a batch that is larger than the guest's memory looks like a trap of the guest.

mod decode;
mod encode;
mod error;
mod events;
mod json;

pub(crate) use decode::{at_most, at_most_in_all};
pub use decode::{check_verdicts, decode_accumulators, decode_values, decode_verdicts};
pub use encode::{KeyRecord, Keys};
pub use error::{ModuleResultError, ModuleResultLimits};
pub use events::{decode_reactions, decode_states, encode_events, encode_states};
pub use json::{JsonFormError, decode_json_verdicts, encode_json};

/// The version of the layouts, which is the first byte of each.
pub const LAYOUT_VERSION: u8 = 1;

/// A length in the layouts.
fn len_u32(length: usize) -> u32 {
    u32::try_from(length).expect("the size of a call is limited far below 4 GiB")
}

/// Writes a length and the bytes; the length -1 is null.
fn put_nullable(bytes: &mut Vec<u8>, part: Option<&[u8]>) {
    let length = part.map_or(-1, |part| i32::try_from(part.len()).expect("a record is far below 2 GiB"));
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(part.unwrap_or_default());
}

/// Writes a length and the bytes.
fn put_bytes(bytes: &mut Vec<u8>, part: &[u8]) {
    bytes.extend_from_slice(&len_u32(part.len()).to_le_bytes());
    bytes.extend_from_slice(part);
}
