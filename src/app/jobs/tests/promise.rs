//! Tests what a schedule guarantees (`docs/guide/4-jobs.md`), under seeded crashes, lost writes,
//! failures and clock faults. A run never starts early, overlaps
//! another or repeats after a committed success, and is retried until its attempts are used up.

use std::collections::BTreeMap;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::*;

/// Name, schedule, period in seconds, and attempts.
const JOBS: [(&str, &str, u64, u32); 3] =
    [("a", "10s", 10, 3), ("b", "30s", 30, 1), ("c", "1m", 60, 2)];

#[derive(Clone, Copy, PartialEq)]
enum Clocks {
    Right,
    /// Leaders' clocks are off, and step, by seconds, or back by hours or years.
    Skewed,
    /// Some leaders are also days ahead.
    FarAhead,
}

/// The observed attempts of one run. `was_far_ahead`: its leader's clock was, so it may repeat.
#[derive(Debug, Default)]
struct RunLog {
    attempts: u32,
    has_succeeded: bool,
    was_far_ahead: bool,
}

struct World {
    random: Xoshiro256PlusPlus,
    seed: u64,
    clocks: Clocks,
    /// The error of the current leader's wall clock.
    offset_secs: i64,
    leaders: Leaders,
    running: Vec<Start>,
    runs: BTreeMap<(usize, WallTime), RunLog>,
}

/// Returns a plan with the first `jobs` jobs. With 2, it models an older application.
fn release(jobs: usize) -> Plan {
    let mut plan = Plan::default();
    for (name, schedule, _, attempts) in &JOBS[..jobs] {
        plan.add(name, Some(schedule), None, Some(*attempts)).unwrap();
    }
    plan
}

impl World {
    fn step(&mut self) {
        match self.random.random_range(0..20) {
            0 => self.crash(),
            1 if self.offset_secs < 60 => self.set_clock(false),
            2..10 => self.end_one(),
            _ => self.start_due(),
        }
        self.leaders.advance(Duration::from_millis(self.random.random_range(0..4000)));
    }

    fn crash(&mut self) {
        self.running.clear();
        self.leaders.advance(SECOND * self.random.random_range(0..8));
        if self.clocks == Clocks::Right && self.random.random_bool(0.1) {
            self.leaders.advance(MINUTE * 5);
        }
        self.set_clock(self.clocks == Clocks::FarAhead);
        self.leaders.elect(&release(self.random.random_range(2..=3)));
    }

    fn set_clock(&mut self, may_be_ahead: bool) {
        let offset = match self.random.random_range(0..10) {
            _ if self.clocks == Clocks::Right => 0,
            0 => -self.random.random_range(100..10_000),
            1 => -self.random.random_range(100_000..900_000_000),
            2 | 3 if may_be_ahead => self.random.random_range(100_000..100_000_000),
            _ => self.random.random_range(-20..20),
        };
        self.set_offset(offset);
    }

    fn set_offset(&mut self, offset_secs: i64) {
        let step = offset_secs - std::mem::replace(&mut self.offset_secs, offset_secs);
        let wall = &mut self.leaders.now.wall;
        wall.0 = wall.0.saturating_add_signed(step * 1000);
    }

    /// Starts the due attempts. The leader may crash before their commit (fault 0), after it has
    /// withdrawn them (1), or just after they have started (2).
    fn start_due(&mut self) {
        let starts = self.leaders.machine.propose(self.leaders.now, Admission::All);
        let fault = self.random.random_range(0..30);
        if fault == 0 {
            return self.crash();
        }
        self.leaders.commit();

        if fault == 1 {
            starts
                .iter()
                .for_each(|start| self.leaders.machine.withdraw(start.job, self.leaders.now));
            self.leaders.commit();
            return self.crash();
        }
        starts.into_iter().for_each(|start| self.record_start(start));
        if fault == 2 {
            self.crash();
        }
    }

    /// Checks a start against the guarantees, and logs it.
    fn record_start(&mut self, start: Start) {
        let (seed, due) = (self.seed, start.due.unwrap());
        let (_, _, period, attempts) = JOBS[start.job];
        let run = self.runs.entry((start.job, due)).or_default();
        if start.attempt == 1 {
            assert!(due <= self.leaders.now.wall, "seed {seed}: early {start:?}");
            assert!(self.leaders.now.wall.since(due).as_secs() < period, "seed {seed}: not newest");
            assert!(run.attempts == 0 || run.was_far_ahead, "seed {seed}: repeated {start:?}");
            *run = RunLog { was_far_ahead: self.offset_secs > 60, ..RunLog::default() };
        }

        run.attempts += 1;
        assert!(!run.has_succeeded, "seed {seed}: after its success {start:?}");
        assert!(
            start.attempt == run.attempts && run.attempts <= attempts,
            "seed {seed}: {start:?}"
        );
        assert!(self.running.iter().all(|other| other.job != start.job), "seed {seed}: overlap");
        self.running.push(start);
    }

