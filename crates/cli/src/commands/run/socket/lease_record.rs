//! Stores the longest lease that a socket's client was granted, since clients outlive a killed member.
//!
//! The number is in milliseconds, and is erased at a clean exit. A member that finds one waits that
//! long before it grants a lease. There are two copies, because either directory may be replaced at
//! a restart: one in the socket's lock file, and one in the data directory.
//!
//! A client leads until its lease expires, so without the wait two clients could lead at once.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use rustix::fs::OFlags;
use tracing::warn;

use super::PRIVATE_MODE;
use crate::commands::run::deadline::Timestamp;

const LOG_TARGET: &str = "hustings::run::socket::lease_record";

const DATA_FILE: &str = "client-lease.ms";
/// The largest valid value. `tolerate_pauses` is at most five minutes.
const LEASE_MAX: Duration = Duration::from_hours(1);
/// A stored lease is rounded up to a multiple of this, so a slightly longer one needs no write.
const ROUNDING_MS: u64 = 50;

#[derive(Debug)]
pub(super) struct LeaseRecord {
    lock_file: File,
    data_file: Option<File>,
    longest: Duration,
    /// The time by which all leases of the previous process have ended.
    free_at: Timestamp,
}

impl LeaseRecord {
    pub(super) fn new(lock_file: File, path: &Path) -> io::Result<LeaseRecord> {
        let longest = read(&lock_file, path)?;
        let free_at = Timestamp::now().after(longest);
        Ok(LeaseRecord { lock_file, data_file: None, longest, free_at })
    }

    /// Adds the second copy. Call it once the elector has locked the directory.
    pub(super) fn open_copy(&mut self, data: &Path) -> Result<(), String> {
        let path = data.join(DATA_FILE);
        let unreadable = |error| {
            format!("cannot read {path:?}: {error}. Stop the socket's clients, and delete the file")
        };

        match open(&path) {
            Ok(file) => {
                self.wait_for(read(&file, &path).map_err(unreadable)?);
                self.data_file = Some(file);
            }
            Err(error) if path.exists() => return Err(unreadable(error)),
            Err(error) => warn!(
                target: LOG_TARGET,
                "cannot create {path:?}: {error}. Keep the socket's directory across restarts, or \
                 two clients may lead after a crash"
            ),
        }
        Ok(())
    }

    /// Allows for a lease of this length that the previous process may have granted.
    pub(super) fn wait_for(&mut self, lease: Duration) {
        self.longest = self.longest.max(lease);
        self.free_at = self.free_at.max(Timestamp::now().after(lease));
    }

    pub(super) fn free_at(&self) -> Timestamp {
        self.free_at
    }

    /// Writes both copies now, so that a grant needs no free space, and seldom waits for a disk.
    pub(super) fn allocate(&mut self, usual_lease: Duration) -> io::Result<()> {
        self.longest = self.longest.max(usual_lease);
        self.write(self.longest)
    }

    pub(super) fn replace_lock_file(&mut self, lock_file: File) -> io::Result<()> {
        self.lock_file = lock_file;
        self.write(self.longest)
    }

    /// Stores `lease` if it is the longest so far; call it before granting. No sync is needed,
    /// because a host crash also ends the clients.
    pub(super) fn record(&mut self, lease: Duration) -> io::Result<()> {
        if lease > self.longest {
            let steps = super::protocol::millis(lease) / ROUNDING_MS + 1;
            let rounded = Duration::from_millis(steps * ROUNDING_MS);
            self.write(rounded)?;
            self.longest = rounded;
        }
        Ok(())
    }

    /// Empties the files. Call it once all leases of this process have ended. Does nothing while a
    /// lease of the previous process may still run.
    pub(super) fn clear(&mut self) {
        if self.free_at.has_passed() {
            for file in self.data_file.iter().chain([&self.lock_file]) {
                // If this fails, the stale value only delays the next start.
                let _ = file.set_len(0);
            }
            self.longest = Duration::ZERO;
        }
    }

    /// One copy is enough, so that one full disk does not stop the work.
    fn write(&self, lease: Duration) -> io::Result<()> {
        let line = format!("{:>10}\n", lease.as_millis());
        let written = self.lock_file.write_all_at(line.as_bytes(), 0);
        match &self.data_file {
            Some(file) => written.or(file.write_all_at(line.as_bytes(), 0)),
            None => written,
        }
    }
}

/// Opens or creates either file.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).create(true).mode(PRIVATE_MODE);
    options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed()).open(path)
}

fn read(file: &File, path: &Path) -> io::Result<Duration> {
    let mut text = String::new();
    file.take(64).read_to_string(&mut text)?;

    // After a host crash, a write that was not synced can read as zero bytes.
    let number = text.trim_matches('\0').trim();
    if number.is_empty() {
        return Ok(Duration::ZERO);
    }
    match number.parse().map(Duration::from_millis) {
        Ok(lease) if lease <= LEASE_MAX => Ok(lease),
        _ => Err(io::Error::other(format!("{path:?} is another program's file"))),
    }
}
