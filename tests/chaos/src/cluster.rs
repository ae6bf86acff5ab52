//! The members' processes, each on a host of its own, and what they have written so far.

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
use crate::checker::{Span, StartId};
use crate::clocks::Clocks;
use crate::disk::{self, Disks, UserCommand};
use crate::history::{self, Entry};
use crate::monotonic;
use crate::network::{self, Host, Links};
use crate::stranger::Plan;
use crate::work::Kind;

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
/// Where members listen.
pub const PORT: u16 = 7300;
/// Of the names of members, where they have names.
pub const DOMAIN: &str = "chaos";
/// How many diaries may still be written by processes that are ending, or that are no member.
const RECENT: usize = 8;

/// A history that is still written, as far as it was read.
#[derive(Debug)]
struct Chapter {
    start_id: StartId,
    path: PathBuf,
    read: u64,
    rest: String,
}

#[derive(Debug)]
struct Member {
    name: &'static str,
    lives: usize,
    process: Option<Child>,
    /// Its newest history.
    chapter: usize,
    stopped: Option<u64>,
    /// It was asked to.
    leaves: bool,
    /// The host that it is on.
    place: u8,
    /// Without one it lists all members, at their current addresses.
    configuration: Option<Configuration>,
}

impl Member {
    fn new(name: &'static str, place: u8) -> Member {
        Member {
            name,
            lives: 0,
            process: None,
            chapter: 0,
            stopped: None,
            leaves: false,
            place,
            configuration: None,
        }
    }
}

/// What a run leaves behind.
#[derive(Debug, Default)]
pub struct Remains {
    /// What every life wrote.
    pub lives: Vec<StartId>,
    /// The same for each group beside `main`.
    pub other_groups: BTreeMap<String, Vec<StartId>>,
    /// Members that ended although nobody ended them, and when that was seen.
    pub ended: Vec<(u64, String)>,
    /// How many syncs hung, and how many failed.
    pub syncs: [usize; 2],
}

/// All members, and whatever else runs beside them.
#[derive(Debug)]
pub struct Cluster {
    folder: PathBuf,
    program: PathBuf,
    hosts: Vec<Host>,
    /// The network between them.
    pub links: Links,
    members: Vec<Member>,
    /// The files that ordered the disks of former members.
    retired: Vec<PathBuf>,
    chapters: Vec<Chapter>,
    /// The histories of groups beside `main`: the group, and which of `chapters` is of the same life.
    other_groups: Vec<(String, usize, Chapter)>,
    random: StdRng,
    kinds: Vec<Kind>,
    clocks: Clocks,
    disks: Disks,
    /// What every member is told beside its own.
    pub arguments: Vec<String>,
    /// Who said last that its guard says yes, and when.
    newest: Option<(usize, u64)>,
    /// Under which fence.
    fence: u64,
    /// Members are told names instead of addresses.
    pub named: bool,
    /// How long the value is that leaders proclaim; 0 is a short one.
    pub value: usize,
    /// Members that ended although nobody ended them, and when that was seen.
    pub ended: Vec<(u64, String)>,
}

