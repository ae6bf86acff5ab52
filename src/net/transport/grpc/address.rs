//! Parses member addresses: `host:port`, with or without `http://`.

use std::net::IpAddr;

use crate::net::transport::TransportError;
use crate::raft::types::passwords::address_without_password;

/// A parsed, unresolved address. The host is resolved again at each connect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Address {
    /// Without brackets.
    pub(super) host: String,
    pub(super) port: u16,
}

impl Address {
    /// Parses `host:port`, `[::1]:7300` or `http://host:port`.
    pub(super) fn parse(text: &str) -> Result<Address, TransportError> {
        // An address with a password is invalid, and the error quotes it.
        let text = &address_without_password(text);
        let invalid = |reason: &str| TransportError::Address {
            address: text.clone(),
            reason: reason.to_owned(),
        };

        if text.starts_with("https://") {
            return Err(invalid("write host:port; `tls` encrypts all connections or none"));
        }
        if text.contains(char::is_whitespace) {
            return Err(invalid(&format!("remove the white space from {text:?}")));
        }
        let plain = text.strip_prefix("http://").unwrap_or(text);
        if let Some((scheme, _)) = plain.split_once("://") {
            return Err(invalid(&format!("write host:port, without the scheme {scheme:?}")));
        }

        let plain = plain.trim_end_matches('/');
        let strays = plain.chars().filter(|c| !is_host_char(*c) && !"[]+".contains(*c));
        // Name the `@` that the user wrote, rather than the mask before it.
        if let Some(stray) = strays.min_by_key(|c| *c != '@') {
            return Err(invalid(&format!("it contains {stray:?}: write a single host:port")));
        }

        // In `[::1]`, the last colon belongs to the host.
        let (host, port) = match plain.rsplit_once(':') {
            Some(parts) if !plain.ends_with([']', ':']) => parts,
            _ => return Err(invalid("a port is missing: host:port")),
        };

        let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = bracketed.unwrap_or(host);
        if bracketed.is_none() && host.contains(':') {
            return Err(invalid(match host.matches(':').count() {
                1 if !plain.contains("::") => "it has two colons: write host:port",
                _ => "an IPv6 address is written in brackets: [::1]:7300",
            }));
        }

        let port = port.parse().map_err(|_| invalid("its port is not a number up to 65535"))?;
        if host.is_empty() || !host.chars().all(is_host_char) {
            return Err(invalid("its host is not a name or an IP address: write host:port"));
        }
        Ok(Address { host: host.to_owned(), port })
    }

    /// Whether the host is a loopback IP or `localhost`. Any other name may resolve to anything.
    pub(super) fn is_loopback(&self) -> bool {
        let literal = self.host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback());
        literal || self.host.eq_ignore_ascii_case("localhost")
    }

    pub(super) fn authority(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

/// Whether `c` may occur in a host name or an IP address. `%` begins an IPv6 zone.
fn is_host_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-_.:%".contains(c)
}

/// Fuzz target: panics if `text` parses as an address that changes when formatted and reparsed.
#[cfg(feature = "_internals")]
pub fn check_address(text: &str) {
    match Address::parse(text) {
        Ok(address) => {
            let again = Address::parse(&address.authority());
            assert_eq!(again.as_ref().ok(), Some(&address), "{again:?}");
            std::hint::black_box(address.is_loopback());
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn addresses_are_read_with_and_without_a_scheme() {
        for text in [
            "localhost:1",
            "127.0.0.9:1",
            "[::1]:1",
            "http://localhost:1/",
            "http://[::1]:1",
            "LOCALHOST:1",
        ] {
            assert!(Address::parse(text).expect(text).is_loopback(), "{text}");
        }
        for text in [
            "0.0.0.0:1",
            "[::]:1",
            "planner-0:1",
            "http://planner-0.ns.svc:1",
            "10.0.0.1:1",
            "localhost.x:1",
        ] {
            assert!(!Address::parse(text).expect(text).is_loopback(), "{text}");
        }
        assert_eq!(
            Address::parse("http://[::1]:7300").expect("an address").authority(),
            "[::1]:7300"
        );
    }

    #[test]
    fn a_parse_error_names_its_cause() {
        for (text, cause) in [
            ("tcp://a:1", "without the scheme \"tcp\""),
            ("dns:///a:1", "without the scheme \"dns\""),
            ("a:1 ", "white space from \"a:1 \""),
            ("a:1\r", "white space from \"a:1\\r\""),
            ("\u{feff}a:1", "contains '\\u{feff}'"),
            ("a:1,b:2", "contains ','"),
            ("http://a:1/status", "contains '/'"),
            ("me:secret@a", "me:***@a is not an address: it contains '@'"),
            ("a:1:1", "two colons"),
            ("[::1]", "port is missing"),
            ("a:", "port is missing"),
            ("fe80::a", "in brackets"),
        ] {
            let message = Address::parse(text).expect_err(text).to_string();
            assert!(message.contains(cause) && !message.contains(char::is_control), "{message}");
        }
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for text in [
            "",
            "localhost",
            ":1",
            "localhost:port",
            "localhost:65536",
            "::1:7",
            "a b:1",
            "https://a:1",
            "a/b:1",
        ] {
            assert_matches!(Address::parse(text), Err(TransportError::Address { .. }), "{text}");
        }
    }
}
