//! The file and line being read, which each record and each read error (`Flaw`) refers to.

use super::{Flaw, Name, Source, printable};

#[derive(Debug)]
pub(super) struct Place {
    pub(super) file: Name,
    pub(super) line: u64,
}

impl Place {
    /// Returns the position of a record. `span` is the trace id and span id of its span, if any.
    pub(super) fn source(&self, span: Option<(u128, u64)>) -> Source {
        Source { file: self.file.clone(), line: self.line, span }
    }

    pub(super) fn flaw(&self, reason: impl AsRef<str>) -> Flaw {
        let reason = printable(reason.as_ref()).into_owned();
        Flaw { file: self.file.clone(), line: self.line, reason, torn: false }
    }

    /// Returns the flaw for invalid JSON. A truncated line is marked `torn`, which `check`
    /// tolerates by default because a crash leaves one.
    pub(super) fn no_json(&self, error: &serde_json::Error) -> Flaw {
        if error.is_eof() {
            let reason = "is truncated: its writer died while writing it, or the file was cut";
            return Flaw { torn: true, ..self.flaw(reason) };
        }
        self.flaw(format!("is not usable JSON: {error}"))
    }

    /// Returns the flaw for input in no known format.
    pub(super) fn unknown(&self) -> Flaw {
        self.flaw("is not a journal line, OTLP, or a Jaeger or Tempo response")
    }
}
