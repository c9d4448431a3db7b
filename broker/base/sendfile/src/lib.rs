//! Parts of files that go from the page cache to a socket without a copy. Only Linux has this.
//!
//! hyper and the encoder of Kafka's protocol accept only bytes. So a part is *mapped* into memory, and passes through
//! them as ordinary [`Bytes`](bytes::Bytes) that no code reads. The socket recognises these bytes by their address, and
//! sends the file instead. A writer that does read them gets the right bytes too, but may have to wait for the disk.
//!
//! Not here: which parts may be sent without a check (`levada_log`).

#[cfg(target_os = "linux")]
mod mapping;
#[cfg(target_os = "linux")]
mod sending;

use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;

use bytes::Bytes;

#[cfg(not(target_os = "linux"))]
pub use elsewhere::{map, poll_write_vectored};
#[cfg(target_os = "linux")]
pub use sending::{map, poll_write_vectored};

/// Bytes of a file that never change, and are never cut off.
pub trait FilePart: Send + Sync + 'static {
    /// The open file. None if it is not a file of the system.
    fn descriptor(&self) -> Option<BorrowedFd<'_>>;

    /// Where the bytes are in the file.
    fn positions(&self) -> Range<u64>;

    /// Notes that some of the bytes are not in the page cache.
    fn note_eviction(&self);

    /// Reads all the bytes, and checks them. Blocks.
    ///
    /// # Errors
    /// If they cannot be read, or are damaged.
    fn read_checked(&self) -> io::Result<Bytes>;
}

#[cfg(not(target_os = "linux"))]
mod elsewhere {
    use std::io::{self, IoSlice};
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use tokio::io::AsyncWrite;
    use tokio::net::TcpStream;

    /// Always returns `None`.
    pub fn map(_: impl super::FilePart) -> Option<bytes::Bytes> {
        None
    }

    /// An ordinary write.
    pub fn poll_write_vectored(
        socket: &mut TcpStream,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(socket).poll_write_vectored(cx, slices)
    }
}
