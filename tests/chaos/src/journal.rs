//! Checks the members' journals, as `hustings check` does.

use std::io;
use std::path::{Path, PathBuf};

use hustings_trace::{Outcome, Overall};

use crate::report::TWIN;

const EXTENSION: &str = ".journal";

/// Returns the journal path of the life with this history path.
pub fn of(history: &Path) -> PathBuf {
    let mut path = history.as_os_str().to_owned();
    path.push(EXTENSION);
    path.into()
}

/// Checks the journals in `folder`. Skips twins, which are outside the guarantees (property D4).
///
/// # Errors
/// The folder cannot be read.
pub fn judge(folder: &Path) -> io::Result<Outcome> {
    let mut journals = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.display().to_string();
        if name.ends_with(EXTENSION) && !name.contains(TWIN) {
            journals.push(path);
        }
    }
    journals.sort();
    Ok(Outcome::of_files(journals))
}

/// Whether a rule was broken. Missing evidence is expected, because processes are killed.
pub fn is_violated(outcome: &Outcome) -> bool {
    outcome.overall(false) == Overall::Violated
}
