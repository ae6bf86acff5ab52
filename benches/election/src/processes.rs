//! Runs a cluster of three processes on loopback, removes its leader, and times the failover.
//!
//! Times run from just before the signal to the timestamps that the members print, all on the
//! machine's monotonic clock. With several groups, the slowest group counts.

pub mod pauses;
mod relay;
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

use self::pauses::{Cost, golden_fraction};
pub use self::system::{Addresses, Report, System};
use crate::ports;
use crate::spans::EXPORTED_WITHIN;
use crate::usage::Usage;

/// The error type of the benchmarks.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The members' names. Elsewhere a member is identified by its index in this array.
pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// The number of output lines that are kept for a failure's report.
const RECENT_LINES_MAX: usize = 40;
/// The number of characters that are kept of each line.
const LINE_WIDTH_MAX: usize = 160;
/// The starts of trials are spread over this time, or over the heartbeat interval if that is
/// longer.
const PHASE_WINDOW: Duration = Duration::from_millis(100);
/// The longest wait for a leader to adapt its heartbeat interval. The trial then starts anyway.
const ADAPTATION_TIMEOUT: Duration = Duration::from_secs(22);
/// The limit for any other wait, after which the measurement fails.
const TIMEOUT: Duration = Duration::from_mins(2);

/// A way to remove the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// `kill -9`.
    Kill,
    /// SIGSTOP: it is silent, and its connections stay open.
    Stop,
    /// SIGTERM.
    Terminate,
    /// A requested handover, after which the process keeps running.
    Transfer,
}

/// The points of a failover that are timed: each column's name, and the report that marks it.
pub const MILESTONES: [(&str, Report); 6] = [
    ("noticed", Report::Campaigns),
    ("elected", Report::Leads),
    ("known", Report::Follows),
    ("exclusive", Report::IsExclusive),
    ("work", Report::Wrote),
    ("returned", Report::TransferReturned),
];

/// The measurements of one failover.
#[derive(Debug, Clone)]
pub struct Trial {
    /// Just before the signal.
    pub began: Anchor,
    /// The time to each of the [`MILESTONES`], if the system reports it.
    pub times: [Option<Duration>; MILESTONES.len()],
    /// The increase of the term, if the system reports terms.
    pub terms: Option<u64>,
    /// The interval between the heartbeats of the lost leader.
    pub heartbeat: Option<Duration>,
    /// The number of disk syncs up to the last milestone, on the survivor that made more.
    pub syncs: usize,
    /// The longest of the syncs that a survivor began before another leader was elected.
    pub disk: Option<Duration>,
}

impl Trial {
    /// Returns the time until another leader was elected.
    #[must_use]
    pub fn elected(&self) -> Option<Duration> {
        self.until(Report::Leads)
    }

    /// Returns the time until the milestone that `report` marks.
    #[must_use]
    pub fn until(&self, report: Report) -> Option<Duration> {
        self.times[milestone_index(report)?]
    }
}

fn milestone_index(report: Report) -> Option<usize> {
    MILESTONES.iter().position(|(_, ends)| *ends == report)
}

/// A parsed line of a member's output.
struct Observation {
    member: usize,
    at: Time,
    group: usize,
    report: Report,
}

#[derive(Debug, Clone, Copy, Default)]
struct Activity {
    leads: bool,
    works: bool,
}

/// Three member processes. Dropping the cluster kills them and removes their data.
pub struct Cluster {
    system: Box<dyn System>,
    dir: PathBuf,
    addresses: Addresses,
    members: Vec<Child>,
    /// For each group, the time and the winner of its latest election.
    leaders: Vec<(Time, usize)>,
    /// The heartbeat interval with which leaders start.
    configured_heartbeat: Option<Duration>,
    /// The current leader's interval, once it has changed it.
    adapted_heartbeat: Option<Duration>,
    /// The latest leader's term in the first group, if the system reports terms.
    term: Option<u64>,
    /// Each member's activity in the first group.
    activity: [Activity; NAMES.len()],
    /// The time by which restart quarantines and promises from an earlier timing have expired.
    settled_at: Time,
    cost: Cost,
    /// The number of faults and pauses so far.
    trials: u32,
    recent_lines: VecDeque<String>,
    sender: Sender<(usize, String)>,
    lines: Receiver<(usize, String)>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").field("folder", &self.dir).finish_non_exhaustive()
    }
}