    /// Ends a random attempt. Sometimes a crash loses its success before the commit.
    fn end_one(&mut self) {
        if self.running.is_empty() {
            return;
        }
        let start = self.running.swap_remove(self.random.random_range(0..self.running.len()));
        match self.random.random_range(0..12) {
            0 => {
                self.leaders.end(&start, Outcome::Succeeded);
                self.crash();
            }
            1 | 2 => self.commit_end(&start, Outcome::Failed),
            3 => self.commit_end(&start, Outcome::Interrupted),
            _ => self.commit_end(&start, Outcome::Succeeded),
        }
    }

    fn commit_end(&mut self, start: &Start, outcome: Outcome) {
        self.leaders.end(start, outcome);
        self.leaders.commit();
        let run = self.runs.get_mut(&(start.job, start.due.unwrap())).unwrap();
        run.has_succeeded = outcome == Outcome::Succeeded;
    }

    /// Ends the faults, and checks that every run is finished and that the schedule goes on.
    fn heal(&mut self) {
        let seed = self.seed;
        self.set_offset(0);
        self.leaders.elect(&release(3));
        for _ in 0..40 {
            self.leaders.advance(SECOND * 5);
            self.running.clear();
            for start in self.leaders.start() {
                self.record_start(start.clone());
                self.commit_end(&start, Outcome::Succeeded);
            }
        }

        for ((job, due), run) in &self.runs {
            assert!(run.has_succeeded || run.attempts == JOBS[*job].3, "seed {seed}: lost {due}");
        }
        for (job, (name, _, period, _)) in JOBS.into_iter().enumerate() {
            let now = self.leaders.now.wall;
            let newest = WallTime(now.0 - now.0 % (period * 1000));
            assert!(self.runs.contains_key(&(job, newest)), "seed {seed}: {name} has not resumed");

            if self.clocks == Clocks::Right {
                let started = self.runs.keys().filter(|(other, _)| *other == job).count() as u64;
                let due = now.since(at("2026-01-01T00:00:00Z")).as_secs() / period;
                assert_eq!(started + self.leaders.committed.jobs[name].missed, due, "seed {seed}");
            }
        }
    }
}

fn check_seeds(clocks: Clocks, count: u64) {
    for seed in 0..count {
        let mut world = World {
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            seed,
            clocks,
            offset_secs: 0,
            leaders: Leaders::new(&release(3)),
            running: Vec::new(),
            runs: BTreeMap::new(),
        };
        (0..200).for_each(|_| world.step());
        world.heal();
    }
}

#[test]
fn every_due_time_runs_or_is_counted_as_missed() {
    check_seeds(Clocks::Right, 20);
}

#[test]
fn clock_steps_and_offsets_never_repeat_a_run() {
    check_seeds(Clocks::Skewed, 20);
}

#[test]
fn only_the_runs_of_a_leader_that_was_far_ahead_repeat() {
    check_seeds(Clocks::FarAhead, 20);
}

#[test]
fn a_job_that_kills_its_process_gives_up_alone() {
    let plan = plan(&[("deadly", "1s"), ("long", "1h"), ("longer", "1h")]);
    let mut leaders = Leaders::new(&plan);
    leaders.advance(HOUR);

    let mut finished = Vec::new();
    for _ in 0..10 {
        let starts = leaders.start();
        leaders.advance(SECOND * 3);
        if starts.iter().chain(&leaders.start()).any(|start| start.job == 0) {
            leaders.elect(&plan);
            continue;
        }
        for start in starts {
            leaders.end(&start, Outcome::Succeeded);
            finished.push((start.job, start.attempt));
        }
    }

    // The other two jobs succeed on their second attempt.
    assert_eq!(finished, [(1, 2), (2, 2)]);
    assert!(leaders.committed.jobs["deadly"].gave_up.is_some());
}

#[test]
fn the_due_times_that_a_handover_held_back_all_run_even_if_that_is_slow() {
    let plan = plan(&[("a", "1s")]);
    let mut leaders = Leaders::new(&plan);
    let began = leaders.now.wall;
    leaders.advance(SECOND * 3);
    leaders.machine.propose(leaders.now, Admission::Nothing);
    leaders.commit();
    leaders.elect(&plan);

    let mut seconds = Vec::new();
    for _ in 0..5 {
        let start = leaders.start().remove(0);
        leaders.advance(SECOND * 2);
        leaders.end(&start, Outcome::Succeeded);
        seconds.push(start.due.unwrap().since(began).as_secs());
    }

    // The three held due times run late. After that, only the newest due time runs.
    assert_eq!(seconds, [1, 2, 3, 9, 11]);
}

