//! Service level objectives, and the verdicts on them.

mod measure;
mod parse;

use serde_json::{Value, json};

use self::measure::{Measure, Share};
use super::stats::Stats;

/// A service level objective.
#[derive(Debug, Clone)]
pub struct Objective {
    /// The name of its TOML table, followed by `.measure` if the table has several.
    pub name: String,
    measure: Measure,
    /// The fraction of samples, time or tasks that must meet the measure.
    share: f64,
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
    verdict: ObjectiveVerdict,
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
        parse::objectives(text)
    }

    /// Evaluates this objective against `stats`. With nothing to measure, the verdict is `NoData`.
    #[must_use]
    pub fn judge(&self, stats: &Stats) -> Judged {
        let share = self.measure.evaluate(stats);
        if stats.bounds().is_some_and(|bounds| bounds.is_truncated) {
            let rest = share.map_or_else(|reason| reason, |share| share.summary);
            return self.undecided(&format!("records were left out; in the rest, {rest}"));
        }

        let Share { least, most, is_final, summary } = match share {
            Ok(share) => share,
            Err(reason) => return self.judged(ObjectiveVerdict::NoData, &reason),
        };
        let verdict = if least >= self.share && is_final {
            ObjectiveVerdict::Pass
        } else if most >= self.share {
            return self.undecided(&summary);
        } else {
            ObjectiveVerdict::Fail
        };
        Judged { budget_used: self.budget_used(least), ..self.judged(verdict, &summary) }
    }

    fn undecided(&self, summary: &str) -> Judged {
        self.judged(ObjectiveVerdict::Undecided, &format!("undecided: {summary}"))
    }

    fn judged(&self, verdict: ObjectiveVerdict, summary: &str) -> Judged {
        let percent = (self.share * 1e6).round() / 1e4;
        Judged {
            name: self.name.clone(),
            is_met: verdict == ObjectiveVerdict::Pass,
            told: format!("{summary}; the target is {percent} %"),
            budget_used: 0.0,
            verdict,
        }
    }

    /// Returns the used part of the error budget, if the fraction `met` has met the measure.
    fn budget_used(&self, met: f64) -> f64 {
        if met >= 1.0 {
            return 0.0;
        }
        // A target of 100 % has no budget, so the quotient can be infinite.
        ((1.0 - met) / (1.0 - self.share)).min(f64::MAX)
    }
}

impl Judged {
    /// Returns the verdict on the objective.
    #[must_use]
    pub fn verdict(&self) -> ObjectiveVerdict {
        self.verdict
    }

    /// Returns a line such as `PASS failover: 3 of 3 within 2.50 s; the target is 99 %; ...`.
    #[must_use]
    pub fn told(&self) -> String {
        let verdict = match self.verdict() {
            ObjectiveVerdict::Pass => "PASS",
            ObjectiveVerdict::Fail => "FAIL",
            ObjectiveVerdict::NoData | ObjectiveVerdict::Undecided => {
                return format!("NO DATA {}: {}", self.name, self.told);
            }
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
