//! With the built-in exporter, vote requests have their trace context without waiting for observers.

use hustings::elector::{Cause, Elector};
use hustings::telemetry::init;
use hustings::transport::memory::MemoryNetwork;

use super::receiver::Receiver;
use super::{By, to};
use crate::support::electors::{members_with, node};
use crate::support::fakes::Recorder;
use crate::support::process;
use crate::support::waiting::until;

fn has_caught_up(recorder: &Recorder) -> bool {
    recorder.events().iter().any(|event| event.leader.is_some())
        && recorder.gauges().driver_gauges().observers().waiting() == 0
}

/// Returns the successor's term.
async fn fail_over_while_blocked() -> u64 {
    let (network, blocking) = (MemoryNetwork::new(1), <[Recorder; 3]>::default());
    let all = members_with(&network, 3, |at, builder| builder.observer(blocking[at].clone())).await;
    let is_ready = |member: &Elector| member.readiness().is_ready();
    until("all take part", || all.iter().all(is_ready)).await;
    until("the observers", || blocking.iter().all(has_caught_up)).await;
    let old = all[0].leader().expect("a leader").node;
    let survivor = (0..3).find(|at| node(*at) != old).unwrap();
    blocking.iter().for_each(|observer| observer.brake.set(true));
    network.kill(&old);
    let new = until("a successor", || all[survivor].leader().filter(|it| it.node != old)).await;
    let winner = &all[(0..3).find(|at| node(*at) == new.node).unwrap()];
    until("the election's end", || winner.view().cause == Cause::Established).await;
    blocking.iter().for_each(|observer| observer.brake.set(false));
    for member in &all {
        member.shutdown().await;
    }
    new.term.0
}

#[test]
fn an_election_is_traced_whole_while_the_observers_block() {
    if process::passed_in_child() {
        return;
    }
    let receiver = Receiver::grpc(None);
    let exporter = init(to(&format!("http://{}", receiver.address()), By::Grpc)).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let term = runtime.block_on(fail_over_while_blocked());
    assert!(exporter.shutdown());

    let spans = receiver.whole_spans();
    let id = format!("test/main/{term}");
    let won = spans.iter().find(|span| {
        span.name == "raft.election.won" && format!("{:?}", span.attributes).contains(&id)
    });
    let trace: Vec<_> = spans.iter().filter(|it| it.trace_id == won.unwrap().trace_id).collect();
    for (answer, request) in
        [("raft.pre_vote.grant", "raft.pre_vote.request"), ("raft.vote.grant", "raft.vote.request")]
    {
        let answer = trace.iter().find(|span| span.name == answer).expect(answer);
        let parent = trace.iter().find(|span| span.span_id == answer.parent_span_id);
        assert_eq!(parent.map(|span| span.name.as_str()), Some(request));
    }
}
