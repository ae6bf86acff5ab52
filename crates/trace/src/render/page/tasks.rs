//! Converts the tasks of AI agents and their acts to data for the HTML timeline.
//!
//! An *act* is one operation of an agent, such as a model or tool call. Times are microseconds from
//! the start of the view, and texts are indexes into the page's string table.

use std::collections::HashMap;

use serde::Serialize;

use super::super::GroupChart;
use super::super::tasks::time_range;
use super::{Texts, Viewport};
use crate::Name;
use crate::agents::{Act, Ancestors, Kind, Request};
use crate::time::Band;

const ACTS_MAX: usize = 200;
/// Above this many bands, a lane shows the average concurrency in `BUCKETS` buckets.
const BANDS_MAX: usize = 20_000;
const BUCKETS: usize = 4000;

/// The data for `tasks.js`. A lane is a row's index: the members, one for all tasks, the agents.
#[derive(Serialize)]
pub(super) struct TasksData {
    agents: Vec<String>,
    /// When each agent worked, in the order of `agents`.
    works: Vec<Load>,
    /// When tasks were in progress.
    open: Load,
    /// When tasks were stalled.
    waits: Load,
    list: Vec<TaskData>,
    /// The number of tasks, listed or not.
    all: usize,
}

/// Concurrency over time: each interval's start, end and number of simultaneous activities.
type Load = Vec<(u64, u64, f64)>;

#[derive(Serialize)]
struct TaskData {
    name: String,
    trace: String,
    /// Whether it is a named task.
    task: bool,
    /// The time of its earliest linked cause, or else `from`.
    since: u64,
    from: u64,
    to: u64,
    summary: usize, // An index into the string table.
    resumed: usize,
    failures: usize,
    outcome: Option<String>,
    acts: Vec<ActData>,
    /// The number of acts beyond `ACTS_MAX`, which are left out.
    more: usize,
    links: Vec<LinkData>,
}

