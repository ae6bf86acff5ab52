//! What it costs when members stand still and then go on: SIGSTOP, and SIGCONT.

use std::ops::Range;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::{Cluster, Failure, NAMES};

/// The lengths that [`Cluster::longest_pause`] tries, in milliseconds.
const LENGTHS: [u64; 24] = [
    10, 20, 30, 40, 60, 80, 100, 150, 200, 300, 400, 500, 750, 1000, 1250, 1500, 1750, 2000, 2250,
    2500, 3000, 4000, 5000, 10_000,
];
/// By then the members have said what a pause has cost.
const AFTERMATH: Duration = Duration::from_millis(500);
/// A throttled leader runs for the first of these in each of the second.
const THROTTLE: (Duration, Duration) = (Duration::from_millis(25), Duration::from_millis(100));

/// Who is paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Paused {
    /// The leader.
    Leader,
    /// One of its followers.
    Follower,
    /// Every member at once.
    All,
}

impl Paused {
    /// Each of them.
    pub const EACH: [Paused; 3] = [Paused::Leader, Paused::Follower, Paused::All];
}

/// What was lost. Nothing means the same leader in the same term, whose work was never cancelled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// How many leaders were elected.
    pub elections: usize,
    /// How often a leader stepped down.
    pub step_downs: usize,
    /// How often work was cancelled. Only this library runs any.
    pub lost_work: usize,
}

impl Cost {
    /// Whether nothing was lost.
    #[must_use]
    pub fn is_nothing(&self) -> bool {
        *self == Cost::default()
    }

    fn since(self, earlier: Cost) -> Cost {
        Cost {
            elections: self.elections - earlier.elections,
            step_downs: self.step_downs - earlier.step_downs,
            lost_work: self.lost_work - earlier.lost_work,
        }
    }
}

/// One pause.
#[derive(Debug, Clone, Copy)]
pub struct Pause {
    /// Of whom.
    pub paused: Paused,
    /// From signal to signal: a little more than was asked for.
    pub took: Duration,
    /// The interval between the leader's heartbeats before it.
    pub heartbeat: Option<Duration>,
    /// What it cost.
    pub cost: Cost,
}

/// The longest pause of the leader that cost nothing.
#[derive(Debug, Clone, Copy)]
pub struct Borne {
    /// Every try of this length and of the shorter ones cost nothing. `None` if the shortest did.
    pub length: Option<Duration>,
    /// The first pause that cost something, unless none did.
    pub not_borne: Option<Pause>,
}

impl Cluster {
    /// Pauses the leader for longer and longer, `tries` times for each length, until that costs
    /// something.
    ///
    /// # Errors
    /// A signal cannot be sent, or nobody leads.
    pub fn longest_pause(&mut self, tries: usize) -> Result<Borne, Failure> {
        let mut borne = None;
        for length in LENGTHS.map(Duration::from_millis) {
            for _ in 0..tries {
                self.settle();
                let pause = self.pause(Paused::Leader, length)?;
                if !pause.cost.is_nothing() {
                    return Ok(Borne { length: borne, not_borne: Some(pause) });
                }
                // A leader that has slowed down bears more than one that meets its first pause.
                if self.heartbeat() > pause.heartbeat {
                    self.restart_all()?;
                }
            }
            borne = Some(length);
        }
        Ok(Borne { length: borne, not_borne: None })
    }

    /// Pauses the leader, a follower and all by turns. The first pause and every fourth from there
    /// is the `longest`, and the lengths of the others are spread evenly below that.
    ///
    /// # Errors
    /// A signal cannot be sent, or nobody leads.
    pub fn pauses(&mut self, count: u32, longest: Duration) -> Result<Vec<Pause>, Failure> {
        self.settle();
        // Not the step of `evenly`, which would tie the length to the phase.
        let share = |at: u32| (f64::from(at) * std::f64::consts::SQRT_2).fract();
        let length = |at| if at % 4 == 0 { longest } else { longest.mul_f64(share(at)) };
        let turns = (0..count).zip(Paused::EACH.into_iter().cycle());
        turns.map(|(at, paused)| self.pause(paused, length(at))).collect()
    }

    /// Lets whoever leads run for 25 ms in each 100, as a CPU limit does.
    ///
    /// # Errors
    /// A signal cannot be sent, or nobody leads in the end.
    pub fn throttle(&mut self, length: Duration) -> Result<Cost, Failure> {
        self.settle();
        self.recover()?;
        let (runs, period) = THROTTLE;
        let (before, until) = (self.cost(), Instant::now() + length);
        while Instant::now() < until {
            let (_, leader) = self.leaders[0];
            self.suspend(leader..leader + 1, period - runs)?;
            self.listen(runs);
        }
        self.cost_since(before)
    }

    fn pause(&mut self, paused: Paused, length: Duration) -> Result<Pause, Failure> {
        self.recover()?;
        self.shift_phase();
        let (_, leader) = self.leaders[0];
        let follower = (leader + 1 + usize::from(evenly(self.trials) < 0.5)) % NAMES.len();
        let members = match paused {
            Paused::Leader => leader..leader + 1,
            Paused::Follower => follower..follower + 1,
            Paused::All => 0..NAMES.len(),
        };
        let (before, heartbeat) = (self.cost(), self.heartbeat());
        let took = self.suspend(members, length)?;
        Ok(Pause { paused, took, heartbeat, cost: self.cost_since(before)? })
    }

    /// Returns how long they stood still.
    fn suspend(&mut self, members: Range<usize>, length: Duration) -> Result<Duration, Failure> {
        let processes: Vec<_> = self.members[members].iter().map(Pid::from_child).collect();
        let send = |signal| processes.iter().try_for_each(|it| kill_process(*it, signal));
        send(Signal::STOP)?;
        let began = Instant::now();
        std::thread::sleep(length);
        let took = began.elapsed();
        send(Signal::CONT)?;
        Ok(took)
    }

    fn cost_since(&mut self, before: Cost) -> Result<Cost, Failure> {
        self.listen(AFTERMATH);
        self.recover()?;
        Ok(self.cost().since(before))
    }
}

/// The next of a sequence that fills the range from 0 to 1 evenly, wherever it ends.
pub(super) fn evenly(at: u32) -> f64 {
    (f64::from(at) * 0.618_034).fract()
}
