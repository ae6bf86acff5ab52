//! The output streams, which escape control characters and can outlast a closed pipe. Standard
//! error also masks passwords.

use std::io::{self, Write};

use hustings_trace::internal::printable;

use crate::terminal::passwords::Masked;

/// A writer that escapes control characters as `\u001b`, which keeps the value of a JSON string.
/// Newlines pass, and so do tabs, which scenario files may contain.
#[derive(Debug)]
pub(crate) struct Escaped<W> {
    to: W,
    /// The first bytes of a character whose rest is still to come.
    pending: Vec<u8>,
}

/// Standard output. Unless `stops_without_reader`, it ignores a closed pipe, so that the command
/// finishes and returns its own exit status.
pub(crate) struct Stdout {
    pub(crate) stops_without_reader: bool,
}

impl Stdout {
    fn ignores(&self, error: &io::Error) -> bool {
        error.kind() == io::ErrorKind::BrokenPipe && !self.stops_without_reader
    }
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match io::stdout().write(bytes) {
            Err(error) if self.ignores(&error) => Ok(bytes.len()),
            result => result,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match io::stdout().flush() {
            Err(error) if self.ignores(&error) => Ok(()),
            result => result,
        }
    }
}

/// The standard error stream, for everything but a progress line.
pub(crate) fn stderr() -> Masked<Escaped<io::Stderr>> {
    Masked(Escaped::new(io::stderr()))
}

impl<W: Write> Escaped<W> {
    pub(crate) fn new(to: W) -> Escaped<W> {
        Escaped { to, pending: Vec::new() }
    }

    fn write_text(&mut self, text: &str) -> io::Result<()> {
        // `printable` decides: it escapes controls, line separators and bidirectional overrides,
        // with a backslash.
        let is_unsafe = |c: char| match c {
            '\n' | '\t' | ' '..='~' => false,
            _ => printable(c.encode_utf8(&mut [0; 4])).starts_with('\\'),
        };
        let mut written = 0;
        for (at, c) in text.char_indices().filter(|(_, c)| is_unsafe(*c)) {
            write!(self.to, "{}\\u{:04x}", &text[written..at], u32::from(c))?;
            written = at + c.len_utf8();
        }
        self.to.write_all(&text.as_bytes()[written..])
    }
}

impl<W: Write> Write for Escaped<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // `fold` has no early exit, so it is vectorized.
        let is_plain =
            bytes.iter().fold(true, |all, byte| all & matches!(byte, b'\n' | b' '..=b'~'));
        if is_plain && self.pending.is_empty() {
            return self.to.write(bytes);
        }

        // A write may end within a character. Keep that part for the next write, and escape any
        // other invalid UTF-8.
        let mut all = std::mem::take(&mut self.pending);
        all.extend_from_slice(bytes);
        let mut chunks = all.utf8_chunks().peekable();
        while let Some(chunk) = chunks.next() {
            self.write_text(chunk.valid())?;
            let rest = chunk.invalid();
            let is_incomplete =
                str::from_utf8(rest).is_err_and(|error| error.error_len().is_none());
            if is_incomplete && chunks.peek().is_none() {
                self.pending = rest.to_vec();
            } else {
                write!(self.to, "{}", rest.escape_ascii())?;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        write!(self.to, "{}", std::mem::take(&mut self.pending).escape_ascii())?;
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Escapes `bytes`, and asserts that the result does not depend on how writes are split.
    fn escaped(bytes: &[u8]) -> String {
        let in_pieces = |len: usize| {
            let mut out = Escaped::new(Vec::new());
            bytes.chunks(len).for_each(|piece| out.write_all(piece).expect("memory"));
            out.flush().expect("memory");
            String::from_utf8(out.to).expect("UTF-8")
        };
        assert_eq!(in_pieces(1), in_pieces(bytes.len()));
        in_pieces(2)
    }

    #[test]
    fn controls_are_escaped_and_text_is_kept() {
        let text = "zoë\\ 東\x1b[2J\r\x07\u{9b}\u{202e}\tx\n";
        assert_eq!(escaped(text.as_bytes()), "zoë\\ 東\\u001b[2J\\u000d\\u0007\\u009b\\u202e\tx\n");
        assert_eq!(escaped(b"a\x9b2J\xe6"), r"a\x9b2J\xe6");
    }

    #[test]
    fn json_keeps_its_value() {
        let value = serde_json::json!({ "a\u{7f}": ["\\\u{9b}", "\x1b\n\u{2028}\u{2066}🦀"] });
        let text = escaped(format!("{value:#}").as_bytes());
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).expect("JSON"), value);
        assert!(text.lines().all(|line| printable(line) == line), "{text}");
    }
}
