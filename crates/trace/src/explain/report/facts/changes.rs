//! The table of changes by time: starts, stops, orders, members, releases, settings and schedules.

mod summary;

use std::time::Duration;

use serde_json::json;

use self::summary::Focus;
use super::{Line, Row, Table, when};
use crate::event::Event;
use crate::explain::diagnosis::ranking::JUST_NOW;
use crate::explain::diagnosis::ranking::NEAR;
use crate::explain::report::signs::describe_handover;
use crate::explain::report::words::list;
use crate::explain::timeline::codes::Reason;
use crate::explain::timeline::eras::Era;
use crate::explain::timeline::history::History;
use crate::explain::timeline::members::Maintenance;
use crate::explain::timeline::process::Process;
use crate::moment::{Moment, iso};
use crate::name::plain;
use crate::sorting::OrderBy;
use crate::{Fact, Name, legacy, printable};
use hustings::internal::conditions::ConditionKind::FollowersDisconnected;

/// The most rows in the full report: before the incident, from it on, and of the last 15 minutes.
const LISTED_MAX: usize = 100;
/// Members that do the same within this time share a row.
const TOGETHER: Duration = Duration::from_secs(1);
const UNRECORDED: &str = "exited without a recorded shutdown";

/// The changes up to a time, the oldest first.
pub(in crate::explain::report) struct Changes {
    all: Vec<Change>,
    /// The end of the evidence, if they reach it.
    now: Option<Moment>,
}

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

impl Changes {
    pub(in crate::explain::report) fn until(history: &History, until: Moment) -> Changes {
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
        Changes { all, now: Some(history.span().1).filter(|end| *end <= until) }
    }

    /// Returns the time of the newest change, other than a stop, which the voters show.
    pub(in crate::explain::report) fn newest(&self) -> Option<Moment> {
        self.all.iter().rfind(|it| it.step != Step::Stop).map(|it| it.at)
    }

    /// `from` is the beginning of the incident. The short form has the changes near `incident`.
    pub(super) fn table(
        &self,
        history: &History,
        from: Moment,
        incident: (Moment, Moment),
    ) -> Table {
        let Changes { all, now } = self;
        let earlier = all.partition_point(|change| change.at < from);
        let (near, later) = all.split_at(all.len().min(earlier + LISTED_MAX));
        let is_recent = |it: &&Change| now.is_some_and(|now| now.since(it.at) <= JUST_NOW);
        let recent = later[later.len().saturating_sub(LISTED_MAX)..].iter().filter(is_recent);

        let row = |change: &Change| {
            let json = json!({ "at": iso(change.at), "what": change.describe() });
            Row::new(vec![when(history, change.at), change.describe()], json)
        };
        let listed = near[earlier.saturating_sub(LISTED_MAX)..].iter().chain(recent);
        let rows = Vec::from_iter(listed.map(row));

        let title = match all.len() - rows.len() {
            0 => "Changes".to_owned(),
            unlisted => format!("Changes, without {unlisted} that are further from the incident"),
        };
        Table::new(title, rows, vec![summary::line(history, all, Focus { incident, now: *now })])
    }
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

                let release = history.members.process_of(event)?.settings.get("release");
                if reason == Reason::Request
                    && release.is_some_and(|it| legacy::records_lapse_as_request(it))
                {
                    return None;
                }
                format!("gave up leadership ({})", describe_handover(&reason))
            }
            // The followers' own records show such a break only from their next election on.
            Fact::Condition(it) if it.holds && it.condition == FollowersDisconnected.code() => {
                format!("reported that {}", printable(&it.text))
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
