//! Runs members under `hustings run`, with a shell script that logs its progress to the file
//! `notes`.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::processes::control::address_flags;
pub(super) use crate::processes::control::signal;
use crate::support::ports;
use crate::support::process::ChildProcess;
use crate::support::waiting::wait_for;

pub(super) const HUSTINGS: &str = env!("CARGO_BIN_EXE_hustings");

/// The start of every script. All its descendants inherit the file lock, so a successor that cannot
/// take the lock overlaps with one of them.
const PRELUDE: &str = r#"
note() { echo "$HUSTINGS_NODE $HUSTINGS_FENCE $$ $PPID $*" >>notes; }
work() { note start; while :; do sleep 600 & wait; done; }
await() { until [ -e "$1" ]; do sleep 0.02; done; }
exec 9>lock
flock -n 9 || note overlap
"#;

/// A line that a script wrote with `note`.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Note {
    pub(super) node: String,
    pub(super) fence: u64,
    /// The PID of the script.
    pub(super) pid: i32,
    /// The PID of the script's parent, the guard process.
    pub(super) guard: i32,
    pub(super) text: String,
}

pub(super) struct Cluster {
    directory: TempDir,
    addresses: Vec<(&'static str, String)>,
    running: Vec<(String, ChildProcess)>,
    /// The number of notes from before the cluster settled, which queries skip.
    skipped: Cell<usize>,
}

impl Cluster {
    /// Reserves an address for each member. With no names, members run with `--single`.
    pub(super) fn of(names: &[&'static str]) -> Cluster {
        Cluster::at(names.iter().map(|name| (*name, ports::free())).collect())
    }

    pub(super) fn at(addresses: Vec<(&'static str, String)>) -> Cluster {
        Cluster {
            directory: TempDir::new().expect("a directory"),
            addresses,
            running: Vec::new(),
            skipped: Cell::new(0),
        }
    }

    pub(super) fn three(flags: &[&str], script: &str) -> Cluster {
        let mut cluster = Cluster::of(&["a", "b", "c"]);
        ["a", "b", "c"].into_iter().for_each(|node| cluster.start(node, flags, script));
        cluster
    }

    /// Starts member `a` with `--single`.
    pub(super) fn single(flags: &[&str], script: &str) -> Cluster {
        let mut cluster = Cluster::of(&[]);
        cluster.start("a", flags, script);
        cluster
    }

    pub(super) fn start(&mut self, node: &str, flags: &[&str], script: &str) {
        let mut command = self.member(with_signals("--default-signal"), node);
        self.spawn(node, with_script(command.args(flags), script));
    }

    /// Adds `run` and the settings of that member.
    pub(super) fn member(&self, mut command: Command, node: &str) -> Command {
        let inherited = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        for name in inherited {
            if ["OTEL_", "HUSTINGS_", "RUST_LOG"].iter().any(|start| name.starts_with(start)) {
                command.env_remove(name);
            }
        }

        command.args(["run", "--cluster", "jobs", "--id", node]);
        command.current_dir(self.path("")).stdin(Stdio::null());

        if self.addresses.is_empty() {
            command.arg("--single");
        } else {
            let members = self.addresses.iter().map(|(name, address)| (*name, address));
            command.args(address_flags(node, members)).args(["--data", node]);
        }
        command
    }

    pub(super) fn spawn(&mut self, name: &str, command: &mut Command) {
        let file = |end| File::create(self.path(&format!("{name}.{end}"))).expect("a file");
        self.spawn_as_is(name, command.stdout(file("out")).stderr(file("log")));
    }

    pub(super) fn spawn_as_is(&mut self, name: &str, command: &mut Command) {
        self.running.push((name.to_owned(), ChildProcess::spawn(command)));
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(name)).unwrap_or_default()).into_owned()
    }

    pub(super) fn touch(&self, name: &str) {
        fs::write(self.path(name), "").expect("a file");
    }

    pub(super) fn log(&self, node: &str) -> String {
        self.read(&format!("{node}.log"))
    }

    pub(super) fn wait_for_log(&self, node: &str, text: &str) {
        wait_for(text, || self.log(node).contains(text));
    }

    pub(super) fn address(&self, node: &str) -> &str {
        &self.addresses.iter().find(|(name, _)| *name == node).expect("a member").1
    }

    /// Waits for an answer, because the check that the port is free also accepts a connection.
    pub(super) fn wait_until_listening(&self, node: &str) {
        wait_for("its port", || {
            let mut stream = TcpStream::connect(self.address(node)).ok()?;
            stream.write_all(b"GET /live HTTP/1.0\r\n\r\n").ok()?;
            std::io::read_to_string(stream).ok().filter(|answer| !answer.is_empty())
        });
    }

