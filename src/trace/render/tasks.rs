//! Selects the tasks of agents, with their acts (operations), to draw beside a group's elections.
//!
//! A `Request` (`trace/agents/request.rs`) is one task of AI agents with its acts, not an RPC. An
//! act is performed `by` an agent or a leader, and `about` is its subject. A `Band` is a time range
//! in nanoseconds.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use crate::trace::Name;
use crate::trace::agents::{Act, Kind, Request, requests};
use crate::trace::explain::{History, Moment};
use crate::trace::sorting::OrderBy;
use crate::trace::time::{Band, nanos};

const LISTED_MAX: usize = 300;
const AGENTS_MAX: usize = 12;

#[derive(Debug, Default)]
pub(super) struct Tasks {
    /// The busiest agents, each with the time ranges in which it worked.
    pub(super) agents: Vec<(Name, Vec<Band>)>,
    /// The time range of each task. `waits` has the ranges in which a task was stalled.
    pub(super) open: Vec<Band>,
    pub(super) waits: Vec<Band>,
    /// Those that failed, that were resumed, and that took longest, in this order.
    pub(super) listed: Vec<Request>,
    /// The number of tasks, listed or not.
    pub(super) all: usize,
}

/// Groups the acts into requests. First corrects each act's times by the clock offset of the member
/// that performed it, so that it lines up with the elections.
pub(super) fn corrected(mut acts: Vec<Act>, histories: &[History]) -> Vec<Request> {
    const HOUR: u64 = 3_600_000_000_000;

    // Clock offsets are computed once per group and hour.
    let mut hours = HashMap::new();
    for act in &mut acts {
        // An election id begins with `cluster/group`.
        let mut named = act.election.as_deref().unwrap_or_default().split('/');
        let named = (named.next(), named.next());
        let known = histories.iter().position(|of| named == (Some(&of.cluster), Some(&of.group)));
        let (Some(at), Some(by)) = (known, &act.by) else { continue };
        let offsets = hours.entry((at, act.start / HOUR));
        let offsets = offsets.or_insert_with(|| histories[at].offsets(Moment(act.start)));
        (act.start, act.end) = (offsets.correct(by, act.start), offsets.correct(by, act.end));
    }
    requests(&acts)
}

impl Tasks {
    /// Moves the tasks of `group` out of `requests`. Tasks that name no group are taken if
    /// `is_only_group`. `group` is `None` for a trace without elections, and matches every name.
    pub(super) fn take(
        requests: &mut Vec<Request>,
        group: Option<&str>,
        is_only_group: bool,
    ) -> Tasks {
        let is_of = |request: &mut Request| {
            request.group().map_or(is_only_group, |name| group.is_none_or(|group| name == group))
        };
        let mut listed: Vec<Request> = requests.extract_if(.., is_of).collect();

        let mut worked: BTreeMap<Name, Vec<Band>> = BTreeMap::new();
        let (mut open, mut waits) = (Vec::new(), Vec::new());
        for request in &listed {
            open.push(time(request));
            for act in &request.acts {
                let band = Band::new(act.start, act.end);
                match (act.kind, &act.about) {
                    // A wait that no agent performs is a stall of the whole task.
                    (Kind::Waited, _) if act.by.is_none() => waits.push(band),
                    (Kind::Worked, Some(agent)) => {
                        worked.entry(agent.clone()).or_default().push(band);
                    }
                    _ => {}
                }
            }
        }

        let all = listed.len();
        listed.sort_by_cached_key(|request| {
            Reverse((request.failures() > 0, request.resumed > 0, request.lasted))
        });
        listed.truncate(LISTED_MAX);

        let mut agents = Vec::from_iter(worked);
        agents.order_by_key(|(_, worked)| Reverse(worked.len()));
        agents.truncate(AGENTS_MAX);
        agents.order_by_key(|(name, _)| name.clone());
        Tasks { agents, open, waits, listed, all }
    }

    /// Keeps only the tasks that overlap the time range `shown`.
    pub(super) fn keep(&mut self, shown: Band) {
        self.listed.retain(|request| time(request).meets(shown));
        self.open.retain(|band| band.meets(shown));
        self.all = self.open.len();
    }

    pub(super) fn time(&self) -> Option<Band> {
        self.open.iter().copied().reduce(Band::with)
    }
}

pub(super) fn time(request: &Request) -> Band {
    let from = request.from.0;
    Band::new(from, from.saturating_add(nanos(request.lasted)))
}
