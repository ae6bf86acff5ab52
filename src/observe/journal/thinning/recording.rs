//! Writes the journal lines of one member in virtual time. A real member would take too long to
//! produce a month of them; `crates/trace/tests/trace/thinned.rs` has shorter runs of real ones.
//!
//! This is a fixture for the tests of thinning, which replaces repetitive lines with *markers*.

use std::fmt::Write;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use super::SECOND;

pub(crate) const MINUTE: u64 = 60;
pub(crate) const HOUR: u64 = 60 * MINUTE;

/// Writes the lines of five seconds of a *loop*, which is a fault that keeps recurring.
pub(crate) type Round = fn(&mut Recording);

/// The rounds of recurring faults, by name.
pub(crate) const LOOPS: [(&str, Round); 6] = [
    ("work that fails on each leader", |member| {
        member.fail("no database");
        member.election();
    }),
    ("errors with a request id", |member| member.fail(&format!("request {} failed", member.now))),
    ("a standby command", |member| {
        member.report(r#""command":"started""#);
        member.report(r#""command":"exited","failure":"exit","text":"exit status 1""#);
    }),
    ("a failing job", |member| member.attempt("failed")),
    ("no quorum", Recording::repeated),
    ("restarts", Recording::restart),
];

pub(crate) struct Recording {
    pub(crate) text: String,
    /// The monotonic clock, and the wall clock's lead over it, in seconds.
    pub(crate) now: u64,
    pub(crate) offset: u64,
    pub(crate) group: &'static str,
    pub(crate) term: u64,
    pub(crate) vote: &'static str,
    pub(crate) sequence: u64,
    incarnation: u64,
    /// Makes the lines about as hard to compress as real ones.
    random: Xoshiro256PlusPlus,
}

impl Recording {
    pub(crate) fn new() -> Recording {
        Recording {
            text: String::new(),
            now: 1000,
            offset: 1_800_000_000,
            group: "main",
            term: 1,
            vote: "a",
            sequence: 0,
            incarnation: 1,
            random: Xoshiro256PlusPlus::seed_from_u64(1),
        }
    }

    /// Returns the lines that `write` adds.
    pub(crate) fn capture(&mut self, write: impl FnOnce(&mut Recording)) -> String {
        let start = self.text.len();
        write(self);
        self.text[start..].to_owned()
    }

    /// Writes a sign of life and a `round` every five seconds.
    pub(crate) fn repeat(&mut self, seconds: u64, round: Round) {
        for _ in 0..seconds / 5 {
            self.now += 5;
            self.sign(0);
            round(self);
        }
    }

    /// Runs a job every five minutes.
    pub(crate) fn idle(&mut self, seconds: u64) {
        self.repeat(seconds, |member| {
            if member.now % (5 * MINUTE) == 0 {
                member.attempt("succeeded");
            }
        });
    }

    /// Writes a leader's *sign of life*: its periodic liveness report.
    pub(crate) fn sign(&mut self, stall_ms: u64) {
        let [b, c, ago] = [0; 3].map(|_| self.random.random_range(100..2000));
        let peers = format!(r#""peers":"b={b} c={c}","ago_ms":[{},{ago},null]"#, self.now);
        self.report(&format!(
            r#""alive":"leader","timeout_ms":2635,"stall_ms":{stall_ms},{peers}"#
        ));
    }

    pub(crate) fn fail(&mut self, text: &str) {
        self.report(&format!(r#""work":"failed","work_term":1,"ran_ms":4,"text":"{text}""#));
    }

    /// Writes the loss of two due times.
    pub(crate) fn lose(&mut self, job: &str) {
        let dues = format!(r#""first":"{}","due":"{}","count":2"#, self.now - 1, self.now);
        self.report(&format!(r#""job_lost":"{job}",{dues},"reason":"overrun","uncertain":false"#));
    }

    /// Writes one attempt of a job: two commits of the replicated job table, the second with the
    /// outcome. Each is a summary line that stands for 12 omitted events.
    pub(crate) fn attempt(&mut self, outcome: &str) {
        for attempt in
            [String::new(), format!(r#","job":"report","attempt":1,"outcome":"{outcome}""#)]
        {
            let first = self.sequence + 1;
            self.sequence += 12;
            let Recording { term, sequence, now, .. } = *self;
            self.run(&format!(
                r#""jobs_term":{term},"omitted":[{first},{sequence}],"committed":{now}{attempt}"#
            ));
        }
    }

    pub(crate) fn election(&mut self) {
        self.term += 1;
        self.event(r#""term_advanced""#);
        for _ in 0..30 {
            let id: u32 = self.random.random();
            self.event(&format!(r#""request_sent","id":{id},"to":"b","kind":"request_vote""#));
        }
    }

    pub(crate) fn restart(&mut self) {
        self.incarnation += 1;
        self.sequence = 0;
        self.event(r#""started""#);
        self.sign(0);
    }

    /// Writes a member's report, which the journal stores as a `run` line with extra JSON `fields`.
    pub(crate) fn report(&mut self, fields: &str) {
        self.run(&format!(r#"{fields},"term":{}"#, self.term));
    }

    pub(crate) fn event(&mut self, kind: &str) {
        self.sequence += 1;
        let (at, wall) = self.clocks();
        let who = self.who();
        let Recording { sequence, term, vote, .. } = *self;
        let _ = writeln!(
            self.text,
            r#"{{"v":2,"event":{{"at":{at},"sequence":{sequence},"who":{who},"term":{term},"role":"leader","leader":"a","voted_for":"{vote}","kind":{{"event":{kind}}}}},"wall_unix_ns":{wall}}}"#
        );
    }

    /// Writes the line that stands for 20 repeated events, as of failed campaigns.
    fn repeated(&mut self) {
        self.sequence += 20;
        let (at, wall) = self.clocks();
        let who = self.who();
        let _ = writeln!(
            self.text,
            r#"{{"v":2,"repeated":{{"who":{who},"until":{at},"events":20}},"wall_unix_ns":{wall}}}"#
        );
    }

    /// Writes a `run` line, the header that identifies the process, with extra `fields`.
    fn run(&mut self, fields: &str) {
        let (at, wall) = self.clocks();
        let (names, start) = (self.names(), self.incarnation);
        let _ = writeln!(
            self.text,
            r#"{{"v":2,"run":{{"library":"0.1.1","protocol":1,{names},"wall_unix_ns":{wall},"at":{at},"start":"{start:016x}"}},{fields}}}"#
        );
    }

    fn who(&self) -> String {
        let (names, start) = (self.names(), self.incarnation);
        format!(
            r#"{{"version":1,{names},"start_id":{start},"timing":989221690,"priority":100,"amnesiac":false}}"#
        )
    }

    fn names(&self) -> String {
        let Recording { group, incarnation, .. } = self;
        format!(
            r#""cluster":"planner","cluster_hash":16483353098836635785,"group":"{group}","node":"a","disk":"909a061e6e249a70fb67048bcac1a2d0","incarnation":{incarnation}"#
        )
    }

    /// Returns the monotonic and the wall-clock time, in nanoseconds.
    fn clocks(&mut self) -> (u64, u64) {
        let at = self.now * SECOND + self.random.random_range(0..10_000_000_u64);
        (at, at + self.offset * SECOND + 123_456_789)
    }
}

pub(crate) fn markers(text: &str) -> Vec<Value> {
    let lines = text.lines().filter(|line| line.contains(r#""thinned""#));
    lines.map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Adds up a field of all markers.
pub(crate) fn total(text: &str, field: &str) -> usize {
    markers(text).iter().map(|marker| marker[field].as_u64().expect("a number") as usize).sum()
}

/// The number of lines before thinning. A marker's `lines` is the number that it replaced.
pub(crate) fn original_lines(text: &str) -> usize {
    text.lines().count() - markers(text).len() + total(text, "lines")
}
