//! Serializes a `ReplyBody` so that earlier releases can read it, although `Willingness` has gained
//! variants.
//!
//! Earlier releases refuse a value that they do not know, but skip an unknown field. So in JSON,
//! `willingness` holds the nearest value that they know, and `exact_willingness` the exact one.
//! Other formats may be positional and unable to skip a field, so they get only the nearest value.

use std::any::type_name;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{LeaderHint, ReplyBody, Willingness};
use crate::raft::record::{Record, RecordId};
use crate::raft::types::{NodeId, TraceContext};

/// [`ReplyBody`] with the additional field `exact_willingness`.
#[derive(Serialize, Deserialize)]
enum JsonBody {
    None,
    Vote {
        remainder: Duration,
        record: Option<Arc<Record>>,
        leader_hint: Option<LeaderHint>,
        voted_for: Option<NodeId>,
    },
    Append {
        promised: Duration,
        durable: Option<RecordId>,
        #[serde(default)]
        willingness: Willingness,
        clock: Option<Duration>,
        status: Option<Arc<str>>,
        /// A code, since a later release may add values.
        exact_willingness: Option<String>,
    },
    TimeoutNow {
        election: TraceContext,
    },
}

pub(super) fn serialize<S: Serializer>(body: &ReplyBody, serializer: S) -> Result<S::Ok, S::Error> {
    let &ReplyBody::Append { promised, durable, willingness: exact, clock, ref status } = body
    else {
        return body.serialize(serializer);
    };
    let willingness = nearest_released(exact);
    if willingness == exact || !is_json::<S::Error>() {
        return body.serialize(serializer);
    }

    let status = status.clone();
    let exact_willingness = Some(exact.code().to_owned());
    JsonBody::Append { promised, durable, willingness, clock, status, exact_willingness }
        .serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<ReplyBody, D::Error> {
    if !is_json::<D::Error>() {
        return ReplyBody::deserialize(input);
    }

    Ok(match JsonBody::deserialize(input)? {
        JsonBody::None => ReplyBody::None,
        JsonBody::Vote { remainder, record, leader_hint, voted_for } => {
            ReplyBody::Vote { remainder, record, leader_hint, voted_for }
        }
        JsonBody::Append { promised, durable, willingness, clock, status, exact_willingness } => {
            let code = exact_willingness.unwrap_or_default();
            let exact = Willingness::ALL.iter().find(|known| known.code() == code);
            let willingness = exact.copied().unwrap_or(willingness);
            ReplyBody::Append { promised, durable, willingness, clock, status }
        }
        JsonBody::TimeoutNow { election } => ReplyBody::TimeoutNow { election },
    })
}

/// Writes the field `willingness` for the derived `Serialize` of `ReplyBody`.
pub(super) fn serialize_released<S: Serializer>(
    willingness: &Willingness,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    nearest_released(*willingness).serialize(serializer)
}

/// Returns the nearest variant that every earlier release can read.
fn nearest_released(willingness: Willingness) -> Willingness {
    match willingness {
        Willingness::WorkFailed => Willingness::Willing,
        Willingness::Quarantined | Willingness::Drained | Willingness::Witness => Willingness::Idle,
        released => released,
    }
}

/// Serde cannot say whether a format names its fields: `is_human_readable` defaults to true, also
/// for a positional one. The error type identifies `serde_json`, even behind an adapter.
fn is_json<E>() -> bool {
    type_name::<E>() == type_name::<serde_json::Error>()
}
