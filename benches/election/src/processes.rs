//! Three real processes on loopback, and how long they are without a leader.
//!
//! Counts from just before the signal until the times that the members name, all on the one clock of
//! the machine. With several groups each figure is that of the last one.

pub mod pauses;
mod system;

use std::collections::{BTreeSet, VecDeque};
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{available_parallelism, scope};
use std::time::{Duration, Instant};

use hustings::clock::{self, Anchor};
use hustings::types::Time;
use rustix::process::{Pid, Signal, kill_process};

use self::pauses::{Cost, evenly};
pub use self::system::{Said, System};
use crate::ports;
use crate::spans::EXPORTED_WITHIN;
use crate::usage::Usage;

/// What went wrong, for a person.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The members.
pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// How many lines are kept, to be shown when nobody leads.
const TOLD_MAX: usize = 40;
/// And how much of each.
const SHOWN_MAX: usize = 160;
/// Trials are spread over that, or over an interval between two heartbeats if that is longer.
const PHASE: Duration = Duration::from_millis(100);
/// A leader that has not found its pace by then goes on without.
const PACE_LIMIT: Duration = Duration::from_secs(22);
/// Longer than anything here takes: then the measurement has failed.
const LIMIT: Duration = Duration::from_secs(120);

/// How a leader is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// `kill -9`.
    Kill,
    /// SIGSTOP: it is silent, and its connections stay open.
    Stop,
    /// SIGTERM.
    Terminate,
    /// It is told to hand over, and stays.
    Transfer,
}

/// The times of a [`Trial`], and what ends each.
pub const FIGURES: [(&str, Said); 6] = [
    ("noticed", Said::Campaigns),
    ("elected", Said::Leads),
    ("known", Said::Follows),
    ("exclusive", Said::IsExclusive),
    ("work", Said::Wrote),
    ("returned", Said::Returned),
];

/// One loss of a leader.
#[derive(Debug, Clone)]
pub struct Trial {
    /// Just before the signal.
    pub began: Anchor,
    /// The [`FIGURES`] that the system tells.
    pub times: [Option<Duration>; FIGURES.len()],
    /// By how much the term rose, if the system tells it.
    pub terms: Option<u64>,
    /// The interval between the heartbeats of the lost leader.
    pub heartbeat: Option<Duration>,
    /// How often the busier survivor synced its disk until the last of those times.
    pub syncs: usize,
    /// The longest of the syncs that a survivor began before another leader was elected.
    pub disk: Option<Duration>,
}

impl Trial {
    /// Until another leader was elected.
    #[must_use]
    pub fn elected(&self) -> Option<Duration> {
        self.until(Said::Leads)
    }

    /// Until that was said.
    #[must_use]
    pub fn until(&self, said: Said) -> Option<Duration> {
        self.times[figure(said)?]
    }
}

fn figure(said: Said) -> Option<usize> {
    FIGURES.iter().position(|(_, ends)| *ends == said)
}

/// What one member has said.
struct Heard {
    member: usize,
    at: Time,
    group: usize,
    said: Said,
}

#[derive(Debug, Clone, Copy, Default)]
struct Doing {
    leads: bool,
    works: bool,
}

