//! The service `<cluster>/elections`, which lists the elections in a viewer.

use hustings::telemetry::init;

use super::members::Members;
use super::receiver::Receiver;
use super::{By, to};
use crate::support::process;

/// Returns a receiver with the spans of three elections.
fn after_elections() -> Receiver {
    let receiver = Receiver::grpc(None);
    let guard = init(to(&receiver.address(), By::Grpc)).expect("it is set up");
    let members = Members::start(Some(&guard));
    members.wait_for_leader();
    members.elect_another();
    members.elect_another();

    members.stop();
    assert!(guard.shutdown());
    receiver
}

#[test]
fn each_election_has_one_span_of_that_service_and_nothing_else_has() {
    if process::passed_in_child() {
        return;
    }
    let receiver = after_elections();
    let spans = receiver.whole_spans();

    let mut elections = Vec::new();
    let mut indexed = Vec::new();
    for ((service, name), span) in receiver.spans().into_iter().zip(spans) {
        assert_eq!(service == "planner/elections", name == "raft.index", "{name} of {service}");
        if name.starts_with("raft.election") {
            elections.push((span.trace_id, span.span_id, span.start_time_unix_nano));
        } else if name == "raft.index" {
            let has = |key| span.attributes.iter().any(|pair| pair.key == key);
            assert!(has("raft.cluster.id") && !has("raft.node.id"), "{span:?}");
            indexed.push((span.trace_id, span.parent_span_id, span.end_time_unix_nano));
        }
    }

    elections.sort();
    indexed.sort();
    assert!(elections.len() >= 3);
    assert_eq!(indexed, elections);
}

#[test]
fn a_name_from_the_environment_stays_the_only_service() {
    if !process::is_child() {
        for name in ["OTEL_SERVICE_NAME=shop", "OTEL_RESOURCE_ATTRIBUTES=service.name=shop"] {
            let (variable, value) = name.split_once('=').unwrap();
            super::variables::run(&[(variable, value)]);
        }
        return;
    }

    let spans = after_elections().spans();
    assert!(spans.iter().any(|(_, name)| name == "raft.election.won"));
    assert!(spans.iter().all(|(service, name)| service == "shop" && name != "raft.index"));
}
