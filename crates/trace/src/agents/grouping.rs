//! Groups agents' operations (`Act`s) into requests: one per task, and one for the rest of each
//! trace. `split` divides a trace by task, and `join` merges a task's parts from several traces.
//! Both refer to acts by their positions in `acts`. An *orphan* is an act below a span that was
//! never exported, and an *award* is a leader's assignment of a step to a worker.

mod claims;
mod orphans;

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::iter::successors;

use self::orphans::LostSteps;
use super::{Act, DEPTH_MAX, Kind};
use crate::Name;

/// One run of a task within a trace.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Task<'a> {
    id: &'a Name,
    /// The span id of its announcement.
    announcement: u64,
}

/// The positions of a trace's acts by task. `None` has the rest of the trace.
type ByTask<'a> = BTreeMap<Option<Task<'a>>, Vec<usize>>;

/// The result of walking up from an act.
#[derive(Clone, Copy)]
enum Owner<'a> {
    Task(Task<'a>),
    /// No ancestor has a task. `top` is the topmost one, or the act itself.
    Unknown {
        top: &'a Act,
    },
}

/// Returns the positions of each request's acts. Repeated announcements of a task are left out,
/// and so are the calls of a killed process that fit several tasks.
pub(super) fn group(acts: &[Act]) -> Vec<Vec<usize>> {
    group_some(acts, (0..acts.len()).collect())
}

/// Groups the acts at the positions in `order`, which must cover whole traces.
pub(super) fn group_some(acts: &[Act], mut order: Vec<usize>) -> Vec<Vec<usize>> {
    order.sort_unstable_by_key(|at| acts[*at].trace);

    let mut requests = Vec::new();
    let mut parts = Vec::new();
    for trace in order.chunk_by_mut(|one, next| acts[*one].trace == acts[*next].trace) {
        trace.sort_unstable_by_key(|at| acts[*at].id);
        for (task, positions) in split(acts, trace) {
            match task {
                Some(task) => parts.push(Part::new(acts, task.id, positions)),
                None => requests.push(positions),
            }
        }
    }

    parts.sort_by_key(|part| (part.task, part.start));
    for of_task in parts.chunk_by_mut(|one, next| one.task == next.task) {
        requests.extend(join(of_task));
    }
    requests
}

/// Divides the acts of one trace by task. `trace` has their positions, sorted by span id.
fn split<'a>(acts: &'a [Act], trace: &[usize]) -> ByTask<'a> {
    if trace.iter().all(|at| acts[*at].task.is_none()) {
        return ByTask::from([(None, trace.to_vec())]);
    }
    let owners = owners(acts, trace);

    // The announcement's span may be lost, but a worker's span and a leader's still name it.
    let mut by_announcement = BTreeMap::new();
    for owner in &owners {
        if let Owner::Task(task) = owner {
            by_announcement.insert(task.announcement, *task);
        }
    }

    let mut parts = ByTask::new();
    let mut unowned = Vec::new();
    for (owner, &at) in owners.into_iter().zip(trace) {
        match owner {
            Owner::Task(task) => parts.entry(Some(task)).or_default().push(at),
            Owner::Unknown { top } => match by_announcement.get(&top.parent) {
                Some(task) => parts.entry(Some(*task)).or_default().push(at),
                None => unowned.push((at, top)),
            },
        }
    }

    for (task, at) in assign_unowned(acts, &parts, unowned) {
        parts.entry(task).or_default().push(at);
    }
    parts
}

/// Returns the owner of each act of `trace`.
fn owners<'a>(acts: &'a [Act], trace: &[usize]) -> Vec<Owner<'a>> {
    // A *place* is an index into `trace`.
    let parent_places: Vec<Option<usize>> = trace
        .iter()
        .map(|at| trace.binary_search_by_key(&acts[*at].parent, |other| acts[*other].id).ok())
        .collect();

    let mut owners = Vec::with_capacity(trace.len());
    for (place, at) in trace.iter().enumerate() {
        let chain = successors(Some(place), |place| parent_places[*place]).take(DEPTH_MAX);
        owners.push(owner(&acts[*at], chain.map(|place| &acts[trace[place]])));
    }
    owners
}

