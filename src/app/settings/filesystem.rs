//! Checks the data directory and the journal's path. Nothing is written.

use std::path::Path;

use super::check::{Member, example};
use super::{Settings, SettingsError};
use crate::host::storage::file::recovery;
use crate::host::storage::file::slot::Slot;

impl Settings {
    /// Checks that the data directory can be written or created, and belongs to this member.
    pub(super) fn check_data(&self, member: &Member) -> Result<(), SettingsError> {
        let Some(data) = &self.data else { return Ok(()) };
        let invalid = |problem| self.error("data", problem).suggest(example("data"));
        if data.as_os_str().is_empty() {
            return Err(invalid("the path is empty".to_owned()));
        }
        let existing = data.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
        check_directory(existing).map_err(invalid)?;

        let Some(Slot { owner, state, .. }) = self.stored() else { return Ok(()) };
        for (key, given, stored) in [
            ("cluster", &member.cluster, owner.cluster.as_str()),
            ("id", &member.id, owner.node.as_str()),
        ] {
            if given != stored {
                let problem = format!(
                    "{given} differs from {stored}, which is stored in {}; see {}",
                    data.display(),
                    self.cite("data")
                );
                let remedy =
                    "It cannot be renamed. Use an empty directory for a new member, or set";
                return Err(self.error(key, problem).advise(remedy, key, stored));
            }
        }

        // Without a port, this member could not reach the others of its stored cluster.
        let members = state.record.map_or(0, |record| record.members.len());
        if self.single && self.listen.is_none() && members > 1 {
            let problem = format!("{} holds a cluster of {members} members", self.cite("data"));
            let remedy = "Use an empty directory, or replace single with";
            return Err(self.error("single", problem).advise(remedy, "peers", example("peers")));
        }
        Ok(())
    }

    /// Whether the stored cluster has one member, although more are listed.
    pub(super) fn has_outgrown_single(&self) -> bool {
        let lists_others = self.peers.iter().any(|(peer, _)| Some(peer) != self.id.as_ref());
        let record = self.stored().and_then(|slot| slot.state.record);
        lists_others && record.is_some_and(|record| record.members.len() == 1)
    }

    /// Reads the first state in the data directory. The elector's start reports read errors.
    fn stored(&self) -> Option<Slot> {
        recovery::read(self.data.as_ref()?).ok()?.states.into_iter().next()
    }

    /// Checks that the journal file can be written or created.
    pub(super) fn check_journal(&self) -> Result<(), SettingsError> {
        let Some(file) = &self.journal else { return Ok(()) };
        let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));

        // The start creates the data directory and its parents before it opens the journal.
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_default();
        let will_be_created = |path: &Path| {
            !path.exists()
                && self.data.as_ref().is_some_and(|data| absolute(data).starts_with(absolute(path)))
        };
        let checked = match file {
            _ if file.as_os_str().is_empty() => Err("the path is empty".to_owned()),
            _ if file.is_dir() || will_be_created(file) => Err(format!("{file:?} is a directory")),
            _ if file.exists() => check_writable(file),
            _ if will_be_created(parent) => Ok(()),
            _ => check_directory(parent),
        };
        checked.map_err(|problem| self.error("journal", problem).suggest(example("journal")))
    }
}

fn check_directory(path: &Path) -> Result<(), String> {
    match path.metadata() {
        Ok(found) if found.is_dir() => check_writable(path),
        Ok(_) => Err(format!("{path:?} is not a directory")),
        Err(error) => Err(format!("cannot use the directory {path:?}: {error}")),
    }
}

#[cfg(unix)]
fn check_writable(path: &Path) -> Result<(), String> {
    use rustix::fs::{Access, AtFlags, CWD, accessat};
    use rustix::io::Errno;

    match accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) {
        Err(error @ (Errno::ACCESS | Errno::ROFS)) => Err(format!(
            "cannot write to {path:?}: {error}. Make it writable for this user, or choose another path"
        )),
        _ => Ok(()),
    }
}

#[cfg(not(unix))]
fn check_writable(_: &Path) -> Result<(), String> {
    Ok(())
}
