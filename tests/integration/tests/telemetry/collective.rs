//! `CollectiveState`, one member's view of its whole group, in the API and in exported spans.

use std::time::Duration;

use hustings::agent::{Activity, AgentState};
use hustings::elector::{CollectiveState, DiskState, STATUS_LEN_MAX, StatusError};
use hustings::event::Role;
use hustings_trace::internal::explain::{History, ImpasseKind, impasses};
use opentelemetry::{Array, Value};
use opentelemetry_sdk::trace::SpanData;

use super::application::TracedCluster;
use super::stage::*;
use crate::support::electors::node as member;
use crate::support::waiting::{patiently, until, until_told};

/// Returns the `raft.collective_state` events with their spans, oldest first.
fn state_events(exported: &Exported) -> Vec<(SpanData, opentelemetry::trace::Event)> {
    let mut found = Vec::new();
    for span in exported.all() {
        let events =
            span.events.events.iter().filter(|event| event.name == "raft.collective_state");
        found.extend(events.cloned().map(|event| (span.clone(), event)));
    }
    found.sort_by_key(|(_, event)| event.timestamp);
    found
}

fn event_attribute<'a>(event: &'a opentelemetry::trace::Event, key: &str) -> Option<&'a Value> {
    event
        .attributes
        .iter()
        .find(|attribute| attribute.key.as_str() == key)
        .map(|attribute| &attribute.value)
}

fn members(event: &opentelemetry::trace::Event) -> Vec<String> {
    match event_attribute(event, "raft.members.states") {
        Some(Value::Array(Array::String(members))) => {
            members.iter().map(ToString::to_string).collect()
        }
        other => panic!("{other:?}"),
    }
}

async fn state(traced: &TracedCluster, at: usize) -> CollectiveState {
    patiently(traced.electors[at].collective_state()).await.expect("it runs")
}

#[tokio::test]
pub(crate) async fn a_leader_knows_every_member_and_a_follower_its_leader() {
    let traced = TracedCluster::of(3).await;
    let leader = traced.leader().await;
    let ready = |state: &CollectiveState| state.members.iter().all(|member| member.lag == Some(0));
    let seen =
        until_told("all are up to date", async || Some(state(&traced, leader).await).filter(ready))
            .await;

    assert_eq!(
        (seen.leader.as_ref(), seen.who.node.clone()),
        (Some(&member(leader)), member(leader))
    );
    assert_eq!(seen.members.len(), 3);
    for at in 0..3 {
        let entry = seen.member(&member(at)).expect("a member");
        let role = if at == leader { Role::Leader } else { Role::Follower };
        assert_eq!(
            (entry.role, entry.voter, entry.in_contact),
            (Some(role), true, Some(true)),
            "{entry}"
        );
        assert_eq!((entry.term, entry.durable), (Some(seen.term), seen.record), "{entry}");
        assert_eq!(entry.disk, DiskState::Good);
        assert!(entry.disk_latency.is_some(), "each wrote the no-op: {entry:?}");
        assert!(entry.contact_age.is_some_and(|age| age < Duration::from_secs(5)));
    }

    let follower = (leader + 1) % 3;
    let seen = state(&traced, follower).await;
    let leader_entry = seen.member(&member(leader)).expect("a member");
    assert_eq!((leader_entry.role, leader_entry.in_contact), (Some(Role::Leader), Some(true)));
    let other = seen.member(&member((leader + 2) % 3)).expect("a member");
    assert_eq!(other.in_contact, None, "nobody speaks to it here: its silence says nothing");

    traced.stop().await;
    assert_eq!(traced.electors[0].collective_state().await, None);
}

#[tokio::test]
pub(crate) async fn the_collective_state_is_exported_at_establishment_and_on_change() {
    let traced = TracedCluster::of(3).await;
    let leader = traced.leader().await;

    let of_leader =
        |(span, _): &(SpanData, _)| text(span, "raft.node.id") == member(leader).as_str();
    let first =
        until("the first is told", || state_events(&traced.elections).into_iter().find(of_leader))
            .await;
    assert_eq!(first.0.name, "raft.election.won", "in the trace of the election that was won");
    assert_eq!(
        (event_attribute(&first.1, "raft.members"), event_attribute(&first.1, "raft.voters")),
        (Some(&3.into()), Some(&3.into()))
    );

    // The leader's durable record is not compared, because its own write may lag behind the
    // quorum's.
    let states = members(&first.1);
    let (before, after) = states[leader].split_once(" durable=").expect("a record");
    assert_eq!(before, format!("n{leader} leader voter in_contact disk=good"));
    assert!(after.ends_with(" unwilling=idle no_work"), "{after}");

    // A follower falls silent, and then returns.
    let silent = (leader + 1) % 3;
    let latest = |what: &str| {
        let line = format!("n{silent} ");
        let newest = state_events(&traced.elections).into_iter().rfind(of_leader);
        newest.filter(|(_, event)| {
            members(event).iter().any(|member| member.starts_with(&line) && member.contains(what))
        })
    };
    until("all are heard", || latest(" in_contact")).await;

    traced.network.cut(&member(silent), &member(leader));
    let (span, event) = until("it is missed", || latest(" silent")).await;
    assert_eq!(span.name, "raft.transition");
    assert_eq!(event_attribute(&event, "raft.members.in_contact"), Some(&2.into()));
    assert_eq!(leads_to(&span)[0].0, "elected_by");

    traced.network.heal(&member(silent), &member(leader));
    until("it is heard again", || latest(" in_contact")).await;

    // Without a change, the state is not exported again.
    let rounds = || traced.elections.named("raft.heartbeat").len();
    let before = rounds();
    until("heartbeats flow", || rounds() >= before + 40).await;
    let all: Vec<_> = state_events(&traced.elections).into_iter().filter(of_leader).collect();
    for pair in all.windows(2).filter(|pair| {
        event_attribute(&pair[0].1, "raft.term") == event_attribute(&pair[1].1, "raft.term")
    }) {
        assert_ne!(members(&pair[0].1), members(&pair[1].1), "told again, and nothing changed");
    }

    traced.stop().await;
    traced.elections.assert_sound();
}

