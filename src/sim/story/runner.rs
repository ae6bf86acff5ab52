//! Runs the commands of a simulator script, and writes the events below each command.
//!
//! `Engine` (`engine.rs`) executes the commands that act on the cluster. `Runner` adds those that
//! inspect it: `expect`, `run until` and `show`.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::time::Duration;

use super::command::{Command, Expectation, Setting, Show};
use super::engine::Engine;
use super::expect::{Texts, evaluate};
use super::{Failure, OUTPUT, Outcome, Story, Told};
use crate::raft::event::notation;
use crate::raft::event::{Event, EventKind};
use crate::raft::types::{NameError, NodeId, Time};
use crate::sim::{Cluster, Detail};

/// A command's output of more lines than this is cut to its first `HEAD` and last `TAIL` lines.
const LINES_MAX: usize = 50;
const HEAD: usize = 34;
const TAIL: usize = 12;

/// Returns the script with the output below each command, and its failures. `prepare` may change
/// the cluster before the first command.
pub(super) fn run_with_output(story: &Story, prepare: impl FnOnce(&mut Cluster)) -> Told {
    let mut text = String::new();
    let mut failures = Vec::new();
    match Runner::new(&story.setting, Detail::Events) {
        Ok(mut runner) => {
            prepare(&mut runner.engine.cluster);
            for line in &story.lines {
                let _ = writeln!(text, "{}", line.text);
                let Some(command) = &line.command else { continue };
                if runner.stopped {
                    continue;
                }
                for failure in runner.execute(command) {
                    failures.push(Failure { line: line.number, text: failure });
                }
                runner.write(&mut text);
            }
        }
        // A story without a command has no nodes.
        Err(error) => failures.push(Failure { line: 1, text: error.to_string() }),
    }
    Told { text, failures }
}

/// Runs a story without output. Events are kept only if an expectation needs them. Returns any
/// violated rule, and a hash of the run. Unmet expectations are not reported.
pub(super) fn run(story: &Story) -> Outcome {
    let commands = || story.lines.iter().filter_map(|line| line.command.as_ref());
    let evaluated =
        commands().any(|command| matches!(command, Command::RunUntil(..) | Command::Expect(_)));
    let detail = if evaluated { Detail::Events } else { Detail::Hash };
    let Ok(mut runner) = Runner::new(&story.setting, detail) else {
        return Outcome { violation: None, fingerprint: 0 };
    };
    for command in commands() {
        if runner.stopped {
            break;
        }
        runner.execute(command);
    }
    let cluster = runner.cluster();
    Outcome { violation: cluster.violation().cloned(), fingerprint: cluster.fingerprint() }
}

struct Runner {
    engine: Engine,
    /// The length of the longest node name, to align the output.
    width: usize,
    show: Show,
    texts: Texts,
    /// The number of events before the last `mark` command.
    mark: usize,
    /// The number of events already written to the output.
    written: usize,
    /// Lines for the current command, after its events.
    extra: Vec<String>,
    /// Whether the story has ended early, because `run until` timed out or a rule was violated.
    stopped: bool,
}

impl Runner {
    fn new(setting: &Setting, detail: Detail) -> Result<Runner, NameError> {
        let engine = Engine::new(setting, detail)?;
        let width =
            setting.names().iter().map(|name| name.chars().count()).max().unwrap_or_default();
        Ok(Runner {
            engine,
            width,
            show: Show::Brief,
            texts: Texts::default(),
            mark: 0,
            written: 0,
            extra: Vec::new(),
            stopped: false,
        })
    }

    /// Executes one command, and returns its failures.
    fn execute(&mut self, command: &Command) -> Vec<String> {
        let mut failures = Vec::new();
        match command {
            Command::Mark => {
                self.mark = self.cluster().events().len();
                self.engine.execute(command);
            }
            Command::Show(Show::Nodes) => self.show_nodes(),
            Command::Show(show) => self.show = *show,
            Command::RunUntil(expectation, limit) => {
                failures.extend(self.run_until(expectation, *limit));
            }
            Command::Expect(expectation) => {
                let cluster = &self.engine.cluster;
                self.texts.catch_up(cluster.events());
                let from = if expectation.since_mark { self.mark } else { 0 };
                let evaluated = evaluate(expectation, cluster, &self.texts, from);
                failures.extend(
                    evaluated
                        .err()
                        .map(|seen| format!("expected {}, seen: {seen}", expectation.text)),
                );
            }
            command => self.engine.execute(command),
        }
        if let Some(violation) = self.cluster().violation() {
            failures.push(violation.to_string());
            self.stopped = true;
        }
        failures
    }

    fn cluster(&self) -> &Cluster {
        &self.engine.cluster
    }

    /// Runs until the expectation is met. After `limit`, stops the story and returns the failure.
    fn run_until(&mut self, expectation: &Expectation, limit: Duration) -> Option<String> {
        let from = if expectation.since_mark { self.mark } else { self.cluster().events().len() };
        let texts = &mut self.texts;
        let mut seen = String::new();
        let reached = self.engine.cluster.run_until(limit, |cluster| {
            texts.catch_up(cluster.events());
            evaluate(expectation, cluster, texts, from).map_err(|text| seen = text).is_ok()
        });
        self.stopped |= !reached;
        (!reached)
            .then(|| format!("not reached within {limit:?}: {}, seen: {seen}", expectation.text))
    }

    fn show_nodes(&mut self) {
        let cluster = &self.engine.cluster;
        for at in 0..cluster.len() {
            let (name, width) = (cluster.name(at).as_str(), self.width);
            let mut line = format!("{name:<width$}  ");
            let _ = match cluster.node(at) {
                None => write!(line, "not running"),
                Some(node) => {
                    let leader =
                        node.leader().map_or("none".to_owned(), |leader| leader.to_string());
                    let exclusive = if cluster.is_exclusive(at) { ", exclusive" } else { "" };
                    write!(line, "{} {}, leader {leader}{exclusive}", node.role(), node.term())
                }
            };
            self.extra.push(line);
        }
    }

    /// Appends the events since the last call to `text`.
    fn write(&mut self, text: &mut String) {
        let events = &self.engine.cluster.events()[self.written..];
        self.written += events.len();
        let mut failed = BTreeSet::new();
        let shown = events.iter().filter(|event| match self.show {
            Show::All => true,
            Show::Nothing => false,
            Show::Brief | Show::Nodes => {
                !event.kind.is_routine() && !is_repeated(event, &mut failed)
            }
        });
        let line = |event| notation::Line { event, origin: Time(1), width: self.width }.to_string();
        let lines: Vec<String> = shown.map(line).chain(self.extra.drain(..)).collect();

        let cut = lines.len() > LINES_MAX && self.show != Show::All;
        for (at, line) in lines.iter().enumerate() {
            if cut && at == HEAD {
                let _ = writeln!(text, "{OUTPUT}    ... {} lines ...", lines.len() - HEAD - TAIL);
            }
            if !cut || at < HEAD || at >= lines.len() - TAIL {
                let _ = writeln!(text, "{OUTPUT} {line}");
            }
        }
    }
}

/// Whether the same call failure was already shown for this command. `show brief` omits those.
fn is_repeated(event: &Event, failed: &mut BTreeSet<(NodeId, NodeId, String)>) -> bool {
    let EventKind::CallFailed { to, kind, error, .. } = &event.kind else { return false };
    !failed.insert((event.who.node.clone(), to.clone(), format!("{kind} {error}")))
}
