//! Keeps the metrics of many groups within the SDK's *cardinality limit*: the number of series that
//! one metric may have. Further series are added up in one without attributes.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

#[cfg(feature = "otlp")]
use opentelemetry_sdk::metrics::{Instrument, Stream};

use crate::observe::gauges::Gauges;
use crate::raft::event::{Outcome, Trigger};
use crate::telemetry::TARGET;

/// The SDK's default limit.
const SERIES_MAX: usize = 2000;
/// The most groups for which all series of `raft.elections` fit.
const GROUPS_WITH_ZEROS_MAX: usize = SERIES_MAX / (Outcome::ALL.len() * Trigger::ALL.len());
/// A member with more groups warns of the limits that remain.
const GROUPS_WITHOUT_WARNING_MAX: usize = 300;

/// The most groups of any member in this process. A provider is built before its member.
static MOST_GROUPS: AtomicUsize = AtomicUsize::new(0);

/// Whether the group exports a zero for each attribute value that has not occurred yet.
pub(super) fn has_room_for_zeros(gauges: &Gauges) -> bool {
    gauges.driver_gauges().groups() <= GROUPS_WITH_ZEROS_MAX
}

/// Raises the limits of the instruments that are created from now on, in providers with the `view`.
pub(super) fn make_room(groups: usize) {
    MOST_GROUPS.fetch_max(groups, Ordering::Relaxed);
}

/// Scales a metric's limit with the groups. It is not simply high, because the SDK allocates for it.
#[cfg(feature = "otlp")]
pub(in crate::telemetry) fn view(instrument: &Instrument) -> Option<Stream> {
    /// The room of each group in a metric with further attributes. `raft.votes` needs the most.
    const SERIES_PER_GROUP: usize = 32;

    let metrics = crate::telemetry::registry::METRICS;
    let metric = metrics.iter().find(|metric| metric.name == instrument.name())?;
    let per_group = if metric.attributes.is_empty() { 1 } else { SERIES_PER_GROUP };
    let limit = MOST_GROUPS.load(Ordering::Relaxed) * per_group;
    if limit <= SERIES_MAX {
        return None;
    }

    Stream::builder().with_cardinality_limit(limit).build().ok()
}

pub(super) fn warn_beyond_limit(groups: usize) {
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);

    if groups > GROUPS_WITHOUT_WARNING_MAX && !HAS_WARNED.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            target: TARGET, groups,
            "with more than {GROUPS_WITHOUT_WARNING_MAX} groups, a failover or a restart can overflow the export \
             queue of spans, and your own meter provider needs a higher cardinality limit: see \
             docs/telemetry.md#many-groups"
        );
    }
}
