//! Measures the throughput and peak memory of reading, checking, explaining and rendering journals.
//!
//! `cargo bench -p hustings-benches --bench trace`
//!
//! Each stage runs in its own process and is measured in CPU time, to exclude other load. Linux
//! only.

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use hustings::trace::explain::{Histories, Wanted, explain};
use hustings::trace::render::{Part, Timeline};
use hustings::trace::{Checker, Reader, Record};

#[path = "../../../tests/support/samples.rs"]
#[allow(dead_code, reason = "shared with the tests")]
mod samples;

/// The environment variable that tells a child process which stage to run.
const STAGE: &str = "HUSTINGS_STAGE";

fn main() {
    let temp_path = |name| Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let files: Vec<PathBuf> = samples::JOURNALS.iter().map(temp_path).collect();
    if let Ok(stage) = std::env::var(STAGE) {
        return measure(&stage, &files);
    }

    // `cargo test --benches` only checks that the benchmark runs.
    let quick = !std::env::args().any(|arg| arg == "--bench");
    let lengths: &[u64] = if quick { &[2] } else { &[500, 2000] };
    for copies in lengths {
        for (name, file) in samples::JOURNALS.iter().zip(&files) {
            write_journal(&samples::plain(name), *copies, file);
        }
        for stage in ["read", "check", "explain", "render"] {
            let program = std::env::current_exe().expect("this program");
            let status = Command::new(program).env(STAGE, stage).status().expect("it starts");
            assert!(status.success(), "{stage} failed");
        }
    }
    files.iter().for_each(|file| fs::remove_file(file).expect("it was written"));
}

fn measure(stage: &str, files: &[PathBuf]) {
    let mut events = 0_u64;
    let mut for_each_record = |consume: &mut dyn FnMut(Record)| {
        let mut reader = Reader::new();
        for file in files {
            reader.read_file(file, &mut |read| {
                events += 1;
                consume(read.expect("a record"));
            });
        }
    };

    match stage {
        "read" => for_each_record(&mut |record| drop(record)),
        "check" => {
            let mut checker = Checker::new();
            for_each_record(&mut |record| checker.add(&record));
            assert!(checker.finish()[0].leaderships > 0);
        }
        "explain" => {
            let mut histories = Histories::default();
            for_each_record(&mut |record| histories.add(record));
            explain(&histories.finish()[0], Wanted::Newest).expect("an incident");
        }
        _ => {
            let mut timeline = Timeline::new(Part::All);
            for_each_record(&mut |record| timeline.add(record));
            assert!(timeline.finish().expect("elections").html().len() > 1000);
        }
    }

    let seconds = cpu_seconds();
    let rate = events as f64 / cpu_seconds() / 1e6;
    println!(
        "{stage}: {events} events in {seconds:.2} s, {rate:.2} million a second, {} MB at most",
        peak_memory_mb()
    );
}

/// Returns the CPU time of this process so far.
fn cpu_seconds() -> f64 {
    let text = fs::read_to_string("/proc/self/schedstat").expect("Linux");
    let nanos = text.split(' ').next().and_then(|nanos| nanos.parse::<f64>().ok());
    nanos.expect("a number") / 1e9
}

fn peak_memory_mb() -> u64 {
    let text = fs::read_to_string("/proc/self/status").expect("Linux");
    let peak = text.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes = peak.and_then(|peak| peak.trim().trim_end_matches(" kB").parse::<u64>().ok());
    kilobytes.expect("a number") / 1024
}

/// Builds a long journal by repeating a sample, with later terms and times in each copy.
fn write_journal(journal: &str, copies: u64, file: &Path) {
    // The cluster hash is 0 only at a member's first start, so later copies need the real one.
    let hash = journal.split("\"cluster_hash\":").find(|rest| !rest.starts_with(['0', '{']));
    let hash = hash.and_then(|rest| rest.split(',').next()).expect("a founded cluster");
    let later = journal.replace("\"cluster_hash\":0,", &format!("\"cluster_hash\":{hash},"));
    let lines: Vec<Line<'_>> = journal.lines().map(Line::of).collect();
    let later: Vec<Line<'_>> = later.lines().map(Line::of).collect();

    let mut out = BufWriter::new(File::create(file).expect("a file"));
    for copy in 0..copies {
        let lines = if copy == 0 { &lines } else { &later };
        lines.iter().for_each(|line| line.write(copy, &mut out));
    }
    out.flush().expect("room");
}

/// A journal line, split at the numbers that increase from copy to copy.
struct Line<'a> {
    /// For each number: the text before it, its value, and its increment.
    numbers: Vec<(&'a str, u64, u64)>,
    rest: &'a str,
}

impl Line<'_> {
    fn of(line: &str) -> Line<'_> {
        let mut numbers = Vec::new();
        let mut done = 0;
        for (at, colon) in line.match_indices("\":") {
            let start = at + colon.len();
            let key = line[..at].rsplit('"').next().unwrap_or_default();
            let digits = line[start..].bytes().take_while(u8::is_ascii_digit).count();
            if let (Ok(number), Some(increment)) =
                (line[start..start + digits].parse(), increment(key))
            {
                numbers.push((&line[done..start], number, increment));
                done = start + digits;
            }
        }
        Line { numbers, rest: &line[done..] }
    }

    fn write(&self, copy: u64, out: &mut impl Write) {
        for (before, number, increment) in &self.numbers {
            write!(out, "{before}{}", number + copy * increment).expect("room");
        }
        writeln!(out, "{}", self.rest).expect("room");
    }
}

/// Returns a field's increment per copy. It exceeds the field's range in the samples.
fn increment(key: &str) -> Option<u64> {
    Some(match key {
        "term" | "asked_term" | "reply_term" | "leader_term" | "resigned_term" | "work_term"
        | "from" => 4,
        "sequence" | "call" | "write" | "index" => 1000,
        "incarnation" => 10,
        "at" | "since" | "last_contact" | "leaderless_since" | "wall_unix_ns" => 60_000_000_000,
        _ => return None,
    })
}
