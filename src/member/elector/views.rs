//! What this member knows of its group without sending a message: who leads, and its own work.

use super::{Elector, Events, Leader, Leadership, View, ViewWatch, WorkState};
use crate::raft::types::GroupId;

impl Elector {
    /// Returns the leadership under which this node's work runs, for use outside it, as in HTTP
    /// handlers. Returns `None` if no work runs here, or it was asked to stop. A handler that
    /// already has the handle checks [`Leadership::holds_lease`] to commit.
    ///
    /// Under `Service::run_jobs`, this is `None` from the start of a handover, although the jobs go
    /// on until the scheduled runs have ended. To serve requests meanwhile, use
    /// [`Requests`](crate::guide::requests).
    ///
    /// The returned handle does not keep the leadership alive. If several calls work at once, it
    /// ends with the work of the `Service`, or else with the newest of them.
    #[must_use]
    pub fn leadership(&self) -> Option<Leadership> {
        let session = self.shared.sessions.find(|session| session.holds(session.lease.now()))?;
        let leadership = Leadership::non_owning(
            session,
            self.shared.handle.clone(),
            self.shared.options.start_when,
        );
        leadership.is_valid().then_some(leadership)
    }

    /// Returns the leadership under which this member takes the requests of a load balancer.
    pub(super) fn serving_leadership(&self) -> Option<Leadership> {
        #[cfg(feature = "jobs")]
        if let Some(gate) = self.shared.request_gate.get() {
            return gate.enter().map(|pass| pass.lead.clone());
        }

        // A blocked holder keeps leadership while its run has time left, but answers no request.
        self.leadership().filter(|lead| !lead.session.is_unresponsive(self.shared.clock.now()))
    }

    /// Returns the known leader and its advertised value, for example to redirect clients.
    /// `None` while none is known.
    ///
    /// This is still this node while its work is stopping, so do not redirect to it then. After a
    /// process pause it may be a former leader, until messages arrive.
    #[must_use]
    pub fn leader(&self) -> Option<Leader> {
        let view = self.view();
        let advertised = view.advertised.as_deref().map(str::to_owned);
        Some(Leader { node: view.leader?, term: view.term, advertised })
    }

    /// Returns a watch on this node's view of its leader, term and role, beginning with the latest.
    /// A slow reader skips views, and never delays the node.
    #[must_use]
    pub fn watch(&self) -> ViewWatch {
        ViewWatch::new(self.shared.handle.view.clone())
    }

    /// Returns this node's current view of its group: leader, term and role.
    #[must_use]
    pub fn view(&self) -> View {
        self.shared.handle.view.borrow().clone()
    }

    /// Streams this member's election events from now on. A reader more than 1,024 events behind
    /// loses the oldest; [`Events::dropped`] counts them.
    #[must_use]
    pub fn events(&self) -> Events {
        Events::from_weak(&self.shared.handle.events)
    }

    /// Use this instead of [`status`](Self::status) for only the [lifecycle
    /// state](crate::guide::work) of the work.
    #[must_use]
    pub fn work_state(&self) -> WorkState {
        self.shared.handle.running_work.summary().state
    }

    /// Returns the name of this elector's group.
    #[must_use]
    pub fn group(&self) -> &GroupId {
        &self.shared.group
    }
}
