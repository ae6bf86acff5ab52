//! Parses service level objectives from TOML, and evaluates them against statistics.

use std::time::Duration;

use serde_json::{Value, json};
use toml::de::{DeTable, DeValue};

use super::stats::Stats;
use super::task_stats::{TaskStats, is_same_currency};
use crate::explain::timeline::{Spread, spoken};
use crate::printable;
use crate::time::duration;

/// A service level objective.
#[derive(Debug, Clone)]
pub struct Objective {
    /// The name of its TOML table, followed by `.measure` if the table has several.
    pub name: String,
    measure: Measure,
    /// The fraction of samples, time or tasks that must meet the measure.
    share: f64,
}

#[derive(Debug, Clone)]
enum Measure {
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
enum Available {
    Leader,
    Exclusive,
    Work,
}

/// The verdict on an [`Objective`], with the measured figures.
#[derive(Debug, Clone, PartialEq)]
pub struct Judged {
    /// The name of the objective.
    pub name: String,
    /// Whether the evidence shows that it was met. [`Judged::verdict`] says why not.
    pub is_met: bool,
    /// The measured value and the target, as text.
    pub told: String,
    /// The share of the error budget that is used; more than 1 if it was missed.
    pub budget_used: f64,
}

/// The verdict on an objective.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ObjectiveVerdict {
    /// The objective was met.
    Pass,
    /// The objective was missed.
    Fail,
    /// There was nothing to measure, such as no failover.
    NoData,
    /// The result depends on unobserved time, records that were left out, an ongoing outage, lost
    /// work or another currency.
    Undecided,
}

const KEYS: &str = "leaderless, time_to_election, time_to_leadership, heartbeat_gap, availability or share; \
                    for tasks: outcome, task_duration, time_to_resume, overhead, tokens or cost";
/// Marks an undecided result in `Judged::told`. A field for the verdict would break users' struct
/// literals, because `Judged` was released with only public fields.
const UNDECIDED: &str = "undecided: ";

impl Objective {
    /// Parses objectives from TOML text such as this:
    ///
    /// ```toml
    /// [failover]                # any name
    /// leaderless = "2.5s"       # or time_to_election, time_to_leadership, heartbeat_gap
    /// share = 0.99              # of all; 1 if it is left out
    ///
    /// [work]
    /// availability = "work"     # or leader, exclusive
    /// share = 0.999
    ///
    /// [tasks]
    /// outcome = "done"          # of all tasks of agents that ended, or are stuck
    /// share = 0.99
    ///
    /// [dear]
    /// cost = "0.01 EUR"         # each task; or tokens = "2000", overhead = "80%",
    /// share = 0.95              # task_duration = "2s", time_to_resume = "500ms"
    /// ```
    ///
    /// Each key other than `share` is a measure and gives one objective. `share` is the fraction of
    /// samples, time or tasks that must meet it: `[failover]` requires 99% of outages to last at
    /// most 2.5 s, and `[work]` requires the work to run 99.9% of the time.
    ///
    /// # Errors
    /// A message with the invalid line and what was expected there.
    pub fn parse(text: &str) -> Result<Vec<Objective>, String> {
        let text = text.trim_start_matches('\u{feff}');
        let line = |at: usize| text.as_bytes()[..at].split(|byte| *byte == b'\n').count();
        let error_at = |at: usize, expected: &str| {
            let found = text.lines().nth(line(at) - 1).unwrap_or_default().trim();
            format!("line {}: expected {expected}, found {found:?}", line(at))
        };

        let tables = DeTable::parse(text).map_err(|error| {
            let at = error.span().map_or(0, |span| span.start);
            error_at(at, &format!("TOML ({})", error.message()))
        })?;
        let mut objectives = Vec::new();
        for (name, table) in tables.get_ref() {
            let table = table.get_ref().as_table().ok_or_else(|| {
                error_at(name.span().start, "a table header such as [failover] first")
            })?;

            let mut measures = Vec::new();
            let mut share = 1.0;
            for (key, value) in table {
                let invalid = |expected| error_at(key.span().start, expected);
                let value = match value.get_ref() {
                    DeValue::String(text) => text.trim(),
                    DeValue::Integer(number) if number.radix() == 10 => number.as_str(),
                    DeValue::Float(number) => number.as_str(),
                    _ => return Err(invalid("a quoted string or a number")),
                };
                match &**key.get_ref() {
                    "share" => {
                        share = fraction(value)
                            .ok_or_else(|| invalid("a share from 0 to 1, or \"99.9%\""))?;
                    }
                    key => measures.push((key, Measure::parse(key, value).map_err(invalid)?)),
                }
            }

            let name = printable(name.get_ref());
            let count = measures.len();
            if count == 0 {
                return Err(format!(
                    "[{name}] has no measure: add one, such as leaderless = \"2.5s\""
                ));
            }
            objectives.extend(measures.into_iter().map(|(key, measure)| {
                let name = if count > 1 { format!("{name}.{key}") } else { name.to_string() };
                Objective { name, measure, share }
            }));
        }

        match objectives.is_empty() {
            true => Err("no objective found: each begins with a table header, such as [failover]"
                .to_owned()),
            false => Ok(objectives),
        }
    }

