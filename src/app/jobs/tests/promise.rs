//! Tests the scheduler's promises (`docs/jobs.md`) under seeded crashes, outages, handovers, orders,
//! hangs, slow commits and clock faults. Each assertion names the promise that it checks.
//!
//! Promises 2 and 3 also depend on the driver, so `tests/elector/job_stalls.rs` checks them on a
//! cluster. `capacity.rs` has the long lists of jobs.

use std::collections::BTreeMap;
use std::ops::Range;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::observe::codes::WaitCode;

struct Declared {
    name: &'static str,
    period: Duration,
    attempts: u32,
    takes: Duration,
}

const COMMIT: Duration = Duration::from_millis(200);
const JOBS: [Declared; 4] = [
    Declared { name: "quick", period: Duration::from_secs(10), attempts: 3, takes: SECOND },
    // It fits its period only without the commit.
    Declared {
        name: "tight",
        period: Duration::from_secs(5),
        attempts: 3,
        takes: Duration::from_millis(4900),
    },
    Declared { name: "hourly", period: HOUR, attempts: 2, takes: SECOND },
    Declared { name: "once", period: MINUTE, attempts: 1, takes: Duration::from_secs(8) },
];
/// A successor that takes longer than this finds downtime, and not a handover.
const TAKEOVER_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq)]
enum Clocks {
    Right,
    /// Each leader's clock is off by up to 20 s, and steps within that.
    Skewed,
    /// They are also off by minutes, hours or years, in either direction.
    Wrong,
}

#[derive(Debug, Default)]
struct RunLog {
    attempts: u32,
    has_succeeded: bool,
}

struct Running {
    start: Start,
    began: Now,
    ends_at: Time,
    outcome: Outcome,
}

/// The past due times that a job may, and must, run late (*make up*) in this term.
#[derive(Debug, Clone, Copy, Default)]
struct Backlog {
    /// The next due time that a handover kept from starting (*held*), and the end of that hold.
    held: Option<(WallTime, WallTime)>,
    /// Downtime has followed the hold, and its one run is still to come.
    has_downtime: bool,
    /// When the leader took over after that downtime.
    downtime_end: WallTime,
    /// A held run has begun in this term.
    has_made_up: bool,
    /// Any other due time that is made up must be less late than this.
    lateness_max: Duration,
}

struct World {
    random: Xoshiro256PlusPlus,
    seed: u64,
    clocks: Clocks,
    /// The error of the current leader's wall clock.
    offset_secs: i64,
    leaders: Leaders,
    running: Vec<Running>,
    runs: BTreeMap<(usize, WallTime), RunLog>, // The key is an index in `JOBS` and a due time.
    ordered: Vec<(usize, WallTime)>,
    backlogs: [Backlog; 4],
    /// Each job's last stretch of time in which a run of its schedule hung.
    hangs: [Option<(WallTime, WallTime)>; 4],
}

/// Returns a plan with the first `jobs` jobs. With 3, it models an older application.
fn release(jobs: usize) -> Plan {
    let mut plan = Plan::default();
    for Declared { name, period, attempts, .. } in &JOBS[..jobs] {
        plan.add(name, Some(&format!("{}s", period.as_secs())), None, Some(*attempts)).unwrap();
    }
    plan
}

impl World {
    fn step(&mut self) {
        match self.random.random_range(0..100) {
            0..3 => self.crash(),
            3..6 => self.hand_over(),
            6..9 => self.set_clock(),
            9..12 => self.order_run(),
            _ => self.work(Admission::All),
        }
    }

    /// The leader may be followed by a short gap, or by an outage.
    fn crash(&mut self) {
        let gap = match self.random.random_range(0..4) {
            0 => MINUTE * self.random.random_range(1..400),
            _ => SECOND * self.random.random_range(0..8),
        };
        self.elect(gap);
    }

    fn elect(&mut self, gap: Duration) {
        self.running.clear();
        self.leaders.advance(gap);
        self.set_clock();

        self.record_backlogs();
        self.leaders.elect(&release(self.random.random_range(3..=4)));
    }

