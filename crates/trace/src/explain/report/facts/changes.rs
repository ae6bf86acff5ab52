//! The table of changes by time: starts, stops, orders, members, releases, settings and schedules.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use super::{Line, Row, Table, when};
use crate::explain::diagnosis::ranking::JUST_NOW;
use crate::explain::diagnosis::ranking::NEAR;
use crate::explain::report::signs::describe_handover;
use crate::explain::report::words::{grouped, list, short_list};
use crate::explain::timeline::codes::Reason;
use crate::explain::timeline::eras::Era;
use crate::explain::timeline::event::Event;
use crate::explain::timeline::history::History;
use crate::explain::timeline::members::Maintenance;
use crate::explain::timeline::moment::{Moment, iso};
use crate::explain::timeline::process::Process;
use crate::name::plain;
use crate::sorting::OrderBy;
use crate::{Fact, Name, printable};
use hustings::internal::conditions::ConditionKind::FollowersDisconnected;

/// The most rows before the incident, and from it on, in the full report.
const LISTED_MAX: usize = 100;
/// The most kinds of change that the short form describes. It counts the others.
const KINDS_MAX: usize = 4;
/// Members that do the same within this time share a row.
const TOGETHER: Duration = Duration::from_secs(1);
const UNRECORDED: &str = "exited without a recorded shutdown";

struct Change {
    at: Moment,
    nodes: Vec<Name>,
    /// What those members did.
    what: String,
    /// The same without times, and the time within which it happened.
    kind: String,
    span: (Moment, Moment),
    /// The same of several members, if it differs.
    plural: Option<&'static str>,
    step: Step,
    /// How often they did it again at once, as a start that keeps failing does.
    repeats: usize,
}

/// In the order in which the short form prefers them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Restart,
    Stop,
    Start,
    Other,
    /// A member's first recorded start, with nothing unusual about it.
    FirstStart,
}

/// Lists the changes up to `until`. `from` is the beginning of the incident.
pub(super) fn table(
    history: &History,
    from: Moment,
    until: Moment,
    focus: (Moment, Moment),
) -> Table {
    let mut all = Vec::new();
    for node in history.members.nodes() {
        add_processes(&mut all, history, history.members.processes(node));
    }
    let maintenance = history.members.maintenance(Moment::default(), until);
    all.extend(maintenance.iter().map(|(at, node, it)| Change {
        plural: Some(it.describe_several()),
        ..Change::new(*at, node, it.describe())
    }));
    all.extend(history.events.iter().filter_map(|event| Change::of_event(history, event)));
    all.extend(history.eras().iter().filter_map(Change::of_received_handover));
    all.retain(|change| change.at <= until);
    all.order_by_key(|change| change.at);

    all.dedup_by(|next, last| last.absorbs_restart(next, history));
    all.dedup_by(|next, last| last.absorbs_same(next));

    let earlier = all.partition_point(|change| change.at < from);
    let listed = &all[earlier.saturating_sub(LISTED_MAX)..all.len().min(earlier + LISTED_MAX)];
    let row = |change: &Change| {
        let json = json!({ "at": iso(change.at), "what": change.describe() });
        Row::new(vec![when(history, change.at), change.describe()], json)
    };
    let title = match all.len() - listed.len() {
        0 => "Changes".to_owned(),
        unlisted => format!("Changes, without the {unlisted} furthest from the incident"),
    };
    Table::new(title, listed.iter().map(row).collect(), vec![summary(history, &all, focus)])
}

/// Counts all changes, and describes each kind of those near the time from `from` to `until`.
fn summary(history: &History, all: &[Change], (from, until): (Moment, Moment)) -> Line {
    let distance = |it: &&Change| from.since(it.at).max(it.at.since(until));
    let mut kinds = grouped(all.iter().filter(|it| distance(it) <= JUST_NOW), |it| &it.kind);
    kinds.order_by_key(|kind| (kind[0].step, kind.iter().map(distance).min()));
    let others = kinds.iter().filter(|kind| kind[0].step != Step::FirstStart).count();
    kinds.truncate(others.clamp(1, KINDS_MAX));
    kinds.order_by_key(|kind| kind[0].at);

    let second = |at| when(history, at).split('.').next().unwrap_or_default().to_owned();
    let describe = |kind: &Vec<&Change>| {
        let (first, nodes) = (kind[0], short_list(kind.iter().flat_map(|it| &it.nodes)));
        let what = first.plural.filter(|_| nodes != *first.nodes[0]).unwrap_or(&first.kind);
        let mut time = vec![second(first.span.0), second(kind[kind.len() - 1].span.1)];
        time.dedup();
        let all = kind.iter().flat_map(|it| &it.nodes);
        let count: usize = kind.iter().map(|it| it.nodes.len() * (it.repeats + 1)).sum();
        let is_repeated = count > BTreeSet::from_iter(all).len();
        let times = is_repeated.then(|| format!("{count} in all, "));
        format!("{nodes} {what} ({}{})", times.unwrap_or_default(), time.join(" to "))
    };
    let mut parts = Vec::from_iter(kinds.iter().map(describe));
    let more = all.len() - kinds.iter().map(Vec::len).sum::<usize>();
    match (parts.len(), more) {
        (0, _) => parts.push("none near the incident".to_owned()),
        (_, 0) => {}
        _ => parts.push(format!("and {more} more")),
    }
    Line::new(format!("Changes ({}): {}.", all.len(), parts.join("; ")))
}

