//! A fenced store: it refuses a write whose fence is below the highest that it has seen.
//!
//! All writes go through one datagram socket, so the kernel orders them, and a frozen writer holds no lock.

use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use super::processes::Process;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Write {
    /// When the writer began it, by [`now`].
    pub(super) at: Duration,
    pub(super) fence: u64,
    pub(super) node: String,
    pub(super) writer: Process,
    pub(super) is_grandchild: bool,
    pub(super) after_sigterm: bool,
    /// Set by the store.
    pub(super) accepted: bool,
}

pub(super) struct Store {
    path: PathBuf,
    writes: Arc<Mutex<Vec<Write>>>,
}

impl Store {
    pub(super) fn start(folder: &Path) -> Store {
        let socket = UnixDatagram::bind(path(folder)).unwrap();
        let writes = Arc::new(Mutex::new(Vec::new()));
        let store = Store { path: path(folder), writes: writes.clone() };

        std::thread::spawn(move || {
            let mut buffer = [0; 1024];
            let mut newest = 0;
            while let length @ 1.. = socket.recv(&mut buffer).unwrap() {
                let mut write: Write = serde_json::from_slice(&buffer[..length]).unwrap();
                write.accepted = write.fence >= newest;
                newest = newest.max(write.fence);
                writes.lock().unwrap_or_else(PoisonError::into_inner).push(write);
            }
        });
        store
    }

    /// Returns the writes in order of arrival. Writers stall while the guard is held.
    pub(super) fn writes(&self) -> MutexGuard<'_, Vec<Write>> {
        self.writes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Store {
    /// An empty datagram ends the thread.
    fn drop(&mut self) {
        let _ = UnixDatagram::unbound().and_then(|socket| socket.send_to(&[], &self.path));
    }
}

pub(super) fn path(folder: &Path) -> PathBuf {
    folder.join("store")
}

/// The monotonic clock, which all processes share.
pub(super) fn now() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().unwrap()
}
