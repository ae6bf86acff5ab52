//! Balances the groups in the background: after a first start, and always with `rebalance_after`.
//!
//! Members do not coordinate. Each knows every group's leader, so all arrive at the same plan
//! (`plan.rs`). Each makes its own handovers in it, as fast as `receiver.rs` allows. A member's
//! *load* is the number of groups that it leads, and a *donor* is a member that gives some up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::first_start::{self, FirstStart};
use super::plan::{Loads, Move, Offer, plan};
use super::receiver::Receiver;
use super::survey::{Survey, automatic_targets, outranks};
use crate::host::clock::Clock;
use crate::member::driver::{Caller, Command, Handle, Transfer};
use crate::observe::codes::MoveCode;
use crate::observe::observer::HandoverReason;
use crate::raft::event::Role;
use crate::raft::types::{NodeId, Time, TraceContext};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pause, for each group, after a survey that found no move. It bounds the cost of an
/// imbalance that cannot be removed.
const REST_PER_GROUP: Duration = Duration::from_millis(30);
/// How long to wait for each earlier donor that makes no move, before going ahead without it. It is
/// longer than work takes to stop by default.
const TURN_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Copy)]
pub(in crate::member::elector) struct Policy {
    /// How long a member must have been able to work before it gets groups. Without it, balancing
    /// ends after the first start.
    pub(in crate::member::elector) rebalance_after: Option<Duration>,
    pub(in crate::member::elector) has_failback: bool,
}

struct Balancer {
    policy: Policy,
    groups: Vec<Handle>,
    clock: Clock,
    me: NodeId,
    /// Each running group's last known leader, so that a group counts during its handover, too.
    leaders: Vec<Option<NodeId>>,
    loads: Loads,
    first_start: Option<FirstStart>,
    /// The history of each target, which limits the groups that it may get.
    receivers: BTreeMap<NodeId, Receiver>,
    phase: Phase,
    /// The group that was sampled last.
    sampled: usize,
    turn_wait: Option<TurnWait>,
}

/// The wait for the donors whose turn comes before this member's.
struct TurnWait {
    donors: BTreeSet<NodeId>,
    /// Their total load, which falls as they make their moves.
    load: usize,
    /// Since when the donors and their load are unchanged.
    since: Time,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Each poll samples one group.
    Watching,
    /// The plan has moves for this member. Each poll surveys all groups.
    Shedding,
    /// The last survey found no move. A change of leader ends the rest.
    Resting { until: Time },
}

/// Starts the balancer's thread, if there is anything for it to do.
pub(in crate::member::elector) fn spawn(policy: Policy, groups: &[Handle], clock: &Clock) {
    let is_first_start = groups.iter().all(|group| group.is_first_start);
    let is_wanted = is_first_start || policy.rebalance_after.is_some();
    if groups.len() < 2 || !is_wanted {
        return;
    }

    let first_start = if is_first_start { Some(FirstStart::new(clock.now())) } else { None };
    let balancer = Balancer {
        policy,
        groups: groups.to_vec(),
        clock: clock.clone(),
        me: groups[0].node.clone(),
        leaders: vec![None; groups.len()],
        loads: Loads::default(),
        first_start,
        receivers: BTreeMap::new(),
        phase: Phase::Watching,
        sampled: 0,
        turn_wait: None,
    };
    if let Err(error) = clock.thread("hustings-groups", balancer.run()) {
        tracing::error!(target: "hustings::election", %error, "failed to start the balancing thread: this member hands over groups only when the application calls `balance`");
    }
}

impl Balancer {
    async fn run(mut self) {
        while self.first_start.is_some() || self.policy.rebalance_after.is_some() {
            // Sleep for one poll, or until a group ends, so that the thread exits with the last.
            let running = self.groups.iter().find(|group| !group.ended.is_cancelled());
            let Some(ended) = running.map(|group| group.ended.clone()) else { return };
            if self.clock.timeout_on_thread(POLL_INTERVAL, ended.cancelled()).await.is_some() {
                continue;
            }

            self.count_leaders();
            if self.needs_survey().await {
                self.balance().await;
            }
        }
    }

