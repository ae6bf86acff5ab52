//! Which of several incidents `why` explains.

use std::sync::atomic::{AtomicBool, Ordering};

use hustings_trace::Fact;
use hustings_trace::internal::explain::Moment;

use super::*;

#[track_caller]
fn assert_explains(why: &Review, cause: Cause, at: Moment) {
    let report = format!("expected {cause:?} at {at}\n{}", screen(why).join("\n"));
    assert!(explains(why, at), "{report}");
    assert_eq!(why.explanation.as_ref().unwrap().cause.cause, cause, "{report}");
}

fn newest(stage: &Stage) -> Review {
    stage.evidence().why(Wanted::Newest)
}

/// Pauses a follower for long enough that the leader loses it. Returns when that began.
async fn pause_follower(stage: &Stage, follower: &NodeId) -> Moment {
    let began = stage.now();
    stage.cluster.pause(follower, SECOND * 10);
    stage.wait(SECOND * 20).await;
    began
}

#[tokio::test(start_paused = true)]
async fn a_deploy_does_not_displace_a_crash() {
    let mut stage = Stage::start(Setup::default()).await;
    let crashed = stage.now();
    Event::LeaderCrash.happen(&mut stage).await;
    stage.wait(APART).await;

    Event::Deploys(1).happen(&mut stage).await;

    let why = newest(&stage);
    assert_explains(&why, Cause::Crash, crashed);
    assert_eq!(why.to_json()["incidents"], serde_json::json!([]), "a clean restart is no incident");
}

