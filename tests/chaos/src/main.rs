//! Chaos tests: runs members as real processes in network namespaces, injects faults, and checks
//! the history that their work recorded. Their journals are checked separately, as by `hustings
//! check`.
//!
//! A *life* is one process of a member, from start to exit. An *act* is one unit of leader-only
//! work. A *stranger* is a client that is not a member. A *twin* is a second process on a copy of a
//! member's disk. Times of type `u64` are nanoseconds of the machine's monotonic clock.
//!
//! ```text
//! cargo run --release -p hustings-chaos -- --seconds 60                     # exit code 1 if a rule was broken
//! cargo run --release -p hustings-chaos -- --seconds 15 --control work      # work that ignores its guard must be found
//! cargo run --release -p hustings-chaos -- --seconds 15 --control clocks    # so must clocks beyond the timing's bound
//! cargo run --release -p hustings-chaos -- --seconds 600 --operator         # between the faults an operator changes the cluster
//! cargo run --release -p hustings-chaos -- --script                         # addresses that change, and a name server that lies
//! cargo run -p hustings-chaos -- --strangers --seconds 60                   # every kind of stranger at once, and no other fault
//! ```
//!
//! The harness needs Linux, root, and the programs `ip` and `cc`, and reports any that is missing.
//! The seed selects the faults and their timing. Process scheduling is not reproducible.
//!
//! To validate the checker, apply a fault from `tests/mutants/faults` to the library by hand:
//!
//! | fault | found as |
//! |---|---|
//! | `NoQuarantine` | E1, F1 |
//! | `PromiseDroppedOnHigherTerm` | E1, F1 |
//! | `ExpiredWorkGoesOn,WorkNeverExpires,LossNotTold` | E1, F1 |
//! | `StrangerAdmitted,ForeignRecordAccepted` | no leader |
//! | `WorkEndNotTold` | no leader |
//!
//! Only the simulator finds faults that need a machine crash or a single stalled thread:
//! `VolatileVote`, `LeaseEndOverstated`.

#[path = "../../support/authority.rs"]
#[allow(dead_code, reason = "only the TLS tests use all of it")]
mod authority;
mod checker;
mod clocks;
mod cluster;
mod disk;
mod frame;
mod history;
mod journal;
mod member;
mod monotonic;
mod names;
mod nemesis;
mod network;
mod operator;
mod options;
mod report;
mod script;
mod siege;
mod sizes;
mod stranger;
mod work;

use std::error::Error;
use std::path::Path;
use std::process::ExitCode;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use rustix::process::{Signal, set_parent_process_death_signal};

use checker::{Life, Violation};
use clocks::Clocks;
use cluster::ChaosCluster;
use nemesis::{Fault, Nemesis};
use operator::Operator;
use options::Options;
use report::Report;
use work::Kind;

const USAGE: &str = "\
usage: hustings-chaos [--seconds 60] [--seed N] [--members 3|5] [--only FAULT,..] [--control WHAT] [--script | --partial]
                      [--operator] [--strangers [--tls] [--heartbeat 200]] [--strict] [--keep] [--required]

  --only      faults and operator actions by their names in the table
  --operator  between the faults an operator changes members, disks, groups and certificates
  --control   `work` that ignores its guard, or `clocks` far out of bounds: the exit code is 0 only if the judge finds it
  --script    addresses that change, names that vanish and lie, packets that are swallowed: in a fixed order, without other faults
  --partial   brief refusals, loss of large packets and late DNS answers, one at a time: none may interrupt the work
  --strangers no faults but every kind of stranger, all at once: the leader stays, and members get in
  --tls       members have certificates, and strangers have none
  --heartbeat milliseconds; strangers and members share this machine, which may be too busy for the default of 50
  --strict    counts what happens beside a twin on a copied disk, too
  --keep      keeps the folder with the diaries; it is kept as well when a rule was broken
  --required  the default: where it cannot run, that is a failure";
const KNOWN: &[&str] = &[
    "--seconds",
    "--seed",
    "--members",
    "--only",
    "--operator",
    "--control",
    "--script",
    "--partial",
    "--strangers",
    "--tls",
    "--heartbeat",
    "--strict",
    "--keep",
    "--required",
    "--help",
];

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1).peekable();
    let role = arguments.next_if(|role| !role.starts_with("--"));
    let outcome = match role.as_deref() {
        Some("member") => member::run(arguments),
        Some("stranger") => stranger::run(arguments),
        Some("burn") => burn(),
        Some(other) => Err(format!("{other} is not known\n\n{USAGE}").into()),
        None => run(arguments),
    };

    outcome.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(2)
    })
}

