//! Drained members, witnesses and failback, in virtual time.
#![cfg(feature = "testing")]

use std::assert_matches;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::elector::{ConditionKind, DrainError};
use hustings::event::EventKind;
use hustings::testing::TestCluster;
use hustings::{ElectorBuilder, Timing, TransferError};
use tokio::time::{Instant, sleep};

use crate::support::bench::node as name;

const A: &str = "node-0";
const B: &str = "node-1";
const C: &str = "node-2";
const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(8);
const STABLE: Duration = Duration::from_secs(3);
/// The time that the work takes to stop.
const ENDING: Duration = Duration::from_millis(400);

struct Scenario {
    cluster: TestCluster,
    /// Has `+node-0` when work starts on that node, and `-node-0` when it has stopped cleanly.
    log: Arc<Mutex<Vec<String>>>,
    fails_on_a: Arc<AtomicBool>,
}

impl Scenario {
    async fn new(
        seed: u64,
        configure: impl Fn(&str, ElectorBuilder) -> ElectorBuilder + Send + Sync + 'static,
    ) -> Scenario {
        let (log, fails_on_a) =
            (Arc::<Mutex<Vec<String>>>::default(), Arc::<AtomicBool>::default());
        let (written, fails) = (log.clone(), fails_on_a.clone());
        // With a fixed heartbeat interval, the simulation takes a fifth of the CPU time.
        let builder =
            TestCluster::builder(3).seed(seed).configure(|_, it| it.timing(Timing::default()));
        let builder = builder.configure(move |node, builder| configure(node.as_str(), builder));
        let cluster = builder.start(move |lead| {
            let log = written.clone();
            log.lock().expect("unpoisoned").push(format!("+{}", lead.node()));
            let fails = lead.node().as_str() == A && fails.load(Ordering::Relaxed);
            async move {
                if fails {
                    return Err("broken".into());
                }
                lead.lost().await;
                sleep(ENDING).await;
                log.lock().expect("unpoisoned").push(format!("-{}", lead.node()));
                Ok(())
            }
        });
        let scenario = Scenario { cluster: cluster.await.expect("it starts"), log, fails_on_a };
        scenario.cluster.leader().await;
        sleep(SECOND).await;
        scenario
    }

    async fn plain() -> Scenario {
        Scenario::new(0, |_, builder| builder).await
    }

    async fn with_witness(seed: u64, witness: &'static str) -> Scenario {
        Scenario::new(seed, move |node, builder| match node == witness {
            true => builder.witness().priority(255),
            false => builder,
        })
        .await
    }

    /// A has the highest priority, and C the lowest.
    async fn with_failback() -> Scenario {
        let priority = |node: &str| [C, B, A].iter().position(|it| *it == node).expect("a member");
        let scenario = Scenario::new(0, move |node, builder| {
            builder
                .priority(u8::try_from(100 + priority(node)).expect("small"))
                .failback_after(STABLE)
        });
        let scenario = scenario.await;
        scenario.move_to(A).await;
        scenario
    }

    async fn move_to(&self, node: &str) {
        let leader = self.cluster.leader().await;
        if leader.as_str() != node {
            self.cluster.elector(leader).transfer_to(Some(name(node))).await.expect("handed over");
        }
        assert_eq!(self.cluster.leader().await.as_str(), node);
        sleep(SECOND).await;
        self.take();
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.log.lock().expect("unpoisoned"))
    }

    fn term(&self, node: &str) -> u64 {
        self.cluster.elector(node).view().term.0
    }

    /// Returns the text of the leader's `LeadsWithoutWork` condition.
    fn idle_condition(&self, asked: &str) -> String {
        let leader = self.cluster.elector(asked).view().leader.expect("a leader");
        let conditions = self.cluster.elector(leader).conditions();
        let found = conditions.iter().find(|it| it.kind == ConditionKind::LeadsWithoutWork);
        found.expect("the condition").to_string()
    }
}

#[tokio::test(start_paused = true)]
async fn a_drained_leader_ends_its_work_hands_over_and_raises_no_condition() {
    let scenario = Scenario::plain().await;
    scenario.move_to(A).await;
    let a = scenario.cluster.elector(A);
    a.set_status("x".repeat(250) + "ééé").expect("it fits");
    let done = a.drain().await.expect("drained");
    let leader = scenario.cluster.leader().await;
    assert_eq!(done.leaders, [(a.group().clone(), Some(leader.clone()))]);
    assert_eq!(scenario.take(), [format!("-{A}"), format!("+{leader}")]);
    assert!(a.status().await.drained && done.is_durable && done.without_work.is_empty());
    assert_eq!(a.drain().await, Ok(done), "a second drain changes nothing");

    a.set_fit(true, "").expect("it runs");
    let leading = scenario.cluster.elector(&leader);
    assert_eq!(leading.transfer_to(Some(name(A))).await, Err(TransferError::RunsNoWork));
    a.campaign_now().expect("it runs");
    sleep(LONG).await;
    assert!(scenario.take().is_empty() && a.readiness().is_ready());
    assert!(a.conditions().is_empty() && leading.conditions().is_empty());
    let says = leading.status().await.member(&name(A)).and_then(|it| it.says.clone());
    assert_eq!(says, Some("x".repeat(250) + "ééé"));

    a.undrain().await.expect("undrained");
    scenario.move_to(A).await;
    let says = a.status().await.member(&name(A)).and_then(|it| it.says.clone());
    assert_eq!(says, Some("x".repeat(250) + "ééé"));
}

