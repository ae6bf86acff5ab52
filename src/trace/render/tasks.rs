//! What agents did, beside the elections of those who had it done.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use super::group::Hours;
use super::moment::{Band, nanos};
use crate::trace::agents::{Act, Kind, Request, requests};
use crate::trace::{Clocks, Name};

/// So many tasks are shown one by one: more than anybody looks at.
const LISTED_MAX: usize = 300;
/// More agents get no lane.
const AGENTS_MAX: usize = 12;
/// What agents did under the leaders of one group.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    /// Those who worked most, by name.
    pub(super) agents: Vec<Agent>,
    /// Each task, from its beginning to its end.
    pub(super) open: Vec<Band>,
    /// When one stalled.
    pub(super) waits: Vec<Band>,
    /// Those that failed, that were resumed, and that took longest, in this order.
    pub(super) listed: Vec<Request>,
    /// How many there are.
    pub(super) all: usize,
}

/// The lane of an agent.
#[derive(Debug)]
pub(super) struct Agent {
    pub(super) name: Name,
    pub(super) worked: Vec<Band>,
}

/// The requests in what was read, on the clocks that the elections are drawn by.
pub(super) fn corrected(mut acts: Vec<Act>, clocks: &BTreeMap<Name, Clocks>) -> Vec<Request> {
    let mut hours: HashMap<&str, Hours<'_>> = HashMap::new();
    for act in &mut acts {
        let cluster = act.election.as_ref().and_then(|election| election.split('/').next());
        let known = cluster.and_then(|cluster| clocks.get_key_value(cluster));
        let (Some((cluster, clocks)), Some(by)) = (known, &act.by) else { continue };
        let hours = hours.entry(cluster).or_insert_with(|| Hours::new(clocks));
        (act.start, act.end) = (hours.correct(by, act.start), hours.correct(by, act.end));
    }
    requests(&acts)
}

impl Tasks {
    /// Of one group. `is_alone` says that it also has what no leader took on.
    pub(super) fn take(requests: &mut Vec<Request>, group: &str, is_alone: bool) -> Tasks {
        let is_of = |request: &mut Request| match request.group() {
            Some(name) => name == group,
            None => is_alone,
        };
        let mut listed: Vec<Request> = requests.extract_if(.., is_of).collect();
        let mut worked: BTreeMap<Name, Vec<Band>> = BTreeMap::new();
        let (mut open, mut waits) = (Vec::new(), Vec::new());
        for request in &listed {
            open.push(time(request));
            for act in &request.acts {
                let band = Band::new(act.start, act.end);
                match (act.kind, &act.about) {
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
        Tasks { agents: busiest(worked), open, waits, listed, all }
    }

    /// Leaves out what happened at another time.
    pub(super) fn keep(&mut self, shown: Band) {
        self.listed.retain(|request| time(request).meets(shown));
        self.open.retain(|band| band.meets(shown));
        self.all = self.open.len();
    }

    /// From the first to the last of them.
    pub(super) fn time(&self) -> Option<Band> {
        self.open.iter().copied().reduce(Band::with)
    }
}

pub(super) fn time(request: &Request) -> Band {
    let from = request.from.0;
    Band::new(from, from.saturating_add(nanos(request.lasted)))
}

fn busiest(worked: BTreeMap<Name, Vec<Band>>) -> Vec<Agent> {
    let mut agents: Vec<Agent> =
        worked.into_iter().map(|(name, worked)| Agent { name, worked }).collect();
    agents.sort_by_key(|agent| Reverse(agent.worked.len()));
    agents.truncate(AGENTS_MAX);
    agents.sort_by(|one, other| one.name.cmp(&other.name));
    agents
}
