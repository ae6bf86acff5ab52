//! The table of changes by time: starts, stops, orders, members, releases, settings and schedules.

mod summary;

use std::time::Duration;

use serde_json::json;

use self::summary::Focus;
use super::{Line, Row, Table, when};
use crate::event::Event;
use crate::explain::diagnosis::ranking::{JUST_NOW, NEAR};
use crate::explain::report::signs::describe_handover;
use crate::explain::report::words::list;
use crate::explain::timeline::codes::Reason;
use crate::explain::timeline::eras::Era;
use crate::explain::timeline::history::History;
use crate::explain::timeline::members::Maintenance;
use crate::explain::timeline::process::Process;
use crate::moment::{Moment, iso};
use crate::sorting::OrderBy;
use crate::{Fact, Name, legacy, printable};
use hustings::internal::conditions::ConditionKind::FollowersDisconnected;

/// The most rows in the full report: before the incident, from it on, and of the last 15 minutes.
const LISTED_MAX: usize = 100;
/// Members that do the same within this time share a row.
const TOGETHER: Duration = Duration::from_secs(1);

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
    /// The same without times.
    kind: String,
    /// It happened between these times, with its repeats.
    earliest: Moment,
    latest: Moment,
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

        let end = history.span().1;
        Changes { all, now: (end <= until).then_some(end) }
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
        let rows = Vec::from_iter(self.listed(from).map(|change| change.row(history)));
        let title = match self.all.len() - rows.len() {
            0 => "Changes".to_owned(),
            unlisted => format!("Changes, without {unlisted} that are further from the incident"),
        };

        let focus = Focus { from: incident.0, until: incident.1, now: self.now };
        Table::new(title, rows, vec![summary::line(history, &self.all, focus)])
    }

    /// Returns the last changes before `from`, the first ones from then on, and the recent ones.
    fn listed(&self, from: Moment) -> impl Iterator<Item = &Change> {
        let earlier = self.all.partition_point(|change| change.at < from);
        let (near, later) = self.all.split_at(self.all.len().min(earlier + LISTED_MAX));
        let near = &near[earlier.saturating_sub(LISTED_MAX)..];

        let newest = later[later.len().saturating_sub(LISTED_MAX)..].iter();
        let recent = newest.filter(|it| self.now.is_some_and(|now| now.since(it.at) <= JUST_NOW));
        near.iter().chain(recent)
    }
}

/// Adds the starts and the ends of one member's processes.
fn add_processes(changes: &mut Vec<Change>, history: &History, processes: &[Process]) {
    for (at, process) in processes.iter().enumerate() {
        if process.has_start {
            changes.push(Change::of_start(history, processes[..at].last(), process));
        }

        // A process that began while this one still ran has not replaced it.
        let next = processes.get(at + 1).map(|next| next.first).filter(|at| *at >= process.last);
        if process.has_exited() || next.is_some() {
            changes.push(Change::of_end(history, process, next));
        }
    }
}

/// Whether a handover at `event` gets a row.
fn lists_handover(history: &History, event: &Event, reason: &Reason) -> bool {
    // A shutdown, drain, removal or failure already appears as a row or as a cause.
    if matches!(reason, Reason::Shutdown | Reason::Drain | Reason::Removal | Reason::Failure) {
        return false;
    }

    let Some(era) = history.eras_until(event.at).last() else { return false };
    if era.until.is_some() && !era.ended_as_planned() {
        return false;
    }

    let Some(process) = history.members.process_of(event) else { return false };
    let release = process.settings.get("release");
    let may_be_lapse = *reason == Reason::Request
        && release.is_some_and(|it| legacy::records_lapse_as_request(it));
    !may_be_lapse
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
        let what = what.into();
        Change {
            at,
            nodes: vec![node.clone()],
            kind: what.clone(),
            what,
            earliest: at,
            latest: at,
            plural: None,
            step: Step::Other,
            repeats: 0,
        }
    }

    /// `former` is the member's process before this one, if it has any records.
    fn of_start(history: &History, former: Option<&Process>, process: &Process) -> Change {
        // A lost disk takes its records with it, and shows as a first start after an election.
        let is_late = !history.eras_until(process.first).is_empty();
        let (step, what) = match former {
            Some(former) => (Step::Start, format!("started{}", differences(former, process))),
            None if is_late && process.incarnation == 1 => {
                (Step::Start, "started with an empty disk".to_owned())
            }
            None => (Step::FirstStart, "started".to_owned()),
        };
        Change { step, ..Change::new(process.first, &process.node, what) }
    }

    /// `next` is the start of the process that replaced it.
    fn of_end(history: &History, process: &Process, next: Option<Moment>) -> Change {
        let at = process.ended_at();
        let (earliest, latest) = process.exited_between(next).unwrap_or((at, at));
        let end = process.describe_end(next);
        Change {
            what: end.with_times(history),
            earliest,
            latest,
            step: Step::Stop,
            ..Change::new(at, &process.node, end.words)
        }
    }

    fn of_event(history: &History, event: &Event) -> Option<Change> {
        let what = match &event.record.fact {
            Fact::JobOrdered { job, action, by, .. } => {
                format!("took an order by {by}: {action} job {job}")
            }
            fact @ Fact::JobDeclared { .. } => fact.told(None),
            Fact::Handover { reason } => {
                let reason = Reason::of(reason);
                if !lists_handover(history, event, &reason) {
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
        let (reason, _) = era.received_handover.as_ref()?;
        if era.end.is_some() || matches!(reason, Reason::Failure | Reason::CommitStalled) {
            return None;
        }
        let what = format!("gave up leadership ({})", describe_handover(reason));
        Some(Change::new(era.led_until(), &era.leader, what))
    }

    fn row(&self, history: &History) -> Row {
        let what = self.describe();
        let json = json!({ "at": iso(self.at), "what": what });
        Row::new(vec![when(history, self.at), what], json)
    }

    fn describe(&self) -> String {
        let what = match self.plural {
            Some(plural) if self.nodes.len() > 1 => plural,
            _ => &self.what,
        };
        match self.repeats {
            0 => format!("{} {what}", list(&self.nodes)),
            more => format!("{} {what} ({} times within a minute)", list(&self.nodes), more + 1),
        }
    }

    /// Joins a start to the stop of the same member, if nothing else changed between them.
    fn absorbs_restart(&mut self, next: &Change, history: &History) -> bool {
        let is_restart =
            self.step == Step::Stop && next.step == Step::Start && self.nodes == next.nodes;
        if is_restart {
            self.what += &format!(", and at {} {}", when(history, next.at), next.what);
            self.kind += &format!(", and {}", next.kind);
            self.step = Step::Restart;
            self.latest = next.at;
        }
        is_restart
    }

    /// Joins the same change of another member at about the same time, or its repetition.
    fn absorbs_same(&mut self, next: &Change) -> bool {
        if self.what != next.what {
            return false;
        }
        if self.nodes == next.nodes && next.at.since(self.at) <= NEAR {
            self.repeats += 1;
            self.latest = next.latest;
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
