//! Scripted, deterministic scenarios (*stories*) for a [`Cluster`](super::Cluster), which serve as
//! golden tests.
//!
//! ```text
//! # 7. A node that was isolated returns. Nobody campaigns against a living leader.
//! nodes a b c
//! start a b c
//! run until exclusive a
//! mark
//! cut c
//! run 15s
//! heal
//! run 1s
//! expect elections = 0 since mark
//! ```
//!
//! A script has one command per line, and `#` begins a comment. [`Story::parse`] lists the
//! commands. [`Story::tell`] runs a script, and inserts the nodes' events below each command, as
//! lines that begin with `|` (see [`crate::event::notation`]). Compare that text with the stored
//! file to detect changes. All safety rules are checked after every step.

pub(crate) mod command;
mod diff;
pub(crate) mod engine;
mod expect;
mod healing;
pub(crate) mod keys;
mod parse;
mod premises;
pub(crate) mod print;
pub(crate) mod require;
mod runner;

pub use self::parse::ParseError;

use self::command::{Command, Setting};
use super::Violation;
use crate::observe::observer::{Observer, Propagator};
use crate::raft::types::NodeId;

/// The prefix of output lines.
const OUTPUT: char = '|';

/// Returns a script's lines without what editors add: a byte order mark, CRLF and trailing blanks.
fn lines_of(text: &str) -> impl Iterator<Item = &str> {
    text.trim_start_matches('\u{feff}').lines().map(str::trim_end)
}

/// A parsed scenario script: commands that drive a simulated cluster, and expectations to check.
#[derive(Debug)]
pub struct Story {
    setting: Setting,
    lines: Vec<Line>,
}

#[derive(Debug)]
struct Line {
    number: usize,
    text: String,
    command: Option<Command>,
}

/// The output and the failures of a scenario script, from [`Story::tell`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Told {
    /// The script with the output below each command.
    pub text: String,
    /// The unmet expectations in order, and last any violation of a rule, which ends the story.
    pub failures: Vec<Failure>,
}

/// The result of running a scenario script without output, from [`Story::run`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The first violation of a rule, if any.
    pub violation: Option<Violation>,
    /// A hash of all events and inputs. The same script gives the same hash.
    pub fingerprint: u64,
}

/// An unmet expectation or a violated protocol rule in a scenario script.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {text}")]
pub struct Failure {
    /// The line number of the command, from 1.
    pub line: usize,
    /// The expected and the actual state, or the violation.
    pub text: String,
}