type Outcome = Result<ExitCode, Box<dyn Error + Send + Sync>>;

fn run(arguments: impl Iterator<Item = String>) -> Outcome {
    let options = Options::parse(arguments, KNOWN).map_err(|what| format!("{what}\n\n{USAGE}"))?;
    if options.has("--help") {
        println!("{USAGE}");
        return Ok(ExitCode::SUCCESS);
    }

    let cannot_run = |what: &str| Err(format!("cannot run: {what}").into());
    if !rustix::process::geteuid().is_root() {
        return cannot_run("needs root");
    }
    let operates = options.has("--operator");
    let others = ["--script", "--partial", "--strangers", "--control"];
    if let Some(other) = others.into_iter().find(|other| operates && options.has(other)) {
        return Err(format!("--operator cannot be combined with {other}").into());
    }

    let is_partial = options.has("--partial");
    if is_partial && options.has("--script") {
        return Err("--partial cannot be combined with --script".into());
    }
    if is_partial || options.has("--script") {
        return script::run(
            options.or("--seed", random_seed())?,
            is_partial,
            options.has("--keep"),
        )
        .or_else(|what| cannot_run(&what));
    }

    let control =
        options.has("--control").then(|| options.get::<Control>("--control")).transpose()?;
    let seconds: u64 = options.or("--seconds", 60)?;
    let members: usize = options.or("--members", 3)?;
    if ![3, 5].contains(&members) {
        return Err(format!("--members {members}: 3 or 5").into());
    }
    let seed: u64 = options.or("--seed", random_seed())?;
    let folder = std::env::temp_dir().join(format!("hustings-chaos-{}", std::process::id()));

    if options.has("--strangers") {
        let settings = siege::Settings::read(&options, seconds)?;
        return match ChaosCluster::new(
            folder.clone(),
            (members, 2),
            &[Kind::Guarded],
            Clocks::Real,
            seed,
        ) {
            Ok(cluster) => run_siege(cluster, settings, &folder, options.has("--keep")),
            Err(what) => cannot_run(&what),
        };
    }

    let (kinds, clocks, faults) = match control {
        Some(Control::Work) => {
            (&[Kind::IgnoresGuard][..], Clocks::Bounded, Fault::DEPOSING.to_vec())
        }
        // Work that resigns rotates the leadership, so that the slow clock gets to lead.
        Some(Control::Clocks) => (&[Kind::Resigning][..], Clocks::Broken, vec![Fault::Isolate]),
        None => {
            let all = if operates { Fault::with_operator() } else { Fault::ALL.to_vec() };
            (
                &Kind::CORRECT[..],
                Clocks::Bounded,
                select_faults(&options.or("--only", String::new())?, all)?,
            )
        }
    };
    let hosts = (members, if operates { operator::HOSTS - members } else { 2 });
    let mut cluster = match ChaosCluster::new(folder.clone(), hosts, kinds, clocks, seed) {
        Ok(cluster) => cluster,
        Err(what) => return cannot_run(&what),
    };

    let title = format!("seed {seed}, {members} members, {seconds} s");
    println!("{title}");
    let operator = operates.then(|| Operator::new(&mut cluster, seed));
    let mut nemesis = Nemesis::new(&mut cluster, &faults, seed);
    nemesis.operator = operator;
    nemesis.aim = (clocks == Clocks::Broken).then_some(clocks::SLOW_MEMBER);
    let rounds = nemesis.run(seconds);
    let recording = cluster.finish();
    let rounds = rounds
        .map_err(|error| format!("{error}; what was written lies in {}", folder.display()))?;

    let report =
        Report::new(rounds, &recording, checker::check(&recording.lives), options.has("--strict"));
    println!("\n{title}\n{report}");
    let journals = journal::judge(&folder.join("history"))?;
    println!("hustings check of their journals: {}", journals.overall(false));
    if journal::is_violated(&journals) {
        println!("{journals}");
    }

    let passed = match control {
        Some(_) => report.finds_overlaps(),
        None => report.violations.is_empty() && !journal::is_violated(&journals),
    };
    if control.is_none() {
        report
            .twins
            .iter()
            .chain(&report.violations)
            .for_each(|violation| print_violation(violation, &report, &recording.lives));
    }

    if passed && report.twins.is_empty() && !options.has("--keep") {
        std::fs::remove_dir_all(&folder)?;
    } else {
        println!("what was written lies in {}, seed {seed}", folder.display());
    }
    println!("{}", conclusion(control, passed, report.twins.is_empty()));
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run_siege(
    cluster: ChaosCluster,
    settings: siege::Settings,
    folder: &Path,
    keeps: bool,
) -> Outcome {
    let siege = siege::run(cluster, settings)
        .map_err(|error| format!("{error}; what was written lies in {}", folder.display()))?;
    println!("{siege}");

    let passed = siege.faults.is_empty();
    if passed && !keeps {
        std::fs::remove_dir_all(folder)?;
    } else {
        println!("what was written lies in {}", folder.display());
    }
    println!("{}", if passed { "strangers were in nobody's way" } else { "FAILED" });
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Selects faults by their comma-separated names. An empty list selects all.
fn select_faults(names: &str, all: Vec<Fault>) -> Result<Vec<Fault>, String> {
    if names.is_empty() {
        return Ok(all);
    }
    let named = |name: &str| all.iter().copied().find(|fault| fault.to_string() == name);
    let faults = names
        .split(',')
        .map(|name| named(name).ok_or(format!("--only {name}: there is no such fault")));
    faults.collect()
}

/// A positive control: a deliberate violation that the checker must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Control {
    /// Work that ignores its guard.
    Work,
    /// Clocks beyond what the timing allows.
    Clocks,
}

impl FromStr for Control {
    type Err = ();

    fn from_str(name: &str) -> Result<Control, ()> {
        match name {
            "work" => Ok(Control::Work),
            "clocks" => Ok(Control::Clocks),
            _ => Err(()),
        }
    }
}

fn conclusion(control: Option<Control>, passed: bool, no_twin_violations: bool) -> &'static str {
    match (control, passed) {
        (None, true) if !no_twin_violations => {
            "no rule was broken, but beside twins on copied disks: see above"
        }
        (Some(Control::Work), true) => "control: work that ignores its guard was found",
        (Some(Control::Clocks), true) => "control: what clocks out of bounds do was found",
        (Some(_), false) => "control FAILED: the judge found nothing",
        (None, true) => "no rule was broken",
        (None, false) => "FAILED",
    }
}

