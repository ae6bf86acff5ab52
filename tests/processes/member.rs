//! Members as processes: the example `node`, with what it prints.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::control::{address_flags, signal};
use super::node;
use crate::support::backends::prometheus::Prometheus;
use crate::support::ports;
use crate::support::process::ChildProcess;
pub(crate) use crate::support::waiting::poll as wait_for;

type Lines = Arc<Mutex<Vec<String>>>;

struct Member {
    child: ChildProcess,
    lines: Lines,
}

pub(crate) struct Cluster {
    addresses: BTreeMap<String, String>,
    data: tempfile::TempDir,
    collector: Option<String>,
    variables: Vec<(String, String)>,
    members: BTreeMap<String, Member>,
    is_steady: bool,
}

impl Cluster {
    pub(crate) fn new(ids: &[&str], collector: &str) -> Cluster {
        let mut cluster = Cluster::untraced(ids);
        cluster.collector = Some(collector.to_owned());
        cluster
    }

    /// Without telemetry.
    pub(crate) fn untraced(ids: &[&str]) -> Cluster {
        let addresses = ids.iter().map(|id| ((*id).to_owned(), ports::free())).collect();
        let data = tempfile::tempdir().expect("a temporary folder");
        Cluster {
            addresses,
            data,
            collector: None,
            variables: Vec::new(),
            members: BTreeMap::new(),
            is_steady: true,
        }
    }

    /// Members get no timing but what their options say, and their log is among their lines.
    pub(crate) fn plain(ids: &[&str]) -> Cluster {
        let mut cluster = Cluster::untraced(ids);
        cluster.is_steady = false;
        cluster
    }

    /// Sets a variable for every member that starts from now on.
    pub(crate) fn set(&mut self, name: &str, value: impl Into<String>) {
        self.variables.push((name.to_owned(), value.into()));
    }

    /// Members that start from now on send their metrics there.
    pub(crate) fn report_to(&mut self, prometheus: &Prometheus) {
        prometheus.variables().into_iter().for_each(|(name, value)| self.set(name, value));
    }

    pub(crate) fn address(&self, id: &str) -> &str {
        &self.addresses[id]
    }

    /// Starts a member. Its timeouts are long enough that a busy machine costs no leader its
    /// leadership.
    pub(crate) fn start(&mut self, id: &str) {
        self.start_with(id, &[]);
    }

    /// The last value of an option counts.
    pub(crate) fn start_with(&mut self, id: &str, options: &[&str]) {
        self.spawn(id, &mut node::command(&self.arguments(id, options)));
    }

    /// Starts a member from another build of the example.
    pub(crate) fn start_program(&mut self, program: &Path, id: &str, options: &[&str]) {
        self.spawn(id, Command::new(program).args(self.arguments(id, options)));
    }

    fn arguments(&self, id: &str, options: &[&str]) -> Vec<String> {
        let data = self.data.path().join(id).display().to_string();
        let own = ["--id", id, "--data", &data];
        let timing = if self.is_steady { &["--heartbeat", "150"][..] } else { &[] };

        let members = self.addresses.iter().map(|(name, address)| (name.as_str(), address));
        let mut arguments = address_flags(id, members);
        arguments.extend(own.iter().chain(timing).chain(options).map(|word| (*word).to_owned()));
        arguments
    }

    fn spawn(&mut self, id: &str, command: &mut Command) {
        let (output, input) = std::io::pipe().expect("a pipe");
        if !self.is_steady {
            command.stderr(input.try_clone().expect("a descriptor"));
        }
        command.stdin(Stdio::null()).stdout(input);
        if let Some(collector) = &self.collector {
            command
                .env("OTEL_EXPORTER_OTLP_ENDPOINT", collector)
                .env("OTEL_BSP_SCHEDULE_DELAY", "50");
        }
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        let child = ChildProcess::spawn(command);
        let lines = Lines::default();
        let sink = lines.clone();
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                sink.lock().unwrap_or_else(PoisonError::into_inner).push(line);
            }
        });
        self.members.insert(id.to_owned(), Member { child, lines });
    }

    /// Who says that it leads alone and has not said since that it no longer does, `but` for these.
    pub(crate) fn leader(&self, but: &[&str]) -> Option<String> {
        let leads = |lines: &[String]| {
            let newest = lines
                .iter()
                .rev()
                .find(|line| line.contains("leading alone") || line.contains("no longer leading"));
            newest.is_some_and(|line| line.contains("leading alone"))
        };
        let mut candidates = self.members.iter().filter(|(id, _)| !but.contains(&id.as_str()));
        candidates.find(|(_, member)| leads(&member.lines())).map(|(id, _)| id.clone())
    }

    /// Whether that member's present process printed a line with the text.
    pub(crate) fn says(&self, id: &str, text: &str) -> bool {
        self.members[id].lines().iter().any(|line| line.contains(text))
    }

    /// SIGKILL.
    pub(crate) fn kill(&mut self, id: &str) {
        self.members.get_mut(id).expect("a member").child.kill().expect("it runs");
    }

    /// SIGTERM.
    pub(crate) fn terminate(&self, id: &str) {
        self.signal(&[id], Signal::TERM);
    }

    /// SIGSTOP: the process stands still, and its sockets stay open. Returns how many lines it had
    /// printed.
    pub(crate) fn suspend(&self, id: &str) -> usize {
        self.signal(&[id], Signal::STOP);
        self.members[id].lines().len()
    }

    /// SIGCONT.
    pub(crate) fn resume(&self, id: &str) {
        self.signal(&[id], Signal::CONT);
    }

    /// What it printed after so many lines.
    pub(crate) fn told(&self, id: &str, after: usize) -> Vec<String> {
        self.members[id].lines().split_off(after)
    }

    /// Suspends these members together for at least `length`, and returns how long it was at most.
    pub(crate) fn pause(&self, ids: &[&str], length: Duration) -> Duration {
        let began = Instant::now();
        self.signal(ids, Signal::STOP);
        std::thread::sleep(length);
        self.signal(ids, Signal::CONT);
        began.elapsed()
    }

    fn signal(&self, ids: &[&str], sent: Signal) {
        for id in ids {
            signal(self.members[*id].child.pid(), sent);
        }
    }

    pub(crate) fn wait_for_exit(&mut self, id: &str) -> ExitStatus {
        self.members.get_mut(id).expect("a member").child.wait_for_exit()
    }
}

impl Member {
    fn lines(&self) -> Vec<String> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (id, member) in &mut self.members {
            let _ = member.child.kill();
            if std::thread::panicking() {
                let told: String =
                    member.lines().iter().map(|line| format!("{id} | {line}\n")).collect();
                let _ = std::io::stderr().write_all(told.as_bytes());
            }
        }
    }
}
