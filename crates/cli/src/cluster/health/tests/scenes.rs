//! The faults, the conditions that they raise, and what ends them.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hustings::elector::OnStall;
use hustings::internal::{ElectorInternals, Order};
use hustings::jobs::JobOrder;
use hustings::observer::ConditionKind::{self, *};
use hustings::{ElectorBuilder, NodeId};
use tokio::time::sleep;

use super::SECOND;
use super::stage::{Fault, Settings, Stage, start_date};

type Step = fn(&Stage) -> Pin<Box<dyn Future<Output = ()> + '_>>;

pub(super) struct Scene {
    pub(super) name: &'static str,
    pub(super) settings: Settings,
    pub(super) fault: Step,
    pub(super) raises: &'static [ConditionKind],
    /// Whether the long run is in progress after the fault.
    pub(super) has_long_run: bool,
    /// The part of the remedy that lies outside the cluster.
    pub(super) repair: Option<Step>,
    /// The verbs of the commands that the remedies have.
    pub(super) commands: &'static [&'static str],
}

/// Turns an async function into a [`Step`].
macro_rules! step {
    ($function:ident) => {
        |stage| Box::pin($function(stage))
    };
    ($function:ident($($argument:expr),*)) => {
        |stage| Box::pin($function(stage, $($argument),*))
    };
}

pub(super) fn usual(builder: ElectorBuilder) -> ElectorBuilder {
    builder
}

const USUAL: Scene = Scene {
    name: "",
    settings: usual,
    fault: step!(restart),
    raises: &[],
    has_long_run: true,
    repair: None,
    commands: &[],
};

