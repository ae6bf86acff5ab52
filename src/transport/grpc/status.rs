//! Who leads, asked from outside: `GET /status` and `POST /order` on the members' port.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http2::Builder;
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use tonic::body::Body;
use tonic::codegen::http::{Method, Request, Response, StatusCode, header};

use super::address::Address;
use super::error::connect_error;
use super::link::ConnectionTasks;
use super::names::Names;
use super::net::Net;
use super::race;
use super::security::{Rights, Security};
use crate::message::CallError;
use crate::status::{Order, Status};
use crate::transport::Inbox;
use crate::types::GroupId;

const STATUS: &str = "/status";
const ORDER: &str = "/order";
const GROUP: &str = "group=";
const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";
/// The longest order, in bytes.
const ORDER_LEN_MAX: usize = 4 * 1024;
/// The longest answer, in bytes: a hundred members and as many elections need less.
const ANSWER_LEN_MAX: usize = 16 * 1024 * 1024;

/// Whether a request is one of these.
pub(super) fn is_asked(request: &Request<Incoming>) -> bool {
    matches!(request.uri().path(), STATUS | ORDER)
}

/// Answers one of them.
pub(super) async fn answer(
    inbox: Inbox,
    rights: Rights,
    request: Request<Incoming>,
) -> Response<Body> {
    match (request.method(), request.uri().path()) {
        (&Method::GET, STATUS) => status(&inbox, rights, group(&request)).await,
        (&Method::POST, ORDER) => {
            let group = group(&request);
            carry_out(&inbox, rights, group, request.into_body()).await
        }
        (_, STATUS) => say(StatusCode::METHOD_NOT_ALLOWED, "ask with GET"),
        _ => say(StatusCode::METHOD_NOT_ALLOWED, "order with POST"),
    }
}

/// The group that is meant: `?group=billing`. The first one if none is named.
fn group(request: &Request<Incoming>) -> Option<String> {
    let named = request.uri().query()?.split('&').find_map(|part| part.strip_prefix(GROUP))?;
    Some(percent_decode_str(named).decode_utf8_lossy().into_owned())
}

async fn status(inbox: &Inbox, rights: Rights, group: Option<String>) -> Response<Body> {
    if let Err(reason) = rights.to_ask() {
        return say(StatusCode::FORBIDDEN, reason);
    }
    let status = match inbox.reception() {
        Some(reception) => reception.status(group).await,
        None => None,
    };
    match status {
        Some(status) => respond(StatusCode::OK, JSON, status.to_string()),
        None => nobody(),
    }
}

async fn carry_out(
    inbox: &Inbox,
    rights: Rights,
    group: Option<String>,
    body: Incoming,
) -> Response<Body> {
    let operator = match rights.to_order() {
        Ok(operator) => operator,
        Err(reason) => return say(StatusCode::FORBIDDEN, reason),
    };
    let order = read(body, ORDER_LEN_MAX).await;
    let order = order.and_then(|text| Ok(serde_json::from_slice::<Order>(&text)?));
    let order = match order {
        Ok(order) => order,
        Err(error) => return say(StatusCode::BAD_REQUEST, format!("that is no order: {error}")),
    };
    log_order(inbox, operator, group.as_deref(), &order);
    let done = match inbox.reception() {
        Some(reception) => reception.carry_out(group, order).await,
        None => None,
    };
    match done {
        Some(Ok(done)) => say(StatusCode::OK, done),
        Some(Err(reason)) => say(StatusCode::CONFLICT, reason),
        None => nobody(),
    }
}

fn log_order(inbox: &Inbox, operator: &str, group: Option<&str>, order: &Order) {
    let first = inbox.admission().first_group();
    let group = group.or(first.as_ref().map(GroupId::as_str));
    tracing::info!(target: "hustings::election", operator, group, ?order, "admin command received");
}

fn nobody() -> Response<Body> {
    say(
        StatusCode::SERVICE_UNAVAILABLE,
        "no such group is here, or this member is starting or leaving",
    )
}

