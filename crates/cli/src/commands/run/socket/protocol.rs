//! The JSON lines by which a local program gets, renews and releases leadership.
//! `docs/internals/lease-protocol.md` specifies them.
//!
//! The client sends `lead`, and gets `Leading` once this member leads. It may then work for
//! `lease_ms`, repeats `renew` to extend that, and ends with `release`. If it has declared jobs,
//! the responses tell it which attempts to start or cancel, and its renewals report on them.

use std::time::Duration;

use hustings::internal::logging::without_passwords;
use serde::{Deserialize, Deserializer, Serialize};

const VERSION: u64 = 1;
/// The longest request in bytes, including the line feed.
pub(super) const LINE_MAX: usize = 4096;
/// The optional parts of the protocol. A client uses one only if the grant names it.
pub(super) const FEATURES: &[&str] = &["blocked", "blocker", "deferred_stop", "late", "sleep"];

#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Request {
    /// Declares a job for this connection's leaderships.
    Job(Declaration),
    Lead {},
    /// Asks which member leads.
    Leader {},
    Renew(Renewal),
    Release {
        /// The work has failed, for this reason.
        #[serde(default, deserialize_with = "masked_error")]
        error: Option<String>,
        /// The work is complete. With neither this nor `error`, the client stopped it.
        #[serde(default)]
        finished: bool,
    },
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Declaration {
    pub(super) name: String,
    pub(super) schedule: Option<String>,
    pub(super) timeout_ms: Option<u64>,
    pub(super) attempts: Option<u32>,
    pub(super) retry_for_ms: Option<u64>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Renewal {
    /// The work has made progress since the previous request.
    pub(super) progress: bool,
    pub(super) ended: Vec<EndedAttempt>,
    /// The ids of the attempts that have made progress.
    pub(super) alive: Vec<u64>,
    /// The client wants to leave once its work has ended.
    pub(super) stop: bool,
    /// The work asks for its lease by itself, because the client's event loop is blocked.
    pub(super) blocked: bool,
    pub(super) sleep: Option<Sleep>,
    pub(super) blocker: Option<Blocker>,
}

/// The database sessions that may block the attempt `id`, one on each line.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Blocker {
    pub(super) id: u64,
    pub(super) text: String,
}

/// The longest sleep so far of the work, or of the attempt `id`.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Sleep {
    pub(super) ms: u64,
    pub(super) id: Option<u64>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EndedAttempt {
    pub(super) id: u64,
    #[serde(default, deserialize_with = "masked_error")]
    pub(super) error: Option<String>,
    #[serde(default)]
    pub(super) interrupted: bool,
    /// The code returned without an error after it was cancelled.
    #[serde(default)]
    pub(super) late: bool,
}

#[derive(Debug, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum Response {
    /// The connection holds no leadership, and does not wait for one.
    Idle,
    /// The response to `leader`, which only an idle connection gets.
    #[serde(rename = "idle")]
    Leader {
        node: String,
        leader: Option<String>,
        advertised: Option<String>,
    },
    Leading {
        /// Counted from before the request was sent.
        lease_ms: u64,
        /// The work is asked to end.
        stop: bool,
        /// Only in the response to `lead`.
        #[serde(flatten)]
        grant: Option<Grant>,
        #[serde(flatten)]
        orders: JobOrders,
    },
    Refused(Refusal),
}

/// The facts about a new leadership.
#[derive(Debug, Serialize)]
pub(super) struct Grant {
    pub(super) fence: u64,
    pub(super) cluster: String,
    pub(super) group: String,
    pub(super) node: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) bootstrap: Option<String>,
    pub(super) traceparent: Option<String>,
    pub(super) drain_limit_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) work_timeout_ms: Option<u64>,
    pub(super) features: &'static [&'static str],
}

/// The attempts of jobs that the client is to start, ask to stop, or cancel.
#[derive(Debug, Default, Serialize)]
pub(super) struct JobOrders {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) start: Vec<StartOrder>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) stop_attempts: Vec<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) cancel: Vec<u64>,
    /// All attempts have ended, and the client is to release.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) done: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct StartOrder {
    pub(super) id: u64,
    pub(super) job: String,
    pub(super) due_ms: Option<u64>,
    pub(super) attempt: u32,
    pub(super) traceparent: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) work_timeout_ms: Option<u64>,
}

#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Refusal {
    pub(super) error: &'static str,
    pub(super) message: String,
}

impl Request {
    pub(super) fn parse(line: &[u8]) -> Result<Request, Refusal> {
        let mut fields: serde_json::Map<_, _> =
            serde_json::from_slice(line).map_err(|error| invalid_request(&error))?;

        // The version is checked first, since another version may have other fields.
        if fields.remove("v") != Some(VERSION.into()) {
            let message = format!(
                r#"this member speaks version {VERSION}: send "v":{VERSION}, or upgrade hustings"#
            );
            return Err(Refusal { error: "unsupported_version", message });
        }

        serde_json::from_value(fields.into()).map_err(|error| invalid_request(&error))
    }
}

/// Reads a client's error, and masks its passwords.
fn masked_error<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(from)?.map(|text| without_passwords(&text)))
}

fn invalid_request(error: &serde_json::Error) -> Refusal {
    // The error may quote the client's input.
    let cause: String = without_passwords(&error.to_string()).chars().take(200).collect();
    let message = format!(r#"{cause}. Send one JSON object a line, such as {{"v":1,"op":"lead"}}"#);
    Refusal { error: "invalid_request", message }
}

impl Response {
    pub(super) fn refused(error: &'static str, message: impl Into<String>) -> Response {
        Response::Refused(Refusal { error, message: message.into() })
    }

    pub(super) fn to_line(&self) -> Vec<u8> {
        #[derive(Serialize)]
        struct Line<'a> {
            v: u64,
            #[serde(flatten)]
            response: &'a Response,
        }

        // Serializing numbers and strings cannot fail.
        let mut line = serde_json::to_vec(&Line { v: VERSION, response: self }).unwrap_or_default();
        line.push(b'\n');
        line
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
