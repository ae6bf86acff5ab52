//! One client's connection to the Unix socket of `hustings run`: reads lines of bounded length,
//! each one request of `protocol.rs`, and writes responses without blocking.

use std::io::ErrorKind;

use socket2::SockRef;
use tokio::net::UnixStream;

use super::protocol::{LINE_MAX, Refusal, Request, Response};

/// Room for a few dozen unread responses. A client that follows the protocol has at most two.
const SEND_BUFFER: usize = 16 * 1024;

#[derive(Debug)]
pub(super) struct Connection {
    /// `None` once it is closed.
    stream: Option<UnixStream>,
    unread: Vec<u8>,
    /// The rest of a line that was too long is skipped.
    is_skipping: bool,
}

impl Connection {
    pub(super) fn new(stream: UnixStream) -> Connection {
        let _ = SockRef::from(&stream).set_send_buffer_size(SEND_BUFFER);
        Connection { stream: Some(stream), unread: Vec::new(), is_skipping: false }
    }

    pub(super) fn is_open(&self) -> bool {
        self.stream.is_some()
    }

    /// The next request, or `None` once the connection is closed. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Result<Request, Refusal>> {
        loop {
            // Yield at times, so that a busy client cannot starve the elector on this thread.
            tokio::task::consume_budget().await;
            if let Some(request) = self.take_line() {
                return Some(request);
            }

            let stream = self.stream.as_ref()?;
            let mut bytes = [0; LINE_MAX];
            match stream.readable().await.and_then(|()| stream.try_read(&mut bytes)) {
                Ok(len @ 1..) => self.unread.extend_from_slice(&bytes[..len]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => self.stream = None,
            }
        }
    }

    /// Returns the valid requests that a client sent just before its process ended. Reads the
    /// socket directly, since tokio may not have noticed yet that it is readable.
    pub(super) fn last_requests(&mut self) -> impl Iterator<Item = Request> {
        let mut bytes = [0; 2 * LINE_MAX];
        let len = self.stream.as_ref().and_then(|stream| rustix::io::read(stream, &mut bytes).ok());
        self.unread.extend_from_slice(&bytes[..len.unwrap_or(0)]);
        std::iter::from_fn(|| self.take_line()).flatten()
    }

    /// Removes the next line from the buffer, and parses it. `None` if more bytes are needed.
    fn take_line(&mut self) -> Option<Result<Request, Refusal>> {
        if self.is_skipping {
            let Some(len) = self.line_len() else {
                self.unread.clear();
                return None;
            };
            self.unread.drain(..len);
            self.is_skipping = false;
        }

        match self.line_len() {
            Some(len) => {
                let line: Vec<u8> = self.unread.drain(..len).collect();
                Some(if len > LINE_MAX { Err(line_too_long()) } else { Request::parse(&line) })
            }
            // No room is left for the line feed. Refuse now, so that the buffer stays bounded.
            None if self.unread.len() >= LINE_MAX => {
                self.unread.clear();
                self.is_skipping = true;
                Some(Err(line_too_long()))
            }
            None => None,
        }
    }

    /// The length of the first buffered line with its line feed; `None` if it is incomplete.
    fn line_len(&self) -> Option<usize> {
        self.unread.iter().position(|byte| *byte == b'\n').map(|end| end + 1)
    }

    /// Sends without blocking. Refuses and disconnects a client that does not read.
    pub(super) fn send(&mut self, response: &Response) {
        let Some(stream) = &self.stream else { return };
        let line = response.to_line();

        let written = match rustix::io::write(stream, &line) {
            Ok(len) if len == line.len() => return,
            Ok(len) => len,
            Err(rustix::io::Errno::AGAIN) => 0,
            // The client is gone. Keep the stream, which may still hold its release.
            Err(_) => return,
        };

        // The send buffer is full. Enlarge it for the rest of this response and the refusal.
        let _ = SockRef::from(stream).set_send_buffer_size(4 * SEND_BUFFER);
        let refusal =
            Response::refused("slow_reader", "read each answer before you send more requests");
        let _ = rustix::io::write(stream, &[&line[written..], &refusal.to_line()].concat());
        self.stream = None;
        self.unread = Vec::new();
    }
}

fn line_too_long() -> Refusal {
    let message = format!("a line may have {LINE_MAX} bytes: shorten the error text");
    Refusal { error: "line_too_long", message }
}
