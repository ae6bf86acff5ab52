//! The cluster behind `hustings sim watch`: advances in small steps, and keeps recent snapshots.
//!
//! A member is identified by its index in `names`. The faults that keys inject are also here.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use hustings::Timing;
use hustings::event::{Ballot, Event, Role};
use hustings::internal::Recent;
use hustings::internal::sim::{Cluster, Death, Detail};
use hustings::message::{Verdict, Willingness};
use hustings::node::Input;
use hustings::observer::Observer;
use hustings::observer::explain::{Answered, ElectionSummary, Round};
use hustings::types::{GroupId, NameError, Time};

use super::snapshot::{Member, Snapshot};

/// The virtual time between two snapshots.
pub(super) const STEP: Duration = Duration::from_millis(2);
/// The number of snapshots kept: half a minute of virtual time.
const SNAPSHOTS_MAX: usize = 15_000;
/// The number of events kept: some hours with a leader, or minutes without one.
const EVENTS_MAX: usize = 50_000;
/// The network delay: long enough that a round of votes is visible, and short enough that the first
/// candidate wins before the next one campaigns.
const LINK_DELAY: Duration = Duration::from_millis(3);
const WRITE_DELAY: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub(super) struct SimCluster {
    cluster: Cluster,
    pub(super) names: Vec<String>,
    /// The elections as each member saw them.
    recent: Vec<Recent>,
    /// The oldest first; never empty.
    snapshots: VecDeque<Snapshot>,
    pub(super) events: VecDeque<Event>,
    /// When the next member campaigns, make all others campaign too.
    forces_split: bool,
}

impl SimCluster {
    /// Starts `nodes` members on empty disks. The generated names are valid, so it does not fail.
    pub(super) fn new(nodes: usize, seed: u64) -> Result<SimCluster, NameError> {
        let names: Vec<String> = (1..=nodes).map(|number| format!("n{number}")).collect();
        let each: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut cluster = Cluster::new(seed, &each, &Timing::default(), Detail::Events)?;
        cluster.pace(LINK_DELAY, WRITE_DELAY);
        let mut simulated = SimCluster {
            cluster,
            recent: names.iter().map(|_| Recent::default()).collect(),
            names,
            snapshots: VecDeque::new(),
            events: VecDeque::new(),
            forces_split: false,
        };
        (0..nodes).for_each(|at| simulated.start(at));
        simulated.take_snapshot();
        Ok(simulated)
    }

    /// Returns the snapshot `rewind` steps before the newest, or else the oldest.
    pub(super) fn snapshot(&self, rewind: usize) -> Option<&Snapshot> {
        self.snapshots.iter().rev().nth(rewind).or(self.snapshots.front())
    }

    /// Returns the snapshots from `rewind` steps before the newest, going back in time.
    pub(super) fn snapshots(&self, rewind: usize) -> impl Iterator<Item = &Snapshot> {
        self.snapshots.iter().rev().skip(rewind)
    }

    pub(super) fn rewind_max(&self) -> usize {
        self.snapshots.len().saturating_sub(1)
    }

    /// The property violation that the simulator found, if any. The simulation halts at one.
    pub(super) fn violation(&self) -> Option<String> {
        self.cluster.violation().map(ToString::to_string)
    }

    /// Whether the newest term has several candidates, and none can still reach a quorum.
    pub(super) fn is_split(&self) -> bool {
        let newest = self.snapshots.back().map(|last| last.newest.as_slice()).unwrap_or_default();
        let last_round = |one: &ElectionSummary| one.campaign()?.rounds.last().cloned();
        let has_lost = |one| last_round(one).is_some_and(|round| !can_win(&round));
        newest.len() > 1 && newest.iter().all(has_lost)
    }

    /// Advances the cluster by `STEP`, and takes a snapshot.
    pub(super) fn step(&mut self) {
        let end = self.cluster.now() + STEP;
        let any_campaigns =
            |cluster: &Cluster| (0..cluster.len()).any(|at| is_campaigning(cluster, at));
        if self.forces_split && self.cluster.run_until(STEP, any_campaigns) {
            self.forces_split = false;
            for at in 0..self.names.len() {
                if !is_campaigning(&self.cluster, at) {
                    self.cluster.input(at, Input::Campaign);
                }
            }
        }
        self.cluster.run_for(end.since(self.cluster.now()));
        self.take_snapshot();
    }

    fn start(&mut self, at: usize) {
        self.cluster.start(at);
        self.cluster.contend(at, Willingness::Willing);
    }

    /// Collects the new events, and stores what the screen shows of this moment, so that the user
    /// can rewind to it.
    fn take_snapshot(&mut self) {
        let events = self.cluster.take_events();
        let has_events = !events.is_empty();
        for event in events {
            let at = self.names.iter().position(|name| *name == event.who.node.as_str());
            if let Some(recent) = at.and_then(|at| self.recent.get_mut(at)) {
                recent.observe(&event);
            }
            self.events.push_back(event);
        }
        self.events.drain(..self.events.len().saturating_sub(EVENTS_MAX));

        // Share what has not changed with the previous snapshot, since thousands are kept.
        let last = self.snapshots.back();
        let (newest, won) = match last.filter(|_| !has_events) {
            Some(last) => (last.newest.clone(), last.won.clone()),
            None => self.elections(last),
        };
        let cuts = self.cuts();
        let cuts = match last.filter(|last| *last.cuts == cuts) {
            Some(last) => last.cuts.clone(),
            None => Rc::new(cuts),
        };

        let members = (0..self.names.len()).map(|at| Member::of(&self.cluster, at)).collect();
        let at = self.cluster.now();
        self.snapshots.push_back(Snapshot { at, members, cuts, newest, won });
        self.snapshots.drain(..self.snapshots.len().saturating_sub(SNAPSHOTS_MAX));
    }

