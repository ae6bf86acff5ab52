//! Detects the format of the input, and passes its lines and documents to the right parser.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;
use memchr::{memchr, memmem};
use serde::de::DeserializeSeed;
use serde_json::Deserializer;

use super::agents::{Act, Collector, Notes};
use super::journal::Journal;
use super::moment::Moment;
use super::name::Names;
use super::place::Place;
use super::processes::Processes;
use super::span::{Found, Spans, Within};
use super::span_reader::SpanReader;
use super::{Each, Flaw};

const BUFFER_LEN: usize = 64 * 1024;
/// Longer lines are streamed instead of buffered.
const LINE_KEPT_MAX: usize = 8 * 1024 * 1024;
/// The most bytes in one span of a streamed document, or between two.
const SPAN_MAX: u64 = 16 * 1024 * 1024;
/// The most bytes of an unusable line that are skipped. Beyond that, it may never end.
const SKIPPED_MAX: u64 = 256 * 1024 * 1024;
const FOREIGN: &str = "skipped a line that is neither a journal line nor spans";

/// A source of records: a path, `-` for standard input, or in-memory spans (feature `otel-sdk`).
pub trait Evidence {
    /// Calls `each` with every record and flaw.
    fn read(&self, reader: &mut Reader, each: Each<'_>);
}

macro_rules! evidence_in_file {
    ($($path:ty),+) => {$(
        impl Evidence for $path {
            fn read(&self, reader: &mut Reader, each: Each<'_>) {
                reader.read_file(self, each);
            }
        }
    )+};
}

evidence_in_file!(Path, PathBuf, str, String);

impl<E: Evidence + ?Sized> Evidence for &E {
    fn read(&self, reader: &mut Reader, each: Each<'_>) {
        (**self).read(reader, each);
    }
}

/// Reads journals and exported spans into [`Record`](super::Record)s.
///
/// One reader for all files of a cluster: it remembers names, and how the clock of each node relates
/// to the wall clock, so that the older part of a journal helps to read the newer one.
#[derive(Debug, Default)]
pub struct Reader {
    names: Names,
    processes: Processes,
    journal: Journal,
    span_reader: SpanReader,
    recognised: u64,
    /// The first line, last line and count of this file's unrecognised lines.
    skipped_lines: Option<(u64, u64, u64)>,
    /// The buffered parts of a line that a container runtime split, for stdout and stderr.
    partial_lines: [Vec<u8>; 2],
    /// Set while reading a line from a container's log, so that it is unwrapped only once.
    in_container_log: bool,
}

impl Notes {
    /// Returns a reader that collects the operations of agents, and their notes.
    #[must_use]
    pub fn reader() -> Reader {
        let mut reader = Reader::new();
        reader.span_reader.acts = Some(Collector::with_notes());
        reader
    }

    /// Bounds the memory of `reader`, which then keeps only the agent spans in and near this time.
    pub fn set_window(reader: &mut Reader, since: Option<Moment>, until: Option<Moment>) {
        if let Some(collector) = &mut reader.span_reader.acts {
            collector.set_window(since, until);
        }
    }

    /// Removes and returns the agent operations that `reader` has read so far, and their notes.
    pub fn take_with_acts(reader: &mut Reader) -> (Vec<Act>, Notes) {
        reader.span_reader.acts.as_mut().map(Collector::take).unwrap_or_default()
    }
}

impl Reader {
    /// Returns a new reader.
    #[must_use]
    pub fn new() -> Reader {
        Reader::default()
    }

    /// Makes the reader also collect the operations of [`agents`](super::agents), for `take_acts`.
    #[must_use]
    pub fn with_acts(mut self) -> Reader {
        self.span_reader.acts = Some(Collector::default());
        self
    }

    /// Removes and returns the agent operations read so far, without duplicates. The result is
    /// empty unless [`Reader::with_acts`] was called before reading.
    pub fn take_acts(&mut self) -> Vec<Act> {
        Notes::take_with_acts(self).0
    }

    /// Returns the number of spans and journal lines read, including those that gave no record.
    #[must_use]
    pub fn recognised(&self) -> u64 {
        self.recognised
    }

