//! Routes plain HTTP on the members' port: health probes, `/status`, `/metrics` and admin commands.
//!
//! The inbox's `admin_service` answers `None` for an unknown group, so `leads` also tests that a
//! group exists.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body as _, Incoming};
use percent_encoding::percent_decode_str;
use serde_json::json;
use tonic::body::Body;
use tonic::codegen::http::header::{self, HeaderValue};
use tonic::codegen::http::uri::Authority;
use tonic::codegen::http::{Method, Request, Response, StatusCode, Version};

use super::journal::{self, Downloads, JOURNAL};
use super::local_user::LocalUser;
use super::order_log::{OrderLog, Received};
use super::response::{JSON, NO_GROUP, metrics_response, respond, text_response};
use super::security::{LOOPBACK_OPERATOR, Rights};
use super::service::SERVICE_NAME;
use super::status::{self, GROUP, ORDER, OVERTAKEN, RUN_IN_PROGRESS, STATUS};
use super::{Security, health};
use crate::net::transport::{Inbox, Unready};
use crate::observe::status::{NotDone, Order};

const LEADER: &str = "/leader";
const READY: &str = "/ready";
const READY_WORK: &str = "/ready/work";
const LIVE: &str = "/live";
pub(super) const METRICS: &str = "/metrics";

/// The maximum length of an admin command, in bytes.
const ORDER_LEN_MAX: usize = 4 * 1024;
/// The timeout for receiving an admin command. Running it may take the whole drain limit.
const ORDER_ARRIVAL_MAX: Duration = Duration::from_mins(1);
const NO_ROUTE: &str = "no such path: a member serves /leader, /ready, /ready/work, /live, /status, /journal and /metrics";
const NO_METRICS: &str = "only `hustings run` and `Service` serve /metrics: this member reports to its application's OpenTelemetry meter provider, so scrape the application";
const NOT_RENDERED: &str =
    "the metrics could not be rendered: see the member's log, and restart it if this lasts";
const NO_ORIGIN: &str = "requests with an Origin header are refused, so that web pages cannot use this port: remove the header";
const NO_HTTP1: &str = "admin commands are not accepted over HTTP/1, so that web pages cannot send them: use the `hustings` command, or curl --http2-prior-knowledge";
const OTHER_HOST: &str = "this member listens on loopback, and the Host header names another host: use localhost or an IP address";

/// Whether a request goes to the gRPC services, which answer `UNIMPLEMENTED` to unknown methods.
pub(super) fn is_grpc(request: &Request<Incoming>) -> bool {
    let path = request.uri().path();
    let headers = request.headers();
    let content_type = headers.get(header::CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes);

    request.version() == Version::HTTP_2
        && request.method() == Method::POST
        && !headers.contains_key(header::ORIGIN)
        && !matches!(path, LEADER | READY | READY_WORK | LIVE | STATUS | JOURNAL | METRICS | ORDER)
        && (content_type.starts_with(b"application/grpc") || names_grpc_service(request))
}

fn names_grpc_service(request: &Request<Incoming>) -> bool {
    health::is_health_request(request)
        || request.uri().path().split('/').nth(1) == Some(SERVICE_NAME)
}

/// Returns the rights of one request: the caller's, unless a loopback port has been reached by a web
/// page or by another user of the host.
///
/// With DNS rebinding, a web page can read a loopback port as its own origin, and its `GET` has no
/// `Origin`. The `Host` header reveals it. Browsers do not use plaintext HTTP/2.
pub(super) async fn rights(
    of_caller: Rights,
    security: &Security,
    user: Option<&LocalUser>,
    request: &Request<Incoming>,
) -> Rights {
    let is_rebound = security.is_loopback()
        && request.version() != Version::HTTP_2
        && !request.headers().get_all(header::HOST).iter().all(is_local_or_literal);
    if is_rebound {
        return Rights::Probe(OTHER_HOST);
    }

    // The probes and the metrics are the same for every user.
    if matches!(request.uri().path(), STATUS | JOURNAL | ORDER)
        && let Some(user) = user
        && let Err(refusal) = user.check().await
    {
        return Rights::Status(refusal.message());
    }
    of_caller
}

fn is_local_or_literal(host: &HeaderValue) -> bool {
    Authority::try_from(host.as_bytes()).is_ok_and(|authority| {
        let host = authority.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok()
    })
}

/// Answers a request that is not gRPC.
pub(super) async fn answer(
    inbox: &Inbox,
    rights: &Rights,
    downloads: &Arc<Downloads>,
    order_log: &OrderLog,
    request: Request<Incoming>,
) -> Response<Body> {
    let method = request.method().clone();
    let mut response = route(inbox, rights, downloads, order_log, request).await;

    if method == Method::HEAD {
        // hyper would send the body over HTTP/2.
        if let Some(len) = std::mem::take(response.body_mut()).size_hint().exact() {
            response.headers_mut().insert(header::CONTENT_LENGTH, len.into());
        }
    }
    response
}

