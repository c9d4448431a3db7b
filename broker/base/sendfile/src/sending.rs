//! The mapped parts of the process, and the write that recognises them.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::{BoxFuture, MaybeDone};
use levada_threads::run_blocking;
use parking_lot::{Mutex, RwLock};
use rustix::io::Errno;
use socket2::SockRef;
use tokio::io::{AsyncWrite, Interest};
use tokio::net::TcpStream;

use crate::FilePart;
use crate::mapping::Mapping;

/// The maximum size of one `sendfile`. A socket rarely takes more, and the page cache is asked for all of the bytes.
const SEND_BYTES_MAX: usize = 2 << 20;
/// Slices up to this total size are joined, because the copy and `send` cost less than `writev`.
const JOINED_BYTES_MAX: usize = 1 << 10;

/// The parts whose bytes exist, by their first address.
static PARTS: RwLock<BTreeMap<usize, Arc<MappedPart>>> = RwLock::new(BTreeMap::new());

/// Set when the system has refused `sendfile`, as some file systems and sandboxes do. Then no more parts are mapped.
static IS_REFUSED: AtomicBool = AtomicBool::new(false);

struct MappedPart {
    file: Arc<dyn FilePart>,
    mapping: Mapping,
    /// The read from disk, which begins once the page cache has lost some of the bytes.
    reload: Mutex<Option<MaybeDone<BoxFuture<'static, io::Result<Bytes>>>>>,
}

/// The owner of the bytes of a part. The part is in [`PARTS`] until this is dropped.
struct ListedPart(Arc<MappedPart>);

/// The bytes of a part, for [`poll_write_vectored`]. None unless all are in the page cache, and the system can send
/// them.
pub fn map(file: impl FilePart) -> Option<Bytes> {
    if IS_REFUSED.load(Ordering::Relaxed) {
        return None;
    }
    let mapping = Mapping::new(file.descriptor()?, file.positions())?;
    if !mapping.is_cached(0..mapping.bytes().len()) {
        file.note_eviction();
        return None;
    }
    let part = Arc::new(MappedPart { file: Arc::new(file), mapping, reload: Mutex::default() });
    PARTS.write().insert(part.address(), part.clone());
    Some(Bytes::from_owner(ListedPart(part)))
}

/// Like the method of [`AsyncWrite`], but sends the bytes of [`map`] from their file. It never waits for the disk: if
/// the page cache has lost bytes since, a blocking thread reads and checks them.
pub fn poll_write_vectored(
    socket: &mut TcpStream,
    cx: &mut Context<'_>,
    slices: &[IoSlice<'_>],
) -> Poll<io::Result<usize>> {
    let Some((index, part)) = first_mapped(slices) else { return poll_write_memory(socket, cx, slices) };
    let (head, rest) = slices.split_at(index);
    if head.iter().any(|slice| !slice.is_empty()) {
        // So the head and the first bytes of the file share a packet.
        let flags = libc::MSG_MORE | libc::MSG_NOSIGNAL;
        return poll_call(socket, cx, || SockRef::from(&*socket).send_vectored_with_flags(head, flags));
    }
    part.poll_send(socket, cx, part.range_of(rest))
}

fn poll_write_memory(socket: &mut TcpStream, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
    if slices.iter().map(|slice| slice.len()).sum::<usize>() > JOINED_BYTES_MAX {
        return Pin::new(socket).poll_write_vectored(cx, slices);
    }
    let mut joined = [0; JOINED_BYTES_MAX];
    let length = io::Write::write_vectored(&mut &mut joined[..], slices)?;
    Pin::new(socket).poll_write(cx, &joined[..length])
}

/// The index of the first slice that has mapped bytes, and their part.
fn first_mapped(slices: &[IoSlice<'_>]) -> Option<(usize, Arc<MappedPart>)> {
    let parts = PARTS.read();
    slices.iter().enumerate().find_map(|(index, slice)| {
        let (_, part) = parts.range(..=slice.as_ptr().addr()).next_back()?;
        let is_mapped = !slice.is_empty() && part.mapping.bytes().as_ptr_range().contains(&slice.as_ptr());
        is_mapped.then(|| (index, part.clone()))
    })
}

/// Makes a call that writes to the socket, as soon as the socket has room.
fn poll_call<T>(socket: &TcpStream, cx: &mut Context<'_>, call: impl Fn() -> io::Result<T>) -> Poll<io::Result<T>> {
    loop {
        ready!(socket.poll_write_ready(cx))?;
        match socket.try_io(Interest::WRITABLE, &call) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => (),
            done => return Poll::Ready(done),
        }
    }
}

/// Whether `sendfile` does not work here. sendfile(2) advises reading and writing then. A filter of system calls gives
/// `EPERM`.
fn is_refusal(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP | Errno::PERM))
}

