//! A message between nodes, and its frame: the number of pieces, the length of each, then the pieces. Numbers are 32
//! bits, big-endian. The first piece is the head.

use std::iter::once;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::Serialize;

use super::PeerRejection;

const NUMBER_BYTES: usize = size_of::<u32>();
/// The maximum number of pieces in a frame. An empty piece takes 4 bytes in the frame and 32 in memory.
const PIECES_MAX: usize = 1 << 20;

/// A request or a response between nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerMessage {
    /// One JSON value.
    pub head: Bytes,
    /// Bytes that travel as they are, such as record batches. The head says what they mean.
    pub parts: Vec<Bytes>,
}

impl PeerMessage {
    /// The frame as chunks to send in order. Head and parts are not copied.
    ///
    /// # Panics
    /// When a part has 4 GiB or more; the limits of requests are far below that.
    pub fn into_chunks(self) -> Vec<Bytes> {
        let mut table = BytesMut::with_capacity((self.parts.len() + 2) * NUMBER_BYTES);
        for number in [self.parts.len() + 1, self.head.len()].into_iter().chain(self.parts.iter().map(Bytes::len)) {
            table.put_u32(u32::try_from(number).expect("a piece is smaller than 4 GiB"));
        }
        once(table.freeze()).chain(once(self.head)).chain(self.parts).collect()
    }

    /// The frame in one buffer.
    pub fn encode(self) -> Bytes {
        self.into_chunks().concat().into()
    }

    /// Reads a frame. Head and parts are slices of it, and nothing is allocated by a size that it only declares.
    ///
    /// # Errors
    /// When the lengths in the frame do not add up to its size.
    pub fn decode(mut frame: Bytes) -> Result<Self, PeerRejection> {
        let count = take(&mut frame, NUMBER_BYTES)?.get_u32() as usize;
        if !(1..=PIECES_MAX).contains(&count) {
            return Err(PeerRejection::Malformed(format!("the frame has {count} pieces: expected 1 to {PIECES_MAX}")));
        }
        let mut lengths = take(&mut frame, count * NUMBER_BYTES)?;
        let head = take(&mut frame, lengths.get_u32() as usize)?;
        let parts = (1..count).map(|_| take(&mut frame, lengths.get_u32() as usize)).collect::<Result<_, _>>()?;
        if !frame.is_empty() {
            return Err(PeerRejection::Malformed(format!("{} bytes follow the frame's last piece", frame.len())));
        }
        Ok(Self { head, parts })
    }

    pub(crate) fn new(head: &impl Serialize, parts: Vec<Bytes>) -> Self {
        let head = serde_json::to_vec(head).expect("the types of peer calls have a JSON form");
        Self { head: head.into(), parts }
    }
}

fn take(frame: &mut Bytes, length: usize) -> Result<Bytes, PeerRejection> {
    if frame.len() < length {
        return Err(PeerRejection::Malformed(format!(
            "the frame declares {length} bytes where {} are left",
            frame.len()
        )));
    }
    Ok(frame.split_to(length))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn message() -> PeerMessage {
        PeerMessage::new(&7, vec![Bytes::from_static(b"ab"), Bytes::new()])
    }

    #[test]
    fn a_frame_has_the_documented_bytes_and_decodes_to_its_message() {
        let frame = message().encode();
        assert_eq!(frame[..], b"\0\0\0\x03\0\0\0\x01\0\0\0\x02\0\0\0\x007ab"[..]);
        assert_eq!(PeerMessage::decode(frame), Ok(message()));
    }

    #[test]
    fn a_frame_that_is_cut_or_too_long_or_declares_too_much_is_rejected() {
        let frame = message().encode();
        let cut = (0..frame.len()).map(|length| frame[..length].to_vec());
        let others = [[&frame[..], b"x"].concat(), vec![0; 4], vec![255; 64], vec![0, 0, 0, 1, 255, 255, 255, 255]];
        for bad in cut.chain(others) {
            assert_matches!(PeerMessage::decode(bad.clone().into()), Err(PeerRejection::Malformed(_)), "{bad:?}");
        }
    }
}
