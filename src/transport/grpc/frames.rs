//! Plain frames: what members speak with each other in place of gRPC, where both know them.
//!
//! Who connects sends [`OFFER`], which is a greeting of HTTP/2 with a setting that nobody else knows
//! and everybody must ignore (RFC 9113, §6.5.2). A member that knows it answers [`ACCEPT`], and both
//! go on with frames. An earlier release, or a proxy that speaks HTTP/2, answers as ever, and is
//! called again with gRPC.
//!
//! | bytes, big-endian | a frame |
//! |---|---|
//! | 1 | its [`Kind`]; one that is not known is passed over |
//! | 2 | the slot in which its message is [remembered](repeats), from 1; 0 for none |
//! | 8 | the number of the call: a request has a new one, and its answer repeats it |
//! | 4 | the length of its content |

mod repeats;

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BufMut as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::metered::{MeteredStream, READ_LEN_MAX};
use crate::wire::FRAME_LEN_MAX;
pub(super) use repeats::{Decoder, Encoder, SLOTS_MAX};

/// The preface of HTTP/2, and the setting 0xf857 with the version of these frames.
pub(super) const OFFER: &[u8] =
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x06\x04\0\0\0\0\0\xf8\x57\0\0\0\x01";
/// What every client of HTTP/2 begins with.
pub(super) const PREFACE: &[u8] = OFFER.split_at(24).0;
/// What no server of HTTP/2 begins with.
pub(super) const ACCEPT: &[u8] = b"hustings/1\n";

const HEADER_LEN: usize = 15;
/// A buffer that has grown beyond this is given back once it is empty, in bytes.
const IDLE_CAPACITY_MAX: usize = 32 * 1024;

/// What a frame holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Kind(u8);

impl Kind {
    /// A `Request` or a `Reply` of `hustings.proto`, as the direction says.
    pub(super) const MESSAGE: Kind = Kind(1);
    /// The message in that slot once more, with these 8 bytes as its `id`.
    pub(super) const REPEAT: Kind = Kind(2);
    /// In place of a reply: a byte with a status code of gRPC, and a text.
    pub(super) const FAILURE: Kind = Kind(3);
    /// The `traceparent` of the next request.
    pub(super) const CONTEXT: Kind = Kind(4);
    /// The addresses of added members, for all requests from here on.
    pub(super) const ADDED: Kind = Kind(5);
    /// Who has connected is known as a member, and may use all slots.
    pub(super) const WELCOME: Kind = Kind(6);
    /// Who has connected is asked whether it is still there, and answers with the same.
    pub(super) const PING: Kind = Kind(7);
}

/// What precedes the content of a frame, but for its length.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    pub(super) kind: Kind,
    pub(super) slot: u16,
    pub(super) call: u64,
}

impl Header {
    /// Of a frame that belongs to no call.
    pub(super) fn of(kind: Kind) -> Header {
        Header { kind, slot: 0, call: 0 }
    }

    /// Appends a frame.
    pub(super) fn write(self, content: &[u8], out: &mut Vec<u8>) {
        out.put_u8(self.kind.0);
        out.put_u16(self.slot);
        out.put_u64(self.call);
        out.put_u32(u32::try_from(content.len()).unwrap_or(u32::MAX));
        out.put_slice(content);
    }

    /// The head that the bytes begin with, and the length of its content.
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
    /// What has arrived and was not taken lies in `taken..filled`.
    incoming: Vec<u8>,
    consumed: usize,
    filled: usize,
    /// What has yet to leave: all of it in one write, if the system takes it.
    pub(super) outgoing: Vec<u8>,
}

impl Framed {
    pub(super) fn new(stream: MeteredStream) -> Framed {
        Framed { stream, incoming: Vec::new(), consumed: 0, filled: 0, outgoing: Vec::new() }
    }

    /// Reads until it is clear whether the other end begins with that. If so, it is taken.
    pub(super) async fn begins_with(&mut self, prefix: &[u8]) -> io::Result<bool> {
        while self.unread().len() < prefix.len() && prefix.starts_with(self.unread()) {
            poll_fn(|context| self.poll_fill(context)).await?;
        }
        let begins = self.unread().starts_with(prefix);
        self.consumed += if begins { prefix.len() } else { 0 };
        Ok(begins)
    }

    /// The connection, as if nothing had been read that was not taken.
    pub(super) fn into_stream(self) -> MeteredStream {
        let unread = self.unread().to_vec();
        self.stream.preceded_by(unread.into())
    }

    /// What has arrived and was not taken yet.
    pub(super) fn unread(&self) -> &[u8] {
        &self.incoming[self.consumed..self.filled]
    }

    /// The next frame. The end of the connection is an error, and so is a frame that is too long.
    pub(super) fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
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
                _ => ready!(self.poll_fill(context))?,
            }
        }
    }

    /// Reads some more. Memory grows with what arrives, and not with what is announced.
    fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.consumed > 0 {
            self.incoming.copy_within(self.consumed..self.filled, 0);
            (self.consumed, self.filled) = (0, self.filled - self.consumed);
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

    /// Writes what is outgoing.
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
