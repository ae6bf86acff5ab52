//! Maps time ranges (`Band`s) to pixel ranges (`Strip`s), and places the ticks of a time axis.

use std::iter::successors;

use super::svg::Strip;
use crate::time::{Band, clock, date, length};

const SECOND: u64 = 1_000_000_000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// The distances between ticks that are round on a clock.
const CLOCK_STEPS: [u64; 9] =
    [MINUTE, 5 * MINUTE, 15 * MINUTE, HOUR, 3 * HOUR, 6 * HOUR, 12 * HOUR, DAY, 7 * DAY];
const TICKS_MAX: u64 = 7;
/// About one for each pixel.
const BUCKETS: u64 = 800;
/// Strips that are at most this many pixels apart are merged.
const TOUCHING: f64 = 0.3;

/// Maps `time`, in Unix nanoseconds, to the `width` pixels from `left` on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Axis {
    pub(super) time: Band,
    pub(super) left: f64,
    pub(super) width: f64,
}

pub(super) struct Tick {
    pub(super) x: f64,
    pub(super) label: String,
}

impl Axis {
    pub(super) fn x(&self, at: u64) -> f64 {
        let since = at.clamp(self.time.from, self.time.to) - self.time.from;
        self.left + self.width * since as f64 / self.time.len().max(1) as f64
    }

    /// Returns a strip of at least a pixel for each visible band. Those that nearly touch merge.
    pub(super) fn strips(&self, bands: &[Band]) -> Vec<Strip> {
        let mut strips: Vec<Strip> = Vec::new();
        for band in bands.iter().filter(|band| band.meets(self.time)) {
            let left = self.x(band.from);
            let right = self.x(band.to);
            match strips.last_mut() {
                Some(last) if left <= last.right + TOUCHING => last.right = right.max(last.right),
                _ => strips.push(Strip { left, right: right.max(left + 1.0) }),
            }
        }
        strips
    }

    /// Like `strips`, but if there are very many bands, it shows only the parts of the axis that
    /// they cover by more than half. Many brief states would otherwise fill a lane.
    pub(super) fn dominant_strips(&self, bands: &[Band]) -> Vec<Strip> {
        let bucket_width = self.bucket_width();
        if bands.len() < BUCKETS as usize || bucket_width == 0 {
            return self.strips(bands);
        }

        let mut covered = vec![0; BUCKETS as usize];
        for band in bands.iter().filter(|band| band.meets(self.time)) {
            let first = band.from.saturating_sub(self.time.from) / bucket_width;
            for at in first..BUCKETS {
                let bucket = self.bucket(at);
                if bucket.from >= band.to {
                    break;
                }
                let overlap = Band::new(band.from.max(bucket.from), band.to.min(bucket.to));
                covered[at as usize] += overlap.len();
            }
        }

        let dominated = (0..BUCKETS).filter(|at| covered[*at as usize] > bucket_width / 2);
        self.strips(&Vec::from_iter(dominated.map(|at| self.bucket(at))))
    }

    /// Returns up to `TICKS_MAX` ticks, labelled relative to `origin` or with the time of day.
    pub(super) fn ticks(&self, origin: Option<u64>) -> Vec<Tick> {
        let Some(step) = self.step(origin) else { return Vec::new() };

        // Align the ticks so that one falls on the origin.
        let phase = origin.unwrap_or_default() % step;
        let steps = self.time.from.saturating_sub(phase).div_ceil(step);
        let first = steps.saturating_mul(step).saturating_add(phase);

        let times = successors(Some(first), |at| at.checked_add(step));
        let mut ticks = Vec::new();
        for at in times.take_while(|at| *at <= self.time.to) {
            let label = match origin {
                Some(origin) => relative_label(at, origin),
                None => self.clock_label(at, step),
            };
            ticks.push(Tick { x: self.x(at), label });
        }
        ticks
    }

    fn bucket_width(&self) -> u64 {
        self.time.len() / BUCKETS
    }

    fn bucket(&self, index: u64) -> Band {
        let from = self.time.from + index * self.bucket_width();
        Band { from, to: from + self.bucket_width() }
    }

    /// Chooses a round distance between ticks: 1, 2 or 5 times a power of ten, or a clock unit on
    /// an axis that shows at least 5 minutes as times of day.
    fn step(&self, origin: Option<u64>) -> Option<u64> {
        let is_clock = origin.is_none() && self.time.len() >= 5 * MINUTE;
        let preferred: &[u64] = if is_clock { &CLOCK_STEPS } else { &[] };
        let decimal = (0..19).flat_map(|power| [1, 2, 5].map(|step| step * 10_u64.pow(power)));
        preferred.iter().copied().chain(decimal).find(|step| self.time.len() / step < TICKS_MAX)
    }

    /// `08:18:37.600` for steps below a second, `12-20 08:00` over several days, else `08:18:37`.
    fn clock_label(&self, at: u64, step: u64) -> String {
        if step < SECOND {
            clock(at)
        } else if self.time.len() > DAY {
            format!("{} {}", &date(at)[5..], &clock(at)[..5])
        } else {
            clock(at).chars().take(8).collect()
        }
    }
}

fn relative_label(at: u64, origin: u64) -> String {
    if at == origin {
        "0".to_owned()
    } else if at < origin {
        format!("-{}", length(origin - at))
    } else {
        length(at - origin)
    }
}