    /// Updates the leaders and the loads from each group's view.
    fn count_leaders(&mut self) {
        let mut has_changed = false;
        for (group, known) in self.groups.iter().zip(&mut self.leaders) {
            let view = group.view.borrow();
            if view.role == Role::Stopped {
                has_changed |= known.take().is_some();
            } else if view.leader.is_some() && view.leader != *known {
                known.clone_from(&view.leader);
                has_changed = true;
            }
        }

        if has_changed {
            self.loads = Loads::count(self.leaders.iter().flatten().cloned());
            if self.phase != Phase::Shedding {
                self.phase = Phase::Watching;
            }
        }

        let now = self.clock.now();
        for (node, receiver) in &mut self.receivers {
            receiver.record_load(now, self.loads.of(node));
        }

        // The period of the first start counts from the first election.
        if self.leaders.iter().all(Option::is_none) {
            self.extend_first_start();
        }
    }

    /// Whether this poll should survey all groups. Deciding that asks at most one group, so that an
    /// idle member's cost does not grow with their number.
    async fn needs_survey(&mut self) -> bool {
        let is_resting = matches!(self.phase, Phase::Resting { until } if self.clock.now() < until);
        if self.phase == Phase::Shedding {
            true
        } else if self.first_start.is_some() {
            // Only a survey finds the end of the first start, and no rest may delay its moves.
            !is_resting || self.sample_finds_move().await
        } else {
            !is_resting && self.sample_finds_move().await
        }
    }

    /// Whether the next of this member's groups could go to a member with fewer.
    async fn sample_finds_move(&mut self) -> bool {
        let mut in_turn = (self.sampled + 1..self.groups.len()).chain(0..=self.sampled);
        let Some(next) = in_turn.find(|at| self.leaders[*at].as_ref() == Some(&self.me)) else {
            return false;
        };
        self.sampled = next;

        let offers = self.offers(&Survey::of(&self.groups[next..=next]).await);
        let mut targets = offers.iter().flat_map(|offer| &offer.targets);
        targets.any(|to| self.loads.is_improved_by(&self.me, to))
    }

    /// Surveys all groups, and makes one round of the moves that are due.
    async fn balance(&mut self) {
        let survey = Survey::of(&self.groups).await;
        self.count_leaders();
        let now = self.clock.now();
        self.first_start.take_if(|first_start| first_start.is_over(now, &survey));

        // The members that can take groups are also expected to give some up, except one whose
        // priority is above this member's in every group led here.
        let offers = self.offers(&survey);
        let mut donors = self.record_targets(&survey, &offers);
        donors.retain(|node| !survey.led().all(|(_, group)| outranks(group, node, &self.me)));

        // The first start may end early only if these members lead all groups. One that is led
        // elsewhere, as by a witness, may yet come to this member.
        let shared: usize = donors.iter().chain([&self.me]).map(|node| self.loads.of(node)).sum();
        let is_settled = shared == survey.reports().count() && first_start::all_are_ready(&survey);

        // The plan includes members that are not stable yet, so that their share is kept for them.
        let mut moves = plan(&self.me, offers, donors, self.loads.clone());
        if moves.is_empty() && is_settled {
            self.first_start = None;
        }
        if moves.iter().all(|planned| planned.from != self.me) {
            return self.rest();
        }
        self.phase = Phase::Shedding;

        // A target must have been able to take groups for this long.
        let stable = match (&self.first_start, self.policy.rebalance_after) {
            (Some(_), _) => first_start::wait(&survey),
            (None, Some(stable)) => stable,
            (None, None) => return,
        };
        moves.retain(|planned| self.allowance(&planned.to, stable) > 0);
        if self.has_turn(&moves) {
            self.hand_over(moves, stable).await;
        }
    }

    /// Returns each group that this member leads, with the members that it may move to.
    fn offers(&self, survey: &Survey) -> Vec<Offer> {
        let failed = survey.recently_failed();

        let mut offers = Vec::new();
        for (group, report) in survey.led() {
            let mut targets = automatic_targets(report, self.policy.has_failback);
            targets.retain(|to| !failed.contains(to));
            offers.push(Offer { group, targets });
        }
        offers
    }

