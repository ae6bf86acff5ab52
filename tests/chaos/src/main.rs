//! Real processes in network namespaces, under faults, checked by what their work wrote down. What the
//! members themselves tell, in their journals, is judged apart, as `hustings check` does it.
//!
//! ```text
//! cargo run --release -p hustings-chaos -- --seconds 60                     # exit code 1 if a rule was broken
//! cargo run --release -p hustings-chaos -- --seconds 15 --control work      # work that ignores its guard must be found
//! cargo run --release -p hustings-chaos -- --seconds 15 --control clocks    # so must clocks beyond the timing's bound
//! cargo run --release -p hustings-chaos -- --seconds 600 --operator         # between the faults an operator changes the cluster
//! cargo run --release -p hustings-chaos -- --script                         # addresses that change, and a name server that lies
//! cargo run -p hustings-chaos -- --strangers --seconds 60                   # every kind of stranger at once, and no other fault
//! cargo run -p hustings-chaos -- --incidents                                # does `hustings why` tell the truth about each incident?
//! ```
//!
//! It needs Linux, root, and the programs `ip` and `cc`; without them it fails, and says why.
//! The seed decides which faults are made, and when;
//! the processes run as they like.
//!
//! Whether the checker sees what members do wrong is tried by hand, with members that forget a rule:
//! with the wrong lines of a fault (`tests/mutants/faults`) in the place of the right ones.
//!
//! | fault | found as |
//! |---|---|
//! | `NoQuarantine` | E1, F1 |
//! | `PromiseDroppedOnHigherTerm` | E1, F1 |
//! | `ExpiredWorkGoesOn,WorkNeverExpires,LossNotTold` | E1, F1 |
//! | `StrangerAdmitted,ForeignRecordAccepted` | no leader |
//! | `WorkEndNotTold` | no leader |
//!
//! What takes a crash of the machine, or one thread that stands still beside others, is not found
//! here but by the simulator: `VolatileVote`, `LeaseEndOverstated`.

#[path = "../../support/authority.rs"]
#[allow(dead_code, reason = "what only the tests of TLS need")]
mod authority;
mod checker;
mod clocks;
mod cluster;
mod disk;
mod frame;
mod history;
mod incidents;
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

use checker::{StartId, Violation};
use clocks::Clocks;
use cluster::Cluster;
use nemesis::{Fault, Nemesis};
use operator::Operator;
use options::Options;
use report::Report;
use work::Kind;

const USAGE: &str = "\
usage: hustings-chaos [--seconds 60] [--seed N] [--members 3|5] [--only FAULT,..] [--control WHAT] [--script]
                      [--operator] [--strangers [--tls] [--heartbeat 200]] [--strict] [--keep] [--required]
       hustings-chaos --incidents [NAME,..] [--into DIR] [--jobs 10]
       hustings-chaos --incidents-score DIR [--incidents NAME,..]

  --only      faults and operator actions by their names in the table
  --operator  between the faults an operator changes members, disks, groups and certificates
  --control   `work` that ignores its guard, or `clocks` far out of bounds: the exit code is 0 only if the judge finds it
  --script    addresses that change, names that vanish and lie, packets that are swallowed: in a fixed order, without other faults
  --strangers no faults but every kind of stranger, all at once: the leader stays, and members get in
  --tls       members have certificates, and strangers have none
  --heartbeat milliseconds; strangers and members share this machine, which may be too busy for the default of 50
  --strict    counts what happens beside a twin on a copied disk, too
  --keep      keeps the folder with the diaries; it is kept as well when a rule was broken
  --required  the default: where it cannot run, that is a failure

  --incidents        stages each kind of incident, or those with these names or parts of names, and scores `why` and `check`
  --into             keeps the recordings in DIR/NAME; otherwise they are kept only if the run fails
  --jobs             how many incidents run at once
  --incidents-score  only scores the recordings in DIR, which needs no root";
