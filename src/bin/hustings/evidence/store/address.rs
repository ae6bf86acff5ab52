//! Splits the URL of a trace backend, from which the CLI reads spans, from the credentials in it.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::terminal::passwords::split_credentials;

pub(crate) struct Address {
    /// Has no credentials, so it may be printed.
    pub(super) url: String,
    /// The value of the `Authorization` header, if the address had `user:password@`.
    pub(super) authorization: Option<String>,
}

impl Address {
    pub(super) fn new(url: &str) -> Address {
        let has_scheme =
            |(scheme, _): &(&str, &str)| scheme.chars().all(|c| c.is_ascii_alphabetic());
        let (scheme, rest) = url.split_once("://").filter(has_scheme).unwrap_or(("http", url));
        let (credentials, rest) = split_credentials(rest);
        let authorization = credentials.map(|credentials| {
            let password = if credentials.contains(':') { "" } else { ":" };
            let plain: Vec<u8> = percent_decode_str(credentials).chain(password.bytes()).collect();
            format!("Basic {}", STANDARD.encode(plain))
        });
        Address { url: format!("{scheme}://{}", rest.trim_end_matches('/')), authorization }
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
