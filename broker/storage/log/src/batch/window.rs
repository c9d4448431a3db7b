//! The bytes of one read of a file. Batches that lie next to each other in them are sent as one piece, without a copy.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::{Batch, BatchError};

/// The bytes of one read, which its batches share.
#[derive(Clone, Default)]
pub(crate) struct Window(Arc<Bytes>);

impl Window {
    pub(crate) fn new(bytes: Bytes) -> Self {
        Self(Arc::new(bytes))
    }

    pub(crate) fn bytes(&self) -> &Bytes {
        &self.0
    }

    /// The batch that begins at `start`, as [`Batch::parse`] returns it.
    pub(crate) fn batch_at(&self, start: usize) -> Result<Batch, BatchError> {
        let mut batch = Batch::parse(&mut self.0.slice(start..))?;
        batch.window = Some(self.clone());
        Ok(batch)
    }
}

impl fmt::Debug for Window {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Window of {} bytes", self.0.len())
    }
}

impl Batch {
    /// Parses bytes that consist of whole batches. Those of one call need no copy in [`pieces`](Self::pieces).
    ///
    /// # Errors
    /// As [`parse`](Self::parse).
    pub fn parse_all(bytes: Bytes) -> Result<Vec<Self>, BatchError> {
        let window = Window::new(bytes);
        let mut batches = Vec::new();
        let mut start = 0;
        while start < window.bytes().len() {
            let batch = window.batch_at(start)?;
            start += batch.bytes().len();
            batches.push(batch);
        }
        Ok(batches)
    }

    /// The bytes of the batches in order, in as few pieces as is possible without a copy.
    pub fn pieces(batches: &[Self]) -> Vec<Bytes> {
        let runs = batches.chunk_by(Self::is_directly_before);
        runs.map(|run| {
            let Some(window) = run[0].window.as_ref().map(Window::bytes) else { return run[0].bytes().clone() };
            let start = run[0].bytes().as_ptr().addr() - window.as_ptr().addr();
            window.slice(start..start + run.iter().map(|batch| batch.bytes().len()).sum::<usize>())
        })
        .collect()
    }

    /// The bytes of the batches in one piece. They are copied unless they come from one read of a file.
    pub fn join(batches: &[Self]) -> Bytes {
        match &Self::pieces(batches)[..] {
            [only] => only.clone(),
            pieces => pieces.concat().into(),
        }
    }

    fn is_directly_before(&self, next: &Self) -> bool {
        matches!((&self.window, &next.window), (Some(own), Some(other)) if Arc::ptr_eq(&own.0, &other.0))
            && self.bytes().as_ptr_range().end == next.bytes().as_ptr()
    }
}

#[cfg(test)]
mod tests {
    use levada_model::{LeaderEpoch, Offset, Record, Timestamp};

    use super::*;
    use crate::{BatchBuilder, NewBatch};

    #[test]
    fn only_neighbours_in_one_window_become_one_piece() {
        let built = [0, 1, 2, 3].map(|offset| {
            let mut builder = BatchBuilder::new(NewBatch::default(), 0);
            builder.push(Timestamp(1), &Record::default());
            builder.finish().expect("nothing is compressed").stamp(Offset(offset), LeaderEpoch(0))
        });
        let window = Window::new(Batch::join(&built));
        let size = built[0].bytes().len();
        let read = [0, 1, 2, 3].map(|index| window.batch_at(index * size).expect("a batch"));
        assert_eq!(read, built);
        assert_eq!(Batch::join(&read[1..]).as_ptr_range(), window.bytes()[size..].as_ptr_range(), "no copy");

        let mixed = [&read[0], &read[2], &read[3], &built[0], &read[1]].map(Batch::clone);
        let sizes: Vec<_> = Batch::pieces(&mixed).iter().map(|piece| piece.len() / size).collect();
        assert_eq!(sizes, [1, 2, 1, 1]);
        assert_eq!(Batch::join(&mixed), mixed.map(|batch| batch.bytes().clone()).concat());
        assert!(Batch::join(&[]).is_empty());
    }
}
