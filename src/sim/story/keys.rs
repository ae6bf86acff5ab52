//! The options of links, disks and faults as simulator scripts write them: `loss=0.1 tail_max=1s`.
//! One table for the parser, the printer and the shrinker.

use std::time::Duration;

use crate::sim::options::{DiskOptions, FaultOptions, LinkOptions};

/// One `key=value`, and the option that it sets.
#[derive(Debug)]
pub(crate) struct Key<T: 'static> {
    pub(crate) name: &'static str,
    pub(crate) field: Field<T>,
    /// The probability that enables this option. The option has no effect while that is 0.
    pub(crate) only_with: Option<fn(&T) -> f64>,
}

/// An accessor for an option's field, by its type.
#[derive(Debug)]
pub(crate) enum Field<T: 'static> {
    Probability(fn(&mut T) -> &mut f64),
    Time(fn(&mut T) -> &mut Duration),
    Range(fn(&mut T) -> &mut (Duration, Duration)),
}

/// Options that can be written as pairs of keys and values.
pub(crate) trait Keyed: Clone + PartialEq + 'static {
    /// In the order in which they are printed.
    const KEYS: &'static [Key<Self>];
}

const fn probability<T>(name: &'static str, get: fn(&mut T) -> &mut f64) -> Key<T> {
    Key { name, field: Field::Probability(get), only_with: None }
}

const fn range<T>(
    name: &'static str,
    get: fn(&mut T) -> &mut (Duration, Duration),
    only_with: Option<fn(&T) -> f64>,
) -> Key<T> {
    Key { name, field: Field::Range(get), only_with }
}

const fn time<T>(
    name: &'static str,
    get: fn(&mut T) -> &mut Duration,
    only_with: fn(&T) -> f64,
) -> Key<T> {
    Key { name, field: Field::Time(get), only_with: Some(only_with) }
}

impl Keyed for LinkOptions {
    const KEYS: &'static [Key<LinkOptions>] = &[
        range("delay", |link| &mut link.delay, None),
        probability("loss", |link| &mut link.loss),
        probability("duplicate", |link| &mut link.duplicate),
        probability("tail", |link| &mut link.tail),
        time("tail_max", |link| &mut link.tail_max, |link| link.tail),
    ];
}

impl Keyed for DiskOptions {
    const KEYS: &'static [Key<DiskOptions>] = &[
        range("write", |disk| &mut disk.write, None),
        probability("slow", |disk| &mut disk.slow),
        probability("fail", |disk| &mut disk.fail),
        probability("full", |disk| &mut disk.full),
        probability("rot", |disk| &mut disk.rot),
        time("slow_max", |disk| &mut disk.slow_max, |disk| disk.slow),
    ];
}

impl Keyed for FaultOptions {
    const KEYS: &'static [Key<FaultOptions>] = &[
        probability("crash", |faults| &mut faults.crash_in_step),
        probability("stray", |faults| &mut faults.late_reply),
        probability("truncate", |faults| &mut faults.truncate),
        probability("corrupt", |faults| &mut faults.corrupt),
        probability("replay", |faults| &mut faults.replay),
        range("absence", |faults| &mut faults.downtime, Some(|faults| faults.crash_in_step)),
        time("replay_max", |faults| &mut faults.replay_max, |faults| faults.replay),
    ];
}

/// Variants of `options` with one fault removed, or with one range replaced by its maximum. The
/// shrinker tries them to find the simplest script that still fails.
pub(crate) fn simpler<T: Keyed>(options: &T) -> Vec<T> {
    let simplify = |key: &Key<T>| {
        let mut changed = options.clone();
        match key.field {
            Field::Probability(get) => *get(&mut changed) = 0.0,
            Field::Range(get) if key.only_with.is_none() => {
                let (low, high) = get(&mut changed);
                *low = *high;
            }
            Field::Range(_) | Field::Time(_) => {}
        }
        changed
    };
    // Faults first: they matter more than how long everything takes.
    let (faults, times): (Vec<_>, Vec<_>) =
        T::KEYS.iter().partition(|key| matches!(key.field, Field::Probability(_)));
    faults.into_iter().chain(times).map(simplify).filter(|simpler| simpler != options).collect()
}
