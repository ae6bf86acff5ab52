//! A snapshot of a simulated cluster, and the sentences that describe it.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use hustings::event::{Counted, Role, Trigger};
use hustings::internal::NodeInternals;
use hustings::internal::sim::Cluster;
use hustings::message::Verdict;
use hustings::node::Node;
use hustings::observer::explain::{Answered, Campaign, ElectionSummary, Round};
use hustings::types::{NodeId, Time};
use hustings_trace::internal::explain::spoken;

use crate::terminal::screen::lanes::{Mark, Sample};
use crate::terminal::screen::text::{format_ms, join_names};

#[derive(Debug, Clone)]
pub(super) struct Snapshot {
    pub(super) at: Time,
    pub(super) members: Vec<Member>,
    /// The cut links, as `(from, to)` member indexes.
    pub(super) cuts: Rc<Vec<(usize, usize)>>,
    /// The campaigns for the most recently contested term.
    pub(super) newest: Rc<Vec<ElectionSummary>>,
    /// The last campaign that made a leader.
    pub(super) won: Option<Rc<ElectionSummary>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    /// `None` while no process runs.
    pub(super) role: Option<Role>,
    pub(super) term: u64,
    /// The index of the member that it voted for. `leader` is an index too.
    pub(super) vote: Option<usize>,
    pub(super) leader: Option<usize>,
    /// The time left on the election timer of a follower.
    pub(super) timer: Option<Duration>,
    pub(super) lease: LeaseState,
}

/// A leader's lease, or a voter's lease grant. Each duration is the time left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LeaseState {
    None,
    /// An elected leader whose no-op is not committed yet.
    Unconfirmed,
    /// A leader with a committed no-op that waits for the grants to a former leader to expire.
    Waiting(Duration),
    /// An exclusive leader: no other member can act as leader.
    Exclusive(Duration),
    /// A leader that has revoked its lease.
    Released,
    /// A voter that has granted a lease to the leader at this index.
    Granted(usize, Duration),
    /// A restarted voter that does not vote until its earlier grants must have expired.
    Quarantine(Duration),
}

impl Member {
    pub(super) fn of(cluster: &Cluster, at: usize) -> Member {
        let Some(node) = cluster.node(at) else {
            let (vote, leader, timer) = (None, None, None);
            return Member { role: None, term: 0, vote, leader, timer, lease: LeaseState::None };
        };
        let index_of = |name: &NodeId| (0..cluster.len()).find(|at| cluster.name(*at) == name);
        let (now, role) = (cluster.now(), node.role());
        let has_timer = role == Role::Follower && node.deadline() != Time::NEVER;
        Member {
            role: Some(role),
            term: node.term().0,
            vote: node.hard_state().voted_for.as_ref().and_then(index_of),
            leader: node.leader().and_then(index_of),
            timer: has_timer.then(|| node.deadline().since(now)),
            lease: LeaseState::of(node, now, index_of),
        }
    }

    pub(super) fn leads(&self) -> bool {
        self.role == Some(Role::Leader)
    }

    pub(super) fn mark(&self) -> Mark {
        self.role.map_or(Mark::Down, |role| Mark::of(role, self.leader.is_some()))
    }
}

impl LeaseState {
    fn of(node: &Node, now: Time, index_of: impl Fn(&NodeId) -> Option<usize>) -> LeaseState {
        if let Some(lease) = node.lease() {
            return match lease.committed_at == Time::NEVER {
                _ if lease.revoked => LeaseState::Released,
                true => LeaseState::Unconfirmed,
                false if lease.begin() > now => LeaseState::Waiting(lease.begin().since(now)),
                false => LeaseState::Exclusive(lease.end.since(now)),
            };
        }

        let promises = node.promises();
        let quarantine = promises.quarantine(now);
        if !quarantine.is_zero() {
            return LeaseState::Quarantine(quarantine);
        }
        let promise = promises.current().filter(|promise| promise.until > now);
        let granted = promise.and_then(|promise| {
            Some(LeaseState::Granted(index_of(&promise.to.node)?, promise.until.since(now)))
        });
        granted.unwrap_or(LeaseState::None)
    }
}

