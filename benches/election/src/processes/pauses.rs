//! Pauses members with SIGSTOP and SIGCONT, and counts the elections and cancellations that result.

use std::ops::Range;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::{Cluster, Failure, NAMES};

/// The lengths that [`Cluster::longest_pause`] tries, in milliseconds.
const LENGTHS_MS: [u64; 24] = [
    10, 20, 30, 40, 60, 80, 100, 150, 200, 300, 400, 500, 750, 1000, 1250, 1500, 1750, 2000, 2250,
    2500, 3000, 4000, 5000, 10_000,
];
/// The time that the members get to report the effects of a pause.
const REPORT_DELAY: Duration = Duration::from_millis(500);
/// A throttled leader runs for this long in each [`THROTTLE_PERIOD`].
const THROTTLE_QUOTA: Duration = Duration::from_millis(25);
const THROTTLE_PERIOD: Duration = Duration::from_millis(100);

/// The target of a pause.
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
    /// All variants.
    pub const EACH: [Paused; 3] = [Paused::Leader, Paused::Follower, Paused::All];
}

/// Counts of disruptions. All are zero if the leader kept its term and its work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// Leaders elected.
    pub elections: usize,
    /// Leaders that stepped down.
    pub step_downs: usize,
    /// Cancellations of work. Only hustings runs work.
    pub lost_work: usize,
}

impl Cost {
    /// Whether there was no disruption.
    #[must_use]
    pub fn is_zero(&self) -> bool {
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
    /// The target.
    pub paused: Paused,
    /// The time from SIGSTOP to SIGCONT, which is slightly longer than requested.
    pub took: Duration,
    /// The interval between the leader's heartbeats before it.
    pub heartbeat: Option<Duration>,
    /// The disruption that it caused.
    pub cost: Cost,
}

/// The result of [`Cluster::longest_pause`].
#[derive(Debug, Clone, Copy)]
pub struct Tolerance {
    /// The length up to which no pause caused a disruption. `None` if even the shortest caused one.
    pub length: Option<Duration>,
    /// The first pause that caused a disruption, if any.
    pub first_disruptive: Option<Pause>,
}

impl Cluster {
    /// Pauses the leader for increasing lengths, `tries` times each, until that causes a
    /// disruption.
    ///
    /// # Errors
    /// A signal cannot be sent, or nobody leads.
    pub fn longest_pause(&mut self, tries: usize) -> Result<Tolerance, Failure> {
        let mut tolerated = None;
        for length in LENGTHS_MS.map(Duration::from_millis) {
            for _ in 0..tries {
                self.settle();
                let pause = self.pause(Paused::Leader, length)?;
                if !pause.cost.is_zero() {
                    return Ok(Tolerance { length: tolerated, first_disruptive: Some(pause) });
                }

                // A leader that has slowed its heartbeat would tolerate the next pause more easily.
                if self.heartbeat() > pause.heartbeat {
                    self.restart_all()?;
                }
            }
            tolerated = Some(length);
        }
        Ok(Tolerance { length: tolerated, first_disruptive: None })
    }

    /// Pauses the leader, a follower and all members in rotation. Every fourth pause, starting with
    /// the first, lasts for `longest`. The other lengths are spread evenly below that.
    ///
    /// # Errors
    /// A signal cannot be sent, or nobody leads.
    pub fn pauses(&mut self, count: u32, longest: Duration) -> Result<Vec<Pause>, Failure> {
        self.settle();

        // `golden_fraction` picks the phase. Another multiplier keeps the length independent of it.
        let share = |index: u32| (f64::from(index) * std::f64::consts::SQRT_2).fract();
        let length = |index| if index % 4 == 0 { longest } else { longest.mul_f64(share(index)) };
        let turns = (0..count).zip(Paused::EACH.into_iter().cycle());
        turns.map(|(index, paused)| self.pause(paused, length(index))).collect()
    }

    /// Lets the current leader run for 25 ms in every 100 ms, as a CPU limit does.
    ///
    /// # Errors
    /// A signal cannot be sent, or nobody leads in the end.
    pub fn throttle(&mut self, length: Duration) -> Result<Cost, Failure> {
        self.settle();
        self.wait_for_work()?;

        let before = self.cost();
        let until = Instant::now() + length;
        while Instant::now() < until {
            let (_, leader) = self.leaders[0];
            self.suspend(leader..leader + 1, THROTTLE_PERIOD - THROTTLE_QUOTA)?;
            self.read_for(THROTTLE_QUOTA);
        }
        self.cost_since(before)
    }

    fn pause(&mut self, paused: Paused, length: Duration) -> Result<Pause, Failure> {
        self.wait_for_work()?;
        self.shift_phase();

        let (_, leader) = self.leaders[0];
        let follower = (leader + 1 + usize::from(golden_fraction(self.trials) < 0.5)) % NAMES.len();
        let members = match paused {
            Paused::Leader => leader..leader + 1,
            Paused::Follower => follower..follower + 1,
            Paused::All => 0..NAMES.len(),
        };

        let before = self.cost();
        let heartbeat = self.heartbeat();
        let took = self.suspend(members, length)?;
        Ok(Pause { paused, took, heartbeat, cost: self.cost_since(before)? })
    }

    /// Stops and resumes `members`, and returns the measured length of the pause.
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
        self.read_for(REPORT_DELAY);
        self.wait_for_work()?;
        Ok(self.cost().since(before))
    }
}

/// Returns an element of the golden-ratio sequence, every prefix of which covers 0..1 evenly.
pub(super) fn golden_fraction(index: u32) -> f64 {
    (f64::from(index) * 0.618_034).fract()
}