impl Cluster {
    /// Starts three members, and waits until one leads. With a `round_trip`, they reach each other
    /// through relays that add it.
    ///
    /// # Errors
    /// A process cannot be started, or no leader is elected.
    pub fn start(
        system: impl System + 'static,
        round_trip: Option<Duration>,
    ) -> Result<Cluster, Failure> {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let dir = format!("hustings-benches-{}-{number}", std::process::id());
        let dir = std::env::temp_dir().join(dir);
        std::fs::create_dir_all(&dir)?;

        let listening: Vec<String> = NAMES.iter().map(|_| ports::free()).collect();
        let advertise = |address: &String| match round_trip {
            Some(round_trip) => relay::start(address, round_trip),
            None => Ok(address.clone()),
        };
        let advertised = listening.iter().map(advertise).collect::<Result<_, _>>()?;

        let (sender, lines) = channel();
        let mut cluster = Cluster {
            dir,
            leaders: vec![(Time::ZERO, 0); system.groups()],
            system: Box::new(system),
            addresses: Addresses { listening, advertised },
            members: Vec::new(),
            configured_heartbeat: None,
            adapted_heartbeat: None,
            term: None,
            activity: Default::default(),
            settled_at: Time::ZERO,
            cost: Cost::default(),
            trials: 0,
            recent_lines: VecDeque::new(),
            sender,
            lines,
        };

        cluster.system.prepare(&cluster.dir)?;
        for index in 0..NAMES.len() {
            let child = cluster.spawn(index)?;
            cluster.members.push(child);
        }
        cluster.wait("nobody leads", |observation| observation.report == Report::Leads)?;
        Ok(cluster)
    }

    /// Starts a member, and a thread that forwards its output lines.
    fn spawn(&self, index: usize) -> Result<Child, Failure> {
        let mut command = self.system.command(index, &self.addresses, &self.dir);
        let program = command.get_program().to_string_lossy().into_owned();
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = command.spawn().map_err(|error| format!("{program} does not start: {error}"));
        let mut child = child?;

        let output = child.stdout.take().ok_or("no output")?;
        let sender = self.sender.clone();
        std::thread::spawn(move || {
            let mut output = BufReader::new(output);
            for line in (&mut output).lines().map_while(Result::ok) {
                if sender.send((index, line)).is_err() {
                    return;
                }
            }
            // Ending this thread now would delay the election by about 0.1 ms.
            std::thread::sleep(PHASE_WINDOW);
        });
        Ok(child)
    }

    /// Kills these members, and starts them again.
    fn restart(&mut self, members: std::ops::Range<usize>) -> Result<(), Failure> {
        for member in &mut self.members[members.clone()] {
            member.kill()?;
            member.wait()?;
        }

        for index in members {
            self.members[index] = self.spawn(index)?;
            self.activity[index] = Activity::default();
        }
        Ok(())
    }

    /// Restarts all members, so that earlier delays no longer affect their adaptive heartbeat.
    fn restart_all(&mut self) -> Result<(), Failure> {
        self.restart(0..NAMES.len())?;
        self.wait("nobody leads", |observation| observation.report == Report::Leads)
    }

