//! A client for a member's status (`GET /status`) and for admin commands (`POST /order`).

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::time::Duration;

use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http2::Builder;
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tonic::body::Body;
use tonic::codegen::http::response::Parts;
use tonic::codegen::http::{Method, Request, Response, StatusCode, header};

use super::address::Address;
use super::error::{connect_error, lookup_error};
use super::last_words::{LastWords, ReadsLastWords};
use super::net::Net;
use super::race;
use super::resolver::resolve_once;
use super::response::{JSON, TEXT};
use super::security::Security;
use super::tasks::ConnectionTasks;
use crate::observe::status::{Order, Status};
use crate::raft::message::CallError;
use crate::raft::types::GroupId;

pub(super) const STATUS: &str = "/status";
pub(super) const ORDER: &str = "/order";
pub(super) const GROUP: &str = "group=";
/// The answers to an order that `waits`, for the variants of [`OrderError`] with these names.
pub(super) const RUN_IN_PROGRESS: StatusCode = StatusCode::LOCKED;
pub(super) const OVERTAKEN: StatusCode = StatusCode::GONE;
/// The maximum response length, in bytes: enough for a hundred members and a hundred elections.
const ANSWER_LEN_MAX: usize = 16 * 1024 * 1024;

pub(super) async fn read_body(mut body: Incoming, len_max: usize) -> io::Result<Vec<u8>> {
    let mut read = Vec::new();
    while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
        if let Ok(data) = frame.map_err(io::Error::other)?.into_data() {
            read.extend_from_slice(&data);
        }
        if read.len() > len_max {
            return Err(io::Error::other(format!("it has more than {len_max} bytes")));
        }
    }
    Ok(read)
}

/// Fetches the status of the member that listens for its peers at `address`, within the timeout
/// `limit`. `group` selects the election group, and `None` means the member's first group.
///
/// # Errors
/// [`CallError`] if the request fails or is refused, or the server does not serve `/status`.
///
/// # Cancel safety
/// Cancel safe: it only reads.
pub async fn ask(
    address: &str,
    group: Option<&GroupId>,
    security: &Security,
    limit: Duration,
) -> Result<Status, CallError> {
    let path = path_for_group(STATUS, group);
    let (code, answer) =
        round_trip(address, security, Method::GET, &path, String::new(), limit).await?;

    if code != StatusCode::OK {
        let text = String::from_utf8_lossy(&answer).into_owned();
        let lacks_certificate = text == super::security::NO_CERTIFICATE;
        return Err(if lacks_certificate {
            CallError::Tls(text)
        } else {
            CallError::Malformed(text)
        });
    }
    serde_json::from_slice(&answer).map_err(|error| CallError::Malformed(error.to_string()))
}

/// Sends the admin command `order` to the member at `address`, within the timeout `limit`, and
/// returns its success message. A `group` of `None` means the member's first election group.
///
/// # Errors
/// [`OrderError`] if the call fails or the member refuses the command.
///
/// # Cancel safety
/// Not cancel safe: a dropped call may still take effect.
pub async fn order(
    address: &str,
    group: Option<&GroupId>,
    security: &Security,
    order: &Order,
    limit: Duration,
) -> Result<String, OrderError> {
    let body = serde_json::to_string(order).unwrap_or_default();
    let path = path_for_group(ORDER, group);
    let (code, answer) = round_trip(address, security, Method::POST, &path, body, limit).await?;

    let text = String::from_utf8_lossy(&answer).into_owned();
    match code {
        StatusCode::OK => Ok(text),
        RUN_IN_PROGRESS => Err(OrderError::RunInProgress),
        OVERTAKEN => Err(OrderError::Overtaken(text)),
        _ => Err(OrderError::Refused(text)),
    }
}

/// Why an admin command failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OrderError {
    /// The member was not reached, or did not respond. After [`CallError::Timeout`] or
    /// [`CallError::Closed`], the command may still have run.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The member refused the command. Holds its error message.
    #[error("{0}")]
    Refused(String),
    /// The command waits for the runs, and one is still in progress. Repeat it to go on waiting.
    #[error("a run is in progress")]
    RunInProgress,
    /// A transfer that waits for the runs has found the leadership over, or ending for another
    /// reason. Holds the member's error message.
    #[error("{0}")]
    Overtaken(String),
}

