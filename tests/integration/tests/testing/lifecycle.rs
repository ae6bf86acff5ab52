//! Work that fails, finishes or hangs, and the handovers that follow, in virtual time.
//!
//! Members are named by their numbers, and member 0 leads when a scenario begins. A member whose
//! work fails ranks behind the others for ten minutes, after which the failure is *forgotten*.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{ConditionKind, DrainError, OnStall, WorkFailure, WorkState};
use hustings::event::Event;
use hustings::internal::InternalNotice;
use hustings::internal::reports::Report;
use hustings::observer::{Notice, Observer};
use hustings::testing::TestCluster;
use hustings::{BoxError, ElectorBuilder, Leadership, NodeId, TransferError};
use tokio::time::{Instant, sleep};

use super::jobs::{MS, SECOND};

const MINUTE: Duration = Duration::from_mins(1);

#[derive(Debug, Clone, Copy)]
enum Job {
    Works,
    FailsAfter(Duration),
    Hangs,
}

struct Scenario {
    cluster: TestCluster,
    jobs: Arc<Mutex<Vec<Job>>>,
    /// The member and the time of each start.
    starts: Arc<Mutex<Vec<(usize, Instant)>>>,
    reports: Reports,
}

/// Handovers and failures of work, each after its member's number: `0 drain`, `1 failed: error`.
#[derive(Clone, Default)]
struct Reports(Arc<Mutex<Vec<String>>>);

impl Observer for Reports {
    fn observe(&mut self, _: &Event) {}

    fn notice(&mut self, notice: &Notice) {
        let Notice::Internal(InternalNotice::Report(report)) = notice else { return };
        let what = match &report.content {
            Report::Handover(handover) => handover.reason.clone(),
            Report::WorkFailed(failed) => {
                format!("failed: {}", failed.failure.code.as_deref().expect("a code"))
            }
            _ => return,
        };
        self.0.lock().unwrap().push(format!("{} {what}", number(&report.who.node)));
    }
}

fn number(node: &NodeId) -> usize {
    node.as_str()["node-".len()..].parse().unwrap()
}

fn name(number: usize) -> NodeId {
    NodeId::new(format!("node-{number}")).unwrap()
}

/// For tests that last many minutes, whose CPU time would mostly go to heartbeats.
fn with_rare_heartbeats(builder: ElectorBuilder) -> ElectorBuilder {
    builder.timing(Timing::of(10 * SECOND))
}

async fn run(lead: Leadership, jobs: Arc<Mutex<Vec<Job>>>) -> Result<(), BoxError> {
    let began = Instant::now();
    loop {
        let job = jobs.lock().unwrap()[number(lead.node())];
        let pause = match job {
            Job::FailsAfter(length) if began.elapsed() >= length => return Err("broken".into()),
            Job::FailsAfter(length) => SECOND.min(length - began.elapsed()),
            Job::Hangs => pending().await,
            Job::Works => SECOND,
        };
        lead.alive();
        lead.sleep(pause).await?;
    }
}

impl Scenario {
    /// Starts a cluster, and returns once member 0 runs the work and all members are ready.
    async fn new(
        size: usize,
        configure: impl Fn(usize, ElectorBuilder) -> ElectorBuilder + Send + Sync + 'static,
    ) -> Scenario {
        let jobs = Arc::new(Mutex::new(vec![Job::Works; size]));
        let (starts, reports) = (Arc::<Mutex<Vec<_>>>::default(), Reports::default());
        let (planned, started, observer) = (jobs.clone(), starts.clone(), reports.clone());
        let builder = TestCluster::builder(size).configure(move |node, builder| {
            configure(number(node), builder.tolerate_pauses(2 * SECOND).observer(observer.clone()))
        });
        let cluster = builder.start(move |lead| {
            started.lock().unwrap().push((number(lead.node()), Instant::now()));
            run(lead, planned.clone())
        });
        let scenario = Scenario { cluster: cluster.await.unwrap(), jobs, starts, reports };
        scenario.cluster.leader().await;
        sleep(5 * SECOND).await;
        let leader = scenario.cluster.leader().await;
        if leader != name(0) {
            scenario.cluster.elector(leader).transfer_to(Some(name(0))).await.unwrap();
        }
        sleep(SECOND).await;
        scenario.take_starts();
        scenario.take_reports();
        scenario
    }

    async fn plain(size: usize) -> Scenario {
        Scenario::new(size, |_, builder| builder).await
    }

