//! Counts the instructions of the core's most frequent operations. Unlike times, the counts do not
//! depend on the machine's load.
//!
//! `cargo run --profile bench -p hustings-bare --bin instructions` counts them with `valgrind`, and
//! names those that differ from `instructions.txt` by over 5 %. With `HUSTINGS_REWRITE=1` it
//! writes that file.

use std::fmt::Write as _;
use std::hint::black_box;
use std::io::{self, ErrorKind, Write as _};
use std::process::Command;
use std::time::Duration;

use hustings::event::CallId;
use hustings::node::{Input, Output};
use hustings::types::TraceContext;
use hustings_bare::Cluster;

type Failure = Box<dyn std::error::Error>;
/// Repeats one operation the given number of times.
type Repeat = fn(u64);

const COUNTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/instructions.txt");
const CASES: [(&str, Repeat); 7] = [
    ("a tick of a leader, nothing due", tick),
    ("a heartbeat at a follower", heartbeat),
    ("an acknowledgement at the leader", acknowledgement),
    ("what a driver asks a leader after each step", views),
    ("a round of heartbeats, 3 members", round),
    ("a round at a changed pace, 3 members", paced_round),
    ("an election, 3 members", election),
];
const TIMES: u64 = 500;
const TOLERANCE: f64 = 0.05;
/// The tolerance in instructions for small counts: inlining varies slightly with the source path.
const TOLERANCE_MIN: f64 = 50.0;

fn main() -> Result<(), Failure> {
    // Under valgrind, this program runs itself with the arguments `CASE TIMES`.
    let mut arguments = std::env::args().skip(1);
    if let (Some(case), Some(times)) = (arguments.next(), arguments.next()) {
        let (_, repeat) = CASES.get(case.parse::<usize>()?).ok_or("there is no such thing")?;
        repeat(times.parse()?);
        return Ok(());
    }

    let mut out = io::stdout().lock();
    let mut counts = format!("{}\n", compiler()?);
    for (case, (name, _)) in CASES.iter().enumerate() {
        // The difference between two runs cancels the cost of the set-up.
        let [once, twice] = [count(case, TIMES)?, count(case, 2 * TIMES)?];
        writeln!(counts, "{:7}  {name}", (twice - once) / TIMES)?;
    }
    write!(out, "{counts}")?;

    if std::env::var_os("HUSTINGS_REWRITE").is_some() {
        std::fs::write(COUNTS, counts)?;
        return Ok(());
    }

    let before = std::fs::read_to_string(COUNTS)?;
    if before.lines().next() != counts.lines().next() {
        let recorded = before.lines().next().unwrap_or_default();
        writeln!(
            out,
            "instructions.txt is for {recorded}: use that compiler, or set HUSTINGS_REWRITE=1"
        )?;
        return Ok(());
    }

    let changed = changed(&before, &counts)?;
    if !changed.is_empty() {
        writeln!(
            out,
            "{changed}If that is intended, write the new counts with HUSTINGS_REWRITE=1."
        )?;
    }
    Ok(())
}

fn tick(times: u64) {
    let mut cluster = Cluster::with_leader(3);
    let mut out = Output::default();
    let (now, node) = cluster.idle_leader();
    for _ in 0..times {
        node.step(black_box(now), Input::Tick, &mut out);
        out.clear();
    }
}

fn heartbeat(times: u64) {
    let mut cluster = Cluster::with_leader(3);
    let mut out = Output::default();
    let (now, request, node) = cluster.heartbeat();
    for call in 0..times {
        let call = CallId(call);
        let request = request.clone();
        let input = Input::Request { call, request, context: TraceContext::NONE, peer: None };
        node.step(black_box(now), input, &mut out);
        out.clear();
    }
}

fn acknowledgement(times: u64) {
    let mut cluster = Cluster::with_leader(3);
    let mut out = Output::default();
    let (now, reply, node) = cluster.acknowledgement();
    for _ in 0..times {
        node.step(black_box(now), Input::Reply(reply.clone()), &mut out);
        out.clear();
    }
}

fn views(times: u64) {
    let mut cluster = Cluster::with_leader(3);
    let (_, node) = cluster.idle_leader();
    for _ in 0..times {
        let node = black_box(&*node);
        black_box((node.deadline(), node.quorum_contact(), node.lease(), node.timing().margin()));
    }
}

fn round(times: u64) {
    let mut cluster = Cluster::with_leader(3);
    (0..times).for_each(|_| cluster.heartbeat_round());
}

fn paced_round(times: u64) {
    let mut cluster = Cluster::with_leader(3);
    cluster.change_pace(Duration::from_millis(15));
    (0..times).for_each(|_| cluster.heartbeat_round());
}

fn election(times: u64) {
    let mut cluster = Cluster::with_leader(3);
    (0..times).for_each(|_| cluster.replace_leader());
}

/// Returns the instruction count of a process that repeats `CASES[case]`.
fn count(case: usize, times: u64) -> Result<u64, Failure> {
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"]);
    valgrind.arg(std::env::current_exe()?).args([case.to_string(), times.to_string()]);
    let output = match valgrind.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err("valgrind is not on PATH: install it".into());
        }
        output => output?,
    };

    let stderr = String::from_utf8_lossy(&output.stderr);
    let count = stderr.lines().find_map(|line| line.split_once(" refs:")).map(|(_, count)| count);
    let digits = count.map(|count| count.chars().filter(char::is_ascii_digit).collect::<String>());
    match digits {
        Some(digits) if output.status.success() => Ok(digits.parse()?),
        _ => Err(format!("valgrind does not count: {stderr}").into()),
    }
}

/// Returns the compiler's version and the architecture, on which the counts depend.
fn compiler() -> Result<String, Failure> {
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let version = Command::new(compiler).arg("--version").output()?.stdout;
    Ok(format!("{} for {}", String::from_utf8(version)?.trim(), std::env::consts::ARCH))
}

/// Returns a line for each count that has changed by more than the tolerance.
fn changed(before: &str, after: &str) -> Result<String, Failure> {
    let mut changed = String::new();
    for (before, after) in before.lines().zip(after.lines()).skip(1) {
        let [old, new] = [before, after].map(|line| line.trim().split_once(' '));
        let ((old, _), (new, name)) = old.zip(new).ok_or("a line has no count")?;
        let difference = new.parse::<f64>()? - old.parse::<f64>()?;
        let old = old.parse::<f64>()?;
        if difference.abs() > (old * TOLERANCE).max(TOLERANCE_MIN) {
            writeln!(changed, "{}: {new} instructions instead of {old}", name.trim())?;
        }
    }
    Ok(changed)
}
