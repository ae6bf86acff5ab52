//! Selects the AI agents' tasks (`Request`s) to draw beside a group's elections.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use crate::agents::{Act, Kind, Request, requests};
use crate::explain::{History, Moment};
use crate::time::{Band, nanos};
use crate::{Name, OrderBy};

const LISTED_MAX: usize = 300;
const AGENTS_MAX: usize = 12;

#[derive(Debug, Default)]
pub(super) struct Tasks {
    /// The busiest agents, each with the time ranges in which it worked.
    pub(super) agents: Vec<(Name, Vec<Band>)>,
    /// The time range of each task, listed or not.
    pub(super) in_progress: Vec<Band>,
    /// The time ranges in which a task was stalled.
    pub(super) stalls: Vec<Band>,
    /// The tasks shown in detail: first the failed ones, then the resumed, then the longest.
    pub(super) listed: Vec<Request>,
}

/// Groups the acts (operations of agents, such as model calls) into requests. First corrects each
/// act's times by the clock offset of its member, so that it lines up with the elections.
pub(super) fn clock_corrected_requests(mut acts: Vec<Act>, histories: &[History]) -> Vec<Request> {
    const HOUR: u64 = 3_600_000_000_000;

    // Clock offsets are computed once per group and hour.
    let mut offsets_by_hour = HashMap::new();
    for act in &mut acts {
        let Some(group) = group_index(act, histories) else { continue };
        let Some(member) = &act.by else { continue };
        let offsets = offsets_by_hour
            .entry((group, act.start / HOUR))
            .or_insert_with(|| histories[group].offsets(Moment(act.start)));
        act.start = offsets.correct(member, act.start);
        act.end = offsets.correct(member, act.end);
    }
    requests(&acts)
}

/// Returns the index in `histories` of the group whose election authorized `act`.
fn group_index(act: &Act, histories: &[History]) -> Option<usize> {
    // An election id begins with `cluster/group`.
    let mut parts = act.election.as_deref()?.split('/');
    let cluster = parts.next()?;
    let group = parts.next()?;
    histories.iter().position(|history| history.cluster == cluster && history.group == group)
}

impl Tasks {
    /// Moves the tasks of `group` out of `requests`. Tasks that name no group are taken if
    /// `is_only_group`. `group` is `None` for a trace without elections, and matches every name.
    pub(super) fn take(
        requests: &mut Vec<Request>,
        group: Option<&str>,
        is_only_group: bool,
    ) -> Tasks {
        let belongs_to_group = |request: &mut Request| {
            request.group().map_or(is_only_group, |name| group.is_none_or(|group| name == group))
        };
        let mut listed: Vec<Request> = requests.extract_if(.., belongs_to_group).collect();

        let mut work_by_agent: BTreeMap<Name, Vec<Band>> = BTreeMap::new();
        let mut in_progress = Vec::new();
        let mut stalls = Vec::new();
        for request in &listed {
            in_progress.push(time_range(request));
            for act in &request.acts {
                let band = Band::new(act.start, act.end);
                match (act.kind, &act.about) {
                    // A wait that no agent performs is a stall of the whole task.
                    (Kind::Waited, _) if act.by.is_none() => stalls.push(band),
                    (Kind::Worked, Some(agent)) => {
                        work_by_agent.entry(agent.clone()).or_default().push(band);
                    }
                    _ => {}
                }
            }
        }

        listed.sort_by_cached_key(|request| {
            Reverse((request.failures() > 0, request.resumed > 0, request.lasted))
        });
        listed.truncate(LISTED_MAX);

        Tasks { agents: busiest_agents(work_by_agent), in_progress, stalls, listed }
    }

    /// Returns the number of tasks, listed or not.
    pub(super) fn count(&self) -> usize {
        self.in_progress.len()
    }

    pub(super) fn retain_overlapping(&mut self, shown: Band) {
        self.listed.retain(|request| time_range(request).meets(shown));
        self.in_progress.retain(|band| band.meets(shown));
    }

    /// Returns the range that covers all tasks; `None` if there are none.
    pub(super) fn extent(&self) -> Option<Band> {
        self.in_progress.iter().copied().reduce(Band::with)
    }
}

/// Returns the `AGENTS_MAX` agents that worked most often, sorted by name.
fn busiest_agents(work_by_agent: BTreeMap<Name, Vec<Band>>) -> Vec<(Name, Vec<Band>)> {
    let mut agents = Vec::from_iter(work_by_agent);
    agents.order_by_key(|(_, bands)| Reverse(bands.len()));
    agents.truncate(AGENTS_MAX);
    agents.order_by_key(|(name, _)| name.clone());
    agents
}

pub(super) fn time_range(request: &Request) -> Band {
    let from = request.from.0;
    Band::new(from, from.saturating_add(nanos(request.lasted)))
}