#[tokio::test(start_paused = true)]
async fn a_drained_member_votes_and_the_work_goes_to_an_unfit_one() {
    for seed in 0..3 {
        let scenario =
            Scenario::new(seed, |node, it| it.priority(if node == B { 200 } else { 1 })).await;
        scenario.move_to(A).await;
        scenario.cluster.elector(C).set_fit(false, "warming up").expect("it runs");
        scenario.cluster.elector(B).drain().await.expect("drained");
        scenario.cluster.kill(A).await;
        scenario.cluster.leader().await;
        sleep(LONG).await;
        assert_eq!(scenario.take(), [format!("+{C}")]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_member_that_can_work_is_drained_only_by_force() {
    let scenario = Scenario::with_witness(0, C).await;
    scenario.move_to(A).await;
    let (a, b) = (scenario.cluster.elector(A), scenario.cluster.elector(B));
    b.drain().await.expect("drained");
    assert_eq!(a.drain().await, Err(DrainError::LastMember { group: a.group().clone() }));
    assert!(!a.is_drained() && scenario.take().is_empty());

    let done = a.force_drain().await.expect("drained");
    assert_eq!(
        (scenario.take(), done.without_work),
        (vec![format!("-{A}")], vec![a.group().clone()])
    );
    sleep(SECOND).await;
    let term = scenario.term(A);
    sleep(LONG).await;
    assert_eq!((scenario.take(), scenario.term(A)), (vec![], term));
    assert!(scenario.idle_condition(A).contains("no other member can take over"));

    b.undrain().await.expect("undrained");
    assert_eq!(scenario.cluster.leader().await, name(B));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_just_died_is_no_successor() {
    let scenario = Scenario::with_witness(0, C).await;
    scenario.move_to(A).await;
    scenario.cluster.kill(B).await;
    let a = scenario.cluster.elector(A);
    assert_matches!(a.drain().await, Err(DrainError::LastMember { .. }));

    scenario.cluster.kill(C).await;
    sleep(LONG).await;
    assert_matches!(a.drain().await, Err(DrainError::LastMember { .. }));
    let done = a.force_drain().await.expect("drained");
    assert_eq!(done.leaders, [(a.group().clone(), None)]);
}

#[tokio::test(start_paused = true)]
async fn a_drain_survives_crashes_even_if_only_that_member_can_be_elected() {
    let disks = tempfile::tempdir().expect("a directory");
    let root = disks.path().to_owned();
    let scenario = Scenario::new(0, move |node, builder| builder.data_dir(root.join(node))).await;
    scenario.move_to(B).await;
    assert!(scenario.cluster.elector(A).drain().await.expect("drained").is_durable);
    scenario.cluster.kill(C).await;
    scenario.cluster.elector(B).proclaim("newer than C's").await.expect("committed");
    for node in [B, A] {
        scenario.cluster.kill(node).await;
    }
    for node in [A, C] {
        scenario.cluster.restart(node).await.expect("it starts");
    }
    assert!(scenario.cluster.elector(A).is_drained());
    scenario.cluster.leader().await;
    assert_eq!(scenario.take(), [format!("+{C}")]);

    scenario.cluster.elector(A).undrain().await.expect("undrained");
    scenario.cluster.kill(A).await;
    scenario.cluster.restart(A).await.expect("it starts");
    assert!(!scenario.cluster.elector(A).is_drained());
}

#[tokio::test(start_paused = true)]
async fn a_volatile_member_says_that_its_drain_is_not_durable() {
    let scenario = Scenario::new(0, |_, builder| builder.volatile()).await;
    let a = scenario.cluster.elector(A);
    assert!(!a.drain().await.expect("drained").is_durable && a.is_drained());
}

#[tokio::test(start_paused = true)]
async fn a_witness_does_not_slow_a_takeover() {
    let takeover = async |scenario: Scenario, lost| {
        scenario.move_to(lost).await;
        let began = Instant::now();
        scenario.cluster.kill(lost).await;
        (scenario.cluster.leader().await, began.elapsed())
    };
    for (seed, (lost, left)) in (0..4).zip([(B, C), (C, B)].into_iter().cycle()) {
        let (leader, with) = takeover(Scenario::with_witness(seed, A).await, lost).await;
        let (_, without) = takeover(Scenario::new(seed, |_, it| it).await, lost).await;
        assert_eq!(leader, name(left));
        assert!(with <= without + without / 4, "{with:?} against {without:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_witness_with_the_newest_record_wins_and_hands_over_at_once() {
    let scenario = Scenario::with_witness(0, C).await;
    scenario.move_to(A).await;
    scenario.cluster.kill(B).await;
    scenario.cluster.elector(A).proclaim("only A and C have it").await.expect("committed");
    scenario.cluster.kill(A).await;
    sleep(SECOND).await;
    scenario.cluster.restart(B).await.expect("it starts");
    let (b, c) = (scenario.cluster.elector(B), scenario.cluster.elector(C));
    let (mut events, mut won) = (c.events(), None);
    let elected = async {
        while let Some(event) = events.next().await {
            match event.kind {
                EventKind::Established { .. } => won = Some(event.at),
                EventKind::TransferStarted { .. } => return event.at,
                _ => {}
            }
        }
        panic!("the witness has stopped");
    };
    let handed_over = scenario.cluster.within(LONG, elected).await;
    let took = handed_over.since(won.expect("it has won"));
    assert!(took < Timing::default().heartbeat, "{took:?}");
    scenario.cluster.leader().await;
    assert_eq!(scenario.take(), [format!("+{B}")]);
    assert_eq!(b.proclaimed().as_deref(), Some(&b"only A and C have it"[..]));
}

#[tokio::test(start_paused = true)]
async fn a_witness_beside_no_working_member_keeps_its_term() {
    let scenario = Scenario::with_witness(0, C).await;
    scenario.move_to(A).await;
    scenario.cluster.elector(B).drain().await.expect("drained");
    scenario.cluster.kill(A).await;
    sleep(5 * SECOND).await;
    let term = scenario.term(C);
    sleep(2 * LONG).await;
    assert_eq!((scenario.take(), scenario.term(C)), (vec![], term));
    assert!(scenario.idle_condition(C).contains("it is a witness"));
    assert!(scenario.cluster.elector(C).leadership().is_none());
    assert!(scenario.cluster.elector(C).status().await.witness);
}

#[tokio::test(start_paused = true)]
async fn failback_waits_for_an_unbroken_period_and_for_the_work() {
    let scenario = Scenario::with_failback().await;
    scenario.cluster.kill(A).await;
    assert_eq!(scenario.cluster.leader().await, name(B));
    scenario.cluster.restart(A).await.expect("it starts");
    scenario.take();
    for interruption in 0..3 {
        sleep(STABLE - SECOND).await;
        match interruption {
            0 => scenario.cluster.partition([A]),
            1 => scenario.cluster.elector(A).set_fit(false, "").expect("it runs"),
            _ => {
                scenario.cluster.kill(A).await;
                scenario.cluster.restart(A).await.expect("it starts");
                continue;
            }
        }
        sleep(SECOND / 2).await;
        scenario.cluster.heal();
        scenario.cluster.elector(A).set_fit(true, "").expect("it runs");
    }
    sleep(STABLE - SECOND).await;
    assert!(scenario.take().is_empty());
    sleep(3 * SECOND).await;
    assert_eq!(scenario.take(), [format!("-{B}"), format!("+{A}")]);
    sleep(LONG).await;
    assert!(scenario.take().is_empty());
}

#[tokio::test(start_paused = true)]
async fn failback_passes_over_a_drained_member_until_it_is_undrained() {
    let scenario = Scenario::with_failback().await;
    scenario.move_to(C).await;
    scenario.cluster.elector(A).drain().await.expect("drained");
    sleep(LONG).await;
    assert_eq!(scenario.take(), [format!("-{C}"), format!("+{B}")]);
    scenario.cluster.elector(A).undrain().await.expect("undrained");
    sleep(LONG).await;
    assert_eq!(scenario.take(), [format!("-{B}"), format!("+{A}")]);
}

#[tokio::test(start_paused = true)]
async fn no_failback_by_default_between_equals_or_to_a_witness() {
    let configurations: [fn(&str, ElectorBuilder) -> ElectorBuilder; 3] = [
        |node, it| it.priority(if node == A { 200 } else { 100 }),
        |_, it| it.failback_after(STABLE),
        |node, it| if node == A { it.witness().priority(200) } else { it.failback_after(STABLE) },
    ];
    for configure in configurations {
        let scenario = Scenario::new(0, configure).await;
        scenario.move_to(C).await;
        sleep(LONG).await;
        assert!(scenario.take().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn failback_passes_over_a_member_whose_work_has_failed_until_it_restarts() {
    let scenario = Scenario::with_failback().await;
    scenario.move_to(B).await;
    scenario.fails_on_a.store(true, Ordering::Relaxed);
    sleep(12 * STABLE).await;
    assert_eq!(scenario.take(), [format!("-{B}"), format!("+{A}"), format!("+{B}")]);

    scenario.fails_on_a.store(false, Ordering::Relaxed);
    scenario.cluster.kill(A).await;
    scenario.cluster.restart(A).await.expect("it starts");
    assert_eq!(scenario.cluster.leader_other_than(B).await, name(A));
}
