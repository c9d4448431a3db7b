//! What each connection is doing and since when: to close those that are idle, stalled or silent for too long, and to
//! find one that can be closed for another.

use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use levada_model::{Clock, SystemClock};
use levada_tls::Stream;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::options::ServerOptions;

/// At the connection limit, a connection that has sent no complete request head for this long is closed to make room.
const SILENT_MS: u64 = 1_000;
/// The times of another node's connection. That node closes an idle one earlier, whatever the options for clients are.
const PEER_TIMES: Times = Times { header_ms: 30_000, idle_ms: 75_000, write_ms: 30_000 };

/// How long a connection may be without activity, in milliseconds.
#[derive(Clone, Copy)]
pub(super) struct Times {
    header_ms: u64,
    idle_ms: u64,
    write_ms: u64,
}

impl Times {
    pub(super) fn new(options: &ServerOptions) -> Self {
        Self {
            header_ms: whole_ms(options.header_timeout),
            idle_ms: whole_ms(options.idle_timeout),
            write_ms: whole_ms(options.write_timeout),
        }
    }

    /// How often to check whether a connection is late.
    fn check_interval(self) -> Duration {
        Duration::from_millis((self.header_ms.min(self.idle_ms).min(self.write_ms) / 2).max(1))
    }
}

fn whole_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The open connections, to find the late ones, and an idle one that can be closed for another.
#[derive(Default)]
pub(super) struct OpenConnections {
    listed: Mutex<HashMap<u64, Arc<Activity>>>,
    next_id: AtomicU64,
    /// Whether a connection waits for a permit.
    is_full: AtomicBool,
    became_idle: Notify,
}

impl OpenConnections {
    /// Notifies the connections that are late, until the list is dropped. With a timer for each connection, every
    /// waiting stream would wake for each check.
    pub(super) async fn find_late(list: Weak<Self>, times: Times) {
        let mut check = interval(times.check_interval());
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            check.tick().await;
            let Some(open) = list.upgrade() else { return };
            let now_ms = now_ms();
            for late in open.listed.lock().values().filter(|activity| activity.close_reason(now_ms, times).is_some()) {
                late.found_late.notify_one();
            }
        }
    }

    /// Sets whether a connection waits for a permit. Only then the others notify when they become idle.
    pub(super) fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::SeqCst);
    }

    /// Lists a connection until the returned value is dropped.
    pub(super) fn list(&self, activity: &Arc<Activity>) -> Listed<'_> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.listed.lock().insert(id, Arc::clone(activity));
        Listed { open: self, id }
    }

    /// Requests the connection that is idle for longest to close; returns when there may be another one to close.
    pub(super) async fn close_idle(&self) {
        let longest = {
            let listed = self.listed.lock();
            let now_ms = now_ms();
            let clients = listed.values().filter(|activity| !activity.is_peer.load(Ordering::Relaxed));
            let idle = clients.filter(|activity| activity.is_idle() || activity.is_silent(now_ms));
            idle.min_by_key(|activity| activity.since_ms.load(Ordering::Relaxed)).cloned()
        };
        if let Some(longest) = longest {
            longest.close_requests.notify_one();
        }
        // No notification comes when a connection becomes silent, or when a client has read the rest of a response.
        let _ = timeout(Duration::from_millis(SILENT_MS), self.became_idle.notified()).await;
    }
}

/// A connection's entry in the list.
pub(super) struct Listed<'a> {
    open: &'a OpenConnections,
    id: u64,
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.open.listed.lock().remove(&self.id);
    }
}

/// What a connection is doing, and since when.
pub(super) struct Activity {
    is_peer: AtomicBool,
    doing: AtomicU8,
    since_ms: AtomicU64,
    /// When the client stopped reading; [`NEVER`] while it reads.
    stalled_ms: AtomicU64,
    /// Notified when the connection has to close as soon as it is idle.
    close_requests: Notify,
    found_late: Notify,
    open: Arc<OpenConnections>,
}

/// The connection is between two requests.
const IDLE: u8 = 0;
/// The head of a request is awaited: of the first one from the start, of others from their first byte.
const HEAD: u8 = 1;
/// A request is processed, or its response is sent.
const BUSY: u8 = 2;
const NEVER: u64 = u64::MAX;

/// The time of a clock that stops while the whole process is stopped, so that requests which arrived then are read
/// before a connection is late.
pub(super) fn now_ms() -> u64 {
    SystemClock.tick().0
}

impl Activity {
    pub(super) fn new(open: &Arc<OpenConnections>) -> Self {
        Self {
            is_peer: AtomicBool::new(false),
            doing: AtomicU8::new(HEAD),
            since_ms: AtomicU64::new(now_ms()),
            stalled_ms: AtomicU64::new(NEVER),
            close_requests: Notify::new(),
            found_late: Notify::new(),
            open: Arc::clone(open),
        }
    }

    /// Returns when the connection has to close as soon as it is idle.
    pub(super) async fn close_requested(&self) {
        self.close_requests.notified().await;
    }

