//! Writes the default event journal of `hustings run`, on the disk that holds the Raft state.
//!
//! Its files never exceed their limit, and leave a reserve free. None stays open
//! between batches, so that [`Space`] can free it at any time. Lines that cannot be written wait in
//! memory, because they are needed to diagnose the full disk.
//!
//! `Space` (`space.rs`) deletes these files when a write of the Raft state finds the disk full.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::sync::Arc;

use super::archive::{self, Archiver};
use super::files::{Shares, len_of};
use super::sink::{Sink, ends_torn};
use super::snapshot::Snapshot;
use super::space::Space;
use super::writer::{BUFFER_KEPT, dropped_line};

/// The bytes that the journal leaves free on the disk: four times what a new Raft state file needs.
const RESERVED_BYTES: u64 = 1024 * 1024;
const RESERVED_INODES: u64 = 8;
/// The journal takes at most `1 / VOLUME_PARTS` of its file system.
const VOLUME_PARTS: u64 = 4;
/// The bytes that may wait in memory, which is about what an idle member writes in three hours.
const UNWRITTEN_MAX: usize = 1024 * 1024;
/// The file that exists while a member holds the directory.
const LOCK: &str = "lock";

pub(super) struct InDataDir {
    space: Arc<Space>,
    bytes_max: u64,
    /// Whole lines, oldest first.
    unwritten: Vec<u8>,
    /// The number of lines discarded before `unwritten`.
    dropped: u64,
    /// The error of the latest write.
    error: Option<String>,
    archiver: Archiver,
}

impl InDataDir {
    pub(super) fn new(space: Arc<Space>, bytes_max: u64) -> InDataDir {
        space.files.restrict();
        InDataDir {
            space,
            bytes_max,
            unwritten: Vec::new(),
            dropped: 0,
            error: None,
            archiver: Archiver::default(),
        }
    }

    /// Appends the waiting lines to the current file, and rotates it whenever it is full.
    fn write_unwritten(&mut self) -> io::Result<()> {
        let space = Arc::clone(&self.space);
        let files = &space.files;
        // Without the lock file, the directory is being deleted or its disk was unmounted.
        if !space.directory.join(LOCK).try_exists()? {
            return Err(io::Error::other("the data directory is gone"));
        }

        while !self.unwritten.is_empty() {
            let volume = Volume::of(&space.directory)?;
            let limit = self.bytes_max.min(volume.size / VOLUME_PARTS);
            let shares = Shares::of(limit).at_most(volume.file_size_max);

            let len = len_of(&files.current)?;
            let mut bytes = self.gap_line();
            // Allow one byte for a newline, in case the file ends in a partly written line.
            let room = shares.plain.saturating_sub(len + bytes.len() as u64 + 1);
            let fitting = whole_lines(&self.unwritten, room);

            if fitting > 0 {
                bytes.extend(&self.unwritten[..fitting]);
                // The files can be this large only if they were written under a higher limit, or
                // by a release that had no archive.
                if files.total_len()? + bytes.len() as u64 + 1 + shares.archive > limit {
                    self.retire_rotated(shares)?;
                }
                self.append(&bytes)?;
                self.unwritten.drain(..fitting);
                self.dropped = 0;
            } else if len > 0 {
                self.retire_rotated(shares)?;
                let _writing = space.lock();
                fs::rename(&files.current, &files.rotated)?;
            } else {
                // This line is longer than a file may be.
                self.discard(1);
            }
        }
        self.unwritten.shrink_to(BUFFER_KEPT);
        Ok(())
    }

    /// Moves the lines of the rotated file into the archive, and deletes that file.
    fn retire_rotated(&mut self, shares: Shares) -> io::Result<()> {
        let space = &self.space;
        self.archiver.retire(&space.files, shares.archive, || {
            // This takes long, so it runs without the lock, which a vote on a full disk needs.
            let rotated = space.open(Snapshot::of_rotated)?;
            let bytes = archive::build(&space.files, rotated, shares.archive)?;

            let _writing = space.lock();
            Volume::of(&space.directory)?.check_room(bytes.len(), true)?;
            archive::store(&space.files, &bytes)
        })
    }