    fn record_backlogs(&mut self) {
        let now = self.leaders.now.wall;
        for ((backlog, hang), job) in self.backlogs.iter_mut().zip(&mut self.hangs).zip(&JOBS) {
            // The table keeps only the last run. Once a held one has followed the hang, a second
            // successor cannot tell that hang from the downtime after it.
            if backlog.has_downtime && backlog.has_made_up {
                *hang = None;
            }

            let entry = self.leaders.committed.jobs.get(job.name);
            *backlog = match entry.and_then(|entry| entry.next.zip(entry.held)) {
                Some((next, held)) if now.since(held) <= TAKEOVER_MAX => {
                    let lateness_max = now.since(next) + TAKEOVER_MAX;
                    Backlog { held: Some((next, now)), lateness_max, ..Backlog::default() }
                }
                Some((next, held)) if next <= held => Backlog {
                    held: Some((next, held)),
                    has_downtime: true,
                    downtime_end: now,
                    ..Backlog::default()
                },
                _ => Backlog::default(),
            };
        }
    }

    /// Holds the runs for up to half a minute, and cuts off those that have not ended by then.
    fn hand_over(&mut self) {
        self.leaders.machine.plan_stop(MINUTE);
        for _ in 0..self.random.random_range(1..30) {
            self.work(Admission::Nothing);
        }
        let gap = SECOND * self.random.random_range(0..3);
        self.elect(gap);
    }

    fn set_clock(&mut self) {
        let sign = if self.random.random_bool(0.5) { 1 } else { -1 };
        let offset = match (self.clocks, self.random.random_range(0..10)) {
            (Clocks::Right, _) => 0,
            (Clocks::Wrong, 0 | 1) => self.random.random_range(90..600),
            (Clocks::Wrong, 2 | 3) => self.random.random_range(600..20_000),
            (Clocks::Wrong, 4) => self.random.random_range(100_000..900_000_000),
            _ => self.random.random_range(0..20),
        };
        self.set_offset(sign * offset);
    }

    fn set_offset(&mut self, offset_secs: i64) {
        let step = offset_secs - std::mem::replace(&mut self.offset_secs, offset_secs);
        let wall = &mut self.leaders.now.wall;
        wall.0 = wall.0.saturating_add_signed(step * 1000);
    }

    /// Orders an extra run, and often crashes in the middle of it.
    fn order_run(&mut self) {
        let job = self.random.random_range(0..3);
        if let Ok(Some(due)) = self.leaders.order(JOBS[job].name, Action::Run) {
            self.ordered.push((job, due));
        }

        self.work(Admission::All);
        if self.random.random_bool(0.5) {
            self.crash();
        }
    }

    /// One turn of a scheduler's loop: waits, ends attempts, commits and starts others. The leader
    /// may crash before the commit (fault 0), or withdraw the starts (1). The commit may stall (2).
    fn work(&mut self, admission: Admission) {
        let longest = if admission == Admission::All { SECOND * 10 } else { SECOND };
        let now = self.leaders.now;
        let ends = self.running.iter().map(|running| running.ends_at.since(now.monotonic));
        let ready = self.leaders.machine.next_ready_in(now);
        self.leaders.advance(ends.chain(ready).fold(longest, Duration::min));

        let now = self.leaders.now;
        let ended = Vec::from_iter(self.running.extract_if(.., |it| it.ends_at <= now.monotonic));
        ended.iter().for_each(|running| self.leaders.end(&running.start, running.outcome));
        let starts = self.leaders.machine.propose(now, admission);

        let may_fail = admission == Admission::All;
        let fault = if may_fail { self.random.random_range(0..60) } else { u32::MAX };
        if fault == 0 {
            return self.crash();
        }
        self.leaders.commit();
        self.leaders.advance(if fault == 2 { SECOND * 12 } else { COMMIT });
        ended.iter().for_each(|running| self.record_end(running, now));

        if fault == 1 {
            starts.iter().for_each(|it| self.leaders.machine.withdraw(it.job, self.leaders.now));
            self.leaders.commit();
            return self.crash();
        }
        starts.into_iter().for_each(|start| self.start(start, now.wall));
        self.check_losses(now.wall);
        self.check_waits(admission);
    }

