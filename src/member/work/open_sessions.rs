//! The calls of `while_leader` and `campaign` that work under an elector's leadership.

use super::session::Session;
use crate::host::sync::{Arc, Mutex, Weak};

/// The sessions, in the order in which a caller outside the work should rely on them: first that
/// of a `Service`, which outlasts side tasks, and then the newest.
#[derive(Debug, Default)]
pub(crate) struct Sessions(Mutex<Vec<Entry>>);

#[derive(Debug)]
struct Entry {
    session: Weak<Session>,
    is_of_service: bool,
}

impl Sessions {
    pub(crate) fn add(&self, session: &Arc<Session>, is_of_service: bool) {
        let mut entries = self.0.lock();
        // A clone of a `Leadership` keeps an ended session in memory.
        entries.retain(|entry| entry.session.upgrade().is_some_and(|it| !it.has_ended()));

        let at = if is_of_service { 0 } else { entries.partition_point(|it| it.is_of_service) };
        entries.insert(at, Entry { session: Arc::downgrade(session), is_of_service });
    }

    /// Returns the first session that has not ended, and for which `is_wanted` holds.
    pub(crate) fn find(&self, is_wanted: impl Fn(&Session) -> bool) -> Option<Arc<Session>> {
        let entries = self.0.lock();
        let mut sessions = entries.iter().filter_map(|entry| entry.session.upgrade());
        sessions.find(|session| !session.has_ended() && is_wanted(session))
    }
}
