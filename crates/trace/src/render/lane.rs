//! Builds a node's row in the chart, with bands for its roles and activities.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::explain::{Event, Health, History, Status, Work};
use crate::time::{Band, joined, nanos};
use crate::{Fact, Name, Role};

/// The kind of a band, such as `leader` or `write`. It is also the CSS class that colours the band.
pub(super) type Class = &'static str;

/// The bands of one node, by kind.
pub(super) type Lane = BTreeMap<Class, Vec<Band>>;

/// The appearance of one kind of band. It is a tuple, because `page.html` reads it as an array.
///
/// For example, `Mark("pre", "pre-candidate", -5.0, 10.0)` draws the bands of the kind `pre`. They
/// begin 5 pixels above the lane's middle, and are 10 pixels high.
#[derive(Clone, Copy, Serialize)]
pub(super) struct Mark(
    /// The kind of band.
    pub(super) Class,
    /// The text in the legend.
    pub(super) &'static str,
    /// The offset of the band's top from the lane's middle, in pixels. Negative is upwards.
    pub(super) f64,
    /// The height in pixels.
    pub(super) f64,
);

/// Each role has its own height. A time without records has the height 0, and is a dashed line.
pub(super) const ROLES: [Mark; 6] = [
    Mark("gone", "no record", 0.0, 0.0),
    Mark("stopped", "stopped", -1.0, 2.0),
    Mark("follower", "follower", -2.5, 5.0),
    Mark("pre", "pre-candidate", -5.0, 10.0),
    Mark("candidate", "candidate", -7.0, 14.0),
    Mark("leader", "leader", -9.0, 18.0),
];

/// Work, leases and lease grants are drawn above the role, and disk writes below it.
pub(super) const DETAILS: [Mark; 7] = [
    Mark("work", "work runs", -22.0, 3.0),
    Mark("failing", "failing attempt", -23.0, 4.0),
    Mark("lease", "exclusive lease", -16.0, 3.0),
    Mark("promise", "lease grant", -16.0, 3.0),
    Mark("write", "disk write", 14.0, 6.0),
    Mark("failed", "write failed", 14.0, 6.0),
    Mark("pause", "paused", -23.0, 46.0),
];

/// The marks of the lane that shows the whole group's work.
pub(super) const WORK: [Mark; 6] = [
    Mark("work", "work runs", -5.0, 10.0),
    Mark("workless", "no work", -1.5, 3.0),
    Mark("unobserved", "unobserved", -5.0, 10.0),
    Mark("failing", "failing attempt", -4.0, 8.0),
    Mark("failure", "work failed", -7.0, 14.0),
    Mark("troubled", "a job hangs or fails", -5.0, 10.0),
];

pub(super) const OUTAGES: [Mark; 2] =
    [Mark("leaderless", "no leader", 0.0, 14.0), Mark("unobserved", "unobserved", 0.0, 14.0)];

pub(super) fn lane(history: &History, health: &Health, node: &Name) -> Lane {
    let (mut lane, (first, last)) = (Lane::new(), history.span());

    // Replay the events of each of the node's processes.
    let mut processes = history.processes().filter(|process| process.node == *node).peekable();
    while let Some(process) = processes.next() {
        let mut builder =
            LaneBuilder { lane: &mut lane, role: None, from: process.first.0, open: Vec::new() };
        let events = history.during(process.first, process.last).iter();
        events.filter(|event| event.node() == node).for_each(|event| builder.apply(event));

        // A follower records little between two signs of life, so its last record ends nothing.
        let is_running = !process.has_exited() && !process.is_overdue(last);
        if is_running && processes.peek().is_none() && is_in_contact(history, health, node) {
            builder.continue_following(last.0);
        }
        builder.end(process.last.0);

        let next = processes.peek().map_or(last, |next| next.first);
        let stopped = process.is_stopped.then_some(Band::new(process.last.0, next.0));
        lane.entry("stopped").or_default().extend(stopped);
    }

    // Followers prove a leadership also where the leader has no records.
    let led = history.eras().iter().filter(|era| era.leader == *node);
    let led = led.map(|era| Band::new(era.since.0, era.led_until().0));
    lane.entry("leader").or_default().extend(led);

    // Any time without a known role is drawn as "no record".
    let roles = ROLES.iter().filter_map(|role| lane.get(role.0)).flatten();
    let known = joined(roles.copied().collect());
    let starts = [first.0].into_iter().chain(known.iter().map(|band| band.to));
    let ends = known.iter().map(|band| band.from).chain([last.0]);
    let gone = starts.zip(ends).filter(|(from, to)| from < to);
    lane.insert("gone", gone.map(|(from, to)| Band::new(from, to)).collect());
    let mut lane: Lane = lane.into_iter().map(|(class, bands)| (class, joined(bands))).collect();

    // A lease expires during a pause, but that is recorded only afterwards.
    let pauses = lane.get("pause").cloned().unwrap_or_default();
    for lease in lane.entry("lease").or_default() {
        let pause = pauses.get(pauses.partition_point(|pause| pause.to < lease.to));
        let pause = pause.filter(|pause| pause.has(lease.to));
        *lease = Band::new(lease.from, pause.map_or(lease.to, |pause| pause.from));
    }

    let runs = lane.remove("work").unwrap_or_default();
    let (failing, running): (Vec<Band>, Vec<Band>) =
        runs.into_iter().partition(|run| is_unproven(history, *run));
    lane.extend([("work", running), ("failing", failing)]);
    lane
}

