//! One process of a member, as its own records show it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::codes::{Problem, Reason};
use super::thinned::ThinnedLoop;
use crate::event::Event;
use crate::moment::Moment;
use crate::{Fact, Name, Role, SignOfLife, legacy};
use hustings::internal::codes::ConditionCause;

/// The longest gap in the records of a running, leaderless member that writes no signs of life. It
/// still writes a summary once a minute.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(75);

/// One process of a member, from its first record to its last.
#[derive(Debug, Clone)]
pub(crate) struct Process {
    pub(crate) node: Name,
    pub(crate) incarnation: u64,
    pub(crate) first: Moment,
    pub(crate) last: Moment,
    /// Whether its shutdown is recorded.
    pub(crate) is_stopped: bool,
    /// The reason that it gave when it began to stop, with the details.
    pub(crate) stop: Option<(Reason, Option<Box<str>>)>,
    /// Whether an application ever asked for leadership on it.
    pub(super) had_work: bool,
    /// Whether its start is recorded. If not, it may have run long before `first`.
    pub(crate) has_start: bool,
    /// Until when it refuses votes after its start, as far as that is recorded.
    pub(crate) quarantine_end: Moment,
    /// Whether it runs on an empty disk, on an older copy of its own, or on a replaced one.
    pub(crate) has_lost_disk: bool,
    /// Whether it reported that the record had replaced its disk with another.
    pub(crate) has_replaced_disk: bool,
    /// Whether it learned of a later start of its data directory, or of a disk that replaced it.
    pub(crate) is_outlived: bool,
    /// Whether it learned that another process runs under its name.
    pub(crate) is_duplicate: bool,
    /// Whether any of its records came from a journal, rather than from spans.
    pub(crate) is_journal: bool,
    /// The time between its signs of life; `None` if it records none.
    pub(crate) interval: Option<Duration>,
    /// The time ranges that its records cover without a long gap.
    pub(crate) observed: Vec<(Moment, Moment)>,
    /// When a peer first found nothing listening at its address, after its last record.
    pub(crate) refused_at: Option<Moment>,
    /// When a peer last heard it, as far as that is recorded.
    pub(crate) heard_at: Moment,
    /// Its records end well before a leader last heard it, or before an unrecorded restart.
    pub(crate) is_incomplete: bool,
    /// The peers that it has heard from.
    pub(crate) reached: BTreeSet<Name>,
    /// Its release and settings, as far as they are recorded.
    pub(crate) settings: BTreeMap<Name, Name>,
    /// Its random process id, if recorded.
    start: Option<u64>,
}

impl Process {
    pub(super) fn new(event: &Event) -> Process {
        let who = &event.record.who;
        Process {
            node: who.node.clone(),
            incarnation: who.incarnation,
            first: event.at,
            last: event.at,
            is_stopped: false,
            stop: None,
            had_work: false,
            has_start: false,
            quarantine_end: event.at,
            has_lost_disk: false,
            has_replaced_disk: false,
            is_outlived: false,
            is_duplicate: false,
            is_journal: false,
            interval: None,
            observed: Vec::new(),
            refused_at: None,
            heard_at: event.at,
            is_incomplete: false,
            reached: BTreeSet::new(),
            settings: BTreeMap::new(),
            start: who.start,
        }
    }

    /// Whether a sign of life is missing at `at`: after 1.2 intervals in a journal, and after 2.2
    /// in spans, which wait for their batch to be exported.
    pub(crate) fn is_overdue(&self, at: Moment) -> bool {
        let tenths = if self.is_journal { 12 } else { 22 };
        self.interval.is_some_and(|interval| at.since(self.last) > interval * tenths / 10)
    }

    /// Returns the long times between `from` and `until` for which its records are missing.
    pub(super) fn holes(&self, from: Moment, until: Moment) -> Vec<(Moment, Moment)> {
        // Without signs of life, a leader is silent while nothing happens.
        if self.interval.is_none() {
            return Vec::new();
        }

        let current = self.observed.partition_point(|(start, _)| *start <= from).saturating_sub(1);
        self.observed[current..]
            .array_windows()
            .map(|[(_, end), (next, _)]| (*end, *next))
            .take_while(|(end, _)| *end < until)
            .map(|(end, next)| (end.max(from), next.min(until)))
            .filter(|(from, until)| until.since(*from) > SILENCE_MAX)
            .collect()
    }

