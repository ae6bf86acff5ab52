//! What passes on a connection, and what that says of who is at its other end.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::net::Stream;
use crate::observer::{PeerCause, Traffic};
use crate::types::nanos;

/// How many answers in a row may be none of the protocol, before the peer is taken for another
/// program.
const STRANGE_MAX: u32 = 8;

/// What is known of who is at the other end of a connection.
#[derive(Debug)]
pub(super) struct Activity {
    since: Instant,
    /// Whether anything was heard.
    heard: AtomicBool,
    /// When the first question left that nothing was heard after, in nanoseconds after `since`; 0
    /// without one.
    asked: AtomicU64,
    /// How many answers in a row were not those of the peer.
    strange: AtomicU32,
    /// Whether the peer has answered.
    is_peer: AtomicBool,
    /// Notified once, at the first bytes.
    pub(super) first: Notify,
}

impl Activity {
    pub(super) fn new() -> Activity {
        Activity {
            since: Instant::now(),
            heard: AtomicBool::new(false),
            asked: AtomicU64::new(0),
            strange: AtomicU32::new(0),
            is_peer: AtomicBool::new(false),
            first: Notify::new(),
        }
    }

    /// Whether anything was heard at all.
    pub(super) fn is_heard(&self) -> bool {
        self.heard.load(Ordering::Relaxed)
    }

    /// For how long a question has waited while nothing was heard.
    pub(super) fn silence(&self, now: Instant) -> Duration {
        match self.asked.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            at => (now - self.since).saturating_sub(Duration::from_nanos(at)),
        }
    }

    /// A question leaves.
    pub(super) fn note_asked(&self, now: Instant) {
        let now = nanos(now - self.since).max(1);
        let _ = self.asked.compare_exchange(0, now, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Something was heard.
    pub(super) fn note_heard(&self) {
        self.asked.store(0, Ordering::Relaxed);
        if !self.heard.swap(true, Ordering::Relaxed) {
            self.first.notify_one();
        }
    }

    /// Somebody has answered: the peer, or whom `stranger` describes.
    pub(super) fn judge(&self, stranger: Option<&PeerCause>) {
        if stranger.is_some() {
            self.strange.store(STRANGE_MAX, Ordering::Relaxed);
        } else {
            self.strange.store(0, Ordering::Relaxed);
            self.is_peer.store(true, Ordering::Relaxed);
        }
    }

    /// Whether the peer is there, as its answers have shown.
    pub(super) fn is_peer(&self) -> bool {
        self.is_peer.load(Ordering::Relaxed) && !self.is_stranger()
    }

    /// What answered does not speak the protocol, or not all of it: a later release may know more.
    pub(super) fn note_strange(&self) {
        self.strange.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether somebody else is there than the peer.
    pub(super) fn is_stranger(&self) -> bool {
        self.strange.load(Ordering::Relaxed) >= STRANGE_MAX
    }
}

/// How many bytes are read before other tasks have a turn: the frames in them may cost far more
/// than a copy.
pub(super) const READ_AT_ONCE: usize = 2 * 1024;

/// A stream that notes when something was read, and counts the bytes that pass.
#[derive(Debug)]
pub(super) struct MeteredStream {
    stream: Stream,
    activity: Arc<Activity>,
    traffic: Arc<Traffic>,
    /// The next read waits for its turn.
    has_read: bool,
    /// What was read, and is to be read again.
    unread: Bytes,
}

impl MeteredStream {
    pub(super) fn new(stream: Stream, activity: Arc<Activity>, traffic: Arc<Traffic>) -> Self {
        MeteredStream { stream, activity, traffic, has_read: false, unread: Bytes::new() }
    }

    /// Gives back what was read.
    pub(super) fn preceded_by(self, unread: Bytes) -> Self {
        MeteredStream { unread, ..self }
    }

    fn written(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(len)) = &result {
            self.traffic.count_sent(*len);
        }
        result
    }
}

impl AsyncRead for MeteredStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.unread.is_empty() {
            let len = self.unread.len().min(buf.remaining());
            buf.put_slice(&self.unread.split_to(len));
            return Poll::Ready(Ok(()));
        }
        if std::mem::take(&mut self.has_read) {
            // Wakes this task once the sockets of others were looked at, too.
            let _ = pin!(tokio::task::yield_now()).poll(cx);
            return Poll::Pending;
        }
        let room = buf.remaining().min(READ_AT_ONCE);
        let mut part = ReadBuf::new(buf.initialize_unfilled_to(room));
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut part))?;
        let read = part.filled().len();
        buf.advance(read);
        if read > 0 {
            self.has_read = read == READ_AT_ONCE;
            self.activity.note_heard();
            self.traffic.count_received(read);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MeteredStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.written(written)
    }
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.written(written)
    }
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
