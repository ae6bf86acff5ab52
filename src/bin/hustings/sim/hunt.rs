//! `hustings sim hunt`.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::ops::Range;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use hustings::sim::adversary::{self, Chains};
use hustings::sim::stack::{self, Actions};
use hustings::sim::swarm::{self, Bias, Report};
use hustings::sim::{Detail, Violation, run_parallel, shrink};

use super::progress::{Progress, number, rate};
use super::{Verdict, jobs_default, parse_jobs};

const EXAMPLES: &str = "\
Each seed stands for one run: a cluster of its own, with faults of its own, in
virtual time. The properties of the protocol (S1: at most one leader a term, E1:
at most one exclusive leader at any time, ..) are checked after every step. The
same seed gives the same run on every machine.

When a seed fails, its run is reduced to a short script that still fails, which
is printed and written to seed_NUMBER_PROPERTY.txt. Ctrl-C stops the search and
prints the totals so far.

Exit status: 0 if every seed passed, 1 if one failed.

Examples:
  hustings sim hunt --seeds 0..100000
  hustings sim hunt --seeds 0..1000000 --net promises --jobs 2
  hustings sim hunt --seeds 0..20000 --net operator
  hustings sim hunt --seeds 4711                     run one seed again";

/// Which seeds to run, and how.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// The seeds to run: from FIRST up to, but without, END. Or a single one.
    #[arg(long, value_name = "FIRST..END", value_parser = parse_seeds)]
    seeds: Range<u64>,
    /// How many threads to use [default: one for each processor].
    #[arg(long, value_name = "N", value_parser = parse_jobs)]
    jobs: Option<usize>,
    /// Which faults to draw.
    #[arg(long, value_enum, default_value_t = Net::Swarm)]
    net: Net,
    /// Continue after a seed that failed.
    #[arg(long)]
    keep_going: bool,
}

/// Which faults to draw.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Net {
    /// Any fault.
    Swarm,
    /// Transfers, resignations, reset connections and clock drift.
    Promises,
    /// The same, with leaders that change the interval of their heartbeats.
    Pace,
    /// Crashes, and slow, failing or lost disks.
    Disks,
    /// Any fault, with storage that is empty after each restart.
    Volatile,
    /// Every tenth message is lost, for a thousand election timeouts.
    Losses,
    /// An adversary that acts at the moments when a lease is most at risk.
    Leases,
    /// Whole electors with their threads and users, not the protocol alone.
    Stack,
    /// The same, with an operator who changes members, disks and groups.
    Operator,
}

impl Net {
    /// The bias of the swarm; the adversary and the whole stack have none.
    fn bias(self) -> Option<Bias> {
        match self {
            Net::Swarm => Some(Bias::None),
            Net::Promises => Some(Bias::Promises),
            Net::Pace => Some(Bias::Pace),
            Net::Disks => Some(Bias::Disks),
            Net::Volatile => Some(Bias::Volatile),
            Net::Losses => Some(Bias::Losses),
            Net::Leases | Net::Stack | Net::Operator => None,
        }
    }

