//! Builds the state of one member from its own answer, and from what the others say of it.

use std::collections::BTreeSet;

use hustings::NodeId;
use hustings::event::Role;
use hustings::message::{CallError, Willingness};
use hustings::observer::DiskState;
use hustings::status::{ApplicationCode, Code, MemberStatus, Status, Working};
use hustings_trace::Name;
use hustings_trace::internal::judge::{Absence, Leader, Member, Presence, Seat, Standby, Unready};

use crate::cluster::health::contact::{CONTACT_WINDOW_MS_MIN, Contact, contact, member_view};
use crate::cluster::survey::{Group, format_age};

pub(super) fn member(group: &Group, node: &NodeId) -> Member {
    let own = group.statuses.get(node);
    let presence = presence(group, node);

    Member {
        seat: seat(group, node),
        has_state: own.is_some_and(|own| own.term > 0),
        follows: own.and_then(|own| {
            Some(Leader { node: own.leader.as_ref()?.as_str().into(), term: own.term })
        }),
        is_unheard: is_unheard(group, node),
        is_barred: is_barred(group, node),
        unreached: own.map(unreached).unwrap_or_default(),
        standby: standby(group, node),
        declares_no_job: own.is_some_and(declares_no_job),
        unready: match own {
            Some(own) => unready(own),
            None if presence == Presence::Heard => unready_by_hearsay(group, node),
            None => None,
        },
        release: own.map(|own| own.version.as_str().into()),
        journal_error: own.and_then(|own| own.journal_error.clone()),
        presence,
    }
}

/// Takes the members from a record if any member has one, and else from a peer list.
fn seat(group: &Group, node: &NodeId) -> Seat {
    // A member whose driver does not answer lists no members.
    let statuses = group.reporter().into_iter().chain(group.statuses.values());
    let mut listing = statuses.filter(|status| !status.members.is_empty());
    let Some(source) = listing.clone().find(|status| status.term > 0).or_else(|| listing.next())
    else {
        return Seat::Voter;
    };

    match source.member(node) {
        Some(member) if member.voter => Seat::Voter,
        Some(_) => Seat::NonVoter,
        None => Seat::Outside,
    }
}

fn presence(group: &Group, node: &NodeId) -> Presence {
    if group.statuses.contains_key(node) {
        return Presence::Reports;
    }
    if group.partial.is_some() {
        return presence_by_hearsay(group, node);
    }

    let Some((address, error)) = group.unreachable.get(node) else {
        let text = format!("{node} cannot be asked: its address is unknown");
        return Presence::Absent(Absence::Silent, text);
    };
    let absence = match error {
        _ if group.displaced.contains(node) => Absence::Displaced,
        CallError::Malformed(_) => Absence::Displaced,
        CallError::Tls(_) => Absence::Certificate,
        CallError::Refused | CallError::Closed => Absence::Exited,
        _ => Absence::Silent,
    };
    Presence::Absent(absence, format!("{node} does not answer at {address}: {error}"))
}

fn presence_by_hearsay(group: &Group, node: &NodeId) -> Presence {
    let Some((Status { node: by, .. }, member)) = member_view(group, node) else {
        return Presence::Unknown;
    };

    let silence = match (contact(group, node), member.heard_ms) {
        (Contact::Unknown, _) => return Presence::Unknown,
        (Contact::Recent, _) => return Presence::Heard,
        (Contact::Lost, Some(ms)) => format!("for {}", format_age(ms)),
        (Contact::Lost, None) => format!("since {by} started"),
    };
    Presence::Absent(Absence::Silent, format!("{by} has not heard from {node} {silence}"))
}

/// Whether the leader has not heard the member for a whole lease.
fn is_unheard(group: &Group, node: &NodeId) -> bool {
    let Some(leader) = group.leader_status() else { return false };
    let (Some(member), Some(leads_for_ms), Some(lease_ms)) =
        (leader.member(node), leader.leader_ms, leader.promise_ms)
    else {
        return false;
    };

    // Followers do not talk to each other, so silence before the election does not count.
    let silent_ms = member.heard_ms.unwrap_or(leads_for_ms).min(leads_for_ms);
    silent_ms > lease_ms.max(CONTACT_WINDOW_MS_MIN)
}

/// A member knows its own state, and the leader that of each follower. A follower's view of another
/// is as old as the last election.
fn is_barred(group: &Group, node: &NodeId) -> bool {
    let own = group.statuses.get(node);
    let mut views = own.into_iter().chain(group.leader_status()).filter_map(|it| it.member(node));

    own.is_some_and(|own| own.role == Role::Stopped)
        || views.any(|view| view.can_vote.map_or_else(|| shows_obstacle(view), |can| !can))
}

/// Whether the view shows that its member grants no vote, although it does not say so.
fn shows_obstacle(view: &MemberStatus) -> bool {
    matches!(view.disk.known(), Some(DiskState::Amnesiac | DiskState::Failed))
        || view.willingness == Some(Willingness::StorageStalled.into())
        || view.long_quarantine
}

fn unreached(own: &Status) -> BTreeSet<Name> {
    let lost = own.members.iter().filter(|member| member.connection_error.is_some());
    lost.map(|member| member.node.as_str().into()).collect()
}

fn standby(group: &Group, node: &NodeId) -> Option<Standby> {
    match group.statuses.get(node) {
        Some(own) if own.witness => Some(Standby::Witness),
        Some(own) => own.drained.then_some(Standby::Drained),
        None => match member_view(group, node)?.1.willingness.as_ref().and_then(Code::known)? {
            Willingness::Witness => Some(Standby::Witness),
            Willingness::Drained => Some(Standby::Drained),
            _ => None,
        },
    }
}

fn declares_no_job(own: &Status) -> bool {
    let Some(work) = &own.work else { return false };
    work.jobs.is_empty() && work.application == Some(ApplicationCode::Ready.into())
}

fn unready(own: &Status) -> Option<Unready> {
    let leads = own.leader.as_ref() == Some(&own.node);
    if leads && own.exclusive == Some(false) && own.working == Working::No {
        return Some(Unready::Unestablished);
    }

    // A member whose driver does not answer lists no members, and raises no conditions.
    let reason = own.unready.clone()?;
    match own.members.is_empty() && own.conditions.is_empty() {
        true => Some(Unready::NoDriver(reason)),
        false => Some(Unready::Says(reason)),
    }
}

fn unready_by_hearsay(group: &Group, node: &NodeId) -> Option<Unready> {
    let (_, member) = member_view(group, node)?;

    let reason = if !member.voter {
        format!("{node} is not a voter yet")
    } else if member.willingness == Some(Willingness::WorkRunning.into()) {
        format!("{node} still runs work of an earlier term: restart it if that lasts")
    } else {
        return None;
    };
    Some(Unready::Says(reason))
}