    /// Reads a file, or standard input for `-`, and calls `each` with every record or read error.
    pub fn read_file(&mut self, path: impl AsRef<Path>, each: Each<'_>) {
        let path = path.as_ref();
        if path.as_os_str() == "-" {
            return self.read("(standard input)", io::stdin().lock(), each);
        }
        let name = path.display().to_string();
        match File::open(path) {
            Ok(file) => self.read(&name, file, each),
            Err(error) => {
                let place = Place { file: self.names.get(&name), line: 0 };
                each(Err(place.flaw(format!("cannot be opened: {error}"))));
            }
        }
    }

    /// Passes each record or read error in `from` to `each`, with `name` as its file name.
    pub fn read(&mut self, name: &str, from: impl Read, each: Each<'_>) {
        const GZIP: &[u8] = &[0x1f, 0x8b];
        let mut place = Place { file: self.names.get(name), line: 0 };
        let mut from = BufReader::with_capacity(BUFFER_LEN, from);
        let read = match from.fill_buf() {
            Ok(head) if head.starts_with(GZIP) => {
                let plain = BufReader::with_capacity(BUFFER_LEN, MultiGzDecoder::new(from));
                self.read_lines(&mut place, plain, each)
            }
            Ok(_) => self.read_lines(&mut place, from, each),
            Err(error) => Err(error),
        };

        // Flush the unfinished lines of a container's log.
        (0..2).for_each(|stream| self.append_log_part(&place, stream, b"", true, each));
        self.span_reader.snapshots.end(&mut self.processes, each);
        self.processes.end(each);
        if let Err(error) = read {
            each(Err(place.flaw(format!("cannot be read further: {error}"))));
        }
        if let Some(flaw) = self.span_reader.invalid_ids.take() {
            each(Err(flaw));
        }
        if let Some((line, last, count)) = self.skipped_lines.take() {
            let more = (count > 1).then(|| format!(", and {} more up to line {last}", count - 1));
            each(Err(Flaw { line, ..place.flaw(FOREIGN.to_owned() + &more.unwrap_or_default()) }));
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
            // Fast path: the whole line is in the buffer, and need not be copied.
            if let Some(end) =
                memchr(b'\n', ahead).filter(|at| document_start(&ahead[..*at]).is_none())
            {
                self.read_line(place, &ahead[..end], each);
                from.consume(end + 1);
                continue;
            }

            bytes.clear();
            let read = (&mut from).take(LINE_KEPT_MAX as u64).read_until(b'\n', &mut bytes)?;
            if read == 0 {
                return Ok(());
            }
            let is_long = read == LINE_KEPT_MAX && !bytes.ends_with(b"\n");
            match document_start(&bytes) {
                _ if is_long => {
                    let line = json_in(&bytes).unwrap_or(&bytes);
                    self.stream(place, line.chain(&mut from), false, each)?;
                }
                // If the next line has the same prefix, this one is torn rather than multi-line.
                Some(first) if !from.fill_buf()?.starts_with(&first[..first.len().min(6)]) => {
                    self.stream(place, first.chain(&mut from), true, each)?;
                }
                _ => self.read_line(place, bytes.strip_suffix(b"\n").unwrap_or(&bytes), each),
            }
        }
    }

    fn read_line(&mut self, place: &Place, line: &[u8], each: Each<'_>) {
        if let Some((stream, is_last, part)) = parse_cri(line).filter(|_| !self.in_container_log) {
            return self.append_log_part(place, stream, part, is_last, each);
        }

        let line = line.trim_ascii();
        let line = line.strip_suffix(b"\x1b[0m").unwrap_or(line);
        let json = match json_in(line) {
            Some(json) => json,
            None if line.is_empty() => return,
            None => return self.skip_foreign(place),
        };

        let is_journal = json.starts_with(b"{\"v\":");
        if is_journal && self.read_journal(place, json, each).is_ok() {
            return;
        }

        // Validating UTF-8 once per line is much faster than once per string.
        let text = std::str::from_utf8(json).map_err(|_| place.flaw("is not UTF-8 text"));
        let read = text.map(Deserializer::from_str).and_then(|json| {
            self.read_documents(place, json, &ReadLimits::default(), each)
                .map_err(|error| place.no_json(&error))
        });
        let Err(flaw) = read else { return };
        // Brackets in a log message are not a damaged record, which would name an incarnation.
        if is_journal || json == line || memmem::find(line, b"incarnation\"").is_some() {
            return each(Err(flaw));
        }
        self.skip_foreign(place);
    }

