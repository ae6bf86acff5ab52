//! Finds the clusters that a newer one of the same name has replaced, after a recovery or a new
//! bootstrap. Two clusters that run side by side replace nothing.

use super::history::History;
use crate::Name;
use crate::moment::Moment;

/// Marks each replaced history, and moves it behind the others.
pub(super) fn mark(histories: &mut [History]) {
    for at in 0..histories.len() {
        let former = &histories[at];
        let takeovers = histories.iter().filter_map(|newer| takeover(former, newer));
        histories[at].replaced_at = takeovers.min();

        let newer = &histories[at];
        histories[at].is_replacement = histories.iter().any(|it| takeover(it, newer).is_some());
    }
    histories.sort_by_key(|history| history.replaced_at.is_some());
}

/// Returns when `newer` got its first leader, if it has replaced `former`.
fn takeover(former: &History, newer: &History) -> Option<Moment> {
    if !are_bootstraps_of_one_group(former, newer) {
        return None;
    }

    // A member that was left behind may run on for a while, after another has moved.
    let began = newer.eras().first()?.since;
    let ended = former.span().1;
    let has_moved = |node| {
        let ends = former.members.processes(node).last().zip(newer.members.processes(node).first());
        ends.is_some_and(|(before, after)| before.last <= after.first)
    };
    let is_silent =
        former.members.interval().is_some_and(|it| newer.span().1.since(ended) > 3 * it);
    (ended < began || (is_silent && former.members.nodes().any(has_moved))).then_some(began)
}

/// Whether these are two different bootstraps of one group. A group in another deployment
/// environment, such as staging, only shares the name.
fn are_bootstraps_of_one_group(one: &History, other: &History) -> bool {
    one.cluster == other.cluster
        && one.group != other.group
        && one.plain_group() == other.plain_group()
        && environment(one) == environment(other)
}

fn environment(history: &History) -> Option<&Name> {
    history.founding()?.environment.as_ref()
}
