//! One process of a member, as its own records show it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::codes::{Problem, Reason};
use super::thinned::ThinnedLoop;
use crate::event::Event;
use crate::moment::Moment;
use crate::{Fact, Name, Role};
use hustings::status::ConditionCause;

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
    pub(super) start: Option<u64>,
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
        let later = self.observed.partition_point(|(start, _)| *start <= from).saturating_sub(1);
        let pairs = self.observed[later..].windows(2).take_while(|pair| pair[0].1 < until);
        let holes = pairs.map(|pair| (pair[0].1.max(from), pair[1].0.min(until)));
        // Without signs of life, a leader is silent while nothing happens.
        holes
            .filter(|(from, to)| self.interval.is_some() && to.since(*from) > SILENCE_MAX)
            .collect()
    }

    /// Whether a recorded shutdown or a refused connection shows that it ended.
    pub(crate) fn has_exited(&self) -> bool {
        self.is_stopped || self.refused_at.is_some()
    }

    /// Whether it stopped itself, because of an error, or was dropped before it had any work.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.stop, Some((Reason::Error | Reason::WorkFailed, _)))
            || (matches!(self.stop, Some((Reason::Dropped, _))) && self.has_start && !self.had_work)
    }

    /// Whether a start recorded at `at` must be that of another process: this one has its start
    /// already, or has records from well before. It separates processes that have no random id.
    pub(super) fn began_before(&self, at: Moment) -> bool {
        self.has_start || at.since(self.first) > Duration::from_secs(1)
    }

    /// Adds this process's next record: notes what it shows, and extends the `observed` time.
    pub(super) fn apply(&mut self, event: &Event) {
        let (record, at) = (&event.record, event.at);

        // The start of the time that this record accounts for.
        let mut since = at;
        match &record.fact {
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
            Fact::Alarm { alarm, .. } if Problem::of(alarm) == Problem::Amnesiac => {
                self.has_lost_disk = true;
            }
            Fact::Condition(it)
                if it.cause.as_deref() == Some(ConditionCause::ReplacedDisk.code()) =>
            {
                self.has_lost_disk = true;
                self.has_replaced_disk = true;
            }
            Fact::Alarm { alarm, about: Some(about) } if *about == self.node => {
                self.is_outlived |= Problem::of(alarm) == Problem::Outlived;
                self.is_duplicate |= Problem::of(alarm) == Problem::DuplicateNode;
            }
            Fact::Alive(sign) => {
                if let Some(release) = sign.release.as_ref().filter(|_| self.interval.is_none()) {
                    self.settings.insert("release".into(), release.clone());
                }
                self.settings.extend(sign.settings.iter().cloned());
                self.interval = Some(sign.interval);
                self.reached.extend(sign.leader.clone());
            }
            Fact::VoteCounted { voter: peer, .. }
            | Fact::PeerRegained { peer }
            | Fact::LeaderKnown { leader: peer, .. } => drop(self.reached.insert(peer.clone())),
            // The omitted time counts as observed, unless it included elections or restarts.
            Fact::Thinned { lasted, .. }
                if !ThinnedLoop::of(event).is_some_and(|it| it.hides_state()) =>
            {
                since = at.before(*lasted);
                // The sign of life that closes the range may come first, and has begun another.
                self.observed.pop_if(|(from, _)| *from > since);
            }
            Fact::Paused { lag: ago } | Fact::LeaderLost { contact_age: ago, .. } => {
                since = at.before(*ago);
            }
            _ => {}
        }

        // Extend the last observed range, or begin another after a long silence.
        let silence_max = self.interval.map_or(SILENCE_MAX, |interval| interval * 5 / 2);
        match self.observed.last_mut() {
            Some((_, until)) if since.since(*until) <= silence_max => *until = at,
            _ => self.observed.push((since, at)),
        }
        self.is_journal |= record.source.span.is_none();
        (self.last, self.start) = (at, self.start.or(record.who.start));
    }
}
