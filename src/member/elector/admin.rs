//! Answers status requests and admin commands on the member's port.
//!
//! The transport calls it through the trait `AdminService`, whose methods return `None` for an
//! unknown group. Each group has an `Elector`, which is a handle to a `Shared`.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::panicked::Panicked;
use super::{Elector, Leadership, Shared, admin_commands};
use crate::net::transport::{AdminService, Boxed};
use crate::observe::journal;
use crate::observe::status::{NotDone, Order, Reader};
use crate::raft::types::{GroupId, NodeId, Term, Time, millis};
#[cfg(feature = "service")]
use crate::telemetry::MetricsPage;

/// The lifetime of a cached status. It bounds the load that polling puts on the driver.
const STATUS_CACHE_TTL: Duration = Duration::from_millis(50);

/// Serves the status and admin requests of a member's groups, without keeping its electors alive.
pub(super) struct AdminHandler {
    groups: Vec<ServedGroup>,
    journal: Option<journal::Source>,
    #[cfg(feature = "service")]
    metrics_page: Option<MetricsPage>,
}

struct ServedGroup {
    group: GroupId,
    shared: Weak<Shared>,
    panicked: Arc<OnceLock<Panicked>>,
    cache: Mutex<BTreeMap<Reader, CachedStatus>>,
}

/// A status as JSON. It is stale after `STATUS_CACHE_TTL`, or when the leader or term changes.
struct CachedStatus {
    at: Time,
    leader: Option<NodeId>,
    term: Term,
    text: Arc<str>,
}

impl AdminHandler {
    pub(super) fn of(electors: &[Elector], journal: Option<journal::Source>) -> AdminHandler {
        let served = |elector: &Elector| ServedGroup {
            group: elector.group().clone(),
            shared: Arc::downgrade(&elector.shared),
            panicked: elector.shared.panicked.clone(),
            cache: Mutex::default(),
        };
        AdminHandler {
            groups: electors.iter().map(served).collect(),
            journal,
            #[cfg(feature = "service")]
            metrics_page: None,
        }
    }

    #[cfg(feature = "service")]
    pub(super) fn with_metrics(self, metrics_page: Option<MetricsPage>) -> AdminHandler {
        AdminHandler { metrics_page, ..self }
    }

    /// Returns the named group; by default the first that runs, or else the first.
    fn find_group(&self, group: Option<&str>) -> Option<&ServedGroup> {
        match group {
            Some(name) => self.groups.iter().find(|served| served.group.as_str() == name),
            None => {
                self.groups.iter().find(|served| served.running().is_some()).or(self.groups.first())
            }
        }
    }

    fn running(&self) -> Vec<Elector> {
        self.groups.iter().filter_map(ServedGroup::running).collect()
    }
}

impl ServedGroup {
    /// Only a group that the application has shut down leaves the status.
    fn is_listed(&self) -> bool {
        self.running().is_some() || self.panicked.get().is_some()
    }

    fn elector(&self) -> Option<Elector> {
        self.shared.upgrade().map(|shared| Elector { shared })
    }

    fn running(&self) -> Option<Elector> {
        self.elector().filter(|elector| !elector.shared.handle.ended.is_cancelled())
    }
}

impl AdminService for AdminHandler {
    fn leads(&self, group: Option<&str>) -> Option<bool> {
        let elector = self.find_group(group)?.elector();
        Some(elector.is_some_and(|elector| elector.serving_leadership().is_some()))
    }

    fn leader(&self, group: Option<&str>) -> Option<(bool, Value)> {
        let elector = self.find_group(group)?.elector()?;
        let Shared { handle, group, clock, .. } = &*elector.shared;
        let view = elector.view();
        let lead = elector.serving_leadership();

        // `lead` is this member's own valid leadership, if any. It takes precedence over `view`,
        // the state that the driver last published, which may be one step behind.
        let (leader, term) = match &lead {
            Some(lead) => (Some(lead.node()), lead.fence().term()),
            None => (view.leader.as_ref(), view.term),
        };

        // `advertised` was published by the view's leader, so it fits no other leader.
        let is_view_current = view.leader.as_ref() == leader;
        let advertised = if is_view_current { view.advertised.as_deref() } else { None };

        let answer = json!({
            "cluster": handle.gauges.who().cluster,
            "group": group,
            "node": handle.node,
            "term": term.0,
            "leader": leader,
            "advertised": advertised,
            "fence": lead.as_ref().map(|lead| lead.fence().get()),
            "work": elector.work_state().code(),
            "exclusive": lead.as_ref().is_some_and(Leadership::is_exclusive),
            "lease_ms": lead.as_ref().map(|lead| millis(lead.valid_until().since(clock.now()))),
        });
        Some((lead.is_some(), answer))
    }

    fn status(&self, group: Option<String>, reader: Reader) -> Boxed<'_, Option<Arc<str>>> {
        Box::pin(async move {
            let served = self.find_group(group.as_deref())?;
            // Held while the status is built, so that concurrent requests share the result.
            let mut cache = served.cache.lock().await;
            let panicked = served.panicked.get();
            let elector = match panicked {
                Some(_) => self.groups.iter().find_map(ServedGroup::elector)?,
                None => served.elector()?,
            };

            let view = elector.view();
            let now = elector.shared.clock.now();
            if let Some(cached) = cache.get(&reader)
                && now.since(cached.at) < STATUS_CACHE_TTL
                && cached.leader == view.leader
                && cached.term == view.term
            {
                return Some(cached.text.clone());
            }

            let mut status = elector.status_for(reader).await;
            if let Some(panicked) = panicked {
                status = panicked.status(status, reader);
            }
            status.groups = self
                .groups
                .iter()
                .filter(|other| other.group == served.group || other.is_listed())
                .map(|other| other.group.clone())
                .collect();

            let text: Arc<str> = reader.to_json(&status).into();
            let at = elector.shared.clock.now();
            let cached =
                CachedStatus { at, leader: view.leader, term: view.term, text: text.clone() };
            cache.insert(reader, cached);
            Some(text)
        })
    }

    fn journal(&self) -> Option<journal::Source> {
        self.journal.clone()
    }

    #[cfg(feature = "service")]
    fn metrics(&self) -> Option<tokio::sync::oneshot::Receiver<bytes::Bytes>> {
        self.metrics_page.as_ref().map(MetricsPage::request)
    }

    fn run_command(
        &self,
        group: Option<String>,
        order: Order,
        certified: Option<String>,
    ) -> Boxed<'_, Option<Result<String, NotDone>>> {
        Box::pin(async move {
            let elector = self.find_group(group.as_deref())?.elector()?;
            let all = self.running();
            let done =
                admin_commands::execute(&elector, group.is_some(), &all, order, certified).await;

            // Clear the caches, so that the next status shows the command's effect.
            for served in &self.groups {
                served.cache.lock().await.clear();
            }
            Some(done)
        })
    }
}
