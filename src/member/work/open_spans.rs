//! The application's spans that are open under a piece of work, so that they can be marked if the
//! work is dropped.
//!
//! A `tracing::Span` would keep its span open. So only its id is kept here, and the span's data in
//! the subscriber's registry removes that id when the span closes.

use std::collections::HashMap;

use tracing::dispatcher::WeakDispatch;
use tracing::span::Id;
use tracing::{Dispatch, Span};
use tracing_subscriber::Registry;
use tracing_subscriber::registry::LookupSpan;

use crate::host::sync::{Arc, Mutex, Weak};

type Spans = Mutex<HashMap<Id, WeakDispatch>>;

#[derive(Debug, Default)]
pub(crate) struct OpenSpans(Arc<Spans>);

impl OpenSpans {
    /// Remembers the span until it closes, if a registry keeps it.
    pub(crate) fn add(&self, span: &Span) {
        span.with_subscriber(|(id, dispatch)| self.add_id(id, dispatch));
    }

    fn add_id(&self, id: &Id, dispatch: &Dispatch) {
        let Some(registry) = dispatch.downcast_ref::<Registry>() else { return };
        let Some(span) = registry.span(id) else { return };
        let was_known = self.0.lock().insert(id.clone(), dispatch.downgrade()).is_some();
        if was_known {
            return;
        }

        let mut extensions = span.extensions_mut();
        let mut entries = extensions.remove::<Vec<Entry>>().unwrap_or_default();
        // One span may outlast many leaderships.
        entries.retain(|entry| entry.spans.strong_count() > 0);
        entries.push(Entry { id: id.clone(), spans: Arc::downgrade(&self.0) });
        extensions.insert(entries);
    }

    pub(crate) fn for_each(&self, visit: impl Fn(&Id, &Dispatch)) {
        let spans = self.0.lock().clone();
        for (id, dispatch) in spans {
            if let Some(dispatch) = dispatch.upgrade()
                && let Some(registry) = dispatch.downcast_ref::<Registry>()
                && registry.span(&id).is_some()
            {
                visit(&id, &dispatch);
            }
        }
    }
}

/// Stored in a span's extensions, so that it is dropped when the span closes.
struct Entry {
    id: Id,
    spans: Weak<Spans>,
}

impl Drop for Entry {
    fn drop(&mut self) {
        if let Some(spans) = self.spans.upgrade() {
            spans.lock().remove(&self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::{self, SubscriberExt};

    use super::*;

    #[test]
    fn a_span_is_forgotten_when_it_closes() {
        // A registry without a layer never closes a span.
        let registry = Registry::default().with(layer::Identity::new());
        let _subscriber = tracing::subscriber::set_default(registry);
        let open = OpenSpans::default();
        let span = tracing::info_span!("job");
        open.add(&span);
        open.add(&span);
        assert_eq!(open.0.lock().len(), 1);
        drop(span);
        assert!(open.0.lock().is_empty());
    }
}
