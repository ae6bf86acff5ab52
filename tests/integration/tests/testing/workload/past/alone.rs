//! The reports on a single member say nothing that applies only to several.

use hustings_trace::internal::explain::stats;

use super::stage::fits;
use super::*;

const ONLY_OF_SEVERAL: [&str; 8] = [
    "quorum",
    "majority",
    "one member at a time",
    "the members",
    "all members",
    "all voters",
    "overrun",
    "no leader for 0.00 ms",
];

async fn start_alone() -> (Stage, NodeId) {
    let stage = Stage::start(Setup { size: 1, pace: Pace::Reference, ..Setup::default() }).await;
    let member = stage.cluster.leader().await;
    (stage, member)
}

/// Checks the texts of `why` and `explain` and the advice of `stats`, and returns the review.
#[track_caller]
fn checked_review(stage: &Stage) -> Review {
    let evidence = stage.evidence();
    let why = evidence.why(Wanted::Newest);
    assert!(fits(&why), "{}", why.brief());

    let reports =
        [why.brief(), why.to_string(), stats(&evidence.history).advice().concat()].join("\n\n");
    let found =
        ONLY_OF_SEVERAL.map(|words| reports.to_lowercase().contains(words).then_some(words));
    assert_eq!(Vec::from_iter(found.into_iter().flatten()), [""; 0], "{reports}");
    why
}

#[tokio::test(start_paused = true)]
async fn a_stop_and_a_start_are_no_fault() {
    let (stage, member) = start_alone().await;
    stage.cluster.stop(&member).await.unwrap();
    checked_review(&stage);

    sleep(SECOND * 20).await;
    stage.cluster.restart(&member).await.unwrap();
    stage.wait(SECOND * 10).await;
    let why = checked_review(&stage);
    assert_eq!(why.explanation.as_ref().unwrap().cause.cause, Cause::Planned, "{why}");
    let json = why.to_json();
    let [step] = &json["steps"].as_array().unwrap()[..] else { panic!("{why}") };
    assert!(step.as_str().unwrap().starts_with("repeat the lost run"), "{why}");
    assert!(step.as_str().unwrap().ends_with("only with the setting `listen`."), "{why}");

    stage.cluster.stop(&member).await.unwrap();
    let why = checked_review(&stage);
    assert!(why.advice().starts_with("start the member when the service is needed"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_crash_is_a_crash_and_no_lost_quorum() {
    let (stage, member) = start_alone().await;
    stage.align(SECOND).await;
    let crashed = stage.now();

    stage.crash(&[member], SECOND * 20).await;
    stage.wait(SECOND * 10).await;

    let why = checked_review(&stage);
    assert!(explains(&why, crashed), "{why}");
    assert_eq!(why.explanation.as_ref().unwrap().cause.cause, Cause::Crash, "{why}");
}
