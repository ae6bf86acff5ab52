//! The conditions that the members reported, each with the time for which it held.

use std::collections::BTreeMap;
use std::ops::Deref;

use super::members::Members;
use super::process::SILENCE_MAX;
use super::range_index::RangeIndex;
use crate::event::Event;
use crate::moment::Moment;
use crate::{Condition, Fact, Name, Role, SignOfLife};
use hustings::internal::codes::ConditionCause;
use hustings::internal::conditions::{ConditionKind, Severity};

/// The end of a condition that holds at the end of the evidence.
const NEVER: Moment = Moment(u64::MAX);

/// The conditions of a group, in the order of their first reports.
#[derive(Debug)]
pub(crate) struct Conditions {
    all: Vec<Reported>,
    index: RangeIndex,
}

/// One condition of one process. A change of its details begins another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Reported {
    pub(crate) code: Name,
    pub(crate) node: Name,
    pub(crate) severity: Severity,
    pub(crate) from: Moment,
    /// `None` if it holds at the end of the evidence.
    pub(crate) until: Option<Moment>,
    /// Whether a later report ended or replaced it, as opposed to the end of the member's process.
    pub(crate) is_cleared: bool,
    /// Whether a leader reports the replaced disks of followers, and no problem of its own.
    pub(crate) is_of_follower_disks: bool,
    /// Whether such a disk is that of a second process. The follower itself then votes.
    pub(crate) is_of_second_process: bool,
    /// The followers with such a disk. A sign of life does not name them.
    followers: Box<[Name]>,
    /// `None` if only signs of life (the periodic status reports) list it.
    pub(crate) details: Option<Box<Condition>>,
}

impl Conditions {
    pub(crate) fn of(events: &[Event], members: &Members) -> Conditions {
        let all = reported(events, members);
        let index = RangeIndex::of(all.iter().map(|it| (it.from, it.until.unwrap_or(NEVER))));
        Conditions { all, index }
    }

    /// Returns those that held at any time in this range.
    pub(crate) fn during(&self, from: Moment, until: Moment) -> impl Iterator<Item = &Reported> {
        let near = self.index.meeting(from, until).into_iter().map(|at| &self.all[at]);
        near.filter(move |it| it.overlaps(from, until))
    }

    /// Returns those that hold at the end of the evidence.
    pub(crate) fn open(&self) -> impl Iterator<Item = &Reported> {
        self.during(NEVER, NEVER)
    }
}

impl Deref for Conditions {
    type Target = [Reported];

    fn deref(&self) -> &[Reported] {
        &self.all
    }
}

fn reported(events: &[Event], members: &Members) -> Vec<Reported> {
    let mut all = Vec::<Reported>::new();
    // The positions in `all` of the conditions that have not ended, by member and process.
    let mut processes = BTreeMap::<(&Name, Moment), Vec<usize>>::new();

    for event in events {
        let Some(report) = Report::of(&event.record.fact) else { continue };
        let Some(process) = members.process_of(event) else { continue };
        let open = processes.entry((event.node(), process.first)).or_default();

        open.retain(|at| {
            let held = &mut all[*at];
            if report.ends(&held.code) {
                held.until = Some(event.at);
                held.is_cleared = true;
            }
            !held.is_cleared
        });

        for code in report.held_codes() {
            if open.iter().all(|at| all[*at].code != *code) {
                open.push(all.len());
                all.push(Reported::new(event, report, code));
            }
        }
    }

    // The others end with their process.
    let end = events.last().map(|event| event.at).unwrap_or_default();
    for ((node, first), open) in processes {
        let (Some(process), next) = members.process_at(node, first) else { continue };
        let is_silent = end.since(process.last) > process.interval.map_or(SILENCE_MAX, |it| 2 * it);
        if next.is_some() || process.has_exited() || is_silent {
            for at in open {
                all[at].until = Some(process.last);
            }
        }
    }
    all
}