impl Cluster {
    /// Hosts for so many members, and others: a stranger and a twin need one each.
    ///
    /// # Errors
    /// What is missing on this machine.
    pub fn new(
        folder: PathBuf,
        (members, others): (usize, usize),
        kinds: &[Kind],
        clocks: Clocks,
        seed: u64,
    ) -> Result<Cluster, String> {
        let hosts = u8::try_from(members + others).map_err(|error| error.to_string())?;
        let (hosts, links) = network::build(hosts, seed)?;
        for part in ["history", "out", "data", "orders"] {
            fs::create_dir_all(folder.join(part))
                .map_err(|error| format!("a temporary folder ({error})"))?;
        }
        let disks = Disks::build(&folder)?;
        let member = |(at, name)| Member::new(name, Self::host(at));
        Ok(Cluster {
            folder,
            program: std::env::current_exe().map_err(|error| error.to_string())?,
            hosts,
            links,
            members: NAMES.into_iter().take(members).enumerate().map(member).collect(),
            retired: Vec::new(),
            chapters: Vec::new(),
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

    /// Gives strangers cables of their own to every member: they may be many.
    ///
    /// # Errors
    /// It is not permitted.
    pub fn open_to_strangers(&self) -> io::Result<()> {
        let (members, others) = self.hosts.split_at(self.members.len());
        members.iter().zip(1..).try_for_each(|(member, number)| {
            network::connect(&others[0], member, number).map_err(io::Error::other)
        })
    }

    /// How many members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// The name of a member.
    pub fn name(&self, at: usize) -> &'static str {
        self.members[at].name
    }

    /// A host, for what is no member.
    pub fn machine(&self, host: u8) -> &Host {
        &self.hosts[usize::from(host) - 1]
    }

    /// The host that a member is on.
    pub fn place(&self, at: usize) -> u8 {
        self.members[at].place
    }

    /// A member that does not run is on that host from now on.
    pub fn move_to(&mut self, at: usize, host: u8) {
        self.members[at].place = host;
    }

    /// Whether somebody has worked since then, and every member takes it for the leader.
    pub fn agrees(&self, since: u64) -> bool {
        let knows = |member: &Member| {
            let entries = &self.chapters[member.chapter].start_id.entries;
            let newest = entries.iter().rev().find_map(|entry| match entry {
                Entry::Knows { term, .. } => Some(*term),
                _ => None,
            });
            newest == Some(self.fence)
        };
        self.newest() > since && self.members.iter().all(knows)
    }

    /// How many values the members' present lives have proclaimed.
    pub fn proclaimed(&self) -> usize {
        let entries = |member: &Member| &self.chapters[member.chapter].start_id.entries;
        let proclaimed = |entry: &&Entry| matches!(entry, Entry::Proclaimed { .. });
        self.members.iter().map(|member| entries(member).iter().filter(proclaimed).count()).sum()
    }

    /// Starts a cluster of one on another host, with the name of this one and of a member of it.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn other_cluster(&self, at: usize, host: u8) -> io::Result<Child> {
        let name = self.name(at);
        let mut command = self.command("member", host, "other")?;
        command.arg(format!("{name}={}:{PORT}", network::address(host))).args(["--name", name]);
        command.arg("--data").arg(self.folder.join("data").join("other"));
        command.arg("--history").arg(self.folder.join("other"));
        command.args(["--kind", Kind::Asks.name(), "--seed", "1"]);
        self.machine(host).spawn(command)
    }

    /// How many threads a member has.
    pub fn threads(&self, at: usize) -> usize {
        let process = self.members[at].process.as_ref();
        let tasks = process.map(|child| fs::read_dir(format!("/proc/{}/task", child.id())));
        tasks.and_then(Result::ok).map_or(0, Iterator::count)
    }

    /// The host on which a member begins.
    pub fn host(at: usize) -> u8 {
        u8::try_from(at + 1).unwrap_or(u8::MAX)
    }

    /// Who worked last, as far as it wrote so.
    pub fn leader(&self) -> Option<usize> {
        self.newest.map(|(at, _)| at)
    }

    /// When a guard said yes last.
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

    fn orders(&self, at: usize) -> PathBuf {
        self.folder.join("orders").join(self.members[at].name)
    }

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

    /// A life of a member, or of its twin: what it is told, and its history.
    fn start_id(
        &mut self,
        at: usize,
        start_id: String,
        host: u8,
        peers: String,
        data: &Path,
    ) -> io::Result<Child> {
        let path = self.folder.join("history").join(&start_id);
        let kind = self.kinds[self.random.random_range(0..self.kinds.len())];
        let mut command = self.command("member", host, &start_id)?;
        command.arg(peers).arg("--name").arg(self.members[at].name).arg("--data").arg(data);
        command.arg("--history").arg(&path).arg("--kind").arg(kind.name());
        command.arg("--seed").arg(self.random.random::<u32>().to_string());
        command.arg("--value").arg(self.value.to_string());
        command.args(&self.arguments);
        let configuration = self.members[at].configuration.as_ref();
        command.args(configuration.map(Configuration::arguments).unwrap_or_default());
        disk::set_wall_clock(&mut command, configuration.map_or(0, |it| it.wall_ahead_s));
        for group in configuration.iter().flat_map(|configuration| &configuration.groups) {
            let life = StartId { name: format!("{start_id}/{group}"), ..StartId::default() };
            let chapter = Chapter::new(life, history::of_group(&path, group));
            self.other_groups.push((group.clone(), self.chapters.len(), chapter));
        }
        let clock = self.clocks.rate(at, &mut self.random);
        if let Some(rate) = clock {
            command.arg("--clock").arg(rate.to_string());
        }
        self.disks.mount(&mut command, &self.orders(at));
        let child = self.hosts[usize::from(host) - 1].spawn(command)?;
        let start_id = StartId { name: start_id, clock, ..StartId::default() };
        self.chapters.push(Chapter::new(start_id, path));
        Ok(child)
    }

    /// Starts a member that does not run.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start(&mut self, at: usize) -> io::Result<()> {
        if self.members[at].process.is_some() {
            return Ok(());
        }
        self.members[at].lives += 1;
        let start_id = format!("{}.{}", self.members[at].name, self.members[at].lives);
        let own = self.members[at].configuration.as_ref().map(Configuration::peers);
        let (peers, data, place) =
            (own.unwrap_or_else(|| self.peers()), self.data(at), self.place(at));
        let child = self.start_id(at, start_id, place, peers, &data)?;
        let member = &mut self.members[at];
        (member.process, member.chapter) = (Some(child), self.chapters.len() - 1);
        (member.stopped, member.leaves) = (None, false);
        Ok(())
    }

