//! HTTP requests to a trace backend (Jaeger or Tempo), with retries while it is overloaded.

use std::error::Error;
use std::fmt::Display;
use std::io::Read;
use std::time::Duration;

use hustings::internal::logging::Secrets;
use hustings::internal::{backend_proxy, check_system_cas};
use hustings_trace::internal::printable;
use reqwest::blocking::Response;
use reqwest::{Proxy, StatusCode, Url, redirect};
use serde::de::DeserializeOwned;

use super::address::Address;

const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
const BODY_BYTES_MAX: u64 = 256 * 1024 * 1024;
const ATTEMPTS: u32 = 5;
/// The wait before the second attempt. It doubles with each further one.
const BACKOFF: Duration = Duration::from_millis(250);
/// The limit on the sum of one request's waits between attempts.
const WAITS_MAX: Duration = Duration::from_mins(1);
const REDIRECTS_MAX: usize = 10;
/// Part of the error (status 500) with which Jaeger rejects a page size. A retry cannot help.
pub(super) const SEARCH_DEPTH_ERROR: &str = "search depth";
const HTTPS_REMEDY: &str = ". Check that the backend serves https there, with a certificate that names \
    this host and has CA:FALSE. If it is self-signed, or a CA of your own has signed it, name that \
    signer's PEM file in SSL_CERT_FILE";
const WEB_PAGE: &str = "the response is a web page, not JSON: give the backend's base address, \
                        without a page such as /search, or pass a login with --header";

/// An HTTP client that requests JSON, and sends the `--header` values.
pub(crate) struct Client {
    http: reqwest::blocking::Client,
    headers: Vec<(String, String)>,
    pub(super) sleep: Box<dyn Fn(Duration)>,
}

/// A client together with the address of one Jaeger or Tempo.
#[derive(Clone, Copy)]
pub(super) struct Backend<'a> {
    client: &'a Client,
    pub(super) address: &'a Address,
}

pub(super) struct Reply {
    /// The URL to show in errors, without the query.
    url: String,
    pub(super) status: StatusCode,
    pub(super) body: Vec<u8>,
    retry_after: Option<Duration>,
    attempts: u32,
}

impl Client {
    pub(crate) fn new(headers: &[String]) -> Result<Client, String> {
        let split = |header: &String| match header.split_once(':') {
            Some((name, value)) if !name.trim().is_empty() => {
                Ok((name.trim().to_owned(), value.trim().to_owned()))
            }
            // Do not echo the header, which may hold a secret.
            _ => Err("--header must have the form `Name: value`".to_owned()),
        };
        let headers = headers.iter().map(split).collect::<Result<_, _>>()?;
        check_system_cas()?;

        let _ = hustings::internal::ring_provider().install_default();
        let http = reqwest::blocking::Client::builder()
            .proxy(Proxy::custom(|url| Some(proxy_for(url).ok()??.1)))
            // Redirects are followed below: reqwest would send the `--header` values to any origin.
            .redirect(redirect::Policy::none())
            .build()
            .map_err(|error| format!("cannot make an HTTP client: {}", causes(&error)))?;
        Ok(Client { http, headers, sleep: Box::new(std::thread::sleep) })
    }

    pub(super) fn at<'a>(&'a self, address: &'a Address) -> Backend<'a> {
        Backend { client: self, address }
    }
}

