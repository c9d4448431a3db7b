//! The memory for the records of bodies, from their parsing until they are stored. Small records need many times the
//! size of their body. Not here: the bytes of the body itself (`request/input`).
//!
//! A request may wait for this memory, because the requests that use it have their whole bodies: no slow client
//! keeps it.

use std::sync::Arc;
use std::time::Duration;

use levada_api::{ErrorCode, Problem};
use levada_model::limits::{PARSING_WAIT_MS, REQUEST_RECORDS_MAX};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// What a record needs beside its bytes: its parsed forms, its place in a batch, and its line of the response.
const RECORD_BYTES: usize = 400;
/// A request that needs no more never waits.
const FREE_BYTES: usize = 1 << 20;

/// The budget of a server.
pub(crate) struct ParseMemory {
    free: Arc<Semaphore>,
    bytes_max: usize,
}

/// A part of the budget, until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct ParseShare {
    _permit: Option<OwnedSemaphorePermit>,
}

impl ParseMemory {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { free: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    /// Waits for the memory of a body in which each record has one of the `signs`, such as `{`.
    ///
    /// # Errors
    /// As [`reserve`](Self::reserve).
    pub(crate) async fn reserve_for(&self, body: &[u8], signs: &[u8]) -> Result<ParseShare, Problem> {
        if needed_bytes(body.len(), body.len()) <= FREE_BYTES {
            return Ok(ParseShare::default());
        }
        let records = signs.iter().map(|sign| memchr::memchr_iter(*sign, body).count()).sum();
        self.reserve(body.len(), records).await
    }

    /// Waits for the memory of so many records. A body that needs more than the budget runs alone.
    ///
    /// # Errors
    /// 503 if the memory does not become free in time.
    pub(crate) async fn reserve(&self, body_bytes: usize, records: usize) -> Result<ParseShare, Problem> {
        let bytes = needed_bytes(body_bytes, records);
        if bytes <= FREE_BYTES {
            return Ok(ParseShare::default());
        }
        let permits = u32::try_from(bytes.min(self.bytes_max)).expect("the budget is below 4 GiB");
        let acquired = Arc::clone(&self.free).acquire_many_owned(permits);
        let permit = timeout(Duration::from_millis(PARSING_WAIT_MS), acquired).await.map_err(|_| {
            Problem::new(ErrorCode::Overloaded, "the memory for the records of large requests is full; try again")
        })?;
        Ok(ParseShare { _permit: Some(permit.expect("the semaphore is never closed")) })
    }
}

/// The bytes of a body are copied at most twice: into records, and into batches.
fn needed_bytes(body_bytes: usize, records: usize) -> usize {
    2 * body_bytes + records.min(REQUEST_RECORDS_MAX) * RECORD_BYTES
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn many_records_wait_for_each_other_and_few_records_pass() {
        let memory = ParseMemory::new(2 * FREE_BYTES);
        let many = b"{},".repeat(10_000);
        let first = memory.reserve_for(&many, b"{").await.expect("it runs alone");
        let mut second = pin!(memory.reserve_for(&many, b"{"));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(
            memory.reserve_for(&vec![b'x'; many.len()], b"{").now_or_never().is_some_and(|reserved| reserved.is_ok())
        );
        drop(first);
        let _second = second.await.expect("the memory is free");
        assert_eq!(memory.reserve_for(&many, b"{").await.expect_err("it waits too long").code, ErrorCode::Overloaded);
    }
}