    fn read_journal(&mut self, place: &Place, line: &[u8], each: Each<'_>) -> Result<(), Flaw> {
        let (names, processes) = (&mut self.names, &mut self.processes);
        self.journal.read_line(names, processes, place, line, each).map(|()| self.recognised += 1)
    }

    /// Reads JSON documents until one of them ends its line.
    fn read_documents<'de>(
        &mut self,
        place: &Place,
        mut json: Deserializer<impl serde_json::de::Read<'de>>,
        limits: &ReadLimits,
        each: Each<'_>,
    ) -> serde_json::Result<()> {
        loop {
            let mut take = |found: Found<'_>| {
                limits.since_span.set(0);
                self.read_found(place, found, each);
            };
            Spans { each: &mut take, within: Within::TopLevel }.deserialize(&mut json)?;

            // Look for a further document on this line only.
            let has_more_lines = limits.has_more_lines.replace(false);
            if json.end().is_ok() {
                return Ok(());
            }
            limits.has_more_lines.set(has_more_lines);
        }
    }

    fn read_found(&mut self, place: &Place, found: Found<'_>, each: Each<'_>) {
        let fields = match found {
            Found::Other(fields) => fields,
            Found::Resource(resource) => {
                return self.span_reader.set_resource(&mut self.names, resource);
            }
            Found::Span(span) => {
                self.recognised += 1;
                let (names, processes) = (&mut self.names, &mut self.processes);
                return self.span_reader.read(names, processes, place, span, each);
            }
        };

        // Any other object may be a journal line, a bare span, or a log entry that wraps a line.
        let text = |name: &str| serde_json::from_str::<String>(fields.get(name)?.get()).ok();
        let line = || serde_json::to_string(&fields).unwrap_or_default().replace(['\r', '\n'], "");
        let logged = || text("log").or_else(|| text("MESSAGE"));
        // Bunyan's logs have version 0.
        if fields.get("v").is_some_and(|version| version.get() != "0") {
            self.read_journal(place, line().as_bytes(), each)
                .unwrap_or_else(|error| each(Err(error)));
        } else if fields.contains_key("endTimeUnixNano") || fields.contains_key("operationName") {
            let line = line();
            let span = serde_json::from_str(&line).unwrap_or_default();
            self.read_found(place, Found::Span(&span), each);
        } else if let Some(part) = logged().filter(|_| !self.in_container_log) {
            // Docker splits lines at 16 KiB. Log shippers and journald drop the line feed.
            let is_whole = text("stream").is_none() || (part.ends_with('}') && part.len() < 16_000);
            let stream = usize::from(text("stream").is_some_and(|stream| stream == "stderr"));
            let is_last = is_whole || part.ends_with('\n');
            self.append_log_part(place, stream, part.as_bytes(), is_last, each);
        } else {
            self.skip_foreign(place);
        }
    }

    /// Buffers part of a container's log line. `stream` is 0 for stdout and 1 for stderr.
    fn append_log_part(
        &mut self,
        place: &Place,
        stream: usize,
        part: &[u8],
        is_last: bool,
        each: Each<'_>,
    ) {
        self.partial_lines[stream].extend(part);
        if is_last || self.partial_lines[stream].len() > LINE_KEPT_MAX {
            let line = std::mem::take(&mut self.partial_lines[stream]);
            self.in_container_log = true;
            self.read_line(place, &line, each);
            self.in_container_log = false;
        }
    }

    fn skip_foreign(&mut self, place: &Place) {
        let (_, last, count) = self.skipped_lines.get_or_insert((place.line, 0, 0));
        *count += u64::from(std::mem::replace(last, place.line) != place.line);
    }

    /// Reads a multi-line document, or a line that is too long to buffer.
    fn stream(
        &mut self,
        place: &mut Place,
        from: impl BufRead,
        has_more_lines: bool,
        each: Each<'_>,
    ) -> io::Result<()> {
        let limits = ReadLimits { has_more_lines: has_more_lines.into(), ..ReadLimits::default() };
        let mut part = LineReader { from, limits: &limits, is_line_over: false, lines: 0 };
        let json = Deserializer::from_reader(BufReader::new(&mut part));
        match self.read_documents(place, json, &limits, each) {
            Err(_) if limits.since_span.get() > SPAN_MAX => {
                let reason = format!("has {SPAN_MAX} bytes without a complete span: skipped");
                each(Err(place.flaw(reason)));
            }
            Err(error) if error.is_io() => return Err(error.into()),
            Err(error) => each(Err(place.no_json(&error))),
            Ok(()) => {}
        }
        place.line += part.lines;
        if part.is_line_over { Ok(()) } else { skip_line(part.from) }
    }
}