/// An act's start, end, kind, lane, description, short label, and whether it failed.
type ActData = (u64, u64, &'static str, usize, usize, String, bool);

/// An arrow from a cause to an act: source lane and time, target lane and time, the relation, and,
/// for a span link, the list index of the task that has the cause.
type LinkData = (usize, u64, usize, u64, &'static str, Option<usize>);

/// Places acts and links on lanes.
struct Lanes<'s> {
    group: &'s GroupChart,
    view: Viewport,
    /// Maps a span (trace id, span id) to the index of its task in the list. The parent spans of
    /// acts are included, since a span link may point at one.
    task_of_span: HashMap<(u128, u64), usize>,
}

impl TasksData {
    pub(super) fn of(group: &GroupChart, view: Viewport, texts: &mut Texts) -> TasksData {
        let tasks = &group.tasks;
        let spans = |id: fn(&Act) -> u64| {
            let listed = tasks.listed.iter().enumerate();
            listed.flat_map(move |(at, task)| {
                task.acts.iter().map(move |it| ((it.trace, id(it)), at))
            })
        };
        let task_of_span = spans(|act| act.parent).chain(spans(|act| act.id)).collect();
        let lanes = Lanes { group, view, task_of_span };
        TasksData {
            agents: tasks.agents.iter().map(|(name, _)| name.to_string()).collect(),
            works: tasks.agents.iter().map(|(_, worked)| load(worked, view)).collect(),
            open: load(&tasks.in_progress, view),
            waits: load(&tasks.stalls, view),
            list: tasks.listed.iter().map(|task| lanes.task(task, texts)).collect(),
            all: tasks.count(),
        }
    }
}

impl Lanes<'_> {
    fn task(&self, task: &Request, texts: &mut Texts) -> TaskData {
        let ancestors = Ancestors::of(&task.acts);
        let time = time_range(task);
        let first = task.acts.first().and_then(|act| act.about.clone());

        let from = self.view.at(time.from);
        let links = self.links(task, &ancestors);
        let cause_times = links.iter().filter(|link| link.5.is_some()).map(|link| link.1);
        let name = task.task.as_ref().or(first.as_ref()).map(Name::to_string);

        TaskData {
            name: name.unwrap_or_else(|| "a request".to_owned()),
            trace: format!("{:032x}", task.trace),
            task: task.task.is_some(),
            since: cause_times.fold(from, u64::min),
            from,
            to: self.view.at(time.to),
            summary: texts.number(task.summary()),
            resumed: task.resumed,
            failures: task.failures(),
            outcome: task.outcome().map(Name::to_string),
            acts: task
                .acts
                .iter()
                .take(ACTS_MAX)
                .map(|act| self.act(act, &ancestors, texts))
                .collect(),
            more: task.acts.len().saturating_sub(ACTS_MAX),
            links,
        }
    }

    fn act(&self, act: &Act, ancestors: &Ancestors<'_>, texts: &mut Texts) -> ActData {
        let (kind, note) = match act.kind {
            Kind::Announced => ("point", None),
            Kind::Awarded => ("point", act.detail.as_ref()),
            Kind::Reported => ("point", act.about.as_ref()),
            Kind::Resumed => ("resume", None),
            Kind::Waited => ("waits", None),
            Kind::Worked | Kind::Asked => ("works", None),
            Kind::Model | Kind::Tool => ("asks", act.about.as_ref()),
        };
        let note = note.map(Name::to_string).unwrap_or_default();
        let (from, to) = (self.view.at(act.start), self.view.at(act.end));
        let text = texts.number(act.sentence());
        (from, to, kind, self.lane(act, ancestors), text, note, act.error.is_some())
    }

    /// Returns the lane of the member or agent that acted, or else the tasks' own lane.
    fn lane(&self, act: &Act, ancestors: &Ancestors<'_>) -> usize {
        let by = match act.kind {
            Kind::Worked => act.about.clone(),
            _ => ancestors.find(act, |act| act.by.clone()),
        };
        by.and_then(|by| self.lane_by_name(&by)).unwrap_or(self.group.nodes.len())
    }

    fn lane_by_name(&self, name: &Name) -> Option<usize> {
        let agents = &self.group.tasks.agents;
        let agent = || agents.iter().position(|(agent, _)| agent == name);
        let members = self.group.nodes.len();
        self.group.node(name).or_else(|| agent().map(|at| members + 1 + at))
    }

    /// Returns a task's arrows: delegations, resumptions, elections and span links.
    fn links(&self, task: &Request, ancestors: &Ancestors<'_>) -> Vec<LinkData> {
        let acts = || task.acts.iter().take(ACTS_MAX);
        let mut links: Vec<LinkData> = Vec::new();
        let mut works: Vec<&Act> = acts().filter(|act| act.kind == Kind::Worked).collect();
        for act in acts() {
            let (lane, at) = (self.lane(act, ancestors), self.view.at(act.start));
            match act.kind {
                Kind::Awarded => {
                    // The worker's first work that may result from this assignment.
                    let is_next = |work: &&Act| work.about == act.about && work.end >= act.start;
                    let Some(next) = works.iter().position(is_next) else { continue };
                    let work = works.remove(next);
                    let (to, begun) = (self.lane(work, ancestors), self.view.at(work.start));
                    links.push((lane, at, to, begun, "delegated by", None));
                }
                Kind::Resumed => links.extend(self.resumption(task, act, ancestors)),
                _ => {}
            }
            links.extend(self.election_link(act, lane, at, &links));
            links.extend(self.span_links(act, lane, at));
        }
        links
    }

    /// Links a resumption to the former leader's last act, or else to the start of the stall.
    fn resumption(&self, task: &Request, act: &Act, ancestors: &Ancestors<'_>) -> Option<LinkData> {
        // A resumption's `detail` begins with the name of the former leader.
        let former = Name::from(act.detail.as_ref()?.split('/').next()?);
        let before = || task.acts.iter().take_while(|other| other.start < act.start);
        let last_act = before().filter(|other| other.by.as_ref() == Some(&former)).last();
        let last_wait = || before().filter(|other| other.kind == Kind::Waited).last();
        let ended = last_act.map(|last| last.end).or_else(|| last_wait().map(|wait| wait.start))?;
        let (from, to) = (self.lane_by_name(&former)?, self.lane(act, ancestors));
        Some((from, self.view.at(ended), to, self.view.at(act.start), "resumed from", None))
    }

    /// Links a leader's election to its first act for the task.
    fn election_link(
        &self,
        act: &Act,
        lane: usize,
        at: u64,
        known: &[LinkData],
    ) -> Option<LinkData> {
        let term = act.term()?.parse::<u64>().ok()?;
        let (mut eras, leader) = (self.group.history.eras().iter(), self.group.nodes.get(lane)?);
        let from =
            self.view.at(eras.find(|era| era.term == term && era.leader == *leader)?.since.0);
        let is_known =
            known.iter().any(|link| (link.0, link.1, link.4) == (lane, from, "authorized by"));
        (!is_known).then_some((lane, from, lane, at, "authorized by", None))
    }

    /// Converts an act's span links to arrows, if they point into a listed task.
    fn span_links(&self, act: &Act, lane: usize, at: u64) -> Vec<LinkData> {
        let link = |link: &crate::agents::Link| {
            let task_index = *self.task_of_span.get(&(link.trace, link.id))?;
            let other = self.group.tasks.listed.get(task_index)?;
            let ancestors = Ancestors::of(&other.acts);
            let cause = other.acts.iter().find(|act| act.id == link.id);
            let cause = cause.or_else(|| other.acts.iter().find(|act| act.parent == link.id))?;
            let relation = match &*link.relation {
                "triggered_by" => "triggered by",
                "resumed_from" => "resumed from",
                "delegated_by" => "delegated by",
                _ => return None,
            };
            let (from, ended) = (self.lane(cause, &ancestors), self.view.at(cause.end));
            Some((from, ended, lane, at, relation, Some(task_index)))
        };
        act.links.iter().filter_map(link).collect()
    }
}

/// Returns the visible bands one by one or, if there are too many, as averages per bucket.
fn load(bands: &[Band], view: Viewport) -> Load {
    let shown = view.0;
    let bands = || bands.iter().filter(|band| band.meets(shown));
    if bands().count() <= BANDS_MAX {
        return bands().map(|band| (view.at(band.from), view.at(band.to), 1.0)).collect();
    }

    // The change of the average per bucket. An edge counts fractionally in its own bucket.
    let bucket_width = shown.len().div_ceil(BUCKETS as u64).max(1);
    let mut changes = vec![0.0; BUCKETS + 2];
    for (edge, step) in bands().flat_map(|band| [(band.from, 1.0), (band.to, -1.0)]) {
        let edge = edge.clamp(shown.from, shown.to) - shown.from;
        let bucket = usize::try_from(edge / bucket_width).unwrap_or(BUCKETS).min(BUCKETS);
        let before = (edge % bucket_width) as f64 / bucket_width as f64;
        changes[bucket] += step * (1.0 - before);
        changes[bucket + 1] += step * before;
    }

    // The running sum of the changes is each bucket's average.
    let mut count = 0.0;
    let bucket = |(change, at): (f64, u64)| {
        count += change;
        let from = shown.from + at * bucket_width;
        (view.at(from), view.at(from + bucket_width), (count * 100.0).round() / 100.0)
    };
    changes.into_iter().zip(0..).map(bucket).filter(|(_, _, count)| *count > 0.0).collect()
}