    fn start(&mut self, start: Start, proposed_at: WallTime) {
        let (seed, job, due) = (self.seed, start.job, start.due.unwrap());
        let now = self.leaders.now;
        self.leaders.machine.confirm(job, now);
        if start.attempt == 1 && start.order.is_none() {
            assert!(due <= proposed_at, "seed {seed}: early {start:?}");
            self.check_backlog(&start, proposed_at);
        }

        let run = self.runs.entry((job, due)).or_default();
        run.attempts += 1;
        assert!(!run.has_succeeded, "seed {seed}, promise 1: {start:?} after its success");
        assert_eq!(start.attempt, run.attempts, "seed {seed}, promise 1: {start:?}");
        assert!(run.attempts <= JOBS[job].attempts, "seed {seed}: {start:?}");
        assert!(self.running.iter().all(|it| it.start.job != job), "seed {seed}: overlap");

        let (takes, outcome) = match self.random.random_range(0..40) {
            0 => (MINUTE * 2, Outcome::TimedOut),
            1..4 => (SECOND, Outcome::Failed),
            _ => (JOBS[job].takes, Outcome::Succeeded),
        };
        self.running.push(Running { start, began: now, ends_at: now.monotonic + takes, outcome });
    }

    fn record_end(&mut self, Running { start, began, outcome, .. }: &Running, now: Now) {
        let has_succeeded = *outcome == Outcome::Succeeded;
        self.runs.get_mut(&(start.job, start.due.unwrap())).unwrap().has_succeeded = has_succeeded;

        if start.order.is_some() && has_succeeded {
            let took = now.monotonic.since(began.monotonic);
            self.backlogs[start.job].lateness_max += took + TAKEOVER_MAX;
        }
    }

    /// Promise 4: held due times all run. Another old one runs only while the backlog shrinks.
    fn check_backlog(&mut self, start: &Start, now: WallTime) {
        let (seed, due) = (self.seed, start.due.unwrap());
        let period = JOBS[start.job].period;
        let backlog = &mut self.backlogs[start.job];
        let lateness = now.since(due);

        // Clocks that disagree also disagree on what was held.
        if self.clocks == Clocks::Wrong {
            let is_held = backlog.held.is_some_and(|(_, end)| due <= end && end < due + HOUR * 2);
            let is_excused = is_held || std::mem::take(&mut backlog.has_downtime);
            return assert!(
                lateness < HOUR * 2 || is_excused,
                "seed {seed}, promise 4: {start:?} is stale"
            );
        }
        if self.clocks == Clocks::Skewed {
            return;
        }

        match backlog.held.take().filter(|(next, end)| next <= end) {
            Some((next, end)) => {
                assert_eq!(due, next, "seed {seed}, promise 4: a held due time was skipped");
                backlog.held = Some((next + period, end));
                backlog.has_made_up = true;
            }
            None if std::mem::take(&mut backlog.has_downtime) => {
                let is_newest = backlog.downtime_end < due + period;
                assert!(is_newest, "seed {seed}, promise 4: {start:?} makes up downtime");
                backlog.lateness_max = Duration::MAX;
            }
            None => assert!(
                lateness < period.max(backlog.lateness_max),
                "seed {seed}, promise 4: {start:?} is {lateness:?} late, with {backlog:?}"
            ),
        }
        backlog.lateness_max = backlog.lateness_max.min(lateness + TAKEOVER_MAX);
    }

    /// Promise 5: no due time behind a hung run is put down to downtime.
    fn check_losses(&mut self, now: WallTime) {
        let seed = self.seed;
        for Running { start, began, .. } in &self.running {
            if start.order.is_none() && now.since(began.wall) > JOBS[start.job].period * 2 {
                self.hangs[start.job] = Some((began.wall, now));
            }
        }

        for (name, loss) in self.leaders.machine.losses.drain(..) {
            let job = JOBS.iter().position(|job| job.name == name).unwrap();
            let Some((from, to)) = self.hangs[job] else { continue };
            let is_behind_hang = self.clocks == Clocks::Right && loss.first < to && from < loss.due;
            assert!(
                !(is_behind_hang && loss.reason == Reason::Downtime),
                "seed {seed}, promise 5: {loss:?} of {name}, which hung from {from} to {to}"
            );
        }
    }

    /// Promise 5: a job waits for something unless it runs, and for its due time only if that is true.
    fn check_waits(&self, admission: Admission) {
        let (seed, now) = (self.seed, self.leaders.now);
        for (job, declared) in JOBS[..3].iter().enumerate() {
            let wait = self.leaders.machine.wait_of(job, now, admission, false);
            let is_running = self.running.iter().any(|running| running.start.job == job);
            assert_eq!(wait.is_none(), is_running, "seed {seed}, promise 5: {wait:?}");

            if let (Some((WaitCode::DueTime, Some(due))), Clocks::Right) = (wait, self.clocks) {
                assert!(due.since(now.wall) <= declared.period, "seed {seed}, promise 5: {due}");
            }
        }
    }

