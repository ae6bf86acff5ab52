//! Masks the values of a request's headers, which a backend's error may repeat.

use std::cmp::Reverse;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// A shorter value, such as the tenant `1`, would be masked within every number of an error.
const SECRET_LEN_MIN: usize = 4;
const SCHEMES: [&str; 2] = ["Basic", "Bearer"];
const ESCAPED_IN_URL: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Masks each part of each value in `text`, also where it is percent-encoded.
pub(super) fn mask<'a>(text: &str, values: impl Iterator<Item = &'a String>) -> String {
    let mut secrets = Vec::from_iter(values.flat_map(|value| parts(value)));
    secrets.retain(|part| part.len() >= SECRET_LEN_MIN && !SCHEMES.contains(&part.as_str()));

    let encode = |secret: &String| utf8_percent_encode(secret, ESCAPED_IN_URL).to_string();
    secrets.extend(Vec::from_iter(secrets.iter().map(encode)));

    // A short part must not break up a longer one that contains it.
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "***"))
}

/// Splits a value such as `Bearer KEY` or `session=KEY; theme=dark`. The parts of `Basic` include
/// the decoded user, which may be a token, and the password.
fn parts(value: &str) -> Vec<String> {
    let mut parts = Vec::from_iter(value.split([' ', '\t', ';', ',', '=', '"']).map(str::to_owned));

    if let Some((scheme, encoded)) = value.split_once(' ')
        && scheme.eq_ignore_ascii_case("basic")
        && let Ok(login) = STANDARD.decode(encoded.trim())
    {
        parts.extend(String::from_utf8_lossy(&login).splitn(2, ':').map(str::to_owned));
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_masked_in_each_form_that_a_backend_repeats() {
        let basic = format!("Basic {}", STANDARD.encode("alice:pass word/1"));
        for (sent, repeated, expected) in [
            (basic.as_str(), "no user alice:pass word/1", "no user ***:***"),
            (basic.as_str(), "login?p=pass%20word%2F1", "login?p=***"),
            ("Bearer TOKEN/a+1==", "login?x=Bearer%20TOKEN%2Fa%2B1", "login?x=Bearer%20***"),
            ("a=first; b=firstborn", "firstborn first", "*** ***"),
            ("1", "tenant 1 has 100 traces", "tenant 1 has 100 traces"),
        ] {
            assert_eq!(mask(repeated, [sent.to_owned()].iter()), expected);
        }
    }
}
