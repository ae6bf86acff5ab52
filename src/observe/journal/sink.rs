//! Destinations of journal lines: a rotating file, or any writer. A *torn* line lacks its newline.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;

use super::archive::{self, Archiver};
use super::files::{Files, Shares};
use super::snapshot::{Snapshot, not_a_file};
use crate::host::storage::file::resolves_to;

pub(super) trait Sink: Write + Send + 'static {
    fn sync(&mut self) -> io::Result<()>;

    /// Opens a new file if the current one is full, empty or no longer at its path. Returns `Some`
    /// if it did, with whether the new file's last line is torn.
    fn reopen_if_needed(&mut self) -> io::Result<Option<bool>> {
        Ok(None)
    }

    /// Returns the error for which accepted lines wait in memory.
    fn held_back_for(&self) -> Option<String> {
        None
    }

    /// Returns everything written so far.
    fn snapshot(&mut self) -> io::Result<Snapshot> {
        Err(not_a_file())
    }
}

/// A journal file that is rotated when full, and reopened when renamed or deleted.
pub(super) struct RotatingFile {
    files: Files,
    file: File,
    /// The journal's size limit, divided among its files: `plain` for each uncompressed one.
    shares: Shares,
    archiver: Archiver,
}

impl RotatingFile {
    /// Opens the file for appending. Also returns whether its last line is torn.
    pub(super) fn open(path: &Path, bytes_max: u64) -> io::Result<(RotatingFile, bool)> {
        // The process may change its working directory before the file is opened again.
        let files = Files::new(std::path::absolute(path)?);
        files.restrict();
        let (file, torn) = open_to_append(&files.current)?;
        let shares = Shares::of(bytes_max);
        Ok((RotatingFile { files, file, shares, archiver: Archiver::default() }, torn))
    }

    /// Archives the previous rotated file, and makes the current file the rotated one.
    fn rotate(&mut self) -> io::Result<()> {
        let RotatingFile { files, shares, archiver, .. } = self;
        archiver.retire(files, shares.archive, || {
            let bytes = archive::build(files, Snapshot::of_rotated(files)?, shares.archive)?;
            archive::store(files, &bytes)
        })?;
        std::fs::rename(&files.current, &files.rotated)
    }
}

fn open_to_append(path: &Path) -> io::Result<(File, bool)> {
    let mut file =
        crate::host::private_files::options().read(true).append(true).create(true).open(path)?;
    let torn = ends_torn(&mut file)?;
    Ok((file, torn))
}

impl Write for RotatingFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Sink for RotatingFile {
    fn snapshot(&mut self) -> io::Result<Snapshot> {
        Snapshot::of_journal(&self.files)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn reopen_if_needed(&mut self) -> io::Result<Option<bool>> {
        // Whether the path still leads to the open file. An empty file is reopened too: it may have
        // been truncated, and `Some` tells the writer that the earlier lines are gone.
        if resolves_to(&self.files.current, &self.file)? {
            let len = self.file.metadata()?.len();
            if len > 0 && len < self.shares.plain {
                return Ok(None);
            }
            if len > 0 {
                self.rotate()?;
            }
        }
        let (reopened, torn) = open_to_append(&self.files.current)?;
        // A later flush must cover the lines in the old file, too.
        std::mem::replace(&mut self.file, reopened).sync_data()?;
        Ok(Some(torn))
    }
}

pub(super) struct WriterSink<W>(pub(super) W);

impl<W: Write> Write for WriterSink<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl<W: Write + Send + 'static> Sink for WriterSink<W> {
    fn sync(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Whether the last line lacks its newline. Leaves the position at the end.
pub(super) fn ends_torn(file: &mut File) -> io::Result<bool> {
    if file.seek(SeekFrom::End(0))? == 0 {
        return Ok(false);
    }
    file.seek(SeekFrom::End(-1))?;
    let mut last = [0];
    file.read_exact(&mut last)?;
    Ok(last != *b"\n")
}
