//! Masks what looks like a secret, in time linear in the length of the text. These patterns are for
//! secrets that the process does not know. Outside the core, call `host/secrets.rs`, which applies them.
//!
//! A URL in an error is often invalid, because its password is not percent-encoded, and nothing
//! marks its end. So these rules are heuristics, which would rather hide a host than show a part of
//! a password. Add no pattern: a secret that they miss belongs among the known values.

use std::ops::Range;

use super::pem::{MASK, without_keys};

/// These separate two strings in JSON, or in a list that is printed without spaces.
const STRING_GAPS: [&str; 3] = ["\",\"", "\":\"", "','"];
/// The quotes and punctuation that may follow a URL.
const CLOSERS: &str = "'\"`)]}>,.:;\\…";
/// A parameter is masked if its name ends in one of these, in any case.
const SECRET_NAMES: [&str; 8] =
    ["password", "passwd", "pwd", "key", "token", "secret", "sig", "signature"];
/// The value after this is masked outside a URL too.
const PASSWORD: &str = "password=";
/// Parts of the schemes whose paths have no `@`.
const DATABASES: [&str; 5] = ["sql", "postgres", "redis", "amqp", "mongo"];

/// Replaces these with `***`:
///
/// - All of an HTTP URL but its origin, and the path after `url:`, as Python's `requests` quotes it.
/// - The password in `user:password@host`. Without a scheme, the host needs a port.
/// - The value of a URL parameter whose name ends in `password`, `passwd`, `pwd`, `key`, `token`,
///   `secret`, `sig` or `signature`.
/// - The value after `password=`, and the word after `Bearer`.
/// - A key or a certificate in PEM.
pub(crate) fn mask_patterns(text: &str) -> String {
    let text = mask_quoted_passwords(&without_keys(text));
    let mut masked = String::with_capacity(text.len());
    let mut previous = "";

    for spaced in text.split_inclusive(|c: char| c.is_ascii_whitespace()) {
        let (word, space) = spaced.split_at(spaced.trim_ascii_end().len());
        let labelled = mask_after_label(previous, word);
        masked += &mask_http_urls(&mask_userinfo(&mask_parameters(&labelled), None));
        masked += space;

        if space != " " {
            previous = "";
        } else if !word.is_empty() {
            previous = word;
        }
    }
    masked
}

/// Like [`mask_patterns`], but keeps the paths of HTTP URLs.
pub(crate) fn mask_patterns_except_paths(text: &str) -> String {
    let mut masked = String::new();
    let mut rest = text;

    while let Some(start) = find_http_url(rest) {
        let (before, url) = rest.split_at(start);
        let (url, after) = url.split_at(url.find(char::is_whitespace).unwrap_or(url.len()));
        masked.extend([mask_patterns(before), address_without_password(url)]);
        rest = after;
    }
    masked + &mask_patterns(rest)
}

/// Masks the password and the secret parameters of one address, and keeps its path. It needs neither
/// scheme nor port, and its password may contain spaces.
#[must_use]
pub fn address_without_password(address: &str) -> String {
    mask_userinfo(&mask_parameters(&without_keys(address)), Some(""))
}