    fn run(self, seed: u64, detail: Detail) -> (Report, Counts) {
        match self.bias() {
            Some(bias) => (swarm::run(seed, bias, detail), Counts::default()),
            None if self == Net::Stack => (stack::run(seed, detail), Counts::default()),
            None if self == Net::Operator => {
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

/// What only some simulations count.
#[derive(Debug, Clone, Default)]
struct Counts {
    /// The rare chains of events that the adversary has met.
    chains: Chains,
    actions: Actions,
}

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let expected = || "seeds such as 0..100000, or one such as 7".to_owned();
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

/// At most so many failing seeds get a script.
const STORIES_MAX: usize = 10;

/// How many runs may be spent on making the script of a failing seed short.
const SHRINKING_RUNS: usize = 2000;

/// The totals of a hunt.
#[derive(Debug, Default)]
struct Totals {
    seeds: u64,
    steps: u64,
    elections: u64,
    exclusive: u64,
    commits: u64,
    wipes: u64,
    counts: Counts,
    settled: Vec<f64>,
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
        self.wipes += report.wipes as u64;
        self.settled.extend(report.figures.settled);
        if let Some(violation) = report.violation {
            let at = self.failures.partition_point(|(seed, _)| *seed < report.seed);
            self.failures.insert(at, (report.seed, violation));
        }
    }

    fn summary(&mut self) -> String {
        let mut text = String::new();
        let Totals { seeds, steps, elections, exclusive, commits, wipes, .. } = *self;
        let lines = [
            (seeds, "seeds"),
            (steps, "steps"),
            (elections, "elections"),
            (exclusive, "exclusive terms"),
            (commits, "committed records"),
            (wipes, "lost disks"),
        ];
        // Runs of the whole stack count neither records nor disks.
        let counted = if commits == 0 && wipes == 0 { 4 } else { lines.len() };
        for (count, what) in lines.into_iter().take(counted) {
            let _ = writeln!(text, "{:>15}  {what}", number(count));
        }
        let counts = self.counts.chains.all().into_iter().chain(self.counts.actions.all());
        for (what, count) in counts.filter(|(_, count)| *count > 0) {
            let _ = writeln!(text, "{:>15}  {what}", number(count));
        }
        self.settled.sort_unstable_by(f64::total_cmp);
        let at = |share: f64| {
            let index = (self.settled.len() as f64 * share).ceil() as usize;
            self.settled.get(index.saturating_sub(1)).copied().unwrap_or_default()
        };
        let (p50, p99, max) = (at(0.5), at(0.99), at(1.0));
        if self.settled.is_empty() {
            return text;
        }
        let _ = writeln!(
            text,
            "from the end of the faults to an exclusive leader: p50 {p50:.2}, p99 {p99:.2}, max {max:.2} election timeouts"
        );
        text
    }
}

pub(crate) fn run(arguments: &Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let net = arguments.net;
    let jobs = arguments.jobs.unwrap_or_else(jobs_default);
    let progress = Progress::begin();
    let mut totals = Totals::default();
    hunt(
        arguments.seeds.clone(),
        jobs,
        arguments.keep_going,
        &|seed| net.run(seed, Detail::Hash),
        &mut totals,
        &progress,
    );
    progress.end();
    let (elapsed, wanted) = (progress.elapsed(), arguments.seeds.end - arguments.seeds.start);
    for (at, (seed, violation)) in totals.failures.iter().enumerate() {
        writeln!(out, "seed {seed}: {violation}")?;
        if at < STORIES_MAX {
            let story = story_of(net, *seed, violation);
            let file = PathBuf::from(format!("seed_{seed}_{}.txt", violation.property));
            if at == 0 {
                writeln!(out, "{story}")?;
            }
            match std::fs::write(&file, &story) {
                Ok(()) => writeln!(out, "a script that reproduces it: {}", file.display())?,
                Err(error) => {
                    writeln!(
                        out,
                        "the script that reproduces it could not be written to {}: {error}",
                        file.display()
                    )?;
                }
            }
        }
    }
    write!(out, "{}", totals.summary())?;
    writeln!(
        out,
        "took {elapsed:.1?}, {} seeds and {} steps a second",
        rate(totals.seeds, elapsed),
        rate(totals.steps, elapsed)
    )?;
    if progress.is_interrupted() && totals.seeds < wanted {
        writeln!(
            out,
            "interrupted: {} of {} seeds were run",
            number(totals.seeds),
            number(wanted)
        )?;
    }
    match totals.failures.len() {
        0 => writeln!(out, "verdict: holds")?,
        failed => writeln!(out, "verdict: {failed} of these seeds failed")?,
    }
    Ok(if totals.failures.is_empty() { Verdict::Held } else { Verdict::Failed })
}

fn hunt(
    seeds: Range<u64>,
    jobs: usize,
    keep_going: bool,
    run: &(dyn Fn(u64) -> (Report, Counts) + Sync),
    totals: &mut Totals,
    progress: &Progress,
) {
    let wanted = seeds.end - seeds.start;
    run_parallel(seeds, jobs, run, &mut |_, (report, counts)| {
        totals.add(report, &counts);
        progress.show(|elapsed| {
            format!(
                "{} of {} seeds, {} a second, {} steps a second, {} elections, {} failures",
                number(totals.seeds),
                number(wanted),
                rate(totals.seeds, elapsed),
                rate(totals.steps, elapsed),
                number(totals.elections),
                totals.failures.len()
            )
        });
        !progress.is_interrupted() && (keep_going || totals.failures.is_empty())
    });
}

/// The shortest story that fails like the seed; if there is none, what happened.
fn story_of(net: Net, seed: u64, violation: &Violation) -> String {
    if let Some(shrunk) = net.bias().and_then(|bias| shrink(seed, bias, SHRINKING_RUNS)) {
        return shrunk.story;
    }
    let shrunk = match net {
        Net::Stack => stack::shrink(seed, SHRINKING_RUNS / 4),
        Net::Operator => stack::shrink_operated(seed, SHRINKING_RUNS / 20),
        _ => None,
    };
    if let Some(story) = shrunk {
        return story;
    }
    let (report, _) = net.run(seed, Detail::All);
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
    fn seeds_are_read_or_refused_with_what_was_expected() {
        assert_eq!(parse_seeds("0..100_000"), Ok(0..100_000));
        assert_eq!(parse_seeds("7"), Ok(7..8));
        for bad in ["", "x", "1..", "..3", "3..3", "9..2", "1..2..3", "18446744073709551615"] {
            assert!(parse_seeds(bad).is_err(), "{bad}");
        }
        assert!(parse_seeds("9..2").is_err_and(|text| text.contains('9') && text.contains('2')));
    }

    /// A seed that fails from 20 on, every seventh.
    fn fake(seed: u64) -> (Report, Counts) {
        let violation = Violation { property: "S1", time: Time(1), text: "two leaders".to_owned() };
        let (mut report, counts) = Net::Swarm.run(0, Detail::Hash);
        report.seed = seed;
        report.violation = (seed >= 20 && seed.is_multiple_of(7)).then_some(violation);
        (report, counts)
    }

    #[test]
    fn a_hunt_stops_at_a_failure_unless_it_is_told_to_go_on() {
        let fakes: Vec<(Report, Counts)> = (0..60).map(fake).collect();
        let run = |seed: u64| fakes[usize::try_from(seed).expect("small")].clone();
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
