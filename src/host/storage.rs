//! The [`Storage`] trait for the hard state (term, vote and membership record), and [`recover`],
//! which loads it at a start and raises its incarnation, the number of starts on this disk.
//!
//! A storage serves every group of a process. It is called from one writer thread, off the election
//! loop, and may block.

use std::path::PathBuf;

use crate::host::clock::Clock;
use crate::raft::codes::codes;
use crate::raft::config::Config;
use crate::raft::record::HardState;
use crate::raft::types::{DiskId, GroupId, Incarnation};

pub mod contract;
pub(crate) mod file;
pub(crate) mod memory;

pub use file::FileStorage;

/// The error of a storage that keeps the default of [`Storage::start_over`].
pub(crate) const CANNOT_START_OVER: &str =
    "this storage cannot recover from a failed write: restart the node";

/// Up to this many groups have a file each and start over separately. More share a file, and
/// therefore its syncs and failures.
pub(crate) const SEPARATE_GROUPS_MAX: usize = 8;

/// A store for the hard state (term, vote and membership record) of each election group.
///
/// **Contract** (checked by [`contract`]): once `save` returns `Ok`, a later `load` returns exactly
/// the saved states, even after a crash. If `save` fails, the disk may hold the old state or the
/// new one, but never a mixture. The library then calls only `start_over`, which rewrites the
/// storage, until that succeeds.
pub trait Storage: Send + 'static {
    /// Loads the state of a group; `None` if none was ever saved.
    ///
    /// # Errors
    /// [`StorageError`]; nothing was changed.
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError>;

    /// Saves each group's state, and returns only once all of them are durable.
    ///
    /// # Errors
    /// [`StorageError`]; the content of the disk is unknown, and the node must not rely on it.
    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError>;

    /// Performs work that `save` deferred, such as writing a second copy. Called once a save is
    /// acknowledged and no other write is pending, and after every 16th `save` at the latest.
    ///
    /// # Errors
    /// [`StorageError`]; the saved state is durable all the same.
    fn settle(&mut self) -> Result<(), StorageError> {
        Ok(())
    }

    /// Checks that a restart would still find the saved state, and that a `save` would succeed.
    /// Called every ten seconds while nothing is written. A call of this or of `settle` that takes
    /// longer than ten seconds raises `storage_failed` until it returns.
    /// The default checks nothing.
    ///
    /// # Errors
    /// [`StorageError`]; as after a failed `save`, the node must stop relying on it.
    fn verify(&mut self) -> Result<(), StorageError> {
        Ok(())
    }

    /// Recovers from a failed `save`, `settle` or `verify` by rewriting the storage.
    ///
    /// Must durably replace the states of the groups in `states`, without relying on anything that
    /// the failure touched. **It must keep the states of all other groups:** `states` may name only
    /// one, and a member that forgets a vote can vote twice in a term.
    ///
    /// If it fails, it is called again after a while. After `Ok`, the storage is as good as one that
    /// never failed.
    ///
    /// # Errors
    /// [`StorageError`]; the content of the disk is still unknown. A storage that cannot start over
    /// keeps the default, which always fails: its node takes part again after a restart.
    fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        let _ = states;
        Err(StorageError::Other(CANNOT_START_OVER.to_owned()))
    }

    /// Loads the text that [`Storage::save_addresses`] saved last; `None` if there is none.
    ///
    /// # Errors
    /// [`StorageError`]; the member does not start.
    fn load_addresses(&mut self) -> Result<Option<String>, StorageError> {
        Ok(None)
    }

    /// Durably replaces the stored addresses of added and moved members, a few kilobytes of text.
    ///
    /// With the default implementation, a restarted member learns them again from its peers. Its
    /// configured peer list must then be up to date if all members restart.
    ///
    /// # Errors
    /// [`StorageError`]; it is logged, and tried again. The member goes on voting.
    fn save_addresses(&mut self, text: &str) -> Result<(), StorageError> {
        let _ = text;
        Err(StorageError::Other("this storage does not implement save_addresses".to_owned()))
    }

    /// Whether an operator has told this member to run no work: the last [`Storage::save_drained`].
    ///
    /// # Errors
    /// [`StorageError`]; the member does not start.
    fn load_drained(&mut self) -> Result<bool, StorageError> {
        Ok(false)
    }

    /// Durably records whether an operator has drained the member. Returns whether that was stored.
    /// The default returns `false`: a drain then ends at the next restart, and the reply to the
    /// operator says so.
    ///
    /// # Errors
    /// [`StorageError`]; the drain or undrain is refused. The member goes on voting.
    fn save_drained(&mut self, drained: bool) -> Result<bool, StorageError> {
        let _ = drained;
        Ok(false)
    }

    /// Whether the storage loses its content at a restart.
    fn is_volatile(&self) -> bool {
        false
    }
}

/// Loads the hard state of `config.group` for a starting node, or creates one with a new disk id.
/// Raises the state's incarnation, saves it and returns it.
///
/// # Errors
/// [`StorageError`]; the incarnation may have been raised.
pub fn recover(storage: &mut dyn Storage, config: &Config) -> Result<HardState, StorageError> {
    let mut states = recover_all(storage, std::slice::from_ref(config), &Clock::default())?;
    Ok(states.swap_remove(0))
}

