//! `tracestate` and baggage are passed on, by the rules of W3C.

use std::collections::BTreeMap;

use axum::http::{HeaderMap, HeaderValue};
use hustings::agent::{Agent, Sender, Task, inject};
use hustings::elector::{Carrier, Fence};
use hustings::transport::memory::MemoryNetwork;
use opentelemetry::baggage::BaggageExt;
use opentelemetry::{Context, KeyValue};
use tracing::Span;

use super::spans::{exported, named};
use crate::support::virtual_time::builder;
use crate::support::waiting::patiently;

type Message = BTreeMap<String, String>;

const PARENT: &str = "00-0000000000000000000000000000abcd-000000000000ef01-01";

fn message(pairs: &[(&str, &str)]) -> Message {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn continuing(incoming: &impl Carrier) -> Span {
    let span = Agent::new("writer").invoke();
    Sender::of(incoming).parents(&span);
    span
}

fn relayed(incoming: &impl Carrier) -> Message {
    let mut outgoing = Message::new();
    exported(|| inject(&continuing(incoming), &mut outgoing));
    outgoing
}

fn members(message: &Message) -> Vec<&str> {
    let mut members: Vec<_> = message["baggage"].split(',').collect();
    members.sort_unstable();
    members
}

#[test]
fn valid_members_survive_invalid_ones_on_any_header_line() {
    let mut headers = HeaderMap::new();
    for (name, line) in [
        ("traceparent", PARENT.as_bytes()),
        ("tracestate", b"a=1, ,BAD=2,novalue,e="),
        ("tracestate", b"t@sys=x y,a=again,c=\xff"),
        ("baggage", b"a = 1 ; p = q,no value,bad key=1,=2,pct=100%"),
        ("baggage", b"raw=\xff,utf=%ff,eq=x=y"),
    ] {
        headers.append(name, HeaderValue::from_bytes(line).unwrap());
    }
    let outgoing = relayed(&headers);
    assert_eq!(outgoing["tracestate"], "a=1,t@sys=x y");
    let expected = ["a=1;p=q", "eq=x%3Dy", "pct=100%25", "raw=%EF%BF%BD", "utf=%EF%BF%BD"];
    assert_eq!(members(&outgoing), expected);

    let state: Vec<_> = (0..40).map(|n| format!("k{n}=v")).collect();
    let outgoing = relayed(&message(&[("traceparent", PARENT), ("tracestate", &state.join(","))]));
    assert_eq!(outgoing["tracestate"], state[..32].join(","));
    let two_fences = message(&[("baggage", "raft.fence.a.b=1,raft.fence.a.b=2,user=alice")]);
    assert_eq!(members(&relayed(&two_fences)), ["user=alice"]);
}

#[test]
fn baggage_without_a_traceparent_is_passed_on_and_the_span_keeps_its_parent() {
    let incoming = message(&[("baggage", "user=alice"), ("tracestate", "a=1")]);
    let mut outgoing = Message::new();
    let spans = exported(|| {
        let outer = Agent::new("outer").invoke();
        let inner = outer.in_scope(|| Agent::new("inner").invoke());
        assert!(!Sender::of(&incoming).parents(&inner));
        inject(&inner, &mut outgoing);
    });
    assert_eq!((members(&outgoing), outgoing.get("tracestate")), (vec!["user=alice"], None));
    let outer = named(&spans, "invoke_agent outer").span_context.span_id();
    assert_eq!(named(&spans, "invoke_agent inner").parent_span_id, outer);
}

#[test]
fn a_stored_task_keeps_state_and_baggage_and_no_fence() {
    let baggage = "user=alice,raft.fence.test.main=4";
    let incoming = message(&[("traceparent", PARENT), ("tracestate", "a=1"), ("baggage", baggage)]);
    let [mut stored, mut sent, mut awarded] = [(); 3].map(|()| Message::new());
    exported(|| continuing(&incoming).in_scope(|| Task::announce("trip").inject(&mut stored)));
    exported(|| {
        let task = Task::recall_from("trip", &stored);
        task.inject(&mut sent);
        inject(&task.award("book", "writer"), &mut awarded);
    });
    for message in [&sent, &awarded] {
        assert_eq!((&*message["tracestate"], &*message["baggage"]), ("a=1", "user=alice"));
    }
    Task::recall("other", &format!("00-{:032x}-{:016x}-01", 1, 2)).inject(&mut sent);
    assert_eq!(sent["tracestate"], "", "it was the state of another trace");
}

#[tokio::test]
async fn a_leader_passes_on_state_and_baggage() {
    let elector = builder(&MemoryNetwork::new(1), 1, 0).start().await.unwrap();
    let lead = patiently(elector.campaign()).await.unwrap();
    let incoming = message(&[("traceparent", PARENT), ("tracestate", "a=1"), ("baggage", "u=1")]);
    exported(|| {
        let _span = continuing(&incoming).entered();
        let _added = Context::current_with_baggage([KeyValue::new("v", "2")]).attach();
        let mut injected = Message::new();
        lead.inject(&mut injected);
        let carried = lead.carrier().into_iter().map(|(name, value)| (name.to_owned(), value));
        for outgoing in [injected, carried.collect()] {
            assert_eq!(outgoing["tracestate"], "a=1");
            assert!(members(&outgoing).ends_with(&["u=1", "v=2"]), "{outgoing:?}");
        }
        let mut foreign = message(&[("traceparent", &format!("00-{:032x}-{:016x}-01", 1, 2))]);
        lead.inject(&mut foreign);
        assert!(!foreign.contains_key("tracestate"), "it belongs to the caller's trace");
    });
}

#[tokio::test]
async fn no_incoming_baggage_displaces_the_fence_of_the_leader() {
    let elector = builder(&MemoryNetwork::new(1), 1, 0).start().await.unwrap();
    let lead = patiently(elector.campaign()).await.unwrap();
    let fences: Vec<_> = (0..300).map(|n| format!("raft.fence.{n:0>130}.main=1")).collect();
    let full = format!("big={}", "x".repeat(8188));
    for baggage in [&fences.join(","), &full, "a=1;p=\r\nb,raft.fence.test.main = 40"] {
        exported(|| {
            let span = continuing(&message(&[("traceparent", PARENT), ("baggage", baggage)]));
            let [mut before, mut after] = [(); 2].map(|()| HeaderMap::new());
            span.in_scope(|| lead.inject(&mut before));
            inject(&span, &mut before);
            inject(&span, &mut after);
            lead.inject(&mut after);
            for headers in [before, after] {
                assert_eq!(Fence::from_carrier("test", "main", &headers), Ok(lead.fence()));
            }
        });
    }
}