/// Finds the task of `act` by walking up `chain`, which begins with `act`, to the announcement.
/// Without one, the parent span of the task's topmost act stands in for it.
fn owner<'a>(act: &'a Act, chain: impl Iterator<Item = &'a Act>) -> Owner<'a> {
    let mut found: Option<Task<'a>> = None;
    let mut top = act;
    for act in chain {
        top = act;
        let Some(id) = &act.task else { continue };

        // This is another task, which has submitted the one that was found.
        if found.is_some_and(|task| task.id != id) {
            break;
        }
        if act.kind == Kind::Announced {
            return Owner::Task(Task { id, announcement: act.id });
        }
        found = Some(Task { id, announcement: act.parent });
    }
    found.map_or(Owner::Unknown { top }, Owner::Task)
}

/// Finds the task, if any, of the acts that have none above them. `unowned` has the position of
/// each, and its topmost ancestor.
///
/// A killed process loses the span of its step, but not the calls that had ended in it.
fn assign_unowned<'a>(
    acts: &'a [Act],
    tasks: &ByTask<'a>,
    unowned: Vec<(usize, &Act)>,
) -> Vec<(Option<Task<'a>>, usize)> {
    let lost_steps = LazyCell::new(|| LostSteps::of(acts, tasks));
    let mut assigned = Vec::with_capacity(unowned.len());
    for (at, top) in unowned {
        let task = match tasks.keys().next() {
            Some(only) if tasks.len() == 1 && top.is_orphan => *only,
            _ => lost_steps.task_of(top),
        };

        // An orphan that cannot be assigned to one of the trace's tasks is left out.
        let is_left_out = task.is_none() && top.is_orphan;
        if !is_left_out {
            assigned.push((task, at));
        }
    }
    assigned
}

/// The acts of one task within one trace. `positions` are their indexes.
struct Part<'a> {
    task: &'a Name,
    start: u64,
    group: Option<&'a str>,
    /// Whether it has more than announcements.
    has_work: bool,
    is_reported: bool,
    positions: Vec<usize>,
}

impl<'a> Part<'a> {
    fn new(acts: &'a [Act], task: &'a Name, positions: Vec<usize>) -> Part<'a> {
        let own = || positions.iter().map(|at| &acts[*at]);
        Part {
            task,
            start: own().map(|act| act.start).min().unwrap_or_default(),
            group: own().find_map(Act::group),
            has_work: own().any(|act| act.kind != Kind::Announced),
            is_reported: own().any(|act| act.kind == Kind::Reported),
            positions,
        }
    }

    /// Whether this part may continue `run`. An unknown group fits any.
    fn may_continue(&self, run: &OpenRun<'_>) -> bool {
        self.group.is_none() || run.group.is_none() || self.group == run.group
    }
}

/// A run of a task that has no report so far.
struct OpenRun<'a> {
    group: Option<&'a str>,
    /// Its index among the runs of the task.
    index: usize,
}

/// Joins one task id's parts into runs. Work after a report, or in another group, is a new run.
fn join(parts: &mut [Part<'_>]) -> Vec<Vec<usize>> {
    // Of a task that was only announced, the first announcement counts.
    if !parts.iter().any(|part| part.has_work) {
        return vec![std::mem::take(&mut parts[0].positions)];
    }

    let mut runs: Vec<Vec<usize>> = Vec::new();
    let mut open: Vec<OpenRun<'_>> = Vec::new();
    for part in parts.iter_mut().filter(|part| part.has_work) {
        let run = match open.iter().position(|run| part.may_continue(run)) {
            Some(found) => open.swap_remove(found),
            None => {
                runs.push(Vec::new());
                OpenRun { group: None, index: runs.len() - 1 }
            }
        };

        runs[run.index].append(&mut part.positions);
        if !part.is_reported {
            open.push(OpenRun { group: run.group.or(part.group), ..run });
        }
    }
    runs
}
