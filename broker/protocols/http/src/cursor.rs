//! Cursors: a reader's positions as text that only the broker reads. The first byte is the version.
//!
//! Not here: the positions themselves (the engine), and the cursors of lists, which are names.

mod envelope;
mod group;
mod topics;

pub(crate) use group::{decode_group, encode_group};
pub(crate) use topics::{decode_topic, decode_topics, encode_topic, encode_topics};
