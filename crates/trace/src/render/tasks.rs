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
    /// The busiest agents, sorted by name.
    pub(super) agents: Vec<Agent>,
    /// The time range of each task, listed or not.
    pub(super) in_progress: Vec<Band>,
    /// The time ranges in which a task was stalled.
    pub(super) stalls: Vec<Band>,
    /// The tasks shown in detail: first the failed ones, then the resumed, then the longest.
    pub(super) listed: Vec<Request>,
}

#[derive(Debug)]
pub(super) struct Agent {
    pub(super) name: Name,
    pub(super) worked: Vec<Band>,
}

/// Groups the acts (operations of agents, such as model calls) into requests. First corrects each
/// act's times by the clock offset of its member, so that it lines up with the elections.
pub(super) fn clock_corrected_requests(mut acts: Vec<Act>, histories: &[History]) -> Vec<Request> {
    const HOUR: u64 = 3_600_000_000_000;

    let names: Vec<Option<String>> = histories.iter().map(group_name).collect();

    // Clock offsets are computed once per group and hour.
    let mut offsets_by_hour = HashMap::new();
    for act in &mut acts {
        let Some(group) = group_index(act, &names) else { continue };
        let Some(member) = &act.by else { continue };
        let offsets = offsets_by_hour
            .entry((group, act.start / HOUR))
            .or_insert_with(|| histories[group].offsets(Moment(act.start)));
        act.start = offsets.correct(member, act.start);
        act.end = offsets.correct(member, act.end);
    }
    requests(&acts)
}

/// Returns the group's name as [`Act::group`] has it; `None` for a trace without elections.
fn group_name(history: &History) -> Option<String> {
    if history.cluster.is_empty() {
        return None;
    }
    Some(format!("{}/{}", &*history.cluster, &*history.group))
}

/// Returns the index in `names` of the group whose election authorized `act`.
fn group_index(act: &Act, names: &[Option<String>]) -> Option<usize> {
    let group = act.group()?;
    names.iter().position(|name| name.as_deref() == Some(group))
}

fn belongs_to(request: &Request, group: Option<&str>, is_only_group: bool) -> bool {
    match (request.group(), group) {
        (Some(own), Some(group)) => own == group,
        // A trace without elections has one nameless group for all tasks.
        (Some(_), None) => true,
        (None, _) => is_only_group,
    }
}

impl Tasks {
    /// Moves the tasks of the group of `history` out of `requests`. Tasks that name no group are
    /// taken if `is_only_group`.
    pub(super) fn take(
        requests: &mut Vec<Request>,
        history: &History,
        is_only_group: bool,
    ) -> Tasks {
        let group = group_name(history);
        let own = requests.extract_if(.., |it| belongs_to(it, group.as_deref(), is_only_group));
        let mut listed: Vec<Request> = own.collect();

        let mut work_by_agent: BTreeMap<Name, Vec<Band>> = BTreeMap::new();
        let mut in_progress = Vec::new();
        let mut stalls = Vec::new();
        for request in &listed {
            in_progress.push(time_range(request));
            for act in &request.acts {
                let band = Band::new(act.start, act.end);
                if act.is_stall() {
                    stalls.push(band);
                } else if act.kind == Kind::Worked
                    && let Some(agent) = &act.about
                {
                    work_by_agent.entry(agent.clone()).or_default().push(band);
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
fn busiest_agents(work_by_agent: BTreeMap<Name, Vec<Band>>) -> Vec<Agent> {
    let agents = work_by_agent.into_iter().map(|(name, worked)| Agent { name, worked });
    let mut agents: Vec<Agent> = agents.collect();
    agents.order_by_key(|agent| Reverse(agent.worked.len()));
    agents.truncate(AGENTS_MAX);
    agents.order_by(|one, other| one.name.cmp(&other.name));
    agents
}

pub(super) fn time_range(request: &Request) -> Band {
    let from = request.from.0;
    Band::new(from, from.saturating_add(nanos(request.lasted)))
}
