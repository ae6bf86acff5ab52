//! `hustings sim hunt`: searches for property violations. Each seed determines one simulated
//! cluster and its faults. A failing run is shrunk to a short script that still fails.
//!
//! The profile selects one of three simulators: `swarm` (the core under random faults), `adversary`
//! (the core under faults that react to its events) or `stack` (complete electors). The search
//! keeps no event log (`Detail::Hash`), since a failing seed can be run again.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::ops::Range;

use clap::{Args, ValueEnum};
use hustings::internal::sim::adversary;
use hustings::internal::sim::adversary::Chains;
use hustings::internal::sim::stack;
use hustings::internal::sim::stack::Actions;
use hustings::internal::sim::swarm;
use hustings::internal::sim::swarm::{Bias, Report};
use hustings::internal::sim::{Detail, Violation, run_parallel, shrink};
use serde_json::{Value, json};

use super::progress::{Progress, format_count, rate};
use super::{Verdict, jobs_default, parse_jobs};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// One seed, or a range of seeds that excludes END. Seeds from 10_000_000_000 run the default
    /// settings at a distance, and those from 20_000_000_000 other settings. Seeds from
    /// 50_000_000_000 run the defaults, and draw mistakes and their undoing, such as a disk that
    /// returns.
    #[arg(long, value_name = "FIRST..END", value_parser = parse_seeds)]
    seeds: Range<u64>,
    /// How many threads to use [default: one per processor].
    #[arg(long, value_name = "N", value_parser = parse_jobs)]
    jobs: Option<usize>,
    /// Which kind of faults to inject.
    #[arg(long, value_enum, default_value_t = Profile::Swarm)]
    net: Profile,
    /// Continue after a failing seed.
    #[arg(long)]
    keep_going: bool,
    /// Print one JSON object. Times are in election timeouts.
    #[arg(long)]
    json: bool,
}

/// A set of faults to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Profile {
    /// Any fault.
    Swarm,
    /// Transfers, resignations, reset connections and clock drift.
    Promises,
    /// Like `promises`, with an adaptive heartbeat interval.
    Pace,
    /// Crashes, and slow, failing or lost disks.
    Disks,
    /// Any fault, with storage that is empty after each restart.
    Volatile,
    /// 10% message loss for 1,000 election timeouts.
    Losses,
    /// Faults timed for the moments when a lease is most at risk.
    Leases,
    /// Complete electors with their threads and application code.
    Stack,
    /// Like `stack`, with an operator who changes members, disks and groups.
    Operator,
}

impl Profile {
    /// The fault mix for `sim::swarm`. `None` for the profiles that use another simulator.
    fn bias(self) -> Option<Bias> {
        match self {
            Profile::Swarm => Some(Bias::None),
            Profile::Promises => Some(Bias::Promises),
            Profile::Pace => Some(Bias::Pace),
            Profile::Disks => Some(Bias::Disks),
            Profile::Volatile => Some(Bias::Volatile),
            Profile::Losses => Some(Bias::Losses),
            Profile::Leases | Profile::Stack | Profile::Operator => None,
        }
    }

    fn run(self, seed: u64, detail: Detail) -> (Report, Counts) {
        match self.bias() {
            Some(bias) => (swarm::run(seed, bias, detail), Counts::default()),
            None if self == Profile::Stack => (stack::run(seed, detail), Counts::default()),
            None if self == Profile::Operator => {
                let (report, actions) = stack::operate(seed, detail);
                (report, Counts { actions, ..Counts::default() })
            }
            None => {
                let (report, chains) = adversary::run_counting(seed, detail);
                (report, Counts { chains, ..Counts::default() })
            }
        }
    }
}

/// The counters that only some fault profiles have.
#[derive(Debug, Clone, Default)]
struct Counts {
    /// The rare event sequences that `Profile::Leases` has triggered.
    chains: Chains,
    /// The actions of the simulated operator in `Profile::Operator`.
    actions: Actions,
}

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let expected = || "expected a range such as 0..100000, or one seed such as 7".to_owned();
    let read = |text: &str| text.replace('_', "").parse::<u64>().map_err(|_| expected());
    let (first, end) = match text.split_once("..") {
        Some((first, end)) => (read(first)?, read(end)?),
        None => (read(text)?, read(text)?.checked_add(1).ok_or_else(expected)?),
    };
    if first < end {
        Ok(first..end)
    } else {
        Err(format!("the first seed, {first}, must be smaller than the end, {end}"))
    }
}

/// Only this many failing seeds get a script.
const SCRIPTS_MAX: usize = 10;

/// The number of runs spent on shrinking the script of a failing seed.
const SHRINKING_RUNS: usize = 2000;

#[derive(Debug, Default)]
struct Totals {
    seeds: u64,
    steps: u64,
    elections: u64,
    /// The number of terms whose leader became exclusive.
    exclusive: u64,
    commits: u64,
    lost_disks: u64,
    counts: Counts,
    /// Per run, the election timeouts from the end of the faults to an exclusive leader.
    times_to_leader: Vec<f64>,
    /// In the order of the seeds.
    failures: Vec<(u64, Violation)>,
}