#[tokio::test(start_paused = true)]
async fn a_start_that_the_leader_saw_first_is_no_newer_fault() {
    let mut stage = Stage::start(Setup::default()).await;
    stage.align(SECOND / 2).await;
    let crashed = stage.now();
    Event::FollowerCrash.happen(&mut stage).await;

    for error_ns in [-5_000_000, 5_000_000] {
        let evidence = stage.evidence_with(|record| {
            if matches!(record.fact, Fact::PeerRegained { .. }) {
                let times = record.wall.iter_mut().chain(&mut record.local);
                times.for_each(|time| *time = time.saturating_add_signed(error_ns));
            }
        });
        assert_explains(&evidence.why(Wanted::Newest), Cause::Crash, crashed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_fault_displaces_an_outage_only_if_it_does_not_follow_from_it() {
    let stage = Stage::start(Setup::default()).await;
    let lost = stage.now();
    stage.crash(&stage.followers().await, MINUTE).await;

    stage.deploy().await;
    stage.crash(&stage.followers().await[..1], SECOND * 5).await;
    stage.crash(&[stage.cluster.leader().await], SECOND * 5).await;
    stage.wait(APART).await;
    assert_explains(&newest(&stage), Cause::NoQuorum, lost);

    let paused = pause_follower(&stage, &stage.followers().await[0]).await;
    assert_explains(&newest(&stage), Cause::Paused, paused);
}

#[tokio::test(start_paused = true)]
async fn a_missing_voter_comes_before_newer_faults_for_15_minutes() {
    let stage = Stage::start(Setup::default()).await;
    let followers = stage.followers().await;
    let lost = stage.now();
    stage.kill(&followers[..1]).await;
    stage.wait(MINUTE * 2).await;

    let failed = stage.now();
    Fault::DatabaseDown.begin(&stage).await;
    stage.wait(SECOND * 10).await;
    Fault::DatabaseDown.repair(&stage, &[]).await;

    stage.wait(MINUTE * 14 + SECOND * 30 - stage.now().since(lost)).await;
    assert_explains(&newest(&stage), Cause::Crash, lost);

    stage.wait(MINUTE).await;
    let why = newest(&stage);
    assert_explains(&why, Cause::WorkFailed, failed);
    assert!(why.brief().contains(&format!("Do: start {}, ", followers[0])), "{}", why.brief());
}

#[tokio::test(start_paused = true)]
async fn a_restart_does_not_displace_the_outage_of_the_job_that_it_repairs() {
    let is_broken = Arc::new(AtomicBool::new(false));
    let report = Job::scheduled("report", "10s", {
        let is_broken = is_broken.clone();
        move |_, _| {
            let is_broken = is_broken.load(Ordering::Relaxed);
            async move { if is_broken { Err("no template".into()) } else { Ok(()) } }
        }
    });
    let stage = Stage::start_with(Setup::default(), Some(report)).await;
    let failed = stage.now();
    is_broken.store(true, Ordering::Relaxed);
    stage.wait(SECOND * 25).await;

    // The restart kills a member, which alone would be the newest fault.
    is_broken.store(false, Ordering::Relaxed);
    stage.deploy().await;
    stage.crash(&stage.followers().await[..1], SECOND * 20).await;
    stage.wait(APART).await;
    assert_explains(&newest(&stage), Cause::WorkFailed, failed);

    let crashed = stage.now();
    stage.crash(&stage.followers().await[..1], SECOND * 20).await;
    assert_explains(&newest(&stage), Cause::Crash, crashed);
}

#[tokio::test(start_paused = true)]
async fn an_absence_without_records_counts_as_a_fault_for_15_minutes() {
    let stage = Stage::start(Setup::default()).await;
    let followers = stage.followers().await;
    let paused = pause_follower(&stage, &followers[0]).await;
    stage.wait(APART).await;
    let left = stage.now();
    stage.crash(&followers[1..], SECOND * 20).await;
    let why = || stage.evidence_without(&followers[1]).why(Wanted::Newest);

    stage.wait(MINUTE * 14 + SECOND * 30).await;
    assert_explains(&why(), Cause::Unknown, left);

    stage.wait(MINUTE).await;
    assert_explains(&why(), Cause::Paused, paused);
}

#[tokio::test(start_paused = true)]
async fn an_ongoing_outage_comes_before_a_voter_that_went_missing_later() {
    let stage = Stage::start(Setup::default()).await;
    let followers = stage.followers().await;
    let failed = stage.now();
    Fault::DatabaseDown.begin(&stage).await;
    stage.wait(APART).await;

    let is_following = |node: &&NodeId| stage.cluster.elector(node).leadership().is_none();
    stage.cluster.kill(followers.iter().find(is_following).unwrap()).await;
    stage.wait(ASKED_AFTER).await;

    assert_explains(&newest(&stage), Cause::WorkFailed, failed);
}

#[tokio::test(start_paused = true)]
async fn a_printed_time_or_a_term_reaches_each_other_incident() {
    let mut stage = Stage::start(Setup::default()).await;
    let crashed = stage.now();
    Event::LeaderCrash.happen(&mut stage).await;
    let term_after_crash = term(&stage.cluster).await;
    stage.wait(APART).await;
    let power_cut = stage.now();
    Event::PowerCut(2).happen(&mut stage).await;
    stage.wait(APART).await;
    let paused = pause_follower(&stage, &stage.followers().await[0]).await;

    let evidence = stage.evidence();
    let why = evidence.why(Wanted::Newest);
    assert_explains(&why, Cause::Paused, paused);
    assert_explains(&evidence.why(Wanted::Term(term_after_crash)), Cause::Crash, crashed);

    // Each entry has a line that begins with its time, and a line with its command.
    let full = why.to_string();
    let (_, list) =
        full.split_once("2 other incidents in this period, longest first:\n").expect(&full);
    let lines = Vec::from_iter(list.lines().map(str::trim));
    for (entry, at) in lines.chunks(2).zip([power_cut, crashed]) {
        let printed = entry[0].split("  ").next().unwrap();
        assert!(!printed.contains('.'), "{printed} is days ago, and needs no milliseconds");

        let in_command = entry[1].split(' ').nth(3).unwrap();
        for time in [printed, in_command] {
            let why = evidence.why(Wanted::At(Moment::parse(time, stage.now()).unwrap()));
            assert!(explains(&why, at) && !why.brief().contains("the nearest"), "{time}\n{why}");
        }
    }
}