impl Backend<'_> {
    /// Retries transient failures, and returns the last response, whatever its status.
    pub(super) fn fetch(self, path: &str) -> Result<Reply, String> {
        self.address.check_base()?;
        self.address.check_scheme(!self.client.headers.is_empty())?;

        let (mut attempts, mut waited) = (1, Duration::ZERO);
        loop {
            let reply = self.get_following_redirects(path, attempts)?;
            if !reply.is_transient() || attempts == ATTEMPTS {
                return Ok(reply);
            }
            let backoff = BACKOFF * 2_u32.pow(attempts - 1);
            let wait = reply.retry_after.unwrap_or_default().max(backoff);
            waited = waited.saturating_add(wait);
            if waited > WAITS_MAX {
                return Err(format!("{}; try again in {} s", reply.status_error(), wait.as_secs()));
            }
            (self.client.sleep)(wait);
            attempts += 1;
        }
    }

    /// Follows redirects. Only the backend's own origin gets `--header` and credentials. `attempts`
    /// is the number of this attempt, for error messages.
    fn get_following_redirects(self, path: &str, attempts: u32) -> Result<Reply, String> {
        // Errors leave out the query: it is long, and not the user's.
        let shown = format!("{}{}", self.address.url, path.split('?').next().unwrap_or_default());
        let failed = |url: &str, error: &dyn Display| printable(&format!("{url}: {error}")).into();
        let mut target = Url::parse(&format!("{}{path}", self.address.url))
            .map_err(|error| -> String { failed(&shown, &error) })?;
        let origin = target.origin();

        for _ in 0..=REDIRECTS_MAX {
            let is_same_origin = target.origin() == origin;
            let mut url = match is_same_origin {
                true => shown.clone(),
                false => format!(
                    "{shown} (redirected to {}, which gets no --header and no credentials)",
                    target.origin().ascii_serialization()
                ),
            };
            if let Some((variable, _)) = proxy_for(&target).map_err(|error| failed(&url, &error))? {
                url += &format!(
                    " (through the proxy in {variable}; for a direct connection, list the backend in NO_PROXY)"
                );
            }

            let response =
                self.get(&target, is_same_origin).map_err(|error| failed(&url, &error))?;
            let header = |name| response.headers().get(name)?.to_str().ok();
            if let Some(location) =
                header("location").filter(|_| response.status().is_redirection())
            {
                let invalid = |error| failed(&url, &format_args!("invalid redirect: {error}"));
                target = target.join(location).map_err(invalid)?;
                continue;
            }
            let (status, retry_after) =
                (response.status(), header("retry-after").and_then(parse_retry_after));
            let mut body = read(response).map_err(|error| failed(&url, &error))?;
            if !status.is_success() {
                body = self.without_secrets(&String::from_utf8_lossy(&body)).into_bytes();
            }
            return Ok(Reply { url, status, body, retry_after, attempts });
        }
        Err(failed(&shown, &format_args!("more than {REDIRECTS_MAX} redirects")))
    }

    /// Masks the values of `--header` and the credentials, which a backend's error may repeat.
    fn without_secrets(self, text: &str) -> String {
        let headers = self.client.headers.iter().map(|(_, value)| value);
        let mut secrets = Secrets::default();
        for value in headers.chain(&self.address.authorization) {
            secrets.add_credential(value);
        }
        secrets.mask_except_paths(text)
    }

    /// Sends one request, through a proxy if the environment names one.
    fn get(self, url: &Url, with_secrets: bool) -> Result<Response, String> {
        let Backend { client, address } = self;
        let mut request = client
            .http
            .get(url.clone())
            .timeout(REQUEST_TIMEOUT)
            .header("accept", "application/json");
        if with_secrets {
            for (name, value) in &client.headers {
                request = request.header(name, value.as_bytes());
            }
            // The header wins, as it does with curl.
            let has_own_header =
                client.headers.iter().any(|it| it.0.eq_ignore_ascii_case("authorization"));
            if let Some(authorization) = address.authorization.as_ref().filter(|_| !has_own_header)
            {
                request = request.header("authorization", authorization);
            }
        }

        // The error's own text would repeat the URL, with its query.
        request.send().map_err(|error| {
            if error.is_timeout() && !error.is_connect() {
                return too_slow();
            }
            let is_tls = error.is_connect() && url.scheme() == "https";
            causes(&error.without_url()) + if is_tls { HTTPS_REMEDY } else { "" }
        })
    }
}

/// Returns the variable and the URL of the proxy that the environment names for `url`, if any.
fn proxy_for(url: &Url) -> Result<Option<(String, String)>, String> {
    let uri = url.as_str().parse::<http::Uri>().map_err(|error| error.to_string())?;
    backend_proxy(&uri, &|name| std::env::var(name).ok())
}

