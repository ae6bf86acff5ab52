//! The spans and metrics of a leader that serves requests.

use hustings::jobs::{Admission, Requests};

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

#[tokio::test(start_paused = true)]
async fn metrics_show_the_admissions_the_waits_and_the_open_requests() {
    let measured = Measured::default();
    let provider = measured.provider();
    let spans = Spans::builder().metrics(Metrics::with_provider(provider.clone())).build();
    let (made, mut all) = tokio::sync::mpsc::unbounded_channel();
    let cluster = TestCluster::builder(1)
        .configure(move |_, it| it.telemetry(spans.clone()))
        .start_jobs(move |_, elector| {
            let requests =
                Requests::new(elector).with_set_up(async |lead| Ok(lead.sleep(9 * SECOND).await?));
            made.send(requests.clone()).unwrap();
            [requests.job()]
        });
    let cluster = cluster.await.expect("it starts");
    let requests = all.recv().await.unwrap();
    cluster.leader().await;
    let read = |metric: &str, key, value| {
        sum(&measured.read(&provider), &format!("raft.requests.{metric}"), &[(key, value)])
    };
    let open = || ["waiting", "admitted"].map(|phase| read("open", "raft.requests.phase", phase));

    drop(requests.admit());
    let look = async {
        sleep(SECOND).await;
        assert_eq!(open(), [1.0, 0.0]);
    };
    let (waited, ()) = tokio::join!(requests.admit_within(60 * SECOND), look);
    let Admission::Here(guard) = requests.admit_within(SECOND).await else { panic!("refused") };
    let clone = guard.clone();
    assert_eq!(open(), [0.0, 2.0]);
    drop((waited, guard));
    assert_eq!(open(), [0.0, 1.0]);
    drop(clone);

    let outcomes = ["here", "elsewhere", "unavailable"];
    assert_eq!(outcomes.map(|it| read("admissions", "raft.requests.outcome", it)), [2.0, 0.0, 1.0]);
    let waited = read("wait.duration", "raft.node.id", "node-0");
    assert!((8.0..12.0).contains(&waited), "{waited}");
}
