//! Destinations of journal lines: a rotating file, or any writer. A *torn* line lacks its newline.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use super::snapshot::{Snapshot, not_a_file};
use crate::storage::file::resolves_to;

pub(super) trait Sink: Write + Send + 'static {
    fn sync(&mut self) -> io::Result<()>;

    /// Opens a new file if the current one is full, empty or no longer at its path. Returns `Some`
    /// if it did, with whether the new file's last line is torn.
    fn reopen_if_needed(&mut self) -> io::Result<Option<bool>> {
        Ok(None)
    }

    /// Returns everything written so far.
    fn snapshot(&mut self) -> io::Result<Snapshot> {
        Err(not_a_file())
    }
}

/// A journal file that is rotated when full, and reopened when renamed or deleted.
pub(super) struct RotatingFile {
    path: PathBuf,
    file: File,
    /// The length in bytes at which the file is rotated.
    len_max: u64,
}

impl RotatingFile {
    /// Opens the file for appending. Also returns whether its last line is torn.
    pub(super) fn open(path: &Path, len_max: u64) -> io::Result<(RotatingFile, bool)> {
        // The process may change its working directory before the file is opened again.
        let path = std::path::absolute(path)?;
        let mut file = OpenOptions::new().read(true).append(true).create(true).open(&path)?;
        let torn = ends_torn(&mut file)?;
        Ok((RotatingFile { path, file, len_max }, torn))
    }

    fn rotated_path(&self) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(".1");
        PathBuf::from(name)
    }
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
        Snapshot::of_files([&self.rotated_path(), &self.path])
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn reopen_if_needed(&mut self) -> io::Result<Option<bool>> {
        if resolves_to(&self.path, &self.file)? {
            let len = self.file.metadata()?.len();
            if len > 0 && len < self.len_max {
                return Ok(None);
            }
            if len > 0 {
                std::fs::rename(&self.path, self.rotated_path())?;
            }
        }
        let (reopened, torn) = RotatingFile::open(&self.path, self.len_max)?;
        // A later flush must cover the lines in the old file, too.
        std::mem::replace(self, reopened).sync()?;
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
