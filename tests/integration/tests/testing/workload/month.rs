//! Daily deploys, a weekly outage of 20 minutes and a monthly broken host, all during a nightly run
//! of 30 minutes. The date skips the idle rest of each day.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::*;

const DAY: Duration = Duration::from_hours(24);

async fn every_nightly_run_succeeds_once(days: u32) {
    let work = Workload::default();
    let jobs = [
        work.nightly(MINUTE * 30).retry_for(HOUR * 2),
        work.monthly(),
        work.job("frequent", "1m", SECOND).timeout(SECOND * 2),
        relay(),
    ];
    let cluster = start(slow_builder(), jobs).await;
    let mut random = Xoshiro256PlusPlus::seed_from_u64(1);

    for day in 0..days {
        let leader = cluster.leader().await;
        cluster.set_date(first_date() + DAY * day + NIGHT - SECOND);
        let broken = (day % 30 == 0).then_some(leader);
        work.cut_database_from(broken.clone());

        let deploy_after = SECOND * random.random_range(0..1800);
        let outage_after = SECOND * random.random_range(0..1500);
        let outage = async {
            if day % 7 == 0 {
                sleep(outage_after).await;
                work.cut_database_from(cluster.members());
                sleep(MINUTE * 20).await;
                work.cut_database_from(broken);
            }
        };
        tokio::join!(outage, deploy(&cluster, deploy_after));
        cluster.within(HOUR * 8, committed_success(&cluster)).await;
    }

    assert_eq!(work.done("nightly"), (0..days).map(|day| DAY * day + NIGHT).collect::<Vec<_>>());
    assert_eq!(work.done("monthly").len(), days as usize / 30);
    assert!(work.attempts("nightly").len() > days as usize * 2, "the faults have hit the runs");
}

async fn deploy(cluster: &TestCluster, after: Duration) {
    sleep(after).await;
    for member in cluster.members() {
        restart(cluster, &member).await;
        while !cluster.elector(&member).readiness().is_ready() {
            sleep(SECOND).await;
        }
    }
}

async fn committed_success(cluster: &TestCluster) {
    loop {
        let nightly = status(cluster, "nightly").await;
        assert_eq!(nightly.lost, []);
        if nightly.outcome.as_deref() == Some("succeeded") {
            return;
        }
        sleep(MINUTE).await;
    }
}

mod long {
    #[tokio::test(start_paused = true)]
    #[ignore = "slow: .ci/simulate runs it"]
    async fn a_month_loses_no_nightly_run() {
        super::every_nightly_run_succeeds_once(31).await;
    }
}
