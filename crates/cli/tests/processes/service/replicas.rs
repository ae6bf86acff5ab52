//! Three processes that run the current test again, each as one replica of a service.

use std::path::PathBuf;
use std::process::{Command, ExitStatus};

use rustix::process::Signal;
use serde_json::Value;

use crate::support::members::{MemberProcesses, get};
use crate::support::process;
use crate::support::waiting::wait_for;

pub(super) const ALL: [usize; 3] = [0, 1, 2];
const NAMES: [&str; 3] = ["n0", "n1", "n2"];

pub(super) struct Replicas {
    processes: MemberProcesses,
    settings: Vec<(&'static str, &'static str)>,
}

impl Replicas {
    pub(super) fn start(settings: &[(&'static str, &'static str)]) -> Replicas {
        // A runtime that shuts down leaves a second for the handover. A busy disk can take longer.
        let processes = MemberProcesses::of(&NAMES).in_memory();
        let mut replicas = Replicas { processes, settings: settings.to_vec() };
        for replica in ALL {
            replicas.spawn(replica);
        }
        wait_for("all to be ready", || replicas.answering("/ready", 200) == ALL);
        replicas
    }

    pub(super) fn spawn(&mut self, replica: usize) {
        let mut command = process::child();
        command.env("HUSTINGS_CLUSTER", "service").envs(self.settings.iter().copied());
        self.processes.spawn_service(NAMES[replica], &mut command);
    }

    pub(super) fn address(&self, replica: usize) -> &str {
        self.processes.address(NAMES[replica])
    }

    pub(super) fn signal(&self, replica: usize, signal: Signal) {
        self.processes.signal(NAMES[replica], signal);
    }

    pub(super) fn stop(&mut self, replica: usize, signal: Signal) -> ExitStatus {
        self.signal(replica, signal);
        self.wait_for_exit(replica)
    }

    pub(super) fn wait_for_exit(&mut self, replica: usize) -> ExitStatus {
        self.processes.wait_for_exit(NAMES[replica])
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.processes.path(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        self.processes.read(name)
    }

    pub(super) fn log(&self, replica: usize) -> String {
        self.processes.log(NAMES[replica])
    }

    pub(super) fn order_run(&self, leader: usize, job: &str) {
        wait_for("the job table", || self.status(leader)["jobs"][0].is_object());
        let mut program = Command::new(env!("CARGO_BIN_EXE_hustings"));
        let output = program.args(["job", "run", self.address(leader), job]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Returns the output of a command, such as `why`, for the journals of all replicas.
    pub(super) fn read_journals(&self, command: &str) -> String {
        let mut program = Command::new(env!("CARGO_BIN_EXE_hustings"));
        program.arg(command).args(NAMES.map(|name| self.path(name)));
        String::from_utf8(program.output().unwrap().stdout).unwrap()
    }

    pub(super) fn get(&self, replica: usize, path: &str) -> Option<(u16, String)> {
        get(self.address(replica), path)
    }

    pub(super) fn answering(&self, path: &str, code: u16) -> Vec<usize> {
        let answers = |replica: &usize| self.get(*replica, path).is_some_and(|it| it.0 == code);
        ALL.into_iter().filter(answers).collect()
    }

    pub(super) fn leader(&self) -> usize {
        wait_for("a replica to work", || self.answering("/leader", 200).pop())
    }

    pub(super) fn status(&self, replica: usize) -> Value {
        let (_, body) = self.get(replica, "/status").unwrap_or_default();
        serde_json::from_str(&body).unwrap_or_default()
    }

    /// The message of the replica's condition, or an empty text.
    pub(super) fn condition(&self, replica: usize, kind: &str) -> String {
        let status = self.status(replica);
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let found = conditions.find(|condition| condition["kind"] == kind);
        found.map(|condition| condition["message"].to_string()).unwrap_or_default()
    }
}
