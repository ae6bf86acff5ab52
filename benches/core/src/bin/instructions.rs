//! How many instructions the core takes for what it does all the time. Times depend on the machine and
//! on its neighbours; these do not.
//!
//! `cargo run --profile bench -p hustings-bare --bin instructions` counts them with `valgrind`, and
//! fails if one differs from `instructions.txt` by more than 5 %. With `HUSTINGS_REWRITE=1` it
//! writes that file.

use std::fmt::Write as _;
use std::hint::black_box;
use std::io::{self, ErrorKind, Write as _};
use std::process::{Command, ExitCode};
use std::time::Duration;

use hustings::event::CallId;
use hustings::node::{Input, Output};
use hustings::types::TraceContext;
use hustings_bare::Cluster;

type Failure = Box<dyn std::error::Error>;
/// Does one thing so many times.
type Repeat = fn(u64);

const COUNTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/instructions.txt");
const REPEATED: [(&str, Repeat); 7] = [
    ("a tick of a leader, nothing due", tick),
    ("a heartbeat at a follower", heartbeat),
    ("an acknowledgement at the leader", acknowledgement),
    ("what a driver asks a leader after each step", views),
    ("a round of heartbeats, 3 members", round),
    ("a round at a changed pace, 3 members", paced_round),
    ("an election, 3 members", election),
];
const TIMES: u64 = 500;
const TOLERATED: f64 = 0.05;
/// And so many in any case: the compiler inlines a little differently where the sources lie elsewhere.
const TOLERATED_MIN: f64 = 50.0;

fn main() -> Result<ExitCode, Failure> {
    let mut arguments = std::env::args().skip(1);
    if let (Some(which), Some(times)) = (arguments.next(), arguments.next()) {
        let (_, repeat) = REPEATED.get(which.parse::<usize>()?).ok_or("there is no such thing")?;
        repeat(times.parse()?);
        return Ok(ExitCode::SUCCESS);
    }
    let mut out = io::stdout().lock();
    let mut counts = format!("{}\n", compiler()?);
    for (at, (name, _)) in REPEATED.iter().enumerate() {
        let [once, twice] = [count(at, TIMES)?, count(at, 2 * TIMES)?];
        writeln!(counts, "{:7}  {name}", (twice - once) / TIMES)?;
    }
    write!(out, "{counts}")?;
    if std::env::var_os("HUSTINGS_REWRITE").is_some() {
        std::fs::write(COUNTS, counts)?;
        return Ok(ExitCode::SUCCESS);
    }
    let before = std::fs::read_to_string(COUNTS)?;
    if before.lines().next() != counts.lines().next() {
        let recorded = before.lines().next().unwrap_or_default();
        writeln!(
            out,
            "instructions.txt is for {recorded}: use that compiler, or set HUSTINGS_REWRITE=1"
        )?;
        return Ok(ExitCode::FAILURE);
    }
    let changed = changed(&before, &counts)?;
    if changed.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    writeln!(out, "{changed}If that is intended, write the new counts with HUSTINGS_REWRITE=1.")?;
    Ok(ExitCode::FAILURE)
}

fn tick(times: u64) {
    let (mut cluster, mut out) = (Cluster::led(3), Output::default());
    let (now, node) = cluster.idle_leader();
    for _ in 0..times {
        node.step(black_box(now), Input::Tick, &mut out);
        out.clear();
    }
}

fn heartbeat(times: u64) {
    let (mut cluster, mut out) = (Cluster::led(3), Output::default());
    let (now, request, node) = cluster.heartbeat();
    for call in 0..times {
        let (call, request) = (CallId(call), request.clone());
        let input = Input::Request { call, request, context: TraceContext::NONE, peer: None };
        node.step(black_box(now), input, &mut out);
        out.clear();
    }
}

fn acknowledgement(times: u64) {
    let (mut cluster, mut out) = (Cluster::led(3), Output::default());
    let (now, reply, node) = cluster.acknowledgement();
    for _ in 0..times {
        node.step(black_box(now), Input::Reply(reply.clone()), &mut out);
        out.clear();
    }
}

fn views(times: u64) {
    let mut cluster = Cluster::led(3);
    let (_, node) = cluster.idle_leader();
    for _ in 0..times {
        let node = black_box(&*node);
        black_box((node.deadline(), node.quorum_contact(), node.lease(), node.timing().margin()));
    }
}

fn round(times: u64) {
    let mut cluster = Cluster::led(3);
    (0..times).for_each(|_| cluster.heartbeat_round());
}

fn paced_round(times: u64) {
    let mut cluster = Cluster::led(3);
    cluster.change_pace(Duration::from_millis(15));
    (0..times).for_each(|_| cluster.heartbeat_round());
}

fn election(times: u64) {
    let mut cluster = Cluster::led(3);
    (0..times).for_each(|_| cluster.replace_leader());
}

/// The instructions of this program when it repeats that.
fn count(which: usize, times: u64) -> Result<u64, Failure> {
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"]);
    valgrind.arg(std::env::current_exe()?).args([which.to_string(), times.to_string()]);
    let output = match valgrind.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err("valgrind is not on PATH: install it".into());
        }
        output => output?,
    };
    let said = String::from_utf8_lossy(&output.stderr);
    let count = said.lines().find_map(|line| line.split_once(" refs:")).map(|(_, count)| count);
    let digits = count.map(|count| count.chars().filter(char::is_ascii_digit).collect::<String>());
    match digits.filter(|_| output.status.success()) {
        Some(digits) => Ok(digits.parse()?),
        None => Err(format!("valgrind does not count: {said}").into()),
    }
}

/// What the counts depend on besides the code.
fn compiler() -> Result<String, Failure> {
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let version = Command::new(compiler).arg("--version").output()?.stdout;
    Ok(format!("{} for {}", String::from_utf8(version)?.trim(), std::env::consts::ARCH))
}

/// A line for each count that is not what it was.
fn changed(before: &str, after: &str) -> Result<String, Failure> {
    let mut changed = String::new();
    for (before, after) in before.lines().zip(after.lines()).skip(1) {
        let [old, new] = [before, after].map(|line| line.trim().split_once(' '));
        let ((old, _), (new, name)) = old.zip(new).ok_or("a line has no count")?;
        let (more, old) = (new.parse::<f64>()? - old.parse::<f64>()?, old.parse::<f64>()?);
        if more.abs() > (old * TOLERATED).max(TOLERATED_MIN) {
            writeln!(changed, "{}: {new} instructions instead of {old}", name.trim())?;
        }
    }
    Ok(changed)
}
