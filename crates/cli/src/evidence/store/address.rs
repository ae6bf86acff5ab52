//! Splits the URL of a trace backend, from which the CLI reads spans, from the credentials in it.

use std::fmt;
use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use reqwest::Url;

use crate::terminal::passwords::split_credentials;

pub(crate) struct Address {
    /// Has no credentials, so it may be printed.
    pub(super) url: String,
    /// The value of the `Authorization` header, if the address had `user:password@`.
    pub(super) authorization: Option<String>,
    /// Whether the user wrote the scheme. Otherwise it is `http`.
    has_scheme: bool,
}

impl Address {
    pub(super) fn new(url: &str) -> Address {
        let is_scheme =
            |(scheme, _): &(&str, &str)| scheme.chars().all(|c| c.is_ascii_alphabetic());
        let written = url.split_once("://").filter(is_scheme);
        let (scheme, rest) = written.unwrap_or(("http", url));

        let (credentials, rest) = split_credentials(rest);
        let authorization = credentials.map(|credentials| {
            let password = if credentials.contains(':') { "" } else { ":" };
            let plain: Vec<u8> = percent_decode_str(credentials).chain(password.bytes()).collect();
            format!("Basic {}", STANDARD.encode(plain))
        });

        let url = format!("{scheme}://{}", rest.trim_end_matches('/'));
        Address { url, authorization, has_scheme: written.is_some() }
    }

    /// Refuses a query or a fragment, after which no path can follow.
    pub(super) fn check_base(&self) -> Result<(), String> {
        let Some((base, _)) = self.url.split_once(['?', '#']) else { return Ok(()) };
        Err(format!(
            "{base} has a query or a fragment: give the backend's base address, and pass a token with --header"
        ))
    }

    /// Refuses to send credentials to another host in plaintext, unless the user wrote `http://`.
    pub(super) fn check_scheme(&self, has_headers: bool) -> Result<(), String> {
        let has_credentials = has_headers || self.authorization.is_some();
        if self.has_scheme || !has_credentials || self.is_loopback() {
            return Ok(());
        }

        Err(format!(
            "{} has no scheme, so its password or --header would be sent in plaintext: begin it \
             with https:// for TLS, or with http:// for plaintext",
            self.url.trim_start_matches("http://")
        ))
    }

    fn is_loopback(&self) -> bool {
        let Ok(url) = Url::parse(&self.url) else { return false };
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

pub(super) fn percent_encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}