#[tokio::test]
pub(crate) async fn a_status_appears_in_its_members_entry_and_event() {
    let traced = TracedCluster::of(3).await;
    let leader = traced.leader().await;
    let follower = (leader + 1) % 3;

    let long = "x".repeat(STATUS_LEN_MAX + 1);
    let refused = traced.electors[follower].set_status(&long);
    assert_eq!(refused, Err(StatusError::TooLong { len: 257, max: 256 }));
    traced.electors[follower].set_status("warming \"up\"").expect("it runs");

    let seen = state(&traced, follower).await;
    let status_of =
        |state: &CollectiveState, at| state.member(&member(at)).and_then(|m| m.status.clone());
    assert_eq!(status_of(&seen, follower).as_deref(), Some("warming \"up\""));
    assert_eq!(
        seen.members.iter().filter(|member| member.status.is_some()).count(),
        1,
        "of nobody else"
    );

    let by_follower =
        |(span, _): &(SpanData, _)| text(span, "raft.node.id") == member(follower).as_str();
    let (span, event) =
        until("it is told", || state_events(&traced.elections).into_iter().find(by_follower)).await;
    assert_eq!(
        (span.name.as_ref(), text(&span, "raft.role").as_str()),
        ("raft.transition", "follower")
    );
    assert_eq!(event_attribute(&event, "raft.application.status"), Some(&"warming \"up\"".into()));
    assert!(
        members(&event)[follower].ends_with("status=\"warming \\\"up\\\"\""),
        "{:?}",
        members(&event)
    );

    // Status changes are reported at most once a second, and the final status is always reported.
    for at in 0..1000 {
        traced.electors[follower].set_status(format!("step {at}")).expect("it runs");
    }
    let last = |(_, event): &(SpanData, opentelemetry::trace::Event)| {
        event_attribute(event, "raft.application.status") == Some(&"step 999".into())
    };
    until("the last is told", || state_events(&traced.elections).into_iter().find(last)).await;
    let count = state_events(&traced.elections).into_iter().filter(by_follower).count();
    assert!(count <= 5, "{count} events of 1001 words");

    traced.electors[follower].set_status("").expect("it runs");
    assert_eq!(status_of(&state(&traced, follower).await, follower), None, "it is taken back");

    traced.stop().await;
    traced.elections.assert_sound();
}

/// The agents' states can be read back from their members' exported spans.
#[tokio::test]
pub(crate) async fn agents_that_wait_for_each_other_are_found_in_the_trace() {
    let traced = TracedCluster::of(3).await;
    traced.leader().await;

    for (at, elector) in traced.electors.iter().enumerate() {
        let (state, next) = (AgentState::new(Activity::Working).queue(1), member((at + 1) % 3));
        let state = state.goal("book trip-44").waiting_for(next.as_str());
        elector.set_status(state.to_string()).expect("it runs");
    }

    let members_with_status = || -> std::collections::BTreeSet<String> {
        let all_events = state_events(&traced.elections);
        let with_status = all_events
            .iter()
            .filter(|(_, event)| event_attribute(event, "raft.application.status").is_some());
        with_status.map(|(span, _)| text(span, "raft.node.id")).collect()
    };
    until("all have said so", || (members_with_status().len() == 3).then_some(())).await;

    let history = History::read(traced.elections.all()).expect("a trace").remove(0);

    // Evaluates the history ten seconds after its end, with all three still waiting.
    let found = impasses(&history, history.span().1.after(Duration::from_secs(10)));
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!((found[0].kind, found[0].members.len()), (ImpasseKind::Deadlock, 3));
    assert!(found[0].to_string().contains("(book trip-44)"), "{}", found[0]);

    traced.stop().await;
}