    /// `kill -9`.
    pub fn kill(&mut self, at: usize) {
        self.resume(at);
        if let Some(child) = self.members[at].process.take() {
            end(child);
        }
    }

    /// `kill -9` of several at once, so that none sees another end.
    pub fn kill_together(&mut self, members: &[usize]) {
        members.iter().for_each(|at| self.signal(*at, Signal::KILL));
        members.iter().for_each(|at| self.kill(*at));
    }

    /// SIGTERM.
    pub fn terminate(&mut self, at: usize) {
        self.members[at].leaves = true;
        self.signal(at, Signal::TERM);
    }

    /// Whether it has left after SIGTERM. Then it no longer counts as running.
    pub fn has_left(&mut self, at: usize) -> bool {
        let member = &mut self.members[at];
        let left =
            member.process.as_mut().is_none_or(|child| matches!(child.try_wait(), Ok(Some(_))));
        if left {
            member.process = None;
        }
        left
    }

    /// SIGSTOP.
    pub fn stop(&mut self, at: usize) {
        self.signal(at, Signal::STOP);
        self.members[at].stopped.get_or_insert_with(monotonic::now);
    }

    /// SIGCONT.
    pub fn resume(&mut self, at: usize) {
        let Some(from) = self.members[at].stopped.take() else { return };
        self.signal(at, Signal::CONT);
        let chapter = self.members[at].chapter;
        self.chapters[chapter].start_id.stops.push(Span { from, to: monotonic::now() });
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

    /// Orders a member's disk about; without an order it is sound.
    pub fn order(&self, at: usize, order: Option<UserCommand>) {
        let _ = match order {
            Some(order) => fs::write(self.orders(at), order.word()),
            None => fs::remove_file(self.orders(at)),
        };
    }

    /// Whether the disk of a member's present life may vote, as far as it wrote so.
    pub fn is_named(&self, at: usize) -> bool {
        self.wrote(at, |entry| matches!(entry, Entry::Named { .. }))
    }

    /// Whether there is such an entry of a member's present life.
    pub fn wrote(&self, at: usize, is: impl Fn(&Entry) -> bool) -> bool {
        self.life(at).entries.iter().any(is)
    }

    /// The present life of a member, as far as it was read.
    pub fn life(&self, at: usize) -> &StartId {
        &self.chapters[self.members[at].chapter].start_id
    }

    /// The folder with everything that is written.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Waits until something is so; false if it is not within that time.
    ///
    /// # Errors
    /// A member that had ended cannot be started again.
    pub fn wait(&mut self, nanos: u64, is: impl Fn(&Cluster) -> bool) -> io::Result<bool> {
        let until = monotonic::now() + nanos;
        loop {
            self.look()?;
            if is(self) {
                return Ok(true);
            }
            if monotonic::now() > until {
                return Ok(false);
            }
            std::thread::sleep(Duration::from_millis(3));
        }
    }

    /// Copies a member's folder as it is, without what locks it.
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
    /// It cannot be started.
    pub fn twin(&mut self, at: usize) -> io::Result<Child> {
        let (host, data) =
            (Self::host(self.members.len() + 1), self.folder.join("data").join("twin"));
        self.copy(at, &data)?;
        let (name, old, new) =
            (self.name(at), network::address(Self::host(at)), network::address(host));
        let peers = self.peers().replace(&format!("{name}={old}:"), &format!("{name}={new}:"));
        let start_id = format!("{name}-twin.{}", self.chapters.len());
        self.start_id(at, start_id, host, peers, &data)
    }

    /// Starts a stranger on a host of its own.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn stranger(&mut self, plan: Plan) -> io::Result<Child> {
        self.stranger_on(Self::host(self.members.len()), plan, &[])
    }

