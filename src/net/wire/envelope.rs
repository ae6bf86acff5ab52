//! A request together with all that travels beside it. `Request` is public and cannot grow, so
//! anything new that members tell each other is added here.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use prost::Message as _;

use super::{WireError, convert, limits, proto};
use crate::observe::observer::HandoverNote;
use crate::raft::message::Request;
use crate::raft::types::TraceContext;

/// The maximum length of the address list that a request carries, in bytes.
pub(crate) const ADDRESSES_LEN_MAX: usize = 4096;

#[derive(Debug, Clone)]
pub(crate) struct Envelope {
    pub(crate) request: Request,
    /// The sender's trace context, or [`TraceContext::NONE`] if the request is not traced.
    pub(crate) context: TraceContext,
    /// The addresses of added or moved members.
    pub(crate) addresses: Option<Arc<str>>,
    /// The reason for the change of leader that the request announces.
    pub(crate) handover: Option<HandoverNote>,
    /// Set if the request's trace is sampled.
    pub(crate) sent_at: Option<SentAt>,
}

/// The sender's wall clock when it sent a request, in Unix microseconds. Only telemetry reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SentAt(pub(crate) u64);

impl Envelope {
    /// An envelope with only what the trait `Transport` carries.
    pub(crate) fn bare(request: Request, context: TraceContext) -> Envelope {
        Envelope { request, context, addresses: None, handover: None, sent_at: None }
    }

    /// Encodes the request, and appends the envelope's protobuf fields. Their field numbers differ,
    /// and each decoder skips the other's. So a transport that uses only `encode_request` and
    /// `decode_request` can share a cluster with one that carries envelopes.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let Envelope { request, context, addresses, handover, sent_at } = self;
        let fields = proto::Envelope {
            context: convert::context_to_wire(context),
            addresses: addresses.as_deref().unwrap_or_default().to_owned(),
            handover: handover.map_or("", HandoverNote::code).to_owned(),
            sent_at_unix_us: sent_at.map(|at| at.0),
        };

        let mut bytes = Vec::new();
        super::encode_request(request, &mut bytes);
        super::append(&fields, &mut bytes);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Envelope, WireError> {
        super::check(bytes, limits::ENVELOPE)?;
        let fields = proto::Envelope::decode(bytes).map_err(super::malformed)?;

        Ok(Envelope {
            request: super::decode_request(bytes)?,
            context: convert::context_from_wire(fields.context),
            addresses: parse_addresses(fields.addresses.as_bytes()),
            handover: HandoverNote::parse(fields.handover.as_bytes()),
            sent_at: fields.sent_at_unix_us.map(SentAt),
        })
    }
}

impl SentAt {
    pub(crate) fn of(wall: SystemTime) -> Option<SentAt> {
        let since_epoch = wall.duration_since(SystemTime::UNIX_EPOCH).ok()?;
        u64::try_from(since_epoch.as_micros()).ok().map(SentAt)
    }

    /// Reads the decimal number of a frame, or of gRPC metadata.
    #[cfg(feature = "grpc")]
    pub(crate) fn parse(text: &[u8]) -> Option<SentAt> {
        str::from_utf8(text).ok()?.parse().ok().map(SentAt)
    }

    /// Returns the request's age at `wall`: zero if the sender's clock is that far ahead.
    pub(crate) fn age_at(self, wall: SystemTime) -> Duration {
        let now = SentAt::of(wall).map_or(0, |now| now.0);
        Duration::from_micros(now.saturating_sub(self.0))
    }
}

/// Validates an address list: `None` if it is empty, too long or not printable ASCII.
pub(crate) fn parse_addresses(text: &[u8]) -> Option<Arc<str>> {
    if !(1..=ADDRESSES_LEN_MAX).contains(&text.len()) || !text.iter().all(u8::is_ascii_graphic) {
        return None;
    }
    str::from_utf8(text).ok().map(Arc::from)
}
