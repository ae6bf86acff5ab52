//! Converts the tasks of AI agents and their acts to data for the HTML timeline.
//!
//! An *act* is one operation of an agent, such as a model or tool call. Times are microseconds from
//! the start of the view, and texts are indexes into the page's string table.

use serde::{Serialize, Serializer};

use super::encoding::{Texts, Viewport};
use super::links::{LinkData, Linker};
use super::load::{Load, loads};
use super::task_lanes::{TaskLanes, drawn_acts};
use crate::Name;
use crate::agents::{Act, Kind, Request};
use crate::render::group::GroupChart;
use crate::render::tasks::time_range;

/// The data for `tasks.js`.
#[derive(Serialize)]
pub(super) struct TasksData {
    agents: Vec<String>,
    /// When each agent worked, in the order of `agents`.
    works: Vec<Vec<Load>>,
    /// When tasks were in progress.
    open: Vec<Load>,
    /// When tasks were stalled.
    waits: Vec<Load>,
    list: Vec<TaskData>,
    /// The number of tasks, listed or not.
    all: usize,
}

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
    summary: usize,
    resumed: usize,
    failures: usize,
    outcome: Option<String>,
    acts: Vec<ActData>,
    /// The number of acts that are left out.
    more: usize,
    links: Vec<LinkData>,
}

struct ActData {
    from: u64,
    to: u64,
    /// The name by which the script chooses how to draw it.
    shape: &'static str,
    lane: usize,
    description: usize,
    label: String,
    has_failed: bool,
}

impl TasksData {
    pub(super) fn of(group: &GroupChart, view: Viewport, texts: &mut Texts) -> TasksData {
        let tasks = &group.tasks;
        let linker = Linker::new(group, view);
        let mut list = Vec::new();
        for task in &tasks.listed {
            let lanes = TaskLanes::of(group, task);
            let links = linker.links(task, &lanes);
            list.push(TaskData::of(task, &lanes, links, view, texts));
        }

        TasksData {
            agents: tasks.agents.iter().map(|agent| agent.name.to_string()).collect(),
            works: tasks.agents.iter().map(|agent| loads(&agent.worked, view)).collect(),
            open: loads(&tasks.in_progress, view),
            waits: loads(&tasks.stalls, view),
            list,
            all: tasks.count(),
        }
    }
}

impl TaskData {
    fn of<'g>(
        task: &'g Request,
        lanes: &TaskLanes<'g>,
        links: Vec<LinkData>,
        view: Viewport,
        texts: &mut Texts,
    ) -> TaskData {
        let time = view.band(time_range(task));
        let acts = drawn_acts(task);
        TaskData {
            name: task_name(task),
            trace: format!("{:032x}", task.trace),
            task: task.task.is_some(),
            since: links.iter().filter_map(LinkData::linked_cause_time).fold(time.from, u64::min),
            from: time.from,
            to: time.to,
            summary: texts.number(task.summary()),
            resumed: task.resumed,
            failures: task.failures(),
            outcome: task.outcome().map(Name::to_string),
            acts: acts.iter().map(|act| ActData::of(act, lanes.of_act(act), view, texts)).collect(),
            more: task.acts.len() - acts.len(),
            links,
        }
    }
}

impl ActData {
    fn of(act: &Act, lane: usize, view: Viewport, texts: &mut Texts) -> ActData {
        ActData {
            from: view.at(act.start),
            to: view.at(act.end),
            shape: shape(act.kind),
            lane,
            description: texts.number(act.sentence()),
            label: label(act).map(Name::to_string).unwrap_or_default(),
            has_failed: act.error.is_some(),
        }
    }
}

impl Serialize for ActData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let ActData { from, to, shape, lane, description, label, has_failed } = self;
        (from, to, shape, lane, description, label, has_failed).serialize(serializer)
    }
}

/// Returns the task's id, or else the subject of its first act.
fn task_name(task: &Request) -> String {
    let subject = task.acts.first().and_then(|act| act.about.as_ref());
    task.task.as_ref().or(subject).map_or_else(|| "a request".to_owned(), Name::to_string)
}

fn shape(kind: Kind) -> &'static str {
    match kind {
        Kind::Announced | Kind::Awarded | Kind::Reported => "point",
        Kind::Resumed => "resume",
        Kind::Waited => "waits",
        Kind::Worked | Kind::Asked => "works",
        Kind::Model | Kind::Tool => "asks",
    }
}

/// Returns the short text beside an act: its step, outcome, model or tool.
fn label(act: &Act) -> Option<&Name> {
    match act.kind {
        Kind::Awarded => act.detail.as_ref(),
        Kind::Reported | Kind::Model | Kind::Tool => act.about.as_ref(),
        Kind::Announced | Kind::Resumed | Kind::Waited | Kind::Worked | Kind::Asked => None,
    }
}
