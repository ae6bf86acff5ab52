//! Measures the stalls that cost a leader its lease. They give the advice on `tolerate_pauses`.
//!
//! The leader's log gives the same advice, from its own measurement in the library's
//! `member/driver/monitor/stalls.rs`. A test keeps the two equal.

use std::time::Duration;

use crate::Fact;
use crate::explain::timeline::{Era, Event, History, Moment, TIMEOUT_DEFAULT};

const TOLERANCE_RECOMMENDED: Duration = Duration::from_secs(2);

/// Returns an upper bound on each stall that cost a lease in this time range.
pub(crate) fn costly(
    history: &History,
    from: Moment,
    until: Moment,
) -> impl Iterator<Item = Duration> {
    let eras = history.eras().iter();
    eras.filter(move |era| era.lapsed.is_some_and(|at| (from..=until).contains(&at)))
        .filter_map(|era| stall_behind_lapse(history, era))
}

/// Returns an upper bound on the stall, of the leader or else of its voters, that made the lease of
/// this leadership lapse.
fn stall_behind_lapse(history: &History, era: &Era) -> Option<Duration> {
    let lapsed = era.lapsed?;
    let timeout = history.members.timeout(lapsed).max(TIMEOUT_DEFAULT);

    // The stall began up to one heartbeat interval before the deadline that it missed. That
    // interval is taken to be a third of the election timeout.
    let interval = timeout / 3;
    let own = history.members.stalls(&era.leader, lapsed.before(interval), lapsed);
    match own.iter().rfind(|stall| stall.is_exact && stall.until.since(lapsed) < interval) {
        Some(stall) => Some(stall.lag + interval),
        // The voters had been silent for up to an election timeout when the lease lapsed.
        None => Some(timeout + silence_of_stalled_voters(history, era, lapsed)?),
    }
}

/// Returns the time from the lapse until the member knew a leader again, if stalls explain it.
fn silence_of_stalled_voters(history: &History, era: &Era, lapsed: Moment) -> Option<Duration> {
    let later = history.during(lapsed, history.span().1).iter();
    let mut own = later.filter(|event| *event.node() == era.leader);
    let ended = own.find(|event| shows_leader(event))?.at;
    let silence = ended.since(lapsed);

    // A brief stall during a long outage is no reason to tolerate the whole outage.
    let voters = history.members.voters(lapsed);
    let stalls = voters.iter().flat_map(|voter| history.members.stalls(voter, lapsed, ended));
    let stalled: Duration = stalls.map(|stall| stall.lag).sum();
    let is_explained = !stalled.is_zero() && silence < stalled * 2 + TOLERANCE_RECOMMENDED;
    is_explained.then_some(silence)
}

fn shows_leader(event: &Event) -> bool {
    matches!(event.record.fact, Fact::LeaderKnown { .. } | Fact::Elected { .. })
}