/// A cluster, whose members are killed when it is dropped; its folder is removed.
pub struct Cluster {
    system: Box<dyn System>,
    folder: PathBuf,
    addresses: Vec<String>,
    members: Vec<Child>,
    /// Who was elected last in each group, and when.
    leaders: Vec<(Time, usize)>,
    /// The interval between heartbeats that leaders begin with, and that this one has gone to.
    timing: Option<Duration>,
    pace: Option<Duration>,
    /// The newest term that was led in the first group, if the system tells it.
    term: Option<u64>,
    /// What each member does in the first group.
    doing: [Doing; NAMES.len()],
    /// From then on every member may vote, and longer promises are over.
    calm_at: Time,
    cost: Cost,
    /// How many losses and pauses there were.
    trials: u32,
    told: VecDeque<String>,
    sender: Sender<(usize, String)>,
    lines: Receiver<(usize, String)>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl Cluster {
    /// Starts three members, and waits until one leads.
    ///
    /// # Errors
    /// They cannot be started, or nobody leads.
    pub fn start(system: impl System + 'static) -> Result<Cluster, Failure> {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let folder = format!("hustings-benches-{}-{number}", std::process::id());
        let folder = std::env::temp_dir().join(folder);
        std::fs::create_dir_all(&folder)?;
        let (sender, lines) = channel();
        let mut cluster = Cluster {
            folder,
            leaders: vec![(Time::ZERO, 0); system.groups()],
            system: Box::new(system),
            addresses: NAMES.iter().map(|_| ports::free()).collect(),
            members: Vec::new(),
            timing: None,
            pace: None,
            term: None,
            doing: Default::default(),
            calm_at: Time::ZERO,
            cost: Cost::default(),
            trials: 0,
            told: VecDeque::new(),
            sender,
            lines,
        };
        cluster.system.prepare(&cluster.folder)?;
        for at in 0..NAMES.len() {
            let child = cluster.spawn(at)?;
            cluster.members.push(child);
        }
        cluster.wait("nobody leads", |heard| heard.said == Said::Leads)?;
        Ok(cluster)
    }

    fn spawn(&self, at: usize) -> Result<Child, Failure> {
        let mut command = self.system.command(at, &self.addresses, &self.folder);
        let program = command.get_program().to_string_lossy().into_owned();
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = command.spawn().map_err(|error| format!("{program} does not start: {error}"));
        let mut child = child?;
        let output = child.stdout.take().ok_or("no output")?;
        let sender = self.sender.clone();
        std::thread::spawn(move || {
            let mut output = BufReader::new(output);
            for line in (&mut output).lines().map_while(Result::ok) {
                if sender.send((at, line)).is_err() {
                    return;
                }
            }
            // To end now would take a tenth of a millisecond from the election.
            std::thread::sleep(PHASE);
        });
        Ok(child)
    }

    /// Kills these members, and starts them again.
    fn restart(&mut self, members: std::ops::Range<usize>) -> Result<(), Failure> {
        for member in &mut self.members[members.clone()] {
            member.kill()?;
            member.wait()?;
        }
        for at in members {
            self.members[at] = self.spawn(at)?;
            self.doing[at] = Doing::default();
        }
        Ok(())
    }

    /// Makes the members forget how they have stumbled.
    fn restart_all(&mut self) -> Result<(), Failure> {
        self.restart(0..NAMES.len())?;
        self.wait("nobody leads", |heard| heard.said == Said::Leads)
    }

    /// The next line that says something.
    fn hear(&mut self, until: Instant) -> Option<Heard> {
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let (member, line) = self.lines.recv_timeout(left).ok()?;
            self.told.push_back(format!("{} | {line:.SHOWN_MAX$}", NAMES[member]));
            if self.told.len() > TOLD_MAX {
                self.told.pop_front();
            }
            let Some((at, group, said)) = self.system.read(&line) else { continue };
            let heard = Heard { member, at, group, said };
            self.record(&heard);
            return Some(heard);
        }
    }

    fn record(&mut self, &Heard { member, at, group, said }: &Heard) {
        let mut of_another_group = Doing::default();
        let doing = if group == 0 { &mut self.doing[member] } else { &mut of_another_group };
        match said {
            Said::Leads => {
                self.leaders[group] = self.leaders[group].max((at, member));
                (self.pace, doing.leads) = (None, true);
                self.cost.elections += 1;
            }
            Said::StepsDown => {
                self.cost.step_downs += usize::from(std::mem::take(&mut doing.leads))
            }
            Said::Wrote => doing.works = true,
            Said::Cancelled => {
                doing.works = false;
                self.cost.lost_work += 1;
            }
            Said::Term(term) if group == 0 => self.term = self.term.max(Some(term)),
            Said::Timing(heartbeat) => self.timing = self.timing.or(Some(heartbeat)),
            Said::Pace(heartbeat) => self.pace = Some(heartbeat),
            _ => {}
        }
        let heartbeat = self.timing.unwrap_or(Duration::from_millis(50));
        let restless = match said {
            Said::Leads | Said::Follows | Said::Pace(_) => heartbeat * 8,
            // The next heartbeat gives it a rank.
            Said::Quarantine(length) => length + heartbeat,
            _ => return,
        };
        self.calm_at = self.calm_at.max(at + restless);
    }