fn too_slow() -> String {
    format!(
        "the response took more than {REQUEST_TIMEOUT:?}: ask for a shorter period with --since, or \
         export the spans to a file"
    )
}

fn causes(error: &dyn Error) -> String {
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    Vec::from_iter(chain.map(ToString::to_string)).join(": ")
}

fn read(response: Response) -> Result<Vec<u8>, String> {
    let (mut from, mut body) = (response.take(BODY_BYTES_MAX), Vec::new());
    from.read_to_end(&mut body).map_err(|error| {
        let inner = error.get_ref().and_then(|it| it.downcast_ref::<reqwest::Error>());
        if inner.is_some_and(reqwest::Error::is_timeout) { too_slow() } else { causes(&error) }
    })?;
    if body.len() as u64 == BODY_BYTES_MAX {
        return Err(format!(
            "the response exceeds {BODY_BYTES_MAX} bytes: export the spans to a file"
        ));
    }
    Ok(body)
}

impl Reply {
    /// Fails unless the status is 2xx, and not 206 Partial Content.
    pub(super) fn success(self) -> Result<Reply, String> {
        self.check().map(|()| self)
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, String> {
        self.check()?;
        serde_json::from_slice(&self.body).map_err(|error| self.parse_error(&error))
    }

    pub(super) fn error_contains(&self, words: &str) -> bool {
        !self.status.is_success() && String::from_utf8_lossy(&self.body).contains(words)
    }

    fn is_web_page(&self) -> bool {
        self.status.is_success() && self.body.trim_ascii_start().starts_with(b"<")
    }

    pub(super) fn parse_error(&self, error: &serde_json::Error) -> String {
        if self.is_web_page() {
            return self.error(&WEB_PAGE);
        }
        self.error(&format_args!("unrecognized response: {error}"))
    }

    pub(super) fn partial_error(&self, reason: &dyn Display) -> String {
        self.error(&format_args!("partial response: {reason}"))
    }

    fn check(&self) -> Result<(), String> {
        match self.status {
            StatusCode::PARTIAL_CONTENT => Err(self.partial_error(&self.status)),
            status if status.is_success() => Ok(()),
            _ => Err(self.status_error()),
        }
    }

    fn status_error(&self) -> String {
        let text = String::from_utf8_lossy(&self.body);
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let text: String = text.chars().take(200).collect();
        match self.attempts {
            1 => self.error(&format_args!("{}: {text}", self.status)),
            attempts => self.error(&format_args!("{} ({attempts} attempts): {text}", self.status)),
        }
    }

    pub(super) fn error(&self, text: &dyn Display) -> String {
        printable(&format!("{}: {text}", self.url)).into_owned()
    }

    fn is_transient(&self) -> bool {
        let is_busy = self.status == StatusCode::TOO_MANY_REQUESTS || self.status.is_server_error();
        is_busy && !self.error_contains(SEARCH_DEPTH_ERROR)
    }
}

/// `Retry-After` is a number of seconds or a date (RFC 9110 §10.2.3).
fn parse_retry_after(retry_after: &str) -> Option<Duration> {
    if let Ok(seconds) = retry_after.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(retry_after).ok()?;
    date.duration_since(jiff::Timestamp::now()).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_that_is_too_slow_has_the_limit_and_a_remedy() {
        use std::io::Write;

        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/", listener.local_addr().expect("an address"));
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a request");
            assert!(stream.read(&mut [0; 1024]).expect("its head") > 0);
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{").expect("a reply");
            stream
        });

        let _ = hustings::internal::ring_provider().install_default();
        let client = reqwest::blocking::Client::builder().no_proxy().build().expect("a client");
        let response = client.get(url).timeout(Duration::from_secs(2)).send();
        let _open = server.join().expect("it has replied");

        assert_eq!(read(response.expect("the head")), Err(too_slow()));
    }
}
