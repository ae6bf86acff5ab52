//! Point-in-time copies of the journal, which `GET /journal` serves. They are unrelated to Raft
//! snapshots.
//!
//! Between two write batches, the journal's writer thread opens all files of the journal
//! and notes their lengths. A later rotation only renames or unlinks them, so the download loses
//! and repeats no line.

#![cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only a port serves downloads"))]

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::path::Path;

use flate2::read::MultiGzDecoder;

use super::Shared;
use super::files::Files;
use super::thinning::Thinner;
use crate::host::sync::{Arc, Mutex, Weak, mpsc};

/// The target size of a download chunk, in bytes. A chunk is extended to the end of its last line.
const CHUNK_LEN: usize = 64 * 1024;
/// Of longer plain files, a download thins all but the end: the client holds it in memory.
const WHOLE_LEN_MAX: u64 = 16 * 1024 * 1024;
/// The longest line that is served, in bytes: twice an event that names all members at the maximum
/// name length.
const LINE_MAX: u64 = 128 * 1024;
/// The prefix of every journal line, which tells it from other output in the same file.
const LINE_START: &[u8] = b"{\"v\":";

/// A handle that requests snapshots from a journal's writer thread.
#[derive(Debug, Clone)]
pub(crate) struct Source(pub(super) Arc<Shared>);

/// The lines of a journal, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    archive: Option<Part>,
    files: Vec<Part>,
    /// The newest lines, if the disk had no room for them.
    pub(super) unwritten: Vec<u8>,
    /// The error of the latest write, if it failed. The newest lines are then missing.
    pub(crate) write_error: Option<String>,
}

/// An open file that the storage closes (`None`) on a full disk, so that deleting it frees space.
pub(super) type ClosableFile = Mutex<Option<File>>;

/// One file of a snapshot. `left` is the number of unread bytes, up to the noted length.
#[derive(Debug)]
struct Part {
    file: Arc<ClosableFile>,
    left: u64,
}

impl Source {
    pub(crate) fn write_error(&self) -> Arc<Mutex<Option<String>>> {
        self.0.write_error.clone()
    }

    /// Returns a snapshot of everything observed so far. Blocks while the journal's disk does.
    /// Fails with `ErrorKind::Unsupported` if the journal is not written to a regular file.
    pub(crate) fn snapshot(&self) -> io::Result<Snapshot> {
        let (sender, receiver) = mpsc::channel();
        let mut state = self.0.lock();
        if !state.has_ended() {
            state.snapshot_requests.push(sender);
            self.0.wake_writer.notify_one();
        } else {
            drop(sender);
        }
        drop(state);
        receiver.recv().unwrap_or_else(|_| Err(io::Error::other("the member is shutting down")))
    }
}

impl Snapshot {
    /// Opens those of the files that exist.
    pub(super) fn of_journal(files: &Files) -> io::Result<Snapshot> {
        let mut snapshot = Snapshot::of_rotated(files)?;
        snapshot.files.extend(Part::open(&files.current)?);
        // An unreadable archive must not withhold the newest lines. Archiving warns of it.
        snapshot.archive = Part::open(&files.archive).unwrap_or_default();
        Ok(snapshot)
    }

    pub(super) fn of_rotated(files: &Files) -> io::Result<Snapshot> {
        Ok(Snapshot { files: Vec::from_iter(Part::open(&files.rotated)?), ..Snapshot::default() })
    }

    pub(super) fn with_write_error(self, write_error: Option<String>) -> Snapshot {
        Snapshot { write_error, ..self }
    }

    pub(super) fn open_files(&self) -> impl Iterator<Item = Weak<ClosableFile>> {
        self.archive.iter().chain(&self.files).map(|part| Arc::downgrade(&part.file))
    }

    /// Passes the lines to `send` in chunks. Skips a file's unfinished last line, and lines of
    /// other writers: a journal may share its file with the application's log. Fails if `send`
    /// does, or if a file cannot be read to its end.
    pub(crate) fn read(
        mut self,
        mut send: impl FnMut(Vec<u8>) -> io::Result<()>,
    ) -> io::Result<()> {
        if let Some(archive) = self.archive.take() {
            let text = BufReader::with_capacity(CHUNK_LEN, MultiGzDecoder::new(archive));
            match read_lines(text, &mut send) {
                // The archive is damaged. The lines after it still help, and `check` sees the gap.
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::InvalidInput | ErrorKind::UnexpectedEof
                    ) => {}
                read => read?,
            }
        }
        if self.files.iter().map(|part| part.left).sum::<u64>() <= WHOLE_LEN_MAX {
            return self.read_whole(send);
        }

        let mut thinner = Thinner::default();
        self.read_whole(|lines| read_lines(&thinner.push(&lines)[..], &mut send))?;
        read_lines(&thinner.into_pending()[..], &mut send)
    }

    /// Like [`Snapshot::read`], without the archive and without thinning.
    pub(super) fn read_whole(
        self,
        mut send: impl FnMut(Vec<u8>) -> io::Result<()>,
    ) -> io::Result<()> {
        for part in self.files {
            read_lines(BufReader::with_capacity(CHUNK_LEN, part), &mut send)?;
        }
        read_lines(&self.unwritten[..], &mut send)
    }
}

/// Sends the journal lines of `from` in chunks, without overlong, unfinished or foreign lines.
fn read_lines(
    mut from: impl BufRead,
    send: &mut impl FnMut(Vec<u8>) -> io::Result<()>,
) -> io::Result<()> {
    let empty = || Vec::with_capacity(CHUNK_LEN + 4096);
    let mut chunk = empty();
    loop {
        let start = chunk.len();
        if from.by_ref().take(LINE_MAX).read_until(b'\n', &mut chunk)? == 0 {
            return if chunk.is_empty() { Ok(()) } else { send(chunk) };
        }
        let has_newline = chunk.ends_with(b"\n");
        if !has_newline {
            from.skip_until(b'\n')?;
        }
        if !has_newline || !chunk[start..].starts_with(LINE_START) {
            chunk.truncate(start);
        } else if chunk.len() >= CHUNK_LEN {
            send(std::mem::replace(&mut chunk, empty()))?;
        }
    }
}

impl Part {
    fn open(path: &Path) -> io::Result<Option<Part>> {
        // Opening a pipe would block.
        let opened = path.metadata().and_then(|found| match found.is_file() {
            true => File::open(path),
            false => Err(not_a_file()),
        });
        match opened {
            Ok(file) => {
                let left = file.metadata()?.len();
                Ok(Some(Part { file: Arc::new(Mutex::new(Some(file))), left }))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl Read for Part {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 || into.is_empty() {
            return Ok(0);
        }
        let file = self.file.lock();
        match file.as_ref().map_or(Ok(0), |file| file.take(self.left).read(into))? {
            0 => Err(io::Error::other("the journal was truncated during the download")),
            len => {
                self.left -= len as u64;
                Ok(len)
            }
        }
    }
}

pub(super) fn not_a_file() -> io::Error {
    io::Error::new(ErrorKind::Unsupported, "it is not written to a regular file")
}
