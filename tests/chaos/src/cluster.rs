//! Starts and signals the members' processes, each on its own host, and reads their histories.
//!
//! A *life* is one process of a member, and its *history* is the file in which it records its work
//! and each passed *guard check* (`Leadership::is_exclusive`). A *twin* is a second process on a
//! copy of a member's disk, and a *stranger* is an unauthenticated client. An argument `at` is a
//! member's index.

mod roster;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::process::{Pid, Signal, kill_process};

pub use self::roster::Configuration;
use crate::checker::{Life, Span};
use crate::clocks::Clocks;
use crate::disk::{self, DiskFault, Disks};
use crate::history::{self, Entry};
use crate::monotonic;
use crate::network::{self, Host, Links};
use crate::stranger::Plan;
use crate::work::Kind;

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
/// The port on which members listen.
pub const PORT: u16 = 7300;
/// The DNS domain of the members, if [`ChaosCluster::named`] is set.
pub const DOMAIN: &str = "chaos";
/// The number of newest histories that are always polled, because a twin or an exiting process may
/// still write them.
const RECENT: usize = 8;

/// Reads a history file incrementally while its process appends to it.
#[derive(Debug)]
struct HistoryReader {
    life: Life,
    path: PathBuf,
    /// The number of bytes read so far.
    read: u64,
    /// An incomplete last line.
    rest: String,
}

#[derive(Debug)]
struct Member {
    name: &'static str,
    lives: usize,
    process: Option<Child>,
    /// The index of its current life in `ChaosCluster::readers`.
    reader: usize,
    /// The time of SIGSTOP, while it is suspended.
    stopped: Option<u64>,
    /// Whether it has been sent SIGTERM.
    leaves: bool,
    /// The host that it is on.
    place: u8,
    /// If `None`, the member is started with all members as peers, at their current addresses.
    configuration: Option<Configuration>,
}

impl Member {
    fn new(name: &'static str, place: u8) -> Member {
        Member {
            name,
            lives: 0,
            process: None,
            reader: 0,
            stopped: None,
            leaves: false,
            place,
            configuration: None,
        }
    }
}

/// The data that a finished run has recorded.
#[derive(Debug, Default)]
pub struct Recording {
    /// The history of each life in the group `main`.
    pub lives: Vec<Life>,
    /// The histories of each additional group.
    pub other_groups: BTreeMap<String, Vec<Life>>,
    /// Unexpected exits: the time of detection, and a description.
    pub ended: Vec<(u64, String)>,
    /// The numbers of syncs that hung and that failed.
    pub syncs: [usize; 2],
}

/// The members, with their hosts, network and disks.
#[derive(Debug)]
pub struct ChaosCluster {
    folder: PathBuf,
    program: PathBuf,
    hosts: Vec<Host>,
    /// The network between them.
    pub links: Links,
    members: Vec<Member>,
    /// The disk control files of removed members.
    retired: Vec<PathBuf>,
    readers: Vec<HistoryReader>,
    /// For each history of an additional group: the group, the life's index in `readers`, and the
    /// reader.
    other_groups: Vec<(String, usize, HistoryReader)>,
    random: StdRng,
    kinds: Vec<Kind>,
    clocks: Clocks,
    disks: Disks,
    /// Extra arguments for every member.
    pub arguments: Vec<String>,
    /// The member and time of the latest guard check that passed.
    newest: Option<(usize, u64)>,
    /// The fence of that check.
    fence: u64,
    /// Whether peers are configured by DNS name instead of by address.
    pub named: bool,
    /// The length in bytes to which leaders pad their proclaimed values.
    pub value: usize,
    /// Unexpected exits: the time of detection, and a description.
    pub ended: Vec<(u64, String)>,
}

