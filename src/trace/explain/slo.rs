//! Service level objectives: read from a small TOML file, and judged by the figures of a trace.
//!
//! Two kinds of lines are all that is needed, so that no parser for the rest of TOML comes with them.

use std::time::Duration;

use serde_json::{Value, json};

use super::moment::{duration, spoken};
use super::spread::Spread;
use super::stats::Stats;
use crate::trace::agents::TaskStats;

/// An objective.
#[derive(Debug, Clone)]
pub struct Objective {
    /// Its name.
    pub name: String,
    measure: Measure,
    /// The share of the events, or of the time, that must be good.
    share: f64,
}

#[derive(Debug, Clone)]
enum Measure {
    /// Nothing was said yet.
    Missing,
    /// Each of these takes so long at most.
    Each(fn(&Stats) -> &Spread, Duration),
    /// So much of the time.
    Time(fn(&Stats) -> Duration),
    /// Tasks that end so.
    Outcome(String),
    /// Nobody works on a task for this share of its time at most.
    Overhead(f64),
    /// A task takes so many tokens at most.
    Tokens(u64),
    /// A task costs so much at most, in this currency.
    Cost(f64, String),
}

/// Whether an objective was met.
#[derive(Debug, Clone, PartialEq)]
pub struct Judged {
    /// The name of the objective.
    pub name: String,
    /// Whether it was met.
    pub is_met: bool,
    /// What was seen, and what was asked.
    pub told: String,
    /// The share of the error budget that is used; more than 1 if it was missed.
    pub budget_used: f64,
}

impl Objective {
    /// Reads a file such as this:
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
    /// # Errors
    /// The line, and what could have stood there.
    pub fn parse(text: &str) -> Result<Vec<Objective>, String> {
        let mut objectives: Vec<Objective> = Vec::new();
        for (line, text) in (1..).zip(text.lines()) {
            let text = text.split('#').next().unwrap_or_default().trim();
            if text.is_empty() {
                continue;
            }
            let wrong =
                |expected: &str| format!("line {line}: expected {expected}, found {text:?}");
            if let Some(name) = text.strip_prefix('[') {
                let name = name.strip_suffix(']').ok_or_else(|| wrong("[name]"))?;
                let (name, share) = (name.trim().trim_matches('"').to_owned(), 1.0);
                objectives.push(Objective { name, measure: Measure::Missing, share });
                continue;
            }
            let objective = objectives.last_mut().ok_or_else(|| wrong("[name] first"))?;
            let pair = text.split_once('=').map(|(key, value)| (key.trim(), value.trim()));
            let (key, value) = pair.ok_or_else(|| wrong("key = value"))?;
            objective.set(key, value).map_err(wrong)?;
        }
        match objectives.iter().find(|objective| matches!(objective.measure, Measure::Missing)) {
            Some(empty) => Err(format!("[{}] says nothing that can be measured", empty.name)),
            None if objectives.is_empty() => {
                Err("there is no objective: [name] begins one".to_owned())
            }
            None => Ok(objectives),
        }
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), &'static str> {
        const KEYS: &str = "leaderless, time_to_election, time_to_leadership, heartbeat_gap, availability or share; \
                            of tasks outcome, task_duration, time_to_resume, overhead, tokens or cost";
        if key == "share" {
            let share = value.parse().ok().filter(|share| (0.0..=1.0).contains(share));
            self.share = share.ok_or("a share from 0 to 1")?;
            return Ok(());
        }
        let quoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        let quoted = quoted.ok_or("a text in quotes")?;
        let each = |of: fn(&Stats) -> &Spread| {
            let limit = duration(quoted).ok_or("a duration such as \"2.5s\"")?;
            Ok::<_, &str>(Measure::Each(of, limit))
        };
        self.measure = match key {
            "leaderless" => each(|stats| &stats.leaderless)?,
            "time_to_election" => each(|stats| &stats.time_to_election)?,
            "time_to_leadership" => each(|stats| &stats.time_to_leadership)?,
            "heartbeat_gap" => each(|stats| &stats.gaps)?,
            "task_duration" => each(|stats| &stats.tasks.duration)?,
            "time_to_resume" => each(|stats| &stats.tasks.time_to_resume)?,
            "availability" => Measure::Time(match quoted {
                "leader" => |stats| stats.led,
                "exclusive" => |stats| stats.exclusive,
                "work" => |stats| stats.worked,
                _ => return Err("\"leader\", \"exclusive\" or \"work\""),
            }),
            "outcome" if quoted.is_empty() => return Err("how tasks end, such as \"done\""),
            "outcome" => Measure::Outcome(quoted.to_owned()),
            "overhead" => Measure::Overhead(percent(quoted).ok_or("a part such as \"80%\"")?),
            "tokens" => Measure::Tokens(quoted.parse().map_err(|_| "a number such as \"2000\"")?),
            "cost" => {
                let (amount, currency) = price(quoted).ok_or("a price such as \"0.01 EUR\"")?;
                Measure::Cost(amount, currency.to_owned())
            }
            _ => return Err(KEYS),
        };
        Ok(())
    }

    /// Whether the figures meet it. Where nothing was measured it is met.
    #[must_use]
    pub fn judge(&self, stats: &Stats) -> Judged {
        let tasks = &stats.tasks;
        let (good, told) = match &self.measure {
            Measure::Missing => unmeasured(""),
            Measure::Each(of, limit) => within(of(stats), *limit, &spoken(*limit)),
            Measure::Time(of) => {
                let good = stats.share(of(stats));
                (good, format!("{:.3} % of the time", good * 100.0))
            }
            Measure::Outcome(wanted) => ended(tasks, wanted),
            Measure::Overhead(limit) => {
                within(&tasks.overhead, *limit, &format!("{:.0} % overhead", limit * 100.0))
            }
            Measure::Tokens(limit) => within(&tasks.tokens, *limit, &format!("{limit} tokens")),
            Measure::Cost(limit, currency) => match tasks.cost.get(currency.as_str()) {
                Some(cost) => within(cost, *limit, &format!("{limit} {currency}")),
                None => unmeasured(&format!(" in {currency}")),
            },
        };
        let (bad, allowed) = (1.0 - good, 1.0 - self.share);
        let budget_used = match allowed > 0.0 {
            true => bad / allowed,
            false => f64::from(u8::from(bad > 0.0)) * f64::MAX,
        };
        let told = format!("{told}, {} % are asked", self.share * 100.0);
        Judged { name: self.name.clone(), is_met: good >= self.share, told, budget_used }
    }
}

