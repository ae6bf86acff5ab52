//! The figures and the timeline of each job, for `hustings stats` and `render`.
//!
//! A run counts at the time of its record, which is written when it has ended.

mod conditions;
mod continuous;
mod tally;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use super::explain::{Event, History, Moment, Spread};
use super::folding::Measure;
use super::time::{Band, clock, date};
use super::{Fact, Name, Source};
use tally::Tally;

/// The times of the lines at the ends of an archived range are this precise.
const EDGE: Duration = Duration::from_micros(100);

/// The recorded runs of one job. A run is one due time, and may take several attempts.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct JobHistory {
    /// Whether its attempts have no due time.
    pub is_continuous: bool,
    /// The runs that succeeded, without repeats.
    pub succeeded: u64,
    /// The runs that started and did not succeed, by reason.
    pub lost: BTreeMap<Name, u64>,
    /// The due times whose run never started, by reason.
    pub missed: BTreeMap<Name, u64>,
    /// The due times that passed during a pause.
    pub paused: u64,
    /// The runs that still have attempts left at the end of the records.
    pub unfinished: u64,
    /// The lost, missed or paused runs that an operator repeated with success.
    pub made_up: u64,
    /// Those of them that count in `lost` or `missed`.
    recovered: u64,
    /// The attempts that have ended.
    pub attempts: u64,
    /// Their durations, where recorded.
    pub durations: Spread,
    /// The end of the last successful attempt.
    pub last_success: Option<Moment>,
    /// The conditions that name the job at the end of the records.
    pub conditions: BTreeSet<Name>,
    pub(super) times: Times,
}

/// The times of a job's states, unsorted.
#[derive(Debug, Default)]
pub(super) struct Times {
    pub(super) worked: Vec<Band>,
    pub(super) failed: Vec<Band>,
    /// A member reported that an attempt was silent, or held up the next run.
    pub(super) hung: Vec<Band>,
    /// A member reported another condition of the job.
    pub(super) degraded: Vec<Band>,
    pub(super) missed: Vec<Band>,
    pub(super) lost: Vec<Band>,
}

/// A reason why the figures of jobs may be too low.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Caveat {
    /// A journal has replaced records with a summary.
    Archived,
    /// A leader's records are absent, or a member's have a hole.
    RecordsMissing,
    /// The evidence has spans, which do not show whether others were dropped.
    Spans,
}

/// Returns the history of each job that a record names.
#[must_use]
pub fn jobs(history: &History) -> BTreeMap<Name, JobHistory> {
    let partial = partial_summaries(history);
    let summed = summed_ranges(history, &partial);
    let mut tallies: BTreeMap<&Name, Tally<'_>> = BTreeMap::new();
    for event in &history.events {
        let is_partial = || partial.contains(&&event.record.source);
        match &event.record.fact {
            // An earlier copy of the journal still has the lines that an archive has summed up.
            Fact::JobAttempt(_) | Fact::Thinned { is_folded: true, .. }
                if is_summed(&summed, event) => {}
            Fact::JobAttempt(attempt) => {
                tallies.entry(&attempt.job).or_default().add_attempt(history, event, attempt);
            }
            Fact::JobLost { job, .. } if !is_partial() => {
                tallies.entry(job).or_default().add_loss(event);
            }
            Fact::JobOrdered { job, action, due, .. } => {
                tallies.entry(job).or_default().add_order(action, due.as_deref());
            }
            Fact::Thinned { jobs, lasted, .. } => {
                for omitted in jobs {
                    let tally = tallies.entry(&omitted.job).or_default();
                    if !is_partial() {
                        tally.add_omitted(event, *lasted, omitted);
                    }
                }
            }
            _ => {}
        }
    }

    for (measure, counts) in &history.samples {
        if let Measure::Attempt { job } = measure {
            tallies.entry(job).or_default().job.durations.add_counted(counts);
        }
    }

    let mut jobs = tallies.into_iter().map(|(job, tally)| (job.clone(), tally.finish())).collect();
    conditions::add(history, &mut jobs);
    continuous::add(history, &mut jobs);
    jobs
}

