//! The compact framing that replaces gRPC on a direct connection between members.
//!
//! The client sends [`OFFER`], an HTTP/2 preface with a private setting that other servers must
//! ignore (RFC 9113, §6.5.2). A member replies [`ACCEPT`]. An HTTP/2 proxy
//! replies with HTTP/2, and the client reconnects with gRPC.
//!
//! | bytes, big-endian | header field |
//! |---|---|
//! | 1 | [`Kind`]; unknown kinds are skipped |
//! | 2 | the slot that [caches](repeats) the message, from 1; 0 for none |
//! | 8 | the call number: new in each request, and echoed by its reply |
//! | 4 | the length of the content |

mod repeats;

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BufMut as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::metered::{MeteredStream, READ_LEN_MAX};
use crate::net::wire::FRAME_LEN_MAX;
use repeats::Repeatable;
pub(super) use repeats::{Decoder, Encoder, SLOTS_MAX};

/// The HTTP/2 preface, and the setting 0xf857 with the version of this framing.
pub(super) const OFFER: &[u8] =
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x06\x04\0\0\0\0\0\xf8\x57\0\0\0\x01";
pub(super) const PREFACE: &[u8] = OFFER.split_at(24).0;
/// The reply that accepts an [`OFFER`]. No HTTP/2 server starts with these bytes.
pub(super) const ACCEPT: &[u8] = b"hustings/1\n";

const HEADER_LEN: usize = 15;
/// The capacity to which a drained buffer shrinks, in bytes.
const IDLE_CAPACITY_MAX: usize = 32 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Kind(u8);

impl Kind {
    /// A `Request` or a `Reply` of `hustings.proto`, depending on the direction.
    pub(super) const MESSAGE: Kind = Kind(1);
    /// Repeats the message cached in the slot. The content is its new 8-byte `id`.
    pub(super) const REPEAT: Kind = Kind(2);
    /// An error reply: one byte of gRPC status code, then a message.
    pub(super) const FAILURE: Kind = Kind(3);
    /// The `traceparent` of the next request.
    pub(super) const CONTEXT: Kind = Kind(4);
    /// The addresses of added members, for all requests from here on.
    pub(super) const ADDED: Kind = Kind(5);
    /// The server has recognized the client as a member, which may now use all slots.
    pub(super) const WELCOME: Kind = Kind(6);
    /// A keepalive from the server, which the client echoes.
    pub(super) const PING: Kind = Kind(7);
    /// The reason for the handover that the next request completes.
    pub(super) const HANDOVER: Kind = Kind(8);
    /// The time at which the next request was sent: Unix microseconds, as a decimal number.
    pub(super) const SENT_AT: Kind = Kind(9);
}

/// A frame header without the length field.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    pub(super) kind: Kind,
    pub(super) slot: u16,
    pub(super) call: u64,
}

impl Header {
    /// A header for a frame that belongs to no call.
    pub(super) fn of(kind: Kind) -> Header {
        Header { kind, slot: 0, call: 0 }
    }

    pub(super) fn write(self, content: &[u8], out: &mut Vec<u8>) {
        out.put_u8(self.kind.0);
        out.put_u16(self.slot);
        out.put_u64(self.call);
        out.put_u32(u32::try_from(content.len()).unwrap_or(u32::MAX));
        out.put_slice(content);
    }

    /// Parses a header and its content length; `None` if the header is incomplete.
    #[inline]
    fn read(bytes: &[u8]) -> Option<(Header, usize)> {
        let mut bytes = bytes.get(..HEADER_LEN)?;
        let header =
            Header { kind: Kind(bytes.get_u8()), slot: bytes.get_u16(), call: bytes.get_u64() };
        Some((header, usize::try_from(bytes.get_u32()).unwrap_or(usize::MAX)))
    }
}

/// One end of a connection that carries frames.
#[derive(Debug)]
pub(super) struct Framed {
    stream: MeteredStream,
    /// The read buffer. The unread bytes are `consumed..filled`.
    incoming: Vec<u8>,
    consumed: usize,
    filled: usize,
    /// The write buffer, sent in a single write if possible.
    pub(super) outgoing: Vec<u8>,
}

impl Framed {
    pub(super) fn new(stream: MeteredStream) -> Framed {
        Framed { stream, incoming: Vec::new(), consumed: 0, filled: 0, outgoing: Vec::new() }
    }

    /// Reads until it is known whether the stream starts with `prefix`. If so, consumes the prefix.
    pub(super) async fn begins_with(&mut self, prefix: &[u8]) -> io::Result<bool> {
        while self.unread().len() < prefix.len() && prefix.starts_with(self.unread()) {
            poll_fn(|context| self.poll_fill(context)).await?;
        }

        let begins = self.unread().starts_with(prefix);
        if begins {
            self.consumed += prefix.len();
        }
        Ok(begins)
    }

    /// Returns the stream, with the unread bytes put back.
    pub(super) fn into_stream(self) -> MeteredStream {
        let unread = self.unread().to_vec();
        self.stream.preceded_by(unread.into())
    }

    pub(super) fn unread(&self) -> &[u8] {
        &self.incoming[self.consumed..self.filled]
    }

    /// Reads the next frame for `decoder`. End of file and an oversized frame are errors.
    pub(super) fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
        decoder: &Decoder<impl Repeatable>,
    ) -> Poll<io::Result<(Header, &[u8])>> {
        loop {
            match Header::read(self.unread()) {
                Some((_, len)) if len > FRAME_LEN_MAX => {
                    return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
                }
                Some((header, len)) if HEADER_LEN + len <= self.unread().len() => {
                    self.consumed += HEADER_LEN + len;
                    return Poll::Ready(Ok((
                        header,
                        &self.incoming[self.consumed - len..self.consumed],
                    )));
                }
                _ => {
                    ready!(self.poll_fill(context))?;
                    // Only an optimization: loads the slots of these frames into the CPU cache.
                    decoder.prefetch(self.unread());
                }
            }
        }
    }

    /// Reads more bytes. The buffer grows with the bytes received, not with the announced length.
    fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Move the unread bytes to the front, and give back the memory of a large frame.
        if self.consumed > 0 {
            self.incoming.copy_within(self.consumed..self.filled, 0);
            self.filled -= self.consumed;
            self.consumed = 0;
            self.incoming.truncate(self.filled + READ_LEN_MAX);
            self.incoming.shrink_to(IDLE_CAPACITY_MAX);
        }

        self.incoming.resize(self.filled + READ_LEN_MAX, 0);
        let mut spare = ReadBuf::new(&mut self.incoming[self.filled..]);
        ready!(Pin::new(&mut self.stream).poll_read(context, &mut spare))?;
        if spare.filled().is_empty() {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }

        self.filled += spare.filled().len();
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.outgoing.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.outgoing))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => drop(self.outgoing.drain(..written)),
            }
        }

        self.outgoing.shrink_to(IDLE_CAPACITY_MAX);
        Pin::new(&mut self.stream).poll_flush(context)
    }
}