async fn route(
    inbox: &Inbox,
    rights: &Rights,
    downloads: &Arc<Downloads>,
    order_log: &OrderLog,
    request: Request<Incoming>,
) -> Response<Body> {
    if request.headers().contains_key(header::ORIGIN) {
        return text_response(StatusCode::FORBIDDEN, NO_ORIGIN);
    }

    let group = group(&request);
    // HAProxy checks with OPTIONS unless it is told otherwise.
    let reads = matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS);

    match request.uri().path() {
        ORDER if request.method() != Method::POST => {
            wrong_method("POST", "use POST for admin commands")
        }
        ORDER if request.version() != Version::HTTP_2 => {
            text_response(StatusCode::FORBIDDEN, NO_HTTP1)
        }
        ORDER => run_admin_command(inbox, rights, order_log, group, request.into_body()).await,
        LEADER | READY | READY_WORK | LIVE | STATUS | JOURNAL | METRICS if !reads => {
            wrong_method("GET, HEAD, OPTIONS", "use GET for this path")
        }
        STATUS => status(inbox, rights, group).await,
        METRICS => metrics(inbox, rights, group.as_deref()).await,
        JOURNAL => journal::answer(inbox, rights, group.as_deref(), downloads).await,
        path @ (LEADER | READY | READY_WORK | LIVE) => {
            let answer = probe(inbox, path, group.as_deref(), rights.check_read().is_ok());
            let (is_yes, text) =
                answer.unwrap_or_else(|| (false, json!({ "error": NO_GROUP }).to_string()));
            let code = if is_yes { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            respond(code, JSON, text)
        }
        _ => text_response(StatusCode::NOT_FOUND, NO_ROUTE),
    }
}

async fn status(inbox: &Inbox, rights: &Rights, group: Option<String>) -> Response<Body> {
    if let Err(reason) = rights.check_read() {
        return text_response(StatusCode::FORBIDDEN, reason);
    }

    let status = match inbox.admin_service() {
        Some(admin_service) => admin_service.status(group, rights.reader()).await,
        None => None,
    };
    match status {
        Some(status) => respond(StatusCode::OK, JSON, status.to_string()),
        None => no_group(),
    }
}

async fn metrics(inbox: &Inbox, rights: &Rights, group: Option<&str>) -> Response<Body> {
    if let Err(reason) = rights.check_read() {
        return text_response(StatusCode::FORBIDDEN, reason);
    }
    let Some(admin_service) =
        inbox.admin_service().filter(|service| service.leads(group).is_some())
    else {
        return no_group();
    };
    let Some(page) = admin_service.metrics() else {
        return text_response(StatusCode::NOT_FOUND, NO_METRICS);
    };

    match page.await {
        Ok(page) => metrics_response(page),
        Err(_) => text_response(StatusCode::SERVICE_UNAVAILABLE, NOT_RENDERED),
    }
}

async fn run_admin_command(
    inbox: &Inbox,
    rights: &Rights,
    order_log: &OrderLog,
    group: Option<String>,
    body: Incoming,
) -> Response<Body> {
    let operator = match rights.check_admin() {
        Ok(operator) => operator,
        Err(reason) => return text_response(StatusCode::FORBIDDEN, reason),
    };

    let order =
        tokio::time::timeout(ORDER_ARRIVAL_MAX, status::read_body(body, ORDER_LEN_MAX)).await;
    let order = order.unwrap_or_else(|elapsed| Err(elapsed.into()));
    let order = order.and_then(|text| Ok(serde_json::from_slice::<Order>(&text)?));
    let order = match order {
        Ok(order) => order,
        Err(error) => {
            return text_response(
                StatusCode::BAD_REQUEST,
                format!("invalid admin command: {error}"),
            );
        }
    };

    let first_group = inbox.admission().default_identity().map(|it| it.group.to_string());
    let received = Received {
        operator: operator.to_owned(),
        group: group.clone().or(first_group),
        order: order.clone(),
    };
    order_log.record(&received);

    let certified = (operator != LOOPBACK_OPERATOR).then(|| operator.to_owned());
    let done = match inbox.admin_service() {
        Some(admin_service) => admin_service.run_command(group, order, certified).await,
        None => None,
    };
    match done {
        Some(Ok(done)) => text_response(StatusCode::OK, done),
        Some(Err(NotDone::Refused(reason))) => text_response(StatusCode::CONFLICT, reason),
        Some(Err(NotDone::Overtaken(reason))) => text_response(OVERTAKEN, reason),
        Some(Err(NotDone::RunInProgress)) => {
            order_log.expect_repetition(received);
            text_response(
                RUN_IN_PROGRESS,
                "a run is in progress: repeat the command to wait for it",
            )
        }
        None => no_group(),
    }
}

fn no_group() -> Response<Body> {
    text_response(StatusCode::SERVICE_UNAVAILABLE, NO_GROUP)
}

/// Returns a probe's result and JSON body; `None` for an unknown group. Without `in_detail` the
/// body reveals no more than the gRPC health service does.
fn probe(
    inbox: &Inbox,
    path: &str,
    group: Option<&str>,
    in_detail: bool,
) -> Option<(bool, String)> {
    // An unknown group fails every probe, even one that concerns the whole member.
    if group.is_some() {
        inbox.admin_service()?.leads(group)?;
    }

    let (key, is_yes, detail) = match path {
        LEADER => {
            let (leads, detail) = inbox.admin_service()?.leader(group)?;
            ("leads", leads, detail)
        }
        READY | READY_WORK => {
            let health = inbox.health();
            let unready = if path == READY { health.unready() } else { health.work_unready() };
            let reason = unready.map(Unready::code);
            let message = unready.map(Unready::sentence);
            ("ready", unready.is_none(), json!({ "reason": reason, "message": message }))
        }
        _ => {
            let health = inbox.health().current();
            ("live", health.is_alive(), json!({ "health": health.code() }))
        }
    };

    let mut answer = if in_detail { detail } else { json!({}) };
    answer[key] = is_yes.into();
    Some((is_yes, answer.to_string()))
}

/// The group named in the query: `?group=billing`. `None` stands for the first group.
fn group(request: &Request<Incoming>) -> Option<String> {
    let named = request.uri().query()?.split('&').find_map(|part| part.strip_prefix(GROUP))?;
    Some(percent_decode_str(named).decode_utf8_lossy().into_owned())
}

fn wrong_method(allowed: &'static str, text: &str) -> Response<Body> {
    let mut response = text_response(StatusCode::METHOD_NOT_ALLOWED, text);
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(allowed));
    response
}
