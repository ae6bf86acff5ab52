//! Members as child processes: their addresses, working directory, signals and logs.

use std::fs::{self, File};
use std::io::Write;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::ports;
use super::process::ChildProcess;
use super::waiting::PATIENCE;

/// The base of every harness that runs members as processes. The harness supplies the commands.
///
/// Dropping it kills the processes, and prints their logs if the test has failed.
pub struct MemberProcesses {
    pub addresses: Vec<(&'static str, String)>,
    /// Every start, oldest first. A name refers to its newest start.
    started: Vec<(String, ChildProcess)>,
    directory: TempDir,
}

impl MemberProcesses {
    /// Reserves an address for each member. No process runs yet.
    pub fn of(names: &[&'static str]) -> MemberProcesses {
        let addresses = names.iter().map(|name| (*name, ports::free())).collect();
        let directory = TempDir::new().expect("a directory");
        MemberProcesses { addresses, started: Vec::new(), directory }
    }

    /// Moves the working directory to memory, if the system has a file system there.
    pub fn in_memory(mut self) -> MemberProcesses {
        if let Ok(directory) = TempDir::new_in("/dev/shm") {
            self.directory = directory;
        }
        self
    }

    pub fn address(&self, node: &str) -> &str {
        &self.addresses.iter().find(|(name, _)| *name == node).expect("a member").1
    }

    pub fn address_flags(&self, node: &str) -> Vec<String> {
        address_flags(node, self.addresses.iter().map(|(name, address)| (*name, address)))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns an empty text if the file is missing.
    pub fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(name)).unwrap_or_default()).into_owned()
    }

    /// Replaces the member's log with an empty file, for the output of its next start.
    pub fn new_log(&self, node: &str) -> File {
        File::create(self.path(&format!("{node}.log"))).expect("a file")
    }

    pub fn log(&self, node: &str) -> String {
        self.read(&format!("{node}.log"))
    }

    /// Starts a program that reads its settings from the `HUSTINGS_*` variables.
    pub fn spawn_service(&mut self, node: &str, command: &mut Command) {
        let peers = self.addresses.iter().map(|(name, address)| format!("{name}={address}"));
        command.env("HUSTINGS_PEERS", Vec::from_iter(peers).join(","));
        command.env("HUSTINGS_ID", node).env("HUSTINGS_DATA", node).current_dir(self.path(""));
        self.spawn_logged(node, command);
    }

    /// Starts a process with both of its output streams in its log.
    pub fn spawn_logged(&mut self, node: &str, command: &mut Command) {
        let log = self.new_log(node);
        self.spawn_as_is(node, command.stdout(log.try_clone().expect("a descriptor")).stderr(log));
    }

    pub fn spawn_as_is(&mut self, node: &str, command: &mut Command) {
        self.started.push((node.to_owned(), ChildProcess::spawn(command)));
    }

    pub fn pid(&self, node: &str) -> i32 {
        self.started[self.newest(node)].1.pid()
    }

    pub fn signal(&self, node: &str, sent: Signal) {
        signal(self.pid(node), sent);
    }

    /// Sends SIGTERM.
    pub fn terminate(&self, node: &str) {
        self.signal(node, Signal::TERM);
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self, node: &str) {
        self.child(node).kill().expect("it runs");
    }

    pub fn wait_for_exit(&mut self, node: &str) -> ExitStatus {
        self.child(node).wait_for_exit()
    }

    pub fn child(&mut self, node: &str) -> &mut ChildProcess {
        let newest = self.newest(node);
        &mut self.started[newest].1
    }

    fn newest(&self, node: &str) -> usize {
        self.started.iter().rposition(|(name, _)| name == node).expect("it has started")
    }
}

impl Drop for MemberProcesses {
    #[expect(clippy::print_stderr, reason = "the logs explain a failure")]
    fn drop(&mut self) {
        for (_, child) in &mut self.started {
            let _ = child.kill();
        }

        if std::thread::panicking() {
            for (at, (node, _)) in self.started.iter().enumerate() {
                if at == self.newest(node) {
                    eprintln!("== {node}\n{}", self.log(node));
                }
            }
        }
    }
}

/// Returns `--listen` with the address of `node`, and `--peer` for each other member.
pub fn address_flags<'a>(
    node: &str,
    members: impl IntoIterator<Item = (&'a str, &'a String)>,
) -> Vec<String> {
    let flags = members.into_iter().flat_map(|(name, address)| match name == node {
        true => ["--listen".to_owned(), address.clone()],
        false => ["--peer".to_owned(), format!("{name}={address}")],
    });
    flags.collect()
}

/// Signals a process, which must exist.
pub fn signal(pid: i32, signal: Signal) {
    try_signal(pid, signal).expect("it exists");
}

pub fn try_signal(pid: i32, signal: Signal) -> rustix::io::Result<()> {
    kill_process(Pid::from_raw(pid).expect("a process"), signal)
}

/// Returns the status code and the body of a GET request, if the server answers.
pub fn get(address: &str, path: &str) -> Option<(u16, String)> {
    request(address, &format!("GET {path}"))
}

/// Like [`get`], for a method and a path such as `POST /tickets/1`.
pub fn request(address: &str, line: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).ok()?;
    stream.write_all(format!("{line} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).ok()?;

    let response = std::io::read_to_string(stream).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