impl Totals {
    fn add(&mut self, report: Report, counts: &Counts) {
        self.counts.chains.add(&counts.chains);
        self.counts.actions.add(&counts.actions);
        self.seeds += 1;
        self.steps += report.steps;
        self.elections += report.elections as u64;
        self.exclusive += report.exclusive as u64;
        self.commits += report.commits as u64;
        self.lost_disks += report.wipes as u64;
        self.times_to_leader.extend(report.figures.settled);
        if let Some(violation) = report.violation {
            let at = self.failures.partition_point(|(seed, _)| *seed < report.seed);
            self.failures.insert(at, (report.seed, violation));
        }
    }

    /// Returns p50, p99 and max of `times_to_leader`, in election timeouts.
    fn time_to_leader(&mut self) -> Option<[f64; 3]> {
        self.times_to_leader.sort_unstable_by(f64::total_cmp);
        let percentile = |share: f64| {
            let index = (self.times_to_leader.len() as f64 * share).ceil() as usize;
            self.times_to_leader.get(index.saturating_sub(1)).copied()
        };
        Some([percentile(0.5)?, percentile(0.99)?, percentile(1.0)?])
    }

    /// Returns the report for `--json`. Also shrinks the first failures, and saves their scripts.
    fn json(&mut self, profile: Profile) -> Value {
        let spread = |[p50, p99, max]: [f64; 3]| json!({ "p50": p50, "p99": p99, "max": max });
        let time_to_leader = self.time_to_leader().map(spread);
        // Runs of the whole stack count neither records nor disks.
        let if_counted =
            |count: u64| (!matches!(profile, Profile::Stack | Profile::Operator)).then_some(count);
        let counts = self.counts.chains.all().into_iter().chain(self.counts.actions.all());
        let failure = |(at, (seed, violation)): (usize, &(u64, Violation))| {
            let script = (at < SCRIPTS_MAX).then(|| reproduction_script(profile, *seed, violation));
            let saved = script.as_ref().map(|script| save(*seed, violation, script));
            json!({
                "seed": seed,
                "property": violation.property,
                "text": violation.text,
                "script": script,
                "file": saved.as_ref().and_then(|saved| saved.as_ref().ok()),
                "file_error": saved.as_ref().and_then(|saved| saved.as_ref().err()),
            })
        };
        json!({
            "verdict": if self.failures.is_empty() { "holds" } else { "failed" },
            "seeds": self.seeds,
            "steps": self.steps,
            "elections": self.elections,
            "exclusive_terms": self.exclusive,
            "committed_records": if_counted(self.commits),
            "lost_disks": if_counted(self.lost_disks),
            "counts": counts.filter(|(_, count)| *count > 0).collect::<Value>(),
            "time_to_leader": time_to_leader,
            "failures": self.failures.iter().enumerate().map(failure).collect::<Value>(),
        })
    }

    fn summary(&mut self) -> String {
        let mut text = String::new();
        let Totals { seeds, steps, elections, exclusive, commits, lost_disks, .. } = *self;
        let lines = [
            (seeds, "seeds"),
            (steps, "steps"),
            (elections, "elections"),
            (exclusive, "exclusive terms"),
            (commits, "committed membership records"),
            (lost_disks, "lost disks"),
        ];
        // Runs of the whole stack count neither records nor disks.
        let line_count = if commits == 0 && lost_disks == 0 { 4 } else { lines.len() };
        for (count, what) in lines.into_iter().take(line_count) {
            let _ = writeln!(text, "{:>15}  {what}", format_count(count));
        }
        let counts = self.counts.chains.all().into_iter().chain(self.counts.actions.all());
        for (what, count) in counts.filter(|(_, count)| *count > 0) {
            let _ = writeln!(text, "{:>15}  {what}", format_count(count));
        }
        let Some([p50, p99, max]) = self.time_to_leader() else { return text };
        let _ = writeln!(
            text,
            "time from the end of the faults to an exclusive leader: p50 {p50:.2}, p99 {p99:.2}, max {max:.2} election timeouts"
        );
        text
    }
}

