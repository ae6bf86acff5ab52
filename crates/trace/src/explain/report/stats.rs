//! Statistics of a whole trace: failover times, latencies and availability.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::task_stats::TaskStats;
use crate::agents::Request;
use crate::explain::diagnosis::pauses;
use crate::explain::timeline::{
    AvailabilityBounds, Era, Event, History, IncidentKind, Interval, IntervalKind, Moment,
    PendingRequests, Reason, Spread, Stretch, Trigger, Work, iso, spoken,
};
use crate::folding::Measure;
use crate::{Ballot, Fact, Name};
use hustings::internal::conditions::{PAUSE_TOO_LONG, pause_advice};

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
    history.events.iter().for_each(|event| stats.apply(event, &mut sent));
    for (measure, counts) in &history.samples {
        if let Measure::RoundTrip { from, to } = measure {
            stats.latency.entry((from.clone(), to.clone())).or_default().add_counted(counts);
        }
    }

    history.eras().iter().filter(|era| era.is_established()).for_each(|era| stats.add_era(era));
    stats.add_changes(history);
    stats.add_intervals(history);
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
                self.timeout = self.timeout.into_iter().chain([timeout.min]).min();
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
                time_to_election.iter().for_each(|took| self.time_to_election.add(*took));
                time_to_leadership.iter().for_each(|took| self.time_to_leadership.add(*took));
            }
            Fact::VoteCast { ballot: Ballot::Vote, reason, .. } => {
                *self.votes.entry(reason.clone()).or_default() += 1;
            }
            Fact::PersistEnded { took, .. } => {
                self.writes.entry(me.clone()).or_default().add(*took);
            }
            Fact::Alive(sign) => {
                self.timeout = self.timeout.into_iter().chain([sign.election_timeout]).min();
            }
            Fact::HeartbeatGap { gap, .. } => self.gaps.add(*gap),
            Fact::LeaderLost { leader, contact_age, cause, .. }
                if leader != me && Trigger::of(cause) == Trigger::Timeout =>
            {
                self.gaps.add(*contact_age);
            }
            _ => {}
        }
    }

    fn add_era(&mut self, era: &Era) {
        if let Some(at) = era.exclusive {
            let holes = era.holes.iter().map(|(from, until)| until.since(at.max(*from)));
            self.exclusive += era.led_until().since(at).saturating_sub(holes.sum());
        }
        era.lasted().into_iter().for_each(|lasted| self.tenure.add(lasted));
    }

    fn add_changes(&mut self, history: &History) {
        for incident in history.incidents().iter().filter(|it| !it.is_thinned(&history.members)) {
            let (IncidentKind::Change { before: Some(before), .. }, Some(until)) =
                (&incident.kind, incident.until)
            else {
                continue;
            };
            self.changes += 1;
            self.leaderless.add(until.since(incident.from));
            let era = &history.eras()[*before];
            let gave_up = era.ended_voluntarily() || era.step_down == Some(Reason::StorageStalled);
            let process = history.members.process(&era.leader, era.since);
            self.false_elections +=
                u64::from(!gave_up && process.is_some_and(|process| process.last > until));
        }
    }

    /// Sums up the time with a leader and with work, and the uncertainty of both.
    fn add_intervals(&mut self, history: &History) {
        const START: Duration = Duration::from_secs(4);
        let of =
            |kind| history.intervals().iter().filter(move |i| i.kind == kind).map(Interval::lasted);
        // If the records of all members are there, one that ran would have left a sign of life.
        let interval = history.members.interval().filter(|_| {
            history.silent().is_empty() && !history.members.hides_elections(self.from, self.until)
        });
        let perhaps_led = |unobserved: Duration| interval.map_or(unobserved, |i| unobserved.min(i));
        let mut bounds = AvailabilityBounds {
            unobserved: of(IntervalKind::Unobserved).sum(),
            perhaps_led: of(IntervalKind::Unobserved).map(perhaps_led).sum(),
            pauses: pauses::costly(history, self.from, self.until).collect(),
            is_truncated: history.is_truncated,
            ..AvailabilityBounds::default()
        };
        for incident in history.incidents().iter().filter(|it| !it.is_thinned(&history.members)) {
            let Some(outage) = history.outage(incident) else { continue };
            match incident.kind {
                IncidentKind::Change { before: None, after: Some(_) } => continue,
                _ if outage.is_over => {}
                _ if history.is_stopped() => continue,
                _ => bounds.ongoing = Some(outage.at_most),
            }
            bounds.outages_min.push(outage.at_most.saturating_sub(perhaps_led(outage.unobserved)));
        }

        self.led = of(IntervalKind::Led).sum();
        bounds.is_start_only =
            bounds.outages_min.is_empty() && self.led < START && !history.is_stopped();
        self.add_work(history, &mut bounds);
        self.leaderless.availability = Some(Box::new(bounds));
    }

    fn add_work(&mut self, history: &History, bounds: &mut AvailabilityBounds) {
        let of =
            |work| history.work.iter().filter(|one| one.work == work).map(Stretch::lasted).sum();
        (self.worked, bounds.unrecorded) = (of(Work::Running), of(Work::Unrecorded));
        let unproven: Duration = of(Work::Unproven);
        bounds.work_unobserved = bounds.unrecorded + unproven + of(Work::Unobserved);

        // Work may have outlasted the last sign of each leader.
        let tails = history.eras().iter().map(|era| era.may_work_until.since(era.led_until()));
        let possible = bounds.unrecorded + unproven + bounds.perhaps_led + tails.sum::<Duration>();
        bounds.perhaps_worked = bounds.work_unobserved.min(possible);

        // Evidence that begins under a leader shows the work only from its first sign of life on.
        let is_unknown = |one: &&Stretch| matches!(one.work, Work::Unrecorded | Work::Unobserved);
        let opening = history.work.iter().take_while(is_unknown);
        let opening: Duration = opening.map(Stretch::lasted).sum();
        if history.members.interval().is_some_and(|interval| opening <= interval) {
            bounds.opening = opening;
        }
        let is_open = history.gaps.last().is_some_and(|gap| gap.after.is_none());
        bounds.has_ongoing_gap = is_open && !history.is_stopped();
    }

    /// Returns the total time for which the records do not show whether the work ran: the leader's
    /// own records are missing, or an attempt among failures reported no progress.
    #[must_use]
    pub fn work_unobserved(&self) -> Duration {
        self.leaderless
            .availability
            .as_ref()
            .map_or(Duration::ZERO, |bounds| bounds.work_unobserved)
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
        self.leaderless.availability.as_ref().map_or(Duration::ZERO, |bounds| bounds.unobserved)
    }

    /// Returns the duration so far of an outage that is ongoing at the end of the evidence.
    #[must_use]
    pub fn ongoing_outage(&self) -> Option<Duration> {
        self.leaderless.availability.as_ref()?.ongoing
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
        let mut nodes: BTreeMap<&Name, Vec<Duration>> = BTreeMap::new();
        for ((_, to), spread) in &self.latency {
            nodes.entry(to).or_default().extend(spread.percentile(50));
        }
        let middle = |(node, mut latency): (_, Vec<Duration>)| {
            latency.sort_unstable();
            let write = self.writes.get(node).and_then(|writes| writes.percentile(50));
            let median = latency.get(latency.len() / 2).copied().unwrap_or_default();
            (node, median + write.unwrap_or_default())
        };
        nodes.into_iter().map(middle).max_by_key(|(_, took)| *took)
    }

    /// Returns sentences on whether the timing suits the measured stalls and round trips.
    #[must_use]
    pub fn advice(&self) -> Vec<String> {
        // Stalls lengthen round trips too, which then say nothing about the network.
        let mut advice =
            vec![self.advice_on_stalls().unwrap_or_else(|| self.advice_on_round_trips())];
        if let (Some(gap), true) = (self.gaps.percentile(100), self.false_elections > 0) {
            advice.push(format!(
                "leaders replaced while still running: {}; the longest heartbeat gap was {}",
                self.false_elections,
                spoken(gap)
            ));
        }
        advice
    }

    fn advice_on_stalls(&self) -> Option<String> {
        let stalls = &self.leaderless.availability.as_ref()?.pauses;
        let longest = *stalls.iter().max()?;
        Some(format!(
            "leases lost to stalls: {}, the longest of up to {}; {}",
            stalls.len(),
            spoken(longest),
            pause_advice(longest).as_deref().unwrap_or(PAUSE_TOO_LONG)
        ))
    }

    fn advice_on_round_trips(&self) -> String {
        let mut all = Spread::default();
        self.latency.values().for_each(|link| all.samples.extend(&link.samples));
        all.sort();
        let (Some(trip), Some(timeout)) = (all.percentile(99), self.timeout) else {
            return "too few measurements to assess the election timeout".to_owned();
        };
        let measured = format!("99 % of {} round trips took up to {}", all.len(), spoken(trip));
        let timeout_ms = timeout.as_micros().div_ceil(1000);

        // Distance slows most round trips of a link. If only a few are slow, they met a pause.
        // Elections work up to a fifth of the timeout (V1).
        let mut medians = self.latency.values().filter_map(|link| link.percentile(50));
        if medians.any(|median| median.min(trip) * 5 > timeout) {
            format!(
                "{measured}: too long for an election timeout of {timeout_ms} ms; set \
                 `tolerate_pauses` to {}s on all members. If you set the timing yourself, use a \
                 heartbeat interval of {} ms (the setting `heartbeat`). Either makes each failover take longer",
                (trip * 5).as_secs() + 1,
                heartbeat_ms_for(trip)
            )
        } else if trip > timeout * 3 / 4 {
            format!(
                "{measured}, but most were quick; {}",
                pause_advice(trip).as_deref().unwrap_or(PAUSE_TOO_LONG)
            )
        } else {
            format!("{measured}: the election timeout of {timeout_ms} ms is long enough")
        }
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let counts = |counts: &BTreeMap<Name, u64>| -> BTreeMap<String, u64> {
            counts.iter().map(|(name, count)| (name.to_string(), *count)).collect()
        };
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
            "outcomes": counts(&self.outcomes),
            "votes": counts(&self.votes),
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

/// Returns the heartbeat interval, in steps of 10 ms, of which `round_trip` is two fifths. Three
/// intervals make an election timeout.
fn heartbeat_ms_for(round_trip: Duration) -> u128 {
    round_trip.as_micros().div_ceil(4000).max(1) * 10
}
