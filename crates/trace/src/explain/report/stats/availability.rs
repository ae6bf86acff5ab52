//! Sums up the time with a leader and with work, and bounds what the records leave open.

use std::time::Duration;

use crate::explain::diagnosis::pauses;
use crate::explain::timeline::{
    AvailabilityBounds, History, IncidentKind, Interval, IntervalKind, Stretch, Work,
};

/// Evidence with less time under a leader, and without an outage, shows only the group's start.
const LED_MIN: Duration = Duration::from_secs(4);

pub(super) fn time_in(history: &History, kind: IntervalKind) -> Duration {
    lengths(history, kind).sum()
}

pub(super) fn time_with(history: &History, work: Work) -> Duration {
    history.work.iter().filter(|stretch| stretch.work == work).map(Stretch::lasted).sum()
}

/// `led` is the total time with a leader.
pub(super) fn bounds(history: &History, led: Duration) -> AvailabilityBounds {
    let (from, until) = history.span();
    let unseen_max = unseen_leadership_max(history);
    let unobserved = lengths(history, IntervalKind::Unobserved);

    let mut bounds = AvailabilityBounds {
        unobserved: time_in(history, IntervalKind::Unobserved),
        perhaps_led: unobserved.map(|lasted| lasted.min(unseen_max)).sum(),
        pauses: pauses::costly(history, from, until).collect(),
        is_truncated: history.is_truncated,
        ..AvailabilityBounds::default()
    };
    add_outages(&mut bounds, history, unseen_max);
    add_work(&mut bounds, history);

    bounds.is_start_only = bounds.outages_min.is_empty() && led < LED_MIN && !history.is_stopped();
    bounds
}

fn lengths(history: &History, kind: IntervalKind) -> impl Iterator<Item = Duration> {
    history.intervals().iter().filter(move |interval| interval.kind == kind).map(Interval::lasted)
}

/// Returns the longest leadership that may have left no record. If the records of all members are
/// there, one that ran would have left a sign of life.
fn unseen_leadership_max(history: &History) -> Duration {
    let (from, until) = history.span();
    if let Some(interval) = history.members.interval()
        && history.silent().is_empty()
        && !history.members.hides_elections(from, until)
    {
        return interval;
    }
    Duration::MAX
}

fn add_outages(bounds: &mut AvailabilityBounds, history: &History, unseen_max: Duration) {
    for incident in history.incidents().iter().filter(|it| !it.is_thinned(&history.members)) {
        let Some(outage) = history.outage(incident) else { continue };

        // Neither the first election nor the time after a shutdown of all members is a failover.
        let is_first_election =
            matches!(incident.kind, IncidentKind::Change { before: None, after: Some(_) });
        if is_first_election || (!outage.is_over && history.is_stopped()) {
            continue;
        }

        if !outage.is_over {
            bounds.ongoing = Some(outage.at_most);
        }
        let perhaps_led = outage.unobserved.min(unseen_max);
        bounds.outages_min.push(outage.at_most.saturating_sub(perhaps_led));
    }
}

fn add_work(bounds: &mut AvailabilityBounds, history: &History) {
    let unproven = time_with(history, Work::Unproven);
    bounds.unrecorded = time_with(history, Work::Unrecorded);
    bounds.work_unobserved = bounds.unrecorded + unproven + time_with(history, Work::Unobserved);

    // Work may have outlasted the last sign of each leader.
    let tails = history.eras().iter().map(|era| era.may_work_until.since(era.led_until()));
    let possible = bounds.unrecorded + unproven + bounds.perhaps_led + tails.sum::<Duration>();
    bounds.perhaps_worked = bounds.work_unobserved.min(possible);

    // Evidence that begins under a leader shows the work only from its first sign of life on.
    let stretches = history.work.iter();
    let opening = stretches.take_while(|it| matches!(it.work, Work::Unrecorded | Work::Unobserved));
    let opening: Duration = opening.map(Stretch::lasted).sum();
    if history.members.interval().is_some_and(|interval| opening <= interval) {
        bounds.opening = opening;
    }

    let is_open = history.gaps.last().is_some_and(|gap| gap.after.is_none());
    bounds.has_ongoing_gap = is_open && !history.is_stopped();
}