pub(crate) fn run(arguments: &Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let profile = arguments.net;
    let jobs = arguments.jobs.unwrap_or_else(jobs_default);
    let progress = Progress::begin();
    let mut totals = Totals::default();
    hunt(
        arguments.seeds.clone(),
        jobs,
        arguments.keep_going,
        &|seed| profile.run(seed, Detail::Hash),
        &mut totals,
        &progress,
    );
    progress.end();

    let elapsed = progress.elapsed();
    let planned = arguments.seeds.end - arguments.seeds.start;
    let is_interrupted = progress.is_interrupted() && totals.seeds < planned;
    let verdict = if totals.failures.is_empty() { Verdict::Success } else { Verdict::Failed };
    if arguments.json {
        let mut report = totals.json(profile);
        report["interrupted"] = json!(is_interrupted);
        report["took_seconds"] = json!(elapsed.as_secs_f64());
        return writeln!(out, "{report}").map(|()| verdict);
    }

    for (at, (seed, violation)) in totals.failures.iter().enumerate() {
        writeln!(out, "seed {seed}: {violation}")?;
        if at < SCRIPTS_MAX {
            let script = reproduction_script(profile, *seed, violation);
            if at == 0 {
                writeln!(out, "{script}")?;
            }
            match save(*seed, violation, &script) {
                Ok(file) => writeln!(out, "a script that reproduces it: {file}")?,
                Err(error) => writeln!(out, "the script that reproduces it {error}")?,
            }
        }
    }

    write!(out, "{}", totals.summary())?;
    writeln!(
        out,
        "took {elapsed:.1?}, {} seeds/s, {} steps/s",
        rate(totals.seeds, elapsed),
        rate(totals.steps, elapsed)
    )?;
    if is_interrupted {
        writeln!(
            out,
            "interrupted: {} of {} seeds were run",
            format_count(totals.seeds),
            format_count(planned)
        )?;
    }
    match totals.failures.len() {
        0 => writeln!(out, "verdict: holds")?,
        failed => writeln!(out, "verdict: {failed} of these seeds failed")?,
    }
    Ok(verdict)
}

/// Writes the script to the working directory, and returns the file's name.
fn save(seed: u64, violation: &Violation, script: &str) -> Result<String, String> {
    let file = format!("seed_{seed}_{}.txt", violation.property);
    match std::fs::write(&file, script) {
        Ok(()) => Ok(file),
        Err(error) => Err(format!("could not be written to {file}: {error}")),
    }
}

/// Runs the seeds on `jobs` threads, until Ctrl-C or, without `keep_going`, the first failure.
fn hunt(
    seeds: Range<u64>,
    jobs: usize,
    keep_going: bool,
    run: &(dyn Fn(u64) -> (Report, Counts) + Sync),
    totals: &mut Totals,
    progress: &Progress,
) {
    let planned = seeds.end - seeds.start;
    run_parallel(seeds, jobs, run, &mut |_, (report, counts)| {
        totals.add(report, &counts);
        progress.show(|elapsed| {
            format!(
                "{} of {} seeds, {} seeds/s, {} steps/s, {} elections, {} failures",
                format_count(totals.seeds),
                format_count(planned),
                rate(totals.seeds, elapsed),
                rate(totals.steps, elapsed),
                format_count(totals.elections),
                totals.failures.len()
            )
        });
        !progress.is_interrupted() && (keep_going || totals.failures.is_empty())
    });
}

/// Returns a shrunk scenario that fails like `seed`, or else the run's event log.
fn reproduction_script(profile: Profile, seed: u64, violation: &Violation) -> String {
    if let Some(shrunk) = profile.bias().and_then(|bias| shrink(seed, bias, SHRINKING_RUNS)) {
        return shrunk.story;
    }
    let shrunk = match profile {
        Profile::Stack => stack::shrink(seed, SHRINKING_RUNS / 4),
        Profile::Operator => stack::shrink_operated(seed, SHRINKING_RUNS / 20),
        _ => None,
    };
    if let Some(script) = shrunk {
        return script;
    }

    let (report, _) = profile.run(seed, Detail::All);
    let mut text = format!("# seed {seed}: {violation}\n");
    for line in report.log {
        text.push_str(&line);
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use hustings::types::Time;

    #[test]
    fn seed_ranges_are_parsed_and_invalid_ones_rejected() {
        assert_eq!(parse_seeds("0..100_000"), Ok(0..100_000));
        assert_eq!(parse_seeds("7"), Ok(7..8));
        for bad in ["", "x", "1..", "..3", "3..3", "9..2", "1..2..3", "18446744073709551615"] {
            assert!(parse_seeds(bad).is_err(), "{bad}");
        }
        assert!(parse_seeds("9..2").is_err_and(|text| text.contains('9') && text.contains('2')));
    }

    /// A fake run that fails for each multiple of 7 from 21 on.
    fn fake(seed: u64, real: &(Report, Counts)) -> (Report, Counts) {
        let violation = Violation { property: "S1", time: Time(1), text: "two leaders".to_owned() };
        let (mut report, counts) = real.clone();
        report.seed = seed;
        report.violation = (seed >= 20 && seed.is_multiple_of(7)).then_some(violation);
        (report, counts)
    }

    #[test]
    fn a_hunt_stops_at_the_first_failure_without_keep_going() {
        let real = Profile::Swarm.run(0, Detail::Hash);
        let run = |seed: u64| fake(seed, &real);
        let mut found = Totals::default();
        hunt(0..60, 2, false, &run, &mut found, &Progress::begin());
        assert_eq!(found.failures[0].0, 21);
        assert!(found.seeds < 60, "{}", found.seeds);
        let mut all = Totals::default();
        hunt(0..60, 2, true, &run, &mut all, &Progress::begin());
        let failed: Vec<u64> = all.failures.iter().map(|(seed, _)| *seed).collect();
        assert_eq!((all.seeds, failed), (60, vec![21, 28, 35, 42, 49, 56]));
        assert!(all.summary().contains("60  seeds"));
    }
}