impl Snapshot {
    pub(super) fn at(at: Time) -> Snapshot {
        let (cuts, newest) = (Rc::default(), Rc::default());
        Snapshot { at, members: Vec::new(), cuts, newest, won: None }
    }

    /// The index of the leader with the highest term. A stale leader may exist beside it.
    pub(super) fn leader(&self) -> Option<usize> {
        let leaders = self.members.iter().enumerate().filter(|(_, member)| member.leads());
        leaders.max_by_key(|(_, member)| member.term).map(|(at, _)| at)
    }

    pub(super) fn sample(&self) -> Sample {
        let leader = self.leader().and_then(|at| Some((at, self.members.get(at)?.term)));
        let marks = self.members.iter().map(Member::mark).collect();
        Sample { at: self.at.0, marks, leader, work: None }
    }

    /// Names the leader, its term, and the time since its election.
    pub(super) fn headline(&self, names: &[String]) -> String {
        let led = self.leader().and_then(|at| Some((names.get(at)?, self.members.get(at)?.term)));
        let Some((name, term)) = led else { return "No leader".to_owned() };
        let elected = self.elected(term).and_then(|(_, campaign)| campaign.establishing.as_ref());
        let since = elected.map(|elected| self.at.since(elected.elected));
        let since = since.map(|since| format!(", for {:.2} s", since.as_secs_f64()));
        let since = since.unwrap_or_default();
        format!("{name} leads term {term}{since}")
    }

    /// Explains how the leader was elected, or why there is none.
    pub(super) fn explanation(&self, names: &[String]) -> String {
        let Some(leader) = self.leader() else { return self.explain_no_leader(names) };
        let former = self.members.iter().enumerate().find(|(at, one)| one.leads() && *at != leader);
        if let Some((at, former)) = former {
            let name = names.get(at).map_or("", String::as_str);
            return format!(
                "{name} has not noticed yet, and leads term {} until its lease expires.",
                former.term
            );
        }
        let term = self.members.get(leader).map_or(0, |member| member.term);
        self.elected(term).map(|(won, campaign)| elected_by(won, campaign)).unwrap_or_default()
    }

    /// The campaign that made the leader of that term.
    fn elected(&self, term: u64) -> Option<(&ElectionSummary, &Campaign)> {
        let won = self.won.as_deref().filter(|won| won.term.0 == term)?;
        Some((won, won.campaign()?))
    }

    /// Names what prevents an election, or else the campaign under way, or else the next candidate.
    fn explain_no_leader(&self, names: &[String]) -> String {
        let (all, needed) = (self.members.len(), self.members.len() / 2 + 1);
        let running = self.members.iter().filter(|member| member.role.is_some()).count();
        if running < needed {
            return format!("An election needs {needed} of {all} members. Running: {running}.");
        }
        if (0..all).all(|at| self.reachable_count(at) < needed) {
            return format!(
                "No member reaches {needed} of {all}, itself included: heal the network."
            );
        }

        let of_role = |role| {
            let found =
                self.members.iter().zip(names).filter(move |(one, _)| one.role == Some(role));
            found.map(|(_, name)| name.as_str()).collect::<Vec<_>>()
        };
        let verb = |names: &[&str]| if names.len() == 1 { "asks" } else { "ask" };
        let (candidates, pre_voting) = (of_role(Role::Candidate), of_role(Role::PreCandidate));
        if !candidates.is_empty() {
            return format!(
                "{} {} for votes: {needed} of {all} are needed.",
                join_names(&candidates),
                verb(&candidates)
            );
        }
        if !pre_voting.is_empty() {
            return format!("{} {} for pre-votes.", join_names(&pre_voting), verb(&pre_voting));
        }

        let timers = self.members.iter().zip(names);
        let next = timers.filter_map(|(member, name)| Some((member.timer?, name))).min();
        match next {
            Some((left, name)) => {
                format!(
                    "{name} campaigns in {}, unless it hears from a leader first.",
                    format_ms(left).trim()
                )
            }
            None => "The members are connecting to each other.".to_owned(),
        }
    }

