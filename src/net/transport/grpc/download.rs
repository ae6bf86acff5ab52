//! The client of `GET /journal`, which serves a member's log of election events, for the CLI.

use std::fmt::Display;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hyper::body::{Body as _, Incoming};
use percent_encoding::percent_decode;
use tokio::time::timeout;
use tonic::codegen::http::{Method, StatusCode, header};

use super::journal::{CLUSTER, DURATION_MAX, JOURNAL, JSON_LINES, NODE, TIME, WRITE_ERROR};
use super::security::Security;
use super::status::{check_sender, send};
use crate::raft::message::CallError;

/// The largest download, in bytes: twice the default limit of a configured journal.
const LEN_MAX: usize = 256 * 1024 * 1024;

/// A member's journal, as downloaded from `GET /journal`.
#[derive(Debug)]
pub struct Download {
    /// The cluster of the member that answered.
    pub cluster: String,
    /// The member's name.
    pub node: String,
    /// The member's wall clock when it received the request.
    pub time: SystemTime,
    /// The journal, as JSON lines.
    pub lines: Vec<u8>,
    /// Why the journal lacks its newest lines, if it does.
    pub write_error: Option<String>,
}

/// Why a member's journal could not be downloaded.
#[derive(Debug)]
pub enum DownloadError {
    /// The member did not respond.
    Call(CallError),
    /// The member has no journal to serve. Holds its error message.
    NoJournal(String),
    /// The member does not let this caller read its journal. Holds its error message.
    Refused(String),
    /// The member has paused for longer than the caller's limit.
    Stalled(String),
    /// The download was interrupted or passed a fixed limit, or the member could not serve it.
    Failed(String),
}

/// Fetches the journal of the member at `address`. `limit` is the timeout for the response head and
/// for each chunk.
///
/// # Errors
/// [`DownloadError`]. A partial journal is never returned: it would look like a crashed member's.
///
/// # Cancel safety
/// Cancel safe: it only reads.
pub async fn journal(
    address: &str,
    security: &Security,
    limit: Duration,
) -> Result<Download, DownloadError> {
    let sent = send(address, security, Method::GET, JOURNAL, String::new(), limit).await;
    let (response, _connection) = sent.map_err(DownloadError::Call)?;
    let (head, body) = response.into_parts();
    let is_journal = head.status == StatusCode::OK
        && head.headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind == JSON_LINES);
    if !is_journal {
        check_sender(&head).map_err(DownloadError::Call)?;
    }

    let read = timeout(DURATION_MAX, read(body, limit)).await;
    let lines = read.map_err(|_| failed(format_args!("it took more than {DURATION_MAX:?}")))??;

    let text = |name| {
        Some(percent_decode(head.headers.get(name)?.as_bytes()).decode_utf8_lossy().into_owned())
    };
    let time =
        text(TIME).and_then(|ms| UNIX_EPOCH.checked_add(Duration::from_millis(ms.parse().ok()?)));
    let body_text = || String::from_utf8_lossy(&lines).chars().take(500).collect();

    match (text(CLUSTER), text(NODE), time) {
        (Some(cluster), Some(node), Some(time)) if is_journal => {
            Ok(Download { cluster, node, time, lines, write_error: text(WRITE_ERROR) })
        }
        _ if is_journal => Err(DownloadError::Failed("a proxy has removed its headers".to_owned())),
        // A member names itself even in a 404.
        (_, None, _) if head.status == StatusCode::NOT_FOUND => Err(DownloadError::Failed(
            "a server that is no member answers at its address".to_owned(),
        )),
        _ if head.status == StatusCode::NOT_FOUND => Err(DownloadError::NoJournal(body_text())),
        _ if head.status == StatusCode::FORBIDDEN => Err(DownloadError::Refused(body_text())),
        _ => Err(DownloadError::Failed(body_text())),
    }
}

fn failed(why: impl Display) -> DownloadError {
    DownloadError::Failed(format!("the download failed: {why}"))
}

async fn read(mut body: Incoming, pause_max: Duration) -> Result<Vec<u8>, DownloadError> {
    let stalled =
        |_| DownloadError::Stalled(format!("the download failed: no data for {pause_max:?}"));

    let mut lines = Vec::new();
    loop {
        let next = timeout(pause_max, poll_fn(|context| Pin::new(&mut body).poll_frame(context)));
        let Some(frame) = next.await.map_err(stalled)? else { return Ok(lines) };

        let data = frame.map_err(failed)?.into_data().unwrap_or_default();
        if lines.len() + data.len() > LEN_MAX {
            return Err(failed(format_args!("the journal is larger than {} MiB", LEN_MAX >> 20)));
        }
        lines.extend_from_slice(&data);
    }
}