impl MappedPart {
    fn address(&self) -> usize {
        self.mapping.bytes().as_ptr().addr()
    }

    /// Returns the range of the part that the first slice and the contiguous slices after it cover.
    fn range_of(&self, slices: &[IoSlice<'_>]) -> Range<usize> {
        let start = slices[0].as_ptr().addr() - self.address();
        let mut end = start;
        for slice in slices {
            if slice.as_ptr().addr() != self.address() + end {
                break;
            }
            end += slice.len();
        }
        // The next address may be that of another part.
        start..end.min(self.mapping.bytes().len()).min(start + SEND_BYTES_MAX)
    }

    fn poll_send(&self, socket: &mut TcpStream, cx: &mut Context<'_>, range: Range<usize>) -> Poll<io::Result<usize>> {
        let mut reload = self.reload.lock();
        if reload.is_none() {
            match ready!(poll_call(socket, cx, || self.send_if_cached(socket, range.clone()))) {
                Ok(Some(sent)) => return Poll::Ready(Ok(sent)),
                Ok(None) => self.file.note_eviction(),
                Err(error) if is_refusal(&error) => {
                    if !IS_REFUSED.swap(true, Ordering::Relaxed) {
                        tracing::warn!(%error, "the system refuses sendfile, so records are copied to sockets");
                    }
                }
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        let reload = reload.get_or_insert_with(|| {
            let file = self.file.clone();
            MaybeDone::Future(Box::pin(run_blocking(move || file.read_checked())))
        });
        ready!(Pin::new(&mut *reload).poll(cx));
        match Pin::new(reload).output_mut().expect("it has ended") {
            Ok(bytes) => Pin::new(socket).poll_write(cx, &bytes[range]),
            Err(error) => Poll::Ready(Err(io::Error::new(error.kind(), error.to_string()))),
        }
    }

    fn send_if_cached(&self, socket: &TcpStream, range: Range<usize>) -> io::Result<Option<usize>> {
        if !self.mapping.is_cached(range.clone()) {
            return Ok(None);
        }
        let file = self.file.descriptor().expect("it was mapped");
        let mut position = self.file.positions().start + range.start as u64;
        Ok(Some(rustix::fs::sendfile(socket, file, Some(&mut position), range.len())?))
    }
}

impl AsRef<[u8]> for ListedPart {
    fn as_ref(&self) -> &[u8] {
        self.0.mapping.bytes()
    }
}

impl Drop for ListedPart {
    fn drop(&mut self) {
        PARTS.write().remove(&self.0.address());
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::future::poll_fn;
    use std::io::Write;
    use std::os::fd::{AsFd, BorrowedFd};
    use std::sync::atomic::AtomicUsize;

    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    /// More than a socket takes at once, and at neither end a whole page.
    const PART: Range<usize> = 5_000..9_000_000;

    struct TestPart {
        file: File,
        evictions: Arc<AtomicUsize>,
        /// The result of a read from the disk; none if that finds damage.
        on_disk: Option<Bytes>,
    }

    impl FilePart for TestPart {
        fn descriptor(&self) -> Option<BorrowedFd<'_>> {
            Some(self.file.as_fd())
        }

        fn positions(&self) -> Range<u64> {
            PART.start as u64..PART.end as u64
        }

        fn note_eviction(&self) {
            self.evictions.fetch_add(1, Ordering::Relaxed);
        }

        fn read_checked(&self) -> io::Result<Bytes> {
            self.on_disk.clone().ok_or(ErrorKind::InvalidData.into())
        }
    }

    /// A file, its part, and the bytes of the part.
    fn written(is_damaged: bool) -> (File, TestPart, Bytes) {
        let content = Bytes::from((0..251).collect::<Vec<u8>>().repeat(40_000));
        let mut file = tempfile::tempfile().expect("a file");
        file.write_all(&content).expect("it is written");
        let on_disk = (!is_damaged).then(|| content.slice(PART));
        let part = TestPart { file: file.try_clone().expect("a descriptor"), evictions: Arc::default(), on_disk };
        (file, part, content.slice(PART))
    }

    /// Takes all pages out of the page cache, on any file system. A read of the file then finds zeros.
    fn evict(file: &File) {
        file.set_len(0).expect("it is cut");
        file.set_len(PART.end as u64).expect("it grows");
    }

    /// What a client receives, and how the writes have ended.
    async fn send(pieces: &[&[u8]]) -> (Vec<u8>, io::Result<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut client = TcpStream::connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
        let (mut server, _) = listener.accept().await.expect("the client");
        let writing = async move {
            let mut slices: Vec<_> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
            let mut rest = &mut slices[..];
            while !rest.is_empty() {
                let count = poll_fn(|cx| poll_write_vectored(&mut server, cx, rest)).await?;
                IoSlice::advance_slices(&mut rest, count);
            }
            Ok(())
        };
        let mut received = Vec::new();
        let (written, read) = tokio::join!(writing, client.read_to_end(&mut received));
        read.expect("the connection ends cleanly");
        (received, written)
    }

    #[tokio::test]
    async fn pieces_of_a_part_arrive_in_order_among_other_bytes() {
        let (_file, part, content) = written(true);
        let mapped = map(part).expect("it was just written");
        let pieces = |bytes: &Bytes| {
            let empty = Bytes::new();
            let other = Bytes::from("other");
            [
                other.clone(),
                empty,
                bytes.slice(..7),
                bytes.slice(7..),
                other.clone(),
                bytes.slice(9..20),
                bytes.slice(..3),
                other,
            ]
        };
        let (received, written) = send(&pieces(&mapped).each_ref().map(|piece| &piece[..])).await;
        written.expect("nothing is read from the disk");
        assert!(received == pieces(&content).concat());
        assert!(mapped == content, "a writer that reads the bytes gets the same");
        let address = mapped.as_ptr().addr();
        let part = Arc::downgrade(&PARTS.read()[&address]);
        drop(mapped);
        assert!(part.upgrade().is_none(), "the mapping and the file end with the bytes");
    }

    #[test]
    fn a_part_that_is_not_in_the_page_cache_is_not_mapped() {
        let (file, part, _) = written(false);
        let evictions = part.evictions.clone();
        evict(&file);
        assert!(map(part).is_none());
        assert_eq!(evictions.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn bytes_that_leave_the_page_cache_before_they_are_sent_are_read_and_checked() {
        for is_damaged in [false, true] {
            let (file, part, content) = written(is_damaged);
            let evictions = part.evictions.clone();
            let mapped = map(part).expect("it was just written");
            evict(&file);
            let (received, written) = send(&[&mapped[1..]]).await;
            assert_eq!(written.is_err(), is_damaged);
            assert!(received == if is_damaged { &[][..] } else { &content[1..] });
            assert_eq!(evictions.load(Ordering::Relaxed), 1);
        }
    }
}