impl ChaosCluster {
    /// Creates a host for each member, and `others` spare hosts. A stranger and a twin need one
    /// each.
    ///
    /// # Errors
    /// This machine lacks a required program or permission.
    pub fn new(
        folder: PathBuf,
        (members, others): (usize, usize),
        kinds: &[Kind],
        clocks: Clocks,
        seed: u64,
    ) -> Result<ChaosCluster, String> {
        let hosts = u8::try_from(members + others).map_err(|error| error.to_string())?;
        let (hosts, links) = network::build(hosts, seed)?;
        for part in ["history", "out", "data", "orders"] {
            fs::create_dir_all(folder.join(part))
                .map_err(|error| format!("a temporary folder ({error})"))?;
        }
        let disks = Disks::build(&folder)?;

        let member = |(at, name)| Member::new(name, Self::host(at));
        Ok(ChaosCluster {
            folder,
            program: std::env::current_exe().map_err(|error| error.to_string())?,
            hosts,
            links,
            members: NAMES.into_iter().take(members).enumerate().map(member).collect(),
            retired: Vec::new(),
            readers: Vec::new(),
            other_groups: Vec::new(),
            random: StdRng::seed_from_u64(seed ^ 1),
            kinds: kinds.to_vec(),
            clocks,
            disks,
            arguments: Vec::new(),
            newest: None,
            fence: 0,
            named: false,
            value: 0,
            ended: Vec::new(),
        })
    }

