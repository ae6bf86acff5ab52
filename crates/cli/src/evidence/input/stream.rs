//! `Read` adapters for peeking, limiting decompression and tar headers, and decoding zstd.

use std::cell::Cell;
use std::io::{self, BufRead, Cursor, Read};

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

const HEAD_LEN: u64 = 4096;
/// A file may unpack to this many bytes plus [`RATIO_MAX`] times its size.
const UNPACKED_ALLOWANCE: u64 = 32 * 1024 * 1024;
/// The largest accepted compression ratio. Traces compress by a factor of 10 to 50.
const RATIO_MAX: u64 = 400;
/// The most bytes between two files of a tar archive: long names, attributes and sparse maps.
const HEADERS_MAX: u64 = 1024 * 1024;

/// A reader whose first bytes can be inspected before they are read.
pub(super) struct Peeked<'p> {
    head: Cursor<Vec<u8>>,
    rest: &'p mut dyn Read,
    /// The first read error. It is returned after the head, and on every later read.
    failure: Option<String>,
    is_at_end: bool,
}

impl<'p> Peeked<'p> {
    pub(super) fn new(rest: &'p mut dyn Read) -> Peeked<'p> {
        let mut head = Vec::new();
        let failure =
            rest.take(HEAD_LEN).read_to_end(&mut head).err().map(|error| error.to_string());
        Peeked { head: Cursor::new(head), rest, failure, is_at_end: false }
    }

    pub(super) fn head(&self) -> &[u8] {
        self.head.get_ref()
    }

    pub(super) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Whether the last read has found the end.
    pub(super) fn is_at_end(&self) -> bool {
        self.is_at_end
    }
}

impl Read for Peeked<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = match (self.head.read(into)?, &self.failure) {
            (0, Some(failure)) => Err(io::Error::other(failure.clone())),
            (0, None) => self.rest.read(into).inspect_err(|error| {
                if error.kind() != io::ErrorKind::Interrupted {
                    self.failure = Some(error.to_string());
                }
            }),
            (len, _) => Ok(len),
        };
        read.inspect(|len| self.is_at_end = *len == 0)
    }
}

/// Stops a decompression bomb by comparing the bytes unpacked with the bytes read.
#[derive(Default)]
pub(super) struct ExpansionLimit {
    input: Cell<u64>,
    output: Cell<u64>,
}

impl ExpansionLimit {
    /// Wraps the packed file, to count the bytes read from it.
    pub(super) fn input(&self, mut from: impl Read) -> impl Read {
        ReadFn(move |into: &mut [u8]| {
            from.read(into).inspect(|len| self.input.set(self.input.get() + *len as u64))
        })
    }

    /// Wraps a decoder, to count its bytes and fail once they exceed the limit.
    pub(super) fn output(&self, mut from: impl Read) -> impl Read {
        ReadFn(move |into: &mut [u8]| {
            if self.output.get() > UNPACKED_ALLOWANCE + RATIO_MAX * self.input.get() {
                return Err(io::Error::other(format!(
                    "it unpacks to more than {RATIO_MAX} times its size; if you trust it, unpack it first"
                )));
            }
            from.read(into).inspect(|len| self.output.set(self.output.get() + *len as u64))
        })
    }
}

/// Limits the headers of a tar archive, which its reader holds in memory whatever their size.
#[derive(Default)]
pub(super) struct HeaderLimit {
    /// The position in the archive at which the next headers begin.
    start: Cell<u64>,
}

impl HeaderLimit {
    /// Wraps the archive, to fail once headers exceed the limit.
    pub(super) fn archive(&self, mut from: impl Read) -> impl Read {
        let mut position = 0_u64;
        ReadFn(move |into: &mut [u8]| {
            if position.saturating_sub(self.start.get()) > HEADERS_MAX {
                return Err(io::Error::other(format!(
                    "a file in it has more than {} MiB of headers; if you trust it, unpack it first",
                    HEADERS_MAX >> 20
                )));
            }
            from.read(into).inspect(|len| position += *len as u64)
        })
    }

    /// Exempts the content of `entry` from the limit.
    pub(super) fn allow(&self, entry: &tar::Entry<'_, impl Read>) -> io::Result<()> {
        // The size of a sparse file includes its holes, which the archive does not store.
        let is_sparse = entry.header().entry_type().is_gnu_sparse();
        let stored = if is_sparse { entry.header().entry_size()? } else { entry.size() };
        self.start.set(entry.raw_file_position().saturating_add(stored));
        Ok(())
    }
}

struct ReadFn<F>(F);

impl<F: FnMut(&mut [u8]) -> io::Result<usize>> Read for ReadFn<F> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        (self.0)(into)
    }
}

/// Skips the four-byte length that the OpenTelemetry Collector's file exporter writes before a
/// message, and returns whether there was one. The length is big-endian, so it begins with a byte
/// below 8, which no message does.
pub(super) fn skip_length(from: &mut impl BufRead) -> io::Result<bool> {
    let has_length = from.fill_buf()?.first().is_some_and(|first| *first < 8);
    if has_length {
        from.read_exact(&mut [0; 4])?;
    }
    Ok(has_length)
}

/// Unpacks one zstd frame after another.
pub(super) struct Zstd<R> {
    from: R,
    frame: FrameDecoder,
    /// The first byte that was unpacked, which is `{` if the content is JSON.
    first_byte: Option<u8>,
    /// Whether the current frame had the collector's length prefix. `None` between frames.
    has_prefix: Option<bool>,
}

impl<R: BufRead> Zstd<R> {
    pub(super) fn new(from: R) -> Zstd<R> {
        Zstd { from, frame: FrameDecoder::new(), first_byte: None, has_prefix: None }
    }

    /// Reads a frame's header. A skippable frame holds no content, and is discarded whole.
    fn begin_frame(&mut self) -> io::Result<()> {
        let has_prefix = skip_length(&mut self.from)?;
        match self.frame.reset(&mut self.from) {
            Ok(()) => self.has_prefix = Some(has_prefix),
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                length,
                ..
            })) => drop(io::copy(&mut (&mut self.from).take(length.into()), &mut io::sink())?),
            Err(error) => return Err(damaged(&error)),
        }
        Ok(())
    }
}

impl<R: BufRead> Read for Zstd<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while !into.is_empty() {
            if self.has_prefix.is_none() {
                if self.from.fill_buf()?.is_empty() {
                    break;
                }
                self.begin_frame()?;
            } else if self.frame.can_collect() > 0 {
                let len = self.frame.read(into)?;
                self.first_byte.get_or_insert(into[0]);
                return Ok(len);
            } else if !self.frame.is_finished() {
                let one = BlockDecodingStrategy::UptoBlocks(1);
                self.frame.decode_blocks(&mut self.from, one).map_err(|error| damaged(&error))?;
            } else {
                let stored = self.frame.get_checksum_from_data();
                if stored.is_some() && stored != self.frame.get_calculated_checksum() {
                    return Err(damaged(&"wrong checksum"));
                }
                // The Collector writes one JSON export per frame, without a line feed. Add one, so
                // that each export is a line.
                if self.has_prefix.take() == Some(true) && self.first_byte == Some(b'{') {
                    into[0] = b'\n';
                    return Ok(1);
                }
            }
        }
        Ok(0)
    }
}

fn damaged(error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!("truncated or damaged zstd ({error})"))
}
