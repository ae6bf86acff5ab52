//! Follows span links between requests, to find which request triggered which.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::agents::act::SpanKey;
use crate::agents::{Act, Kind, Request};

/// The index of the request that owns each span, and those of the requests in each trace.
pub(super) struct Owners {
    by_span: HashMap<SpanKey, usize>,
    by_trace: HashMap<u128, BTreeSet<usize>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// The index of a request.
    Request(usize),
    /// The trace id of a span that is in no request.
    Unknown(u128),
}

/// The requests that one request triggered, directly or indirectly.
pub(super) struct Effects {
    pub(super) requests: BTreeSet<usize>,
    pub(super) has_cycle: bool,
}

enum Visit {
    OnPath,
    Done,
}

impl Owners {
    pub(super) fn of(requests: &[Request]) -> Owners {
        let mut owners = Owners { by_span: HashMap::new(), by_trace: HashMap::new() };
        for (at, request) in requests.iter().enumerate() {
            for act in &request.acts {
                owners.by_span.insert(act.key(), at);
                owners.by_trace.entry(act.trace).or_default().insert(at);
            }
        }
        owners
    }

    pub(super) fn contains(&self, act: &Act) -> bool {
        self.by_span.contains_key(&act.key())
    }

    pub(super) fn get(&self, span: SpanKey) -> Option<usize> {
        if let Some(owner) = self.by_span.get(&span) {
            return Some(*owner);
        }

        // A span that is no act belongs to the only request of its trace, if there is just one.
        let in_trace = self.by_trace.get(&span.trace)?;
        if in_trace.len() == 1 { in_trace.first().copied() } else { None }
    }

    /// Returns what `requests[at]` links to or was announced by, other than itself.
    pub(super) fn causes(&self, requests: &[Request], at: usize) -> impl Iterator<Item = Cause> {
        let causes = requests[at].acts.iter().flat_map(|act| self.causes_of_act(act));
        causes.filter(move |cause| *cause != Cause::Request(at))
    }

    fn causes_of_act(&self, act: &Act) -> impl Iterator<Item = Cause> {
        let linked = act
            .causes()
            .map(|link| self.get(link.target()).map_or(Cause::Unknown(link.trace), Cause::Request));
        let announcer = match act.kind {
            Kind::Announced => self.by_span.get(&act.parent_key()).copied(),
            _ => None,
        };
        linked.chain(announcer.map(Cause::Request))
    }
}

impl Effects {
    pub(super) fn of(requests: &[Request], first: usize, owners: &Owners) -> Effects {
        let mut direct: HashMap<usize, Vec<usize>> = HashMap::new();
        for effect in 0..requests.len() {
            for cause in owners.causes(requests, effect) {
                if let Cause::Request(cause) = cause {
                    direct.entry(cause).or_default().push(effect);
                }
            }
        }

        // A depth-first search. A link to a request on the path closes a cycle.
        let mut visits = BTreeMap::from([(first, Visit::OnPath)]);
        let mut path = vec![first];
        let mut has_cycle = false;
        while let Some(&at) = path.last() {
            let Some(next) = direct.get_mut(&at).and_then(Vec::pop) else {
                visits.insert(at, Visit::Done);
                path.pop();
                continue;
            };
            match visits.get(&next) {
                Some(Visit::OnPath) => has_cycle = true,
                Some(Visit::Done) => {}
                None => {
                    visits.insert(next, Visit::OnPath);
                    path.push(next);
                }
            }
        }

        visits.remove(&first);
        Effects { requests: visits.into_keys().collect(), has_cycle }
    }
}