pub(super) const SCENES: &[Scene] = &[
    Scene {
        name: "a member is missing at the first start",
        fault: step!(start_two),
        raises: &[WaitsForMembers],
        has_long_run: false,
        repair: Some(step!(restart)),
        ..USUAL
    },
    Scene {
        name: "a follower is killed",
        fault: step!(kill_followers(1)),
        repair: Some(step!(restart)),
        ..USUAL
    },
    Scene {
        name: "both followers are killed",
        fault: step!(kill_followers(2)),
        raises: &[NoQuorum],
        has_long_run: false,
        repair: Some(step!(restart)),
        ..USUAL
    },
    Scene {
        name: "a follower is cut off from the leader",
        fault: step!(cut_from_leader),
        raises: &[NoLeader],
        repair: Some(step!(repair_network)),
        ..USUAL
    },
    Scene {
        name: "the followers are cut off from each other",
        fault: step!(cut_followers),
        raises: &[FollowersDisconnected],
        repair: Some(step!(repair_network)),
        ..USUAL
    },
    Scene {
        name: "the network is slow",
        fault: step!(slow_down_network),
        raises: &[TooFar],
        has_long_run: false,
        repair: Some(step!(repair_network)),
        ..USUAL
    },
    Scene {
        name: "a follower's disk is full",
        fault: step!(fill_disk),
        raises: &[StorageFailed],
        repair: Some(step!(free_disks)),
        ..USUAL
    },
    Scene {
        name: "one follower is down, and the other has a new disk",
        fault: step!(lose_disks(1)),
        raises: &[DiskNotAdmitted],
        has_long_run: false,
        repair: Some(step!(restart)),
        ..USUAL
    },
    Scene {
        name: "both followers have new disks",
        fault: step!(lose_disks(2)),
        raises: &[DiskAdmissionImpossible],
        has_long_run: false,
        repair: Some(step!(reattach_disks)),
        ..USUAL
    },
    Scene {
        name: "a removed member is started again",
        fault: step!(restart_removed),
        raises: &[NotAMember],
        commands: &["add-member"],
        ..USUAL
    },
    Scene {
        name: "a follower has another timing",
        fault: step!(restart_with(|it| it.tolerate_pauses(4 * SECOND))),
        raises: &[OtherTiming],
        repair: Some(step!(restore_settings)),
        ..USUAL
    },
    Scene {
        name: "every member is drained",
        fault: step!(drain_all),
        raises: &[LeadsWithoutWork],
        has_long_run: false,
        commands: &["undrain"],
        ..USUAL
    },
    Scene {
        name: "the consumer hangs, and has a timeout",
        settings: |it| it.work_timeout(10 * SECOND, OnStall::Warn),
        fault: step!(break_job("consumer", Fault::HangsOnce)),
        raises: &[WorkStalled],
        commands: &["job pause", "job resume"],
        ..USUAL
    },
    Scene {
        name: "the consumer hangs",
        fault: step!(break_job("consumer", Fault::HangsOnce)),
        raises: &[WorkSilent],
        commands: &["job pause", "job resume"],
        ..USUAL
    },
    Scene {
        name: "the consumer fails everywhere",
        fault: step!(break_job("consumer", Fault::Fails)),
        raises: &[JobFailing],
        repair: Some(step!(repair_jobs)),
        commands: &["transfer"],
        ..USUAL
    },
    Scene {
        name: "a short job fails on the leader's host",
        fault: step!(break_leaders_host),
        raises: &[JobFailing],
        commands: &["job retry", "transfer"],
        ..USUAL
    },
    Scene {
        name: "the database is down",
        fault: step!(stop_database),
        raises: &[WorkFailing],
        has_long_run: false,
        repair: Some(step!(repair_jobs)),
        commands: &["job retry"],
        ..USUAL
    },
    Scene {
        name: "a short job hangs",
        fault: step!(break_job("tick", Fault::HangsOnce)),
        raises: &[JobOverdue],
        commands: &["job cancel"],
        ..USUAL
    },
    Scene {
        name: "a short job takes longer than its period",
        fault: step!(break_job("tick", Fault::Takes(Duration::from_secs(5)))),
        raises: &[JobMissed],
        repair: Some(step!(repair_jobs)),
        commands: &["job retry"],
        ..USUAL
    },
    Scene {
        name: "an hourly job gives up",
        fault: step!(break_job("report", Fault::Fails)),
        raises: &[JobGaveUp],
        repair: Some(step!(repair_jobs)),
        commands: &["job retry"],
        ..USUAL
    },
    Scene {
        name: "an hourly job keeps retrying",
        fault: step!(break_job("upload", Fault::Fails)),
        raises: &[JobRetrying],
        repair: Some(step!(repair_jobs)),
        commands: &["transfer"],
        ..USUAL
    },
    Scene {
        name: "a pause is forgotten",
        fault: step!(pause_for_an_hour),
        raises: &[JobPaused],
        commands: &["job resume"],
        ..USUAL
    },
    Scene {
        name: "a deploy has added a job on a follower",
        fault: step!(upgrade_follower),
        raises: &[JobUndeclared],
        commands: &["transfer"],
        ..USUAL
    },
];

/// Settles the cluster, and returns one follower.
async fn settled_follower(stage: &Stage) -> NodeId {
    stage.settle().await;
    stage.followers().await.remove(0)
}

async fn restart(stage: &Stage) {
    stage.restart_killed().await;
}

async fn start_two(stage: &Stage) {
    stage.kill(&stage.cluster.members()[2]).await;
}

async fn kill_followers(stage: &Stage, count: usize) {
    stage.settle().await;
    for follower in &stage.followers().await[..count] {
        stage.kill(follower).await;
    }
}

async fn cut_from_leader(stage: &Stage) {
    let follower = settled_follower(stage).await;
    stage.cluster.network().isolate(&follower, &[stage.cluster.leader().await]);
}

/// The network hides a cut from an open connection, so each follower starts anew.
async fn cut_followers(stage: &Stage) {
    stage.settle().await;
    let followers = stage.followers().await;
    stage.cluster.network().isolate(&followers[0], &followers[1..]);

    for follower in &followers {
        stage.kill(follower).await;
        stage.restart_killed().await;
        sleep(10 * SECOND).await;
    }
}

