//! Adds links to spans. Jaeger treats a root whose only reference is a link as an orphan. So a root
//! only *mirrors* each link in an attribute, and a child carries the link itself.

use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;

use super::{Key, Plan, Tree};
use crate::telemetry::keys::{self, span};
use crate::telemetry::registry::SPAN_ATTRIBUTES;
use crate::types::TraceContext;

impl Tree {
    /// Links an open span to another trace, once.
    pub(in crate::telemetry::spans) fn link(
        &mut self,
        key: Key,
        relation: &'static str,
        to: TraceContext,
    ) {
        let Some(open) = self.open.get_mut(&key) else { return };
        let mirror = mirror(relation, to);
        let mirrored = open.content.attributes.iter().find(|known| known.key == mirror.key);
        if !to.is_valid() || to.trace_id == open.context.trace_id || mirrored == Some(&mirror) {
            return;
        }

        open.content.links.push((relation, to));
        let is_root = open.parent.is_none();
        if mirrored.is_none() {
            self.set(key, mirror);
        }
        let carrier = match self.open.values_mut().find(|open| open.parent == Some(key)) {
            Some(child) if is_root => Some(child),
            _ => self.open.get_mut(&key),
        };
        let Some(carrier) = carrier else { return };

        // A root without an open child keeps the link for its next child.
        if carrier.parent.is_none() {
            carrier.links.push((relation, to));
        } else {
            carrier.recorder.link(to, vec![keys::code(keys::LINK_TYPE, relation)]);
        }
    }

    /// Adds the child `raft.links` for the links that no other child has taken. Only a change of
    /// state gets one, or each routine commit would cost two spans.
    pub(super) fn carry_links(&mut self, key: Key) {
        let Some(open) = self.open.get(&key).filter(|open| !open.links.is_empty()) else { return };
        let changes_state = open.content.name == span::LEADERSHIP
            || open.content.events.iter().any(|event| keys::changes_state(&event.name));
        if !changes_state {
            return;
        }

        let mut attributes = open.content.attributes.clone();
        attributes.retain(|attribute| SPAN_ATTRIBUTES.contains(&attribute.key.as_str()));
        let at = open.start;
        let child = self.child(key, Plan::new(span::LINKS, SpanKind::Internal, at, attributes));
        self.end(child, at);
    }
}

pub(super) fn mirror_links(plan: &mut Plan) {
    plan.attributes.extend(plan.links.iter().map(|(relation, to)| mirror(relation, *to)));
}

/// Returns the attribute that repeats a link: its type in the key, its trace id as the value.
fn mirror(relation: &'static str, to: TraceContext) -> KeyValue {
    KeyValue::new(keys::mirror(relation), format!("{:032x}", to.trace_id))
}