/// Derives a seed from the wall clock.
fn random_seed() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::from(since.subsec_nanos()) ^ since.as_secs()
}

/// Prints a violation, the faults that were active, and excerpts of the histories involved.
fn print_violation(violation: &Violation, report: &Report, lives: &[Life]) {
    println!("\n{violation}\n    faults: {}", report.faults_at(violation.at));

    let named = lives.iter().filter(|life| violation.text.split(' ').any(|word| word == life.name));
    for life in named {
        println!(
            "    {} (clock {:?}) stopped: {:?}",
            life.name,
            life.clock,
            stops_near(life, violation.at)
        );
        for entry in excerpt(life, violation.at) {
            println!("    {} | {entry}", life.name);
        }
    }
}

/// Returns the life's suspensions within three seconds of `at`.
fn stops_near(life: &Life, at: u64) -> Vec<checker::Span> {
    let reach = monotonic::nanos(Duration::from_secs(3));
    life.stops
        .iter()
        .filter(|stop| stop.from < at + reach && at < stop.to + reach)
        .copied()
        .collect()
}

/// Returns the history entries around `at`.
fn excerpt(life: &Life, at: u64) -> &[history::Entry] {
    let middle = life.entries.partition_point(|entry| entry.at() < at);
    &life.entries[middle.saturating_sub(6)..(middle + 8).min(life.entries.len())]
}

/// Keeps every core busy until it is killed.
fn burn() -> Outcome {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let cores = std::thread::available_parallelism()?.get();
    for _ in 0..2 * cores {
        std::thread::spawn(|| {
            loop {
                std::hint::spin_loop()
            }
        });
    }

    loop {
        std::thread::park();
    }
}
