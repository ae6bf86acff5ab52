//! Splits a line of a simulator script into tokens, and reports errors with their column.

use std::str::FromStr;
use std::time::Duration;

use super::{ParseError, Parsed};
use crate::sim::story::command::micros;

#[derive(Debug)]
pub(super) struct Tokens<'a> {
    file: &'a str,
    line: usize,
    /// The column after the end of the line.
    end: usize,
    tokens: Vec<Token<'a>>,
    cursor: usize,
}

#[derive(Debug)]
struct Token<'a> {
    text: &'a str,
    column: usize,
    quoted: bool,
}

impl<'a> Tokens<'a> {
    /// Splits a line at whitespace. Quoted text is one token, and `#` starts a comment.
    pub(super) fn of(file: &'a str, line: usize, text: &'a str) -> Parsed<Tokens<'a>> {
        let mut tokens = Tokens {
            file,
            line,
            end: text.trim_end().chars().count() + 1,
            tokens: Vec::new(),
            cursor: 0,
        };
        let (mut rest, mut column) = (text, 1);
        loop {
            let start = rest.trim_start();
            column += rest[..rest.len() - start.len()].chars().count();
            rest = start;
            if rest.is_empty() || rest.starts_with('#') {
                return Ok(tokens);
            }
            let (word, quoted, after) = match rest.strip_prefix('"') {
                Some(inner) => match inner.split_once('"') {
                    Some((word, after)) => (word, true, after),
                    None => {
                        return Err(tokens.error(
                            tokens.end,
                            "a closing quotation mark",
                            "the end of the line",
                        ));
                    }
                },
                None => {
                    let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
                    (&rest[..end], false, &rest[end..])
                }
            };
            tokens.tokens.push(Token { text: word, column, quoted });
            column += rest[..rest.len() - after.len()].chars().count();
            rest = after;
        }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.cursor >= self.tokens.len()
    }

    /// The number of tokens consumed.
    pub(super) fn position(&self) -> usize {
        self.cursor
    }

    /// The text of the tokens consumed since `position`.
    pub(super) fn text_from(&self, position: usize) -> String {
        let tokens = &self.tokens[position..self.cursor];
        let texts = tokens
            .iter()
            .map(|word| if word.quoted { format!("\"{}\"", word.text) } else { word.text.into() });
        texts.collect::<Vec<_>>().join(" ")
    }

    /// Whether the next token is `word`, unquoted.
    pub(super) fn is(&self, word: &str) -> bool {
        self.tokens.get(self.cursor).is_some_and(|next| next.text == word && !next.quoted)
    }

    pub(super) fn next_begins(&self, text: &str) -> bool {
        self.tokens.get(self.cursor).is_some_and(|next| next.text.starts_with(text) && !next.quoted)
    }

    pub(super) fn next_contains(&self, text: &str) -> bool {
        self.tokens.get(self.cursor).is_some_and(|next| next.text.contains(text) && !next.quoted)
    }

    /// Consumes the next token if it is `word`, and returns whether it was.
    pub(super) fn take(&mut self, word: &str) -> bool {
        let found = self.is(word);
        self.cursor += usize::from(found);
        found
    }

    pub(super) fn keyword(&mut self, word: &str) -> Parsed<()> {
        if self.take(word) { Ok(()) } else { Err(self.expected(word)) }
    }

    pub(super) fn word(&mut self, expected: &str) -> Parsed<&'a str> {
        match self.tokens.get(self.cursor) {
            Some(word) if !word.quoted => {
                self.cursor += 1;
                Ok(word.text)
            }
            _ => Err(self.expected(expected)),
        }
    }

    pub(super) fn quoted(&mut self) -> Parsed<&'a str> {
        match self.tokens.get(self.cursor) {
            Some(word) if word.quoted => {
                self.cursor += 1;
                Ok(word.text)
            }
            _ => Err(self.expected("a text in quotation marks")),
        }
    }

    /// The next word, as `parse` reads it. A word that it cannot read is rejected.
    pub(super) fn parsed<T>(
        &mut self,
        expected: &str,
        parse: impl FnOnce(&'a str) -> Option<T>,
    ) -> Parsed<T> {
        let word = self.word(expected)?;
        parse(word).ok_or_else(|| self.reject_last(expected))
    }

    pub(super) fn pair(&mut self, expected: &str) -> Parsed<(&'a str, &'a str)> {
        self.parsed(expected, |word| word.split_once('='))
    }

    pub(super) fn number<T: FromStr>(&mut self, expected: &str) -> Parsed<T> {
        self.parsed(expected, |word| word.parse().ok())
    }

    pub(super) fn duration(&mut self) -> Parsed<Duration> {
        self.parsed("a duration such as 50ms, 1.5s or 200us", duration)
    }

    pub(super) fn probability(&mut self) -> Parsed<f64> {
        self.parsed("a probability, 0 to 1", probability)
    }

    pub(super) fn ppm(&mut self) -> Parsed<i32> {
        self.parsed("a clock rate such as 9000ppm or -9000ppm", ppm)
    }

    /// Fails if tokens remain on the line.
    pub(super) fn end(&self) -> Parsed<()> {
        if self.is_at_end() { Ok(()) } else { Err(self.expected("the end of the line")) }
    }

    /// An error at the next token.
    pub(super) fn expected(&self, expected: &str) -> ParseError {
        match self.tokens.get(self.cursor) {
            Some(word) if word.quoted => {
                self.error(word.column, expected, &format!("\"{}\"", word.text))
            }
            Some(word) => self.error(word.column, expected, word.text),
            None => self.error(self.end, expected, "the end of the line"),
        }
    }

    /// An error at the token that was just consumed.
    pub(super) fn reject_last(&mut self, expected: &str) -> ParseError {
        self.cursor = self.cursor.saturating_sub(1);
        self.expected(expected)
    }

    fn error(&self, column: usize, expected: &str, found: &str) -> ParseError {
        let (file, line) = (self.file.to_owned(), self.line);
        ParseError { file, line, column, expected: expected.to_owned(), found: found.to_owned() }
    }
}

pub(super) fn probability(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number| (0.0..=1.0).contains(number))
}

/// Parses a clock drift such as `-9000ppm`, of less than 50 %.
pub(super) fn ppm(text: &str) -> Option<i32> {
    let number = text.strip_suffix("ppm").and_then(|number| number.parse().ok());
    number.filter(|number: &i32| number.unsigned_abs() < 500_000)
}

/// Parses a number with a unit. The limit is a year, so that virtual time cannot overflow.
pub(super) fn duration(text: &str) -> Option<Duration> {
    const YEAR: Duration = Duration::from_hours(365 * 24);
    humantime::parse_duration(text).ok().filter(|duration| *duration <= YEAR).map(micros)
}