fn unmeasured(how: &str) -> (f64, String) {
    (1.0, format!("nothing was measured{how}"))
}

fn within<T: Copy + PartialOrd>(spread: &Spread<T>, limit: T, told: &str) -> (f64, String) {
    if spread.is_empty() {
        return unmeasured("");
    }
    let (within, count) = (spread.within(limit), spread.len());
    (within as f64 / count as f64, format!("{within} of {count} within {told}"))
}

/// `37 of 40 tasks done, 2 cancelled, 1 stuck; of 3 more no end is told`
fn ended(tasks: &TaskStats, wanted: &str) -> (f64, String) {
    let all = tasks.outcomes.values().sum::<u64>() + tasks.stuck;
    let rest = match tasks.untold {
        0 => String::new(),
        untold => format!("; of {untold} more no end is told"),
    };
    if all == 0 {
        return unmeasured(&rest);
    }
    let good = tasks.outcomes.get(wanted).copied().unwrap_or_default();
    let mut told = format!("{good} of {all} tasks {wanted}");
    let others = tasks.outcomes.iter().filter(|(outcome, _)| **outcome != *wanted);
    others.for_each(|(outcome, count)| told += &format!(", {count} {outcome}"));
    if tasks.stuck > 0 {
        told += &format!(", {} stuck", tasks.stuck);
    }
    (good as f64 / all as f64, told + &rest)
}

/// `80%`, as a share.
fn percent(text: &str) -> Option<f64> {
    let percent: f64 = text.strip_suffix('%')?.trim().parse().ok()?;
    (0.0..=100.0).contains(&percent).then_some(percent / 100.0)
}

/// `0.01 EUR`
fn price(text: &str) -> Option<(f64, &str)> {
    let (amount, currency) = text.split_once(' ')?;
    let amount = amount.parse().ok().filter(|amount: &f64| amount.is_finite() && *amount >= 0.0)?;
    Some((amount, currency.trim())).filter(|(_, currency)| !currency.is_empty())
}

impl Judged {
    /// `PASS failover: 3 of 3 within 2.50 s, 99 % are asked; error budget used: 0 %`
    #[must_use]
    pub fn told(&self) -> String {
        let verdict = if self.is_met { "PASS" } else { "FAIL" };
        let used = match self.budget_used {
            used if used > 100.0 => "all of it, many times".to_owned(),
            used => format!("{:.0} %", used * 100.0),
        };
        format!("{verdict} {}: {}; error budget used: {used}", self.name, self.told)
    }

    /// For programs.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "name": self.name,
            "met": self.is_met,
            "told": self.told,
            "budget_used": self.budget_used.min(1e6),
        })
    }
}
