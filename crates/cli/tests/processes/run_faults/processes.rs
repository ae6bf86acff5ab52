//! Supervisors, and the processes below them as `/proc` shows them.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use crate::support::members::{address_flags, try_signal};
use crate::support::process::ChildProcess;

pub(crate) const NODES: [&str; 3] = ["a", "b", "c"];

/// One `hustings run`, in its own process group. Dropping it kills it and all below it.
pub(crate) struct Supervisor {
    child: ChildProcess,
    pub(crate) process: Process,
    log: PathBuf,
}

impl Supervisor {
    /// The command of that member, without the child. `addresses` has its own and those of its peers.
    pub(crate) fn command(member: usize, addresses: &[String; 3], folder: &Path) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.args(["run", "--id", NODES[member], "--data"]).arg(folder.join(NODES[member]));
        command.args(address_flags(NODES[member], NODES.into_iter().zip(addresses)));
        command
    }

    pub(crate) fn start(command: &mut Command, member: usize, folder: &Path) -> Supervisor {
        let log = folder.join(NODES[member]).with_extension("log");
        let file = File::options().create(true).append(true).open(&log).unwrap();
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(file).process_group(0);

        let child = ChildProcess::spawn(command);
        let (process, _) = stat(child.pid().cast_unsigned()).expect("it has not been reaped");
        Supervisor { child, process, log }
    }

    pub(crate) fn wait(&mut self) -> ExitStatus {
        self.child.wait_for_exit()
    }

    /// The standard error of this member and its children, across restarts.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        for process in self.process.family() {
            process.signal(Signal::KILL);
        }
        let _ = self.child.kill();

        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<_> = log.lines().collect();
            let tail = lines[lines.len().saturating_sub(20)..].join("\n");
            let _ = writeln!(std::io::stderr(), "{}:\n{tail}", self.log.display());
        }
    }
}

/// A process, identified by PID and start time so that a reused PID gets no signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Process {
    pub(super) id: u32,
    pub(super) started: u64,
}

struct Stat {
    state: char,
    parent: u32,
    group: u32,
}

impl Process {
    pub(crate) fn with_id(id: u32) -> Option<Process> {
        Some(stat(id)?.0)
    }

    /// A zombie does not count: it runs no code, and the reaper may be the machine's init.
    pub(crate) fn is_alive(self) -> bool {
        self.stat().is_some()
    }

    pub(crate) fn is_stopped(self) -> bool {
        self.stat().is_some_and(|stat| stat.state == 'T')
    }

    pub(crate) fn group(self) -> Option<u32> {
        Some(self.stat()?.group)
    }

    /// Returns whether it was alive to receive the signal.
    pub(crate) fn signal(self, signal: Signal) -> bool {
        self.is_alive() && try_signal(self.id.cast_signed(), signal).is_ok()
    }

    /// This process and its descendants, parents first. Empty if it has ended.
    pub(crate) fn family(self) -> Vec<Process> {
        let entries = fs::read_dir("/proc").unwrap().flatten();
        let all: Vec<_> =
            entries.filter_map(|entry| stat(entry.file_name().to_str()?.parse().ok()?)).collect();

        let mut family = Vec::from_iter(self.is_alive().then_some(self));
        let mut next = 0;
        while let Some(&parent) = family.get(next) {
            let children = all.iter().filter(|(_, it)| it.parent == parent.id && it.state != 'Z');
            family.extend(children.map(|(child, _)| *child));
            next += 1;
        }
        family
    }

    fn stat(self) -> Option<Stat> {
        let (process, stat) = stat(self.id)?;
        (process == self && !matches!(stat.state, 'Z' | 'X')).then_some(stat)
    }
}

/// The fields are described in proc_pid_stat(5).
fn stat(id: u32) -> Option<(Process, Stat)> {
    let text = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    let fields: Vec<&str> = text.rsplit_once(") ")?.1.split(' ').collect();
    let stat = Stat {
        state: fields[0].parse().ok()?,
        parent: fields[1].parse().ok()?,
        group: fields[2].parse().ok()?,
    };
    Some((Process { id, started: fields[19].parse().ok()? }, stat))
}
