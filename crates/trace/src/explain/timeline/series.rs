//! Groups failures into series, and finds the times in which the work ran but may not have worked.
//!
//! An attempt that waits for a silent database runs like one that works. Around a failure, only
//! reported progress tells them apart. If each retry fails after 5 s, the last 5 s before the first
//! failure are unproven, as are the retries and the first 5 s of the run that recovers.

use std::time::Duration;

use super::runs::{End, Run};
use crate::moment::Moment;

/// Two failures belong together if the work ran no longer than this between them.
pub(crate) const PAIR_WITHIN: Duration = Duration::from_secs(15);
/// Replaces `PAIR_WITHIN` in a series of three or more failures.
pub(crate) const STREAK_WITHIN: Duration = Duration::from_mins(10);
/// Replaces `PAIR_WITHIN` if an attempt repeats an error without progress. Linux gives up a connect
/// by then.
const ATTEMPT_MAX: Duration = Duration::from_secs(150);
/// The time that an attempt may take to start, before it waits.
const START_MAX: Duration = Duration::from_secs(1);

/// The way in which a group's work shows that it works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Proof {
    None,
    /// It reports its progress.
    Reports,
    /// Its jobs succeed. Between two due times it is silent for a good reason.
    Jobs,
}

/// Returns the unproven parts of `runs`, which are all runs of a group in time order. `crashes`
/// has the times at which a leader found that a scheduled attempt had crashed.
pub(crate) fn unproven(runs: &[&Run], proof: Proof, crashes: &[Moment]) -> Vec<(Moment, Moment)> {
    let failed = Vec::from_iter((0..runs.len()).filter(|at| {
        runs[*at].has_failed() || was_lost_at_work(runs[*at], runs.get(at + 1), proof, crashes)
    }));

    let mut found = Unproven { runs, proof, times: Vec::new() };
    for streak in failed.chunk_by(|one, next| ran_between(runs, *one, *next) <= STREAK_WITHIN) {
        match *streak {
            [one, next] if ran_between(runs, one, next) > pair_limit(runs[one], runs[next]) => {
                found.add_series(one, one);
                found.add_series(next, next);
            }
            _ => found.add_series(streak[0], streak[streak.len() - 1]),
        }
    }
    found.times.retain(|(from, until)| from < until);
    found.times
}

/// Whether `run` was lost with its leader while it was busy. Jobs may have been idle at the time,
/// unless the `next` run found that an attempt had crashed.
fn was_lost_at_work(run: &Run, next: Option<&&Run>, proof: Proof, crashes: &[Moment]) -> bool {
    // The last run has no end because it still runs.
    let Some(next) = next else { return false };
    if run.end != End::Open {
        return false;
    }

    let crash = crashes.get(crashes.partition_point(|found| *found < run.until));
    proof == Proof::Reports || crash.is_some_and(|found| *found <= next.until)
}

/// Returns how long the work ran from the end of the run at `one` to the end of that at `next`.
fn ran_between(runs: &[&Run], one: usize, next: usize) -> Duration {
    runs[one + 1..=next].iter().map(|run| run.lasted()).sum()
}

/// Returns the longest running time between two failures that still makes them one series.
fn pair_limit(one: &Run, next: &Run) -> Duration {
    if one.has_failed() && one.end == next.end && next.progress.is_none() {
        ATTEMPT_MAX
    } else {
        PAIR_WITHIN
    }
}

struct Unproven<'r> {
    runs: &'r [&'r Run],
    proof: Proof,
    times: Vec<(Moment, Moment)>,
}

