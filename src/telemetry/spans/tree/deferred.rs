//! Keeps the spans of inbound requests in memory, with their children, until `late.rs` has chosen
//! their trace. Meanwhile, their context is that of their caller.

use std::collections::BTreeMap;

use super::links::mirror_links;
use super::{DURATION_MIN, Key, OpenSpan, Plan, Tree, builder};
use crate::host::clock::Anchor;
use crate::raft::types::{Time, TraceContext};
use crate::telemetry::keys::{self, link};
use crate::telemetry::spans::recorder::{self, Draft, Recorder};

/// A deferred span that is ready for export.
pub(super) struct Deferred {
    key: Key,
    parent: Option<Key>,
    caller: TraceContext,
    anchor: Anchor,
    /// The time of its end, or of its last activity if it is open.
    last: Time,
    draft: Draft,
}

impl Deferred {
    /// Takes the draft out of a span, if that is deferred.
    pub(super) fn take(key: Key, open: &mut OpenSpan) -> Option<Deferred> {
        match std::mem::replace(&mut open.recorder, Recorder::Noop) {
            Recorder::Deferred(draft) => {
                let OpenSpan { parent, context: caller, anchor, last, .. } = *open;
                Some(Deferred { key, parent, caller, anchor, last, draft })
            }
            other => {
                open.recorder = other;
                None
            }
        }
    }

    pub(super) fn ended(self, at: Time) -> Deferred {
        Deferred { last: at, draft: self.draft.ended(self.anchor.wall(at)), ..self }
    }
}

impl Tree {
    /// Like [`Tree::serve`], but the span stays in memory.
    pub(in crate::telemetry::spans) fn defer(
        &mut self,
        caller: TraceContext,
        mut plan: Plan,
    ) -> Key {
        mirror_links(&mut plan);
        let anchor = self.anchor_of(caller.trace_id);
        self.remember_anchor(caller.trace_id, anchor);
        self.open_deferred(plan, None, caller, anchor)
    }

    pub(super) fn open_deferred(
        &mut self,
        plan: Plan,
        parent: Option<Key>,
        caller: TraceContext,
        anchor: Anchor,
    ) -> Key {
        let unrecorded =
            OpenSpan::unrecorded(plan.at, parent, caller, self.source.tracer(), anchor);
        let early_end = plan.early_end.clone();
        let content = super::Content::of(&plan);
        let recorder = Recorder::Deferred(Draft::new(builder(plan, anchor)));
        self.insert(OpenSpan { recorder, context: caller, early_end, content, ..unrecorded })
    }

    /// Exports the spans that were deferred for this trace, each under its caller's request.
    pub(in crate::telemetry::spans) fn export_to_callers(&mut self, trace_id: u128) {
        let spans = self.take_deferred(trace_id);
        self.export_deferred(spans, None);
    }

    /// Exports the spans that were deferred for this trace under a new root. Each request's span
    /// links to its caller, and the root only mirrors its own link (`links.rs`).
    pub(in crate::telemetry::spans) fn export_apart(&mut self, trace_id: u128, mut root: Plan) {
        let mut spans = self.take_deferred(trace_id);
        let Some(&Deferred { anchor, last, .. }) = spans.iter().max_by_key(|span| span.last) else {
            return;
        };

        mirror_links(&mut root);
        root.links.clear();
        let end = anchor.wall(last.max(root.at + DURATION_MIN));
        let (recorder, context) = recorder::start(
            &self.source.tracer(),
            builder(root, anchor),
            TraceContext::NONE,
            false,
        );
        recorder.end(end);

        for span in spans.iter_mut().filter(|span| span.parent.is_none()) {
            span.draft.link(span.caller, vec![keys::code(keys::LINK_TYPE, link::TRIGGERED_BY)]);
            if let Some(open) = self.open.get_mut(&span.key) {
                open.content.links.push((link::TRIGGERED_BY, span.caller));
            }
        }
        self.export_deferred(spans, Some(context));
    }

    /// Takes the ended and the open spans that were deferred for this trace, parents first.
    fn take_deferred(&mut self, trace_id: u128) -> Vec<Deferred> {
        let (mut spans, others): (Vec<_>, _) = std::mem::take(&mut self.deferred)
            .into_iter()
            .partition(|span| span.caller.trace_id == trace_id);
        self.deferred = others;

        let open = self.open.iter_mut().filter(|(_, open)| open.context.trace_id == trace_id);
        spans.extend(open.filter_map(|(key, open)| Deferred::take(*key, open)));
        spans.sort_by_key(|span| span.key);
        spans
    }

    /// Replays the spans into the provider, which from now on also records those that are open.
    fn export_deferred(&mut self, spans: Vec<Deferred>, root: Option<TraceContext>) {
        let tracer = self.source.tracer();
        let mut contexts: BTreeMap<Key, TraceContext> = BTreeMap::new();

        for Deferred { key, parent, caller, draft, .. } in spans {
            let local = parent.and_then(|parent| contexts.get(&parent).copied()).or(root);
            let (recorder, context) =
                draft.export(&tracer, local.unwrap_or(caller), local.is_none());
            contexts.insert(key, context);

            let Some(open) = self.open.get_mut(&key) else { continue };
            open.recorder = recorder;
            open.context = context;
            if context.is_valid() {
                open.log_context = context;
            }
        }
    }
}