/// Returns an endpoint, valid or not, without anything that may be a user, a password or a query.
#[cfg(feature = "otlp")]
pub(crate) fn redacted(url: &str) -> String {
    let scheme = url.split_once("://").map(|(scheme, _)| scheme);
    let scheme = scheme.filter(|scheme| scheme.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    let (scheme, rest) = url.split_at(scheme.map_or(0, |scheme| scheme.len() + 3));
    let end = rest.find(['?', '#']).unwrap_or(rest.len());
    match rest.rfind('@') {
        None => format!("{scheme}{}", &rest[..end]),
        Some(at) if at < end => format!("{scheme}{MASK}{}", &rest[at..end]),
        // The `?` or `#` may be part of a password, or the `@` part of a query.
        Some(_) => format!("{scheme}{MASK}"),
    }
}

/// The meaning of the text that follows a colon.
#[derive(Clone, Copy, PartialEq)]
enum AfterColon {
    /// A password, if any `@` follows.
    Password,
    /// A port and a database, or a password if an `@` comes before the query.
    Database,
    /// Anything: a password only if `@host:port` comes before the query.
    Unknown,
}

/// Masks `password='a b'` with its quotes. Without a closing quote, the value ends with its line.
fn mask_quoted_passwords(text: &str) -> String {
    let mut masked = String::new();
    let mut rest = text;

    while let Some(at) = rest.find('=') {
        let (before, value) = rest.split_at(at + 1);
        let len = if ends_with_any_case(before, PASSWORD) { quoted_len(value) } else { 0 };
        masked.extend([before, if len > 0 { MASK } else { "" }]);
        rest = &value[len..];
    }
    masked + rest
}

/// Returns the length of the quoted string that `text` starts with, or 0. Its quote may be escaped.
fn quoted_len(text: &str) -> usize {
    let start = usize::from(text.starts_with('\\'));
    let Some(quote @ (b'\'' | b'"')) = text.as_bytes().get(start) else { return 0 };

    let mut is_escaped = false;
    for (at, byte) in text.as_bytes().iter().enumerate().skip(start + 1) {
        if *byte == b'\n' {
            return at;
        }
        if byte == quote && !is_escaped {
            return at + 1;
        }
        is_escaped = *byte == b'\\' && !is_escaped;
    }
    text.len()
}

/// Masks the start of `word` if the word before it announces a secret.
fn mask_after_label(previous: &str, word: &str) -> String {
    let is_label = |label: &str| {
        ends_with_any_case(previous, label)
            && !previous[..previous.len() - label.len()]
                .ends_with(|c: char| c.is_ascii_alphabetic())
    };

    if is_label("bearer") {
        mask_value(word)
    } else if let Some(path) = word.strip_prefix('/').filter(|_| is_label("url:")) {
        format!("/{}", mask_value(path))
    } else {
        word.to_owned()
    }
}

fn mask_value(text: &str) -> String {
    match value_len(text, None) {
        0 => text.to_owned(),
        len => format!("{MASK}{}", &text[len..]),
    }
}

fn mask_parameters(word: &str) -> String {
    let mut masked = String::new();
    let mut rest = word;

    while let Some(at) = rest.find('=') {
        let (before, value) = rest.split_at(at + 1);
        let name = &before[..at];
        let separator = match name.trim_end_matches(is_name_char).chars().next_back() {
            Some(';') => Some(';'),
            Some('?' | '&') => Some('&'),
            _ => None,
        };

        let is_secret = match separator {
            Some(_) => SECRET_NAMES.iter().any(|it| ends_with_any_case(name, it)),
            None => ends_with_any_case(before, PASSWORD),
        };
        let len = if is_secret { value_len(value, separator) } else { 0 };
        masked.extend([before, if len > 0 { MASK } else { "" }]);
        rest = &value[len..];
    }
    masked + rest
}

fn find_http_url(text: &str) -> Option<usize> {
    let is_url = |at: &usize| ["http://", "https://"].iter().any(|it| text[*at..].starts_with(it));
    text.match_indices("http").map(|(at, _)| at).find(is_url)
}

/// A webhook's secret is its path, a signed URL's is its query, and a token may stand for the user.
fn mask_http_urls(word: &str) -> String {
    let mut masked = String::new();
    let mut rest = word;

    while let Some(at) = rest.find("://") {
        let (before, after) = rest.split_at(at + "://".len());
        masked += before;
        rest = after;
        if !["http://", "https://"].iter().any(|scheme| ends_with_any_case(before, scheme)) {
            continue;
        }

        let is_end = |&(at, c): &(usize, char)| {
            "/?#".contains(c) || after[at..].starts_with("://") || is_string_gap(&after[at..])
        };
        let end = after.char_indices().find(is_end).map_or(after.len(), |(at, _)| at);
        if let Some(at) = after[..end].rfind('@') {
            masked += MASK;
            rest = &after[at..];
        }

        // Without a path, the search goes on here: this may be a list of origins.
        if let Some(path) = after[end..].strip_prefix(['/', '?', '#'])
            && let len @ 1.. = value_len(path, None)
        {
            masked.extend([&rest[..rest.len() - path.len() - 1], "/", MASK]);
            rest = &path[len..];
        }
    }
    masked + rest
}

/// A value ends at its separator, at a gap between strings, or before the word's last punctuation.
fn value_len(text: &str, separator: Option<char>) -> usize {
    let is_end = |&(at, c): &(usize, char)| Some(c) == separator || is_string_gap(&text[at..]);
    match text.char_indices().find(is_end) {
        Some((at, _)) => at,
        None => text.trim_end_matches(|c| CLOSERS.contains(c)).len(),
    }
}

fn mask_userinfo(word: &str, scheme: Option<&str>) -> String {
    let mut masked = String::new();
    let mut copied = 0;

    for password in find_passwords(word, scheme) {
        masked.extend([&word[copied..password.start], MASK]);
        copied = password.end;
    }
    masked + &word[copied..]
}

/// Returns the place of each password in `user:password@host`. `scheme` is set while the rest of the
/// word starts with a URL's user or host.
pub(crate) fn find_passwords<'a>(word: &'a str, mut scheme: Option<&'a str>) -> Vec<Range<usize>> {
    let mut passwords = Vec::new();
    let mut rest = word;

    while let Some((before, after)) = rest.split_once(':') {
        rest = after;

        if let Some(authority) = after.strip_prefix("//") {
            rest = authority;
            scheme = before.rsplit(|c| !is_name_char(c) && c != '+').next();
        } else if let Some(meaning) = classify(scheme.take(), before, after) {
            let (password_len, scanned_len) = find_password(after, meaning);
            let start = word.len() - after.len();
            if password_len > 0 {
                passwords.push(start..start + password_len);
            }
            rest = &after[scanned_len..];
        }
    }
    passwords
}

