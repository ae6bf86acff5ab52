//! The words for whether a leader with a `Requests` admits requests.

use hustings::event::Role;
use hustings::status::{RequestsCode, RequestsStatus, Status};
use hustings_trace::internal::printable;

use crate::cluster::survey::{Group, format_age};

/// Returns the state of a member that leads and admits no requests.
pub(super) fn refusal(status: &Status) -> Option<&RequestsStatus> {
    status
        .requests
        .as_ref()
        .filter(|it| status.role == Role::Leader && it.state != RequestsCode::Admitted)
}

pub(super) fn summary(refusal: &RequestsStatus) -> &'static str {
    match refusal.state == RequestsCode::CheckFlapping {
        true => "requests are admitted only at times",
        false => "no requests are admitted",
    }
}

/// Whether the leader's check fails, so that the problem `requests_refused` has its error.
pub(super) fn is_check_failing(group: &Group) -> bool {
    let state = group.leader_status().and_then(refusal).and_then(|it| it.state.known());
    matches!(state, Some(RequestsCode::CheckFailing | RequestsCode::CheckFlapping))
}

/// Describes the last time without answers, if the leader admits requests.
pub(crate) fn last_gap(group: &Group) -> Option<String> {
    let own =
        group.leader_status()?.requests.as_ref().filter(|it| it.state == RequestsCode::Admitted)?;
    let ended_ago_ms = own.gap_ended_ago_ms?;
    let ago = format_age(ended_ago_ms);

    // A gap that the election ended began under the former leader. Only that member knows when,
    // and only if it has not restarted since, and did not notice the end of its lease late.
    let mut all = group.statuses.values().filter_map(|status| status.requests.as_ref());
    let former = all.find(|it| it.term + 1 == own.term && it.gap_ended_ago_ms.is_none());
    let gap = if own.gap_cause == RequestsCode::Starting { former } else { Some(own) };

    let Some((gap, cause)) = gap.and_then(|gap| Some((gap, cause_of(gap, own.term)?))) else {
        return Some(format!("requests admitted for {ago}; `hustings why` has any gap before"));
    };
    let length = format_age(gap.gap_began_ago_ms.saturating_sub(ended_ago_ms));
    Some(format!("last gap in requests: {length}, until {ago} ago: {cause}"))
}

fn cause_of(gap: &RequestsStatus, present_term: u64) -> Option<String> {
    Some(match (gap.gap_cause.known()?, &gap.error) {
        (RequestsCode::CheckFailing, Some(error)) => {
            format!("the health check failed: {}", printable(error))
        }
        (RequestsCode::Stopping, _) if gap.term < present_term => "a handover".to_owned(),
        (RequestsCode::Paused, _) => "job requests was paused".to_owned(),
        _ => return None,
    })
}