    /// Links the strangers' host directly to each member, so that floods bypass the switch.
    ///
    /// # Errors
    /// A link cannot be created.
    pub fn open_to_strangers(&self) -> io::Result<()> {
        let (members, others) = self.hosts.split_at(self.members.len());
        members.iter().zip(1..).try_for_each(|(member, number)| {
            network::connect(&others[0], member, number).map_err(io::Error::other)
        })
    }

    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// The name of a member.
    pub fn name(&self, at: usize) -> &'static str {
        self.members[at].name
    }

    /// Returns a host by its number, counted from 1.
    pub fn machine(&self, host: u8) -> &Host {
        &self.hosts[usize::from(host) - 1]
    }

    /// The host that a member is on.
    pub fn place(&self, at: usize) -> u8 {
        self.members[at].place
    }

    /// Sets the host for a stopped member's next start.
    pub fn move_to(&mut self, at: usize, host: u8) {
        self.members[at].place = host;
    }

    /// Whether a leader has worked after `since`, and every member knows that leader.
    pub fn agrees(&self, since: u64) -> bool {
        let knows = |member: &Member| {
            let entries = &self.readers[member.reader].life.entries;
            let newest = entries.iter().rev().find_map(|entry| match entry {
                Entry::Knows { term, .. } => Some(*term),
                _ => None,
            });
            newest == Some(self.fence)
        };
        self.newest() > since && self.members.iter().all(knows)
    }

    /// Returns the number of values that the members' current lives have proclaimed.
    pub fn proclaimed(&self) -> usize {
        let entries = |member: &Member| &self.readers[member.reader].life.entries;
        let proclaimed = |entry: &&Entry| matches!(entry, Entry::Proclaimed { .. });
        self.members.iter().map(|member| entries(member).iter().filter(proclaimed).count()).sum()
    }

    /// Starts a separate single-member cluster on `host`, with the same cluster name and the name
    /// of member `at`.
    ///
    /// # Errors
    /// The process cannot be spawned.
    pub fn other_cluster(&self, at: usize, host: u8) -> io::Result<Child> {
        let name = self.name(at);
        let mut command = self.command("member", host, "other")?;
        command.arg(format!("{name}={}:{PORT}", network::address(host))).args(["--name", name]);
        command.arg("--data").arg(self.folder.join("data").join("other"));
        command.arg("--history").arg(self.folder.join("other"));
        command.args(["--kind", Kind::Guarded.name(), "--seed", "1"]);
        self.machine(host).spawn(command)
    }

    /// Returns the number of a member's threads.
    pub fn threads(&self, at: usize) -> usize {
        let process = self.members[at].process.as_ref();
        let tasks = process.map(|child| fs::read_dir(format!("/proc/{}/task", child.id())));
        tasks.and_then(Result::ok).map_or(0, Iterator::count)
    }

    /// The host on which a member begins.
    pub fn host(at: usize) -> u8 {
        u8::try_from(at + 1).unwrap_or(u8::MAX)
    }

    /// Returns the member whose guard check passed most recently.
    pub fn leader(&self) -> Option<usize> {
        self.newest.map(|(at, _)| at)
    }

    /// Returns the time of the latest guard check that passed, or 0.
    pub fn newest(&self) -> u64 {
        self.newest.map_or(0, |(_, at)| at)
    }

    fn peers(&self) -> String {
        let pairs = self.members.iter().map(|Member { name, place, .. }| match self.named {
            true => format!("{name}={name}.{DOMAIN}:{PORT}"),
            false => format!("{name}={}:{PORT}", network::address(*place)),
        });
        pairs.collect::<Vec<_>>().join(",")
    }

    /// A member's data directory.
    pub fn data(&self, at: usize) -> PathBuf {
        self.folder.join("data").join(self.members[at].name)
    }

    fn disk_control_file(&self, at: usize) -> PathBuf {
        self.folder.join("orders").join(self.members[at].name)
    }

    /// Returns a command that runs this program in `role`. Except for `burn`, it ends with
    /// `--peers`, whose value the caller must add.
    fn command(&self, role: &str, host: u8, out: &str) -> io::Result<Command> {
        let mut command = Command::new(&self.program);
        let out =
            File::options().create(true).append(true).open(self.folder.join("out").join(out))?;
        command
            .arg(role)
            .stdin(Stdio::null())
            .stdout(out.try_clone()?)
            .stderr(out)
            .env("RUST_BACKTRACE", "1");
        if role != "burn" {
            command
                .arg("--listen")
                .arg(format!("{}:{PORT}", network::address(host)))
                .arg("--peers");
        }
        Ok(command)
    }

    /// Spawns a life of a member or of its twin, and starts to track its history.
    fn spawn_life(
        &mut self,
        at: usize,
        life_name: String,
        host: u8,
        peers: String,
        data: &Path,
    ) -> io::Result<Child> {
        let path = self.folder.join("history").join(&life_name);
        let kind = self.kinds[self.random.random_range(0..self.kinds.len())];

        let mut command = self.command("member", host, &life_name)?;
        command.arg(peers).arg("--name").arg(self.members[at].name).arg("--data").arg(data);
        command.arg("--history").arg(&path).arg("--kind").arg(kind.name());
        command.arg("--seed").arg(self.random.random::<u32>().to_string());
        command.arg("--value").arg(self.value.to_string());
        command.args(&self.arguments);
        let configuration = self.members[at].configuration.as_ref();
        command.args(configuration.map(Configuration::arguments).unwrap_or_default());

        for group in configuration.iter().flat_map(|configuration| &configuration.groups) {
            let life = Life { name: format!("{life_name}/{group}"), ..Life::default() };
            let reader = HistoryReader::new(life, history::of_group(&path, group));
            self.other_groups.push((group.clone(), self.readers.len(), reader));
        }

        let clock = self.clocks.rate(at, &mut self.random);
        if let Some(rate) = clock {
            command.arg("--clock").arg(rate.to_string());
        }
        self.disks.mount(&mut command, &self.disk_control_file(at));

        let child = self.hosts[usize::from(host) - 1].spawn(command)?;
        let life = Life { name: life_name, clock, ..Life::default() };
        self.readers.push(HistoryReader::new(life, path));
        Ok(child)
    }

    /// Starts a member that does not run.
    ///
    /// # Errors
    /// The process cannot be spawned.
    pub fn start(&mut self, at: usize) -> io::Result<()> {
        if self.members[at].process.is_some() {
            return Ok(());
        }

        self.members[at].lives += 1;
        let life = format!("{}.{}", self.members[at].name, self.members[at].lives);
        let own = self.members[at].configuration.as_ref().map(Configuration::peers);
        let peers = own.unwrap_or_else(|| self.peers());
        let data = self.data(at);
        let place = self.place(at);
        let child = self.spawn_life(at, life, place, peers, &data)?;

        let member = &mut self.members[at];
        member.process = Some(child);
        member.reader = self.readers.len() - 1;
        member.stopped = None;
        member.leaves = false;
        Ok(())
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self, at: usize) {
        self.resume(at);
        if let Some(child) = self.members[at].process.take() {
            end(child);
        }
    }

    /// Sends SIGTERM.
    pub fn terminate(&mut self, at: usize) {
        self.members[at].leaves = true;
        self.signal(at, Signal::TERM);
    }

    /// Whether the member has exited. If so, it no longer counts as running.
    pub fn has_left(&mut self, at: usize) -> bool {
        let member = &mut self.members[at];
        let left =
            member.process.as_mut().is_none_or(|child| matches!(child.try_wait(), Ok(Some(_))));
        if left {
            member.process = None;
        }
        left
    }

    /// Sends SIGSTOP.
    pub fn stop(&mut self, at: usize) {
        self.signal(at, Signal::STOP);
        self.members[at].stopped.get_or_insert_with(monotonic::now);
    }

    /// Sends SIGCONT if the member is suspended, and records the suspension.
    pub fn resume(&mut self, at: usize) {
        let Some(from) = self.members[at].stopped.take() else { return };
        self.signal(at, Signal::CONT);
        let reader = self.members[at].reader;
        self.readers[reader].life.stops.push(Span { from, to: monotonic::now() });
    }

    fn signal(&self, at: usize, signal: Signal) {
        if let Some(child) = &self.members[at].process {
            let _ = kill_process(Pid::from_child(child), signal);
        }
    }

    /// Deletes the data of a member that does not run.
    pub fn wipe(&self, at: usize) {
        let _ = fs::remove_dir_all(self.data(at));
    }

    /// Sets or clears the fault of a member's disk.
    pub fn set_disk_fault(&self, at: usize, fault: Option<DiskFault>) {
        let _ = match fault {
            Some(fault) => fs::write(self.disk_control_file(at), fault.word()),
            None => fs::remove_file(self.disk_control_file(at)),
        };
    }

    /// Returns the number of syncs that this kind of fault has affected so far, on all disks.
    pub fn affected_syncs(&self, fault: DiskFault) -> usize {
        let files = (0..self.members.len())
            .map(|at| self.disk_control_file(at))
            .chain(self.retired.clone());
        let counts = files.map(|file| disk::affected_syncs(&file));
        counts.map(|[hung, failed]| if fault == DiskFault::Hang { hung } else { failed }).sum()
    }

    /// Whether the member's current life has recorded that its disk may vote.
    pub fn may_vote(&self, at: usize) -> bool {
        self.wrote(at, |entry| matches!(entry, Entry::Named { .. }))
    }

    /// Whether the member's current life has recorded a matching entry.
    pub fn wrote(&self, at: usize, is: impl Fn(&Entry) -> bool) -> bool {
        self.life(at).entries.iter().any(is)
    }

    /// The present life of a member, as far as it was read.
    pub fn life(&self, at: usize) -> &Life {
        &self.readers[self.members[at].reader].life
    }

    /// Returns the directory with all files of this run.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Polls the cluster until a condition holds. Returns false after `nanos`.
    ///
    /// # Errors
    /// A member that had ended cannot be started again.
    pub fn wait(&mut self, nanos: u64, is: impl Fn(&ChaosCluster) -> bool) -> io::Result<bool> {
        let until = monotonic::now() + nanos;
        loop {
            self.poll()?;
            if is(self) {
                return Ok(true);
            }
            if monotonic::now() > until {
                return Ok(false);
            }
            std::thread::sleep(Duration::from_millis(3));
        }
    }

    /// Replaces `to` with a copy of the regular files in a member's data directory.
    fn copy(&self, at: usize, to: &Path) -> io::Result<()> {
        let _ = fs::remove_dir_all(to);
        fs::create_dir_all(to)?;
        for file in fs::read_dir(self.data(at))? {
            let file = file?;
            if file.file_type()?.is_file() {
                fs::copy(file.path(), to.join(file.file_name()))?;
            }
        }
        Ok(())
    }

    /// Starts a second process with a member's name, on a copy of its disk, on another host.
    ///
    /// # Errors
    /// The process cannot be spawned.
    pub fn twin(&mut self, at: usize) -> io::Result<Child> {
        let host = Self::host(self.members.len() + 1);
        let data = self.folder.join("data").join("twin");
        self.copy(at, &data)?;

        let name = self.name(at);
        let old = network::address(Self::host(at));
        let new = network::address(host);
        let peers = self.peers().replace(&format!("{name}={old}:"), &format!("{name}={new}:"));
        let life = format!("{name}-twin.{}", self.readers.len());
        self.spawn_life(at, life, host, peers, &data)
    }

    /// Starts a stranger on a host of its own.
    ///
    /// # Errors
    /// The process cannot be spawned.
    pub fn stranger(&mut self, plan: Plan) -> io::Result<Child> {
        self.stranger_on(Self::host(self.members.len()), plan, &[])
    }

    /// Starts a stranger on `host`. Its output goes to `out/<plan>`.
    ///
    /// # Errors
    /// The process cannot be spawned.
    pub fn stranger_on(&mut self, host: u8, plan: Plan, more: &[&str]) -> io::Result<Child> {
        let data = self.folder.join("data").join(plan.name());
        self.copy(0, &data)?;

        let mut command = self.command("stranger", host, plan.name())?;
        command
            .arg(self.peers())
            .arg("--plan")
            .arg(plan.name())
            .arg("--copy")
            .arg(data)
            .arg("--of")
            .arg(self.name(0))
            .args(more);
        self.hosts[usize::from(host) - 1].spawn(command)
    }

    /// Starts a process that keeps every core busy.
    ///
    /// # Errors
    /// The process cannot be spawned.
    pub fn burn(&self) -> io::Result<Child> {
        self.command("burn", 1, "burn")?.spawn()
    }

    /// Restarts members that exited unexpectedly, and reads new history entries.
    ///
    /// # Errors
    /// A member cannot be restarted.
    pub fn poll(&mut self) -> io::Result<()> {
        self.restart_exited()?;
        self.read_histories();
        Ok(())
    }

    fn restart_exited(&mut self) -> io::Result<()> {
        for at in 0..self.members.len() {
            let Some(Ok(Some(status))) = self.members[at].process.as_mut().map(Child::try_wait)
            else {
                continue;
            };
            if self.members[at].leaves && status.success() {
                continue;
            }

            let life = self.readers[self.members[at].reader].life.name.clone();
            self.ended.push((monotonic::now(), format!("{life} ended by itself: {status}")));
            self.members[at].process = None;
            self.start(at)?;
        }
        Ok(())
    }

    fn read_histories(&mut self) {
        let recent = self.readers.len().saturating_sub(RECENT);
        let current: Vec<usize> = self.members.iter().map(|member| member.reader).collect();
        let written = self
            .readers
            .iter_mut()
            .enumerate()
            .filter(|(at, _)| *at >= recent || current.contains(at));

        for (_, reader) in written {
            for entry in reader.read_new() {
                if let Entry::Yes { fence, after, .. } = entry
                    && self.newest.is_none_or(|(_, newest)| after > newest)
                {
                    let name = reader.life.name.split(['.', '-']).next();
                    let at = self.members.iter().position(|member| Some(member.name) == name);
                    self.newest = at.map(|at| (at, after)).or(self.newest);
                    self.fence = fence;
                }
            }
        }
    }

    /// Kills all members, and reads the rest of their histories.
    pub fn finish(mut self) -> Recording {
        for at in 0..self.members.len() {
            self.kill(at);
        }
        for reader in &mut self.readers {
            reader.read_new();
        }

        let syncs = [DiskFault::Hang, DiskFault::Fail].map(|fault| self.affected_syncs(fault));
        Recording {
            other_groups: self.lives_in_other_groups(),
            lives: self.readers.into_iter().map(|reader| reader.life).collect(),
            ended: self.ended,
            syncs,
        }
    }
}

impl HistoryReader {
    fn new(life: Life, path: PathBuf) -> HistoryReader {
        HistoryReader { life, path, read: 0, rest: String::new() }
    }

    /// Reads the complete lines that were appended since the last call.
    fn read_new(&mut self) -> Vec<Entry> {
        // The process may not have created the file yet.
        let Ok(mut file) = File::open(&self.path) else { return Vec::new() };
        let read =
            file.seek(SeekFrom::Start(self.read)).and_then(|_| file.read_to_string(&mut self.rest));
        self.read += u64::try_from(read.unwrap_or(0)).unwrap_or(0);

        let whole = self.rest.rfind('\n').map_or(0, |at| at + 1);
        let entries = history::read(&self.rest[..whole]);
        self.rest.drain(..whole);
        self.life.entries.extend(&entries);
        entries
    }
}

/// Kills a process and waits for its exit.
pub fn end(mut child: Child) {
    let _ = child.kill();
    let _ = child.wait();
}