/// Returns the reasons why [`jobs`] may count too little.
#[must_use]
pub fn caveats(history: &History) -> BTreeSet<Caveat> {
    let mut caveats = BTreeSet::new();
    if history.left_out > 0 || history.eras().iter().any(|era| !era.is_told) {
        caveats.insert(Caveat::RecordsMissing);
    }

    // A sampler and a full queue drop signs of life along with the runs.
    let mut next_signs = BTreeMap::new();
    let mut late_signs = BTreeSet::new();
    for Event { at, record } in &history.events {
        caveats.extend(record.source.span.map(|_| Caveat::Spans));
        match &record.fact {
            Fact::Thinned { is_folded, .. } => {
                // The sign that closes the range has the marker's time, and may come before it.
                late_signs.remove(&(&record.who, *at));
                next_signs.remove(&record.who);
                caveats.extend((!is_folded).then_some(Caveat::Archived));
            }
            Fact::Dropped { .. } => caveats.extend([Caveat::RecordsMissing]),
            Fact::Alive(sign) => {
                let next = at.after(sign.interval).after(sign.interval / 2);
                let expected = next_signs.insert(&record.who, next);
                if expected.is_some_and(|latest| *at > latest.after(sign.stall)) {
                    late_signs.insert((&record.who, *at));
                }
            }
            _ => {}
        }
    }

    caveats.extend(late_signs.first().map(|_| Caveat::RecordsMissing));
    caveats
}

impl JobHistory {
    /// Returns the number of due times with a record, including those of ordered runs.
    #[must_use]
    pub fn due(&self) -> u64 {
        let others = [self.succeeded, self.paused, self.unfinished];
        let counts = self.lost.values().chain(self.missed.values()).chain(&others);
        counts.copied().fold(0, u64::saturating_add)
    }

    /// Returns the number of due times that should have succeeded and have not, even by a repeat.
    #[must_use]
    pub fn undone(&self) -> u64 {
        [self.succeeded, self.paused, self.recovered]
            .into_iter()
            .fold(self.due(), u64::saturating_sub)
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self, name: &str) -> Value {
        let by_reason = |counts: &BTreeMap<Name, u64>| -> Value {
            counts.iter().map(|(reason, count)| (&**reason, *count)).collect()
        };
        json!({
            "name": name,
            "continuous": self.is_continuous,
            "due": self.due(),
            "succeeded": self.succeeded,
            "lost": by_reason(&self.lost),
            "missed": by_reason(&self.missed),
            "paused": self.paused,
            "unfinished": self.unfinished,
            "made_up": self.made_up,
            "attempts": self.attempts,
            "duration": self.durations.to_json(),
            "last_success": self.last_success.map(|at| format!("{}T{}Z", date(at.0), clock(at.0))),
            "conditions": Vec::from_iter(self.conditions.iter().map(|code| &**code)),
        })
    }
}

impl Caveat {
    /// Returns the stable machine-readable name.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Caveat::Archived => "archived",
            Caveat::RecordsMissing => "records_missing",
            Caveat::Spans => "spans",
        }
    }

    /// Returns the reason in words.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Caveat::Archived => {
                "an archived range has no durations, and no counts if --since or --until cuts it or release 0.1.2 archived it"
            }
            Caveat::RecordsMissing => "some records are missing, sampled out, or too many to keep",
            Caveat::Spans => "a sampler or a kill can drop spans; journals have every run",
        }
    }
}

/// Returns the summaries of the archived ranges that cross an edge of the history's time. Their
/// sums do not say how many runs were on this side of it.
fn partial_summaries(history: &History) -> Vec<&Source> {
    let (first, last) = history.span();
    let partial = history.events.iter().filter(|event| match event.record.fact {
        Fact::Thinned { lasted, is_folded: false, .. } => {
            event.at.before(lasted) <= first || event.at >= last
        }
        _ => false,
    });
    partial.map(|event| &event.record.source).collect()
}

/// The archived ranges whose sums count, by member: the end of each, and its start.
type SummedRanges<'h> = BTreeMap<&'h Name, BTreeMap<Moment, Moment>>;

fn summed_ranges<'h>(history: &'h History, partial: &[&Source]) -> SummedRanges<'h> {
    let mut ranges = SummedRanges::new();
    for event in &history.events {
        if let Fact::Thinned { lasted, is_folded: false, jobs, .. } = &event.record.fact
            && !jobs.is_empty()
            && !partial.contains(&&event.record.source)
        {
            ranges.entry(event.node()).or_default().insert(event.at, event.at.before(*lasted));
        }
    }
    ranges
}

/// Whether `event` lies between the two lines of its member at the ends of such a range.
fn is_summed(ranges: &SummedRanges<'_>, event: &Event) -> bool {
    let next = ranges.get(event.node()).and_then(|own| own.range(event.at..).next());
    next.is_some_and(|(end, start)| start.after(EDGE) < event.at && event.at.after(EDGE) < *end)
}