    /// The number of running members with two-way links to member `at`, including itself.
    fn reachable_count(&self, at: usize) -> usize {
        let runs = |at: usize| self.members.get(at).is_some_and(|member| member.role.is_some());
        let open = |other: usize| {
            !self.cuts.contains(&(at, other)) && !self.cuts.contains(&(other, at)) && runs(other)
        };
        if runs(at) { (0..self.members.len()).filter(|other| open(*other)).count() } else { 0 }
    }

    pub(super) fn network(&self, names: &[String]) -> String {
        if self.cuts.is_empty() {
            return "No link is cut.".to_owned();
        }
        if let Some(sides) = self.sides(names) {
            return format!("Partition: {}", sides.join(" | "));
        }
        let name = |at: usize| names.get(at).map_or("", String::as_str);
        let cut = self.cuts.iter().map(|(from, to)| format!("{} to {}", name(*from), name(*to)));
        format!("Messages are dropped from {}.", cut.collect::<Vec<_>>().join(", "))
    }

    /// Returns the names on each side, if the cuts form a clean partition: full connectivity within
    /// each side, and none between sides.
    fn sides(&self, names: &[String]) -> Option<Vec<String>> {
        let all = 0..self.members.len();
        let is_cut = |from: usize, to: usize| self.cuts.contains(&(from, to));
        let side = |at: usize| all.clone().filter(|to| !is_cut(at, *to)).collect::<Vec<_>>();
        let sides: BTreeSet<Vec<usize>> = all.clone().map(side).collect();

        // Each member is in its own side, so the sizes sum to the cluster's only without overlap.
        let members: usize = sides.iter().map(Vec::len).sum();
        let side_text = |side: &Vec<usize>| {
            let names = side.iter().filter_map(|at| names.get(*at));
            names.map(String::as_str).collect::<Vec<_>>().join(" ")
        };
        (members == self.members.len()).then(|| sides.iter().map(side_text).collect())
    }
}

/// `Elected by n2 and n3 (2 of 3): its connection to n1 had closed.`
fn elected_by(won: &ElectionSummary, campaign: &Campaign) -> String {
    let Some(round) = campaign.rounds.last() else { return String::new() };
    let mut voters = vec![won.candidate.as_str()];
    voters.extend(granted(round));
    let (count, all) = (voters.len(), round.voters);
    format!("Elected by {} ({count} of {all} votes): {}.", join_names(&voters), cause(campaign))
}

/// The voters whose grants the candidate has counted, without itself.
pub(super) fn granted(round: &Round) -> impl Iterator<Item = &str> {
    let granted = round.requests.iter().filter(|request| {
        matches!(
            &request.answer,
            Answered::Reply { verdict: Verdict::Granted, counted: Counted::Yes, .. }
        )
    });
    granted.map(|request| request.to.as_str())
}

/// Says why the campaign began.
pub(super) fn cause(campaign: &Campaign) -> String {
    let former = campaign.previous.as_ref().map(|(leader, _)| leader.as_str());
    let former = former.unwrap_or("the former leader");
    let silence = campaign.waited.map(|waited| format!(" for {}", spoken(waited.elapsed)));
    match campaign.trigger {
        Trigger::ElectionTimeout if campaign.previous.is_none() => {
            "there was no heartbeat".to_owned()
        }
        Trigger::ElectionTimeout => {
            format!("{former} was silent{}", silence.unwrap_or_default())
        }
        Trigger::ConnectionLost => format!("the connection to {former} had closed"),
        Trigger::LeaderResigned => format!("{former} had resigned"),
        Trigger::Transfer => format!("{former} had handed over"),
        Trigger::Startup => "no leader was known at startup".to_owned(),
        Trigger::Manual => "a campaign was requested".to_owned(),
        other => other.code().replace('_', " "),
    }
}
