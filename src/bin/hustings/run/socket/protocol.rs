//! The JSON lines by which a local program gets, renews and releases leadership (`docs/socket.md`).

use serde::{Deserialize, Serialize};

const VERSION: u64 = 1;
/// The longest request in bytes, including the line feed.
pub(super) const LINE_MAX: usize = 4096;

#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Request {
    Lead {},
    Renew {
        /// The work has made progress since the previous request.
        #[serde(default)]
        progress: bool,
    },
    Release {
        /// The work has failed, for this reason.
        #[serde(default)]
        error: Option<String>,
        /// The work is complete. With neither this nor `error`, the client stopped it.
        #[serde(default)]
        finished: bool,
    },
}

#[derive(Debug, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum Response {
    /// The connection holds no leadership, and does not wait for one.
    Idle,
    Leading {
        /// Counted from before the request was sent.
        lease_ms: u64,
        /// The work is asked to end.
        stop: bool,
        /// Only in the response to `lead`.
        #[serde(flatten)]
        grant: Option<Grant>,
    },
    Refused(Refusal),
}

#[derive(Debug, Serialize)]
pub(super) struct Grant {
    pub(super) fence: u64,
    pub(super) cluster: String,
    pub(super) group: String,
    pub(super) node: String,
    pub(super) traceparent: Option<String>,
    pub(super) drain_limit_ms: u64,
}

#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Refusal {
    pub(super) error: &'static str,
    pub(super) message: String,
}

impl Request {
    pub(super) fn parse(line: &[u8]) -> Result<Request, Refusal> {
        let invalid = |error: serde_json::Error| {
            let cause: String = error.to_string().chars().take(200).collect();
            let message =
                format!(r#"{cause}. Send one JSON object a line, such as {{"v":1,"op":"lead"}}"#);
            Refusal { error: "invalid_request", message }
        };
        let mut fields: serde_json::Map<_, _> = serde_json::from_slice(line).map_err(invalid)?;
        if fields.remove("v") != Some(VERSION.into()) {
            let message = format!(
                r#"this member speaks version {VERSION}: send "v":{VERSION}, or upgrade hustings"#
            );
            return Err(Refusal { error: "unsupported_version", message });
        }
        serde_json::from_value(fields.into()).map_err(invalid)
    }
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
