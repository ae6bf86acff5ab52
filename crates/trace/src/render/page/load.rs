//! Computes how many activities ran at once, for the lanes of tasks and agents.

use serde::{Serialize, Serializer};

use super::encoding::{BandData, Viewport};
use crate::time::Band;

/// Above this many bands, a lane shows the average concurrency in `BUCKETS` buckets.
const BANDS_MAX: usize = 20_000;
const BUCKETS: usize = 4000;

/// A number of simultaneous activities. The script adds up the loads that overlap.
pub(super) struct Load {
    time: BandData,
    count: f64,
}

/// Returns the visible bands one by one or, if there are too many, as averages per bucket.
pub(super) fn loads(bands: &[Band], view: Viewport) -> Vec<Load> {
    let visible = bands.iter().filter(|band| band.meets(view.shown));
    if visible.clone().count() > BANDS_MAX {
        return averages(visible, view);
    }
    visible.map(|band| Load { time: view.band(*band), count: 1.0 }).collect()
}

fn averages<'b>(bands: impl Iterator<Item = &'b Band>, view: Viewport) -> Vec<Load> {
    let shown = view.shown;
    let bucket_width = shown.len().div_ceil(BUCKETS as u64).max(1);

    // The change of the average per bucket. An edge counts fractionally in its own bucket.
    let mut changes = vec![0.0; BUCKETS + 2];
    for (edge, step) in bands.flat_map(|band| [(band.from, 1.0), (band.to, -1.0)]) {
        let edge = edge.clamp(shown.from, shown.to) - shown.from;
        let bucket = usize::try_from(edge / bucket_width).unwrap_or(BUCKETS).min(BUCKETS);
        let before = (edge % bucket_width) as f64 / bucket_width as f64;
        changes[bucket] += step * (1.0 - before);
        changes[bucket + 1] += step * before;
    }

    // The running sum of the changes is each bucket's average.
    let mut loads = Vec::new();
    let mut average: f64 = 0.0;
    for (change, bucket) in changes.into_iter().zip(0..) {
        average += change;
        let count = (average * 100.0).round() / 100.0;
        if count > 0.0 {
            let from = shown.from + bucket * bucket_width;
            loads.push(Load { time: view.band(Band::new(from, from + bucket_width)), count });
        }
    }
    loads
}

impl Serialize for Load {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.time.from, self.time.to, self.count).serialize(serializer)
    }
}