#[test]
fn a_handover_that_begins_between_runs_and_outlasts_the_period_skips_none() {
    let plan = plan(&[("a", "2s")]);
    let mut leaders = Leaders::new(&plan);
    let began = leaders.now.wall;
    leaders.advance(SECOND);
    leaders.machine.propose(leaders.now, Admission::Nothing);
    leaders.commit();

    leaders.advance(SECOND * 4);
    leaders.elect(&plan);

    assert_eq!(leaders.run(3, Duration::ZERO), [began + SECOND * 2, began + SECOND * 4]);
}

#[test]
fn a_hang_or_downtime_after_a_handover_ends_the_making_up_of_due_times() {
    for hangs in [true, false] {
        let plan = plan(&[("a", "10s")]);
        let mut leaders = Leaders::new(&plan);
        leaders.advance(SECOND * 10);
        leaders.machine.propose(leaders.now, Admission::Nothing);
        leaders.advance(SECOND * 12);
        leaders.machine.propose(leaders.now, Admission::Nothing);
        leaders.commit();
        leaders.elect(&plan);

        let held_back = leaders.start().remove(0);
        leaders.advance(HOUR);
        if hangs {
            leaders.end(&held_back, Outcome::TimedOut);
            leaders.commit();
        }
        leaders.elect(&plan);

        let [retry, next] = leaders.run(2, SECOND)[..] else { panic!("two runs") };
        assert_eq!(Some(retry), held_back.due);
        assert!(leaders.now.wall.since(next) < SECOND * 10, "{next}, hangs: {hangs}");
    }
}

#[test]
fn a_hung_retry_holds_up_another_for_half_a_minute_unless_that_is_its_last() {
    let plan = plan(&[("hung", "1h"), ("other", "2h")]);
    let mut leaders = Leaders::new(&plan);
    leaders.advance(HOUR * 2);
    leaders.start();

    // Each election interrupts both runs. After the second, both are on their last attempt.
    for later_starts in [1, 0] {
        leaders.elect(&plan);
        leaders.advance(SECOND);
        assert_eq!(leaders.start().len(), 1);
        leaders.advance(SECOND * 29);
        assert_eq!(leaders.start().len(), 0);
        leaders.advance(SECOND);
        assert_eq!(leaders.start().len(), later_starts);
    }
}

#[test]
fn after_two_crashes_a_run_is_kept_apart_from_continuous_jobs_and_last_attempts() {
    let mut plan = plan(&[("bill", "1h")]);
    plan.add("relay", None, None, None).unwrap();
    plan.add("once", Some("61m"), None, Some(1)).unwrap();
    let mut leaders = Leaders::new(&plan);
    leaders.advance(HOUR);
    leaders.start();

    leaders.elect(&plan);
    assert_eq!(leaders.start().len(), 2, "one crash does not delay the continuous job");

    leaders.advance(HOUR * 2);
    leaders.elect(&plan);
    leaders.advance(SECOND);
    let [alone] = &leaders.start()[..] else { panic!("several jobs started") };
    assert_eq!((alone.job, alone.attempt), (0, 3));

    leaders.end(alone, Outcome::Succeeded);
    assert_eq!(leaders.start().len(), 3);
}

#[test]
fn overlapping_last_attempts_hold_up_a_suspect_for_only_half_a_minute() {
    let mut plan = plan(&[("suspect", "1h")]);
    let mut leaders = Leaders::new(&plan);
    leaders.advance(HOUR);
    leaders.start();
    plan.add("early", Some("1s"), None, Some(1)).unwrap();
    plan.add("late", Some("20s"), None, Some(1)).unwrap();
    leaders.elect(&plan);
    leaders.start();
    leaders.advance(SECOND);
    leaders.elect(&plan);

    for (wait, job) in [(0, 1), (20, 2), (10, 0)] {
        leaders.advance(SECOND * wait);
        assert_eq!(leaders.start().iter().map(|start| start.job).collect::<Vec<_>>(), [job]);
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow: .ci/full runs it"]
    fn the_promise_holds_for_many_seeds() {
        for clocks in [Clocks::Right, Clocks::Skewed, Clocks::FarAhead] {
            check_seeds(clocks, 100);
        }
    }
}
