//! Finds the arrows of a task, each from a cause to an act: delegations, resumptions, elections and
//! span links.

use std::collections::{HashMap, HashSet};

use serde::{Serialize, Serializer};

use super::encoding::Viewport;
use super::task_lanes::{TaskLanes, drawn_acts};
use crate::agents::{Act, Kind, Link, Relation, Request, SpanKey};
use crate::explain::Moment;
use crate::render::group::GroupChart;
use crate::{Name, plain};

/// The span links that are drawn. The arrow from an election starts at its era, not at a span.
const DRAWN_RELATIONS: [Relation; 3] =
    [Relation::TriggeredBy, Relation::ResumedFrom, Relation::DelegatedBy];

pub(super) struct LinkData {
    cause: Anchor,
    effect: Anchor,
    relation: Relation,
    /// For a span link, the list index of the task that has the cause.
    cause_task: Option<usize>,
}

/// One end of an arrow.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Anchor {
    lane: usize,
    at: u64,
}

/// The act that a span link points at.
struct Target {
    /// The list index of its task.
    task: usize,
    end: Anchor,
}

/// Has the causes that lie outside a task, indexed once for all tasks.
pub(super) struct Linker<'g> {
    group: &'g GroupChart,
    view: Viewport,
    targets: HashMap<SpanKey, Target>,
    /// When each leadership began, by leader and term.
    elected: HashMap<(&'g Name, u64), Moment>,
}

impl<'g> Linker<'g> {
    pub(super) fn new(group: &'g GroupChart, view: Viewport) -> Linker<'g> {
        let mut elected = HashMap::new();
        if !group.tasks.listed.is_empty() {
            for era in group.history.eras() {
                elected.entry((&era.leader, era.term)).or_insert(era.since);
            }
        }
        Linker { group, view, targets: targets(group, view), elected }
    }

    pub(super) fn links(&self, task: &'g Request, lanes: &TaskLanes<'g>) -> Vec<LinkData> {
        let acts = drawn_acts(task);
        let mut unassigned: Vec<&Act> = acts.iter().filter(|it| it.kind == Kind::Worked).collect();
        let mut linked_elections = HashSet::new();

        let mut links = Vec::new();
        for act in acts {
            let start = self.start(act, lanes);
            if act.kind == Kind::Awarded {
                let Some(work) = take_result(&mut unassigned, act) else { continue };
                links.push(LinkData::new(start, self.start(work, lanes), Relation::DelegatedBy));
            }

            if let Some(interruption) = self.interruption(acts, act, lanes) {
                links.push(LinkData::new(interruption, start, Relation::ResumedFrom));
            }

            // Only a leader's first act for the task is linked to its election.
            if let Some(election) = self.election(act, start.lane)
                && linked_elections.insert(election)
            {
                links.push(LinkData::new(election, start, Relation::AuthorizedBy));
            }

            links.extend(act.links.iter().filter_map(|link| self.span_link(link, start)));
        }
        links
    }

    fn start(&self, act: &'g Act, lanes: &TaskLanes<'g>) -> Anchor {
        Anchor { lane: lanes.of_act(act), at: self.view.at(act.start) }
    }

    /// If `act` resumes the task, returns the end of the former leader's last act, or else the
    /// start of the stall.
    fn interruption(&self, acts: &[Act], act: &Act, lanes: &TaskLanes<'_>) -> Option<Anchor> {
        let former = act.former_leader()?;
        let before = &acts[..acts.partition_point(|other| other.start < act.start)];
        let ended = match before.iter().rfind(|other| other.by.as_deref() == Some(former)) {
            Some(last) => last.end,
            None => before.iter().rfind(|other| other.kind == Kind::Waited)?.start,
        };
        Some(Anchor { lane: lanes.by_name(former)?, at: self.view.at(ended) })
    }

    /// Returns the election that authorized `act`, if the member of `lane` won it.
    fn election(&self, act: &Act, lane: usize) -> Option<Anchor> {
        let leader = self.group.nodes.get(lane)?;
        let since = self.elected.get(&(leader, act.term_number()?))?;
        Some(Anchor { lane, at: self.view.at(since.0) })
    }

    /// Converts a span link to an arrow, if it points into a listed task.
    fn span_link(&self, link: &Link, effect: Anchor) -> Option<LinkData> {
        let relation = DRAWN_RELATIONS.into_iter().find(|relation| link.is(*relation))?;
        let target = self.targets.get(&link.target())?;
        Some(LinkData { cause: target.end, effect, relation, cause_task: Some(target.task) })
    }
}

impl LinkData {
    fn new(cause: Anchor, effect: Anchor, relation: Relation) -> LinkData {
        LinkData { cause, effect, relation, cause_task: None }
    }

    /// Returns the time of the cause, if this is a span link.
    pub(super) fn linked_cause_time(&self) -> Option<u64> {
        self.cause_task.is_some().then_some(self.cause.at)
    }
}

impl Serialize for LinkData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let LinkData { cause, effect, relation, cause_task } = self;
        let relation = plain(relation.code());
        (cause.lane, cause.at, effect.lane, effect.at, relation, cause_task).serialize(serializer)
    }
}

/// Finds, among the listed tasks, the act for each span that a drawn act links to.
fn targets(group: &GroupChart, view: Viewport) -> HashMap<SpanKey, Target> {
    let listed = &group.tasks.listed;
    let links = listed.iter().flat_map(drawn_acts).flat_map(|act| &act.links);
    let wanted: HashSet<SpanKey> = links.map(Link::target).collect();

    // A link may point at a span that is no act. The first act below that span then stands for it.
    // The last insertion wins, so acts are visited backwards, and their own spans after parents.
    let mut targets = HashMap::new();
    for key_of in [Act::parent_key, Act::key] {
        for (index, task) in listed.iter().enumerate() {
            let lanes = TaskLanes::of(group, task);
            for act in task.acts.iter().rev().filter(|act| wanted.contains(&key_of(act))) {
                let end = Anchor { lane: lanes.of_act(act), at: view.at(act.end) };
                targets.insert(key_of(act), Target { task: index, end });
            }
        }
    }
    targets
}

/// Removes and returns the worker's first work that may result from the assignment `award`.
fn take_result<'a>(works: &mut Vec<&'a Act>, award: &Act) -> Option<&'a Act> {
    let at = works.iter().position(|work| work.about == award.about && work.end >= award.start)?;
    Some(works.remove(at))
}