    /// Whether a recorded shutdown or a refused connection shows that it ended.
    pub(crate) fn has_exited(&self) -> bool {
        self.is_stopped || self.refused_at.is_some()
    }

    /// Whether it stopped itself, because of an error, or was dropped before it had any work.
    pub(crate) fn has_failed(&self) -> bool {
        match self.stop {
            Some((Reason::Error | Reason::WorkFailed, _)) => true,
            Some((Reason::Dropped, _)) => self.has_start && !self.had_work,
            _ => false,
        }
    }

    /// Whether `event`, which is of the same member, is a record of this process.
    pub(super) fn has_recorded(&self, event: &Event) -> bool {
        let who = &event.record.who;
        if let (Some(own), Some(other)) = (self.start, who.start) {
            return own == other;
        }

        let is_start = matches!(event.record.fact, Fact::Started { .. });
        legacy::is_same_process(who, self.incarnation, is_start && self.began_before(event.at))
    }

    /// Whether it has its start already, or has records from well before `at`.
    fn began_before(&self, at: Moment) -> bool {
        self.has_start || at.since(self.first) > Duration::from_secs(1)
    }

    /// Adds this process's next record.
    pub(super) fn apply(&mut self, event: &Event) {
        let record = &event.record;
        self.apply_fact(event.at, &record.fact);
        self.extend_observed(event);

        self.is_journal |= record.source.span.is_none();
        self.last = event.at;
        self.start = self.start.or(record.who.start);
    }

    fn apply_fact(&mut self, at: Moment, fact: &Fact) {
        match fact {
            Fact::Started { quarantine, .. } => {
                self.has_start = true;
                self.quarantine_end = at.after(*quarantine);
            }
            Fact::WillingnessChanged { willingness, .. } => {
                self.had_work |= Reason::of(willingness) != Reason::Idle;
            }
            Fact::Stopping { reason, detail, .. } => {
                self.stop = Some((Reason::of(reason), detail.clone()));
            }
            Fact::Stopped { .. } | Fact::RoleChanged { to: Role::Stopped, .. } => {
                self.is_stopped = true;
            }
            Fact::Alarm { alarm, about } => {
                let is_about_itself = about.as_ref() == Some(&self.node);
                match Problem::of(alarm) {
                    Problem::Amnesiac => self.has_lost_disk = true,
                    Problem::Outlived => self.is_outlived |= is_about_itself,
                    Problem::DuplicateNode => self.is_duplicate |= is_about_itself,
                    _ => {}
                }
            }
            Fact::Condition(it)
                if it.cause.as_deref() == Some(ConditionCause::ReplacedDisk.code()) =>
            {
                self.has_lost_disk = true;
                self.has_replaced_disk = true;
            }
            Fact::Alive(sign) => self.apply_sign_of_life(sign),
            Fact::VoteCounted { voter: peer, .. }
            | Fact::PeerRegained { peer }
            | Fact::LeaderKnown { leader: peer, .. } => {
                self.reached.insert(peer.clone());
            }
            _ => {}
        }
    }

    fn apply_sign_of_life(&mut self, sign: &SignOfLife) {
        let is_first = self.interval.is_none();
        if is_first && let Some(release) = &sign.release {
            self.settings.insert("release".into(), release.clone());
        }
        self.settings.extend(sign.settings.iter().cloned());
        self.interval = Some(sign.interval);
        self.reached.extend(sign.leader.clone());
    }

    /// Extends the last observed range, or begins another after a long silence.
    fn extend_observed(&mut self, event: &Event) {
        // Some records account for the time before them too.
        let at = event.at;
        let since = match &event.record.fact {
            Fact::Paused { lag: ago } | Fact::LeaderLost { contact_age: ago, .. } => {
                at.before(*ago)
            }
            // The omitted time counts as observed, unless it included elections or restarts.
            Fact::Thinned { lasted, .. }
                if !ThinnedLoop::of(event).is_some_and(|it| it.hides_state()) =>
            {
                let since = at.before(*lasted);
                // The sign of life that closes the range may come first, and has begun another.
                self.observed.pop_if(|(from, _)| *from > since);
                since
            }
            _ => at,
        };

        let silence_max = self.interval.map_or(SILENCE_MAX, |interval| interval * 5 / 2);
        match self.observed.last_mut() {
            Some((_, until)) if since.since(*until) <= silence_max => *until = at,
            _ => self.observed.push((since, at)),
        }
    }
}
