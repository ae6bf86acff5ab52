//! Runs members under `hustings run`, with a shell script that logs its progress to the file
//! `notes`.

use std::cell::Cell;
use std::fs::{self, File};
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Command, Stdio};

pub(super) use crate::support::members::signal;
use crate::support::members::{MemberProcesses, get};
use crate::support::waiting::wait_for;

pub(super) const HUSTINGS: &str = env!("CARGO_BIN_EXE_hustings");

/// The start of every script. All its descendants inherit the file lock, so a successor that cannot
/// take the lock overlaps with one of them.
///
/// `note TEXT` appends a `Note` to the file `notes`. `work` notes `start`, and runs until it is
/// stopped. `await FILE` waits until the file exists, which a test causes with `RunCluster::touch`.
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

pub(super) struct RunCluster {
    processes: MemberProcesses,
    /// The number of notes from before the cluster settled, which queries skip.
    skipped: Cell<usize>,
}

impl RunCluster {
    /// Reserves an address for each member. With no names, members run with `--single --volatile`.
    pub(super) fn of(names: &[&'static str]) -> RunCluster {
        RunCluster { processes: MemberProcesses::of(names), skipped: Cell::new(0) }
    }

    pub(super) fn three(flags: &[&str], script: &str) -> RunCluster {
        let mut cluster = RunCluster::of(&["a", "b", "c"]);
        ["a", "b", "c"].into_iter().for_each(|node| cluster.start(node, flags, script));
        cluster
    }

    /// Starts member `a` with `--single`. It is volatile, unless a flag is `--data`.
    pub(super) fn single(flags: &[&str], script: &str) -> RunCluster {
        let mut cluster = RunCluster::of(&[]);
        cluster.start("a", flags, script);
        cluster
    }

    pub(super) fn start(&mut self, node: &str, flags: &[&str], script: &str) {
        let mut command = self.member(with_signals("--default-signal"), node);
        if flags.contains(&"--data") {
            command.arg("--volatile=false");
        }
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
            command.args(["--single", "--volatile"]);
        } else {
            command.args(self.address_flags(node)).args(["--data", node]);
        }
        command
    }

    pub(super) fn spawn(&mut self, name: &str, command: &mut Command) {
        let out = File::create(self.path(&format!("{name}.out"))).expect("a file");
        command.stdout(out).stderr(self.new_log(name));
        self.spawn_as_is(name, command);
    }

    pub(super) fn touch(&self, name: &str) {
        fs::write(self.path(name), "").expect("a file");
    }

    pub(super) fn wait_for_log(&self, node: &str, text: &str) {
        wait_for(text, || self.log(node).contains(text));
    }

    /// Waits for an answer, because the check that the port is free also accepts a connection.
    pub(super) fn wait_until_listening(&self, node: &str) {
        wait_for("its port", || get(self.address(node), "/live"));
    }

    pub(super) fn exit_code(&mut self, node: &str) -> Option<i32> {
        self.wait_for_exit(node).code()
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
        let (code, body) = get(self.address(node), path).expect("an answer");
        (code, serde_json::from_str(&body).expect("JSON"))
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

impl Deref for RunCluster {
    type Target = MemberProcesses;

    fn deref(&self) -> &MemberProcesses {
        &self.processes
    }
}

impl DerefMut for RunCluster {
    fn deref_mut(&mut self) -> &mut MemberProcesses {
        &mut self.processes
    }
}

impl Drop for RunCluster {
    #[expect(clippy::print_stderr, reason = "the notes explain a failure")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("== notes\n{}", self.read("notes"));
        }
    }
}

/// `hustings` under `env` with that option, whatever signals the test runner ignores.
pub(super) fn with_signals(option: &str) -> Command {
    let mut command = Command::new("env");
    command.args(["--default-signal", option, HUSTINGS]);
    command
}

/// Runs `hustings` under a seccomp filter that fails system call `number` with EINVAL. With
/// `first`, only calls with that first argument fail.
#[cfg(target_arch = "x86_64")]
pub(super) fn with_failing_syscall(number: u32, first: Option<u32>) -> Command {
    // The BPF steps: load and compare the call's number, load and compare its first argument,
    // return EINVAL, allow. The `prctl` calls are `PR_SET_NO_NEW_PRIVS` and `PR_SET_SECCOMP`.
    const FILTER: &str = "import ctypes, os, struct, sys
number, first = int(sys.argv[1]), int(sys.argv[2])
steps = [(0x20, 0, 0, 0), (0x15, 0, 3, number), (0x20, 0, 0, 16),
         (0x15, 0, int(first >= 0), max(first, 0)), (6, 0, 0, 0x50016), (6, 0, 0, 0x7FFF0000)]
code = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *step) for step in steps))
prctl = ctypes.CDLL(None).prctl
assert prctl(38, 1, 0, 0, 0) == 0
assert prctl(22, 2, struct.pack('HP', len(steps), ctypes.addressof(code)), 0, 0) == 0
os.execv(sys.argv[3], sys.argv[3:])";

    let mut command = Command::new("python3");
    let first = first.map_or("-1".to_owned(), |first| first.to_string());
    command.args(["-c", FILTER, &number.to_string(), &first, HUSTINGS]);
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