    /// Ends the faults, and runs for five minutes. Every attempt then succeeds at once.
    fn heal(&mut self) {
        self.running.clear();
        self.leaders.advance(HOUR);
        self.set_offset(0);
        self.record_backlogs();
        self.leaders.elect(&release(4));

        for _ in 0..60 {
            self.leaders.advance(SECOND * 5);
            let now = self.leaders.now;
            for start in self.leaders.start() {
                self.start(start, now.wall);
            }
            for running in std::mem::take(&mut self.running) {
                self.leaders.end(&running.start, Outcome::Succeeded);
                self.record_end(&Running { outcome: Outcome::Succeeded, ..running }, now);
            }
        }
        self.leaders.commit();
    }

    /// Every run is finished, the schedule goes on, and each due time has run or is counted.
    fn check_totals(&self) {
        let (seed, now) = (self.seed, self.leaders.now.wall);
        for ((job, due), run) in &self.runs {
            let is_finished = run.has_succeeded || run.attempts == JOBS[*job].attempts;

            // An order expires after a day, which a fast clock can bring about.
            let may_expire = self.clocks == Clocks::Wrong && self.ordered.contains(&(*job, *due));
            assert!(is_finished || may_expire, "seed {seed}: {due} of job {job} is lost");
        }

        for (job, Declared { name, period, .. }) in JOBS.iter().enumerate() {
            // A fast clock's short gaps count as skew, and are not opened again.
            let newest = WallTime(now.0 - now.0 % (period.as_secs() * 1000));
            let reach = if self.clocks == Clocks::Wrong { MINUTE } else { Duration::ZERO };
            let has_resumed = self.runs.range((job, newest)..=(job, newest + reach)).count() > 0;

            // So many wrong clocks can fill the job's ranges that the present gap is closed too.
            let ran = &self.leaders.committed.jobs[*name].ran;
            let is_closed =
                ran.len() == 16 && ran.iter().any(|it| (it.first..=it.last).contains(&newest));
            let waits_with_alert = self.clocks == Clocks::Wrong
                && is_closed
                && self.leaders.machine.has_run_far_ahead(job, self.leaders.now);
            assert!(
                has_resumed || waits_with_alert,
                "seed {seed}, promise 1: {name} has not run for {newest}"
            );

            if self.clocks == Clocks::Right {
                let is_scheduled = |run: &&(usize, WallTime)| !self.ordered.contains(run);
                let started = self.runs.keys().filter(|run| run.0 == job).filter(is_scheduled);
                let missed = self.leaders.committed.jobs[*name].missed;
                let due = now.since(at("2026-01-01T00:00:00Z")).as_secs() / period.as_secs();
                assert_eq!(started.count() as u64 + missed, due, "seed {seed}: {name}");
            }
        }
    }
}

fn check_seeds(clocks: Clocks, seeds: Range<u64>) {
    for seed in seeds {
        let mut world = World {
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            seed,
            clocks,
            offset_secs: 0,
            leaders: Leaders::new(&release(4)),
            running: Vec::new(),
            runs: BTreeMap::new(),
            ordered: Vec::new(),
            backlogs: Default::default(),
            hangs: Default::default(),
        };
        (0..300).for_each(|_| world.step());
        world.heal();
        world.check_totals();
    }
}

#[test]
fn the_promises_hold_with_right_clocks() {
    check_seeds(Clocks::Right, 0..3);
}

#[test]
fn the_promises_hold_with_skewed_clocks() {
    check_seeds(Clocks::Skewed, 0..2);
}

#[test]
fn the_promises_hold_with_clocks_that_are_far_off() {
    check_seeds(Clocks::Wrong, 0..3);
}

/// In this history, the clock steps back into an outage of six hours just after a handover.
#[test]
fn due_times_that_a_step_of_the_clock_reopens_are_not_taken_for_held_ones() {
    check_seeds(Clocks::Wrong, 85..86);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn the_promises_hold_for_many_seeds() {
        for clocks in [Clocks::Right, Clocks::Skewed, Clocks::Wrong] {
            check_seeds(clocks, 0..100);
        }
    }
}
