//! Measures the time from a killed child to its successor's start, and resident memory (Linux).
//! Trials alternate between `hustings run` with default settings and `etcdctl lock` on three etcd
//! members.
//!
//! ```sh
//! cargo build --release -p hustings-cli
//! cargo bench -p hustings-benches --bench run -- [TRIALS] [no-etcd]
//! ```
//!
//! `etcd` and `etcdctl` must be on PATH. `HUSTINGS_PROGRAM` names another `hustings` than the one that
//! was built with this benchmark's profile. If `HUSTINGS_RELEASED` names a folder with the `hustings`
//! of another release, that is measured, too.
//!
//! Each system has three contenders. The child is this program, and it has started when it has
//! connected to the benchmark's socket. Each child runs for 5.5 s before it is killed, which is
//! longer than any backoff, so no trial includes one. `etcdctl lock` exits with its child, and is
//! started again between trials.

#[path = "../../../tests/support/ports.rs"]
mod ports;

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use std::{env, thread};

use hustings_benches::processes::{Failure, format_percentiles, percentile};
use rustix::process::{Pid, Signal, kill_process};

const ETCDCTL: &str = "etcdctl lock";
const NAMES: [&str; 3] = ["a", "b", "c"];
/// The minimum time for which a child runs before it is killed.
const CHILD_RUN_MIN: Duration = Duration::from_millis(5500);
/// Trials are spread over the default interval between heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_mins(1);
/// A short run, for `cargo test --benches`.
const SMOKE_TEST_ARGUMENTS: &str = "2 no-etcd";

/// Three contenders for one job.
struct System {
    name: &'static str,
    commands: Vec<Command>,
    contenders: Vec<Running>,
    starts: Receiver<Start>,
    log: PathBuf,
    /// The child that runs now.
    current: Option<Start>,
    times: Vec<Duration>,
    /// Trials in which the same contender started the next child. They count in `times`.
    not_handed_over: usize,
    /// Peak resident kB of the contender that runs the child, and of its guard processes.
    resident_kb: [Option<u64>; 2],
}

/// A child's connection to the benchmark, which marks its start.
struct Start {
    at: Instant,
    contender: usize,
    child: u32,
    /// The child exits when this is closed.
    _connection: UnixStream,
}

/// Killed when dropped.
struct Running(Child);

