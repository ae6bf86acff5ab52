//! A small HTTP client with a timeout.

use std::time::Duration;

use axum::http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hustings::BoxError;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;

/// The limit for a whole request, including the response's body.
const TIMEOUT: Duration = Duration::from_secs(10);

type Bytes = axum::body::Bytes;

/// An HTTP client. Clones share a connection pool.
#[derive(Debug, Clone)]
pub struct HttpClient(Client<HttpConnector, Full<Bytes>>);

/// A response whose body has been read.
#[derive(Debug)]
pub struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Default for HttpClient {
    fn default() -> HttpClient {
        HttpClient(Client::builder(TokioExecutor::new()).build_http())
    }
}

impl HttpClient {
    /// Sends a request to `address` (`host:port`). After an error, the server may or may not have
    /// processed it.
    pub async fn request(
        &self,
        method: Method,
        address: &str,
        path: &str,
        headers: HeaderMap,
        body: String,
    ) -> Result<Response, BoxError> {
        let mut request = Request::new(Full::from(body));
        *request.method_mut() = method;
        *request.uri_mut() = format!("http://{address}{path}").parse()?;
        *request.headers_mut() = headers;

        tokio::time::timeout(TIMEOUT, async {
            let response = self.0.request(request).await?;
            let status = response.status();
            let headers = response.headers().clone();
            let body = response.into_body().collect().await?.to_bytes();
            Ok(Response { status, headers, body })
        })
        .await?
    }
}
