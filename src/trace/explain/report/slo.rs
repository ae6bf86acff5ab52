//! Parses service level objectives from TOML, and evaluates them against statistics.

use std::time::Duration;

use serde_json::{Value, json};
use toml::de::{DeTable, DeValue};

use super::stats::Stats;
use crate::trace::agents::{TaskStats, is_same_currency};
use crate::trace::explain::timeline::moment::spoken;
use crate::trace::explain::timeline::spread::{AvailabilityBounds, Spread};
use crate::trace::printable;
use crate::trace::time::duration;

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

#[derive(Debug, Clone, Copy)]
enum Available {
    Leader,
    Exclusive,
    Work,
}

/// The result of evaluating a service level [`Objective`]: whether it was met, and by what figures.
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
    /// The result depends on unobserved time, an ongoing outage, lost work or another currency.
    Undecided,
}

const KEYS: &str = "leaderless, time_to_election, time_to_leadership, heartbeat_gap, availability or share; \
                    for tasks: outcome, task_duration, time_to_resume, overhead, tokens or cost";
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
        let wrong = |at: usize, expected: &str| {
            let found = text.lines().nth(line(at) - 1).unwrap_or_default().trim();
            format!("line {}: expected {expected}, found {found:?}", line(at))
        };

        let tables = DeTable::parse(text).map_err(|error| {
            wrong(error.span().map_or(0, |span| span.start), &format!("TOML ({})", error.message()))
        })?;
        let mut objectives = Vec::new();
        for (name, table) in tables.get_ref() {
            let table = table.get_ref().as_table().ok_or_else(|| {
                wrong(name.span().start, "a table header such as [failover] first")
            })?;

            let mut measures = Vec::new();
            let mut share = 1.0;
            for (key, value) in table {
                let wrong = |expected| wrong(key.span().start, expected);
                let value = match value.get_ref() {
                    DeValue::String(text) => text.trim(),
                    DeValue::Integer(number) if number.radix() == 10 => number.as_str(),
                    DeValue::Float(number) => number.as_str(),
                    _ => return Err(wrong("a quoted string or a number")),
                };
                match &**key.get_ref() {
                    "share" => {
                        share = fraction(value)
                            .ok_or_else(|| wrong("a share from 0 to 1, or \"99.9%\""))?;
                    }
                    key => measures.push((key, Measure::parse(key, value).map_err(wrong)?)),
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
        let (name, asked) =
            (self.name.clone(), format!("the target is {} %", (self.share * 1e6).round() / 1e4));
        let Share { least, most, is_final, told } = match self.measure.evaluate(stats) {
            Ok(share) => share,
            Err(told) => {
                let told = format!("{told}; {asked}");
                return Judged { name, is_met: false, told, budget_used: 0.0 };
            }
        };
        let is_met = least >= self.share && is_final;
        if !is_met && most >= self.share {
            let told = format!("{UNDECIDED}{told}; {asked}");
            return Judged { name, is_met, told, budget_used: 0.0 };
        }
        let budget_used =
            if least < 1.0 { ((1.0 - least) / (1.0 - self.share)).min(f64::MAX) } else { 0.0 };
        Judged { name, is_met, told: format!("{told}; {asked}"), budget_used }
    }
}

/// Bounds on the fraction that met an objective. It is not final during an outage.
struct Share {
    least: f64,
    most: f64,
    is_final: bool,
    told: String,
}

impl Share {
    fn exact(share: f64, told: String) -> Share {
        Share { least: share, most: share, is_final: true, told }
    }
}

impl Measure {
    fn parse(key: &str, quoted: &str) -> Result<Measure, &'static str> {
        let each = |of: fn(&Stats) -> &Spread| {
            let limit = duration(quoted).ok_or("a duration such as \"2.5s\"")?;
            Ok::<_, &str>(Measure::Each(of, limit))
        };
        Ok(match key {
            "leaderless" => each(|stats| &stats.leaderless)?,
            "time_to_election" => each(|stats| &stats.time_to_election)?,
            "time_to_leadership" => each(|stats| &stats.time_to_leadership)?,
            "heartbeat_gap" => each(|stats| &stats.gaps)?,
            "task_duration" => each(|stats| &stats.tasks.duration)?,
            "time_to_resume" => each(|stats| &stats.tasks.time_to_resume)?,
            "availability" => Measure::Time(match quoted {
                "leader" => Available::Leader,
                "exclusive" => Available::Exclusive,
                "work" => Available::Work,
                _ => return Err("\"leader\", \"exclusive\" or \"work\""),
            }),
            "outcome" if quoted.is_empty() => return Err("a task outcome such as \"done\""),
            "outcome" => Measure::Outcome(quoted.to_owned()),
            "overhead" => Measure::Overhead(percent(quoted).ok_or("a percentage such as \"80%\"")?),
            "tokens" => Measure::Tokens(quoted.parse().map_err(|_| "a number such as \"2000\"")?),
            "cost" => {
                let (amount, currency) = price(quoted).ok_or("a price such as \"0.01 EUR\"")?;
                Measure::Cost(amount, currency.to_owned())
            }
            _ => return Err(KEYS),
        })
    }

    /// Returns the fraction that met this measure. An error says why there is nothing to measure.
    fn evaluate(&self, stats: &Stats) -> Result<Share, String> {
        let tasks = &stats.tasks;
        match self {
            Measure::Each(of, limit) if of(stats).availability.is_some() => {
                outages(of(stats), *limit)
            }
            Measure::Each(of, limit) => within(of(stats), *limit, &spoken(*limit)),
            Measure::Time(of) => available(stats, *of),
            Measure::Outcome(wanted) => ended(tasks, wanted),
            Measure::Overhead(limit) => {
                within(&tasks.overhead, *limit, &format!("{:.0} % overhead", limit * 100.0))
            }
            Measure::Tokens(limit) => {
                let told = format!("{limit} tokens");
                partial_usage(&tasks.tokens, *limit as f64, &told)
                    .map_or_else(|| within(&tasks.tokens, *limit, &told), Ok)
            }
            Measure::Cost(limit, currency) => cost(tasks, *limit, currency),
        }
    }
}