/// [`recover`] for every group, in one save. `clock` supplies the time and the random disk ids.
pub(crate) fn recover_all(
    storage: &mut dyn Storage,
    configs: &[Config],
    clock: &Clock,
) -> Result<Vec<HardState>, StorageError> {
    let mut states = Vec::with_capacity(configs.len());
    for config in configs {
        states.push((config.group.clone(), next_incarnation(storage, config, clock)?));
    }
    storage.save(&states)?;
    Ok(states.into_iter().map(|(_, state)| state).collect())
}

fn next_incarnation(
    storage: &mut dyn Storage,
    config: &Config,
    clock: &Clock,
) -> Result<HardState, StorageError> {
    let promise_max = config.timing.promise_max;
    let loaded = storage.load(&config.group)?;
    let mut state = match loaded {
        Some(state) => state,
        None if storage.is_volatile() => HardState::new(DiskId::NONE, promise_max),
        None => HardState::new(new_disk(clock), promise_max),
    };
    state.incarnation = if storage.is_volatile() {
        volatile_incarnation(clock)
    } else {
        Incarnation(state.incarnation.0.saturating_add(1))
    };
    Ok(state)
}

fn new_disk(clock: &Clock) -> DiskId {
    let halves = (u128::from(clock.random()), u128::from(clock.random()));
    DiskId((halves.0 << 64 | halves.1).max(1))
}

/// Returns the wall clock in nanoseconds, because a volatile store cannot count its starts. It
/// rises between starts unless the clock is set back, a limit that `VolatileStorage` documents.
fn volatile_incarnation(clock: &Clock) -> Incarnation {
    Incarnation(crate::raft::types::nanos(clock.since_epoch()).max(1))
}

fn lock_holder_advice(by_this_process: bool) -> &'static str {
    match by_this_process {
        true => {
            "another member in this process: await its shutdown(), or give this one a directory of its own"
        }
        false => "another process: stop that one, or give this node a directory of its own",
    }
}

/// A storage failure. Every variant that concerns a file names it, with advice.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StorageError {
    /// An I/O operation failed. After a failed write, the state on disk is the old or the new one.
    #[error("cannot {action} {}: {source}; {advice}", path.display())]
    Io {
        /// The call that failed: `open`, `write`, `sync`.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: std::io::Error,
        /// The suggested remedy.
        advice: &'static str,
    },
    /// Another process holds the file, or this one does. Nothing was changed.
    #[error("{} is in use by {}", path.display(), lock_holder_advice(*by_this_process))]
    Locked {
        /// The file.
        path: PathBuf,
        /// Whether this process holds the lock.
        by_this_process: bool,
    },
    /// The file belongs to another cluster, node or group. Nothing was changed.
    #[error("{} belongs to {found}, not to {wanted}: a cluster or member cannot be renamed. Restore the name, or give a new member its own directory", path.display())]
    WrongOwner {
        /// The file.
        path: PathBuf,
        /// The actual owner: `cluster/group/node`.
        found: String,
        /// The expected owner.
        wanted: String,
    },
    /// The file is of a version that this release does not know. Nothing was changed.
    #[error("{} has version {found}, this release reads up to {known}: start the newer release, or restore the file it replaced", path.display())]
    UnknownVersion {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u16,
        /// The newest version that is understood.
        known: u16,
    },
    /// Both slots (copies of the state) in the file are unreadable. Nothing was changed, and no
    /// vote may be given: the node must not start.
    #[error("both slots of {} are unreadable ({first}; {second}): the vote it held is lost. Move the file away to rejoin as a member that lost its disk", path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// Why the first slot is unreadable.
        first: String,
        /// Why the second slot is unreadable.
        second: String,
    },
    /// The directory, its lock or the file was deleted, renamed or replaced while the node was
    /// running. A restart would not find the state, and anything saved since is lost.
    #[error("{} was deleted, renamed or replaced while this node was running: keep the data directory out of temporary storage and cleanup jobs", path.display())]
    Lost {
        /// The missing path.
        path: PathBuf,
    },
    /// The file now holds this node's state with a different disk id, because another process was
    /// started there meanwhile. Nothing was changed.
    #[error("{} was replaced by the state of another disk: restart this node to use that state, or move it away", path.display())]
    Replaced {
        /// The file.
        path: PathBuf,
    },
    /// The state is larger than a slot, its fixed space in the file. Nothing was changed.
    #[error("a state of {size} bytes is larger than the {max} that {} holds", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// The state's size, in bytes.
        size: usize,
        /// The largest size, in bytes.
        max: usize,
    },
    /// An earlier write failed, so the disk's content is unknown. The operation was not attempted:
    /// only `Storage::start_over` clears this error.
    #[error("{} is out of use after a failed write ({cause})", path.display())]
    Poisoned {
        /// The file.
        path: PathBuf,
        /// The failure: the call, and the system's error.
        cause: String,
    },
    /// Any other failure, such as that of a custom storage or a refused recovery.
    #[error("{0}")]
    Other(String),
}

codes! {
    impl StorageError {
        Io => "io",
        Locked => "locked",
        WrongOwner => "wrong_owner",
        UnknownVersion => "unknown_version",
        Corrupt => "corrupt",
        Lost => "lost",
        Replaced => "replaced",
        TooLarge => "too_large",
        Poisoned => "poisoned",
        Other => "other",
    }
}
