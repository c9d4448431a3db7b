//! Bytes on their way to a socket, in pieces, so that large ones are never copied.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::Bytes;

/// A smaller piece is copied, which costs less than keeping it apart.
const SHARED_BYTES_MIN: usize = 2 << 10;

/// A queue of bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct Pieces {
    /// The pieces before the last one. Each has at least one byte.
    before: VecDeque<Bytes>,
    before_bytes: usize,
    last: Vec<u8>,
}

impl Pieces {
    pub(super) fn len(&self) -> usize {
        self.before_bytes + self.last.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The last piece, to write into.
    pub(super) fn last_mut(&mut self) -> &mut Vec<u8> {
        &mut self.last
    }

    pub(super) fn push(&mut self, piece: Bytes) {
        if piece.len() < SHARED_BYTES_MIN {
            return self.last.extend_from_slice(&piece);
        }
        self.end_last();
        self.before_bytes += piece.len();
        self.before.push_back(piece);
    }

    /// Appends bytes that another value owns, like [`push`](Self::push).
    pub(super) fn push_owned(&mut self, owner: impl AsRef<[u8]> + Send + 'static) {
        match owner.as_ref() {
            small if small.len() < SHARED_BYTES_MIN => self.last.extend_from_slice(small),
            _ => self.push(Bytes::from_owner(owner)),
        }
    }

    pub(super) fn slices(&self) -> impl Iterator<Item = IoSlice<'_>> {
        self.before.iter().map(|piece| &piece[..]).chain([&self.last[..]]).map(IoSlice::new)
    }

    /// Removes the first `bytes`, and gives them to `take` piece by piece.
    ///
    /// # Panics
    /// If there are fewer.
    pub(super) fn remove_first(&mut self, mut bytes: usize, mut take: impl FnMut(Bytes)) {
        let of_last = bytes.saturating_sub(self.before_bytes);
        bytes -= of_last;
        self.before_bytes -= bytes;
        while let Some(whole) = self.before.pop_front_if(|piece| piece.len() <= bytes) {
            bytes -= whole.len();
            take(whole);
        }
        if bytes > 0 {
            take(self.before[0].split_to(bytes));
        }
        if of_last > 0 {
            let mut rest = Bytes::from(std::mem::take(&mut self.last));
            take(rest.split_to(of_last));
            self.push(rest);
        }
    }

    fn end_last(&mut self) {
        if !self.last.is_empty() {
            self.before_bytes += self.last.len();
            self.before.push_back(std::mem::take(&mut self.last).into());
        }
    }
}

impl From<Vec<u8>> for Pieces {
    fn from(last: Vec<u8>) -> Self {
        Self { last, ..Self::default() }
    }
}

#[cfg(test)]
impl Pieces {
    pub(super) fn to_vec(&self) -> Vec<u8> {
        self.slices().flat_map(|slice| slice.to_vec()).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn bytes_leave_in_the_order_in_which_they_came(
            steps in prop::collection::vec((0..2 * SHARED_BYTES_MIN, 0..2 * SHARED_BYTES_MIN), 1..12),
        ) {
            let mut pieces = Pieces::default();
            let mut expected = Vec::new();
            let mut source = (0..251).cycle();
            for (added, removed) in steps {
                let piece: Vec<u8> = source.by_ref().take(added).collect();
                expected.extend_from_slice(&piece);
                pieces.push(piece.into());
                let removed = removed.min(expected.len());
                let mut taken = Vec::new();
                pieces.remove_first(removed, |piece| taken.extend_from_slice(&piece));
                prop_assert!(expected.drain(..removed).eq(taken));
                prop_assert!(pieces.len() == expected.len() && pieces.to_vec() == expected);
            }
        }
    }
}
