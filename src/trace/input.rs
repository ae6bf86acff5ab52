//! Files, lines and documents: finds the records in them, whatever their format.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use flate2::read::MultiGzDecoder;
use memchr::memchr;
use serde::de::DeserializeSeed;

use super::agents::{Act, Collector};
use super::journal::Journal;
use super::name::{Name, Names};
use super::span::Spans;
use super::telling::Teller;
use super::value::Fields;
use super::{Flaw, Record, Source};

/// How many bytes are read at once.
const BLOCK: usize = 64 * 1024;
/// A longer line is not kept in memory as a whole.
const LINE_KEPT_MAX: usize = 8 * 1024 * 1024;
/// The most that may stand between two spans of a longer line, or in one of them.
const SPAN_MAX: u64 = 16 * 1024 * 1024;

/// Whoever takes what is read.
pub type Each<'e> = &'e mut dyn FnMut(Result<Record, Flaw>);

/// What traces can be read from: the path of a file, `-` for the standard input, and with the feature
/// `otel-sdk` the spans that an exporter in memory has collected.
pub trait Evidence {
    /// Gives each record and each flaw to `each`.
    fn read(&self, reader: &mut Reader, each: Each<'_>);
}

impl Evidence for Path {
    fn read(&self, reader: &mut Reader, each: Each<'_>) {
        reader.read_file(self, each);
    }
}

impl Evidence for PathBuf {
    fn read(&self, reader: &mut Reader, each: Each<'_>) {
        reader.read_file(self, each);
    }
}

impl Evidence for str {
    fn read(&self, reader: &mut Reader, each: Each<'_>) {
        reader.read_file(self, each);
    }
}

impl Evidence for String {
    fn read(&self, reader: &mut Reader, each: Each<'_>) {
        reader.read_file(self, each);
    }
}

impl<E: Evidence + ?Sized> Evidence for &E {
    fn read(&self, reader: &mut Reader, each: Each<'_>) {
        (**self).read(reader, each);
    }
}

/// Reads traces.
///
/// One reader for all files of a cluster: it remembers names, and how the clock of each node relates
/// to the wall clock, so that the older part of a journal helps to read the newer one.
#[derive(Debug, Default)]
pub struct Reader {
    names: Names,
    journal: Journal,
    teller: Teller,
}

impl Reader {
    /// A reader that has read nothing.
    #[must_use]
    pub fn new() -> Reader {
        Reader::default()
    }

    /// Remembers what agents did, too: see [`agents`](super::agents).
    #[must_use]
    pub fn with_acts(mut self) -> Reader {
        self.teller.acts = Some(Collector::default());
        self
    }

    /// What agents did, by all that was read since this was asked last: each act once, however often it
    /// was told.
    pub fn take_acts(&mut self) -> Vec<Act> {
        self.teller.acts.as_mut().map(Collector::take).unwrap_or_default()
    }

    /// Reads a file; `-` is the standard input. Gives each record and each flaw to `each`, in the
    /// order of the file.
    pub fn read_file(
        &mut self,
        path: impl AsRef<Path>,
        each: &mut dyn FnMut(Result<Record, Flaw>),
    ) {
        let path = path.as_ref();
        if path.as_os_str() == "-" {
            return self.read("(standard input)", io::stdin().lock(), each);
        }
        let name = path.display().to_string();
        match File::open(path) {
            Ok(file) => self.read(&name, file, each),
            Err(error) => {
                let reason = format!("cannot be opened: {error}");
                each(Err(Flaw { file: self.names.get(&name), line: 0, reason, torn: false }));
            }
        }
    }

    /// Reads from anything. `name` stands for the file in the source of each record.
    pub fn read(
        &mut self,
        name: &str,
        from: impl Read,
        each: &mut dyn FnMut(Result<Record, Flaw>),
    ) {
        const GZIP: &[u8] = &[0x1f, 0x8b];
        let mut place = Place { file: self.names.get(name), line: 0 };
        let mut from = BufReader::with_capacity(BLOCK, from);
        let read = match from.fill_buf() {
            Ok(head) if head.starts_with(GZIP) => {
                let plain = BufReader::with_capacity(BLOCK, MultiGzDecoder::new(from));
                self.read_lines(&mut place, plain, each)
            }
            Ok(_) => self.read_lines(&mut place, from, each),
            Err(error) => Err(error),
        };
        self.journal.end(each);
        if let Err(error) = read {
            each(Err(place.flaw(format!("cannot be read further: {error}"))));
        }
    }

    fn read_lines(
        &mut self,
        place: &mut Place,
        mut from: impl BufRead,
        each: Each<'_>,
    ) -> io::Result<()> {
        let mut bytes = Vec::new();
        loop {
            place.line += 1;
            let ahead = from.fill_buf()?;
            // Nearly every line stands there as a whole, and need not be copied.
            if let Some(end) = memchr(b'\n', ahead).filter(|_| place.line > 1) {
                let text = ahead[..end].trim_ascii();
                if !text.is_empty() {
                    self.read_line(place, text, each);
                }
                from.consume(end + 1);
                continue;
            }
            bytes.clear();
            let read = (&mut from).take(LINE_KEPT_MAX as u64).read_until(b'\n', &mut bytes)?;
            let text = bytes.trim_ascii();
            if read == 0 {
                return Ok(());
            }
            // Whoever writes a document for people leaves its first bracket alone in a line.
            if place.line == 1 && !text.is_empty() && !text.contains(&b'"') && text != b"{}" {
                let mut all = Part::new(bytes.chain(from), None);
                return self.stream(place, &mut all, each);
            }
            if read == LINE_KEPT_MAX && !bytes.ends_with(b"\n") {
                let mut line = Part::new((&bytes[..]).chain(&mut from), Some(b'\n'));
                self.stream(place, &mut line, each)?;
                line.skip()?;
            } else if !text.is_empty() {
                self.read_line(place, text, each);
            }
        }
    }

