//! Starts, signals and kills the audited members, and keeps the events of each start.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use hustings::clock;
use hustings::event::Event;
use hustings::types::{Term, Time};
use rustix::process::Signal;

use super::member::{OPTIONS, Options};
use crate::support::members::MemberProcesses;
use crate::support::process;
use crate::support::proxy::Proxies;
use crate::support::trace_audit::Process;
use crate::support::waiting::poll;

type Node = &'static str;

pub(super) const MEMBERS: [Node; 3] = ["a", "b", "c"];
/// A killed process may lose the spans of this last part of its life.
const LOSS_MAX: Duration = Duration::from_millis(300);

pub(super) struct AuditedCluster {
    pub(super) proxies: Proxies,
    pub(super) tolerance: Duration,
    endpoint: String,
    starts: Vec<Start>,
    members: MemberProcesses,
}

struct Start {
    node: Node,
    events: PathBuf,
    /// Events from this time on may be missing from the traces. `NEVER` unless it was killed.
    excused_from: Time,
}

impl Start {
    /// Returns the events whose lines are complete and contain `text`.
    fn events(&self, text: &str) -> Vec<Event> {
        let all = std::fs::read_to_string(&self.events).unwrap_or_default();
        let lines = all.split_inclusive('\n').filter(|it| it.ends_with('\n') && it.contains(text));
        lines.map(|line| serde_json::from_str(line).expect("an event")).collect()
    }
}

impl AuditedCluster {
    pub(super) fn new(endpoint: String) -> AuditedCluster {
        let members = MemberProcesses::of(&MEMBERS);
        AuditedCluster {
            proxies: Proxies::between(&members.addresses),
            tolerance: Duration::ZERO,
            endpoint,
            starts: Vec::new(),
            members,
        }
    }

    pub(super) fn start(&mut self, node: Node) {
        let options = Options {
            node: node.to_owned(),
            listen: self.members.address(node).to_owned(),
            peers: self.proxies.peers_of(node),
            data: self.members.path(node),
            events: self.members.path(&format!("{}.jsonl", self.starts.len())),
            tolerance: self.tolerance,
        };

        let mut command = process::child();
        command.env(OPTIONS, serde_json::to_string(&options).expect("JSON")).envs([
            ("OTEL_EXPORTER_OTLP_ENDPOINT", self.endpoint.as_str()),
            ("OTEL_METRICS_EXPORTER", "none"),
            ("RUST_LOG", "error"),
        ]);
        self.members.spawn_as_is(node, command.stdout(Stdio::null()));
        let start = Start { node, events: options.events, excused_from: Time::NEVER };
        poll("the member to start", || {
            assert_eq!(self.members.child(node).exit_status(), None, "{node} has exited");
            start.events("\"started\"").pop()
        });
        self.starts.push(start);
    }

    pub(super) fn stop(&mut self, node: Node) {
        self.members.terminate(node);
        assert!(self.members.wait_for_exit(node).success(), "{node} failed");
    }

    pub(super) fn restart(&mut self, node: Node) {
        self.stop(node);
        self.start(node);
    }

    /// Kills the member, and starts it again.
    pub(super) fn crash(&mut self, node: Node) {
        self.newest(node).excused_from = clock::now().before(LOSS_MAX);
        self.members.kill(node);
        self.start(node);
    }

    pub(super) fn freeze(&mut self, node: Node) {
        self.members.signal(node, Signal::STOP);
    }

    pub(super) fn thaw(&mut self, node: Node) {
        self.members.signal(node, Signal::CONT);
    }

    /// Applies `fault` to the leader, and returns that member once a later term has a leader.
    pub(super) fn depose(&mut self, fault: impl FnOnce(&mut AuditedCluster, Node)) -> Node {
        let (term, leader) = poll("a leader", || self.leader());
        fault(self, leader);
        poll("the next leader", || self.leader().filter(|(next, _)| *next > term));
        leader
    }

    pub(super) fn processes(&self) -> Vec<Process> {
        let process =
            |start: &Start| Process { events: start.events(""), excused_from: start.excused_from };
        self.starts.iter().map(process).collect()
    }

    /// Returns the newest term that a running member has established, and that member.
    fn leader(&mut self) -> Option<(Term, Node)> {
        let led = |node| Some((self.newest(node).events("\"established\"").pop()?.term, node));
        MEMBERS.into_iter().filter_map(led).max()
    }

    fn newest(&mut self, node: Node) -> &mut Start {
        self.starts.iter_mut().rfind(|start| start.node == node).expect("it has started")
    }
}
