//! A stream wrapper that counts traffic, records activity, and yields between large reads.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::activity::Activity;
use super::net::Stream;
use crate::observe::gauges::Traffic;

/// The maximum bytes read before yielding to other tasks: handling the frames in them may cost far
/// more than the copy.
pub(super) const READ_LEN_MAX: usize = 2 * 1024;

#[derive(Debug)]
pub(super) struct MeteredStream {
    stream: Stream,
    /// This connection's liveness: any received byte shows that the peer is there.
    activity: Arc<Activity>,
    /// The byte counters of the metric `raft.rpc.bytes`.
    traffic: Arc<Traffic>,
    /// Set while the connection serves `/metrics`, whose pages would outweigh the elections'
    /// traffic. Its sent bytes are then not counted.
    pub(super) is_uncounted: Arc<AtomicBool>,
    must_yield: bool,
    /// Bytes that were put back, to be read first.
    unread: Bytes,
}

impl MeteredStream {
    pub(super) fn new(stream: Stream, activity: Arc<Activity>, traffic: Arc<Traffic>) -> Self {
        MeteredStream {
            stream,
            activity,
            traffic,
            is_uncounted: Arc::default(),
            must_yield: false,
            unread: Bytes::new(),
        }
    }

    /// Puts bytes back, so that the next reads return them first. `frames.rs` reads a connection's
    /// first bytes to detect its protocol, and returns them if it does not use frames.
    pub(super) fn preceded_by(self, unread: Bytes) -> Self {
        MeteredStream { unread, ..self }
    }

    fn count_written(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(len)) = &result
            && !self.is_uncounted.load(Ordering::Relaxed)
        {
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

        if std::mem::take(&mut self.must_yield) {
            // Wakes this task after the runtime has polled the other sockets.
            let _ = pin!(tokio::task::yield_now()).poll(cx);
            return Poll::Pending;
        }

        let len_max = buf.remaining().min(READ_LEN_MAX);
        let mut part = ReadBuf::new(buf.initialize_unfilled_to(len_max));
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut part))?;
        let read = part.filled().len();
        buf.advance(read);

        if read > 0 {
            self.must_yield = read == READ_LEN_MAX;
            self.activity.record_received();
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
        self.count_written(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.count_written(written)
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