    /// Evaluates this objective against `stats`. With nothing to measure, the verdict is `NoData`.
    #[must_use]
    pub fn judge(&self, stats: &Stats) -> Judged {
        let name = self.name.clone();
        let target = format!("the target is {} %", (self.share * 1e6).round() / 1e4);
        let share = self.measure.evaluate(stats);
        if stats.leaderless.availability.as_ref().is_some_and(|bounds| bounds.is_truncated) {
            let rest = share.map_or_else(|reason| reason, |share| share.summary);
            let told = format!("{UNDECIDED}records were left out; in the rest, {rest}; {target}");
            return Judged { name, is_met: false, told, budget_used: 0.0 };
        }

        let Share { least, most, is_final, summary } = match share {
            Ok(share) => share,
            Err(reason) => {
                let told = format!("{reason}; {target}");
                return Judged { name, is_met: false, told, budget_used: 0.0 };
            }
        };
        let is_met = least >= self.share && is_final;
        if !is_met && most >= self.share {
            let told = format!("{UNDECIDED}{summary}; {target}");
            return Judged { name, is_met, told, budget_used: 0.0 };
        }
        let budget_used =
            if least < 1.0 { ((1.0 - least) / (1.0 - self.share)).min(f64::MAX) } else { 0.0 };
        Judged { name, is_met, told: format!("{summary}; {target}"), budget_used }
    }
}

/// Bounds on the fraction that met an objective. It is not final during an outage.
struct Share {
    least: f64,
    most: f64,
    is_final: bool,
    summary: String,
}

impl Share {
    fn exact(share: f64, summary: String) -> Share {
        Share { least: share, most: share, is_final: true, summary }
    }
}

impl Measure {
    fn parse(key: &str, value: &str) -> Result<Measure, &'static str> {
        let limit = || duration(value).ok_or("a duration such as \"2.5s\"");
        Ok(match key {
            "leaderless" => Measure::Outages(limit()?),
            "time_to_election" => Measure::Each(|stats| &stats.time_to_election, limit()?),
            "time_to_leadership" => Measure::Each(|stats| &stats.time_to_leadership, limit()?),
            "heartbeat_gap" => Measure::Each(|stats| &stats.gaps, limit()?),
            "task_duration" => Measure::Each(|stats| &stats.tasks.duration, limit()?),
            "time_to_resume" => Measure::Each(|stats| &stats.tasks.time_to_resume, limit()?),
            "availability" => Measure::Time(match value {
                "leader" => Available::Leader,
                "exclusive" => Available::Exclusive,
                "work" => Available::Work,
                _ => return Err("\"leader\", \"exclusive\" or \"work\""),
            }),
            "outcome" if value.is_empty() => return Err("a task outcome such as \"done\""),
            "outcome" => Measure::Outcome(value.to_owned()),
            "overhead" => Measure::Overhead(percent(value).ok_or("a percentage such as \"80%\"")?),
            "tokens" => Measure::Tokens(value.parse().map_err(|_| "a number such as \"2000\"")?),
            "cost" => {
                let (amount, currency) = price(value).ok_or("a price such as \"0.01 EUR\"")?;
                Measure::Cost(amount, currency.to_owned())
            }
            _ => return Err(KEYS),
        })
    }

    /// Returns the fraction that met this measure. An error says why there is nothing to measure.
    fn evaluate(&self, stats: &Stats) -> Result<Share, String> {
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
                usage_within(&tasks.tokens, *limit as f64, &label)
                    .map_or_else(|| within(&tasks.tokens, *limit, &label), Ok)
            }
            Measure::Cost(limit, currency) => cost(tasks, *limit, currency),
        }
    }
}

