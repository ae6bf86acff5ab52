//! The spans of a leader that serves requests.

use hustings::jobs::Requests;

use super::*;

#[tokio::test(start_paused = true)]
pub(crate) async fn a_failing_check_is_a_span_and_in_each_sign_of_life() {
    let exported = Exported::default();
    let provider = exported.provider();
    let check = || async { Err("no database".into()) };
    let _cluster = TestCluster::builder(1)
        .configure(move |_, it| it.telemetry(virtual_spans(provider.clone())))
        .start_jobs(move |_, elector| [Requests::with_check(elector, check).job()])
        .await
        .expect("it starts");

    sleep(10 * SECOND).await;

    for name in ["raft.requests.changed", "raft.alive"] {
        let span = exported.named(name).pop().expect("it was recorded");
        assert_eq!(text(&span, "raft.requests.state"), "check_failing");
        assert_eq!(text(&span, "raft.requests.error"), "no database");
    }
}