impl Unproven<'_> {
    /// Adds the unproven times before, within and after a series. `first` and `last` are the
    /// positions of the failed runs at the ends of the series.
    fn add_series(&mut self, first: usize, last: usize) {
        let series = &self.runs[first..=last];
        if first == last && !series[0].has_failed() {
            return;
        }

        // Estimate the wait as the longest among the attempts. The first run may have worked for
        // long before it failed, so it counts only if its wait was recorded, or follows from
        // progress reports.
        let has_own_wait = series[0].waited.is_some()
            || (self.proof == Proof::Reports
                && (series[0].progress.is_some() || series[0].lasted() <= ATTEMPT_MAX));
        let attempts = series
            .iter()
            .skip(usize::from(!has_own_wait))
            .filter(|run| run.is_work() && run.end != End::Stopped);
        let wait = attempts.clone().map(|run| wait_of(run)).max().unwrap_or_default();
        self.add_onset(first, wait);
        self.add_silences(&series[1..]);

        // For the recovery, ignore the waits of stalled runs: if the next run had stalled too, that
        // would have been recorded.
        let errors = attempts.filter(|run| run.end != End::Stalled);
        self.add_recovery(last, errors.map(|run| wait_of(run)).max().unwrap_or_default());
    }

    /// Adds the unproven time before the first failure: up to `wait`, but not before the run's last
    /// progress. If that covers nearly the whole run, the fault may have begun in the run before,
    /// which a restart cut short, so that one is treated likewise.
    fn add_onset(&mut self, first: usize, wait: Duration) {
        for run in self.runs[..=first].iter().rev().take_while(|run| run.end != End::Finished) {
            let onset = run.until.before(wait).max(last_progress(run));
            self.times.push((onset, run.until));
            if onset.since(run.from) > START_MAX || run.progress.is_some() || wait.is_zero() {
                break;
            }
            self.times.push((run.from, onset));
        }
    }

    /// Adds the times before each run's first progress and after its last. `runs` follow a failure,
    /// and end with one. Jobs are silent between due times, so a silence of theirs that contains
    /// only clean handovers is left out.
    fn add_silences(&mut self, runs: &[&Run]) {
        let mut silence = Vec::new();
        let mut has_failure = true;
        for run in runs {
            if let Some((first, _)) = run.progress {
                silence.push((run.from, first));
                if has_failure || self.proof != Proof::Jobs {
                    self.times.extend(&silence);
                }
                silence.clear();
                has_failure = false;
            }

            silence.push((last_progress(run), run.until));
            has_failure |= run.end != End::Stopped;
        }
        self.times.extend(silence);
    }

    /// The work has recovered once a run reports progress, or outlasts `wait`.
    fn add_recovery(&mut self, last: usize, wait: Duration) {
        for run in self.runs[last + 1..].iter().take_while(|run| !run.has_failed()) {
            let outlasted = run.from.after(wait);
            let proven = run.progress.map_or(outlasted, |(first, _)| first.min(outlasted));
            self.times.push((run.from, proven.min(run.until)));
            if proven <= run.until || run.end == End::Finished {
                break;
            }
        }
    }
}

/// Returns the time from the run's last progress to its failure.
fn wait_of(run: &Run) -> Duration {
    run.waited.unwrap_or(run.until.since(last_progress(run)))
}

fn last_progress(run: &Run) -> Moment {
    run.progress.map_or(run.from, |(_, last)| last)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn ran(from: u64, until: u64) -> Run {
        Run::new(Moment(from * SECOND), Moment(until * SECOND), End::Stopped)
    }

    fn failed(from: u64, until: u64) -> Run {
        Run { end: End::Failed("timed out".into()), ..ran(from, until) }
    }

    fn reporting(run: Run, first: u64, last: u64) -> Run {
        Run { progress: Some((Moment(first * SECOND), Moment(last * SECOND))), ..run }
    }

    #[test]
    fn around_failures_only_reported_progress_is_proven_work() {
        // The numbers are seconds. `expected` has the (from, until) of each unproven time.
        for (case, runs, expected) in [
            ("no failure", vec![ran(0, 50), ran(51, 90)], vec![]),
            ("one failure", vec![failed(0, 50), ran(51, 90)], vec![]),
            (
                "one failure, with progress",
                vec![reporting(failed(0, 50), 1, 45), reporting(ran(51, 90), 52, 89)],
                vec![(45, 50), (51, 52)],
            ),
            (
                "timeouts of 5 s",
                vec![failed(0, 50), failed(51, 56), ran(57, 90)],
                vec![(45, 50), (51, 56), (57, 62)],
            ),
            (
                "timeouts of 2 min",
                vec![failed(0, 500), failed(501, 621)],
                vec![(380, 500), (501, 621)],
            ),
            (
                "a restart among them",
                vec![failed(0, 50), ran(51, 53), failed(54, 59)],
                vec![(45, 50), (51, 53), (54, 59)],
            ),
            (
                "work between them",
                vec![reporting(failed(0, 50), 0, 50), reporting(failed(51, 60), 52, 59)],
                vec![(51, 52), (59, 60)],
            ),
            (
                "a restart before them",
                vec![ran(0, 50), failed(51, 56), failed(57, 62)],
                vec![(45, 50), (51, 56), (57, 62)],
            ),
            ("two unrelated failures", vec![failed(0, 50), failed(51, 400)], vec![]),
        ] {
            let proof = if runs[0].progress.is_some() { Proof::Reports } else { Proof::None };
            let mut found = unproven(&Vec::from_iter(&runs), proof, &[]);
            found.sort();
            let seconds = found.iter().map(|(from, until)| (from.0 / SECOND, until.0 / SECOND));
            assert_eq!(Vec::from_iter(seconds), expected, "{case}");
        }
    }

    #[test]
    fn a_clean_deploy_between_two_failures_of_jobs_is_not_unproven() {
        let runs = [
            reporting(failed(0, 50), 5, 50),
            reporting(ran(51, 92), 55, 90),
            ran(92, 94),
            reporting(ran(94, 122), 95, 120),
            failed(122, 125),
        ];

        let found = unproven(&Vec::from_iter(&runs), Proof::Jobs, &[]);

        let seconds = found.iter().map(|(from, until)| (from.0 / SECOND, until.0 / SECOND));
        assert_eq!(Vec::from_iter(seconds), [(51, 55), (120, 122), (122, 125)]);
    }
}
