//! Builds the full report of one agent request: its span events, and the requests related to it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use serde_json::{Value, json};

use super::notes::Note;
use super::request::spent;
use super::{Act, Kind, Notes, Request};
use crate::OrderBy;
use crate::moment::{Moment, spoken};

const LISTED_MAX: usize = 20;

/// The output of `hustings request`: a [`Request`], its events, and the work that it triggered.
#[derive(Debug, Clone)]
pub struct RequestDetails<'a> {
    request: &'a Request,
    events: Vec<Note>,
    triggered: Vec<&'a Request>,
    remarks: Vec<String>,
}

/// The index of the request that owns each span, and those of the requests in each trace.
struct Owners {
    by_span: HashMap<(u128, u64), usize>,
    by_trace: HashMap<u128, BTreeSet<usize>>,
}

impl Owners {
    fn of(requests: &[Request]) -> Owners {
        let (mut by_span, mut by_trace) = (HashMap::new(), HashMap::<_, BTreeSet<_>>::new());
        for (at, request) in requests.iter().enumerate() {
            for act in &request.acts {
                by_span.insert(act.key(), at);
                by_trace.entry(act.trace).or_default().insert(at);
            }
        }
        Owners { by_span, by_trace }
    }

    /// A span that is no act belongs to the only request of its trace, if there is just one.
    fn get(&self, trace: u128, span: u64) -> Option<usize> {
        let only = || self.by_trace.get(&trace).filter(|all| all.len() == 1)?.first();
        self.by_span.get(&(trace, span)).or_else(only).copied()
    }

    /// Returns the requests that `act` links to or was announced by. `Err` is an unknown trace id.
    fn causes<'a>(&'a self, act: &'a Act) -> impl Iterator<Item = Result<usize, u128>> + 'a {
        let announcer = self.by_span.get(&(act.trace, act.parent));
        let announcer = announcer.filter(|_| act.kind == Kind::Announced).copied();
        let links = act.causes();
        links.map(|link| self.get(link.trace, link.id).ok_or(link.trace)).chain(announcer.map(Ok))
    }
}

impl<'a> RequestDetails<'a> {
    /// Collects the events and related requests of `requests[at]`. `acts` are the agent operations
    /// that `requests` was built from, and `notes` holds the events that were read with them.
    ///
    /// # Panics
    /// If there is no request at that position.
    #[must_use]
    pub fn of(requests: &'a [Request], at: usize, acts: &[Act], notes: &Notes) -> Self {
        let (request, owners) = (&requests[at], Owners::of(requests));
        let is_own = |note: &&Note| owners.get(note.trace, note.span) == Some(at);
        let mut events: Vec<Note> = notes.events.iter().filter(is_own).cloned().collect();
        events.order_by_key(|note| note.at);
        let (reached, has_cycle) = triggered_by(at, requests, &owners);
        let triggered = reached.iter().map(|at| &requests[*at]).collect();
        let mut details = RequestDetails { request, events, triggered, remarks: Vec::new() };

        // Remark on what triggered the request.
        let causes = request.acts.iter().flat_map(|act| owners.causes(act));
        let causes: BTreeSet<_> = causes.filter(|cause| *cause != Ok(at)).collect();
        details.remark(causes.iter().map(|cause| match cause {
            Ok(cause) => format!("Triggered by {}", title(&requests[*cause])),
            Err(trace) => {
                format!("It links to a span of trace {trace:032x} that is not in the input")
            }
        }));
        details
            .remark(has_cycle.then(|| "The links form a cycle; each request counts once".into()));

        // Remark on repeated submissions of its task.
        let has_id = |at: &usize| request.task.is_some() && requests[*at].task == request.task;
        let same_id: Vec<usize> = (0..requests.len()).filter(has_id).collect();
        let is_repeat = |act: &&Act| {
            let is_announcement = act.kind == Kind::Announced && act.task == request.task;
            // Of several tasks with one id, it repeats the newest one before it.
            let repeated =
                same_id.iter().rfind(|at| requests[**at].from.0 <= act.start).or(same_id.first());
            is_announcement && !owners.by_span.contains_key(&act.key()) && repeated == Some(&at)
        };
        details.remark(acts.iter().filter(is_repeat).map(|act| {
            format!("Also submitted at {} in trace {:032x}", Moment(act.start), act.trace)
        }));

        // Remark on other requests with its task id or in its trace.
        let is_listed =
            |other| other == at || reached.contains(&other) || causes.contains(&Ok(other));
        let others =
            || requests.iter().enumerate().filter(|(at, _)| !is_listed(*at)).map(|it| it.1);
        let namesakes = others().filter(|other| other.task.is_some() && other.task == request.task);
        details
            .remark(namesakes.map(|other| format!("Another task has this id: {}", title(other))));
        let neighbours = others().filter(|other| other.trace == request.trace);
        details.remark(neighbours.map(|other| format!("In the same trace: {}", title(other))));
        details
    }