    fn listen(&mut self, length: Duration) {
        let until = Instant::now() + length;
        while self.hear(until).is_some() {}
    }

    fn failure(&self, what: &str) -> Failure {
        let told: String = self.told.iter().map(|line| format!("\n{line}")).collect();
        eprintln!("the last that was said:{told}");
        what.into()
    }

    /// Waits until what is awaited was said of every group, and fails with `failure` if it is not.
    fn wait(&mut self, failure: &str, is_awaited: impl Fn(&Heard) -> bool) -> Result<(), Failure> {
        let until = Instant::now() + LIMIT;
        let mut missing: BTreeSet<usize> = (0..self.leaders.len()).collect();
        while !missing.is_empty() {
            let heard = self.hear(until).ok_or_else(|| self.failure(failure))?;
            if is_awaited(&heard) {
                missing.remove(&heard.group);
            }
        }
        Ok(())
    }

    /// What was lost so far, with the first election.
    pub fn cost(&mut self) -> Cost {
        self.listen(Duration::ZERO);
        self.cost
    }

    /// The interval between the heartbeats of the leader, if that is known.
    #[must_use]
    pub fn heartbeat(&self) -> Option<Duration> {
        self.pace.or(self.timing)
    }

    /// What the members have used.
    #[must_use]
    pub fn usage(&self) -> Usage {
        Usage::of(self.members.iter().map(Child::id))
    }

    /// Waits until the leader has found its pace, and quarantines and longer promises are over. On a
    /// machine that is too busy it finds no pace, and goes on as it is.
    pub fn settle(&mut self) {
        let until = Instant::now() + PACE_LIMIT;
        self.listen(Duration::ZERO);
        while self.system.finds_pace() && self.pace.is_none() && self.hear(until).is_some() {}
        self.listen(self.calm_at.since(clock::now()));
    }

    /// Waits until a member leads the first group, and works if the system has work.
    fn recover(&mut self) -> Result<(), Failure> {
        let until = Instant::now() + LIMIT;
        self.listen(Duration::ZERO);
        loop {
            let Doing { leads, works } = self.doing[self.leaders[0].1];
            if leads && (works || !self.system.is_hustings()) {
                return Ok(());
            }
            self.hear(until).ok_or_else(|| self.failure("nobody leads and works"))?;
        }
    }

    /// What was promised last is the older the later a trial begins between two heartbeats: that is
    /// spread evenly, or every trial would meet the same moment.
    fn shift_phase(&mut self) {
        self.trials += 1;
        self.listen(PHASE.max(self.heartbeat().unwrap_or_default()).mul_f64(evenly(self.trials)));
    }

    /// The one member that leads every group, once the others have handed over to it.
    fn only_leader(&mut self) -> Result<usize, Failure> {
        let until = Instant::now() + LIMIT;
        while Instant::now() < until {
            let (_, leader) = self.leaders[0];
            if self.leaders.iter().all(|(_, other)| *other == leader) {
                return Ok(leader);
            }
            for other in (0..NAMES.len()).filter(|other| *other != leader) {
                self.order_transfer(other, leader)?;
            }
            self.listen(self.timing.unwrap_or(PHASE) * 8);
            self.settle();
        }
        Err(self.failure("no member keeps all groups"))
    }

    fn order_transfer(&mut self, from: usize, to: usize) -> Result<(), Failure> {
        let input = self.members[from].stdin.as_mut().ok_or("no input")?;
        Ok(input.write_all(format!("{}\n", NAMES[to]).as_bytes())?)
    }

    /// Whether its leader can be lost like that.
    #[must_use]
    pub fn knows(&self, loss: Loss) -> bool {
        loss != Loss::Transfer || self.system.is_hustings()
    }