/// Adds the starts and the ends of one member's processes.
fn add_processes(changes: &mut Vec<Change>, history: &History, processes: &[Process]) {
    for (at, process) in processes.iter().enumerate() {
        if process.has_start {
            // A lost disk takes its records with it, and shows as a first start after an election.
            let is_late = !history.eras_until(process.first).is_empty();
            let (step, what) = match processes[..at].last() {
                Some(former) => (Step::Start, format!("started{}", differences(former, process))),
                None if is_late && process.incarnation == 1 => {
                    (Step::Start, "started with an empty disk".to_owned())
                }
                None => (Step::FirstStart, "started".to_owned()),
            };
            changes.push(Change { step, ..Change::new(process.first, &process.node, what) });
        }

        let next = processes.get(at + 1).map(|next| next.first).filter(|at| *at >= process.last);
        if process.has_exited() || next.is_some() {
            let end =
                Change::new(process.ended_at(), &process.node, process.describe_end(history, next));
            let is_dated = process.is_stopped || process.stop.is_some() || process.is_incomplete;
            let range =
                (process.last.max(process.heard_at), process.refused_at.or(next).unwrap_or(end.at));
            let span = if is_dated || range.0 > range.1 { end.span } else { range };
            changes.push(Change { step: Step::Stop, span, ..end });
        }
    }
}

/// Describes what `process` has that `former` had not. A setting counts if both recorded it.
fn differences(former: &Process, process: &Process) -> String {
    let mut found = Vec::new();
    if process.has_replaced_disk {
        found.push("a disk that another has replaced".to_owned());
    } else if process.has_lost_disk {
        found.push("an empty disk or an older copy".to_owned());
    }
    for (name, value) in &process.settings {
        if let Some(before) = former.settings.get(name).filter(|before| *before != value) {
            found.push(format!("{name} {value} (was {before})"));
        }
    }
    if found.is_empty() { String::new() } else { format!(" with {}", list(&found)) }
}

impl Change {
    fn new(at: Moment, node: &Name, what: impl Into<String>) -> Change {
        let (what, nodes): (String, _) = (what.into(), vec![node.clone()]);
        let kind = without_range(&what).to_owned();
        Change {
            at,
            nodes,
            what,
            kind,
            span: (at, at),
            plural: None,
            step: Step::Other,
            repeats: 0,
        }
    }

    fn describe(&self) -> String {
        let what = self.plural.filter(|_| self.nodes.len() > 1).unwrap_or(&self.what);
        match self.repeats {
            0 => format!("{} {what}", list(&self.nodes)),
            more => format!("{} {what} ({} times within a minute)", list(&self.nodes), more + 1),
        }
    }

    fn of_event(history: &History, event: &Event) -> Option<Change> {
        let what = match &event.record.fact {
            Fact::JobOrdered { job, action, by, .. } => {
                format!("took an order by {by}: {action} job {job}")
            }
            fact @ Fact::JobDeclared { .. } => fact.told(None),
            Fact::Handover { reason } => {
                // A shutdown, drain, removal or failure already appears as a row or as a cause.
                let era = history.eras_until(event.at).last()?;
                let reason = Reason::of(reason);
                let is_shown_elsewhere = matches!(
                    reason,
                    Reason::Shutdown | Reason::Drain | Reason::Removal | Reason::Failure
                );
                if is_shown_elsewhere || (era.until.is_some() && !era.ended_as_planned()) {
                    return None;
                }

                // These releases also recorded a lost lease as a request.
                let release = history.members.process_of(event)?.settings.get("release");
                if reason == Reason::Request
                    && release.is_some_and(|it| *it == "0.1.0" || *it == "0.1.1")
                {
                    return None;
                }
                format!("gave up leadership ({})", describe_handover(&reason))
            }
            // The followers' own records show such a break only from their next election on.
            Fact::Condition { condition, holds: true, text, .. }
                if *condition == FollowersDisconnected.code() =>
            {
                format!("reported that {}", printable(text))
            }
            Fact::StartFailed { error, .. } => format!("could not start: {}", printable(error)),
            _ => return None,
        };
        Some(Change::new(event.at, event.node(), what))
    }