    /// Writes all of the lines or none.
    fn append(&self, lines: &[u8]) -> io::Result<()> {
        let _writing = self.space.lock();
        let current = &self.space.files.current;
        let len = len_of(current)?;
        Volume::of(&self.space.directory)?.check_room(lines.len() + 1, len == 0)?;

        let mut file = crate::host::private_files::options()
            .read(true)
            .append(true)
            .create(true)
            .open(current)?;
        let line_end: &[u8] = if ends_torn(&mut file)? { b"\n" } else { b"" };
        file.write_all(line_end).and_then(|()| file.write_all(lines)).inspect_err(|_| {
            let _ = file.set_len(len);
        })
    }

    /// Returns the line that says how many lines were discarded, or nothing if none were.
    fn gap_line(&self) -> Vec<u8> {
        if self.dropped > 0 { dropped_line(self.dropped) } else { Vec::new() }
    }

    /// Discards the oldest lines, at least `len` bytes of them.
    fn discard(&mut self, len: usize) {
        let mut end = 0;
        for line in self.unwritten.split_inclusive(|byte| *byte == b'\n') {
            if end >= len {
                break;
            }
            end += line.len();
            self.dropped += 1;
        }
        self.unwritten.drain(..end);
    }

    /// Logs only when writing begins to fail, or works again.
    fn log_change(&mut self, error: Option<io::Error>) {
        let before = std::mem::replace(&mut self.error, error.as_ref().map(ToString::to_string));
        if before.is_some() == error.is_some() {
            return;
        }
        let file = self.space.files.current.display().to_string();
        crate::host::logging::defer(move || match error {
            Some(error) => tracing::warn!(
                target: "hustings::journal", %file, %error,
                "the journal cannot be written: its newest lines stay in memory, where `hustings why HOST:PORT` reads them"
            ),
            None => {
                tracing::info!(target: "hustings::journal", %file, "the journal is written again");
            }
        });
    }
}

/// Accepts only whole lines. Never fails: lines that cannot be written stay in memory.
impl Write for InDataDir {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        self.unwritten.extend_from_slice(lines);
        let written = self.write_unwritten();
        if self.unwritten.len() > UNWRITTEN_MAX {
            self.discard(self.unwritten.len() - UNWRITTEN_MAX);
            self.unwritten.shrink_to(UNWRITTEN_MAX + BUFFER_KEPT);
        }
        self.log_change(written.err());
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Sink for InDataDir {
    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn held_back_for(&self) -> Option<String> {
        self.error.clone()
    }

    fn snapshot(&mut self) -> io::Result<Snapshot> {
        let mut snapshot = self.space.open(Snapshot::of_journal)?;
        snapshot.unwritten = [&self.gap_line()[..], &self.unwritten].concat();
        Ok(snapshot)
    }
}

/// The length of as many leading lines as fit in `room` bytes.
fn whole_lines(lines: &[u8], room: u64) -> usize {
    let room = usize::try_from(room).unwrap_or(usize::MAX).min(lines.len());
    lines[..room].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1)
}

/// The limits of a file system. `u64::MAX` stands for one that it does not have or report.
struct Volume {
    size: u64,
    free_bytes: u64,
    free_inodes: u64,
    /// A write beyond `ulimit -f` would kill the process.
    file_size_max: u64,
}

impl Volume {
    fn check_room(&self, added: usize, is_new_file: bool) -> io::Result<()> {
        if self.free_bytes < RESERVED_BYTES + added as u64
            || (is_new_file && self.free_inodes <= RESERVED_INODES)
        {
            return Err(io::Error::new(ErrorKind::StorageFull, "the disk is almost full"));
        }
        Ok(())
    }

    #[cfg(unix)]
    fn of(directory: &Path) -> io::Result<Volume> {
        use rustix::process::{Resource, getrlimit};

        let found = rustix::fs::statvfs(directory)?;
        let bytes = |blocks: u64| match found.f_blocks {
            0 => u64::MAX,
            _ => blocks.saturating_mul(found.f_frsize),
        };
        Ok(Volume {
            size: bytes(found.f_blocks),
            free_bytes: bytes(found.f_bavail),
            free_inodes: if found.f_files == 0 { u64::MAX } else { found.f_ffree },
            file_size_max: getrlimit(Resource::Fsize).current.unwrap_or(u64::MAX),
        })
    }

