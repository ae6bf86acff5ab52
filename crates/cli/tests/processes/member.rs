//! Runs members as processes of the example `node`, and captures their output.

use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use hustings::internal::grpc::{Security, status};
use hustings::status::Status;
use rustix::process::Signal;

use super::node;
use crate::support::backends::prometheus::Prometheus;
use crate::support::members::MemberProcesses;
use crate::support::waiting::PATIENCE;
pub(crate) use crate::support::waiting::poll as wait_for;

pub(crate) struct NodeCluster {
    processes: MemberProcesses,
    collector: Option<String>,
    variables: Vec<(String, String)>,
    /// Whether members get a slow heartbeat. If not, their log is captured too: see
    /// [`NodeCluster::plain`].
    logs_only_stdout: bool,
    timing: &'static [&'static str],
}

impl NodeCluster {
    /// Returns a cluster that exports its spans to `collector`. No member runs yet.
    pub(crate) fn new(ids: &[&'static str], collector: &str) -> NodeCluster {
        NodeCluster::untraced(ids).exporting_to(collector)
    }

    pub(crate) fn exporting_to(mut self, collector: &str) -> NodeCluster {
        self.collector = Some(collector.to_owned());
        self
    }

    /// Returns a cluster that exports no spans.
    pub(crate) fn untraced(ids: &[&'static str]) -> NodeCluster {
        NodeCluster {
            processes: MemberProcesses::of(ids),
            collector: None,
            variables: Vec::new(),
            logs_only_stdout: true,
            timing: &[],
        }
    }

    /// Returns an untraced cluster whose captured output includes standard error.
    pub(crate) fn plain(ids: &[&'static str]) -> NodeCluster {
        NodeCluster { logs_only_stdout: false, ..NodeCluster::untraced(ids) }
    }

    /// Replaces the tolerance with a heartbeat of 150 ms and a lease of 450 ms. Use it only if the
    /// expected figures depend on that timing.
    pub(crate) fn with_short_lease(self) -> NodeCluster {
        NodeCluster { timing: &["--heartbeat", "150"], ..self }
    }

    /// Sets a variable for every member that starts from now on.
    pub(crate) fn set(&mut self, name: &str, value: impl Into<String>) {
        self.variables.push((name.to_owned(), value.into()));
    }

    /// Makes members that start from now on report their metrics to `prometheus`.
    pub(crate) fn report_to(&mut self, prometheus: &Prometheus) {
        prometheus.variables().into_iter().for_each(|(name, value)| self.set(name, value));
    }

    /// Starts a member with the cluster's timing: by default, a tolerance of 2 s.
    pub(crate) fn start(&mut self, id: &str) {
        self.start_with(id, &[]);
    }

    /// Starts a member with extra options, which override those of the harness.
    pub(crate) fn start_with(&mut self, id: &str, options: &[&str]) {
        self.spawn(id, &mut node::command(&self.arguments(id, options)));
    }

    pub(crate) fn start_all(&mut self, options: &[&str]) {
        self.addresses.clone().iter().for_each(|(id, _)| self.start_with(id, options));
    }

    /// Starts a member from another build of the example.
    pub(crate) fn start_program(&mut self, program: &Path, id: &str, options: &[&str]) {
        self.spawn(id, Command::new(program).args(self.arguments(id, options)));
    }

    fn arguments(&self, id: &str, options: &[&str]) -> Vec<String> {
        let data = self.path(id).display().to_string();
        let own = ["--id", id, "--data", &data];

        let mut arguments = self.address_flags(id);
        arguments
            .extend(own.iter().chain(self.timing).chain(options).map(|word| (*word).to_owned()));
        arguments
    }

    fn spawn(&mut self, id: &str, command: &mut Command) {
        command.stdin(Stdio::null());
        if let Some(collector) = &self.collector {
            command
                .env("OTEL_EXPORTER_OTLP_ENDPOINT", collector)
                .env("OTEL_BSP_SCHEDULE_DELAY", "50");
        }
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));

        if self.logs_only_stdout {
            let log = self.new_log(id);
            self.spawn_as_is(id, command.stdout(log));
        } else {
            self.spawn_logged(id, command);
        }
    }

    /// Returns a member whose output shows that it is the exclusive leader.
    ///
    /// A killed or suspended leader cannot print that it lost leadership: pass it in `excluded`.
    pub(crate) fn leader(&self, excluded: &[&str]) -> Option<String> {
        let mut ids = self.addresses.iter().map(|(id, _)| *id);
        ids.find(|id| !excluded.contains(id) && self.claims_leadership(id)).map(str::to_owned)
    }

    /// Whether the last line about this member's leadership announces its start.
    fn claims_leadership(&self, id: &str) -> bool {
        let lines = self.lines_after(id, 0);
        let newest = lines
            .iter()
            .rfind(|line| line.contains("leading alone") || line.contains("no longer leading"));
        newest.is_some_and(|line| line.contains("leading alone"))
    }

    /// Returns the member's status, if it answers.
    pub(crate) fn status(&self, id: &str) -> Option<Status> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let asked = status::ask(self.address(id), None, &Security::Loopback, PATIENCE);
        runtime.expect("a runtime").block_on(asked).ok()
    }

    /// Whether the member has printed a line that contains `text` since its last start.
    pub(crate) fn has_printed(&self, id: &str, text: &str) -> bool {
        self.lines_after(id, 0).iter().any(|line| line.contains(text))
    }

    /// Sends SIGSTOP, which leaves the member's sockets open. Returns the number of lines printed
    /// so far.
    pub(crate) fn suspend(&self, id: &str) -> usize {
        self.signal(id, Signal::STOP);
        self.lines_after(id, 0).len()
    }

    /// Sends SIGCONT.
    pub(crate) fn resume(&self, id: &str) {
        self.signal(id, Signal::CONT);
    }

    /// Returns the complete lines of the member's output, without the first `after`.
    pub(crate) fn lines_after(&self, id: &str, after: usize) -> Vec<String> {
        let log = self.log(id);
        let lines = log.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        lines.skip(after).map(str::to_owned).collect()
    }

    /// Suspends these members together for at least `length`. Returns an upper bound of the actual
    /// pause.
    pub(crate) fn pause(&self, ids: &[&str], length: Duration) -> Duration {
        let began = Instant::now();
        ids.iter().for_each(|id| self.signal(id, Signal::STOP));
        std::thread::sleep(length);
        ids.iter().for_each(|id| self.resume(id));
        began.elapsed()
    }
}

impl Deref for NodeCluster {
    type Target = MemberProcesses;

    fn deref(&self) -> &MemberProcesses {
        &self.processes
    }
}

impl DerefMut for NodeCluster {
    fn deref_mut(&mut self) -> &mut MemberProcesses {
        &mut self.processes
    }
}
