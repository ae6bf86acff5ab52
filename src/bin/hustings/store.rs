//! Jaeger and Tempo, asked for the traces of elections over their APIs.
//!
//! An answer that is not whole is an error: what follows from a part of the traces would look as if it
//! followed from all.

use std::io::Read;
use std::time::Duration;

use hustings::trace::explain::Moment;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;

mod jaeger;
mod tempo;

/// A backend that is slower has another trouble.
const ANSWER_MAX: Duration = Duration::from_secs(60);
/// The most that one answer may have, in bytes.
const LEN_MAX: u64 = 256 * 1024 * 1024;

/// From one moment to another.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Range {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
}

impl Range {
    /// What to ask for in place of it, if that many traces are a full page: nobody says what was left
    /// out of one.
    ///
    /// # Errors
    /// The backend cannot be asked for less time than `least`.
    fn halves(
        self,
        found: usize,
        page: usize,
        least: Duration,
    ) -> Result<Option<[Range; 2]>, String> {
        if found < page {
            return Ok(None);
        }
        let len = self.until.since(self.from);
        if len <= least {
            return Err(format!("{}: more than {page} traces at once", self.from));
        }
        let middle = self.from.after(len / 2);
        Ok(Some([Range { until: middle, ..self }, Range { from: middle, ..self }]))
    }
}

/// Which traces to look for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject<'a> {
    /// Those of elections, perhaps of one cluster.
    Elections(Option<&'a str>),
    /// Those of what agents did.
    Agents,
}

/// A backend, by its address.
#[derive(Debug)]
pub(crate) enum Store {
    Jaeger(String),
    Tempo(String),
}

impl Store {
    pub(crate) fn jaeger(url: &str) -> Store {
        Store::Jaeger(base(url))
    }

    pub(crate) fn tempo(url: &str) -> Store {
        Store::Tempo(base(url))
    }

    pub(crate) fn url(&self) -> &str {
        let (Store::Jaeger(url) | Store::Tempo(url)) = self;
        url
    }

    /// One trace, whole.
    pub(crate) fn trace(&self, client: &Client, id: u128) -> Result<Vec<u8>, String> {
        match self {
            Store::Jaeger(url) => client.get(&format!("{url}/api/traces/{id:032x}")),
            Store::Tempo(url) => tempo::trace(client, url, &format!("{id:032x}")),
        }
    }

    /// All traces of that kind in that time; some may come twice.
    pub(crate) fn search(
        &self,
        client: &Client,
        subject: Subject<'_>,
        range: Range,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<(), String> {
        match self {
            Store::Jaeger(url) => jaeger::search(client, url, subject, range, each),
            Store::Tempo(url) => tempo::search(client, url, subject, range, each),
        }
    }
}

fn base(url: &str) -> String {
    let url = url.trim_end_matches('/');
    if url.contains("://") { url.to_owned() } else { format!("http://{url}") }
}

/// A text as a part of an address.
fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Asks for JSON.
#[derive(Debug)]
pub(crate) struct Client {
    agent: ureq::Agent,
    headers: Vec<(String, String)>,
}

impl Client {
    pub(crate) fn new(headers: &[String]) -> Result<Client, String> {
        let split = |header: &String| match header.split_once(':') {
            Some((name, value)) if !name.trim().is_empty() => {
                Ok((name.trim().to_owned(), value.trim().to_owned()))
            }
            // It may be a secret: it is not repeated.
            _ => Err("--header wants a name, a colon and a value".to_owned()),
        };
        let config = ureq::Agent::config_builder()
            .timeout_global(Some(ANSWER_MAX))
            .http_status_as_error(false);
        #[cfg(feature = "tls")]
        let config = config.tls_config(tls());
        let headers = headers.iter().map(split).collect::<Result<_, _>>()?;
        Ok(Client { agent: config.build().into(), headers })
    }

    /// The answer, whatever it says.
    fn ask(&self, url: &str) -> Result<Answer, String> {
        let failed = |error: &dyn std::fmt::Display| format!("{url}: {error}");
        let mut request = self.agent.get(url).header("accept", "application/json");
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        let response = request.call().map_err(|error| failed(&error))?;
        let status = response.status();
        let (mut from, mut body) = (response.into_body().into_reader().take(LEN_MAX), Vec::new());
        from.read_to_end(&mut body).map_err(|error| failed(&error))?;
        if body.len() as u64 == LEN_MAX {
            return Err(failed(&format_args!("the answer has more than {LEN_MAX} bytes")));
        }
        Ok(Answer { url: url.to_owned(), status, body })
    }

    fn get(&self, url: &str) -> Result<Vec<u8>, String> {
        self.ask(url)?.body()
    }

    fn get_as<T: DeserializeOwned>(&self, url: &str) -> Result<T, String> {
        read(url, &self.get(url)?)
    }
}

/// Trusts whom the system trusts.
#[cfg(feature = "tls")]
fn tls() -> ureq::tls::TlsConfig {
    let ring = std::sync::Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
    ureq::tls::TlsConfig::builder()
        .root_certs(ureq::tls::RootCerts::PlatformVerifier)
        .unversioned_rustls_crypto_provider(ring)
        .build()
}

#[derive(Debug)]
struct Answer {
    url: String,
    status: ureq::http::StatusCode,
    body: Vec<u8>,
}

impl Answer {
    /// What was asked for, or what was answered in its place.
    fn body(self) -> Result<Vec<u8>, String> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        let text = String::from_utf8_lossy(&self.body);
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let text: String = text.chars().take(200).collect();
        Err(format!("{}: {}: {text}", self.url, self.status))
    }
}

fn read<T: DeserializeOwned>(url: &str, answer: &[u8]) -> Result<T, String> {
    serde_json::from_slice(answer)
        .map_err(|error| format!("{url}: no answer that is known: {error}"))
}

#[cfg(test)]
mod tests;