    #[cfg(not(unix))]
    fn of(_: &Path) -> io::Result<Volume> {
        let none = u64::MAX;
        Ok(Volume { size: none, free_bytes: none, free_inodes: none, file_size_max: none })
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use tempfile::TempDir;

    use super::*;

    fn journal(bytes_max: u64) -> (TempDir, InDataDir) {
        let directory = TempDir::new().expect("a directory");
        fs::write(directory.path().join(LOCK), "").expect("a file");
        let journal = InDataDir::new(Space::new(directory.path()), bytes_max);
        (directory, journal)
    }

    /// Lines of 100 bytes.
    fn lines(numbers: Range<usize>) -> String {
        numbers.map(|number| format!("{{\"v\":2,\"n\":\"{number:085}\"}}\n")).collect()
    }

    fn write(journal: &mut InDataDir, lines: &str) {
        journal.write_all(lines.as_bytes()).expect("it never fails");
    }

    fn text(snapshot: io::Result<Snapshot>) -> String {
        let mut bytes = Vec::new();
        let read = snapshot.expect("a snapshot").read(|chunk| bytes.write_all(&chunk));
        read.expect("it is readable");
        String::from_utf8(bytes).expect("text")
    }

    fn on_disk(journal: &InDataDir) -> String {
        let files = [&journal.space.files.rotated, &journal.space.files.current];
        files.map(|file| fs::read_to_string(file).unwrap_or_default()).concat()
    }

    #[test]
    fn both_files_stay_within_the_limit_and_end_with_the_newest_lines() {
        let (_directory, mut journal) = journal(10_000);
        fs::write(&journal.space.files.current, lines(0..500)).expect("a file of a higher limit");
        let mut next = 500;
        for count in [1, 1, 47, 3, 49, 50, 1000, 1, 20, 20, 20] {
            write(&mut journal, &lines(next..next + count));
            next += count;
            let kept = on_disk(&journal);
            assert!(kept.len() <= 10_000 && (next < 560 || kept.len() > 4_800), "{}", kept.len());
            assert_eq!(kept, lines(next - kept.len() / 100..next));
        }
    }

    #[test]
    fn a_line_that_no_file_can_hold_is_counted() {
        let (_directory, mut journal) = journal(4096);
        write(&mut journal, &format!("{}\n{}", "x".repeat(3000), lines(0..1)));
        assert_eq!(on_disk(&journal), format!("{{\"v\":2,\"dropped\":1}}\n{}", lines(0..1)));
    }

    #[test]
    fn a_snapshot_survives_rotations_and_leaves_out_what_is_not_a_journal_line() {
        let (_directory, mut journal) = journal(10_000);
        let long = format!("{{\"v\":{}{}", "9".repeat(128 * 1024 - 5), lines(99..100));
        let rotated = format!("{}a log line\n{long}{}{{\"v\":2,", lines(0..1), lines(1..2));
        fs::write(&journal.space.files.rotated, rotated).expect("a file");
        fs::write(&journal.space.files.current, lines(2..5)).expect("a file");
        let snapshot = journal.snapshot();
        write(&mut journal, &lines(5..300));
        assert_eq!(text(snapshot), lines(0..5));
    }

    #[test]
    fn a_file_that_shrinks_fails_the_download() {
        let (_directory, mut journal) = journal(10_000);
        write(&mut journal, &lines(0..5));
        let snapshot = journal.snapshot().expect("a snapshot");
        fs::write(&journal.space.files.current, lines(0..1)).expect("a file");
        snapshot.read(|_| Ok(())).expect_err("four lines are missing");
    }

    #[test]
    fn a_torn_line_is_terminated_before_the_next() {
        let (_directory, mut journal) = journal(10_000);
        fs::write(&journal.space.files.current, "{\"v\":2,").expect("a file");
        write(&mut journal, &lines(0..1));
        assert_eq!(on_disk(&journal), format!("{{\"v\":2,\n{}", lines(0..1)));
    }

    #[test]
    fn without_its_directory_the_newest_lines_wait_in_memory() {
        let (directory, mut journal) = journal(16 << 20);
        fs::remove_file(directory.path().join(LOCK)).expect("it exists");
        write(&mut journal, &lines(0..6_000));
        write(&mut journal, &lines(6_000..12_000));
        assert_eq!(directory.path().read_dir().expect("a directory").count(), 0);
        let lost = 12_000 - UNWRITTEN_MAX / 100;
        let kept = format!("{{\"v\":2,\"dropped\":{lost}}}\n{}", lines(lost..12_000));
        assert!(text(journal.snapshot()) == kept);

        fs::write(directory.path().join(LOCK), "").expect("a file");
        write(&mut journal, &lines(12_000..12_001));
        let all = kept + &lines(12_000..12_001);
        assert!(on_disk(&journal) == all && text(journal.snapshot()) == all);
    }
}
