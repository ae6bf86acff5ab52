//! The routine commits of the job table.

use hustings_trace::{Evidence, Fact, Reader};

use super::*;

#[tokio::test(start_paused = true)]
async fn a_run_is_one_trace_and_the_newest_commit_precedes_the_next_event() {
    let exported = Exported::default();
    let provider = exported.provider();
    let builder = members().configure(move |_, it| it.telemetry(virtual_spans(provider.clone())));
    let cluster = start(builder, [Job::scheduled("tick", "2s", succeed)]).await;
    sleep(10 * SECOND).await;

    let before = exported.all().len();
    sleep(60 * SECOND).await;
    let mut spans = exported.all().split_off(before);
    spans.retain(|span| span.name != "raft.alive" && !span.name.starts_with("raft.heartbeat"));
    assert_eq!(Vec::from_iter(spans.iter().map(|span| &*span.name)), ["raft.job"; 30]);

    // The followers are killed with their own copies of that commit.
    let leader = cluster.leader().await;
    for follower in cluster.members().iter().filter(|member| **member != leader) {
        cluster.kill(follower).await;
    }
    sleep(5 * SECOND).await;

    let (mut newest, mut spans) = (0, exported.all());
    spans.retain(|span| span.name != "raft.job");
    spans.read(&mut Reader::new(), &mut |read| {
        if let Fact::Committed { entry } = read.expect("a span").fact {
            newest = newest.max(entry.index);
        }
    });
    assert!(newest >= 2 * 35, "each run has two commits: {newest}");
}