    /// Starts a stranger on any host. What it says of itself lies in `out`, under its plan's name.
    ///
    /// # Errors
    /// It cannot be started.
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

    /// Starts a process that does nothing, on every core.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn burn(&self) -> io::Result<Child> {
        self.command("burn", 1, "burn")?.spawn()
    }

    /// Reads what was written, and starts those again that ended by themselves.
    ///
    /// # Errors
    /// One cannot be started.
    pub fn look(&mut self) -> io::Result<()> {
        for at in 0..self.members.len() {
            let Some(Ok(Some(status))) = self.members[at].process.as_mut().map(Child::try_wait)
            else {
                continue;
            };
            if self.members[at].leaves && status.success() {
                continue;
            }
            let start_id = self.chapters[self.members[at].chapter].start_id.name.clone();
            self.ended.push((monotonic::now(), format!("{start_id} ended by itself: {status}")));
            self.members[at].process = None;
            self.start(at)?;
        }
        let recent = self.chapters.len().saturating_sub(RECENT);
        let current: Vec<usize> = self.members.iter().map(|member| member.chapter).collect();
        let written = self
            .chapters
            .iter_mut()
            .enumerate()
            .filter(|(at, _)| *at >= recent || current.contains(at));
        for (_, chapter) in written {
            for entry in chapter.read_on() {
                if let Entry::Yes { fence, after, .. } = entry
                    && self.newest.is_none_or(|(_, newest)| after > newest)
                {
                    let name = chapter.start_id.name.split(['.', '-']).next();
                    let at = self.members.iter().position(|member| Some(member.name) == name);
                    self.newest = at.map(|at| (at, after)).or(self.newest);
                    self.fence = fence;
                }
            }
        }
        Ok(())
    }

    /// Ends all members, and reads what they left.
    pub fn finish(mut self) -> Remains {
        for at in 0..self.members.len() {
            self.kill(at);
        }
        for chapter in &mut self.chapters {
            chapter.read_on();
        }
        let orders = (0..self.members.len()).map(|at| self.orders(at)).chain(self.retired.clone());
        let met: Vec<[usize; 2]> = orders.map(|orders| disk::met(&orders)).collect();
        let syncs = [0, 1].map(|order| met.iter().map(|met| met[order]).sum());
        Remains {
            other_groups: self.lives_in_other_groups(),
            lives: self.chapters.into_iter().map(|chapter| chapter.start_id).collect(),
            ended: self.ended,
            syncs,
        }
    }
}

impl Chapter {
    fn new(start_id: StartId, path: PathBuf) -> Chapter {
        Chapter { start_id, path, read: 0, rest: String::new() }
    }

    /// The complete lines that were written since the last time.
    fn read_on(&mut self) -> Vec<Entry> {
        // It is made by the process, which may not be so far.
        let Ok(mut file) = File::open(&self.path) else { return Vec::new() };
        let read =
            file.seek(SeekFrom::Start(self.read)).and_then(|_| file.read_to_string(&mut self.rest));
        self.read += u64::try_from(read.unwrap_or(0)).unwrap_or(0);
        let whole = self.rest.rfind('\n').map_or(0, |at| at + 1);
        let entries = history::read(&self.rest[..whole]);
        self.rest.drain(..whole);
        self.start_id.entries.extend(&entries);
        entries
    }
}

/// Ends a process, and waits for that.
pub fn end(mut child: Child) {
    let _ = child.kill();
    let _ = child.wait();
}