    /// Records and returns the next line that parses, or `None` at the deadline.
    fn next_observation(&mut self, deadline: Instant) -> Option<Observation> {
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let (member, line) = self.lines.recv_timeout(left).ok()?;
            self.recent_lines.push_back(format!("{} | {line:.LINE_WIDTH_MAX$}", NAMES[member]));
            if self.recent_lines.len() > RECENT_LINES_MAX {
                self.recent_lines.pop_front();
            }

            let Some((at, group, report)) = self.system.parse_line(&line) else { continue };
            let observation = Observation { member, at, group, report };
            self.record(&observation);
            return Some(observation);
        }
    }

    fn record(&mut self, &Observation { member, at, group, report }: &Observation) {
        let mut of_another_group = Activity::default();
        let activity = if group == 0 { &mut self.activity[member] } else { &mut of_another_group };
        match report {
            Report::Leads => {
                self.leaders[group] = self.leaders[group].max((at, member));
                self.adapted_heartbeat = None;
                activity.leads = true;
                self.cost.elections += 1;
            }
            Report::StepsDown => {
                self.cost.step_downs += usize::from(std::mem::take(&mut activity.leads))
            }
            Report::Wrote => activity.works = true,
            Report::WorkCancelled => {
                activity.works = false;
                self.cost.lost_work += 1;
            }
            Report::Term(term) if group == 0 => self.term = self.term.max(Some(term)),
            Report::Timing(heartbeat) => {
                self.configured_heartbeat = self.configured_heartbeat.or(Some(heartbeat))
            }
            Report::Pace(heartbeat) => self.adapted_heartbeat = Some(heartbeat),
            _ => {}
        }

        let heartbeat = self.configured_heartbeat.unwrap_or(Duration::from_millis(50));
        let settling_time = match report {
            Report::Leads | Report::Follows | Report::Pace(_) => heartbeat * 8,
            // A restarted member also needs one heartbeat, to learn its rank as a successor.
            Report::Quarantine(length) => length + heartbeat,
            _ => return,
        };
        self.settled_at = self.settled_at.max(at + settling_time);
    }

    /// Processes the members' output for this long. Zero processes only what has already arrived.
    fn read_for(&mut self, length: Duration) {
        let deadline = Instant::now() + length;
        while self.next_observation(deadline).is_some() {}
    }

    fn failure(&self, what: &str) -> Failure {
        let recent_lines: String =
            self.recent_lines.iter().map(|line| format!("\n{line}")).collect();
        eprintln!("the last that was said:{recent_lines}");
        what.into()
    }

    /// Waits until every group has a matching observation. `failure` is the message on a timeout.
    fn wait(
        &mut self,
        failure: &str,
        is_awaited: impl Fn(&Observation) -> bool,
    ) -> Result<(), Failure> {
        let deadline = Instant::now() + TIMEOUT;
        let mut missing: BTreeSet<usize> = (0..self.leaders.len()).collect();
        while !missing.is_empty() {
            let observation =
                self.next_observation(deadline).ok_or_else(|| self.failure(failure))?;
            if is_awaited(&observation) {
                missing.remove(&observation.group);
            }
        }
        Ok(())
    }

    /// Returns the disruption so far, including the first election.
    pub fn cost(&mut self) -> Cost {
        self.read_for(Duration::ZERO);
        self.cost
    }

    /// The interval between the heartbeats of the leader, if that is known.
    #[must_use]
    pub fn heartbeat(&self) -> Option<Duration> {
        self.adapted_heartbeat.or(self.configured_heartbeat)
    }

    /// Returns the members' CPU and memory usage so far.
    #[must_use]
    pub fn usage(&self) -> Usage {
        Usage::of(self.members.iter().map(Child::id))
    }

    /// Waits for the steady state: the leader has adapted its heartbeat interval, and quarantines
    /// and earlier promises have expired. On a busy machine the interval may stay as it is.
    pub fn settle(&mut self) {
        let deadline = Instant::now() + ADAPTATION_TIMEOUT;
        self.read_for(Duration::ZERO);
        while self.system.adapts_heartbeat() && self.adapted_heartbeat.is_none() {
            if self.next_observation(deadline).is_none() {
                break;
            }
        }
        self.read_for(self.settled_at.since(clock::now()));
    }

    /// Waits until a member leads the first group, and works if the system has work.
    fn wait_for_work(&mut self) -> Result<(), Failure> {
        let deadline = Instant::now() + TIMEOUT;
        self.read_for(Duration::ZERO);
        loop {
            let Activity { leads, works } = self.activity[self.leaders[0].1];
            if leads && (works || !self.system.is_hustings()) {
                return Ok(());
            }
            self.next_observation(deadline)
                .ok_or_else(|| self.failure("nobody leads and works"))?;
        }
    }

    /// Waits for a different fraction of the heartbeat interval before each trial. The failover
    /// time depends on the age of the last heartbeat, so trials must cover the whole interval.
    fn shift_phase(&mut self) {
        self.trials += 1;
        let heartbeat = self.heartbeat().or(self.system.heartbeat());
        let window = PHASE_WINDOW.max(heartbeat.unwrap_or_default());
        self.read_for(window.mul_f64(golden_fraction(self.trials)));
    }

    /// Transfers all groups to the leader of the first, and returns that member.
    fn gather_leaderships(&mut self) -> Result<usize, Failure> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            let (_, leader) = self.leaders[0];
            if self.leaders.iter().all(|(_, other)| *other == leader) {
                return Ok(leader);
            }

            for other in (0..NAMES.len()).filter(|other| *other != leader) {
                self.request_transfer(other, leader)?;
            }
            self.read_for(self.configured_heartbeat.unwrap_or(PHASE_WINDOW) * 8);
            self.settle();
        }
        Err(self.failure("no member keeps all groups"))
    }

    fn request_transfer(&mut self, from: usize, to: usize) -> Result<(), Failure> {
        let input = self.members[from].stdin.as_mut().ok_or("no input")?;
        Ok(input.write_all(format!("{}\n", NAMES[to]).as_bytes())?)
    }

    /// Whether the system supports this fault.
    #[must_use]
    pub fn supports(&self, fault: Fault) -> bool {
        fault != Fault::Transfer || self.system.is_hustings()
    }

    /// Injects `fault` at the leader, measures the failover, and restores the cluster.
    ///
    /// # Errors
    /// No successor is elected, or the former leader does not rejoin.
    pub fn run_trial(&mut self, fault: Fault) -> Result<Trial, Failure> {
        self.settle();
        self.wait_for_work()?;
        self.shift_phase();
        let leader = self.gather_leaderships()?;

        let process = Pid::from_child(&self.members[leader]);
        let began = Anchor::now();
        match fault {
            Fault::Kill => kill_process(process, Signal::KILL)?,
            Fault::Stop => kill_process(process, Signal::STOP)?,
            Fault::Terminate => kill_process(process, Signal::TERM)?,
            Fault::Transfer => self.request_transfer(leader, (leader + 1) % NAMES.len())?,
        }
        let trial = self.measure_failover(leader, fault, began)?;

        if fault == Fault::Stop && self.system.adapts_heartbeat() {
            // Each silent leader would keep the survivors on the slow heartbeat for longer. Let
            // them export their spans, and then reset them.
            self.read_for(EXPORTED_WITHIN);
            self.restart_all()?;
        } else if fault != Fault::Transfer {
            self.restart(leader..leader + 1)?;
            self.wait("the lost leader does not come back", |observation| {
                observation.member == leader
                    && matches!(observation.report, Report::Follows | Report::Leads)
            })?;
        }
        Ok(trial)
    }

    /// Reads reports until every group has reached all milestones that the system reports.
    fn measure_failover(
        &mut self,
        lost: usize,
        fault: Fault,
        began: Anchor,
    ) -> Result<Trial, Failure> {
        let mut trial = Trial {
            began,
            times: Default::default(),
            terms: None,
            heartbeat: self.heartbeat(),
            syncs: 0,
            disk: None,
        };
        let term = self.term;

        let is_expected = |milestone: &usize| match MILESTONES[*milestone].1 {
            Report::Leads | Report::Follows => true,
            Report::TransferReturned => fault == Fault::Transfer,
            Report::IsExclusive if self.system.works_when_elected() => false,
            _ => self.system.is_hustings(),
        };
        let of_each_group =
            |milestone| (0..self.leaders.len()).map(move |group| (milestone, group));
        let mut missing: BTreeSet<_> =
            (0..MILESTONES.len()).filter(is_expected).flat_map(of_each_group).collect();

        let deadline = Instant::now() + TIMEOUT;
        let mut syncs = NAMES.map(|_| Vec::new());
        while !missing.is_empty() {
            let Observation { member, at, group, report } =
                self.next_observation(deadline).ok_or_else(|| self.failure("nobody leads"))?;
            let after = Some(at.since(began.at));

            // Some systems report that the leader follows itself.
            let follows_itself = report == Report::Follows && member == self.leaders[group].1;
            // The former leader reports the end of its transfer call, and the survivors all else.
            let is_from_expected_member = (member == lost) == (report == Report::TransferReturned);
            if at < began.at || follows_itself || !is_from_expected_member {
                continue;
            }

            if let Report::Syncs(took) = report {
                syncs[member].push((after, took));
            } else if let Some(milestone) = milestone_index(report)
                && missing.remove(&(milestone, group))
            {
                trial.times[milestone] = trial.times[milestone].max(after);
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
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// Runs `work` while one thread per core spins.
pub fn saturated<T>(work: impl FnOnce() -> T) -> T {
    /// Stops the spinning threads, even if `work` panics.
    struct StopOnDrop<'a>(&'a AtomicBool);
    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    let is_over = AtomicBool::new(false);
    scope(|scope| {
        let _stop = StopOnDrop(&is_over);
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

/// Returns a percentile (below 100) of `values`, or `None` if there are none.
pub fn percentile<T: Ord + Copy>(values: impl IntoIterator<Item = T>, percent: usize) -> Option<T> {
    let mut values: Vec<T> = values.into_iter().collect();
    values.sort_unstable();
    values.get(values.len() * percent / 100).copied()
}

/// Formats `p50 / p99` in milliseconds. Without times, the result is empty.
pub fn format_percentiles(times: impl IntoIterator<Item = Duration> + Clone) -> String {
    let shown = [50, 99].into_iter().filter_map(|percent| {
        let ms = percentile(times.clone(), percent)?.as_secs_f64() * 1e3;
        let decimals = usize::from(ms < 100.0) + usize::from(ms < 10.0);
        Some(format!("{ms:.decimals$}"))
    });
    shown.collect::<Vec<_>>().join(" / ")
}