fn cost(tasks: &TaskStats, limit: f64, currency: &str) -> Result<Share, String> {
    let found = tasks.cost.iter().find(|(recorded, _)| is_same_currency(recorded, currency));
    if let Some((currency, spread)) = found {
        let label = format!("{limit} {currency}");
        return usage_within(spread, limit, &label)
            .map_or_else(|| within(spread, limit, &label), Ok);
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
    usage.iter().find(|(amount, is_lower_bound)| *amount > 0.0 || *is_lower_bound)?;

    let below = usage.iter().filter(|(amount, _)| *amount <= limit);
    let unsure = below.clone().filter(|(_, is_lower_bound)| *is_lower_bound).count();
    let good = below.count() - unsure;
    let mut summary = format!("{good} of {} within {label}", usage.len());
    if unsure > 0 {
        summary += &format!(", and {unsure} with only a lower bound");
    }

    let share = |count: usize| count as f64 / usage.len() as f64;
    Some(Share { least: share(good), most: share(good + unsure), is_final: true, summary })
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
    let ongoing = bounds.ongoing.map(spoken);
    summary.extend(ongoing.map(|lasted| format!(", the last still ongoing after {lasted}")));
    let least = good as f64 / all as f64;
    let most = perhaps as f64 / all as f64;
    Ok(Share { least, most, is_final: bounds.ongoing.is_none(), summary })
}

/// Bounds the share of the time in which `of` was available. Unobserved time widens the bounds.
fn available(stats: &Stats, of: Available) -> Result<Share, String> {
    let bounds = stats.leaderless.availability.as_deref().ok_or("the input has no elections")?;
    if bounds.is_start_only {
        return Err("the evidence ends right after the first election".to_owned());
    }

    let (good, unobserved, perhaps) = match of {
        Available::Leader => (stats.led, bounds.unobserved, bounds.perhaps_led),
        Available::Exclusive => (
            stats.exclusive,
            bounds.unobserved + bounds.unrecorded,
            bounds.perhaps_led + bounds.unrecorded,
        ),
        Available::Work => (stats.worked, bounds.work_unobserved, bounds.perhaps_worked),
    };
    let is_down = bounds.ongoing.is_some() || (of == Available::Work && bounds.has_ongoing_gap);

    // Exclusivity and work are judged only from the leader's first sign of life on.
    let opening = if of == Available::Leader { Duration::ZERO } else { bounds.opening };
    let total = stats.until.since(stats.from).saturating_sub(opening).max(Duration::from_nanos(1));
    let share = |part: Duration| part.div_duration_f64(total).min(1.0);
    let least = share(good);
    let unobserved_share = share(unobserved.saturating_sub(opening));
    let mut summary = format!("{:.3} % of the time", least * 100.0);
    if unobserved_share >= 0.000_005 {
        summary += &format!(", and {:.3} % is unobserved", unobserved_share * 100.0);
    }
    summary.extend(is_down.then_some(", and an outage is ongoing"));
    let most = share(good + perhaps.saturating_sub(opening));
    Ok(Share { least, most, is_final: !is_down, summary })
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
    let others = tasks.outcomes.iter().filter(|(outcome, _)| **outcome != *wanted);
    others.for_each(|(outcome, count)| summary += &format!(", {count} {outcome}"));
    if tasks.stuck > 0 {
        summary += &format!(", {} stuck", tasks.stuck);
    }
    Ok(Share::exact(good as f64 / all as f64, summary + &unended_note))
}

fn fraction(text: &str) -> Option<f64> {
    percent(text).or(text.parse().ok().filter(|share| (0.0..=1.0).contains(share)))
}

fn percent(text: &str) -> Option<f64> {
    let percent: f64 = text.strip_suffix('%')?.trim().parse().ok()?;
    (0.0..=100.0).contains(&percent).then_some(percent / 100.0)
}

fn price(text: &str) -> Option<(f64, &str)> {
    let (amount, currency) = text.split_once(char::is_whitespace)?;
    let amount = amount.parse().ok().filter(|amount: &f64| amount.is_finite() && *amount >= 0.0)?;
    Some((amount, currency.trim())).filter(|(_, currency)| !currency.is_empty())
}

impl Judged {
    /// Returns the verdict on the objective.
    #[must_use]
    pub fn verdict(&self) -> ObjectiveVerdict {
        match self.is_met {
            true => ObjectiveVerdict::Pass,
            false if self.budget_used > 0.0 => ObjectiveVerdict::Fail,
            false if self.told.starts_with(UNDECIDED) => ObjectiveVerdict::Undecided,
            false => ObjectiveVerdict::NoData,
        }
    }

    /// Returns a line such as `PASS failover: 3 of 3 within 2.50 s; the target is 99 %; ...`.
    #[must_use]
    pub fn told(&self) -> String {
        let verdict = match self.verdict() {
            ObjectiveVerdict::Pass => "PASS",
            ObjectiveVerdict::Fail => "FAIL",
            _ => return format!("NO DATA {}: {}", self.name, self.told),
        };
        let used = match self.budget_used {
            used if used > 100.0 => "more than 100 times".to_owned(),
            used => format!("{:.0} %", used * 100.0),
        };
        format!("{verdict} {}: {}; error budget used: {used}", self.name, self.told)
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "name": self.name,
            "met": self.is_met,
            "verdict": match self.verdict() {
                ObjectiveVerdict::Pass => "pass",
                ObjectiveVerdict::Fail => "fail",
                ObjectiveVerdict::NoData | ObjectiveVerdict::Undecided => "no_data",
            },
            "told": self.told,
            "budget_used": self.budget_used.min(1e6),
        })
    }
}
