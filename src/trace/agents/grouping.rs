//! Groups acts (agent operations, read from spans) into requests: one per task, and one for the
//! rest of each trace. A task is announced, its steps are awarded, and its outcome is reported.

use std::collections::{BTreeMap, HashSet};
use std::iter::successors;
use std::ops::Range;

use super::{Act, DEPTH_MAX, Kind};
use crate::trace::Name;

/// A task's id and the span of its announcement, or `None` for the rest of a trace.
type Key<'a> = Option<(&'a Name, u64)>;

/// Returns the positions of each request's acts. Repeated announcements of a task are left out.
pub(super) fn group(acts: &[Act]) -> Vec<Vec<usize>> {
    let mut order: Vec<usize> = (0..acts.len()).collect();
    order.sort_unstable_by_key(|at| (acts[*at].trace, acts[*at].id));
    let (mut requests, mut parts) = (Vec::new(), Vec::new());
    for trace in order.chunk_by(|one, next| acts[*one].trace == acts[*next].trace) {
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

fn split<'a>(acts: &'a [Act], trace: &[usize]) -> BTreeMap<Key<'a>, Vec<usize>> {
    let parent = |act: &&Act| {
        let found = trace.binary_search_by_key(&act.parent, |at| acts[*at].id).ok();
        found.map(|at| &acts[trace[at]])
    };
    // Finds an act's task. `Err` means that it has none, and holds its topmost act's parent span.
    let owner = |act: &'a Act| {
        let (mut key, mut top): (Key<'a>, _) = (None, 0);
        for act in successors(Some(act), parent).take(DEPTH_MAX) {
            top = act.parent;
            match &act.task {
                Some(task) if key.is_some_and(|(own, _)| own != task) => break,
                Some(task) if act.kind == Kind::Announced => return Ok((task, act.id)),
                Some(task) => key = Some((task, act.parent)),
                None => {}
            }
        }
        key.ok_or(top)
    };
    let owners: Vec<_> = trace.iter().map(|at| owner(&acts[*at])).collect();
    // The announcement's span may be lost, but a worker's span and a leader's still name it.
    let by_span: BTreeMap<u64, &Name> =
        owners.iter().flatten().map(|(task, span)| (*span, *task)).collect();
    let mut parts: BTreeMap<Key<'a>, Vec<usize>> = BTreeMap::new();
    let mut orphans = Vec::new();
    for (owner, at) in owners.into_iter().zip(trace) {
        match owner.or_else(|top| by_span.get(&top).map(|task| (*task, top)).ok_or(top)) {
            Ok(key) => parts.entry(Some(key)).or_default().push(*at),
            Err(top) => orphans.push((top, *at)),
        }
    }
    // A killed leader loses the span of its step, but not the calls that had ended in it.
    let tasks = parts.iter().filter(|_| !orphans.is_empty());
    let lost: Vec<_> =
        tasks.flat_map(|(key, own)| lost_steps(acts, own).map(|it| (*key, it))).collect();
    for (top, at) in orphans {
        let mut within = lost.iter().filter(|(_, time)| top != 0 && time.contains(&acts[at].start));
        let key = within.next().and_then(|(key, _)| *key);
        let is_ambiguous = within.any(|(other, _)| *other != key);
        parts.entry(key.filter(|_| !is_ambiguous)).or_default().push(at);
    }
    parts
}

/// For each step that a leader began itself and that has no span: the time until the next takeover.
fn lost_steps<'a>(acts: &'a [Act], task: &'a [usize]) -> impl Iterator<Item = Range<u64>> + 'a {
    let own = move || task.iter().map(move |at| &acts[*at]);
    let recorded: HashSet<_> =
        own().filter(|act| act.is_local_step()).map(|act| (&act.election, &act.detail)).collect();
    let is_lost = move |act: &&Act| {
        act.kind == Kind::Awarded
            && act.by == act.about
            && !recorded.contains(&(&act.election, &act.detail))
    };
    own().filter(is_lost).map(move |award| {
        let later = own().filter(|act| act.kind == Kind::Resumed && act.start > award.start);
        award.start..later.map(|act| act.start).min().unwrap_or(u64::MAX)
    })
}

/// The acts of one task within one trace. `positions` are their indexes.
struct Part<'a> {
    task: &'a Name,
    start: u64,
    group: Option<&'a str>,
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
