//! Classifies an OpenTelemetry collector's HTTP or gRPC response to an export, as OTLP specifies:
//! accepted (perhaps in part), worth a retry, or failed for good.

use std::error::Error;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, StatusCode};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message as _;
use serde_json::Value;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::tls::explain_failure;
use crate::host::error_text::with_causes;
use crate::telemetry::batch::outcome::{Accepted, ExportResult, Failure, FailureKind};

/// The cap on the retry delay that a collector requests (HTTP `Retry-After`, gRPC `RetryInfo`).
const THROTTLE_MAX: Duration = Duration::from_mins(10);

pub(super) const GZIP_HINT: &str = "OTEL_EXPORTER_OTLP_COMPRESSION=none turns gzip off";

impl Accepted {
    pub(super) fn partly(rejected: i64, message: String) -> Accepted {
        Accepted { rejected: u64::try_from(rejected).unwrap_or(0), message }
    }

    /// Decodes a partial success. Also serves metrics, whose response has the same field numbers.
    fn from_protobuf(body: &[u8]) -> Option<Accepted> {
        let partial = ExportTraceServiceResponse::decode(body).ok()?.partial_success?;
        Some(Accepted::partly(partial.rejected_spans, partial.error_message))
    }

    /// Decodes a partial success from protobuf's JSON mapping, in which a 64-bit integer is a
    /// string or a number, and a field name is in camel case or snake case.
    fn from_json(body: &[u8]) -> Option<Accepted> {
        fn field<'a>(object: &'a Value, names: &[&str]) -> Option<&'a Value> {
            names.iter().find_map(|name| object.get(name))
        }
        let response: Value = serde_json::from_slice(body).ok()?;
        let partial = field(&response, &["partialSuccess", "partial_success"])?;
        let counts =
            ["rejectedSpans", "rejected_spans", "rejectedDataPoints", "rejected_data_points"];
        let rejected = field(partial, &counts)
            .and_then(|count| count.as_i64().or_else(|| count.as_str()?.parse().ok()));
        let message = field(partial, &["errorMessage", "error_message"]).and_then(Value::as_str);
        Some(Accepted::partly(rejected.unwrap_or(0), message.unwrap_or_default().to_owned()))
    }
}

impl Failure {
    pub(super) fn of_transport(error: &(dyn Error + 'static)) -> Failure {
        let reason = explain_failure(error).unwrap_or_else(|| with_causes(error));
        Failure { kind: FailureKind::Retryable(Duration::ZERO), reason }
    }

    pub(super) fn with_hint(self, hint: &str) -> Failure {
        Failure { reason: format!("{}; {hint}", self.reason), ..self }
    }
}

pub(super) fn of_http(response: &http::Response<Bytes>) -> ExportResult {
    let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
    let status = response.status();
    let body = response.body();

    let kind = match status.as_u16() {
        200..300 if header(CONTENT_TYPE).is_some_and(|kind| kind.starts_with("text/html")) => {
            if body.is_empty() {
                return Ok(Accepted::default());
            }
            let reason = "the response is a web page: check the endpoint's port and path".into();
            return Err(Failure { kind: FailureKind::Permanent, reason });
        }
        200..300 => {
            let partial = Accepted::from_json(body).or_else(|| Accepted::from_protobuf(body));
            return Ok(partial.unwrap_or_default());
        }
        // The OpenTelemetry Collector answers 400 to a body over its `max_request_body_size`.
        400 if says_too_large(&String::from_utf8_lossy(body)) => FailureKind::TooLarge,
        _ => kind_of_http_error(status, response.headers()),
    };

    let message = message_of(header(CONTENT_TYPE).unwrap_or_default(), body);
    let who =
        if status == StatusCode::PROXY_AUTHENTICATION_REQUIRED { "proxy" } else { "collector" };
    let reason = match message.as_deref().map(str::trim) {
        None | Some("") => format!("the {who} answers {status}"),
        Some(message) => format!("the {who} answers {status}: {message}"),
    };
    Err(Failure { kind, reason })
}

fn kind_of_http_error(status: StatusCode, headers: &HeaderMap) -> FailureKind {
    match status.as_u16() {
        408 | 429 | 502..=504 => FailureKind::Retryable(retry_after(headers).unwrap_or_default()),
        413 => FailureKind::TooLarge,
        404 | 405 | 501 => FailureKind::NotFound,
        _ => FailureKind::Permanent,
    }
}

/// The reason in an error response: a `google.rpc.Status` as OTLP specifies, or plain text.
fn message_of(content_type: &str, body: &[u8]) -> Option<String> {
    if let Ok(status) = serde_json::from_slice::<Value>(body) {
        return status.get("message").or(status.get("error"))?.as_str().map(str::to_owned);
    }
    if content_type.starts_with("text/plain") {
        return Some(String::from_utf8_lossy(body).into_owned());
    }
    tonic_types::Status::decode(body).ok().map(|status| status.message)
}

/// Parses `Retry-After`, which is a number of seconds or a date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let date = || httpdate::parse_http_date(value).ok()?.duration_since(SystemTime::now()).ok();
    Some(value.parse().ok().map(Duration::from_secs).or_else(date)?.min(THROTTLE_MAX))
}

