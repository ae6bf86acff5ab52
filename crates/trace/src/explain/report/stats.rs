//! Statistics of a whole trace: failover times, latencies and availability.

mod advice;
mod availability;

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::task_stats::TaskStats;
use crate::agents::Request;
use crate::explain::timeline::{
    AvailabilityBounds, Era, Event, History, IncidentKind, IntervalKind, Moment, PendingRequests,
    Reason, Spread, Trigger, Work, iso,
};
use crate::folding::Measure;
use crate::{Ballot, Fact, Name};

/// The statistics of one group.
#[derive(Debug, Clone)]
pub struct Stats {
    /// The cluster.
    pub cluster: Name,
    /// The group.
    pub group: Name,
    /// The time of the first event.
    pub from: Moment,
    /// The time of the last event.
    pub until: Moment,
    /// The number of leader changes.
    pub changes: u64,
    /// The number of changes in which the former leader still ran and had not resigned.
    pub false_elections: u64,
    /// The time from the first candidacy to the quorum.
    pub time_to_election: Spread,
    /// The time from the first vote request to the first acknowledgement.
    pub time_to_leadership: Spread,
    /// The time from the last evidence of a leader until the next was established.
    pub leaderless: Spread,
    /// The durations of leaderships.
    pub tenure: Spread,
    /// The gaps in heartbeats between a leader and a follower.
    pub gaps: Spread,
    /// The number of elections, by their number of rounds.
    pub rounds: BTreeMap<u64, u64>,
    /// The number of elections, by outcome.
    pub outcomes: BTreeMap<Name, u64>,
    /// The number of vote responses, by reason code.
    pub votes: BTreeMap<Name, u64>,
    /// The round-trip times by sender and receiver, without processing time.
    pub latency: BTreeMap<(Name, Name), Spread>,
    /// The durations of disk writes, by member.
    pub writes: BTreeMap<Name, Spread>,
    /// The total time with a leader.
    pub led: Duration,
    /// The total time with an exclusive leader.
    pub exclusive: Duration,
    /// The total time in which work ran.
    pub worked: Duration,
    /// The smallest election timeout in the records.
    pub timeout: Option<Duration>,
    /// The statistics of agent tasks. Empty unless the caller sets it.
    pub tasks: TaskStats,
}

/// Computes the statistics of a group.
#[must_use]
pub fn stats(history: &History) -> Stats {
    let (from, until) = history.span();
    let mut stats = Stats {
        cluster: history.cluster.clone(),
        group: history.group.clone(),
        from,
        until,
        changes: 0,
        false_elections: 0,
        time_to_election: Spread::default(),
        time_to_leadership: Spread::default(),
        leaderless: Spread::default(),
        tenure: Spread::default(),
        gaps: Spread::default(),
        rounds: BTreeMap::new(),
        outcomes: BTreeMap::new(),
        votes: BTreeMap::new(),
        latency: BTreeMap::new(),
        writes: BTreeMap::new(),
        led: Duration::ZERO,
        exclusive: Duration::ZERO,
        worked: Duration::ZERO,
        timeout: None,
        tasks: TaskStats::default(),
    };

    let mut sent = BTreeMap::new();
    for event in &history.events {
        stats.apply(event, &mut sent);
    }
    for (measure, counts) in &history.samples {
        if let Measure::RoundTrip { from, to } = measure {
            stats.latency.entry((from.clone(), to.clone())).or_default().add_counted(counts);
        }
    }

    for era in history.eras().iter().filter(|era| era.is_established()) {
        stats.add_era(era);
    }
    stats.add_changes(history);

    stats.led = availability::time_in(history, IntervalKind::Led);
    stats.worked = availability::time_with(history, Work::Running);
    stats.leaderless.availability = Some(Box::new(availability::bounds(history, stats.led)));

    stats.sort();
    stats
}

