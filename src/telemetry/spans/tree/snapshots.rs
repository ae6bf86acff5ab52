//! Exports the content of spans that stay open, which a kill would otherwise lose.
//!
//! OpenTelemetry exports a span only when it ends. One that only groups its children is therefore
//! *released*: it ends ahead of them. One that awaits an outcome, such as an election, must stay
//! open, and exports a copy of itself as its child `raft.snapshot`. An outbound request gets no
//! copy: it has no events, and between distant members every request would need one.

use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::trace::{Event, SpanKind};

use super::{DURATION_MIN, EarlyEnd, Key, Links, OpenSpan, Plan, Tree, builder};
use crate::raft::types::Time;
use crate::telemetry::keys::{self, span};
use crate::telemetry::spans::recorder::{self, Recorder};

/// The longest time that content stays in an open span only. With the exporter's delay of 100 ms,
/// a killed process loses less than its last 300 ms.
pub(in crate::telemetry::spans) const UNEXPORTED_MAX: Duration = Duration::from_millis(100);

/// A copy of an open span's content, because the OpenTelemetry API cannot read a span.
#[derive(Debug, Default)]
pub(super) struct Content {
    pub(super) name: &'static str,
    /// Whether it is the span of an outbound request.
    is_request: bool,
    pub(super) attributes: Vec<KeyValue>,
    pub(super) events: Vec<Event>,
    /// Its links, including those that a child carries: that child may be open too.
    pub(super) links: Links,
    pub(super) has_snapshot: bool,
    /// The time of the oldest change that no snapshot has.
    changed: Option<Time>,
}

impl Content {
    pub(super) fn of(plan: &Plan) -> Content {
        let mut content = Content {
            name: plan.name,
            is_request: plan.kind == SpanKind::Client,
            attributes: plan.attributes.clone(),
            changed: Some(plan.at),
            ..Content::default()
        };
        content.set_early_end(&plan.early_end, plan.at);
        content
    }

    pub(super) fn set(&mut self, attribute: &KeyValue, at: Time) {
        if !self.attributes.contains(attribute) {
            self.attributes.retain(|known| known.key != attribute.key);
            self.attributes.push(attribute.clone());
            self.changed.get_or_insert(at);
        }
    }

    /// Copies those `early_end` attributes that already hold while the span is open.
    pub(super) fn set_early_end(&mut self, early_end: &EarlyEnd, at: Time) {
        const COPIED: [&str; 5] = [
            keys::TERM,
            "raft.election.id",
            "raft.quorum.required",
            "raft.voters",
            keys::ERROR_TYPE,
        ];
        for pair in early_end.attributes.iter().filter(|it| COPIED.contains(&it.key.as_str())) {
            self.set(pair, at);
        }
    }

    pub(super) fn add(&mut self, event: Event, at: Time) {
        self.events.push(event);
        self.changed.get_or_insert(at);
    }
}

impl Tree {
    /// Returns the time at which [`Tree::export_open`] next has work.
    pub(in crate::telemetry::spans) fn export_due(&self) -> Time {
        self.open.values().map(OpenSpan::export_due).min().unwrap_or(Time::NEVER)
    }

    /// Releases or copies each span whose content has waited too long.
    pub(in crate::telemetry::spans) fn export_open(&mut self, now: Time) {
        let due = self.open.iter().filter(|(_, open)| open.export_due() <= now);
        for key in Vec::from_iter(due.map(|(key, _)| *key)) {
            let Some(open) = self.open.get_mut(&key) else { continue };
            open.content.changed = None;
            match open.content.name {
                span::TRANSITION | span::HEARTBEAT => self.release(key),
                _ if open.content.is_request => {}
                _ => open.export_snapshot(),
            }
        }
    }

    /// Exports the span. It stays in the tree, so that it can get children and end them.
    fn release(&mut self, key: Key) {
        self.open.entry(key).and_modify(|open| open.pending_links.clone_from(&open.content.links));
        self.carry_links(key);
        if let Some(open) = self.open.get_mut(&key) {
            let end = open.anchor.wall(open.last + DURATION_MIN);
            std::mem::replace(&mut open.recorder, Recorder::Released).end(end);
        }
    }
}

impl OpenSpan {
    fn export_due(&self) -> Time {
        let is_deferred = matches!(self.recorder, Recorder::Deferred(_));
        let changed = self.content.changed.filter(|_| self.context.is_sampled() && !is_deferred);
        changed.map_or(Time::NEVER, |changed| changed + UNEXPORTED_MAX)
    }

    fn export_snapshot(&mut self) {
        let mut attributes = self.content.attributes.clone();
        attributes.push(keys::code("raft.snapshot.of", self.content.name));
        let mut plan = Plan::new(span::SNAPSHOT, SpanKind::Internal, self.start, attributes);
        plan.links.clone_from(&self.content.links);
        let builder = builder(plan, self.anchor).with_events(self.content.events.clone());

        let (snapshot, _) = recorder::start(&self.tracer, builder, self.context, false);
        snapshot.end(self.anchor.wall(self.last.max(self.start + DURATION_MIN)));
        self.content.has_snapshot = true;
    }
}
