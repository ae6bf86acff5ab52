//! Draws deploys, transfers, crashes, pauses and lost databases for the reference workload, while its
//! jobs work and fail. Each has a limit for the time without an answer, beyond the set-up. Long
//! answers are open during a deploy or a transfer, and a hung request while a database is lost.

use std::time::SystemTime;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;

const DAY: Duration = Duration::from_hours(24);
const ANSWER: Duration = Duration::from_secs(20);
const FAULTS_PER_SEED: u32 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Deploy,
    Transfer,
    Crash,
    ShortPause,
    LongPause,
    LeaderLosesDatabase,
    LeaderDatabaseHangs,
    FollowerLosesDatabaseInDeploy,
    AllLoseDatabase,
    AllDatabasesHang,
}

const FAULTS: [Fault; 10] = [
    Fault::Deploy,
    Fault::Transfer,
    Fault::Crash,
    Fault::ShortPause,
    Fault::LongPause,
    Fault::LeaderLosesDatabase,
    Fault::LeaderDatabaseHangs,
    Fault::FollowerLosesDatabaseInDeploy,
    Fault::AllLoseDatabase,
    Fault::AllDatabasesHang,
];

fn workload(world: &World) -> Vec<Job> {
    let monthly = world.short("monthly", "0 4 3 * *");
    vec![world.planner(), world.short("frequent", "2s"), world.nightly(), monthly]
}

/// Runs one seed, and records each fault's longest gap, less the wait that its limit allows for.
#[expect(clippy::print_stdout, reason = "it tells which draw has failed")]
async fn run(seed: u64, longest: &mut BTreeMap<Fault, Duration>) {
    let mut random = StdRng::seed_from_u64(seed);
    let site = Site::start_with(builder(MINUTE).seed(seed), workload, with_set_up).await;
    let mut night: SystemTime = humantime::parse_rfc3339("2026-01-01T02:29:59Z").unwrap();

    for round in 0..FAULTS_PER_SEED {
        // Most faults come in a night, whose run may have ended, be in progress, or be retried.
        if random.random_bool(0.7) {
            night += DAY;
            site.world.state().failures = random.random_range(0..3);
            site.cluster.set_date(night);
        }
        site.world.state().steps += random.random_range(0..2);
        let gap = site.wait(Duration::from_millis(random.random_range(0..40_000))).await;
        assert!(
            gap <= HANDOVER_MAX + SET_UP,
            "seed {seed}, before round {round}: no answer for {gap:?}"
        );

        let fault = *FAULTS.choose(&mut random).unwrap();
        println!("seed {seed}, round {round}: {fault:?}");
        let failures = site.world.state().failures;
        let (gap, limit) = cause(&site, fault).await;

        // A retry of the nightly run follows the set-up. If it fails, it moves on to another member.
        let set_ups = if site.world.state().failures < failures { 2 } else { 1 };
        let gap = gap.saturating_sub(SET_UP * set_ups);
        assert!(gap <= limit, "seed {seed}, round {round}, {fault:?}: {gap:?} exceeds {limit:?}");
        longest.entry(fault).and_modify(|it| *it = gap.max(*it)).or_insert(gap);

        // A member that has started or recovered needs a moment before it can take over.
        site.set_database(site.cluster.members(), Database::Up);
        let gap = site.wait(7 * SECOND).await;
        assert!(
            gap <= HANDOVER_MAX + SET_UP,
            "seed {seed}, after round {round}: no answer for {gap:?}"
        );
    }
}

/// Returns the longest time without an answer, and its limit.
async fn cause(site: &Site, fault: Fault) -> (Duration, Duration) {
    let leader = site.server().await;
    let cluster = &site.cluster;
    match fault {
        Fault::Deploy => (beside_answers(site, site.deploy(&leader)).await, HANDOVER_MAX),
        Fault::Transfer => {
            // It is refused if the work has failed on the others recently.
            let transfer = async { drop(cluster.elector(&leader).transfer_to(None).await) };
            (beside_answers(site, transfer).await, HANDOVER_MAX)
        }
        Fault::Crash => {
            let gap = site.longest_gap(cluster.kill(&leader)).await;
            cluster.restart(&leader).await.unwrap();
            (gap, FAILOVER_MAX)
        }
        Fault::ShortPause => (pause(site, &leader, SECOND * 3 / 2).await, SECOND * 8 / 5),
        Fault::LongPause => (pause(site, &leader, SECOND * 6).await, FAILOVER_MAX),
        Fault::LeaderLosesDatabase => (lose(site, leader, Database::Down).await, SECOND * 5),
        Fault::LeaderDatabaseHangs => (lose(site, leader, Database::Hung).await, SECOND * 7),
        Fault::FollowerLosesDatabaseInDeploy => {
            site.set_database(site.others(&leader).pop(), Database::Down);
            let deploy = async {
                sleep(2 * SECOND).await;
                site.deploy(&site.server().await).await;
            };
            (site.longest_gap(deploy).await, HANDOVER_MAX)
        }
        Fault::AllLoseDatabase => (outage(site, Database::Down).await, SECOND),
        Fault::AllDatabasesHang => (outage(site, Database::Hung).await, SECOND * 5),
    }
}

/// Returns the longest gap during `action`, while each member streams an answer that must be stored.
async fn beside_answers(site: &Site, action: impl Future<Output = ()>) -> Duration {
    let [a, b, c] = &site.cluster.members()[..] else { unreachable!() };
    let all = async {
        let [a, b, c] = [a, b, c].map(|node| site.stream(node, ANSWER));
        assert_eq!(tokio::join!(biased; a, b, c, action), (true, true, true, ()));
    };
    site.longest_gap(all).await
}

async fn pause(site: &Site, leader: &NodeId, length: Duration) -> Duration {
    site.cluster.pause(leader, length);
    site.world.state().frozen_until.insert(leader.clone(), Instant::now() + length);
    site.wait(length).await
}

/// Returns the gap without the rest of a run or a step in progress.
async fn lose(site: &Site, leader: NodeId, database: Database) -> Duration {
    let busy_until = site.world.state().busy_until;
    let rest = busy_until.map_or(Duration::ZERO, |until| until - Instant::now());

    let _hung_request = site.guard().await;
    site.set_database([leader], database);
    site.wait(Duration::ZERO).await.saturating_sub(rest)
}

/// Returns the time from the end of an outage of all databases to the next answer.
async fn outage(site: &Site, database: Database) -> Duration {
    let term = site.term();
    site.set_database(site.cluster.members(), database);
    sleep(20 * SECOND).await;

    // A failing nightly run may have begun a move before the outage, and the leader before may take
    // over again until its own check has failed.
    let settled = site.term();
    sleep(10 * SECOND).await;
    assert!(settled <= term + 2 && site.term() == settled, "leadership goes round");
    let leader = site.cluster.leader().await;
    assert!(site.conditions(&leader).contains(&"job_failing"));

    site.set_database(site.cluster.members(), Database::Up);
    site.wait(Duration::ZERO).await
}

#[tokio::test(start_paused = true)]
async fn requests_are_answered_through_random_faults() {
    run(0, &mut BTreeMap::new()).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
#[expect(clippy::print_stdout, reason = "a measurement")]
async fn requests_are_answered_through_the_faults_of_many_seeds() {
    let mut longest = BTreeMap::new();
    for seed in 1..=60 {
        run(seed, &mut longest).await;
    }

    assert_eq!(longest.len(), FAULTS.len());
    println!("the longest time without an answer: {longest:#.2?}");
}
