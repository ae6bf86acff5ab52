//! Messages as bytes: protobuf, with every limit checked before anything is allocated.
//!
//! Bytes from the network are untrusted. Decoding never panics, allocates in proportion to the
//! limits and not to what a sender claims, and names the field that is wrong. Unknown fields are
//! ignored, so that the next version may add some; an unknown verdict is a refusal, never a yes.
//! The description is `hustings.proto` beside this file.

use bytes::BufMut;
use prost::Message as _;

use crate::codes::codes;
use crate::message::{Identity, Reply, Request, RequestId};
use crate::record::{MEMBERS_MAX, PROCLAIMED_LEN_MAX};
use crate::types::{NAME_LEN_MAX, NameError, NodeId, Term};

mod convert;
mod limits;
#[rustfmt::skip] // generated
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub(crate) mod proto;

/// The most that a record may need on the wire, in bytes.
pub const RECORD_LEN_MAX: usize = PROCLAIMED_LEN_MAX + MEMBERS_MAX * (NAME_LEN_MAX + 64) + 1024;
/// The longest message, in bytes: a record, and 64 KiB for what goes with it.
pub const FRAME_LEN_MAX: usize = 64 * 1024 + RECORD_LEN_MAX;

/// Appends a request's bytes to `buffer`.
pub fn encode_request(request: &Request, buffer: &mut Vec<u8>) {
    append(&proto::Request::from(request), buffer);
}

/// Appends a reply's bytes to `buffer`.
pub fn encode_reply(reply: &Reply, buffer: &mut Vec<u8>) {
    append(&proto::Reply::from(reply), buffer);
}

/// Reads a request. A protocol version newer than
/// [`PROTOCOL_VERSION`](crate::message::PROTOCOL_VERSION) is read as far as it is understood;
/// whether to deal with its sender is for the core to decide.
///
/// # Errors
/// [`WireError`] names the field at fault. [`WireError::UnknownKind`] carries enough of the request
/// to answer `unsupported`.
pub fn decode_request(bytes: &[u8]) -> Result<Request, WireError> {
    check(bytes, limits::REQUEST)?;
    let request = proto::Request::decode(bytes).map_err(malformed)?;
    convert::read_request(request).map_err(|error| error.within("request"))
}

/// Reads a reply.
///
/// # Errors
/// [`WireError`] names the field at fault.
pub fn decode_reply(bytes: &[u8]) -> Result<Reply, WireError> {
    check(bytes, limits::REPLY)?;
    let reply = proto::Reply::decode(bytes).map_err(malformed)?;
    convert::read_reply(reply).map_err(|error| error.within("reply"))
}

/// Why bytes are not a message. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// The message is too long to be read.
    #[error("a message of {len} bytes is longer than {max}")]
    FrameTooLong {
        /// How long it is, in bytes.
        len: usize,
        /// How long it may be, in bytes.
        max: usize,
    },
    /// The bytes are not protobuf, or not that of a message between nodes.
    #[error("malformed: {reason}")]
    Malformed {
        /// The fault, with the field if it is known.
        reason: String,
    },
    /// A field that must be there is not.
    #[error("{field} is missing")]
    Missing {
        /// The field.
        field: String,
    },
    /// A field is too long.
    #[error("{field} of {len} bytes is longer than {max}")]
    TooLong {
        /// The field.
        field: String,
        /// How long it is, in bytes.
        len: usize,
        /// How long it may be, in bytes.
        max: usize,
    },
    /// A field occurs too often.
    #[error("{field} occurs more than {max} times")]
    TooMany {
        /// The field.
        field: String,
        /// How often it may occur.
        max: usize,
    },
    /// A name cannot be one.
    #[error("{field}: {reason}")]
    Name {
        /// The field.
        field: String,
        /// The fault.
        reason: NameError,
    },
    /// A number has no meaning in its field.
    #[error("{field} cannot be {value}")]
    OutOfRange {
        /// The field.
        field: String,
        /// The number.
        value: u64,
    },
    /// A request of a kind that this release does not know: the answer is
    /// [`Reason::Unsupported`](crate::message::Reason::Unsupported).
    #[error("a request of an unknown kind from {}", .0.from.node)]
    UnknownKind(Box<UnknownRequest>),
}

/// The readable part of a request of an unknown kind: enough to answer it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownRequest {
    /// The sender.
    pub from: Identity,
    /// The receiver.
    pub to: NodeId,
    /// The number of the request.
    pub id: RequestId,
    /// The term of the asker.
    pub term: Term,
}

codes! {
    impl WireError {
        FrameTooLong => "frame_too_long",
        Malformed => "malformed",
        Missing => "missing",
        TooLong => "too_long",
        TooMany => "too_many",
        Name => "name",
        OutOfRange => "out_of_range",
        UnknownKind => "unknown_kind",
    }
}

impl WireError {
    /// The field at fault, from the message down to it: `request.from.node`. `None` where the
    /// message as a whole is.
    #[must_use]
    pub fn field(&self) -> Option<&str> {
        match self {
            WireError::Missing { field }
            | WireError::TooLong { field, .. }
            | WireError::TooMany { field, .. }
            | WireError::Name { field, .. }
            | WireError::OutOfRange { field, .. } => Some(field),
            WireError::FrameTooLong { .. }
            | WireError::Malformed { .. }
            | WireError::UnknownKind(_) => None,
        }
    }

    /// The same error, of a field that lies within `outer`.
    fn within(mut self, outer: &str) -> WireError {
        match &mut self {
            WireError::Missing { field }
            | WireError::TooLong { field, .. }
            | WireError::TooMany { field, .. }
            | WireError::Name { field, .. }
            | WireError::OutOfRange { field, .. } => *field = format!("{outer}.{field}"),
            WireError::FrameTooLong { .. }
            | WireError::Malformed { .. }
            | WireError::UnknownKind(_) => {}
        }
        self
    }
}

// By value, as `map_err` gives it.
#[allow(clippy::needless_pass_by_value)]
pub(crate) fn malformed(error: prost::DecodeError) -> WireError {
    WireError::Malformed { reason: error.to_string() }
}

/// Appends a message to a buffer that grows: a `Vec<u8>`, or that of a gRPC stream.
pub(crate) fn append(message: &impl prost::Message, buffer: &mut impl BufMut) {
    message.encode(buffer).expect("the buffer grows to hold any message");
}

fn check(bytes: &[u8], message: limits::Message) -> Result<(), WireError> {
    if bytes.len() > FRAME_LEN_MAX {
        return Err(WireError::FrameTooLong { len: bytes.len(), max: FRAME_LEN_MAX });
    }
    limits::check(bytes, message)
}