/// Classifies an HTTP error in response to a gRPC call, without its body. A gRPC server reports its
/// own errors with HTTP 200, so such a response usually comes from a proxy.
pub(super) fn check_grpc_head(status: StatusCode, headers: &HeaderMap) -> Result<(), Failure> {
    if status.is_success() {
        return Ok(());
    }

    let kind = kind_of_http_error(status, headers);
    let Some(grpc) = Status::from_header_map(headers).filter(|it| it.code() != Code::Ok) else {
        let reason = format!("the collector or its proxy answers HTTP {status}");
        return Err(Failure { kind, reason });
    };

    // gRPC specifies that its own status overrides that of HTTP. `RESOURCE_EXHAUSTED` leaves open
    // whether a retry can help, and 429 says that it can.
    let mut failure = of_grpc(&grpc);
    let is_rate_limit =
        status == StatusCode::TOO_MANY_REQUESTS && grpc.code() == Code::ResourceExhausted;
    if is_rate_limit && failure.kind == FailureKind::Permanent {
        failure.kind = kind;
    }
    Err(failure)
}

pub(super) fn of_grpc(status: &Status) -> Failure {
    // A status has a source only if tonic created it locally: from the failure of
    // `check_grpc_head`, or from a connection error.
    if let Some(source) = status.source() {
        let checked = source.downcast_ref::<Failure>().cloned();
        return checked.unwrap_or_else(|| Failure::of_transport(source));
    }

    let throttle = status.get_details_retry_info();
    let throttle = throttle.map(|info| info.retry_delay.unwrap_or_default().min(THROTTLE_MAX));
    let kind = match (status.code(), throttle) {
        (Code::ResourceExhausted | Code::OutOfRange, None) if says_too_large(status.message()) => {
            FailureKind::TooLarge
        }
        (Code::ResourceExhausted, Some(delay)) => FailureKind::Retryable(delay),
        (
            Code::Cancelled
            | Code::DeadlineExceeded
            | Code::Aborted
            | Code::OutOfRange
            | Code::Unavailable
            | Code::DataLoss,
            delay,
        ) => {
            // A proxy that speaks gRPC may still name its delay in the header of HTTP.
            let delay = delay.or_else(|| retry_after(status.metadata().as_ref()));
            FailureKind::Retryable(delay.unwrap_or_default())
        }
        (Code::Unimplemented, _) => FailureKind::NotFound,
        _ => FailureKind::Permanent,
    };

    let reason = format!("the collector answers {:?} {}", status.code(), status.message());
    Failure { kind, reason: reason.trim_end().to_owned() }
}

fn says_too_large(message: &str) -> bool {
    ["larger than max", "too large", "exceeds maximum"].iter().any(|text| message.contains(text))
}

#[cfg(test)]
mod tests {
    use tonic_types::ErrorDetails;

    use super::*;

    fn http(status: u16, header: (&str, &str), body: &'static str) -> ExportResult {
        let response = http::Response::builder().status(status).header(header.0, header.1);
        of_http(&response.body(Bytes::from(body)).unwrap())
    }

    #[test]
    fn only_five_http_statuses_are_retried() {
        let wait = FailureKind::Retryable(Duration::from_secs(7));
        let retried = |status: &u16| {
            http(*status, ("retry-after", "7"), "").is_err_and(|failure| failure.kind == wait)
        };
        assert_eq!((200..600).filter(retried).collect::<Vec<_>>(), [408, 429, 502, 503, 504]);
        let date = httpdate::fmt_http_date(SystemTime::now() + Duration::from_hours(24));
        let throttled = http(503, ("retry-after", &date), "");
        assert_eq!(throttled.unwrap_err().kind, FailureKind::Retryable(THROTTLE_MAX));
        let page = http(200, ("content-type", "text/html"), "<html>");
        assert_eq!(page.unwrap_err().kind, FailureKind::Permanent);
    }

    #[test]
    fn only_three_http_statuses_say_that_the_service_is_missing() {
        let is_missing = |status: &u16| {
            http(*status, ("server", "test"), "").is_err_and(|it| it.kind == FailureKind::NotFound)
        };
        assert_eq!((200..600).filter(is_missing).collect::<Vec<_>>(), [404, 405, 501]);
    }

    #[test]
    fn the_reason_of_an_http_error_is_read_in_each_encoding() {
        for (kind, body, message) in [
            ("application/json", r#"{"code":3,"message":"no project"}"#, ": no project"),
            ("application/x-protobuf", "\x08\x03\x12\x0ano project", ": no project"),
            ("text/plain; charset=utf-8", "no project\n", ": no project"),
            ("text/html", "<html>Bad Request</html>", ""),
            ("application/x-protobuf", "", ""),
        ] {
            let reason = http(400, ("content-type", kind), body).unwrap_err().reason;
            assert_eq!(reason, format!("the collector answers 400 Bad Request{message}"));
        }
    }

    #[test]
    fn resource_exhausted_is_retried_only_with_retry_info() {
        let delay = Duration::from_secs(2);
        let details = ErrorDetails::with_retry_info(Some(delay));
        let throttled = Status::with_error_details(Code::ResourceExhausted, "", details);
        assert_eq!(of_grpc(&throttled).kind, FailureKind::Retryable(delay));
        assert_eq!(of_grpc(&Status::resource_exhausted("quota")).kind, FailureKind::Permanent);
        let large = Status::resource_exhausted("grpc: received message larger than max (5 vs. 4)");
        assert_eq!(of_grpc(&large).kind, FailureKind::TooLarge);
    }

    #[test]
    fn a_partial_success_in_json_is_read_in_each_spelling() {
        for body in [
            r#"{"partialSuccess":{"rejectedSpans":"3","errorMessage":"old"}}"#,
            r#"{"partial_success":{"rejected_data_points":3,"error_message":"old"}}"#,
        ] {
            let result = http(200, ("content-type", "application/json"), body);
            assert_eq!(result, Ok(Accepted::partly(3, "old".to_owned())));
        }
    }
}