/// Whether the verdict counts `node` as a voter that is in contact with a leader.
fn is_in_contact(history: &History, health: &Health, node: &Name) -> bool {
    matches!(health.status, Status::Healthy | Status::Degraded)
        && history.members.voters(health.at).contains(node)
        && !health.missing.contains(node)
}

/// Returns the bands of the work's lane, in the order of [`WORK`]. In the sorted times `troubled`,
/// some job hung or kept failing.
pub(super) fn work(history: &History, troubled: &[Band]) -> [Vec<Band>; 6] {
    let bands_of = |kinds: &[Work]| {
        let stretches = history.work.iter().filter(|stretch| kinds.contains(&stretch.work));
        stretches.map(|stretch| Band::new(stretch.from.0, stretch.until.0)).collect()
    };

    let running: Vec<Band> = bands_of(&[Work::Running]);
    let troubled = running.iter().flat_map(|run| within(troubled, *run)).collect();
    [
        running,
        bands_of(&[Work::Idle]),
        bands_of(&[Work::Unrecorded, Work::Unobserved]),
        bands_of(&[Work::Unproven]),
        history.failures().map(|at| Band::new(at.0, at.0)).collect(),
        troubled,
    ]
}

/// Returns the parts of the sorted `bands` that lie in `time`.
pub(super) fn within(bands: &[Band], time: Band) -> impl Iterator<Item = Band> {
    let later = &bands[bands.partition_point(|band| band.to <= time.from)..];
    let overlapping = later.iter().take_while(move |band| band.from < time.to);
    overlapping.map(move |band| Band::new(band.from.max(time.from), band.to.min(time.to)))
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
        let (at, record) = (event.at.0, &event.record);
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
                self.set_active("lease", sign.is_exclusive, at);
                self.set_active("work", sign.is_working, at);
            }
            // Both say for how long a lease grant may still bind this node.
            Fact::Started { quarantine: grant, .. }
            | Fact::VoteCast { remaining: Some(grant), .. }
                if !grant.is_zero() =>
            {
                self.add("promise", at, event.at.after(*grant).0);
            }
            Fact::Exclusive { .. } => self.set_active("lease", true, at),
            Fact::GuardRevoked { .. } | Fact::LeadershipEnded { .. } => {
                self.set_active("lease", false, at);
            }
            Fact::WorkStarted => self.set_active("work", true, at),
            Fact::WorkEnded { .. } => self.set_active("work", false, at),
            Fact::Paused { lag } => self.add("pause", at.saturating_sub(nanos(*lag)), at),
            Fact::PersistStalled { outstanding } => {
                self.set_active("write", true, event.at.before(*outstanding).0);
            }
            Fact::PersistEnded { took, error, .. } => {
                self.set_active("write", false, at);
                let class = if error.is_some() { "failed" } else { "write" };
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
        let class = match self.role.unwrap_or(Role::Follower) {
            Role::PreCandidate => "pre",
            role => role.code(),
        };
        self.add(class, self.from, at);
        self.from = at;
    }

    fn continue_following(&mut self, until: u64) {
        if self.role == Some(Role::Follower) {
            self.add("follower", self.from, until);
        }
    }

    fn end(mut self, at: u64) {
        self.end_role(at);
        while let Some((class, from)) = self.open.pop() {
            self.add(class, from, at);
        }
    }
}