fn cost(tasks: &TaskStats, limit: f64, currency: &str) -> Result<Share, String> {
    let found = tasks.cost.iter().find(|(recorded, _)| is_same_currency(recorded, currency));
    if let Some((currency, spread)) = found {
        let told = format!("{limit} {currency}");
        return partial_usage(spread, limit, &told)
            .map_or_else(|| within(spread, limit, &told), Ok);
    }

    let told = format!("nothing was measured in {}", printable(currency));
    if tasks.cost.is_empty() {
        return Err(told);
    }
    let recorded: Vec<String> = tasks.cost.keys().map(ToString::to_string).collect();
    let told = format!("{told}: write the limit in {}", recorded.join(" or "));
    Ok(Share { least: 0.0, most: 1.0, is_final: false, told })
}

/// Judges tokens or costs, of which a lower bound can miss a limit but not meet it. Returns `None`
/// if the samples were not measured from tasks that used anything.
fn partial_usage<T>(spread: &Spread<T>, limit: f64, told: &str) -> Option<Share> {
    let usage = &spread.task_usage;
    usage.iter().find(|(amount, is_lower_bound)| *amount > 0.0 || *is_lower_bound)?;

    let below = usage.iter().filter(|(amount, _)| *amount <= limit);
    let unsure = below.clone().filter(|(_, is_lower_bound)| *is_lower_bound).count();
    let good = below.count() - unsure;
    let mut told = format!("{good} of {} within {told}", usage.len());
    if unsure > 0 {
        told += &format!(", and {unsure} with only a lower bound");
    }

    let share = |count: usize| count as f64 / usage.len() as f64;
    Some(Share { least: share(good), most: share(good + unsure), is_final: true, told })
}