    fn set(&self, members: impl IntoIterator<Item = usize>, job: Job) {
        members.into_iter().for_each(|at| self.jobs.lock().unwrap()[at] = job);
    }

    /// Returns the members on which the work has started since the last call, in order.
    fn take_starts(&self) -> Vec<usize> {
        self.starts.lock().unwrap().drain(..).map(|(at, _)| at).collect()
    }

    fn take_reports(&self) -> Vec<String> {
        std::mem::take(&mut self.reports.0.lock().unwrap())
    }

    /// The members with the condition `work_failing`.
    fn failing(&self) -> Vec<usize> {
        let is_failing = |node: &NodeId| {
            let conditions = self.cluster.elector(node).conditions();
            conditions.iter().any(|condition| condition.kind == ConditionKind::WorkFailing)
        };
        self.cluster.members().iter().filter(|node| is_failing(node)).map(number).collect()
    }

    fn term(&self, at: usize) -> u64 {
        self.cluster.elector(name(at)).view().term.0
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn every_member_is_tried_before_any_is_tried_twice() {
    for length in [Duration::ZERO, 1500 * MS, 20 * SECOND] {
        let scenario = Scenario::plain(5).await;
        scenario.set(0..4, Job::FailsAfter(length));
        sleep(4 * length + 2 * SECOND).await;
        assert_eq!(scenario.take_starts(), [1, 2, 3, 4], "after {length:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_healthy_member_is_tried_although_each_failure_is_forgotten_before_the_next() {
    let priority = |at| [200, 150, 100][at];
    let configure = move |at, builder| with_rare_heartbeats(builder).priority(priority(at));
    let scenario = Scenario::new(3, configure).await;
    scenario.set([0], Job::FailsAfter(Duration::ZERO));
    scenario.set([1], Job::FailsAfter(11 * MINUTE));
    sleep(12 * MINUTE).await;
    assert_eq!(scenario.take_starts(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn one_failure_hands_over_at_once_by_priority_and_raises_no_condition() {
    let scenario = Scenario::new(3, |at, builder| builder.priority([200, 100, 150][at])).await;
    scenario.set([0], Job::FailsAfter(Duration::ZERO));
    assert_eq!(scenario.cluster.leader_other_than(name(0)).await, name(2));
    let status = scenario.cluster.elector(name(0)).status().await.work.unwrap();
    let failure = status.last_failure.unwrap();
    assert!(failure.ago_ms < 20, "{failure:?}");
    assert_eq!((status.failures, &*failure.kind, &*failure.message), (1, "error", "broken"));
    for _ in 0..20 {
        sleep(SECOND).await;
        assert_eq!(scenario.failing(), [0; 0]);
    }
    assert_eq!(scenario.take_reports(), ["0 failed: error", "0 failure"]);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_failed_ranks_last_after_a_crash_and_a_shutdown() {
    for crashes in [true, false] {
        let scenario = Scenario::new(3, |at, builder| builder.priority([200, 150, 100][at])).await;
        scenario.set([0], Job::FailsAfter(Duration::ZERO));
        sleep(MINUTE).await;
        match crashes {
            true => scenario.cluster.kill(name(1)).await,
            false => scenario.cluster.stop(name(1)).await.unwrap(),
        }
        sleep(5 * SECOND).await;
        assert_eq!(scenario.take_starts(), [1, 2]);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn work_that_fails_everywhere_is_reported_and_tried_at_most_twelve_times_a_minute() {
    for (size, length) in [(1, 0), (3, 0), (3, 1500), (3, 5000), (5, 200)] {
        let scenario = Scenario::plain(size).await;
        scenario.set(0..size, Job::FailsAfter(length * MS));
        sleep(15 * SECOND).await;
        for _ in 0..120 {
            assert!(!scenario.failing().is_empty(), "{size} members, {length} ms");
            sleep(SECOND).await;
        }
        let starts: Vec<Instant> =
            scenario.starts.lock().unwrap().iter().map(|(_, at)| *at).collect();
        let last = &starts[starts.len() - 13..];
        let twelve = last[12] - last[0];
        assert!(MINUTE <= twelve && twelve < MINUTE + 6 * SECOND, "{size}, {length}: {twelve:?}");
        let order = scenario.take_starts();
        assert!(order.windows(2).all(|pair| pair[1] == (pair[0] + 1) % size), "{order:?}");

        scenario.set(0..size, Job::Works);
        sleep(25 * SECOND).await;
        assert_eq!(scenario.failing(), [0; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_repaired_member_does_not_wait_for_the_backoff_of_another() {
    let scenario = Scenario::plain(3).await;
    scenario.set(0..3, Job::FailsAfter(Duration::ZERO));
    sleep(MINUTE).await;
    // Just after an attempt, so that the leader's backoff outlasts the restart quarantine.
    scenario.take_starts();
    while scenario.starts.lock().unwrap().is_empty() {
        sleep(100 * MS).await;
    }
    sleep(100 * MS).await;
    let repaired = scenario.take_starts()[0];
    let leader = scenario.cluster.elector(name((repaired + 1) % 3));
    assert_eq!(leader.work_state(), WorkState::Failed(WorkFailure::Error("broken".into())));
    scenario.cluster.kill(name(repaired)).await;
    scenario.set([repaired], Job::Works);
    scenario.cluster.restart(name(repaired)).await.unwrap();
    sleep(3500 * MS).await;
    assert_eq!(scenario.take_starts(), [repaired]);
}

#[tokio::test(start_paused = true)]
async fn hung_work_is_recorded_as_stalled_and_moves_on() {
    let scenario =
        Scenario::new(3, |_, builder| builder.work_timeout(3 * SECOND, OnStall::HandOver)).await;
    scenario.set(0..2, Job::Hangs);
    sleep(7 * SECOND).await;
    assert_eq!(scenario.cluster.elector(name(0)).work_state(), WorkState::Stalled);
    sleep(30 * SECOND).await;
    assert_eq!(scenario.take_starts(), [1, 2]);
    let reports = ["0 failure", "0 failed: stalled", "1 failure", "1 failed: stalled"];
    assert_eq!(scenario.take_reports(), reports);
}

#[tokio::test(start_paused = true)]
async fn the_healthy_member_is_tried_although_each_stall_is_forgotten_before_the_next() {
    let configure =
        |_, builder| with_rare_heartbeats(builder).work_timeout(11 * MINUTE, OnStall::HandOver);
    let scenario = Scenario::new(3, configure).await;
    scenario.set(0..2, Job::Hangs);
    sleep(23 * MINUTE).await;
    assert_eq!(scenario.take_starts(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_pause_past_the_lease_is_no_stall_of_the_work() {
    let scenario =
        Scenario::new(3, |_, builder| builder.work_timeout(3 * SECOND, OnStall::HandOver)).await;
    scenario.cluster.pause(name(0), 20 * SECOND);
    sleep(30 * SECOND).await;
    assert_eq!(scenario.cluster.elector(name(0)).status().await.work.unwrap().failures, 0);
}

#[tokio::test(start_paused = true)]
async fn each_handover_is_reported_with_its_reason() {
    let scenario = Scenario::new(3, |at, builder| {
        builder.priority([200, 150, 100][at]).failback_after(10 * SECOND)
    });
    let scenario = scenario.await;
    let [a, b] = [0, 1].map(|at| scenario.cluster.elector(name(at)));
    a.drain().await.unwrap();
    assert_eq!(a.work_state(), WorkState::Idle);
    a.undrain().await.unwrap();
    sleep(12 * SECOND).await;
    assert_eq!((a.work_state(), b.work_state()), (WorkState::Running, WorkState::Waiting));
    a.transfer_to(Some(name(1))).await.unwrap();
    sleep(SECOND).await;
    b.resign().await.unwrap();
    sleep(SECOND).await;
    a.set_fit(false, "").unwrap();
    sleep(5 * SECOND).await;
    scenario.cluster.stop(name(1)).await.unwrap();
    let reasons = ["0 drain", "1 failback", "0 request", "1 request", "0 unfit", "1 shutdown"];
    assert_eq!(scenario.take_reports(), reasons);
}

async fn with_witness() -> Scenario {
    Scenario::new(3, |at, builder| if at == 2 { builder.witness() } else { builder }).await
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_a_successor_in_its_restart_quarantine_while_the_work_goes_on() {
    let scenario = with_witness().await;
    let (a, term) = (scenario.cluster.elector(name(0)), scenario.term(0));
    scenario.cluster.stop(name(1)).await.unwrap();
    scenario.cluster.restart(name(1)).await.unwrap();
    sleep(500 * MS).await;
    assert_eq!(a.transfer_to(None).await, Err(TransferError::CalledOff));
    let still_works = async {
        sleep(500 * MS).await;
        a.work_state()
    };
    let (drained, state) = tokio::join!(a.drain(), still_works);
    assert_eq!((drained.map(drop), state), (Ok::<_, DrainError>(()), WorkState::Running));
    assert_eq!((scenario.cluster.leader().await, scenario.term(0)), (name(1), term + 1));
}

#[tokio::test(start_paused = true)]
async fn a_leader_on_standby_gives_way_to_a_replica_that_only_others_reach() {
    for (leader, other) in [(0, 2), (2, 0)] {
        let scenario = with_witness().await;
        scenario.cluster.elector(name(0)).drain().await.unwrap();
        scenario.cluster.kill(name(1)).await;
        sleep(MINUTE).await;
        if scenario.cluster.elector(name(other)).view().leader == Some(name(other)) {
            scenario.cluster.elector(name(other)).resign().await.unwrap();
            sleep(MINUTE).await;
        }
        assert_eq!(scenario.cluster.elector(name(other)).view().leader, Some(name(leader)));
        scenario.cluster.network().isolate(&name(1), &[name(leader)]);
        scenario.take_starts();
        scenario.cluster.restart(name(1)).await.unwrap();
        sleep(8 * SECOND).await;
        assert_eq!(scenario.take_starts(), [1], "while {leader} led");
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_worker_is_started_again_through_a_witness() {
    let scenario =
        Scenario::new(3, |at, builder| if at > 0 { builder.witness() } else { builder }).await;
    let term = || scenario.cluster.elector(name(0)).view().term.0;
    let before = term();

    scenario.cluster.kill(name(2)).await;
    scenario.set([0], Job::FailsAfter(2 * SECOND));
    sleep(2 * SECOND).await;
    assert_eq!(scenario.take_starts(), [0]);
    assert_eq!(term(), before + 1, "it campaigns at once, so the witness never leads");
}

#[tokio::test(start_paused = true)]
async fn a_transfer_to_a_member_that_failed_is_refused_for_ten_minutes() {
    let scenario = Scenario::new(3, |_, builder| with_rare_heartbeats(builder)).await;
    scenario.cluster.elector(name(0)).transfer_to(Some(name(2))).await.unwrap();
    sleep(SECOND).await;
    scenario.set([0], Job::FailsAfter(Duration::ZERO));
    scenario.cluster.elector(name(2)).transfer_to(Some(name(0))).await.unwrap();
    sleep(SECOND).await;
    scenario.set([0], Job::Works);
    let leader = scenario.cluster.elector(name(1));
    assert_eq!(leader.transfer_to(Some(name(0))).await, Err(TransferError::RunsNoWork));
    sleep(10 * MINUTE).await;
    leader.transfer_to(Some(name(0))).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(scenario.take_starts(), [2, 0, 1, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_work_has_run_well_since_its_failure_is_a_target_again() {
    let scenario = Scenario::plain(3).await;
    scenario.set(0..3, Job::FailsAfter(Duration::ZERO));
    sleep(10 * SECOND).await;
    scenario.set(0..3, Job::Works);
    sleep(30 * SECOND).await;

    let proven = *scenario.take_starts().last().unwrap();
    let canary = name((proven + 1) % 3);
    scenario.cluster.stop(&canary).await.unwrap();
    scenario.cluster.restart(&canary).await.unwrap();
    sleep(5 * SECOND).await;
    scenario.cluster.elector(name(proven)).transfer_to(Some(canary.clone())).await.unwrap();
    sleep(SECOND).await;

    scenario.cluster.elector(&canary).transfer_to(Some(name(proven))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_transfer_from_a_leader_that_has_lasted_skips_the_backoff() {
    let scenario = Scenario::plain(3).await;
    scenario.set(0..3, Job::FailsAfter(Duration::ZERO));
    sleep(MINUTE).await;
    scenario.set(0..3, Job::Works);
    scenario.take_starts();
    while scenario.starts.lock().unwrap().is_empty() {
        sleep(100 * MS).await;
    }
    let worker = scenario.take_starts()[0];
    sleep(6 * SECOND).await;
    assert_eq!(scenario.failing().len(), 3);
    scenario.cluster.elector(name(worker)).transfer_to(None).await.unwrap();
    sleep(100 * MS).await;
    assert_eq!(scenario.take_starts().len(), 1);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn runs_of_different_lengths_are_tried_at_most_twelve_times_a_minute() {
    let scenario = Scenario::plain(3).await;
    scenario.set(0..2, Job::FailsAfter(Duration::ZERO));
    scenario.set([2], Job::FailsAfter(9 * SECOND));
    sleep(2 * MINUTE).await;
    scenario.take_starts();
    sleep(10 * MINUTE).await;
    assert!((110..=121).contains(&scenario.take_starts().len()));
}