    fn remark(&mut self, remarks: impl IntoIterator<Item = String>) {
        let mut remarks = remarks.into_iter();
        self.remarks.extend(remarks.by_ref().take(LISTED_MAX));
        let more = remarks.count();
        self.remarks.extend((more > 0).then(|| format!("And {more} more like these")));
    }

    /// Returns the other requests that this request triggered, directly or indirectly.
    #[must_use]
    pub fn triggered(&self) -> &[&'a Request] {
        &self.triggered
    }

    /// Returns a JSON object of two arrays. `events` holds the request's span events in time order.
    /// `notes` holds sentences for a reader: what triggered the request, when it was submitted
    /// again, and which other requests have its task id or its trace.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let event = |note: &Note| {
            json!({
                "kind": note.kind,
                "act": (note.span != 0).then(|| format!("{:016x}", note.span)),
                "offset_s": Moment(note.at).since(self.request.from).as_secs_f64(),
                "took_s": note.took.as_secs_f64(),
                "by": note.by.as_deref(),
                "about": note.about.as_deref(),
                "error": note.error.as_deref(),
            })
        };
        json!({ "events": self.events.iter().map(event).collect::<Vec<_>>(), "notes": self.remarks })
    }
}

/// Returns the requests that the links lead to from `first`, and whether they lead in a circle.
fn triggered_by(first: usize, requests: &[Request], owners: &Owners) -> (BTreeSet<usize>, bool) {
    let mut effects: HashMap<usize, Vec<usize>> = HashMap::new();
    for (at, request) in requests.iter().enumerate() {
        let causes = request.acts.iter().flat_map(|act| owners.causes(act)).flatten();
        causes.filter(|it| *it != at).for_each(|cause| effects.entry(cause).or_default().push(at));
    }
    // A depth-first search. The value says whether the request is on the path.
    let (mut seen, mut path, mut has_cycle) = (BTreeMap::from([(first, true)]), vec![first], false);
    while let Some(&at) = path.last() {
        match effects.get_mut(&at).and_then(Vec::pop) {
            Some(next) if seen.contains_key(&next) => has_cycle |= seen[&next],
            Some(next) => {
                seen.insert(next, true);
                path.push(next);
            }
            None => seen.extend(path.pop().map(|done| (done, false))),
        }
    }
    (seen.into_keys().filter(|at| *at != first).collect(), has_cycle)
}

fn title(request: &Request) -> String {
    let name = request.task.as_ref().or_else(|| request.acts.first()?.about.as_ref());
    let name = name.map_or("a request".to_owned(), ToString::to_string);
    format!("{name} ({}, trace {:032x})", request.from, request.trace)
}

impl fmt::Display for RequestDetails<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.request.write(f, &self.events)?;
        if !self.triggered.is_empty() {
            let acts = self.triggered.iter().flat_map(|request| &request.acts);
            let (count, cost) = (self.triggered.len(), spent(acts));
            let requests = if count == 1 { "request" } else { "requests" };
            write!(f, "\nTriggered, and not counted above: {count} {requests}{cost}")?;
        }
        for request in self.triggered.iter().take(LISTED_MAX) {
            let cost = spent(&request.acts);
            write!(f, "\n  {}: {}{cost}", title(request), spoken(request.lasted))?;
        }
        if self.triggered.len() > LISTED_MAX {
            write!(f, "\n  and {} more", self.triggered.len() - LISTED_MAX)?;
        }
        self.remarks.iter().try_for_each(|remark| write!(f, "\n{remark}."))
    }
}