fn skip_line(from: impl BufRead) -> io::Result<()> {
    if (from.take(SKIPPED_MAX).skip_until(b'\n')? as u64) < SKIPPED_MAX {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "the line is longer than {} MiB: remove it, or pass journals or exported spans",
        SKIPPED_MAX >> 20
    )))
}

/// Skips a byte order mark or a log prefix, and returns the line from where JSON begins.
fn json_in(line: &[u8]) -> Option<&[u8]> {
    let looks_like_json = |json: &&[u8]| {
        let next = json[1..].trim_ascii_start().first();
        matches!((json[0], next), (_, None) | (b'{', Some(b'"')) | (b'[', Some(b'{')))
    };
    let starts = (0..line.len()).filter(|at| matches!(line[*at], b'{' | b'['));
    starts.map(|at| &line[at..]).find(looks_like_json)
}

/// Returns the line's JSON if it appears to open a document of several lines.
fn document_start(line: &[u8]) -> Option<&[u8]> {
    line.trim_ascii_end().last().filter(|last| b"{[,".contains(last))?;
    let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line).trim_ascii_start();
    json_in(line).filter(|json| json.len() == line.len() && !json.starts_with(b"{\"v\":"))
}

/// Parses a CRI log line, `2026-11-20T08:18:37Z stdout F text`, into (stream, is last part, text).
fn parse_cri(line: &[u8]) -> Option<(usize, bool, &[u8])> {
    line.first().filter(|first| first.is_ascii_digit())?;
    let mut words = line.strip_suffix(b"\r").unwrap_or(line).splitn(4, |byte| *byte == b' ');
    let stream = words.nth(1)?;
    let stream = [b"stdout", b"stderr"].iter().position(|name| *name == stream)?;
    let tag = words.next().filter(|tag| matches!(*tag, b"F" | b"P"))?;
    Some((stream, tag == b"F", words.next().unwrap_or_default()))
}

impl Flaw {
    /// Whether this read error reports skipped lines that are neither journal lines nor spans.
    #[must_use]
    pub fn is_foreign(&self) -> bool {
        self.reason.starts_with(FOREIGN)
    }
}

/// The limits of a [`LineReader`], in cells because they change while serde holds the reader.
#[derive(Default)]
struct ReadLimits {
    /// Whether reading may continue past the end of the current line.
    has_more_lines: Cell<bool>,
    /// The bytes read since the last span.
    since_span: Cell<u64>,
}

/// Reads one line at a time, so that no buffer consumes input beyond the document.
struct LineReader<'b, R> {
    from: R,
    limits: &'b ReadLimits,
    is_line_over: bool,
    lines: u64,
}

impl<R: BufRead> Read for LineReader<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let ReadLimits { has_more_lines, since_span } = self.limits;
        if self.is_line_over && !has_more_lines.get() {
            return Ok(0);
        }
        let bytes = self.from.fill_buf()?;
        let len = bytes.len().min(into.len());
        let len = memchr(b'\n', &bytes[..len]).map_or(len, |end| end + 1);
        since_span.set(since_span.get() + len as u64);
        if since_span.get() > SPAN_MAX {
            return Err(io::Error::other("too long"));
        }
        self.lines += u64::from(self.is_line_over);
        self.is_line_over = bytes[..len].ends_with(b"\n");
        into[..len].copy_from_slice(&bytes[..len]);
        self.from.consume(len);
        Ok(len)
    }
}
