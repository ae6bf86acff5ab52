//! Lets a client read why a server has closed its connection.
//!
//! In TLS 1.3, a server refuses a certificate after the client's handshake has ended. The client's
//! next write may then fail before it has read the alert that names the reason.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::error::tls_failure;
use crate::host::sync::{Arc, Mutex};

/// The TLS failure that has ended a stream. HTTP/2 may report only that the connection is closed.
pub(super) type LastWords = Arc<Mutex<Option<io::Error>>>;

/// A stream that discards writes once the other end is closed, so that a read reports the end.
#[derive(Debug)]
pub(super) struct ReadsLastWords<S>(pub(super) S, pub(super) LastWords);

fn unless_closed<T>(result: io::Result<T>, discarded: T) -> io::Result<T> {
    match result {
        Err(error)
            if matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) =>
        {
            Ok(discarded)
        }
        result => result,
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadsLastWords<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.0).poll_read(cx, buf);
        if let Poll::Ready(Err(error)) = &read
            && let Some(failure) = tls_failure(error)
        {
            self.1.lock().get_or_insert(failure);
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadsLastWords<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf).map(|result| unless_closed(result, buf.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx).map(|result| unless_closed(result, ()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