    /// A leader without records has told its successor why it left. A failure is a cause instead.
    fn of_received_handover(era: &Era) -> Option<Change> {
        let (reason, _) = era.received_handover.as_ref().filter(|_| era.end.is_none())?;
        let what = format!("gave up leadership ({})", describe_handover(reason));
        (!matches!(reason, Reason::Failure | Reason::CommitStalled))
            .then(|| Change::new(era.led_until(), &era.leader, what))
    }

    /// Joins a start to the stop of the same member, if nothing else changed between them.
    fn absorbs_restart(&mut self, next: &Change, history: &History) -> bool {
        let is_restart =
            self.step == Step::Stop && next.step == Step::Start && self.nodes == next.nodes;
        if is_restart {
            self.what += &format!(", and at {} {}", when(history, next.at), next.what);
            self.kind += &format!(", and {}", next.kind);
            (self.step, self.span.1) = (Step::Restart, next.at);
        }
        is_restart
    }

    /// Joins the same change of another member at about the same time, or its repetition.
    fn absorbs_same(&mut self, next: &Change) -> bool {
        if self.what != next.what {
            return false;
        }
        if self.nodes == next.nodes && next.at.since(self.at) <= NEAR {
            (self.repeats, self.span.1) = (self.repeats + 1, next.span.1);
            return true;
        }

        let is_together = next.at.since(self.at) <= TOGETHER && self.repeats == 0;
        let is_joined = is_together && !self.nodes.contains(&next.nodes[0]);
        if is_joined {
            self.nodes.extend_from_slice(&next.nodes);
            self.nodes.sort();
        }
        is_joined
    }
}

impl Process {
    /// Returns the time of its last record. After a crash, it is when a peer found its port closed,
    /// or else the last time at which it is known to have run.
    pub(super) fn ended_at(&self) -> Moment {
        if self.is_stopped || (self.is_incomplete && self.refused_at.is_none()) {
            return self.last;
        }
        self.refused_at.unwrap_or(self.last.max(self.heard_at))
    }

    /// `next` is the start of the process that replaced it.
    pub(super) fn describe_end(&self, history: &History, next: Option<Moment>) -> String {
        let reason = self.stop.as_ref().map(|(reason, detail)| match detail {
            // The detail is `signal 15, SIGTERM`.
            Some(detail) if reason.code() == "signal" => {
                format!(" ({})", printable(detail.rsplit(", ").next().unwrap_or(detail)))
            }
            Some(detail) => format!(" ({}: {})", plain(reason.code()), printable(detail)),
            None => format!(" ({})", plain(reason.code())),
        });
        match reason {
            _ if self.is_stopped => format!("shut down{}", reason.unwrap_or_default()),
            Some(reason) => format!("exited before it finished shutting down{reason}"),
            None if self.is_incomplete => "ran on, but its records end here".to_owned(),
            None => {
                let from = self.last.max(self.heard_at);
                let until = self.refused_at.or(next).filter(|until| until.since(from) > TOGETHER);
                let range = until.map(|it| {
                    format!(", between {} and {}", when(history, from), when(history, it))
                });
                format!("{UNRECORDED}{}", range.unwrap_or_default())
            }
        }
    }
}

/// Returns a text of `describe_end` without its times.
pub(super) fn without_range(end: &str) -> &str {
    if end.starts_with(UNRECORDED) { UNRECORDED } else { end }
}

impl Maintenance {
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Maintenance::Added => "became a voter",
            Maintenance::Removed => "was removed",
            Maintenance::Drained => "was drained",
            Maintenance::Undrained => "was undrained",
        }
    }

    fn describe_several(self) -> &'static str {
        match self {
            Maintenance::Added => "became voters",
            Maintenance::Removed => "were removed",
            Maintenance::Drained => "were drained",
            Maintenance::Undrained => "were undrained",
        }
    }
}
