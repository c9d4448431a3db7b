//! Writes lines to standard error. A line that cannot be written is dropped: a full disk or a closed pipe stops no
//! command.
//!
//! A broker must not wait for a slow reader either. So its lines go through a queue to a thread.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// The maximum number of bytes that wait for the reader. Further lines are dropped.
const QUEUE_BYTES_MAX: usize = 4 << 20;
/// How long [`flush`] waits for a reader that takes no line.
const FLUSH_WAIT: Duration = Duration::from_secs(2);

static QUEUE: Mutex<Queue> = Mutex::new(Queue::new());
/// Signalled when a line was added.
static ADDED: Condvar = Condvar::new();
/// Signalled when a line was written.
static WRITTEN: Condvar = Condvar::new();

struct Queue {
    has_thread: bool,
    lines: VecDeque<Vec<u8>>,
    /// The size of the queued lines, including the line that the thread is writing.
    size_bytes: usize,
    /// The lines that were dropped since the last report.
    dropped: u64,
}

impl Queue {
    const fn new() -> Self {
        Self { has_thread: false, lines: VecDeque::new(), size_bytes: 0, dropped: 0 }
    }

    /// An empty queue accepts a line of any size.
    fn push(&mut self, line: Vec<u8>) {
        if self.size_bytes > 0 && self.size_bytes + line.len() > QUEUE_BYTES_MAX {
            self.dropped += 1;
        } else {
            self.size_bytes += line.len();
            self.lines.push_back(line);
        }
    }

    /// Notes the result of a write. Returns the number of dropped lines, if a report of it can be written now.
    fn end_write(&mut self, size_bytes: usize, is_written: bool) -> Option<u64> {
        self.size_bytes -= size_bytes;
        self.dropped += u64::from(!is_written);
        (is_written && self.size_bytes == 0 && self.dropped > 0).then(|| std::mem::take(&mut self.dropped))
    }
}

/// Starts the thread. From then on [`write`] never waits.
pub(crate) fn start_queue() -> io::Result<()> {
    thread::Builder::new().name("stderr".to_owned()).spawn(write_queue)?;
    lock().has_thread = true;
    Ok(())
}

/// Writes a line, which has its line break.
pub(crate) fn write(line: Vec<u8>) {
    let mut queue = lock();
    if queue.has_thread {
        queue.push(line);
        ADDED.notify_one();
    } else {
        drop(queue);
        drop(io::stderr().write_all(&line));
    }
}

/// Waits a short time until the queue is written. The end of the process drops the rest.
pub(crate) fn flush() {
    drop(WRITTEN.wait_timeout_while(lock(), FLUSH_WAIT, |queue| queue.size_bytes > 0));
}

fn write_queue() {
    loop {
        let next = ADDED.wait_while(lock(), |queue| queue.lines.is_empty());
        let Some(line) = next.unwrap_or_else(PoisonError::into_inner).lines.pop_front() else { continue };
        let is_written = io::stderr().write_all(&line).is_ok();
        let dropped = lock().end_write(line.len(), is_written);
        if let Some(lines) = dropped {
            tracing::warn!(lines, "log lines were dropped: standard error did not accept them");
        }
        WRITTEN.notify_all();
    }
}

fn lock() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_lines_are_reported_once_when_the_reader_has_caught_up() {
        let mut queue = Queue::new();
        let half = QUEUE_BYTES_MAX / 2;
        (0..5).for_each(|_| queue.push(vec![b'x'; half]));
        assert_eq!(queue.lines.len(), 2);
        assert_eq!(queue.end_write(half, true), None);
        assert_eq!(queue.end_write(half, false), None);
        for expected in [Some(4), None] {
            queue.push(vec![b'x']);
            assert_eq!(queue.end_write(1, true), expected);
        }
    }
}
