//! Fits a remedy to what only leaders suffer: work that fails on the present one alone, and a
//! shutdown of each in turn.

use std::collections::BTreeSet;

use super::cause::Cause;
use super::episode::Episode;
use super::fault::{Fault, Remedy};
use super::health::Health;
use super::ranking::{JUST_NOW, NEAR};
use super::sign::Sign;
use super::verdict::Verdict;
use crate::Name;
use crate::explain::timeline::{CLOCK_ERROR, Era, History};
use hustings::internal::conditions::ConditionKind;

/// Fewer shutdowns of leaders in a row may be an operator's.
const RESTARTS_MIN: usize = 3;
/// The search ends after this many.
const RESTARTS_MAX: usize = 100;

impl Verdict {
    pub(crate) fn look_at_leaders(
        &mut self,
        history: &History,
        episode: &Episode<'_>,
        state: &Health,
    ) {
        let fault = &mut self.causes[0];
        let is_on_leader = !fault.is_past
            && fault.remedy == Remedy::General
            && state.leader.as_ref().is_some_and(|(leader, _)| fault.members == [leader.clone()]);

        let remedy = match fault.cause {
            Cause::WorkSilent if is_on_leader => Some(Remedy::OfLeader(ConditionKind::WorkSilent)),
            Cause::WorkFailed if is_on_leader && could_move(history, state, fault) => {
                Some(Remedy::OfLeader(ConditionKind::JobFailing))
            }
            Cause::Planned => restarted_leaders(history, episode).map(Remedy::FindRestarter),
            _ => None,
        };
        if let Some(remedy) = remedy {
            fault.remedy = remedy;
        }
    }
}

/// Whether jobs have failed, and another member could run them. Other work that fails moves by
/// itself.
fn could_move(history: &History, state: &Health, fault: &Fault) -> bool {
    let is_able = |node: &Name| {
        !fault.members.contains(node)
            && !state.missing.contains(node)
            && !state.down.nodes().contains(node)
            && history.members.standby(node, state.at).is_none()
    };
    matches!(&fault.signs[0], Sign::WorkFailed(failures) if !failures.jobs.is_empty())
        && history.members.voters(state.at).iter().any(is_able)
}

/// Counts the leaders in a row, up to `episode`, that were shut down while no follower was. A
/// deploy may follow the leader too, but stops each member once.
fn restarted_leaders(history: &History, episode: &Episode<'_>) -> Option<usize> {
    let mut nodes = Vec::new();
    let mut processes = BTreeSet::new();
    let is_later = |era: &&Era| era.until.is_none_or(|at| at > episode.until.after(CLOCK_ERROR));
    let eras = history.eras_until(episode.until).iter().rev().skip_while(is_later);
    for era in eras.take(RESTARTS_MAX) {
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

        // The former leader's own shutdown may end during this term.
        let has_restarted = |node: &Name| {
            let process = history.members.process(node, era.led_until());
            process.is_some_and(|it| it.first > era.since)
                && history
                    .eras_until(era.since)
                    .iter()
                    .rev()
                    .nth(1)
                    .is_none_or(|it| it.leader != *node)
        };
        if history.members.voters(era.since).iter().any(has_restarted) {
            break;
        }
    }

    let distinct = BTreeSet::from_iter(&nodes).len();
    (nodes.len() >= RESTARTS_MIN && (2..nodes.len()).contains(&distinct)).then_some(nodes.len())
}
