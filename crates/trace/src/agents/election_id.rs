//! Reads and writes election ids as spans have them: `cluster/group/term`, as in `planner/main/7`.

use crate::Name;

/// Returns the `cluster/group`.
pub(super) fn group(election: &str) -> Option<&str> {
    election.rsplit_once('/').map(|(group, _)| group)
}

/// Returns the term as text. An application may have written the id, so it need not be a number.
pub(super) fn term(election: &str) -> &str {
    election.rsplit_once('/').map_or(election, |(_, term)| term)
}

/// Returns the `cluster/group` and the term, if the id is well-formed.
pub(super) fn parse(election: &str) -> Option<(&str, u64)> {
    let (group, term) = election.rsplit_once('/')?;
    Some((group, term.parse().ok()?))
}

pub(super) fn of(group: &str, term: u64) -> Name {
    format!("{group}/{term}").as_str().into()
}