async fn slow_down_network(stage: &Stage) {
    stage.settle().await;
    stage.cluster.network().shape_all(|link| link.delay = SECOND * 3 / 2..SECOND * 8 / 5);
}

async fn repair_network(stage: &Stage) {
    stage.cluster.heal();
    stage.cluster.network().shape_all(|link| link.delay = Duration::ZERO..Duration::ZERO);
}

async fn fill_disk(stage: &Stage) {
    let follower = settled_follower(stage).await;
    stage.world().disks[&follower].is_full.store(true, Ordering::Relaxed);
}

async fn free_disks(stage: &Stage) {
    stage.world().disks.values().for_each(|disk| disk.is_full.store(false, Ordering::Relaxed));
}

/// Kills both followers, and starts `count` of them on new disks.
async fn lose_disks(stage: &Stage, count: usize) {
    stage.settle().await;
    let followers = stage.followers().await;
    for follower in &followers {
        stage.kill(follower).await;
    }
    sleep(10 * SECOND).await;

    for follower in &followers[..count] {
        let disk = stage.world().disks.remove(follower).expect("a disk");
        stage.world().shelf.insert(follower.clone(), disk);
        stage.world().killed.remove(follower);
        stage.cluster.restart(follower).await.expect("it restarts");
    }
}

async fn reattach_disks(stage: &Stage) {
    let shelf = std::mem::take(&mut stage.world().shelf);
    for (node, disk) in shelf {
        stage.kill(&node).await;
        stage.world().disks.insert(node, disk);
    }
    stage.restart_killed().await;
}

async fn restart_removed(stage: &Stage) {
    let follower = settled_follower(stage).await;
    stage.kill(&follower).await;

    let leader = stage.cluster.elector(stage.cluster.leader().await);
    let removal = leader.execute(Order::RemoveMember { node: follower }).await;
    removal.expect("it does not wait").expect("it is removed");
    stage.restart_killed().await;
}

async fn restart_with(stage: &Stage, settings: Settings) {
    let follower = settled_follower(stage).await;
    stage.world().own_settings.insert(follower.clone(), settings);
    stage.kill(&follower).await;
    stage.restart_killed().await;
}

async fn restore_settings(stage: &Stage) {
    let changed = std::mem::take(&mut stage.world().own_settings);
    for node in changed.keys() {
        stage.kill(node).await;
    }
    stage.restart_killed().await;
}

async fn drain_all(stage: &Stage) {
    let leader = stage.settle().await;
    for member in stage.followers().await.into_iter().chain([leader]) {
        let drain = Order::Drain { member: None, force: true, waits: false };
        let result = stage.cluster.elector(member).execute(drain).await;
        result.expect("it does not wait").expect("it is drained");
    }
}

async fn break_job(stage: &Stage, job: &'static str, fault: Fault) {
    stage.settle().await;
    stage.world().faults.insert(job, fault);
}

async fn break_leaders_host(stage: &Stage) {
    let leader = stage.settle().await;
    stage.world().faults.insert("tick", Fault::FailsOn(leader));
}

/// The work fails as a whole only while no run is in progress.
async fn stop_database(stage: &Stage) {
    stage.cluster.leader().await;
    sleep(5 * SECOND).await;
    stage.world().faults.extend(["consumer", "tick"].map(|job| (job, Fault::Fails)));
}

async fn repair_jobs(stage: &Stage) {
    stage.world().faults.clear();
}

async fn pause_for_an_hour(stage: &Stage) {
    stage.cluster.leader().await;
    sleep(5 * SECOND).await;
    stage.order(JobOrder::pause("monthly")).await;

    stage.cluster.set_date(start_date() + Duration::from_mins(62));
    stage.settle().await;
}

async fn upgrade_follower(stage: &Stage) {
    let follower = settled_follower(stage).await;
    stage.world().upgraded.insert(follower.clone());
    stage.kill(&follower).await;
    stage.restart_killed().await;
}
