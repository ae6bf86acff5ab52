//! Groups agents' operations (`Act`s) into requests: one per task, and one for the rest of each
//! trace. `split` divides a trace by task, and `join` merges a task's parts from several traces.
//! Both refer to acts by their positions in `acts`. An *orphan* is an act below a span that was
//! never exported, and an *award* is a leader's assignment of a step to a worker.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::iter::successors;
use std::ops::Bound::{Excluded, Unbounded};

use super::awards::lost_awards;
use super::{Act, DEPTH_MAX, Kind};
use crate::Name;

/// A task's id and the span of its announcement, or `None` for the rest of a trace.
type Key<'a> = Option<(&'a Name, u64)>;

/// Returns the positions of each request's acts. Repeated announcements of a task are left out,
/// and so are the calls of a killed process that fit several tasks.
pub(super) fn group(acts: &[Act]) -> Vec<Vec<usize>> {
    group_some(acts, (0..acts.len()).collect())
}

/// Groups the acts at the positions in `order`, which must cover whole traces.
pub(super) fn group_some(acts: &[Act], mut order: Vec<usize>) -> Vec<Vec<usize>> {
    order.sort_unstable_by_key(|at| acts[*at].trace);
    let (mut requests, mut parts) = (Vec::new(), Vec::new());
    for trace in order.chunk_by_mut(|one, next| acts[*one].trace == acts[*next].trace) {
        trace.sort_unstable_by_key(|at| acts[*at].id);
        for (key, positions) in split(acts, trace) {
            match key {
                Some((task, _)) => parts.push(Part::new(acts, task, positions)),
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
fn split<'a>(acts: &'a [Act], trace: &[usize]) -> BTreeMap<Key<'a>, Vec<usize>> {
    // A *place* is an index into `trace`.
    let place_of = |id: u64| trace.binary_search_by_key(&id, |at| acts[*at].id).ok();
    let parents = Vec::from_iter(trace.iter().map(|at| place_of(acts[*at].parent)));

    // Finds an act's task by walking up to the announcement. Without one, the parent span of the
    // task's topmost act stands in for it. `Err` means that there is no task, and holds the topmost
    // ancestor.
    let owner = |place: usize| {
        let (mut key, mut top): (Key<'a>, &'a Act) = (None, &acts[trace[place]]);
        for place in successors(Some(place), |place| parents[*place]).take(DEPTH_MAX) {
            let act = &acts[trace[place]];
            top = act;
            match &act.task {
                Some(task) if key.is_some_and(|(own, _)| own != task) => break,
                Some(task) if act.kind == Kind::Announced => return Ok((task, act.id)),
                Some(task) => key = Some((task, act.parent)),
                None => {}
            }
        }
        key.ok_or(top)
    };
    let owners: Vec<_> = (0..trace.len()).map(owner).collect();

    // The announcement's span may be lost, but a worker's span and a leader's still name it.
    let by_span: BTreeMap<u64, &Name> =
        owners.iter().flatten().map(|(task, span)| (*span, *task)).collect();
    let mut parts: BTreeMap<Key<'a>, Vec<usize>> = BTreeMap::new();
    let mut orphans = Vec::new();
    for (owner, at) in owners.into_iter().zip(trace) {
        match owner
            .or_else(|top| by_span.get(&top.parent).map(|task| (*task, top.parent)).ok_or(top))
        {
            Ok(key) => parts.entry(Some(key)).or_default().push(*at),
            Err(top) => orphans.push((top, *at)),
        }
    }
    if orphans.is_empty() {
        return parts;
    }

    // A killed process loses the span of its step, but not the calls that had ended in it.
    let tasks: Vec<Key<'a>> = parts.keys().copied().collect();
    let lost: Vec<_> = parts.iter().flat_map(|(key, own)| lost_steps(acts, *key, own)).collect();
    for (top, at) in orphans {
        let task = match tasks[..] {
            [only] if top.is_orphan() => only,
            _ => task_of(top, &lost),
        };
        // An orphan that cannot be assigned to one of the trace's tasks is left out.
        if task.is_some() || tasks.is_empty() || !top.is_orphan() {
            parts.entry(task).or_default().push(at);
        }
    }
    parts
}

/// An attempt at a step whose spans are missing.
struct LostStep<'a> {
    task: Key<'a>,
    award: &'a Act,
    /// The start of the next attempt, or the end of the task.
    until: u64,
}

/// Returns the lost attempts among a task's acts `own`, each with the time by which it was over.
fn lost_steps<'a>(acts: &'a [Act], task: Key<'a>, own: &[usize]) -> Vec<LostStep<'a>> {
    // The starts of the acts that can end an attempt. `detail` is the name of an awarded step.
    let mut starts: HashMap<(Kind, Option<&Name>), BTreeSet<u64>> = HashMap::new();
    for act in own.iter().map(|at| &acts[*at]) {
        if matches!(act.kind, Kind::Awarded | Kind::Resumed | Kind::Reported) {
            let step = act.detail.as_ref().filter(|_| act.kind == Kind::Awarded);
            starts.entry((act.kind, step)).or_default().insert(act.start);
        }
    }

    let step = |at: usize| {
        let award = &acts[at];
        let next = |key| starts.get(&key)?.range((Excluded(award.start), Unbounded)).next();

        // A new leader ends a step that the former one ran itself.
        let takeover = next((Kind::Resumed, None)).filter(|_| award.by == award.about);
        let repeat = next((Kind::Awarded, award.detail.as_ref()));
        let ends = [takeover, repeat, next((Kind::Reported, None))];
        LostStep { task, award, until: ends.into_iter().flatten().min().map_or(u64::MAX, |it| *it) }
    };
    lost_awards(acts, own, &HashSet::new()).into_iter().map(step).collect()
}

/// Returns the only task that had a lost step open when `top`, the topmost act of a subtree without
/// a task, began. Steps awarded to the agent that performed `top` take precedence.
fn task_of<'a>(top: &Act, lost: &[LostStep<'a>]) -> Key<'a> {
    let fits = |step: &&LostStep<'a>| {
        // A step that the leader ran itself may also claim an act that is no orphan, unless that is
        // a root span (parent 0).
        let is_local = step.award.by == step.award.about;
        (top.is_orphan() || is_local && top.parent != 0)
            && (step.award.start..step.until).contains(&top.start)
    };
    let mut open: Vec<_> = lost.iter().filter(fits).collect();
    if open.iter().any(|step| step.award.about == top.by) {
        open.retain(|step| step.award.about == top.by);
    }

    let task = open.first()?.task;
    if open.iter().all(|step| step.task == task) { task } else { None }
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
}

/// Joins one task id's parts. Work after a report, or in another group, is a new task.
fn join(parts: &mut [Part<'_>]) -> Vec<Vec<usize>> {
    if !parts.iter().any(|part| part.has_work) {
        return vec![std::mem::take(&mut parts[0].positions)];
    }
    let mut tasks: Vec<Vec<usize>> = Vec::new();

    // The tasks without a report so far: their group, and their index in `tasks`.
    let mut open: Vec<(Option<&str>, usize)> = Vec::new();
    for part in parts.iter_mut().filter(|part| part.has_work) {
        let fits = |group: Option<&str>| group.zip(part.group).is_none_or(|(own, new)| own == new);
        let (group, at) = match open.iter().position(|(group, _)| fits(*group)) {
            Some(found) => open.swap_remove(found),
            None => {
                tasks.push(Vec::new());
                (None, tasks.len() - 1)
            }
        };
        tasks[at].append(&mut part.positions);
        open.extend((!part.is_reported).then_some((group.or(part.group), at)));
    }
    tasks
}