fn within<T: Copy + PartialOrd>(spread: &Spread<T>, limit: T, told: &str) -> Result<Share, String> {
    match (spread.within(limit), spread.len()) {
        (_, 0) => Err("nothing was measured".to_owned()),
        (good, all) => {
            Ok(Share::exact(good as f64 / all as f64, format!("{good} of {all} within {told}")))
        }
    }
}

/// Bounds the share of outages within `limit`, from the bounds on the length of each.
fn outages(spread: &Spread, limit: Duration) -> Result<Share, String> {
    let bounds = spread.availability.as_deref().filter(|bounds| !bounds.outages_min.is_empty());
    let bounds = bounds.ok_or("no failover was measured")?;
    let (good, all) = (spread.within(limit), bounds.outages_min.len());
    let perhaps = bounds.outages_min.iter().filter(|least| **least <= limit).count();
    let mut told = format!("{good} of {all} within {}", spoken(limit));
    let ongoing = bounds.ongoing.map(spoken);
    told.extend(ongoing.map(|lasted| format!(", the last still ongoing after {lasted}")));
    let (least, most) = (good as f64 / all as f64, perhaps as f64 / all as f64);
    Ok(Share { least, most, is_final: bounds.ongoing.is_none(), told })
}

/// Bounds the share of the time in which `of` was available. Unobserved time widens the bounds.
fn available(stats: &Stats, of: Available) -> Result<Share, String> {
    let bounds = stats.leaderless.availability.as_deref().ok_or("the input has no elections")?;
    let bounds = Some(bounds).filter(|bounds| !bounds.is_start_only);
    let bounds = bounds.ok_or("the evidence ends right after the first election")?;

    let AvailabilityBounds { unobserved, perhaps_led, unrecorded, opening, ongoing, .. } = *bounds;
    let (good, unobserved, perhaps, opening, ongoing) = match of {
        Available::Leader => (stats.led, unobserved, perhaps_led, Duration::ZERO, ongoing),
        Available::Exclusive => {
            (stats.exclusive, unobserved + unrecorded, perhaps_led + unrecorded, opening, ongoing)
        }
        Available::Work => (
            stats.worked,
            bounds.work_unobserved,
            bounds.perhaps_worked,
            opening,
            ongoing.or(bounds.workless),
        ),
    };

    // The objective is judged from the leader's first sign of life on.
    let total = stats.until.since(stats.from).saturating_sub(opening).max(Duration::from_nanos(1));
    let share = |part: Duration| part.div_duration_f64(total).min(1.0);
    let least = share(good);
    let unobserved = share(unobserved.saturating_sub(opening));
    let mut told = format!("{:.3} % of the time", least * 100.0);
    if unobserved >= 0.000_005 {
        told += &format!(", and {:.3} % is unobserved", unobserved * 100.0);
    }
    told.extend(ongoing.map(|_| ", and an outage is ongoing"));
    let most = share(good + perhaps.saturating_sub(opening));
    Ok(Share { least, most, is_final: ongoing.is_none(), told })
}

/// Returns the share of the ended or stuck tasks that have the outcome `wanted`.
fn ended(tasks: &TaskStats, wanted: &str) -> Result<Share, String> {
    let all = tasks.outcomes.values().sum::<u64>() + tasks.stuck;
    let rest = match tasks.untold {
        0 => String::new(),
        untold => format!("; {untold} more with no recorded end"),
    };
    if all == 0 {
        return Err(format!("nothing was measured{rest}"));
    }
    let good = tasks.outcomes.get(wanted).copied().unwrap_or_default();
    let mut told = format!("{good} of {all} tasks {wanted}");
    let others = tasks.outcomes.iter().filter(|(outcome, _)| **outcome != *wanted);
    others.for_each(|(outcome, count)| told += &format!(", {count} {outcome}"));
    if tasks.stuck > 0 {
        told += &format!(", {} stuck", tasks.stuck);
    }
    Ok(Share::exact(good as f64 / all as f64, told + &rest))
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
    /// Returns whether the objective was met or missed, had nothing to measure, or is undecided
    /// because of unobserved time or an ongoing outage.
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
