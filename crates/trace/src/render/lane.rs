//! Builds a member's row in the chart, with bands for its roles and activities.

use std::mem::take;

use super::marks::{Class, Lane, ROLES};
use crate::explain::{Event, Health, History, Status, Work};
use crate::time::{Band, joined, nanos};
use crate::{Fact, Name, Role};

pub(super) fn member_lane(history: &History, health: &Health, node: &Name) -> Lane {
    let mut lane = replay_processes(history, health, node);

    // Followers prove a leadership also where the leader has no records.
    let led = history.eras().iter().filter(|era| era.leader == *node);
    let led = led.map(|era| Band::new(era.since.0, era.led_until().0));
    lane.entry(Class::Leader).or_default().extend(led);

    let without_role = times_without_role(history, &lane);
    lane.insert(Class::Gone, without_role);
    for bands in lane.values_mut() {
        *bands = joined(take(bands));
    }

    end_leases_at_pauses(&mut lane);
    separate_failing_work(history, &mut lane);
    lane
}

/// Returns the bands that the node's own records show.
fn replay_processes(history: &History, health: &Health, node: &Name) -> Lane {
    let (_, last) = history.span();
    let mut lane = Lane::new();
    let mut processes = history.processes().filter(|process| process.node == *node).peekable();
    while let Some(process) = processes.next() {
        let mut builder =
            LaneBuilder { lane: &mut lane, role: None, from: process.first.0, open: Vec::new() };
        for event in history.during(process.first, process.last) {
            if event.node() == node {
                builder.apply(event);
            }
        }

        // A follower records little between two signs of life, so its last record ends nothing.
        let is_running = !process.has_exited() && !process.is_overdue(last);
        if is_running && processes.peek().is_none() && is_in_contact(history, health, node) {
            builder.continue_following(last.0);
        }
        builder.end(process.last.0);

        let stopped = lane.entry(Class::Stopped).or_default();
        if process.is_stopped {
            let restart = processes.peek().map_or(last, |next| next.first);
            stopped.push(Band::new(process.last.0, restart.0));
        }
    }
    lane
}

/// Returns the times in which no role of the node is known. They are drawn as "no record".
fn times_without_role(history: &History, lane: &Lane) -> Vec<Band> {
    let (first, last) = history.span();
    let known = joined(ROLES.iter().flat_map(|role| role.bands(lane)).copied().collect());

    let starts = [first.0].into_iter().chain(known.iter().map(|band| band.to));
    let ends = known.iter().map(|band| band.from).chain([last.0]);
    let between = starts.zip(ends).filter(|(from, to)| from < to);
    between.map(|(from, to)| Band::new(from, to)).collect()
}

/// A lease expires during a pause, but that is recorded only afterwards.
fn end_leases_at_pauses(lane: &mut Lane) {
    let pauses = lane.get(&Class::Pause).cloned().unwrap_or_default();
    for lease in lane.entry(Class::Lease).or_default() {
        let next = pauses.partition_point(|pause| pause.to < lease.to);
        if let Some(pause) = pauses.get(next)
            && pause.has(lease.to)
        {
            *lease = Band::new(lease.from, pause.from);
        }
    }
}

fn separate_failing_work(history: &History, lane: &mut Lane) {
    let runs = lane.remove(&Class::Work).unwrap_or_default();
    let (failing, running) = runs.into_iter().partition(|run| is_unproven(history, *run));
    lane.insert(Class::Work, running);
    lane.insert(Class::Failing, failing);
}

/// Whether the verdict counts `node` as a voter that is in contact with a leader.
fn is_in_contact(history: &History, health: &Health, node: &Name) -> bool {
    matches!(health.status, Status::Healthy | Status::Degraded)
        && history.members.voters(health.at).contains(node)
        && !health.missing.contains(node)
}