fn say(status: StatusCode, text: impl Into<String>) -> Response<Body> {
    respond(status, TEXT, text.into())
}

fn respond(status: StatusCode, kind: &'static str, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(text));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(kind));
    response
}

async fn read(mut body: Incoming, len_max: usize) -> io::Result<Vec<u8>> {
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

/// Asks a member what it knows of a group, or of its first one. `address` is that of the members'
/// port.
///
/// # Errors
/// [`CallError`]: nobody answers there, or no member of a release that can.
pub async fn ask(
    address: &str,
    group: Option<&GroupId>,
    security: &Security,
    limit: Duration,
) -> Result<Status, CallError> {
    let path = about(STATUS, group);
    let (code, answer) =
        exchange(address, security, Method::GET, &path, String::new(), limit).await?;
    if code != StatusCode::OK {
        return Err(CallError::Malformed(refusal(code, &answer)));
    }
    serde_json::from_slice(&answer).map_err(|error| CallError::Malformed(error.to_string()))
}

/// Has a member do something in a group, or in its first one, and returns what has come of it in a sentence.
///
/// # Errors
/// [`OrderError`].
pub async fn order(
    address: &str,
    group: Option<&GroupId>,
    security: &Security,
    order: &Order,
    limit: Duration,
) -> Result<String, OrderError> {
    let body = serde_json::to_string(order).unwrap_or_default();
    let path = about(ORDER, group);
    let (code, answer) = exchange(address, security, Method::POST, &path, body, limit).await?;
    match code {
        StatusCode::OK => Ok(String::from_utf8_lossy(&answer).into_owned()),
        _ => Err(OrderError::Refused(refusal(code, &answer))),
    }
}

/// Why an order was not carried out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OrderError {
    /// The member was not reached, or did not answer. After [`CallError::Timeout`] and
    /// [`CallError::Closed`] it may have carried it out.
    #[error(transparent)]
    Call(#[from] CallError),
    /// It says why not.
    #[error("{0}")]
    Refused(String),
}

fn about(path: &str, group: Option<&GroupId>) -> String {
    match group {
        Some(group) => {
            format!("{path}?{GROUP}{}", utf8_percent_encode(group.as_str(), NON_ALPHANUMERIC))
        }
        None => path.to_owned(),
    }
}

fn refusal(code: StatusCode, answer: &[u8]) -> String {
    match String::from_utf8_lossy(answer) {
        text if text.is_empty() => format!("it answers {code}: an earlier release has no status"),
        text => text.into_owned(),
    }
}

async fn exchange(
    address: &str,
    security: &Security,
    method: Method,
    path: &str,
    body: String,
    limit: Duration,
) -> Result<(StatusCode, Vec<u8>), CallError> {
    let address =
        Address::parse(address).map_err(|error| CallError::Unreachable(error.to_string()))?;
    let exchanged = tokio::time::timeout(limit, async {
        let names = Names::new(address.clone(), Net::default());
        let connect = |to| async move { Net::default().connect(to).await };
        let stream = race::first(names.addresses(limit).await?, connect).await?;
        let stream = security.greet(stream, &address).await?;
        let request = Request::builder()
            .method(method)
            .uri(format!("http://{}{path}", address.authority()))
            .body(Body::new(body))
            .map_err(io::Error::other)?;
        let tasks = ConnectionTasks::new();
        let (mut sender, connection) = Builder::new(tasks.spawner())
            .handshake(TokioIo::new(stream))
            .await
            .map_err(io::Error::other)?;
        let exchange = async {
            let response = sender.send_request(request).await.map_err(io::Error::other)?;
            let code = response.status();
            Ok((code, read(response.into_body(), ANSWER_LEN_MAX).await?))
        };
        tokio::select! {
            biased;
            exchanged = exchange => exchanged,
            _ = connection => Err(io::ErrorKind::ConnectionReset.into()),
        }
    });
    match exchanged.await {
        Ok(exchanged) => exchanged.map_err(|error| connect_error(&error)),
        Err(_) => Err(CallError::Timeout),
    }
}
