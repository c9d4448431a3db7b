//! The memory for one read of a file. A read needs initialised bytes, and to zero a megabyte takes a tenth of a fetch's
//! CPU time. So the process keeps a few large buffers, and the next read overwrites one.

use std::ops::RangeInclusive;

use bytes::Bytes;
use parking_lot::Mutex;

/// The sizes of the buffers that are kept.
const KEPT_BYTES: RangeInclusive<usize> = (128 << 10)..=(1152 << 10);
const KEPT_BUFFERS_MAX: usize = 4;

/// The buffer that was used last is at the end, and is most likely in the processor's cache.
static KEPT: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// A buffer that is kept when its last user drops it.
struct ReusedBuffer(Vec<u8>);

/// Returns up to `size_bytes`. `read` gets a buffer with any content, and returns how many of its first bytes it has
/// overwritten.
pub(super) fn fill<E>(size_bytes: usize, read: impl FnOnce(&mut [u8]) -> Result<usize, E>) -> Result<Bytes, E> {
    if !KEPT_BYTES.contains(&size_bytes) {
        let mut buffer = vec![0; size_bytes];
        let read_bytes = read(&mut buffer)?;
        return Ok(Bytes::from(buffer).slice(..read_bytes));
    }
    let mut buffer =
        ReusedBuffer(take_kept(size_bytes).unwrap_or_else(|| vec![0; size_bytes.next_multiple_of(16 << 10)]));
    let read_bytes = read(&mut buffer.0[..size_bytes])?;
    Ok(Bytes::from_owner(buffer).slice(..read_bytes))
}

/// The budget for reads counts only the bytes that were read, so the buffer must not be much larger.
fn take_kept(size_bytes: usize) -> Option<Vec<u8>> {
    let mut kept = KEPT.lock();
    let index = kept.iter().rposition(|buffer| (size_bytes..=size_bytes + size_bytes / 8).contains(&buffer.len()))?;
    Some(kept.remove(index))
}

impl AsRef<[u8]> for ReusedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for ReusedBuffer {
    fn drop(&mut self) {
        let mut kept = KEPT.lock();
        if kept.len() == KEPT_BUFFERS_MAX {
            kept.remove(0);
        }
        kept.push(std::mem::take(&mut self.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(size_bytes: usize, byte: u8, read_bytes: usize) -> Bytes {
        let read = fill(size_bytes, |buffer| {
            assert_eq!(buffer.len(), size_bytes);
            buffer[..read_bytes].fill(byte);
            Ok::<_, ()>(read_bytes)
        });
        read.expect("the read succeeds")
    }

    #[test]
    fn a_read_has_only_its_own_bytes_and_keeps_them_while_buffers_are_reused() {
        let held = filled(200_000, 1, 200_000).slice(100..);
        for byte in 2..20 {
            let size_bytes = 200_000 + usize::from(byte % 8) * 100_000;
            drop(filled(size_bytes, 0xff, size_bytes));
            assert_eq!(filled(size_bytes, byte, 10), [byte; 10][..]);
            assert!(KEPT.lock().len() <= KEPT_BUFFERS_MAX);
        }
        assert!(held.iter().all(|byte| *byte == 1));
    }
}
