//! Tests scheduled jobs when commits or the leader's disk stall during a long run.
//!
//! The tests check two of the scheduler's promises in `docs/jobs.md`:
//! - Promise 2: the leader keeps trying to record a run's outcome, so the run is not repeated.
//! - Promise 3: a passing stall cuts off no run, and a lasting one moves leadership. Short jobs
//!   are not *held*, which means kept from starting by a pending handover.
//!
//! Commits stall because a lossy link drops the large records that carry the job table.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::elector::Elector;
use hustings::event::EventKind;
use hustings::internal::{LeadershipInternals, VolatileStorage};
use hustings::jobs::{Job, JobOrder, Jobs};
use hustings::transport::memory::MemoryNetwork;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::faulty_links::Links;
use crate::support::electors;
use crate::support::fakes::{Call, Fault, Faults, Recorder};
use crate::support::service::Member::Worker;
use crate::support::service::{SECOND, run_case};
use crate::support::waiting::until;

const LONG_RUN: Duration = Duration::from_secs(45);
/// The time for which a commit must be overdue, at the tolerance of 2 s.
const STALL_PERIOD: Duration = Duration::from_secs(8);

/// The job, the fencing token and the time of a start.
type Start = (&'static str, u64, Instant);

/// A long run that lasts until `finish`, and a job that is due each second.
#[derive(Clone, Default)]
struct Workload {
    starts: Arc<Mutex<Vec<Start>>>,
    finish: CancellationToken,
    /// Each `valid_until` that a run has read, with its fencing token.
    deadlines: Arc<Mutex<Vec<(u64, Instant)>>>,
}

impl Workload {
    fn jobs(&self) -> Jobs {
        let long = self.job("long", "@yearly", self.finish.clone());
        let at_once = CancellationToken::new();
        at_once.cancel();

        // These make the table too large for a lossy link.
        let padding = (0..20).map(|n| {
            Job::scheduled(format!("{n:064}"), "@yearly", async |_, _| Ok(())).attempts(3)
        });
        Jobs::new(padding.chain([long, self.job("frequent", "1s", at_once)])).unwrap()
    }

    fn job(&self, name: &'static str, schedule: &str, end: CancellationToken) -> Job {
        let (starts, deadlines) = (self.starts.clone(), self.deadlines.clone());
        let job = Job::scheduled(name, schedule, move |lead, _| {
            starts.lock().unwrap().push((name, lead.fence().get(), Instant::now()));
            let (end, deadlines) = (end.clone(), deadlines.clone());
            async move {
                while end.run_until_cancelled(sleep(SECOND / 10)).await.is_some() {
                    let deadline = Instant::now() + lead.valid_until().since(lead.now());
                    deadlines.lock().unwrap().push((lead.fence().get(), deadline));
                }
                Ok(())
            }
        });
        job.attempts(3)
    }

    /// Returns the fencing token and the time of each start of `job`.
    fn starts(&self, job: &str) -> Vec<(u64, Instant)> {
        let starts = self.starts.lock().unwrap();
        starts.iter().filter(|start| start.0 == job).map(|start| (start.1, start.2)).collect()
    }

    async fn order_long_run(&self, leader: &Elector) -> Instant {
        until("the schedule", || !self.starts("frequent").is_empty()).await;
        leader.order_job(JobOrder::run("long")).await.unwrap();
        until("the long run", || self.starts("long").first().map(|start| start.1)).await
    }
}

/// Starts the jobs and the long run. Returns the links, and when that run began.
async fn start(work: &Workload, drain_limit: Duration) -> (Links, Instant) {
    let (links, mut service, mut job) =
        Links::start(&[Worker(1); 3], |_, builder| builder.drain_limit(drain_limit)).await;
    let leader = service.electors[0].clone();

    let jobs = work.jobs();
    tokio::spawn(async move {
        loop {
            tokio::select! {
                biased;
                _ = jobs.run(job.lead.clone()) => {}
                _ = job.lead.lease_lost() => {}
            }
            job.finish.cancel();
            job = service.next_job().await;
        }
    });
    (links, work.order_long_run(&leader).await)
}

/// Commits stall from `from` to `to`, counted from the start of the long run.
async fn check_passing_stall(from: Duration, to: Duration) {
    let work = Workload::default();
    let (links, began) = start(&work, 120 * SECOND).await;
    let finish = work.finish.clone();
    tokio::spawn(async move {
        sleep(LONG_RUN).await;
        finish.cancel();
    });

    sleep_until(began + from).await;
    links.set_lossy(0, true);
    sleep_until(began + to).await;
    links.set_lossy(0, false);
    sleep_until(began + to.max(LONG_RUN) + 20 * SECOND).await;

    let case = format!("a stall from {from:?} to {to:?}");
    let [(token, _)] = work.starts("long")[..] else { panic!("promise 2: repeated after {case}") };

    let frequent = work.starts("frequent");
    let resumed = frequent.iter().find(|(_, at)| *at >= began + to).expect("a later run");
    assert!(resumed.1 <= began + to + 11 * SECOND, "promise 3: held after {case}");
    if to + 2 * SECOND < LONG_RUN {
        assert_eq!(frequent.last().unwrap().0, token, "promise 3: a move after {case}");
    }
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn a_passing_stall_of_commits_repeats_no_run_and_holds_no_job() {
    for seed in 0..8 {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let from = SECOND * random.random_range(1..30);
        // After the run has ended, the leader tries to record it for one more `STALL_PERIOD`. The
        // stall ends at least 2 s before that.
        let latest = LONG_RUN + STALL_PERIOD - 2 * SECOND;
        let to = if seed == 0 { latest } else { random.random_range(from + 3 * SECOND..latest) };
        run_case(check_passing_stall(from, to));
    }
}

#[tokio::test]
async fn the_wait_for_a_run_and_the_handover_share_one_drain_limit() {
    let work = Workload::default();
    let (links, began) = start(&work, 30 * SECOND).await;

    links.set_lossy(0, true);
    sleep(60 * SECOND).await;

    let waited = work.starts("long")[1].1 - began;
    let limit = STALL_PERIOD + 30 * SECOND;
    assert!((limit..limit + 10 * SECOND).contains(&waited), "{waited:?}");
}

/// Three members, whose drain limit is much shorter than their runs. A hung disk blocks its thread,
/// so they run in real time.
struct FaultyDisks {
    members: Vec<Elector>,
    disks: [Faults; 3],
    events: [Recorder; 3],
    leader: usize,
}

impl FaultyDisks {
    async fn start(jobs: &Jobs) -> FaultyDisks {
        let disks: [Faults; 3] = Default::default();
        let events: [Recorder; 3] = Default::default();
        let members = electors::members_with(&MemoryNetwork::new(1), 3, |at, builder| {
            let builder = builder.storage(disks[at].wrap(VolatileStorage::default()));
            builder.drain_limit(SECOND).observer(events[at].clone())
        })
        .await;
        for member in members.clone() {
            let jobs = jobs.clone();
            tokio::spawn(async move { member.while_leader(|lead| jobs.run(lead)).await });
        }

        let leader =
            until("a leader", || members.iter().position(|it| it.leadership().is_some())).await;
        FaultyDisks { members, disks, events, leader }
    }

    async fn stall_leader(&self) {
        self.disks[self.leader].set(&[Call::Save], Fault::Hangs);
        let is_stall = |kind: &EventKind| matches!(kind, EventKind::PersistStalled { .. });
        until("the stall", || self.events[self.leader].saw(is_stall)).await;
    }
}

impl Workload {
    /// Waits for three more runs of the frequent job, and returns the last one's fencing token.
    async fn token_after_three_runs(&self) -> u64 {
        let before = self.starts("frequent").len();
        until("more runs", || self.starts("frequent").get(before + 2).map(|start| start.0)).await
    }
}

#[tokio::test]
async fn a_stalled_disk_holds_no_job_and_moves_leadership_only_after_the_run() {
    let work = Workload::default();
    let cluster = FaultyDisks::start(&work.jobs()).await;
    work.order_long_run(&cluster.members[cluster.leader]).await;
    let token = work.starts("long")[0].0;

    cluster.stall_leader().await;
    assert_eq!(work.token_after_three_runs().await, token);

    work.finish.cancel();
    until("the move", || work.starts("frequent").last().unwrap().0 > token).await;
    assert_eq!(work.starts("long").len(), 1);
    cluster.disks[cluster.leader].clear();
}

#[tokio::test]
async fn a_stall_of_the_disk_that_passes_during_the_run_moves_nothing() {
    let work = Workload::default();
    let cluster = FaultyDisks::start(&work.jobs()).await;
    work.order_long_run(&cluster.members[cluster.leader]).await;

    cluster.stall_leader().await;
    work.token_after_three_runs().await;
    cluster.disks[cluster.leader].clear();
    work.token_after_three_runs().await;
    work.finish.cancel();

    let [(token, _)] = work.starts("long")[..] else { panic!("the run was repeated") };
    assert_eq!(work.token_after_three_runs().await, token);
}

#[tokio::test]
async fn a_long_run_that_is_due_during_a_stall_waits_for_the_next_leader() {
    // Without a timeout or an earlier success, each of these runs counts as long.
    let work = Workload::default();
    let ends: [CancellationToken; 3] = Default::default();
    let names = ["first", "second", "third"];
    let jobs = names.iter().zip(&ends).map(|(name, end)| work.job(name, "@yearly", end.clone()));
    let cluster = FaultyDisks::start(&Jobs::new(jobs).unwrap()).await;
    let leader = &cluster.members[cluster.leader];
    let start_of = async |job| until(job, || work.starts(job).first().map(|start| start.0)).await;

    leader.order_job(JobOrder::run("first")).await.unwrap();
    let token = start_of("first").await;
    cluster.disks[cluster.leader].set(&[Call::Save], Fault::Hangs);
    leader.order_job(JobOrder::pause("third")).await.unwrap();
    cluster.stall_leader().await;
    leader.order_job(JobOrder::resume("third")).await.unwrap();

    leader.order_job(JobOrder::run("second")).await.unwrap();
    ends[0].cancel();

    assert!(start_of("second").await > token);
    assert_eq!(names.map(|job| work.starts(job).len()), [1, 1, 0]);
    cluster.disks[cluster.leader].clear();
}

#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_stall_of_the_disk_for_30_seconds_cuts_off_no_run() {
    let work = Workload::default();
    let cluster = FaultyDisks::start(&work.jobs()).await;
    work.order_long_run(&cluster.members[cluster.leader]).await;

    cluster.stall_leader().await;
    sleep(30 * SECOND).await;
    cluster.disks[cluster.leader].clear();

    // The deadline of a stall that has passed is forgotten.
    sleep(35 * SECOND).await;
    let [(token, _)] = work.starts("long")[..] else { panic!("the run was repeated") };
    assert_eq!(work.token_after_three_runs().await, token);
}

#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_run_that_hangs_on_a_dead_disk_moves_after_a_minute() {
    let work = Workload::default();
    let cluster = FaultyDisks::start(&work.jobs()).await;
    work.order_long_run(&cluster.members[cluster.leader]).await;

    cluster.stall_leader().await;
    let stalled_at = Instant::now();
    sleep(55 * SECOND).await;
    let (token, moved_at) = until("the move", || work.starts("long").get(1).copied()).await;

    assert!(token > work.starts("long")[0].0);
    let waited = moved_at - stalled_at;
    assert!((59 * SECOND..70 * SECOND).contains(&waited), "{waited:?}");

    let deadlines = work.deadlines.lock().unwrap().clone();
    let former = deadlines.iter().filter(|(fence, _)| *fence < token).map(|(_, at)| *at);
    assert!(former.max().expect("a deadline") <= moved_at);
    cluster.disks[cluster.leader].clear();
}