    /// Takes the leader away, and brings it back once another one leads.
    ///
    /// # Errors
    /// Nobody was elected, or the lost one does not come back.
    pub fn lose_leader(&mut self, loss: Loss) -> Result<Trial, Failure> {
        self.settle();
        self.recover()?;
        self.shift_phase();
        let leader = self.only_leader()?;
        let (process, began) = (Pid::from_child(&self.members[leader]), Anchor::now());
        match loss {
            Loss::Kill => kill_process(process, Signal::KILL)?,
            Loss::Stop => kill_process(process, Signal::STOP)?,
            Loss::Terminate => kill_process(process, Signal::TERM)?,
            Loss::Transfer => self.order_transfer(leader, (leader + 1) % NAMES.len())?,
        }
        let trial = self.succession(leader, loss, began)?;
        if loss == Loss::Stop && self.system.finds_pace() {
            // A silence is a stumble to the others, after which they stay slow for longer and longer.
            self.listen(EXPORTED_WITHIN);
            self.restart_all()?;
        } else if loss != Loss::Transfer {
            self.restart(leader..leader + 1)?;
            self.wait("the lost leader does not come back", |heard| {
                heard.member == leader && matches!(heard.said, Said::Follows | Said::Leads)
            })?;
        }
        Ok(trial)
    }

    /// What the others say from then on.
    fn succession(&mut self, lost: usize, loss: Loss, began: Anchor) -> Result<Trial, Failure> {
        let mut trial = Trial {
            began,
            times: Default::default(),
            terms: None,
            heartbeat: self.heartbeat(),
            syncs: 0,
            disk: None,
        };
        let term = self.term;
        let is_told = |figure: &usize| match FIGURES[*figure].1 {
            Said::Leads | Said::Follows => true,
            Said::Returned => loss == Loss::Transfer,
            Said::IsExclusive if self.system.works_when_elected() => false,
            _ => self.system.is_hustings(),
        };
        let of_each_group = |figure| (0..self.leaders.len()).map(move |group| (figure, group));
        let mut missing: BTreeSet<_> =
            (0..FIGURES.len()).filter(is_told).flat_map(of_each_group).collect();
        let (until, mut syncs) = (Instant::now() + LIMIT, NAMES.map(|_| Vec::new()));
        while !missing.is_empty() {
            let Heard { member, at, group, said } =
                self.hear(until).ok_or_else(|| self.failure("nobody leads"))?;
            let after = Some(at.since(began.at));
            // Some leaders say that they follow themselves.
            let is_own = said == Said::Follows && member == self.leaders[group].1;
            if at < began.at || is_own || (member == lost) != (said == Said::Returned) {
                continue;
            }
            if let Said::Syncs(took) = said {
                syncs[member].push((after, took));
            } else if let Some(figure) = figure(said).filter(|it| missing.remove(&(*it, group))) {
                trial.times[figure] = trial.times[figure].max(after);
            }
        }
        trial.terms = self.term.zip(term).map(|(now, before)| now - before);
        let last = trial.times.into_iter().max().flatten();
        let votes = syncs.iter().flatten().filter(|(after, _)| *after < trial.elected());
        trial.disk = votes.map(|(_, took)| *took).max();
        let counts = syncs.map(|syncs| syncs.iter().filter(|(after, _)| *after <= last).count());
        Ok(Trial { syncs: counts.into_iter().max().unwrap_or(0), ..trial })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in &mut self.members {
            let _ = child.kill();
            let _ = child.wait();
        }
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Does it while other threads want every core.
pub fn saturated<T>(work: impl FnOnce() -> T) -> T {
    /// Also ends them where `work` panics.
    struct Ends<'a>(&'a AtomicBool);
    impl Drop for Ends<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let is_over = AtomicBool::new(false);
    scope(|scope| {
        let _ends = Ends(&is_over);
        for _ in 0..available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        work()
    })
}

/// The value below which so many per cent of them lie.
pub fn percentile<T: Ord + Copy>(values: impl IntoIterator<Item = T>, percent: usize) -> Option<T> {
    let mut values: Vec<T> = values.into_iter().collect();
    values.sort_unstable();
    values.get(values.len() * percent / 100).copied()
}

/// `p50 / p99` in milliseconds; nothing of none.
pub fn spread(times: impl IntoIterator<Item = Duration> + Clone) -> String {
    let shown = [50, 99].into_iter().filter_map(|percent| {
        let ms = percentile(times.clone(), percent)?.as_secs_f64() * 1e3;
        let decimals = usize::from(ms < 100.0) + usize::from(ms < 10.0);
        Some(format!("{ms:.decimals$}"))
    });
    shown.collect::<Vec<_>>().join(" / ")
}