    pub(super) fn pid(&self, node: &str) -> i32 {
        let (_, child) = self.running.iter().rfind(|(name, _)| name == node).expect("started");
        child.pid()
    }

    pub(super) fn exit_code(&mut self, node: &str) -> Option<i32> {
        let (_, child) = self.running.iter_mut().rfind(|(name, _)| name == node).expect("started");
        child.wait_for_exit().code()
    }

    /// Returns the notes whose text begins with `start`. Fails if two commands have overlapped.
    pub(super) fn notes(&self, start: &str) -> Vec<Note> {
        let notes = self.read("notes");
        assert!(!notes.contains("overlap"), "{notes}");

        let parse = |line: &str| {
            let mut words = line.strip_suffix('\n')?.splitn(5, ' ');
            Some(Note {
                node: words.next()?.to_owned(),
                fence: words.next()?.parse().ok()?,
                pid: words.next()?.parse().ok()?,
                guard: words.next()?.parse().ok()?,
                text: words.next()?.to_owned(),
            })
        };

        let notes = notes.split_inclusive('\n').filter_map(parse).skip(self.skipped.get());
        notes.filter(|note| note.text.starts_with(start)).collect()
    }

    /// Waits for the note at `index` among those that begin with `start`.
    pub(super) fn note(&self, start: &str, index: usize) -> Note {
        wait_for(&format!("note {index} `{start}`"), || self.notes(start).into_iter().nth(index))
    }

    /// `hustings COMMAND ADDRESS ...` against that member.
    pub(super) fn admin(&self, command: &str, node: &str, rest: &[&str]) -> Command {
        let mut admin = Command::new(HUSTINGS);
        admin.args([command, self.address(node)]).args(rest).stdout(Stdio::piped());
        admin
    }

    /// Waits until all members are ready, and returns the newest start, which is note 0 from now on.
    /// On a busy machine the first leadership may be short.
    pub(super) fn settle(&self) -> Note {
        self.note("start", 0);
        for (node, _) in &self.addresses {
            wait_for("readiness", || {
                self.admin("status", node, &[]).output().is_ok_and(|it| it.status.success())
            });
        }

        let newest = self.notes("").iter().rposition(|note| note.text.starts_with("start"));
        self.skipped.set(newest.expect("a start"));
        self.note("start", 0)
    }

    pub(super) fn status_code(&self, node: &str) -> Option<i32> {
        self.admin("status", node, &[]).output().expect("it runs").status.code()
    }

    /// The status code and the body of an HTTP request.
    pub(super) fn get(&self, node: &str, path: &str) -> (u16, serde_json::Value) {
        let mut stream = TcpStream::connect(self.address(node)).expect("it listens");
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n").expect("it is sent");
        let answer = std::io::read_to_string(stream).expect("an answer");

        let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
        (head[9..12].parse().expect("a code"), serde_json::from_str(body).expect("JSON"))
    }

    /// Moves the work to that member, and returns its start, which is note 0 from now on.
    pub(super) fn move_to(&self, node: &str) -> Note {
        if self.settle().node != node {
            let moved = self.admin("transfer", node, &["--to-member", node]).status();
            assert!(moved.expect("it runs").success());
            self.note("start", 1);
        }

        // A member is ready up to one heartbeat before its leader would choose it as successor.
        wait_for("the leader to see every restart quarantine end", || {
            !self.get(node, "/status").1["members"].to_string().contains("quarantined")
        });
        self.settle()
    }

    pub(super) fn status(&self, node: &str) -> String {
        let output = self.admin("status", node, &[]).output().expect("it runs");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (_, child) in &mut self.running {
            let _ = child.kill();
        }

        if std::thread::panicking() {
            let logs = self.running.iter().map(|(name, _)| format!("{name}:\n{}", self.log(name)));
            #[allow(clippy::print_stderr, reason = "explains a failed test")]
            {
                eprintln!("{}notes:\n{}", logs.collect::<String>(), self.read("notes"));
            }
        }
    }
}

/// `hustings` under `env` with that option, whatever signals the test runner ignores.
pub(super) fn with_signals(option: &str) -> Command {
    let mut command = Command::new("env");
    command.args(["--default-signal", option, HUSTINGS]);
    command
}

pub(super) fn with_script<'a>(command: &'a mut Command, script: &str) -> &'a mut Command {
    command.args(["--", "sh", "-c", &format!("{PRELUDE}{script}")])
}

/// Whether the process exists, even as a zombie.
pub(super) fn exists(pid: i32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}

pub(super) fn is_running(pid: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status"));
    status.is_ok_and(|status| !status.contains("State:\tZ"))
}