    /// Records and returns the members that can take any of the groups.
    fn record_targets(&mut self, survey: &Survey, offers: &[Offer]) -> Vec<NodeId> {
        let targets: BTreeSet<&NodeId> = offers.iter().flat_map(|offer| &offer.targets).collect();
        for (node, receiver) in &mut self.receivers {
            if !targets.contains(node) {
                receiver.reset();
            }
        }

        let restarts = survey.restarts();
        for &node in &targets {
            // A group that nobody can take, such as one whose work fails everywhere, says nothing
            // about this member.
            let movable = offers.iter().filter(|offer| !offer.targets.is_empty());
            let unable_in = movable.filter(|offer| !offer.targets.contains(node)).count();
            let receiver = self.receivers.entry(node.clone()).or_default();
            receiver.record_able(self.clock.now(), unable_in, restarts.get(node).copied());
        }
        targets.into_iter().cloned().collect()
    }

    /// Stops surveying, because the plan has no move for this member.
    fn rest(&mut self) {
        let groups = u32::try_from(self.groups.len()).unwrap_or(u32::MAX);
        self.phase = match self.phase {
            Phase::Shedding => Phase::Watching,
            _ => Phase::Resting { until: self.clock.now() + REST_PER_GROUP * groups },
        };
        self.receivers.values_mut().for_each(Receiver::reset);
        self.turn_wait = None;
    }

    /// Returns how many groups `to` may get now.
    fn allowance(&self, to: &NodeId, stable: Duration) -> usize {
        self.receivers.get(to).map_or(0, |receiver| receiver.allowance(self.clock.now(), stable))
    }

    /// Whether this member may make its moves now. Donors take turns in the order of their names: a
    /// handover is invisible to the others while its work stops, so two members that moved groups
    /// at once could both fill the same gap.
    fn has_turn(&mut self, moves: &[Move]) -> bool {
        let donors = moves.iter().map(|planned| &planned.from);
        let earlier: BTreeSet<NodeId> = donors.filter(|from| **from < self.me).cloned().collect();
        let load = earlier.iter().map(|node| self.loads.of(node)).sum();

        let others_have_moved = self.turn_wait.as_ref().is_some_and(|wait| load < wait.load);
        if others_have_moved {
            self.extend_first_start();
        }

        // An earlier member may never move: it may lack the option.
        let now = self.clock.now();
        let timeout = TURN_MAX * u32::try_from(earlier.len()).unwrap_or(u32::MAX);
        self.turn_wait.take_if(|wait| wait.donors != earlier || wait.load != load);
        let wait = self.turn_wait.get_or_insert(TurnWait { donors: earlier, load, since: now });
        now.since(wait.since) >= timeout
    }

    /// Makes as many of this member's moves as their targets may get, and waits for the outcomes.
    async fn hand_over(&mut self, moves: Vec<Move>, stable: Duration) {
        let mut given: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut outcomes = Vec::new();
        for Move { to, group, .. } in moves {
            // A move without a group is another donor's.
            let Some(group) = group else { continue };
            if given.get(&to).copied().unwrap_or(0) >= self.allowance(&to, stable) {
                continue;
            }
            if !self.groups[group].run_gate.may_move(MoveCode::Balance, self.clock.now()) {
                continue;
            }
            *given.entry(to.clone()).or_default() += 1;

            let (caller, outcome) = Caller::new();
            self.groups[group].send(Command::Transfer(Transfer {
                term: None,
                to: Some(to),
                reason: HandoverReason::Balance,
                spares_runs: false,
                context: TraceContext::NONE,
                caller,
            }));
            outcomes.push(outcome);
        }

        for outcome in outcomes {
            if let Ok(Ok(_)) = outcome.await {
                self.extend_first_start();
            }
        }

        // A failed move shows as a load below the expected one, like a group that came back.
        for (to, count) in given {
            let expected = self.loads.of(&to) + count;
            self.receivers.entry(to).or_default().record_round(self.clock.now(), expected);
        }
    }

    fn extend_first_start(&mut self) {
        if let Some(first_start) = &mut self.first_start {
            first_start.extend(self.clock.now());
        }
    }
}