impl Stats {
    /// Computes the statistics of a trace without elections. The cluster and the group are empty.
    #[must_use]
    pub fn of_requests(requests: &[&Request]) -> Stats {
        let ends = requests.iter().map(|request| request.from.after(request.lasted));
        Stats {
            from: requests.iter().map(|request| request.from).min().unwrap_or_default(),
            until: ends.max().unwrap_or_default(),
            leaderless: Spread::default(),
            tasks: TaskStats::of(requests),
            ..stats(&History::empty())
        }
    }

    fn apply<'h>(&mut self, event: &'h Event, sent: &mut PendingRequests<'h>) {
        let me = event.node();
        event.round_trips(sent, |peer, took| {
            self.latency.entry((me.clone(), peer.clone())).or_default().add(took);
        });

        match &event.record.fact {
            Fact::ElectionStarted { timeout: Some(timeout), .. } => {
                self.add_timeout(timeout.min);
            }
            Fact::ElectionEnded { outcome, rounds, .. } => {
                *self.outcomes.entry(outcome.clone()).or_default() += 1;
                *self.rounds.entry(*rounds).or_default() += 1;
            }
            Fact::Repeated { elections, .. } => {
                for (outcome, count) in elections {
                    *self.outcomes.entry(outcome.clone()).or_default() += count;
                }
            }
            Fact::Established { time_to_election, time_to_leadership, .. } => {
                if let Some(took) = time_to_election {
                    self.time_to_election.add(*took);
                }
                if let Some(took) = time_to_leadership {
                    self.time_to_leadership.add(*took);
                }
            }
            Fact::VoteCast { ballot: Ballot::Vote, reason, .. } => {
                *self.votes.entry(reason.clone()).or_default() += 1;
            }
            Fact::PersistEnded { took, .. } => {
                self.writes.entry(me.clone()).or_default().add(*took);
            }
            Fact::Alive(sign) => self.add_timeout(sign.election_timeout),
            Fact::HeartbeatGap { gap, .. } => self.gaps.add(*gap),
            Fact::LeaderLost { leader, contact_age, cause, .. }
                if leader != me && Trigger::of(cause) == Trigger::Timeout =>
            {
                self.gaps.add(*contact_age);
            }
            _ => {}
        }
    }

    fn add_timeout(&mut self, timeout: Duration) {
        self.timeout = Some(self.timeout.map_or(timeout, |least| least.min(timeout)));
    }

    fn add_era(&mut self, era: &Era) {
        if let Some(at) = era.exclusive {
            let holes = era.holes.iter().map(|(from, until)| until.since(at.max(*from)));
            self.exclusive += era.led_until().since(at).saturating_sub(holes.sum());
        }
        if let Some(lasted) = era.lasted() {
            self.tenure.add(lasted);
        }
    }

    fn add_changes(&mut self, history: &History) {
        for incident in history.incidents().iter().filter(|it| !it.is_thinned(&history.members)) {
            let IncidentKind::Change { before: Some(before), .. } = incident.kind else { continue };
            let Some(until) = incident.until else { continue };

            self.changes += 1;
            self.leaderless.add(until.since(incident.from));
            if was_deposed(history, &history.eras()[before], until) {
                self.false_elections += 1;
            }
        }
    }

    /// Returns the uncertainty of the availability, or `None` if the input has no elections.
    pub(super) fn bounds(&self) -> Option<&AvailabilityBounds> {
        self.leaderless.availability.as_deref()
    }

    /// Returns the total time for which the records do not show whether the work ran: the leader's
    /// own records are missing, or an attempt among failures reported no progress.
    #[must_use]
    pub fn work_unobserved(&self) -> Duration {
        self.bounds().map_or(Duration::ZERO, |bounds| bounds.work_unobserved)
    }

    fn sort(&mut self) {
        let single = [
            &mut self.time_to_election,
            &mut self.time_to_leadership,
            &mut self.leaderless,
            &mut self.tenure,
            &mut self.gaps,
        ];
        let many = self.latency.values_mut().chain(self.writes.values_mut());
        single.into_iter().chain(many).for_each(Spread::sort);
    }

    /// Returns the time in which it is unknown whether there was a leader.
    #[must_use]
    pub fn unobserved(&self) -> Duration {
        self.bounds().map_or(Duration::ZERO, |bounds| bounds.unobserved)
    }

    /// Returns the duration so far of an outage that is ongoing at the end of the evidence.
    #[must_use]
    pub fn ongoing_outage(&self) -> Option<Duration> {
        self.bounds()?.ongoing
    }

    /// Divides the duration `of` by the time from the group's first to its last event, capped at 1.
    #[must_use]
    pub fn share(&self, of: Duration) -> f64 {
        let total = self.until.since(self.from).as_secs_f64();
        if total > 0.0 { (of.as_secs_f64() / total).min(1.0) } else { 0.0 }
    }

    /// Returns the member whose median round trip plus median disk write time is the largest, and
    /// that sum. Returns `None` if no round trip was measured.
    #[must_use]
    pub fn slowest(&self) -> Option<(&Name, Duration)> {
        let mut medians_by_node: BTreeMap<&Name, Vec<Duration>> = BTreeMap::new();
        for ((_, to), link) in &self.latency {
            medians_by_node.entry(to).or_default().extend(link.percentile(50));
        }

        let delays = medians_by_node.into_iter().map(|(node, round_trips)| {
            let write = self.writes.get(node).and_then(|writes| writes.percentile(50));
            (node, median(round_trips) + write.unwrap_or_default())
        });
        delays.max_by_key(|(_, took)| *took)
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let latency = self.latency.iter().map(|((from, to), spread)| {
            json!({ "from": &**from, "to": &**to, "latency": spread.to_json() })
        });
        let writes: BTreeMap<String, Value> =
            self.writes.iter().map(|(node, spread)| (node.to_string(), spread.to_json())).collect();

        json!({
            "cluster": &*self.cluster,
            "group": &*self.group,
            "from": iso(self.from),
            "to": iso(self.until),
            "changes": self.changes,
            "false_elections": self.false_elections,
            "time_to_election": self.time_to_election.to_json(),
            "time_to_leadership": self.time_to_leadership.to_json(),
            "leaderless": self.leaderless.to_json(),
            "tenure": self.tenure.to_json(),
            "heartbeat_gaps": self.gaps.to_json(),
            "rounds": self.rounds,
            "outcomes": counts_json(&self.outcomes),
            "votes": counts_json(&self.votes),
            "latency": latency.collect::<Vec<_>>(),
            "writes": writes,
            "slowest": self.slowest().map(|(node, _)| &**node),
            "availability": {
                "leader": self.share(self.led),
                "exclusive": self.share(self.exclusive),
                "work": self.share(self.worked),
                "unobserved": self.share(self.work_unobserved().max(self.unobserved())),
                "leader_unobserved": self.share(self.unobserved()),
            },
            "ongoing_outage_s": self.ongoing_outage().map(|lasted| lasted.as_secs_f64()),
            "advice": self.advice(),
            "tasks": self.tasks.to_json(),
        })
    }
}

/// Whether the leader of `era` still ran when another was established at `replaced_at`, although it
/// had not given up its leadership.
fn was_deposed(history: &History, era: &Era, replaced_at: Moment) -> bool {
    let gave_up = era.ended_voluntarily() || era.step_down == Some(Reason::StorageStalled);
    let process = history.members.process(&era.leader, era.since);
    !gave_up && process.is_some_and(|process| process.last > replaced_at)
}

fn median(mut samples: Vec<Duration>) -> Duration {
    samples.sort_unstable();
    samples.get(samples.len() / 2).copied().unwrap_or_default()
}

fn counts_json(counts: &BTreeMap<Name, u64>) -> Value {
    counts.iter().map(|(name, count)| (name.to_string(), *count)).collect()
}