    /// Returns why the connection has to close at once.
    pub(super) async fn until_late(&self, times: Times) -> &'static str {
        loop {
            self.found_late.notified().await;
            // Bytes may have passed since the check.
            if let Some(reason) = self.close_reason(now_ms(), times) {
                return reason;
            }
        }
    }

    /// Notes that another node uses the connection, which is then never closed for a client.
    pub(super) fn set_peer(&self) {
        self.is_peer.store(true, Ordering::Relaxed);
    }

    fn set(&self, doing: u8) {
        self.since_ms.store(now_ms(), Ordering::Relaxed);
        self.doing.store(doing, Ordering::SeqCst);
        if doing == IDLE && self.open.is_full.load(Ordering::SeqCst) {
            self.open.became_idle.notify_one();
        }
    }

    fn received_bytes(&self) {
        if self.doing.load(Ordering::Relaxed) == IDLE {
            self.set(HEAD);
        }
    }

    fn sent_bytes(&self) {
        self.stalled_ms.store(NEVER, Ordering::Relaxed);
        if self.doing.load(Ordering::Relaxed) == IDLE {
            self.since_ms.store(now_ms(), Ordering::Relaxed);
        }
    }

    /// Notes that the client does not read what is to be sent.
    fn stalls(&self) {
        if self.stalled_ms.load(Ordering::Relaxed) == NEVER {
            self.stalled_ms.store(now_ms(), Ordering::Relaxed);
        }
    }

    /// Whether it waits for the next request, and its client has read the last response. A connection with an unread
    /// response would not close soon.
    fn is_idle(&self) -> bool {
        self.doing.load(Ordering::SeqCst) == IDLE && self.stalled_ms.load(Ordering::Relaxed) == NEVER
    }

    /// Whether its client has not sent the rest of a request, or its first request, for a while.
    pub(super) fn is_silent(&self, now_ms: u64) -> bool {
        self.doing.load(Ordering::SeqCst) == HEAD && is_over(&self.since_ms, SILENT_MS, now_ms)
    }

    /// Why the connection has to be closed, if it has to.
    fn close_reason(&self, now_ms: u64, times: Times) -> Option<&'static str> {
        let times = if self.is_peer.load(Ordering::Relaxed) { PEER_TIMES } else { times };
        if is_over(&self.stalled_ms, times.write_ms, now_ms) {
            return Some("the client reads nothing");
        }
        match self.doing.load(Ordering::Relaxed) {
            IDLE if is_over(&self.since_ms, times.idle_ms, now_ms) => Some("it was idle for too long"),
            HEAD if is_over(&self.since_ms, times.header_ms, now_ms) => Some("no request came in time"),
            _ => None,
        }
    }
}

/// Whether at least `limit_ms` have passed since a time.
fn is_over(since_ms: &AtomicU64, limit_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(since_ms.load(Ordering::Relaxed)) >= limit_ms
}

/// A request is processed as long as this exists.
pub(super) struct Busy(Arc<Activity>);

impl Busy {
    pub(super) fn begin(activity: &Arc<Activity>) -> Self {
        activity.set(BUSY);
        Self(Arc::clone(activity))
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.set(IDLE);
    }
}

/// A stream that notes when bytes are received and sent.
pub(super) struct WatchedStream {
    stream: Stream,
    activity: Arc<Activity>,
    is_flushing: bool,
}

impl WatchedStream {
    pub(super) fn new(stream: Stream, activity: Arc<Activity>) -> Self {
        Self { stream, activity, is_flushing: false }
    }

    fn note(&self, wrote: &Poll<io::Result<usize>>) {
        if wrote.is_ready() { self.activity.sent_bytes() } else { self.activity.stalls() }
    }
}

impl AsyncRead for WatchedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        if buf.filled().len() > before {
            self.activity.received_bytes();
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for WatchedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        let wrote = Pin::new(&mut self.stream).poll_write(cx, data);
        self.note(&wrote);
        wrote
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let wrote = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.note(&wrote);
        wrote
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // TLS keeps what the socket does not accept, so a client that reads nothing can stall this too.
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        if flushed.is_pending() {
            self.activity.stalls();
            self.is_flushing = true;
        } else if std::mem::take(&mut self.is_flushing) {
            self.activity.sent_bytes();
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_late_when_nothing_happens_and_a_slow_reader_never_is() {
        let times = Times { header_ms: 10_000, idle_ms: 75_000, write_ms: 30_000 };
        let activity = Arc::new(Activity::new(&Arc::default()));
        let now = now_ms();
        let late = |after_ms| activity.close_reason(now + after_ms, times);
        assert_eq!((late(9_000), late(11_000)), (None, Some("no request came in time")));
        let busy = Busy::begin(&activity);
        assert_eq!(late(1_000_000), None, "a response may take any time");
        activity.stalls();
        assert_eq!((late(29_000), late(31_000)), (None, Some("the client reads nothing")));
        activity.sent_bytes();
        assert_eq!(late(1_000_000), None, "it reads, however slowly");
        drop(busy);
        assert_eq!((late(74_000), late(76_000)), (None, Some("it was idle for too long")));
    }

    #[test]
    fn a_connection_can_be_closed_for_another_when_its_client_has_read_its_response_or_sends_no_request() {
        let activity = Arc::new(Activity::new(&Arc::default()));
        let now = now_ms();
        assert!(!activity.is_silent(now) && activity.is_silent(now + 2 * SILENT_MS));
        let busy = Busy::begin(&activity);
        assert!(!activity.is_idle() && !activity.is_silent(now + 2 * SILENT_MS));
        activity.stalls();
        drop(busy);
        assert!(!activity.is_idle(), "the rest of the response would keep it open");
        activity.sent_bytes();
        assert!(activity.is_idle());
    }
}
