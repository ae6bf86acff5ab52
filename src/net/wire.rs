//! The protobuf encoding of requests and replies, with limits checked before any allocation.
//!
//! Input is untrusted. Decoding never panics, never allocates by a length that the sender merely
//! claims, and names the invalid field. Unknown fields are ignored for forward compatibility, and
//! an unknown verdict is a refusal. The schema is `src/net/wire/hustings.proto`.

use std::sync::Arc;

use bytes::BufMut;
use prost::Message as _;

use crate::raft::codes::codes;
use crate::raft::message::{Identity, Reply, Request, RequestId};
use crate::raft::record::{MEMBERS_MAX, PROCLAIMED_LEN_MAX};
use crate::raft::types::{NAME_LEN_MAX, NameError, NodeId, Term, TraceContext};

mod convert;
mod health;
mod limits;
#[rustfmt::skip] // generated
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub(crate) mod proto;

/// The maximum length of the address list that a request carries, in bytes.
pub(crate) const ADDRESSES_LEN_MAX: usize = 4096;
/// The maximum encoded length of a membership record, in bytes.
pub(crate) const RECORD_LEN_MAX: usize =
    PROCLAIMED_LEN_MAX + MEMBERS_MAX * (NAME_LEN_MAX + 64) + 1024;
/// The maximum encoded length of a message, in bytes: a record, plus 64 KiB for the other fields.
pub const FRAME_LEN_MAX: usize = 64 * 1024 + RECORD_LEN_MAX;

/// Encodes a request, and appends it to `buffer`.
pub fn encode_request(request: &Request, buffer: &mut Vec<u8>) {
    append(&convert::whole_request(request, &TraceContext::NONE), buffer);
}

/// Encodes a request together with its sender's trace context.
pub(crate) fn encode_traced(request: &Request, context: &TraceContext) -> Vec<u8> {
    convert::whole_request(request, context).encode_to_vec()
}

/// Encodes a reply, and appends it to `buffer`.
pub fn encode_reply(reply: &Reply, buffer: &mut Vec<u8>) {
    append(&proto::Reply::from(reply), buffer);
}

/// Decodes a request. A version newer than [`PROTOCOL_VERSION`](crate::message::PROTOCOL_VERSION)
/// is decoded as far as it is understood, and the receiving node decides whether to accept it.
///
/// # Errors
/// [`WireError`] names the field at fault. [`WireError::UnknownKind`] carries enough of the request
/// to answer `unsupported`.
pub fn decode_request(bytes: &[u8]) -> Result<Request, WireError> {
    decode_traced(bytes).map(|(request, _)| request)
}

pub(crate) fn decode_traced(bytes: &[u8]) -> Result<(Request, TraceContext), WireError> {
    check(bytes, limits::REQUEST)?;
    let request = proto::Request::decode(bytes).map_err(malformed)?;

    let context = convert::context_from_wire(request.context);
    let request = convert::read_request(request).map_err(|error| error.within("request"))?;
    Ok((request, context))
}

/// Reads the trace context from a request that a [`ByteTransport`](crate::transport::ByteTransport)
/// sends. It is [`TraceContext::NONE`] if the request is not traced.
///
/// # Errors
/// As for [`decode_request`].
pub fn decode_context(bytes: &[u8]) -> Result<TraceContext, WireError> {
    decode_traced(bytes).map(|(_, context)| context)
}

/// Decodes a reply.
///
/// # Errors
/// [`WireError`] names the field at fault.
pub fn decode_reply(bytes: &[u8]) -> Result<Reply, WireError> {
    check(bytes, limits::REPLY)?;
    let reply = proto::Reply::decode(bytes).map_err(malformed)?;
    convert::read_reply(reply).map_err(|error| error.within("reply"))
}

/// Why a message cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// The message is longer than [`FRAME_LEN_MAX`].
    #[error("a message of {len} bytes is longer than {max}")]
    FrameTooLong {
        /// The actual length, in bytes.
        len: usize,
        /// The maximum length, in bytes.
        max: usize,
    },
    /// The bytes are not valid protobuf, or do not match the schema.
    #[error("malformed: {reason}")]
    Malformed {
        /// The decoder's error, with the field if it is known.
        reason: String,
    },
    /// A required field is missing.
    #[error("{field} is missing")]
    Missing {
        /// The path of the field.
        field: String,
    },
    /// A field is too long.
    #[error("{field} of {len} bytes is longer than {max}")]
    TooLong {
        /// The path of the field.
        field: String,
        /// The actual length, in bytes.
        len: usize,
        /// The maximum length, in bytes.
        max: usize,
    },
    /// A field occurs too often.
    #[error("{field} occurs more than {max} times")]
    TooMany {
        /// The path of the field.
        field: String,
        /// The maximum number of occurrences.
        max: usize,
    },
    /// A node, cluster or group name is invalid.
    #[error("{field}: {reason}")]
    Name {
        /// The path of the field.
        field: String,
        /// The naming rule that it breaks.
        reason: NameError,
    },
    /// A number is out of range for its field.
    #[error("{field} cannot be {value}")]
    OutOfRange {
        /// The path of the field.
        field: String,
        /// The rejected value.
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
    /// The request's id, which the reply must repeat.
    pub id: RequestId,
    /// The request's term.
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
    /// Returns the path of the invalid field, such as `request.from.node`, or `None` if the error
    /// concerns the whole message.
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

    /// Prefixes the error's field path with `outer`.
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

// Takes the error by value, so that it can be passed to `map_err`.
#[allow(clippy::needless_pass_by_value)]
pub(crate) fn malformed(error: prost::DecodeError) -> WireError {
    WireError::Malformed { reason: error.to_string() }
}

/// Appends a message to a buffer that grows: a `Vec<u8>`, or that of a gRPC stream.
pub(crate) fn append(message: &impl prost::Message, buffer: &mut impl BufMut) {
    message.encode(buffer).expect("the buffer grows to hold any message");
}

/// Validates an address list: `None` if it is empty, too long or not printable ASCII.
pub(crate) fn parse_addresses(text: &[u8]) -> Option<Arc<str>> {
    if !(1..=ADDRESSES_LEN_MAX).contains(&text.len()) || !text.iter().all(u8::is_ascii_graphic) {
        return None;
    }
    str::from_utf8(text).ok().map(Arc::from)
}

fn check(bytes: &[u8], message: limits::Message) -> Result<(), WireError> {
    if bytes.len() > FRAME_LEN_MAX {
        return Err(WireError::FrameTooLong { len: bytes.len(), max: FRAME_LEN_MAX });
    }
    limits::check(bytes, message)
}

fn node(name: &str, field: &str) -> Result<NodeId, WireError> {
    NodeId::new(name).map_err(|reason| name_error(field, reason))
}

fn name_error(field: &str, reason: NameError) -> WireError {
    WireError::Name { field: field.to_owned(), reason }
}