    fn read_line(&mut self, place: &Place, text: &[u8], each: Each<'_>) {
        if text.starts_with(b"{\"v\":") {
            return self.read_journal(place, text, each);
        }
        let Reader { names, teller, .. } = self;
        // Once for the whole line: a good part of the time would go into looking at each text.
        let Ok(text) = std::str::from_utf8(text) else {
            return each(Err(place.flaw("is no text".to_owned())));
        };
        let mut json = serde_json::Deserializer::from_str(text);
        let mut recognised = false;
        let mut tell = |span: &Fields<'_>| teller.tell(names, place, span, each);
        let spans = Spans { each: &mut tell, recognised: &mut recognised };
        let read = spans.deserialize(&mut json).and_then(|()| json.end());
        match read {
            Err(error) => each(Err(place.no_json(&error))),
            Ok(()) if recognised => {}
            // A journal whose fields somebody has sorted, or nothing that is known here.
            Ok(()) => self.read_journal(place, text.as_bytes(), each),
        }
    }

    fn read_journal(&mut self, place: &Place, text: &[u8], each: Each<'_>) {
        if let Err(flaw) = self.journal.read_line(&mut self.names, place, text, each) {
            each(Err(flaw));
        }
    }

    /// Reads what is too long to be kept.
    fn stream(
        &mut self,
        place: &Place,
        from: &mut Part<impl BufRead>,
        each: Each<'_>,
    ) -> io::Result<()> {
        let Reader { names, teller, .. } = self;
        let left = Rc::clone(&from.left);
        let from = BufReader::with_capacity(BLOCK, from);
        let mut json = serde_json::Deserializer::from_reader(from);
        let mut recognised = false;
        let read = loop {
            let mut tell = |span: &Fields<'_>| {
                left.set(SPAN_MAX);
                teller.tell(names, place, span, each);
            };
            let spans = Spans { each: &mut tell, recognised: &mut recognised };
            let read = spans.deserialize(&mut json);
            // One document may follow another.
            if read.is_err() || json.end().is_ok() {
                break read;
            }
        };
        match read {
            Err(error) if error.is_io() && left.get() > 0 => return Err(error.into()),
            Err(error) if error.is_io() => {
                let reason = format!("has {SPAN_MAX} bytes without a whole span: left out");
                each(Err(place.flaw(reason)));
            }
            Err(error) => each(Err(place.no_json(&error))),
            Ok(()) if recognised => {}
            Ok(()) => each(Err(place.unknown())),
        }
        Ok(())
    }
}

/// Where the reader is.
#[derive(Debug)]
pub(super) struct Place {
    file: Name,
    line: u64,
}

impl Place {
    pub(super) fn source(&self, span: Option<(u128, u64)>) -> Source {
        Source { file: self.file.clone(), line: self.line, span }
    }

    pub(super) fn flaw(&self, reason: String) -> Flaw {
        Flaw { file: self.file.clone(), line: self.line, reason, torn: false }
    }

    pub(super) fn no_json(&self, error: &serde_json::Error) -> Flaw {
        if error.is_eof() {
            let reason = "breaks off: it was being written when its writer died, or was cut";
            return Flaw { torn: true, ..self.flaw(reason.to_owned()) };
        }
        self.flaw(format!("is no JSON that can be used: {error}"))
    }

    pub(super) fn unknown(&self) -> Flaw {
        self.flaw("is neither of a journal nor OTLP, nor an answer of Jaeger or Tempo".to_owned())
    }
}

/// A part of the input: up to a byte, or to the end. Between two spans it gives so many bytes at most.
struct Part<R> {
    from: R,
    until: Option<u8>,
    over: bool,
    left: Rc<Cell<u64>>,
}

impl<R: BufRead> Part<R> {
    fn new(from: R, until: Option<u8>) -> Part<R> {
        Part { from, until, over: false, left: Rc::new(Cell::new(SPAN_MAX)) }
    }

    /// Goes to its end.
    fn skip(&mut self) -> io::Result<()> {
        let mut block = [0; 4096];
        while !self.over {
            self.left.set(SPAN_MAX);
            if self.read(&mut block)? == 0 {
                break;
            }
        }
        Ok(())
    }
}

impl<R: BufRead> Read for Part<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.over {
            return Ok(0);
        }
        let bytes = self.from.fill_buf()?;
        let mut len = bytes.len().min(into.len());
        if let Some(end) = bytes[..len].iter().position(|byte| Some(*byte) == self.until) {
            len = end + 1;
            self.over = true;
        }
        let left = self.left.get().saturating_sub(len as u64);
        self.left.set(left);
        if left == 0 {
            return Err(io::Error::other("too long"));
        }
        into[..len].copy_from_slice(&bytes[..len]);
        self.from.consume(len);
        Ok(len)
    }
}