const KNOWN: &[&str] = &[
    "--seconds",
    "--seed",
    "--members",
    "--only",
    "--operator",
    "--control",
    "--script",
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
        Some("incident") => incidents::stage_one(arguments),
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
    let arguments: Vec<String> = arguments.collect();
    if arguments.iter().any(|it| it.starts_with("--incidents")) {
        let options = Options::parse(arguments, incidents::KNOWN);
        return incidents::run(&options.map_err(|what| format!("{what}\n\n{USAGE}"))?);
    }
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
    let others = ["--script", "--strangers", "--control"];
    if let Some(other) = others.into_iter().find(|other| operates && options.has(other)) {
        return Err(format!("--operator cannot be combined with {other}").into());
    }
    if options.has("--script") {
        return script::run(options.or("--seed", chance())?, options.has("--keep"))
            .or_else(|what| cannot_run(&what));
    }
    let control =
        options.has("--control").then(|| options.get::<Control>("--control")).transpose()?;
    let seconds: u64 = options.or("--seconds", 60)?;
    let members: usize = options.or("--members", 3)?;
    if ![3, 5].contains(&members) {
        return Err(format!("--members {members}: 3 or 5").into());
    }
    let seed: u64 = options.or("--seed", chance())?;
    let folder = std::env::temp_dir().join(format!("hustings-chaos-{}", std::process::id()));
    if options.has("--strangers") {
        let means = siege::Means::read(&options, seconds)?;
        return match Cluster::new(folder.clone(), (members, 2), &[Kind::Asks], Clocks::Real, seed) {
            Ok(cluster) => besiege(cluster, means, &folder, options.has("--keep")),
            Err(what) => cannot_run(&what),
        };
    }
    let (kinds, clocks, faults) = match control {
        Some(Control::Work) => (&[Kind::Deaf][..], Clocks::Bounded, Fault::DEPOSING.to_vec()),
        // Leadership that goes round comes to the one whose clock is slow.
        Some(Control::Clocks) => (&[Kind::Fair][..], Clocks::Broken, vec![Fault::Isolate]),
        None => {
            let all = if operates { Fault::with_operator() } else { Fault::ALL.to_vec() };
            (&Kind::SOUND[..], Clocks::Bounded, chosen(&options.or("--only", String::new())?, all)?)
        }
    };
    let hosts = (members, if operates { operator::HOSTS - members } else { 2 });
    let mut cluster = match Cluster::new(folder.clone(), hosts, kinds, clocks, seed) {
        Ok(cluster) => cluster,
        Err(what) => return cannot_run(&what),
    };
    let title = format!("seed {seed}, {members} members, {seconds} s");
    println!("{title}");
    let operator = operates.then(|| Operator::new(&mut cluster, seed));
    let mut nemesis = Nemesis::new(&mut cluster, &faults, seed);
    nemesis.operator = operator;
    nemesis.aim = (clocks == Clocks::Broken).then_some(clocks::LAGGARD);
    let rounds = nemesis.run(seconds);
    let remains = cluster.finish();
    let rounds = rounds
        .map_err(|error| format!("{error}; what was written lies in {}", folder.display()))?;
    let report =
        Report::new(rounds, &remains, checker::check(&remains.lives), options.has("--strict"));
    println!("\n{title}\n{report}");
    let journals = journal::judge(&folder.join("history"))?;
    println!("hustings check of their journals: {}", journals.overall(false));
    if journal::is_violated(&journals) {
        println!("{journals}");
    }
    let fine = match control {
        Some(_) => report.finds_overlaps(),
        None => report.violations.is_empty() && !journal::is_violated(&journals),
    };
    if control.is_none() {
        report
            .twins
            .iter()
            .chain(&report.violations)
            .for_each(|violation| tell(violation, &report, &remains.lives));
    }
    if fine && report.twins.is_empty() && !options.has("--keep") {
        std::fs::remove_dir_all(&folder)?;
    } else {
        println!("what was written lies in {}, seed {seed}", folder.display());
    }
    println!("{}", conclusion(control, fine, report.twins.is_empty()));
    Ok(if fine { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn besiege(cluster: Cluster, means: siege::Means, folder: &Path, keeps: bool) -> Outcome {
    let siege = siege::run(cluster, means)
        .map_err(|error| format!("{error}; what was written lies in {}", folder.display()))?;
    println!("{siege}");
    let fine = siege.faults.is_empty();
    if fine && !keeps {
        std::fs::remove_dir_all(folder)?;
    } else {
        println!("what was written lies in {}", folder.display());
    }
    println!("{}", if fine { "strangers were in nobody's way" } else { "FAILED" });
    Ok(if fine { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Faults by their names, separated by commas; all of them if none is named.
fn chosen(names: &str, all: Vec<Fault>) -> Result<Vec<Fault>, String> {
    if names.is_empty() {
        return Ok(all);
    }
    let named = |name: &str| all.iter().copied().find(|fault| fault.to_string() == name);
    let faults = names
        .split(',')
        .map(|name| named(name).ok_or(format!("--only {name}: there is no such fault")));
    faults.collect()
}

/// What the checker must find, or it is blind.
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

fn conclusion(control: Option<Control>, fine: bool, untwinned: bool) -> &'static str {
    match (control, fine) {
        (None, true) if !untwinned => {
            "no rule was broken, but beside twins on copied disks: see above"
        }
        (Some(Control::Work), true) => "control: work that ignores its guard was found",
        (Some(Control::Clocks), true) => "control: what clocks out of bounds do was found",
        (Some(_), false) => "control FAILED: the judge found nothing",
        (None, true) => "no rule was broken",
        (None, false) => "FAILED",
    }
}

/// A seed that nobody chose.
fn chance() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::from(since.subsec_nanos()) ^ since.as_secs()
}

/// A violation, the faults at that moment, and what the lives wrote around it.
fn tell(violation: &Violation, report: &Report, lives: &[StartId]) {
    println!("\n{violation}\n    faults: {}", report.faults_at(violation.at));
    let named =
        lives.iter().filter(|start_id| violation.text.split(' ').any(|word| word == start_id.name));
    for start_id in named {
        println!(
            "    {} (clock {:?}) stopped: {:?}",
            start_id.name,
            start_id.clock,
            near(start_id, violation.at)
        );
        for entry in excerpt(start_id, violation.at) {
            println!("    {} | {entry}", start_id.name);
        }
    }
}

fn near(start_id: &StartId, at: u64) -> Vec<checker::Span> {
    let reach = monotonic::nanos(Duration::from_secs(3));
    start_id
        .stops
        .iter()
        .filter(|stop| stop.from < at + reach && at < stop.to + reach)
        .copied()
        .collect()
}

/// The lines around that moment.
fn excerpt(start_id: &StartId, at: u64) -> &[history::Entry] {
    let middle = start_id.entries.partition_point(|entry| entry.at() < at);
    &start_id.entries[middle.saturating_sub(6)..(middle + 8).min(start_id.entries.len())]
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
