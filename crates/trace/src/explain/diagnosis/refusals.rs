//! Diagnoses why a leader admitted no requests: its check failed, an operator had paused the job,
//! a handover waited for the open requests, or its set-up took long.

use std::collections::BTreeSet;

use super::cause::Cause;
use super::fault::{Fault, Remedy, owned};
use super::sign::Sign;
use crate::explain::timeline::{Gap, REFUSAL_MIN, RequestsState, Serving};

/// Sums up the times in which a leader's check failed or flapped.
pub(super) fn check_fault(gap: &Gap) -> Option<Fault> {
    let failed = Vec::from_iter(gap.refusals.iter().filter(|it| it.is_of_check()));
    let (first, last) = (failed.first()?, failed.last()?);
    let nodes = Vec::from_iter(BTreeSet::from_iter(failed.iter().map(|it| &it.node)));
    let unfit = BTreeSet::from_iter(failed.iter().flat_map(|it| &it.unfit));

    let is_intermittent = failed.len() > nodes.len()
        || failed.iter().any(|it| it.state == RequestsState::CheckFlapping);
    let in_total = failed.iter().map(|it| it.lasted()).sum();

    let sign = Sign::CheckFailed {
        nodes: owned(&nodes),
        error: last.error.clone(),
        lasted: if is_intermittent { last.until.since(first.from) } else { in_total },
        is_intermittent,
        unfit: unfit.into_iter().filter(|node| !nodes.contains(node)).cloned().collect(),
    };
    Some(Fault::new(Cause::WorkFailed, &nodes, first.from, sign).with_remedy(Remedy::RepairCheck))
}

pub(super) fn pause_fault(gap: &Gap) -> Option<Fault> {
    let paused = gap.refusals.iter().find(|it| it.state == RequestsState::Paused)?;
    Some(Fault::new(Cause::JobPaused, &[], paused.from, Sign::RequestsPaused))
}

/// Returns a fault for a handover's long wait. A brief one is a part of the leader change.
pub(super) fn wait_fault(gap: &Gap) -> Option<Fault> {
    let waits = gap.refusals.iter().filter(|it| it.state == RequestsState::Stopping);
    let longest = waits.max_by_key(|it| it.lasted()).filter(|it| it.lasted() >= REFUSAL_MIN)?;
    let (node, lasted) = (&longest.node, longest.lasted());

    let sign = Sign::AwaitedRequests { node: node.clone(), lasted };
    let fault = Fault::new(Cause::Planned, &[node], longest.from, sign);
    Some(fault.with_remedy(Remedy::FinishRequestsSooner))
}

pub(super) fn set_up_fault<'h>(refusals: impl Iterator<Item = &'h Serving>) -> Option<Fault> {
    let set_ups = refusals.filter(|it| it.state == RequestsState::SettingUp);
    let longest = set_ups.max_by_key(|it| it.lasted())?;
    let (node, lasted) = (&longest.node, longest.lasted());

    let sign = Sign::SetUpRan { node: node.clone(), lasted };
    let fault = Fault::new(Cause::Planned, &[node], longest.from, sign);
    Some(fault.with_remedy(Remedy::ShortenSetUp))
}