impl Story {
    /// Parses the script `text`, which is called `file` in error messages. Each line holds one
    /// command, and lines that begin with `|` (earlier output) are dropped. `a` to `e` are nodes.
    ///
    /// - Settings, before all other commands: `nodes a b c`, `founders a b` (the bootstrap members;
    ///   the others can be added), `seed 7`, `timing heartbeat=50ms election=150ms..300ms` (also
    ///   `promise=150ms` and `promise_max=5s` for lease grants, `slot=15ms` for the delay between
    ///   successors' campaigns, `drift=10000ppm`), `settings tolerate_pauses=600ms` (instead of
    ///   `timing`: configures the nodes like real members; alone, with the shipped defaults),
    ///   `witness c`, `priority a 200`, `trust refused` (a refused connection proves a crash),
    ///   `volatile` (storage is empty after a restart),
    ///   `stray c cluster=other heartbeat=100ms` (misconfigures c).
    /// - Processes: `start a b`, `restart a`, `crash a` (its host refuses connections), `vanish a`
    ///   (its host goes silent), `wipe a` (crashes a and empties its disk), `lose a` (the same, but
    ///   skipped if it would cost the quorum), `restore a` (crashes a and reverts its disk to
    ///   before its last start), `return a` (crashes a and gives it back the disk that the last
    ///   `wipe`, `lose`, `restore` or `return` took away), `pause a 500ms`, `shutdown a`,
    ///   `retime promise_max=1s` (for later starts), `boot a 3s 9000ppm` (the clock reading and
    ///   drift of a host that is down).
    /// - Links: `cut a -> b` (one way), `cut a - b`, `cut a b - c d e` (between two sets), `cut a`
    ///   (from all), `cut all`, `heal` in the same forms or alone, `stall a - b` (drops messages,
    ///   but connections stay open), `open a - b` (ends a cut or stall), `delay a -> b 20ms`,
    ///   `loss a -> b 0.3`, `duplicate a -> b 1`, `link all delay=1ms..5ms loss=0.1 duplicate=0.1
    ///   tail=0.1 tail_max=1s` (sets all options; `tail` is the probability of an extra delay),
    ///   `reset a -> b` (closes a's outbound connection), `refuse a -> b` (also refuses the
    ///   reconnect).
    /// - Disks and clocks: `disk a 1s` (a write takes that long), `disk a b write=0ms..5ms slow=0.1
    ///   slow_max=1s fail=0.1 full=0.1 rot=0.1` (probabilities per write; `rot` flips bits),
    ///   `fail disk a`, `heal disk a`, `clock a 9000ppm`.
    /// - Application calls: `campaign a`, `resign a`, `transfer a b`, `add a d`, `remove a b` (sent
    ///   to a), `proclaim a "x"` (replicates a value), `ask a 5s` (the lease grant to request),
    ///   `pace a 20ms` (the heartbeat interval), `work a hold 500ms` (runs work whenever a is
    ///   *exclusive*, which means that it leads and all former leases have ended; the work ends
    ///   500 ms after it is cancelled), `work a elected hold 0ms..1s after 0ms..50ms for 2s`
    ///   (`elected` does not wait for former leases, `after` delays the start, and `for` ends the
    ///   work by itself), `idle a` (runs no work).
    /// - What a driver tells its node ([`Control`](crate::node::Control)): `set a early_election off`,
    ///   and likewise `defer_stall`, `storage_blocked` and `avoid_succession`; `set a abandon_commit`,
    ///   `set a abandon_work`, `set a linger 1s`, `set a limit_linger 1s`, `set a successor b`.
    /// - Other: `version a 2` (the protocol version in a's messages), `faults crash=0.01
    ///   absence=0ms..1s stray=0.1 truncate=0.1 corrupt=0.1 replay=0.1 replay_max=1s` (for all
    ///   processes and links; `absence` is the downtime after a crash, and `stray` the probability
    ///   of a late reply), `calm` (ends all faults but cut and stalled links, and starts all
    ///   members), `inject a -> b heartbeat term=9` (forges a request; also `prevote`, `vote`,
    ///   `resign`, `timeout_now`; with `from=x`, `cluster=x`, `incarnation=3`, and `last=1.4` for a
    ///   record's term and index).
    /// - `require PROPERTY` checks a liveness rule of `src/properties.md`, and passes if the rule's
    ///   premises are not met: `V1 within 1s` (an exclusive leader emerges in a partition),
    ///   `V11 within 1s` (the same after healing), `V2 for 1s` (a leader with a quorum stays),
    ///   `V8 for 1s` (its lease never lapses), `V3 since mark` (it is unchanged), `V4 for 1s`
    ///   (terms do not grow), `V5` (no node leads), `V6` (every node that can learn of the leader
    ///   has), `V7 within 1s` (a transfer ends), `V9 within 1s` (a leader whose disk fails
    ///   resigns), `V10` (memory is bounded), `V12 for 1s` (message loss rarely changes the
    ///   leader), `V15 within 3s` (the leader of the mark has a successor, in at most two terms),
    ///   `V17 within 1s` (once there is a leader, every voter can vote), `D2 within 1s` (nodes with
    ///   wiped disks have regained their vote).
    /// - Time: `run 300ms`, `run until EXPECTATION [within 2s]`, `mark` (starts `since mark`).
    /// - Output: `show all`, `show brief` (the default; omits routine events), `show nothing`,
    ///   `show nodes` (prints each node's role once).
    /// - `expect [not] EXPECTATION [since mark]`: `leader a`, `leader` (any), `no leader`,
    ///   `exclusive a`, `exclusive none`, `term = 1` (the highest), `term a <= 3`,
    ///   `role a follower`, `follows b a`, `hears b a` (a peer told b that a leads), `voted a b`,
    ///   `amnesiac a` (a has a new disk and no vote), `members a a b c` (the voters of a's
    ///   committed record), `working a`, `holds a "x"` (the committed value), `elections [a] = 0`
    ///   (campaigns), `changes = 1` (leaders elected), `refused b leader_alive` (b refused a
    ///   request), `event [a] "text"`, `event [a] "text" before [b] "text"` (the first of each).
    ///
    /// # Errors
    /// [`ParseError`] at the first invalid token.
    pub fn parse(file: &str, text: &str) -> Result<Story, ParseError> {
        parse::story(file, text)
    }

    /// Simulates the script without output. Reports a violated rule, but not a failed `expect`.
    #[must_use]
    pub fn run(&self) -> Outcome {
        runner::run(self)
    }

    /// Simulates the script. Returns its text with the output below each command, and any failures.
    #[must_use]
    pub fn tell(&self) -> Told {
        runner::run_with_output(self, |_| {})
    }

    /// Simulates the script and returns its output and failures, like [`tell`](Self::tell). Each
    /// process that starts gets its own observer, which `observers` creates from the node's name.
    #[must_use]
    pub fn tell_to<T: Observer + Propagator>(
        &self,
        observers: impl FnMut(&NodeId) -> T + Send + 'static,
    ) -> Told {
        runner::run_with_output(self, |cluster| cluster.observe(observers))
    }
}
