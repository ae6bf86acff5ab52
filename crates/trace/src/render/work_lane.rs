//! Builds the lane that shows the whole group's work.

use super::marks::{Class, Lane};
use crate::explain::{History, Work};
use crate::time::Band;

/// In the sorted times `troubled`, some job hung or kept failing.
pub(super) fn work_lane(history: &History, troubled: &[Band]) -> Lane {
    let running = stretches(history, &[Work::Running]);
    let troubled = running.iter().flat_map(|run| within(troubled, *run)).collect();
    Lane::from([
        (Class::Work, running),
        (Class::Workless, stretches(history, &[Work::Idle])),
        (Class::Unobserved, stretches(history, &[Work::Unrecorded, Work::Unobserved])),
        (Class::Failing, stretches(history, &[Work::Unproven])),
        (Class::Failure, history.failures().map(|at| Band::new(at.0, at.0)).collect()),
        (Class::Troubled, troubled),
    ])
}

/// Returns the parts of the sorted `bands` that lie in `time`.
pub(super) fn within(bands: &[Band], time: Band) -> impl Iterator<Item = Band> {
    let later = &bands[bands.partition_point(|band| band.to <= time.from)..];
    let overlapping = later.iter().take_while(move |band| band.from < time.to);
    overlapping.map(move |band| Band::new(band.from.max(time.from), band.to.min(time.to)))
}

fn stretches(history: &History, kinds: &[Work]) -> Vec<Band> {
    let stretches = history.work.iter().filter(|stretch| kinds.contains(&stretch.work));
    stretches.map(|stretch| Band::new(stretch.from.0, stretch.until.0)).collect()
}