fn path_for_group(path: &str, group: Option<&GroupId>) -> String {
    match group {
        Some(group) => {
            format!("{path}?{GROUP}{}", utf8_percent_encode(group.as_str(), NON_ALPHANUMERIC))
        }
        None => path.to_owned(),
    }
}

/// Rejects a response that no member would send, such as a proxy's error page, without quoting it.
pub(super) fn check_sender(response: &Parts) -> Result<(), CallError> {
    let code = response.status;
    let is_gateway = matches!(code, StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT);

    // On these routes a member answers in plain text, or in JSON on success.
    let content_type = response.headers.get(header::CONTENT_TYPE);
    let has_own_type =
        content_type.is_some_and(|kind| kind == TEXT || (kind == JSON && code == StatusCode::OK));
    if has_own_type && !is_gateway {
        return Ok(());
    }

    let sender = if response.headers.contains_key("grpc-status") {
        "a gRPC server without /status: another program, or an early release".to_owned()
    } else {
        format!("HTTP {code} from a proxy or another program, not from a member")
    };
    Err(CallError::Malformed(sender))
}

async fn round_trip(
    address: &str,
    security: &Security,
    method: Method,
    path: &str,
    body: String,
    limit: Duration,
) -> Result<(StatusCode, Vec<u8>), CallError> {
    let began = tokio::time::Instant::now();
    let (response, _connection) = send(address, security, method, path, body, limit).await?;
    let (head, body) = response.into_parts();

    let left = limit.saturating_sub(began.elapsed());
    let answer = tokio::time::timeout(left, read_body(body, ANSWER_LEN_MAX)).await;
    let answer = answer.map_err(|_| CallError::Timeout)?.map_err(|error| connect_error(&error))?;

    check_sender(&head)?;
    Ok((head.status, answer))
}

/// Sends a request on a new connection, and waits for the head of the answer. The body can be read
/// until the connection's tasks are dropped.
pub(super) async fn send(
    address: &str,
    security: &Security,
    method: Method,
    path: &str,
    body: String,
    limit: Duration,
) -> Result<(Response<Incoming>, ConnectionTasks), CallError> {
    let address =
        Address::parse(address).map_err(|error| CallError::Unreachable(error.to_string()))?;

    // The lookup has a timeout of its own, so that a slow name server is not blamed on the member.
    let began = tokio::time::Instant::now();
    let found = resolve_once(&address, &Net::default(), limit).await;
    let found = found.map_err(|error| lookup_error(&error))?;

    let last_words = LastWords::default();
    let result = tokio::time::timeout(limit.saturating_sub(began.elapsed()), async {
        let connect = |to| async move { Net::default().connect(to).await };
        let stream = race::first(found, connect).await?;
        // Otherwise the request may wait a round trip for the preface to be acknowledged.
        stream.set_nodelay()?;
        let stream = security.connect_any(stream, &address).await?;

        let request = Request::builder()
            .method(method)
            .uri(format!("http://{}{path}", address.authority()))
            .body(Body::new(body))
            .map_err(io::Error::other)?;

        let tasks = ConnectionTasks::new();
        let (mut sender, mut connection) = Builder::new(tasks.spawner())
            .handshake(TokioIo::new(ReadsLastWords(stream, last_words.clone())))
            .await
            .map_err(io::Error::other)?;
        let response = tokio::select! {
            biased;
            response = sender.send_request(request) => response.map_err(io::Error::other)?,
            _ = &mut connection => return Err(ErrorKind::ConnectionReset.into()),
        };

        // Keep the connection running while the caller reads the body.
        tasks.spawner().spawn(async move {
            let _ = connection.await;
            drop(sender);
        });
        Ok((response, tasks))
    });
    let result = result.await.map_err(|_| CallError::Timeout)?;
    result.map_err(|error| connect_error(&last_words.lock().take().unwrap_or(error)))
}
