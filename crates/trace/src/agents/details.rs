//! Builds the full report of one agent request: its span events, and the requests related to it.

mod causes;

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Value, json};

use self::causes::{Cause, Effects, Owners};
use super::notes::Note;
use super::usage::Usage;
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

impl<'a> RequestDetails<'a> {
    /// Collects the events and related requests of `requests[at]`. `acts` are the agent operations
    /// that `requests` was built from, and `notes` holds the events that were read with them.
    /// `requests` must be sorted by start time, as [`requests`](super::requests) returns them.
    ///
    /// # Panics
    /// If there is no request at that position.
    #[must_use]
    pub fn of(requests: &'a [Request], at: usize, acts: &[Act], notes: &Notes) -> Self {
        let request = &requests[at];
        let owners = Owners::of(requests);
        let causes: BTreeSet<Cause> = owners.causes(requests, at).collect();
        let effects = Effects::of(requests, at, &owners);

        let own_events = notes.events.iter().filter(|note| owners.get(note.span_key()) == Some(at));
        let mut events: Vec<Note> = own_events.cloned().collect();
        events.order_by_key(|note| note.at);
        let triggered = effects.requests.iter().map(|at| &requests[*at]).collect();
        let mut details = RequestDetails { request, events, triggered, remarks: Vec::new() };

        details.remark(causes.iter().map(|cause| match cause {
            Cause::Request(cause) => format!("Triggered by {}", title(&requests[*cause])),
            Cause::Unknown(trace) => {
                format!("It links to a span of trace {trace:032x} that is not in the input")
            }
        }));
        if effects.has_cycle {
            details.remarks.push("The links form a cycle; each request counts once".to_owned());
        }

        details.remark(repeated_submissions(requests, at, acts, &owners).map(|act| {
            format!("Also submitted at {} in trace {:032x}", Moment(act.start), act.trace)
        }));

        let unlisted = (0..requests.len()).filter(|other| {
            *other != at
                && !effects.requests.contains(other)
                && !causes.contains(&Cause::Request(*other))
        });
        details.remark_on_others(unlisted.map(|other| &requests[other]));
        details
    }

    /// Remarks on those of `others` that have the request's task id, or are in its trace.
    fn remark_on_others(&mut self, others: impl Iterator<Item = &'a Request> + Clone) {
        let request = self.request;

        let namesakes = others.clone().filter(|other| has_same_id(request, other));
        self.remark(namesakes.map(|other| format!("Another task has this id: {}", title(other))));

        let neighbours = others.filter(|other| other.trace == request.trace);
        self.remark(neighbours.map(|other| format!("In the same trace: {}", title(other))));
    }

    /// Adds the first `LISTED_MAX` remarks of one kind, and counts the rest.
    fn remark(&mut self, mut remarks: impl Iterator<Item = String>) {
        self.remarks.extend(remarks.by_ref().take(LISTED_MAX));
        let more = remarks.count();
        if more > 0 {
            self.remarks.push(format!("And {more} more like these"));
        }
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
        let events: Vec<Value> = self.events.iter().map(|note| self.event_json(note)).collect();
        json!({ "events": events, "notes": self.remarks })
    }

    fn event_json(&self, note: &Note) -> Value {
        json!({
            "kind": note.kind.code(),
            "act": (note.span != 0).then(|| format!("{:016x}", note.span)),
            "offset_s": Moment(note.at).since(self.request.from).as_secs_f64(),
            "took_s": note.took.as_secs_f64(),
            "by": note.by.as_deref(),
            "about": note.about.as_deref(),
            "error": note.error.as_deref(),
        })
    }
}

/// Returns the announcements that submit the task `requests[at]` again. They are in no request.
fn repeated_submissions<'a>(
    requests: &[Request],
    at: usize,
    acts: &'a [Act],
    owners: &Owners,
) -> impl Iterator<Item = &'a Act> {
    let request = &requests[at];

    // Of tasks with one id, an announcement repeats the newest before it, or else the first.
    let is_first = !requests[..at].iter().any(|other| has_same_id(request, other));
    let next = requests[at + 1..].iter().find(|other| has_same_id(request, other));

    acts.iter().filter(move |act| {
        let announces_task =
            act.kind == Kind::Announced && act.task.is_some() && act.task == request.task;
        announces_task
            && !owners.contains(act)
            && (is_first || request.from.0 <= act.start)
            && next.is_none_or(|next| act.start < next.from.0)
    })
}

fn has_same_id(one: &Request, other: &Request) -> bool {
    one.task.is_some() && one.task == other.task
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
            let cost = Usage::of(acts).suffix(", ");
            let count = self.triggered.len();
            let requests = if count == 1 { "request" } else { "requests" };
            write!(f, "\nTriggered, and not counted above: {count} {requests}{cost}")?;
        }
        for request in self.triggered.iter().take(LISTED_MAX) {
            let cost = Usage::of(&request.acts).suffix(", ");
            write!(f, "\n  {}: {}{cost}", title(request), spoken(request.lasted))?;
        }
        if self.triggered.len() > LISTED_MAX {
            write!(f, "\n  and {} more", self.triggered.len() - LISTED_MAX)?;
        }

        self.remarks.iter().try_for_each(|remark| write!(f, "\n{remark}."))
    }
}
