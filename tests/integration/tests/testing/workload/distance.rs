//! Tests deploys and transfers of members that are far apart, and that pauses do not pass for
//! distance.
//!
//! The workload and its helpers are in `../workload.rs`.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_rolling_deploy_across_regions_loses_and_repeats_no_run() {
    for round_trip in [70, 150].map(Duration::from_millis) {
        let work = Workload::default();
        let cluster = start(builder(), [work.frequent()]).await;
        let delay = round_trip / 2..round_trip / 2 + Duration::from_millis(1);
        cluster.network().shape_all(|link| link.delay = delay.clone());
        cluster.leader().await;
        sleep(SECOND * 4).await;

        // The leader goes first each time, and at another phase of the job's period.
        let before = term(&cluster).await;
        for _ in 0..6 {
            restart(&cluster, &cluster.leader().await).await;
            sleep(Duration::from_millis(4_150)).await;
        }

        work.assert_no_frequent_run_is_lost(14);
        assert!(work.attempts("frequent").iter().all(|attempt| attempt.number == 1));
        assert_eq!(term(&cluster).await, before + 6, "{round_trip:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_near_voter_that_pauses_in_an_election_is_not_too_far() {
    let cluster = start(builder(), [relay()]).await;
    let leader = cluster.leader().await;
    let mut survivors = cluster.members();
    survivors.retain(|member| *member != leader);

    // Its replies take up to 2 s, for as long as the election lasts.
    cluster.kill(&leader).await;
    for _ in 0..8 {
        cluster.pause(&survivors[0], SECOND * 2);
        for _ in 0..41 {
            sleep(Duration::from_millis(50)).await;
            let conditions = cluster.elector(&survivors[1]).conditions();
            assert!(conditions.iter().all(|it| it.kind.code() != "too_far"), "{conditions:?}");
        }
    }
}

/// The near voter commits a new leader's first record long before the distant one has replied.
#[tokio::test(start_paused = true)]
async fn a_new_leader_does_not_pass_over_a_distant_successor() {
    let cluster = start(builder(), [relay()]).await;
    let first = cluster.leader().await;
    let mut others = cluster.members();
    others.retain(|member| *member != first);
    let (near, far) = (&others[0], &others[1]);

    let delay = Duration::from_millis(250)..Duration::from_millis(251);
    for (from, to) in [(&first, far), (far, &first), (near, far), (far, near)] {
        cluster.network().shape(from, to, |link| link.delay = delay.clone());
    }
    sleep(SECOND * 5).await;

    cluster.elector(&first).transfer_to(Some(near.clone())).await.unwrap();
    assert_eq!(cluster.leader().await, *near);
    cluster.elector(near).transfer_to(Some(far.clone())).await.unwrap();
    assert_eq!(cluster.leader().await, *far);
}