/// Judges a colon by the text around it. Returns `None` if no password can follow.
fn classify(scheme: Option<&str>, before: &str, after: &str) -> Option<AfterColon> {
    // A key in JSON, a time, or an IP address and its port.
    let name = before.rsplit(|c: char| !c.is_ascii_alphanumeric()).next().unwrap_or_default();
    let is_numeric = !name.is_empty() && digits(name) == name && !digits(after).is_empty();
    if before.ends_with(['"', '\'']) || is_numeric && scheme.is_none_or(str::is_empty) {
        return None;
    }

    let is_user = !before.contains(['/', '?', '#', '[', ';', ',', '"']);
    let Some(scheme) = scheme.filter(|_| is_user) else { return Some(AfterColon::Unknown) };

    let (port, rest) = after.split_at(digits(after).len());
    Some(if !is_port(port) || !rest.starts_with(['/', '?', ',', ';']) {
        AfterColon::Password
    } else if rest.starts_with('/') && DATABASES.iter().any(|it| scheme.contains(it)) {
        AfterColon::Database
    } else {
        AfterColon::Unknown
    })
}

/// Returns the length of the password that `text` starts with, or 0, and the length that was read.
fn find_password(text: &str, meaning: AfterColon) -> (usize, usize) {
    let mut len = 0;
    for (at, c) in text.char_indices() {
        let rest = &text[at..];
        let is_query = c == '?' && parameter_name(&rest[1..]).is_some();
        let may_end = len > 0 || meaning != AfterColon::Password;
        if is_string_gap(rest) || may_end && (is_query || rest.starts_with("://")) {
            return (len, at);
        }

        // An image's tag and digest look like a password and a host.
        if c != '@' || rest.starts_with("@sha256:") || rest.starts_with("@sha512:") {
            continue;
        }
        let host = rest[1..].split(|c| !is_name_char(c) && !":[]%".contains(c)).next();
        let host = host.unwrap_or_default().trim_end_matches(['.', ':', ']']);
        let has_port = host.rsplit_once(':').is_some_and(|(_, port)| is_port(port));
        if !has_port && meaning == AfterColon::Unknown {
            continue;
        }

        // The password ends at the last `@`, unless a distinct host shows that a path has begun.
        len = at;
        let host_end = at + 1 + host.len();
        if (has_port || host.contains('.')) && text[host_end..].starts_with(['/', ',']) {
            return (len, host_end);
        }
    }
    (len, text.len())
}

/// Returns `name` if `text` starts with `name=`.
fn parameter_name(text: &str) -> Option<&str> {
    let (name, rest) = text.split_at(text.find(|c| !is_name_char(c))?);
    (!name.is_empty() && rest.starts_with('=')).then_some(name)
}

fn digits(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default()
}

fn is_port(text: &str) -> bool {
    (1..=5).contains(&text.len()) && digits(text) == text
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-')
}

fn is_string_gap(text: &str) -> bool {
    STRING_GAPS.iter().any(|gap| text.starts_with(gap))
}

fn ends_with_any_case(text: &str, end: &str) -> bool {
    let start = text.len().checked_sub(end.len());
    start.is_some_and(|start| text.as_bytes()[start..].eq_ignore_ascii_case(end.as_bytes()))
}
