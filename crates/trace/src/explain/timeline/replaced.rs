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

    let began = newer.eras().first()?.since;
    let ended = former.span().1;
    if ended < began {
        return Some(began);
    }

    // The two overlap, but a member that was left behind may run on for a while. It is a takeover
    // if `former` has fallen silent since, and one of its members has moved to `newer`.
    let silence = newer.span().1.since(ended);
    let is_silent = former.members.interval().is_some_and(|interval| silence > 3 * interval);
    let has_lost_member = former.members.nodes().any(|node| has_moved(node, former, newer));
    (is_silent && has_lost_member).then_some(began)
}

/// Whether the last process of `node` in `former` had ended before its first in `newer` began.
fn has_moved(node: &Name, former: &History, newer: &History) -> bool {
    let Some(before) = former.members.processes(node).last() else { return false };
    let Some(after) = newer.members.processes(node).first() else { return false };
    before.last <= after.first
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
