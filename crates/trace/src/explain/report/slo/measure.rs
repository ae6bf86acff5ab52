//! Finds the fraction of the samples, of the time or of the tasks that met a measure.

use std::time::Duration;

use crate::explain::report::stats::Stats;
use crate::explain::report::task_stats::{TaskStats, is_same_currency};
use crate::explain::timeline::{AvailabilityBounds, Spread, spoken};
use crate::printable;

/// A smaller unobserved share would be printed as 0.000 %.
const UNOBSERVED_SHARE_MIN: f64 = 0.000_005;

#[derive(Debug, Clone)]
pub(super) enum Measure {
    /// A limit on the length of each outage, which is known only within bounds.
    Outages(Duration),
    /// A limit on each duration of a distribution.
    Each(fn(&Stats) -> &Spread, Duration),
    /// The share of the time with a leader, an exclusive leader or running work.
    Time(Available),
    Outcome(String),
    Overhead(f64),
    Tokens(u64),
    /// A limit on the cost of each task, and its currency.
    Cost(f64, String),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Available {
    Leader,
    Exclusive,
    Work,
}

/// Bounds on the fraction that met an objective. It is not final during an outage.
pub(super) struct Share {
    pub(super) least: f64,
    pub(super) most: f64,
    pub(super) is_final: bool,
    pub(super) summary: String,
}

impl Share {
    fn exact(share: f64, summary: String) -> Share {
        Share { least: share, most: share, is_final: true, summary }
    }
}

impl Measure {
    /// Returns the fraction that met this measure. An error says why there is nothing to measure.
    pub(super) fn evaluate(&self, stats: &Stats) -> Result<Share, String> {
        let tasks = &stats.tasks;
        match self {
            Measure::Outages(limit) => outages(&stats.leaderless, *limit),
            Measure::Each(of, limit) => within(of(stats), *limit, &spoken(*limit)),
            Measure::Time(of) => available(stats, *of),
            Measure::Outcome(wanted) => outcome_share(tasks, wanted),
            Measure::Overhead(limit) => {
                within(&tasks.overhead, *limit, &format!("{:.0} % overhead", limit * 100.0))
            }
            Measure::Tokens(limit) => {
                let label = format!("{limit} tokens");
                match usage_within(&tasks.tokens, *limit as f64, &label) {
                    Some(share) => Ok(share),
                    None => within(&tasks.tokens, *limit, &label),
                }
            }
            Measure::Cost(limit, currency) => cost(tasks, *limit, currency),
        }
    }
}

fn cost(tasks: &TaskStats, limit: f64, currency: &str) -> Result<Share, String> {
    let found = tasks.cost.iter().find(|(recorded, _)| is_same_currency(recorded, currency));
    if let Some((currency, spread)) = found {
        let label = format!("{limit} {currency}");
        return match usage_within(spread, limit, &label) {
            Some(share) => Ok(share),
            None => within(spread, limit, &label),
        };
    }

    let summary = format!("nothing was measured in {}", printable(currency));
    if tasks.cost.is_empty() {
        return Err(summary);
    }
    let recorded: Vec<String> = tasks.cost.keys().map(ToString::to_string).collect();
    let summary = format!("{summary}: write the limit in {}", recorded.join(" or "));
    Ok(Share { least: 0.0, most: 1.0, is_final: false, summary })
}

/// Bounds the share of tasks whose tokens or cost are within `limit`. A task with only a lower
/// bound may have exceeded it. Returns `None` if every task's usage is exactly zero.
fn usage_within<T>(spread: &Spread<T>, limit: f64, label: &str) -> Option<Share> {
    let usage = &spread.task_usage;
    if !usage.iter().any(|(amount, is_lower_bound)| *amount > 0.0 || *is_lower_bound) {
        return None;
    }

    let below = usage.iter().filter(|(amount, _)| *amount <= limit);
    let unsure = below.clone().filter(|(_, is_lower_bound)| *is_lower_bound).count();
    let good = below.count() - unsure;
    let mut summary = format!("{good} of {} within {label}", usage.len());
    if unsure > 0 {
        summary += &format!(", and {unsure} with only a lower bound");
    }

    let all = usage.len() as f64;
    let least = good as f64 / all;
    let most = (good + unsure) as f64 / all;
    Some(Share { least, most, is_final: true, summary })
}

fn within<T: Copy + PartialOrd>(of: &Spread<T>, limit: T, label: &str) -> Result<Share, String> {
    if of.is_empty() {
        return Err("nothing was measured".to_owned());
    }
    let good = of.within(limit);
    let all = of.len();
    Ok(Share::exact(good as f64 / all as f64, format!("{good} of {all} within {label}")))
}

/// Bounds the share of outages within `limit`, from the bounds on the length of each.
fn outages(spread: &Spread, limit: Duration) -> Result<Share, String> {
    // Only statistics of elections have bounds.
    let Some(bounds) = &spread.availability else { return within(spread, limit, &spoken(limit)) };
    let all = bounds.outages_min.len();
    if all == 0 {
        return Err("no failover was measured".to_owned());
    }

    let good = spread.within(limit);
    let perhaps = bounds.outages_min.iter().filter(|least| **least <= limit).count();
    let mut summary = format!("{good} of {all} within {}", spoken(limit));
    if let Some(lasted) = bounds.ongoing {
        summary += &format!(", the last still ongoing after {}", spoken(lasted));
    }

    let least = good as f64 / all as f64;
    let most = perhaps as f64 / all as f64;
    Ok(Share { least, most, is_final: bounds.ongoing.is_none(), summary })
}

/// Bounds the share of the time in which `of` was available. Unobserved time widens the bounds.
fn available(stats: &Stats, of: Available) -> Result<Share, String> {
    let bounds = stats.bounds().ok_or("the input has no elections")?;
    if bounds.is_start_only {
        return Err("the evidence ends right after the first election".to_owned());
    }

    let time = AvailableTime::of(stats, bounds, of);
    let is_down = bounds.ongoing.is_some() || (of == Available::Work && bounds.has_ongoing_gap);

    // Exclusivity and work are judged only from the leader's first sign of life on.
    let opening = if of == Available::Leader { Duration::ZERO } else { bounds.opening };
    let total = stats.until.since(stats.from).saturating_sub(opening);
    let least = fraction(time.proven, total);
    let most = fraction(time.proven + time.possible.saturating_sub(opening), total);
    let unobserved = fraction(time.unobserved.saturating_sub(opening), total);

    let mut summary = format!("{:.3} % of the time", least * 100.0);
    if unobserved >= UNOBSERVED_SHARE_MIN {
        summary += &format!(", and {:.3} % is unobserved", unobserved * 100.0);
    }
    if is_down {
        summary += ", and an outage is ongoing";
    }
    Ok(Share { least, most, is_final: !is_down, summary })
}

/// The time with a leader, with an exclusive leader or with running work.
struct AvailableTime {
    proven: Duration,
    /// The time for which the records show neither that it was available nor that it was not.
    unobserved: Duration,
    /// The most of `unobserved` in which it can have been available.
    possible: Duration,
}

impl AvailableTime {
    fn of(stats: &Stats, bounds: &AvailabilityBounds, of: Available) -> AvailableTime {
        match of {
            Available::Leader => AvailableTime {
                proven: stats.led,
                unobserved: bounds.unobserved,
                possible: bounds.perhaps_led,
            },
            Available::Exclusive => AvailableTime {
                proven: stats.exclusive,
                unobserved: bounds.unobserved + bounds.unrecorded,
                possible: bounds.perhaps_led + bounds.unrecorded,
            },
            Available::Work => AvailableTime {
                proven: stats.worked,
                unobserved: bounds.work_unobserved,
                possible: bounds.perhaps_worked,
            },
        }
    }
}

fn fraction(part: Duration, total: Duration) -> f64 {
    part.div_duration_f64(total.max(Duration::from_nanos(1))).min(1.0)
}

/// Returns the share of the ended or stuck tasks that have the outcome `wanted`.
fn outcome_share(tasks: &TaskStats, wanted: &str) -> Result<Share, String> {
    let all = tasks.outcomes.values().sum::<u64>() + tasks.stuck;
    let unended_note = match tasks.untold {
        0 => String::new(),
        count => format!("; {count} more with no recorded end"),
    };
    if all == 0 {
        return Err(format!("nothing was measured{unended_note}"));
    }

    let good = tasks.outcomes.get(wanted).copied().unwrap_or_default();
    let mut summary = format!("{good} of {all} tasks {wanted}");
    for (outcome, count) in tasks.outcomes.iter().filter(|(outcome, _)| **outcome != *wanted) {
        summary += &format!(", {count} {outcome}");
    }
    if tasks.stuck > 0 {
        summary += &format!(", {} stuck", tasks.stuck);
    }
    Ok(Share::exact(good as f64 / all as f64, summary + &unended_note))
}
