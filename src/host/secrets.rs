//! The one masker of secrets. Every text that is recorded or printed passes through it.
//!
//! It masks the values that the process knows: `variables.rs` finds them in the environment, and
//! `values.rs` in a text. The patterns of `raft/types/passwords.rs` are for the secrets that it
//! cannot know, such as a password from a file. The client packages have the same rules, and
//! `tests/support/passwords.json` has the cases for all three languages.
//!
//! A member masks the errors of its work and jobs, a failed start, the storage, the transport and
//! the exporter, and the reason given to `set_fit`. A known value is also found if the error has
//! escaped or percent-encoded it, or quotes only a part of eight bytes or more. Of a URL in a
//! variable such as `SLACK_WEBHOOK_URL`, the host stays readable.
//!
//! These values stay readable, because masking them would hide ordinary text:
//!
//! - A value of fewer than six bytes, or a plain word of up to seven letters.
//! - A plain word of up to ten letters that is no password, as in `ROUTING_KEY=invoices`, or that
//!   the environment also shows openly, as in `POSTGRES_PASSWORD=postgres`.
//! - A path that begins with `/`, `./` or `~/`, and a number in a variable such as `MAX_TOKENS`.
//! - A variable whose name only describes a secret, such as `SSH_KEY_PATH` or `TOKEN_TYPE`.
//!
//! The patterns also mask a harmless path, or a parameter such as `page_token`. They find PEM even
//! if it is on one line, lacks its `BEGIN` line, or is encoded in base64 once more. They miss a
//! URL's password that has a space. The CLI's messages keep the paths of the addresses that it was
//! given. A setting whose value is a key or a certificate is refused without showing the value,
//! except that `advertise` may hold a certificate.

mod escapes;
mod long_text;
mod values;
mod variables;

use std::ffi::OsString;
use std::fmt;
use std::sync::Arc;

use crate::host::sync::Mutex;
use crate::raft::types::passwords::{mask_patterns, mask_patterns_except_paths};
use crate::raft::types::pem::MASK;
use long_text::mask_ends;
use values::{Extent, Values};

/// Replaces the secrets of the environment, and all that looks like a secret, with `***`. Call it
/// before the text is shortened. A text of more than 64 KiB loses its middle.
#[must_use]
pub fn without_passwords(text: &str) -> String {
    Secrets::default().mask(text)
}

/// A masker that knows further secrets, besides those of the environment.
#[derive(Clone, PartialEq, Eq)]
pub struct Secrets {
    credentials: Values,
    /// Texts that contain a secret, each with its masked form.
    quotes: Vec<(String, String)>,
}

impl Default for Secrets {
    fn default() -> Secrets {
        Secrets { credentials: Values::including_words(), quotes: Vec::new() }
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

impl Secrets {
    /// Adds the parts of a value that is sent to a server, whose error may repeat them: a header
    /// such as `Bearer KEY` or `session=KEY; theme=dark`, or a query's value.
    #[cfg(feature = "otlp")]
    pub fn add_credential(&mut self, value: &str) {
        use base64::Engine as _;
        use base64::engine::general_purpose::STANDARD;

        for part in value.split([' ', '\t', ';', ',', '=', '"']) {
            if !["basic", "bearer"].iter().any(|scheme| part.eq_ignore_ascii_case(scheme)) {
                self.credentials.add(part);
            }
        }

        // The user may be a token.
        if let Some((scheme, encoded)) = value.split_once(' ')
            && scheme.eq_ignore_ascii_case("basic")
            && let Ok(login) = STANDARD.decode(encoded.trim())
        {
            for part in String::from_utf8_lossy(&login).splitn(2, ':') {
                self.credentials.add(part);
            }
        }
    }

    /// Adds a text whose secret is too short to be recognized alone, such as `ann:pw@host`.
    pub fn add_quote(&mut self, quote: String, masked: String) {
        self.quotes.push((quote, masked));
    }

    /// Replaces each secret with `***`. A text of more than 64 KiB loses its middle.
    #[must_use]
    pub fn mask(&self, text: &str) -> String {
        mask_ends(text, |text| self.mask_with(text, mask_patterns))
    }

    /// Like [`mask`](Self::mask), but keeps the path of an HTTP URL, unless it is a known secret.
    #[must_use]
    pub fn mask_except_paths(&self, text: &str) -> String {
        mask_ends(text, |text| self.mask_with(text, mask_patterns_except_paths))
    }

    fn mask_with(&self, text: &str, patterns: fn(&str) -> String) -> String {
        let environment = environment();
        let mask_values =
            |text: &str, extent| environment.mask(&self.credentials.mask(text, extent), extent);
        let text = self.quotes.iter().fold(text.to_owned(), |text, (a, b)| text.replace(a, b));

        // A pattern may take only a part of a known value, so whole values go first. A fragment may
        // be the label by which a pattern finds another secret, so fragments go last.
        let text = mask_values(&text, Extent::Whole);
        mask_values(&patterns(&text), Extent::Fragments)
    }
}

/// Returns the secrets of the environment as it is now: a program may load a `.env` file late.
fn environment() -> Arc<Values> {
    type Variables = Vec<(OsString, OsString)>;
    static LAST: Mutex<Option<(Variables, Arc<Values>)>> = Mutex::new(None);

    let current = Vec::from_iter(std::env::vars_os());
    let mut last = LAST.lock();
    if let Some((variables, values)) = &*last
        && *variables == current
    {
        return Arc::clone(values);
    }

    let texts = Vec::from_iter(current.iter().map(|(name, value)| {
        (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())
    }));
    let mut values = Values::except_words(variables::secret_words(&texts));
    for (name, value) in &texts {
        for secret in variables::secrets(name, value) {
            values.add(secret);
        }
    }
    Arc::clone(&last.insert((current, Arc::new(values))).1)
}
