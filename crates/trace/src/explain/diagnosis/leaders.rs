//! Finds something that shuts down each leader in turn, such as a liveness probe.

use std::collections::BTreeSet;

use super::cause::Cause;
use super::episode::Episode;
use super::fault::Remedy;
use super::ranking::{JUST_NOW, NEAR};
use super::verdict::Verdict;
use crate::explain::timeline::{CLOCK_ERROR, Era, History};

/// Fewer shutdowns of leaders in a row may be an operator's.
const RESTARTS_MIN: usize = 3;
/// The search ends after this many.
const RESTARTS_MAX: usize = 100;

impl Verdict {
    pub(crate) fn look_at_leaders(&mut self, history: &History, episode: &Episode<'_>) {
        let fault = &mut self.causes[0];
        if fault.cause == Cause::Planned
            && let Some(count) = restarted_leaders(history, episode)
        {
            fault.remedy = Remedy::FindRestarter(count);
        }
    }
}

/// Counts the leaders in a row, up to `episode`, that were shut down while no follower was. A
/// deploy may follow the leader too, but stops each member once.
fn restarted_leaders(history: &History, episode: &Episode<'_>) -> Option<usize> {
    let mut nodes = Vec::new();
    let mut processes = BTreeSet::new();
    let end = episode.until.after(CLOCK_ERROR);
    let newest_first = history.eras_until(episode.until).iter().rev();
    let ended = newest_first.skip_while(|era| era.until.is_none_or(|at| at > end));

    for era in ended.take(RESTARTS_MAX) {
        let process = history.members.process(&era.leader, era.since);
        let has_stopped =
            process.is_some_and(|it| it.is_stopped && it.last.since(era.led_until()) <= NEAR);
        if !has_stopped || era.led_until().since(era.since) > JUST_NOW {
            break;
        }

        // A process that stays for its answers may lead again, but was shut down only once.
        if !processes.insert((&era.leader, process.map(|it| it.first))) {
            return None;
        }
        nodes.push(&era.leader);

        if has_follower_restarted(history, era) {
            break;
        }
    }

    let distinct = BTreeSet::from_iter(&nodes).len();
    (nodes.len() >= RESTARTS_MIN && (2..nodes.len()).contains(&distinct)).then_some(nodes.len())
}

/// Whether a voter started during `era`. The former leader does not count: its own shutdown may end
/// during this term.
fn has_follower_restarted(history: &History, era: &Era) -> bool {
    let former = history.eras_until(era.since).iter().nth_back(1).map(|former| &former.leader);
    let mut followers = history.members.voters(era.since).iter().filter(|it| Some(*it) != former);
    followers.any(|node| {
        history.members.process(node, era.led_until()).is_some_and(|it| it.first > era.since)
    })
}
