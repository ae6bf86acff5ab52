//! Masks the values of a request's headers, which a backend's error may repeat.

use std::cmp::Reverse;
use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// A shorter value, such as the tenant `1`, would be masked within every number of an error.
const SECRET_LEN_MIN: usize = 4;
const SCHEMES: [&str; 2] = ["Basic", "Bearer"];
const ESCAPED_IN_URL: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Masks each part of each value in `text`, also where it is escaped for a URL or for JSON.
pub(super) fn mask<'a>(text: &str, values: impl Iterator<Item = &'a String>) -> String {
    let mut secrets = Vec::from_iter(values.flat_map(|value| parts(value)));
    secrets.retain(|part| part.len() >= SECRET_LEN_MIN && !SCHEMES.contains(&part.as_str()));

    secrets.extend(Vec::from_iter(secrets.iter().flat_map(|secret| escaped(secret))));

    // A short part must not break up a longer one that contains it.
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "***"))
}

/// Returns the secret as a URL has it, and as the JSON of most languages, of Python and of Go has it.
fn escaped(secret: &str) -> [String; 4] {
    let quoted = serde_json::Value::from(secret).to_string();
    let json = &quoted[1..quoted.len() - 1];
    let with_codes = |needs_code: fn(char) -> bool| {
        let mut text = String::new();
        for letter in json.chars() {
            match needs_code(letter) {
                true => letter
                    .encode_utf16(&mut [0; 2])
                    .iter()
                    .for_each(|unit| _ = write!(text, "\\u{unit:04x}")),
                false => text.push(letter),
            }
        }
        text
    };

    let in_url = utf8_percent_encode(secret, ESCAPED_IN_URL).to_string();
    [in_url, json.to_owned(), with_codes(|it| !it.is_ascii()), with_codes(|it| "<>&".contains(it))]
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
        let odd = format!("Basic {}", STANDARD.encode("alice:p\"s&äword"));
        for (sent, repeated, expected) in [
            (odd.as_str(), r#"["p\"s&äword", "p\"s&\u00e4word"]"#, r#"["***", "***"]"#),
            (odd.as_str(), r#""p\"s\u0026äword""#, r#""***""#),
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
