//! The answer to a readiness probe, for any HTTP framework.

use serde::Serialize;

use super::{Elector, Shared};
use crate::member::work::link::Message;
use crate::member::work::news::ApplicationEvent;
use crate::net::transport::{Health, HealthWatch, Unready};
use crate::observe::codes::Working;
use crate::raft::types::{GroupId, NodeId};

/// The answer to a readiness probe: a status and a body.
///
/// ```
/// # fn route(elector: &hustings::elector::Elector) -> (u16, &'static str, String) {
/// // GET /readyz, in whatever framework:
/// let readiness = elector.readiness();
/// (readiness.http_status(), "application/json", readiness.to_json())
/// # }
/// ```
///
/// Followers are ready as well as the leader, and a member that is ready stays so when the leader
/// is lost. A member becomes ready once the others could rely on it; [`Unready`] lists what that
/// takes. A rollout that waits for each member to be ready before it restarts the next one never
/// loses the majority, whether disks are kept or emptied.
///
/// Do not use this as a liveness probe: a restart does not make a member ready sooner. Use
/// [`Health::is_alive`] of [`Elector::health`] instead. To route requests to the leader, read
/// `leads`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Readiness {
    /// The member's [`Health::code`].
    pub status: &'static str,
    /// Whether the member is ready.
    pub ready: bool,
    /// Why the member is not ready, serialized as [`Unready::code`]. `None` if it is ready.
    #[serde(serialize_with = "code")]
    pub reason: Option<Unready>,
    /// The reason as a sentence.
    pub message: Option<&'static str>,
    /// The member's name.
    pub node: NodeId,
    /// The group's name.
    pub group: GroupId,
    /// The role: `follower`, `pre_candidate`, `candidate`, `leader`, `stopped`.
    pub role: &'static str,
    /// The member's current term.
    pub term: u64,
    /// The leader, as far as this member knows.
    pub leader: Option<NodeId>,
    /// Whether work may act as leader here: [`Elector::leadership`]. In a service with
    /// [`Requests`](crate::guide::requests), whether it admits them.
    pub leads: bool,
    /// Whether work runs under its leadership: `no`, `yes`, or `stalled` if the work has reported
    /// no progress for too long
    /// ([`ElectorBuilder::work_timeout`](super::ElectorBuilder::work_timeout)). That does not
    /// affect `ready`: the member still votes.
    pub working: &'static str,
    /// The milliseconds since the work began or last called
    /// [`Leadership::alive`](super::Leadership::alive). `None` while no work runs.
    pub work_age_ms: Option<u64>,
    #[serde(skip)]
    health: Health,
}

impl Elector {
    /// Use this for a liveness probe of your own, with [`Health::is_alive`]. It does not depend on
    /// the member's role.
    #[must_use]
    pub fn health(&self) -> Health {
        self.shared.handle.health.current()
    }

    /// Use this instead of polling [`health`](Self::health) and [`readiness`](Self::readiness).
    #[must_use]
    pub fn watch_health(&self) -> HealthWatch {
        self.shared.handle.health.clone()
    }

    /// Use this to answer `GET /ready` from a server of your own. The member's port answers it
    /// already.
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        self.readiness_with(self.shared.handle.health.unready())
    }

    /// Use this to answer `GET /ready/work`, which gates a rollout, from a server of your own.
    ///
    /// It passes if the member is [ready](Elector::readiness), and in each of its groups work waits
    /// for leadership, runs, or has finished without an error. Work that waits to be retried counts.
    /// A witness or a drained member needs no work.
    #[must_use]
    pub fn work_readiness(&self) -> Readiness {
        self.readiness_with(self.shared.handle.health.work_unready())
    }

    /// Reports news of an application in another process. Only for `hustings run`.
    pub(crate) fn report_application(&self, event: ApplicationEvent) {
        self.shared.handle.link.send(Message::Application(event));
    }

    fn readiness_with(&self, reason: Option<Unready>) -> Readiness {
        let Shared { handle, group, clock, .. } = &*self.shared;
        let view = self.view();
        let leads = self.serving_leadership().is_some();
        let health = handle.health.current();
        let work = &handle.running_work;
        let now = clock.now();
        let since = work.silent_since();

        Readiness {
            status: health.code(),
            ready: reason.is_none(),
            reason,
            message: reason.map(Unready::sentence),
            node: handle.node.clone(),
            group: group.clone(),
            role: view.role.code(),
            term: view.term.0,
            leader: view.leader,
            leads,
            working: match since {
                None => Working::No.code(),
                Some(_) if work.stalled_since().is_some() => Working::Stalled.code(),
                Some(_) => Working::Yes.code(),
            },
            work_age_ms: since.and_then(|since| u64::try_from(now.since(since).as_millis()).ok()),
            health,
        }
    }
}

impl Readiness {
    /// Whether a readiness probe should pass: the other members can rely on this one.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.ready
    }

    /// The member's health, for a liveness probe: see [`Health::is_alive`].
    #[must_use]
    pub fn health(&self) -> Health {
        self.health
    }

    /// Returns the HTTP status code: 200 if the member is ready, and 503 otherwise.
    #[must_use]
    pub fn http_status(&self) -> u16 {
        if self.is_ready() { 200 } else { 503 }
    }

    /// Returns the body of the readiness probe's response, as one line of JSON:
    /// `{"status":"serving","ready":true,"reason":null,"message":null,"node":"b","group":"main","role":"follower","term":3,"leader":"a","leads":false,"working":"no","work_age_ms":null}`.
    #[must_use]
    pub fn to_json(&self) -> String {
        // Serializing strings and numbers cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }
}

// The signature is serde's.
#[allow(clippy::trivially_copy_pass_by_ref, clippy::ref_option)]
fn code<S: serde::Serializer>(reason: &Option<Unready>, serializer: S) -> Result<S::Ok, S::Error> {
    reason.map(Unready::code).serialize(serializer)
}
