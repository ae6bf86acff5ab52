//! Warns once for each place in the application that calls the fence.
//!
//! Python and Node warn of row locks once for each job and resource, with the stack. With the
//! asyncio classes of SQLAlchemy, that has only the frames of their greenlet. In Node, it goes as
//! far as `Error.stackTraceLimit` allows.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::panic::Location;

use super::FencedResource;
use crate::host::logging;
use crate::host::sync::Mutex;
use crate::member::elector::Leadership;

/// At this size a warning forgets its sites, which only repeats it.
const SITES_MAX: usize = 1000;

/// A call's line, with its resource and its job, which tell the callers of a wrapper apart.
///
/// A backtrace would tell more, but reading its symbols could outlast the transaction's idle limit.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallSite {
    line: &'static Location<'static>,
    /// `None` for a name that is chosen at run time, as there may be one for each conversation.
    resource: Option<&'static str>,
    job: Option<String>,
}

/// One kind of warning.
pub(super) struct SiteWarning(Mutex<BTreeSet<CallSite>>);

impl CallSite {
    pub(super) fn new(
        line: &'static Location<'static>,
        resource: &FencedResource,
        lead: &Leadership,
    ) -> CallSite {
        let resource = match resource.name {
            Cow::Borrowed(name) => Some(name),
            Cow::Owned(_) => None,
        };
        CallSite { line, resource, job: lead.session.job.clone() }
    }
}

impl SiteWarning {
    pub(super) const fn new() -> SiteWarning {
        SiteWarning(Mutex::new(BTreeSet::new()))
    }

    pub(super) fn log(&self, site: &CallSite, text: &str) {
        if self.record(site) {
            let job = site.job.as_ref().map(|job| format!(", in job {job:?}")).unwrap_or_default();
            logging::warn_at_start(&format!("{text}. The call is at {}{job}", site.line));
        }
    }

    /// Returns `true` for a new site.
    fn record(&self, site: &CallSite) -> bool {
        let mut logged = self.0.lock();
        if logged.len() >= SITES_MAX && !logged.contains(site) {
            logged.clear();
        }
        logged.insert(site.clone())
    }
}
