//! The leak check: compares a life's memory and descriptors at its end with those after warm-up.

use crate::checker::{Life, Span, Violation};
use crate::history::Entry;

/// Shorter lives are not compared.
const LIFETIME_MIN: u64 = 15_000_000_000;
/// Samples from this early in a life are ignored.
const WARM_UP: u64 = 2_000_000_000;
/// The number of fault-free samples at each end of a life, whose minima are compared.
const SAMPLES: usize = 4;
/// The allowed memory growth. Allocators keep what a flood once needed, and connections that died
/// in a partition are noticed late.
pub const RSS_KIB_MAX: u64 = 8 * 1024;
/// The allowed growth in file descriptors.
pub const DESCRIPTORS_MAX: u64 = 12;

/// The results of the leak check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Growth {
    /// The number of lives that lasted long enough to be compared.
    pub lives: usize,
    /// The largest memory growth, in KiB.
    pub rss_kib: u64,
    /// The largest growth in file descriptors.
    pub descriptors: u64,
    /// The peaks of memory (KiB) and descriptors in any fault-free sample.
    pub most: (u64, u64),
    /// The lives that exceeded a limit.
    pub violations: Vec<Violation>,
}

/// Compares each life's end with its beginning, ignoring samples during `faults`.
pub fn compare(lives: &[Life], faults: &[Span]) -> Growth {
    let mut growth = Growth::default();
    for life in lives {
        let all: Vec<(u64, u64, u64)> = life.entries.iter().filter_map(size).collect();
        let (Some(first), Some(last)) = (all.first(), all.last()) else { continue };

        let calm = |at: u64| !faults.iter().any(|fault| fault.from <= at && at <= fault.to);
        let samples: Vec<_> =
            all.iter().filter(|(at, ..)| *at >= first.0 + WARM_UP && calm(*at)).collect();
        for (_, rss, descriptors) in &samples {
            growth.most = (growth.most.0.max(*rss), growth.most.1.max(*descriptors));
        }

        if last.0 - first.0 < LIFETIME_MIN || samples.len() < 2 * SAMPLES {
            continue;
        }
        let begin = &samples[..SAMPLES];
        let end = &samples[samples.len() - SAMPLES..];
        let rss = least(end, |sample| sample.1).saturating_sub(least(begin, |sample| sample.1));
        let descriptors =
            least(end, |sample| sample.2).saturating_sub(least(begin, |sample| sample.2));

        growth.lives += 1;
        growth.rss_kib = growth.rss_kib.max(rss);
        growth.descriptors = growth.descriptors.max(descriptors);
        if rss > RSS_KIB_MAX || descriptors > DESCRIPTORS_MAX {
            let text = format!("{} gained {rss} KiB and {descriptors} descriptors", life.name);
            growth.violations.push(Violation { rule: "size", at: last.0, text });
        }
    }
    growth
}

fn size(entry: &Entry) -> Option<(u64, u64, u64)> {
    match *entry {
        Entry::Size { at, rss_kib, descriptors } => Some((at, rss_kib, descriptors)),
        _ => None,
    }
}

fn least(samples: &[&(u64, u64, u64)], what: impl Fn(&(u64, u64, u64)) -> u64) -> u64 {
    samples.iter().map(|sample| what(sample)).min().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn life(descriptors: impl Fn(u64) -> u64) -> Life {
        let size =
            |at| Entry::Size { at: at * SECOND, rss_kib: 9000, descriptors: descriptors(at) };
        Life { name: "a.1".to_owned(), entries: (0..60).map(size).collect(), ..Life::default() }
    }

    #[test]
    fn a_process_that_leaks_descriptors_is_a_violation() {
        let growth = compare(&[life(|at| 20 + at)], &[]);
        assert_eq!((growth.lives, growth.descriptors, growth.violations.len()), (1, 54, 1));
        assert_eq!(compare(&[life(|_| 20)], &[]).violations, []);
    }

    #[test]
    fn resources_held_during_a_fault_are_no_leak() {
        let life = life(|at| if at > 50 { 400 } else { 20 });
        assert_eq!(compare(std::slice::from_ref(&life), &[]).violations.len(), 1);
        assert_eq!(compare(&[life], &[Span { from: 50 * SECOND, to: 60 * SECOND }]).violations, []);
    }
}