fn main() -> ExitCode {
    let result = match &env::args().collect::<Vec<_>>()[..] {
        [_, word, socket, contender] if word == "child" => child(socket, contender),
        _ => measure(&hustings_benches::arguments(SMOKE_TEST_ARGUMENTS)),
    };
    if let Err(error) = result {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn child(socket: &str, contender: &str) -> Result<(), Failure> {
    let mut connection = UnixStream::connect(socket)?;
    connection.write_all(format!("{contender} {}\n", std::process::id()).as_bytes())?;
    connection.read_to_end(&mut Vec::new())?;
    Ok(())
}

fn measure(words: &[String]) -> Result<(), Failure> {
    let mut trials = 100_u32;
    let mut with_etcd = true;
    for word in words {
        match word.parse() {
            Ok(number @ 1..) => trials = number,
            _ if word == "no-etcd" => with_etcd = false,
            _ => return Err(format!("{word:?} is neither a number of trials nor no-etcd").into()),
        }
    }

    let program = program()?;
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let etcd = if with_etcd { Some(etcd(dir)?) } else { None };
    let mut systems = vec![System::start("hustings run", supervisors(&program, dir), dir)?];
    if let Some(released) = env::var_os("HUSTINGS_RELEASED") {
        let members = supervisors(&Path::new(&released).join("hustings"), &dir.join("released"));
        systems.push(System::start("released hustings run", members, dir)?);
    }
    if let Some((_, endpoints)) = &etcd {
        let lock = |_| {
            let mut command = etcdctl(endpoints);
            command.args(["lock", "job"]);
            command
        };
        systems.push(System::start(ETCDCTL, NAMES.map(lock), dir)?);
    }

    for trial in 0..trials {
        // Pause equally before each system, so that none profits from a CPU that another just woke.
        let pause = (CHILD_RUN_MIN + HEARTBEAT * trial / trials) / u32::try_from(systems.len())?;
        for system in &mut systems {
            thread::sleep(pause);
            system.trial()?;
        }
    }
    report(&program, &systems);
    Ok(())
}

fn report(program: &Path, systems: &[System]) {
    let median = |system: &System| percentile(system.times.clone(), 50).unwrap_or_default();
    println!("{} trials of {}\n", systems[0].times.len(), program.display());
    println!("| | kill to start, ms, p50 / p99 | p50 ratio | resident MB | its guard, MB |");
    println!("|---|---|---|---|---|");
    for system in systems {
        let name = system.name;
        let times = format_percentiles(system.times.clone());
        let ratio = median(system).div_duration_f64(median(&systems[0]));
        let megabytes = |kb: u64| format!("{:.1}", kb as f64 * 1024.0 / 1e6);
        let [own, guard] = system.resident_kb.map(|kb| kb.map_or("-".to_owned(), megabytes));
        println!("| {name} | {times} | {ratio:.2} | {own} | {guard} |");
    }

    for System { name, not_handed_over, .. } in systems.iter().filter(|it| it.not_handed_over > 0) {
        println!("\nIn {not_handed_over} trials the same {name} started the next child.");
    }
    println!(
        "\nResident memory is the largest VmRSS seen. It includes shared pages of the program."
    );
}

impl System {
    fn start(name: &'static str, commands: [Command; 3], dir: &Path) -> Result<System, Failure> {
        let socket = dir.join(name.replace(' ', "-"));
        let log = socket.with_extension("log");
        let starts = listen(&socket)?;

        let mut commands = Vec::from(commands);
        for (contender, command) in commands.iter_mut().enumerate() {
            command.arg("--").arg(env::current_exe()?).arg("child").arg(&socket);
            command.arg(contender.to_string());
            command.stderr(File::options().create(true).append(true).open(&log)?);
        }
        let contenders = commands.iter_mut().map(Running::start).collect::<Result<_, _>>()?;

        let mut system = System {
            name,
            commands,
            contenders,
            starts,
            log,
            current: None,
            times: Vec::new(),
            not_handed_over: 0,
            resident_kb: [None; 2],
        };
        system.current = Some(system.next_start()?);
        Ok(system)
    }

    fn trial(&mut self) -> Result<(), Failure> {
        // A start between trials means that the job has moved by itself.
        let old = self.starts.try_iter().last().or(self.current.take()).ok_or("no child runs")?;
        let parent = self.contenders[old.contender].0.id();
        let guards = descendants(parent).into_iter().filter(|process| *process != old.child);
        let seen = [resident_kb(parent), guards.filter_map(resident_kb).reduce(|a, b| a + b)];
        self.resident_kb = [0, 1].map(|index| self.resident_kb[index].max(seen[index]));

        let killed = Instant::now();
        kill_process(Pid::from_raw(old.child.try_into()?).ok_or("no process")?, Signal::KILL)?;
        let new = self.next_start()?;
        self.times.push(new.at - killed);
        self.not_handed_over += usize::from(new.contender == old.contender);
        self.current = Some(new);

        if self.name == ETCDCTL {
            let loser = &mut self.contenders[old.contender];
            loser.0.wait()?;
            *loser = Running::start(&mut self.commands[old.contender])?;
        }
        Ok(())
    }

    fn next_start(&self) -> Result<Start, Failure> {
        self.starts.recv_timeout(TIMEOUT).map_err(|_| {
            let log = fs::read_to_string(&self.log).unwrap_or_default();
            format!("{} started no child in {TIMEOUT:?}:\n{log}", self.name).into()
        })
    }
}

fn listen(socket: &Path) -> Result<Receiver<Start>, Failure> {
    let listener = UnixListener::bind(socket)?;
    let (sender, starts) = channel();
    thread::spawn(move || -> Option<()> {
        loop {
            let (connection, _) = listener.accept().ok()?;
            let at = Instant::now();
            let line = BufReader::new(&connection).lines().next()?.ok()?;
            let (contender, child) = line.split_once(' ')?;
            let contender = contender.parse().ok()?;
            let child = child.parse().ok()?;
            sender.send(Start { at, contender, child, _connection: connection }).ok()?;
        }
    });
    Ok(starts)
}

impl Running {
    fn start(command: &mut Command) -> Result<Running, Failure> {
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn();
        child.map(Running).map_err(|error| not_started(command, &error))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

fn not_started(command: &Command, error: &std::io::Error) -> Failure {
    let program = command.get_program().display();
    format!("cannot start {program}: {error}. Put etcd and etcdctl on PATH, or pass no-etcd").into()
}

/// Finds the `hustings` binary of this benchmark's profile, in `target/PROFILE`.
fn program() -> Result<PathBuf, Failure> {
    let profile = if cfg!(debug_assertions) { "debug" } else { "release" };
    let beside = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name(profile).join("hustings");
    let program = env::var_os("HUSTINGS_PROGRAM").map_or(beside, PathBuf::from);
    if program.is_file() {
        return Ok(program);
    }

    let release = if cfg!(debug_assertions) { "" } else { " --release" };
    let build = format!("cargo build{release} -p hustings-cli");
    let remedy = format!("run `{build}`, or set HUSTINGS_PROGRAM to its absolute path");
    Err(format!("{} is missing: {remedy}", program.display()).into())
}

fn supervisors(program: &Path, dir: &Path) -> [Command; 3] {
    let addresses = NAMES.map(|_| ports::free());
    [0, 1, 2].map(|index| {
        let mut command = clean_command(program);
        command.args(["run", "--id", NAMES[index], "--listen", &addresses[index], "--data"]);
        command.arg(dir.join(NAMES[index]));
        for peer in (0..3).filter(|peer| *peer != index) {
            command.arg("--peer").arg(format!("{}={}", NAMES[peer], addresses[peer]));
        }
        command
    })
}

/// Starts three etcd members. Returns them and their client URLs once all are healthy.
fn etcd(dir: &Path) -> Result<(Vec<Running>, String), Failure> {
    let [peers, clients] = [(); 2].map(|()| NAMES.map(|_| format!("http://{}", ports::free())));
    let cluster = [0, 1, 2].map(|index| format!("{}={}", NAMES[index], peers[index])).join(",");
    let start = |index: usize| {
        let peer = &peers[index];
        let client = &clients[index];
        let mut command = clean_command("etcd");
        command.args(["--name", NAMES[index], "--initial-cluster", &cluster, "--data-dir"]);
        command.arg(dir.join(format!("etcd-{index}"))).stderr(Stdio::null());
        command.args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]);
        command.args(["--listen-client-urls", client, "--advertise-client-urls", client]);
        Running::start(&mut command)
    };
    let members = (0..3).map(start).collect::<Result<_, _>>()?;

    let endpoints = clients.join(",");
    let began = Instant::now();
    let mut health = etcdctl(&endpoints);
    health.args(["endpoint", "health"]);
    loop {
        let output = health.output().map_err(|error| not_started(&health, &error))?;
        if output.status.success() {
            return Ok((members, endpoints));
        }
        if began.elapsed() > TIMEOUT {
            let why = String::from_utf8_lossy(&output.stderr);
            return Err(format!("etcd is not healthy after {TIMEOUT:?}: {why}").into());
        }
    }
}

fn etcdctl(endpoints: &str) -> Command {
    let mut command = clean_command("etcdctl");
    command.args(["--endpoints", endpoints]);
    command
}

/// Returns a command that inherits only PATH, since other variables could change its settings.
fn clean_command(program: impl AsRef<Path>) -> Command {
    let mut command = Command::new(program.as_ref());
    command.env_clear().envs(env::var_os("PATH").map(|path| ("PATH", path)));
    command
}

fn descendants(process: u32) -> Vec<u32> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let lists = threads.filter_map(|it| fs::read_to_string(it.path().join("children")).ok());
    let list = lists.collect::<Vec<_>>().join(" ");
    let children = list.split_whitespace().filter_map(|child| child.parse().ok());
    children.flat_map(|child| [vec![child], descendants(child)].concat()).collect()
}

fn resident_kb(process: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    status.split_once("VmRSS:")?.1.split_whitespace().next()?.parse().ok()
}