/// A record that says which conditions hold.
#[derive(Clone, Copy)]
enum Report<'h> {
    /// The report of one condition, with its details.
    Single(&'h Condition),
    /// A sign of life, which lists the codes of all.
    List(&'h SignOfLife),
}

impl<'h> Report<'h> {
    fn of(fact: &'h Fact) -> Option<Report<'h>> {
        match fact {
            Fact::Condition(condition) => Some(Report::Single(condition)),
            Fact::Alive(sign) => Some(Report::List(sign)),
            _ => None,
        }
    }

    fn held_codes(self) -> &'h [Name] {
        match self {
            Report::Single(it) if it.holds => std::slice::from_ref(&it.condition),
            Report::Single(_) => &[],
            Report::List(sign) => &sign.conditions,
        }
    }

    /// A report replaces its own condition. A sign of life ends all that it does not list.
    fn ends(self, code: &Name) -> bool {
        match self {
            Report::Single(it) => it.condition == *code,
            Report::List(sign) => !sign.conditions.contains(code),
        }
    }

    fn severity(self, code: &Name) -> Severity {
        match self {
            Report::Single(it) => it.severity,
            Report::List(sign) if sign.minor_conditions.contains(code) => Severity::Ticket,
            Report::List(_) => {
                ConditionKind::from_code(code).map_or(Severity::Page, ConditionKind::severity)
            }
        }
    }

    fn is_of_follower_disks(self, code: &Name) -> bool {
        match self {
            Report::Single(it) => it.cause.as_deref() == Some(ConditionCause::FollowerDisk.code()),
            // A leader's own disk is admitted, and a member's own disk always blocks a rollout.
            Report::List(sign) => {
                (sign.role == Role::Leader || sign.minor_conditions.contains(code))
                    && *code == ConditionKind::DiskNotAdmitted.code()
            }
        }
    }

    fn lets_rollout_proceed(self, code: &Name) -> bool {
        match self {
            Report::Single(it) => !it.blocks_rollout,
            Report::List(sign) => sign.minor_conditions.contains(code),
        }
    }
}

impl Reported {
    fn new(event: &Event, report: Report<'_>, code: &Name) -> Reported {
        let details = match report {
            Report::Single(condition) => Some(condition),
            Report::List(_) => None,
        };
        let is_of_follower_disks = report.is_of_follower_disks(code);
        let followers = match details {
            Some(it) if is_of_follower_disks => {
                it.peers.iter().map(|(peer, _)| peer.clone()).collect()
            }
            _ => Box::default(),
        };

        Reported {
            code: code.clone(),
            node: event.node().clone(),
            severity: report.severity(code),
            from: event.at.before(details.and_then(|it| it.lasted).unwrap_or_default()),
            until: None,
            is_cleared: false,
            is_of_follower_disks,
            is_of_second_process: is_of_follower_disks && report.lets_rollout_proceed(code),
            followers,
            details: details.cloned().map(Box::new),
        }
    }

    /// Returns the members that have the problem. A sign of life does not name the followers.
    pub(crate) fn affected(&self) -> &[Name] {
        if self.is_of_follower_disks { &self.followers } else { std::slice::from_ref(&self.node) }
    }

    pub(crate) fn is(&self, kind: ConditionKind) -> bool {
        self.code == kind.code()
    }

    pub(crate) fn overlaps(&self, from: Moment, until: Moment) -> bool {
        self.from <= until && self.until.is_none_or(|end| from < end)
    }

    pub(crate) fn jobs(&self) -> &[Name] {
        self.details.as_ref().map_or(&[], |it| &it.jobs)
    }

    pub(crate) fn has_cause(&self, code: &str) -> bool {
        self.details.as_ref().is_some_and(|it| it.cause.as_deref() == Some(code))
    }

    /// Whether all work has stopped reporting progress, not just some jobs.
    pub(crate) fn silences_work(&self) -> bool {
        self.is(ConditionKind::WorkSilent) && self.jobs().is_empty()
    }
}
