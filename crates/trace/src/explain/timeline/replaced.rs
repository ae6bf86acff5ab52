//! Finds the clusters that a newer one of the same name has replaced, after a recovery or a new
//! bootstrap. Two clusters that run side by side replace nothing.

use super::history::History;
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
    if former.group == newer.group || former.cluster != newer.cluster {
        return None;
    }
    let (name, environment) = split_name(&newer.group);
    if split_name(&former.group) != (name, environment) {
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

/// Splits `main (founding HASH, staging)`, which `processes.rs` has made, into `main` and the
/// deployment environment.
fn split_name(group: &str) -> (&str, Option<&str>) {
    let (name, founding) = crate::split_founding(group);
    (name, founding.and_then(|it| it.split_once(", ")).map(|(_, environment)| environment))
}
