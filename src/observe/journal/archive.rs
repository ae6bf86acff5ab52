//! Moves a journal's rotated file into its archive, thinned and compressed.
//!
//! The archive is a series of gzip members, oldest first, so that old lines are dropped without
//! compressing the others again. Its first member is empty, and has a [`Header`] as its comment.
//!
//! **Invariant:** the rotated file is deleted only after a synced archive with its lines has replaced
//! the former one. If the process dies in between, the header shows that the file is archived.
//!
//! Before each rotation, `sink.rs` calls `Archiver::retire` with `build` and `store`.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use flate2::bufread::GzDecoder;
use flate2::{Compression, GzBuilder};
use serde::{Deserialize, Serialize};

use super::files::{Files, is_disk_full, len_of, remove_if_present};
use super::snapshot::Snapshot;
use super::thinning::{CHUNK_LEN, Streaks, Thinner};

#[cfg(test)]
mod tests;

/// An archive holds this much text, or its size limit if that is more. The text, and not its
/// compressed size, sets the time and memory that a reader needs.
const TEXT_LEN_MAX: u64 = 24 * 1024 * 1024;
/// Readers refuse a longer gzip comment.
const HEADER_LEN_MAX: u64 = 65_000;
/// The lowest limit on the header. One without streaks fits, so shrinking always ends.
const HEADER_LEN_MIN: u64 = 200;
/// The pause after a full disk. Without it, every line would thin the rotated file again.
const RETRY_AFTER: Duration = Duration::from_secs(10);

#[derive(Default, Serialize, Deserialize)]
struct Header {
    /// The length of the file that was archived last, and a checksum of its start.
    source: (u64, u32),
    /// The kinds of line that were repeating at the end of that file, for thinning the next one.
    streaks: Streaks,
}

/// An archive in memory.
#[derive(Default)]
struct Archive {
    header: Header,
    /// Each gzip member, and the length of its text.
    members: Vec<(Vec<u8>, u64)>,
}

/// Handles the failures of archiving.
#[derive(Default)]
pub(super) struct Archiver {
    /// When archiving last failed on a full disk.
    full_at: Option<Instant>,
}

impl Archiver {
    /// Calls `archive`, and deletes the rotated file. On a full disk it fails and keeps that file.
    /// `len_max` is the archive's size limit, and 0 means that the journal keeps no archive.
    pub(super) fn retire(
        &mut self,
        files: &Files,
        len_max: u64,
        archive: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        if self.full_at.is_some_and(|at| at.elapsed() < RETRY_AFTER) {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let archived = remove_if_present(&files.unfinished).and_then(|()| {
            if len_max == 0 {
                return remove_if_present(&files.archive);
            }
            let has_work = len_of(&files.rotated)? > 0 || len_of(&files.archive)? > len_max;
            if has_work { archive() } else { Ok(()) }
        });
        match archived {
            Ok(()) => {}
            Err(error) if is_disk_full(&error) => {
                self.full_at = Some(Instant::now());
                return Err(error);
            }
            // Any other error may be permanent. Give up the rotated file's lines, so that the
            // journal can go on writing new ones.
            Err(error) => warn(&files.archive, error),
        }
        remove_if_present(&files.rotated)
    }
}

/// Returns the content of the next archive. It changes no file.
pub(super) fn build(files: &Files, rotated: Snapshot, len_max: u64) -> io::Result<Vec<u8>> {
    let mut archive = Archive::read(&files.archive)?;

    let source =
        (len_of(&files.rotated)?, crc32fast::hash(&read_start(&files.rotated, 64 * 1024)?));

    // An equal source means that this file was archived before, but not deleted.
    if archive.header.source != source {
        let mut thinner = Thinner::new(std::mem::take(&mut archive.header.streaks));
        rotated.read_whole(|lines| archive.push(&thinner.push(&lines)))?;

        // The thinner looks ahead into the current file, to see which repetitions continue.
        let (rest, streaks) = thinner.finish(&read_start(&files.current, CHUNK_LEN as u64)?);
        archive.push(&rest)?;
        archive.header = Header { source, streaks };
    }
    archive.into_bytes(len_max)
}

/// Replaces the archive atomically. After an error the former one is intact.
pub(super) fn store(files: &Files, archive: &[u8]) -> io::Result<()> {
    let stored = crate::host::private_files::create(&files.unfinished).and_then(|mut file| {
        file.write_all(archive)?;
        // Otherwise a power failure could leave an empty file in place of a month's records.
        file.sync_data()?;
        fs::rename(&files.unfinished, &files.archive)
    });
    stored.inspect_err(|_| drop(fs::remove_file(&files.unfinished)))
}

impl Archive {
    /// Reads the members up to the first damaged one.
    fn read(path: &Path) -> io::Result<Archive> {
        let bytes = read_start(path, u64::MAX)?;
        let mut archive = Archive::default();
        let mut rest = &bytes[..];

        while !rest.is_empty() {
            let mut decoder = GzDecoder::new(rest);
            match io::copy(&mut decoder, &mut io::sink()) {
                // The member without text carries the header.
                Ok(0) => {
                    let comment = decoder.header().and_then(|header| header.comment());
                    archive.header =
                        serde_json::from_slice(comment.unwrap_or_default()).unwrap_or_default();
                }
                Ok(text_len) => {
                    let len = rest.len() - decoder.get_ref().len();
                    archive.members.push((rest[..len].to_vec(), text_len));
                }
                Err(error) => {
                    warn(path, error);
                    archive.header = Header::default();
                    break;
                }
            }
            rest = decoder.into_inner();
        }
        Ok(archive)
    }

    fn push(&mut self, text: &[u8]) -> io::Result<()> {
        if !text.is_empty() {
            self.members.push((compress(GzBuilder::new(), text)?, text.len() as u64));
        }
        Ok(())
    }

    /// Leaves out the oldest members that do not fit.
    fn into_bytes(mut self, len_max: u64) -> io::Result<Vec<u8>> {
        // The header may take a quarter of the archive. Forget streaks until it fits.
        let mut comment = serde_json::to_vec(&self.header)?;
        while comment.len() as u64 > (len_max / 4).clamp(HEADER_LEN_MIN, HEADER_LEN_MAX) {
            self.header.streaks.shrink();
            comment = serde_json::to_vec(&self.header)?;
        }
        let mut bytes = compress(GzBuilder::new().comment(comment), b"")?;

        let mut len = bytes.len() as u64;
        let mut text_len = 0;
        let fitting = self.members.iter().rev().take_while(|(member, its_text_len)| {
            len += member.len() as u64;
            text_len += its_text_len;
            len <= len_max && text_len <= TEXT_LEN_MAX.max(len_max)
        });
        let dropped = self.members.len() - fitting.count();

        self.members.iter().skip(dropped).for_each(|(member, _)| bytes.extend_from_slice(member));
        Ok(bytes)
    }
}

fn compress(builder: GzBuilder, text: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = builder.write(Vec::new(), Compression::default());
    encoder.write_all(text)?;
    encoder.finish()
}

/// A missing file reads as an empty one.
fn read_start(path: &Path, len_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if len_of(path)? > 0 {
        File::open(path)?.take(len_max).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

fn warn(archive: &Path, error: io::Error) {
    let file = archive.display().to_string();
    crate::host::logging::defer(move || {
        tracing::warn!(
            target: "hustings::journal", %file, %error,
            "the journal's archive has lost older lines: check the file's permissions and its disk"
        );
    });
}