/// Whether the middle of `run` is `Work::Unproven`: the work kept failing then, and this attempt
/// reported no further progress.
fn is_unproven(history: &History, run: Band) -> bool {
    let middle = run.from + run.len() / 2;
    let at = history.work.partition_point(|stretch| stretch.until.0 < middle);
    history.work.get(at).is_some_and(|stretch| stretch.work == Work::Unproven)
}

/// Converts the events of one process to bands.
struct LaneBuilder<'l> {
    lane: &'l mut Lane,
    role: Option<Role>,
    /// When the current role began.
    from: u64,
    /// The kind and start of each activity in progress.
    open: Vec<(Class, u64)>,
}

impl LaneBuilder<'_> {
    fn apply(&mut self, event: &Event) {
        let at = event.at.0;
        let record = &event.record;
        let mut new_role = record.state.as_ref().map(|state| state.role);
        match &record.fact {
            Fact::RoleChanged { from, to } => {
                // The event also names the role of the band that ends here, which may be unknown.
                self.role = Some(*from);
                new_role = Some(*to);
            }
            // The member's periodic report, which restates its role, lease and work.
            Fact::Alive(sign) => {
                new_role = Some(sign.role);
                self.set_active(Class::Lease, sign.is_exclusive, at);
                self.set_active(Class::Work, sign.is_working, at);
            }
            // Both say for how long a lease grant may still bind this node.
            Fact::Started { quarantine: grant, .. }
            | Fact::VoteCast { remaining: Some(grant), .. }
                if !grant.is_zero() =>
            {
                self.add(Class::Promise, at, event.at.after(*grant).0);
            }
            Fact::Exclusive { .. } => self.set_active(Class::Lease, true, at),
            Fact::GuardRevoked { .. } | Fact::LeadershipEnded { .. } => {
                self.set_active(Class::Lease, false, at);
            }
            Fact::WorkStarted => self.set_active(Class::Work, true, at),
            Fact::WorkEnded { .. } => self.set_active(Class::Work, false, at),
            Fact::Paused { lag } => self.add(Class::Pause, at.saturating_sub(nanos(*lag)), at),
            Fact::PersistStalled { outstanding } => {
                self.set_active(Class::Write, true, event.at.before(*outstanding).0);
            }
            Fact::PersistEnded { took, error, .. } => {
                self.set_active(Class::Write, false, at);
                let class = if error.is_some() { Class::FailedWrite } else { Class::Write };
                self.add(class, at.saturating_sub(nanos(*took)), at);
            }
            _ => {}
        }

        if new_role.is_some() && self.role.is_some() && new_role != self.role {
            self.end_role(at);
        }
        self.role = new_role.or(self.role);
    }

    fn add(&mut self, class: Class, from: u64, to: u64) {
        self.lane.entry(class).or_default().push(Band::new(from, to));
    }

    /// Starts or ends a band of `class`, unless it is already in that state.
    fn set_active(&mut self, class: Class, is_on: bool, at: u64) {
        match (self.open.iter().position(|(open, _)| *open == class), is_on) {
            (None, true) => self.open.push((class, at)),
            (Some(place), false) => {
                let (_, from) = self.open.remove(place);
                self.add(class, from, at);
            }
            _ => {}
        }
    }

    fn end_role(&mut self, at: u64) {
        let class = match self.role {
            Some(Role::Follower) | None => Class::Follower,
            Some(Role::PreCandidate) => Class::PreCandidate,
            Some(Role::Candidate) => Class::Candidate,
            Some(Role::Leader) => Class::Leader,
            Some(Role::Stopped) => Class::Stopped,
        };
        self.add(class, self.from, at);
        self.from = at;
    }

    fn continue_following(&mut self, until: u64) {
        if self.role == Some(Role::Follower) {
            self.add(Class::Follower, self.from, until);
        }
    }

    fn end(mut self, at: u64) {
        self.end_role(at);
        while let Some((class, from)) = self.open.pop() {
            self.add(class, from, at);
        }
    }
}
