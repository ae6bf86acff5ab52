//! What a driver tells its node, and what the node then says in its own events and replies.

use std::time::Duration;

use crate::support::bench::*;
use hustings::event::{EventKind, Revocation};
use hustings::message::{HandoverReason, ReplyBody, RequestBody};
use hustings::node::{Control, Input, Output};

/// Returns the `handover` and `work_running` of the event `GuardRevoked`.
fn revocation(out: &Output) -> (Option<HandoverReason>, bool) {
    let found = out.events.iter().find_map(|event| match event.kind {
        EventKind::GuardRevoked { handover, work_running, .. } => Some((handover, work_running)),
        _ => None,
    });
    found.expect("the guard is revoked")
}

#[test]
fn the_revocation_names_the_reason_for_the_handover() {
    use HandoverReason as R;
    for (input, expected) in [
        (Input::Resign, Some(R::Request)),
        (Input::Transfer(Some(node("c"))), Some(R::Request)),
        (Input::TransferFor(node("c"), R::Failback), Some(R::Failback)),
        (Input::Revoke(Revocation::WorkEnded), Some(R::Finished)),
        (Input::RevokeFor(Revocation::WorkEnded, R::Failure), Some(R::Failure)),
        (Input::Revoke(Revocation::LeaseLapsed), None),
        (Input::Shutdown, Some(R::Shutdown)),
    ] {
        let mut a = abc().start();
        a.lead();
        a.step(Input::WorkStarted);

        assert_eq!(revocation(&a.step(input.clone())), (expected, true), "{input:?}");
    }
}

#[test]
fn idle_work_is_not_reported_as_running_and_is_still_awaited() {
    let mut a = abc().start();
    a.lead();
    a.step(Input::WorkStarted);
    assert!(a.step(Input::Control(Control::WorkIsIdle(true))).events.is_empty());

    let out = a.step(Input::Resign);

    assert!(!revocation(&out).1);
    assert!(out.requests.is_empty(), "E5: no grant is released yet");
}

#[test]
fn a_campaign_states_its_timing() {
    let mut a = abc().start();

    let timing = a.time_out().events.into_iter().find_map(|event| match event.kind {
        EventKind::ElectionStarted { timing, .. } => timing,
        _ => None,
    });

    let (timing, own) = (timing.expect("a campaign"), a.node.timing());
    assert_eq!((timing.heartbeat, timing.timeout_max), (own.heartbeat, own.election_timeout_max));
    assert!(timing.waited > Duration::ZERO);
}

#[test]
fn a_status_is_sent_at_once_and_then_once_a_second() {
    let mut a = abc().start();
    a.follow("b", 1);
    let status = |a: &mut Bench| match &reply(&a.heartbeat("b", 1)).body {
        ReplyBody::Append { status, .. } => status.as_deref().map(str::to_owned),
        other => panic!("{other:?}"),
    };
    assert_eq!(status(&mut a), None);

    a.step(Input::Control(Control::Status("warming up".into())));
    let sent = Vec::from_iter((0..=20).filter(|_| {
        let has_status = status(&mut a).as_deref() == Some("warming up");
        a.pass(Duration::from_millis(50));
        has_status
    }));

    assert_eq!(sent, [0, 20]);
}

#[test]
fn only_a_member_that_asks_learns_the_standing() {
    let mut a = abc().start();
    let standing = serde_json::from_str(r#"{ "is_ready": true, "work": "able" }"#).unwrap();
    a.step(Input::Control(Control::Standing(standing)));

    for (from, asks, is_told) in [("b", true, true), ("b", false, false), ("z", true, false)] {
        let mut probe = a.request(&a.peer(from), 1, RequestBody::PreVote { last: None });
        probe.asks_standing = asks;

        let out = a.receive(probe, None);
        assert_eq!(reply(&out).standing.is_some(), is_told, "{from} {asks}");
    }
}

#[test]
fn a_long_status_is_cut_to_what_a_transport_accepts() {
    let mut a = abc().start();
    a.follow("b", 1);

    a.step(Input::Control(Control::Status("é".repeat(1000).into())));

    let out = a.heartbeat("b", 1);
    let ReplyBody::Append { status, .. } = &reply(&out).body else { panic!("no append") };
    assert_eq!(status.as_deref().map(str::len), Some(hustings::observer::STATUS_LEN_MAX));
}

#[test]
fn extreme_controls_cause_no_panic_in_any_role() {
    let controls = [
        Control::Linger { signalled_ago: Duration::MAX, limit: Duration::MAX },
        Control::LimitLinger(Duration::MAX),
        Control::LimitLinger(Duration::ZERO),
        Control::SuccessorAfterFailure(Some(node("stranger"))),
        Control::StorageBlocked(true),
        Control::AbandonWork,
        Control::AbandonCommit,
    ];

    for (first, leads) in (0..controls.len()).flat_map(|at| [(at, false), (at, true)]) {
        let mut a = abc().start();
        if leads {
            a.lead();
        } else {
            a.follow("b", 1);
        }

        for control in &controls[first..] {
            a.step(Input::Control(control.clone()));
            a.step(Input::RevokeFor(Revocation::WorkEnded, HandoverReason::Failure));
            a.step(Input::Shutdown);
            a.pass(Duration::from_secs(1));
        }
        assert!(a.node.lease().is_none_or(|lease| !lease.is_exclusive(a.now)), "{first}");
    }
}
