//! Converts what a member reports of itself to and from the protobuf types.

use std::sync::Arc;

use super::{WireError, node, proto};
use crate::raft::message::{Ability, Fault, FaultKind, MemberHealth, Standing, Unreached};
use crate::raft::types::Term;

impl From<&MemberHealth> for proto::Health {
    fn from(health: &MemberHealth) -> Self {
        let MemberHealth { fault, undeclared_jobs, unreached, has_long_quarantine } = health;
        let link = |it: &Unreached| proto::Unreached {
            node: it.node.as_str().to_owned(),
            error: it.error.clone(),
        };
        proto::Health {
            fault: fault.as_ref().map_or("", |fault| fault.kind.code()).to_owned(),
            fault_detail: fault.as_ref().map(|fault| fault.detail.clone()).unwrap_or_default(),
            undeclared_jobs: undeclared_jobs.clone().unwrap_or_default(),
            unreached: unreached.iter().map(link).collect(),
            has_long_quarantine: *has_long_quarantine,
        }
    }
}

/// Leaves out a fault of an unknown kind, which a later release may send.
pub(super) fn read_health(health: proto::Health) -> Result<Arc<MemberHealth>, WireError> {
    let link =
        |it: proto::Unreached| Ok(Unreached { node: node(&it.node, "node")?, error: it.error });
    let unreached = health.unreached.into_iter().map(link).collect::<Result<_, WireError>>();

    let kind = FaultKind::ALL.iter().find(|kind| kind.code() == health.fault);
    Ok(Arc::new(MemberHealth {
        fault: kind.map(|kind| Fault { kind: *kind, detail: health.fault_detail }),
        undeclared_jobs: Some(health.undeclared_jobs).filter(|jobs| !jobs.is_empty()),
        unreached: unreached.map_err(|error| error.within("unreached").within("health"))?,
        has_long_quarantine: health.has_long_quarantine,
    }))
}

impl From<&Standing> for proto::Standing {
    fn from(standing: &Standing) -> Self {
        let (work, stuck_term, restarts) = match standing.work {
            Ability::Able => (proto::Ability::Able, 0, false),
            Ability::Starting => (proto::Ability::Starting, 0, false),
            Ability::Barred => (proto::Ability::Barred, 0, false),
            Ability::Witness => (proto::Ability::Witness, 0, false),
            Ability::Stuck { term, restarts } => (proto::Ability::Stuck, term.0, restarts),
        };
        proto::Standing { is_ready: standing.is_ready, work: work.into(), stuck_term, restarts }
    }
}

impl From<proto::Standing> for Standing {
    fn from(standing: proto::Standing) -> Self {
        let work = match standing.work() {
            proto::Ability::Able => Ability::Able,
            proto::Ability::Starting => Ability::Starting,
            proto::Ability::Barred => Ability::Barred,
            proto::Ability::Witness => Ability::Witness,
            proto::Ability::Stuck => {
                Ability::Stuck { term: Term(standing.stuck_term), restarts: standing.restarts }
            }
        };
        Standing { is_ready: standing.is_ready, work }
    }
}