    /// The campaigns of the newest term, and the last one that made a leader.
    fn elections(
        &self,
        last: Option<&Snapshot>,
    ) -> (Rc<Vec<ElectionSummary>>, Option<Rc<ElectionSummary>>) {
        let group = GroupId::default();
        let of_member = |recent: &Recent| {
            let own = recent.elections(&group).into_iter().filter(|one| one.campaign().is_some());
            own.collect::<Vec<_>>()
        };
        let all: Vec<Vec<ElectionSummary>> = self.recent.iter().map(of_member).collect();
        let newest = all.iter().flatten().max_by_key(|one| one.started).map(|one| one.term);
        // A member may campaign more than once for a term: use its last attempt.
        let of_newest = all
            .iter()
            .filter_map(|own| own.iter().rev().find(|one| Some(one.term) == newest).cloned());

        let made_leader = |one: &&ElectionSummary| {
            one.campaign().is_some_and(|campaign| campaign.establishing.is_some())
        };
        let won = all.iter().flatten().filter(made_leader).max_by_key(|one| one.term).cloned();
        let known = last.and_then(|last| last.won.clone());
        (Rc::new(of_newest.collect()), won.map(Rc::new).or(known))
    }

    /// Returns the links that drop messages, as `(from, to)`.
    fn cuts(&self) -> Vec<(usize, usize)> {
        let all = 0..self.names.len();
        let links = all.clone().flat_map(|from| all.clone().map(move |to| (from, to)));
        links.filter(|(from, to)| self.cluster.is_cut(*from, *to)).collect()
    }
}

/// Whether enough voters have granted, or may still do so.
/// A pre-vote always counts as winnable here, since it casts no votes that could split.
fn can_win(round: &Round) -> bool {
    let refused = round.requests.iter().filter(|request| {
        !matches!(
            request.answer,
            Answered::Open | Answered::Reply { verdict: Verdict::Granted, .. }
        )
    });
    round.ballot == Ballot::PreVote
        || round.voters - refused.count().min(round.voters) >= round.quorum
}

fn is_campaigning(cluster: &Cluster, at: usize) -> bool {
    let role = cluster.node(at).map(hustings::node::Node::role);
    matches!(role, Some(Role::PreCandidate | Role::Candidate))
}

/// The actions behind the keys. Each returns a message for the user.
impl SimCluster {
    fn name(&self, at: usize) -> &str {
        self.names.get(at).map_or("", String::as_str)
    }

    pub(super) fn kill(&mut self, at: usize) -> String {
        if self.cluster.node(at).is_none() {
            return format!("{} is down. Press r to restart it.", self.name(at));
        }
        self.cluster.crash(at, Death::Killed);
        self.take_snapshot();
        format!("{} was killed: its connections close, and new ones are refused.", self.name(at))
    }

    pub(super) fn restart(&mut self, at: usize) -> String {
        self.cluster.crash(at, Death::Killed);
        self.start(at);
        self.take_snapshot();
        format!(
            "{} restarted. It does not vote until its earlier lease grants have expired.",
            self.name(at)
        )
    }

    /// Replaces all cuts with a partition between `side` and the other members.
    pub(super) fn partition(&mut self, side: &BTreeSet<usize>) -> String {
        self.cluster.heal();
        let (one, other): (Vec<usize>, Vec<usize>) =
            (0..self.names.len()).partition(|at| side.contains(at));
        for a in &one {
            other.iter().for_each(|b| self.cluster.partition(*a, *b));
        }
        self.take_snapshot();
        format!("Partition: {} | {}", self.join_names(&one), self.join_names(&other))
    }

    pub(super) fn cut(&mut self, from: usize, to: usize) -> String {
        self.cluster.cut(from, to);
        self.take_snapshot();
        let (from, to) = (self.name(from), self.name(to));
        format!("Messages from {from} to {to} are dropped. Messages from {to} still arrive.")
    }

    pub(super) fn heal(&mut self) -> String {
        self.cluster.heal();
        self.take_snapshot();
        "All links are healed.".to_owned()
    }

    /// Transfers leadership to `to`, or to the best successor if `to` is the leader.
    pub(super) fn transfer(&mut self, to: usize) -> String {
        let leader = self.snapshot(0).and_then(Snapshot::leader);
        let Some((leader, node)) = leader.and_then(|at| Some((at, self.cluster.node(at)?))) else {
            return "There is no leader to transfer from.".to_owned();
        };
        let wanted = (to != leader).then(|| self.cluster.name(to));
        match node.can_transfer(wanted) {
            Ok(successor) => {
                let message = format!("{} hands leadership to {successor}.", self.name(leader));
                self.cluster.input(leader, Input::Transfer(Some(successor)));
                self.take_snapshot();
                message
            }
            Err(refused) => format!("{} refused the transfer: {refused}.", self.name(leader)),
        }
    }

    /// The leader resigns, and then all members campaign in the same moment: each votes for itself.
    pub(super) fn split_vote(&mut self) -> String {
        if self.names.len() < 2 {
            return "A single member cannot split a vote.".to_owned();
        }
        for at in 0..self.names.len() {
            self.cluster.input(at, Input::Resign);
        }
        self.forces_split = true;
        self.take_snapshot();
        "The leader resigns, and all members will campaign at the same time.".to_owned()
    }

    pub(super) fn join_names(&self, members: &[usize]) -> String {
        members.iter().map(|at| self.name(*at)).collect::<Vec<_>>().join(" ")
    }

    pub(super) fn now(&self) -> Time {
        self.cluster.now()
    }
}
