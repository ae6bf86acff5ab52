//! Rule E10: followers use their leader's timing, so a rolling restart can change the timing.
//!
//! A *promise* is a follower's lease grant: for that time it helps elect no other leader.
//! `promise_max` is the longest promise that the node may give. It is stored on disk, and a
//! restarted node waits that long before it votes. The rules are listed in `src/properties.md`.

use crate::support::bench::*;
use hustings::config::Timing;
use hustings::event::EventKind;
use hustings::internal::NodeInternals;
use hustings::message::{Reason, ReplyBody, Request, RequestBody, Verdict};
use hustings::node::{Input, Output};
use std::sync::Arc;
use std::time::Duration;

/// Returns a timing that is four times slower than the default.
fn slow() -> Timing {
    Timing::of(200 * MS)
}

/// Delivers a heartbeat from leader `b`, which is configured with `timing`. It always has the
/// timing's fingerprint and promise, and with `told` also the timing itself.
fn heartbeat(a: &mut Bench, timing: &Timing, told: bool) -> Output {
    let b = a.peer("b").with(|b| b.timing = timing.fingerprint());
    let mut body = append_entries(None, None);
    if let RequestBody::AppendEntries { promise, timing: tells, .. } = &mut body {
        *promise = timing.promise;
        *tells = told.then(|| Arc::new(timing.clone()));
    }
    a.ask(&b, 1, body)
}

/// Acknowledges `request` as a follower whose stored `promise_max` limits it to `promised`.
fn ack_promising(a: &mut Bench, request: &Request, promised: Duration) {
    let mut reply = a.ack_reply(request);
    if let ReplyBody::Append { promised: given, .. } = &mut reply.body {
        *given = promised;
    }
    a.step(Input::Reply(reply));
}

#[test]
fn a_follower_uses_its_leaders_election_timeout() {
    let mut a = abc().start();
    assert!(verdict(&heartbeat(&mut a, &slow(), true)).is_granted());
    assert!(a.node.deadline().since(a.now) >= slow().election_timeout_min);
    assert_eq!(
        acked(&heartbeat(&mut a, &slow(), false)).0,
        slow().promise,
        "the disk remembers it"
    );
    // The node returns to its configured timing under a leader that uses that timing.
    a.pass(slow().promise);
    a.heartbeat("c", 2);
    assert!(a.node.deadline().since(a.now) <= ET_MAX);
}

#[test]
fn a_leader_sends_its_timing_until_the_follower_reports_the_same() {
    let mut a = abc().start();
    let tells = |requests: &[Request]| -> Vec<bool> {
        let told = |request: &Request| {
            matches!(&request.body, RequestBody::AppendEntries { timing: Some(_), .. })
        };
        requests.iter().map(told).collect()
    };
    let first = a.become_leader();
    assert_eq!(tells(&first), [true, true]);
    a.ack(&first[0]);
    let mut other = a.ack_reply(&first[1]);
    std::sync::Arc::make_mut(&mut other.from).timing ^= 1;
    a.step(Input::Reply(other));
    assert_eq!(tells(&a.round()), [false, true]);
}

/// E3: after a restart, a node waits out the stored `promise_max`. So it stores a shorter value
/// only once that covers the rest of every promise that it has given.
#[test]
fn the_stored_promise_is_lowered_only_after_longer_promises_end() {
    let mut a = abc().with(|setup| setup.state.promise_max = slow().promise).start();
    heartbeat(&mut a, &slow(), true);
    let held = |a: &Bench| a.node.hard_state().promise_max;
    a.pass(slow().promise - PROMISE - MS);
    a.heartbeat("c", 2);
    assert_eq!(held(&a), slow().promise, "b's promise outlasts any of c's");
    a.pass(MS);
    a.heartbeat("c", 2);
    assert_eq!(held(&a), PROMISE);
}

/// Until the write ends, the disk may hold either `promise_max`, so the shorter one applies.
#[test]
fn no_long_promise_is_given_while_a_shorter_one_is_being_stored() {
    let mut a = abc().slow_disk().with(|setup| setup.state.promise_max = slow().promise).start();
    a.heartbeat("b", 1);
    assert_eq!(a.writing.as_ref().map(|write| write.state.promise_max), Some(PROMISE));
    assert_eq!(acked(&heartbeat(&mut a, &slow(), true)).0, PROMISE);
}

#[test]
fn a_promise_that_is_shorter_than_asked_is_renewed_before_it_ends() {
    let mut a = abc().with(|setup| setup.config.timing = slow()).start();
    for request in a.become_leader() {
        ack_promising(&mut a, &request, PROMISE);
    }
    assert!(a.is_exclusive());
    let granted_at = a.now;
    let lease_end = a.node.lease().expect("it leads").end;
    assert!(granted_at + slow().heartbeat > lease_end, "its own interval would be too long");

    a.wait(2 * HEARTBEAT);
    let renewed_at = a.node.heartbeats_sent_at().expect("it leads");
    assert!(granted_at < renewed_at && renewed_at < lease_end);
}

/// D2: a member that lost its disk has forgotten its promise. The leader appends the record that
/// admits the new disk only if its lease lasts without that promise.
#[test]
fn the_promise_of_a_lost_disk_does_not_count_for_the_lease() {
    let mut a = abc().start();
    a.lead();
    let sent = a.now;
    a.pass(PROMISE / 2);
    let [to_b, to_c] = a.round().try_into().expect("two followers");
    a.ack(&to_b);
    let before = a.node.lease().expect("it leads").end;
    let from_new_disk = a.reply_of_new_disk(&to_c, hustings::types::DiskId(99));
    let out = a.step(Input::Reply(from_new_disk));
    assert!(happened(&out, |kind| matches!(kind, EventKind::RecordAppended { .. })));
    assert_eq!(a.node.lease().expect("it leads").end, before, "b's promise alone makes it");

    // Here only c has renewed its promise, and b's is about to end. So the admission must wait.
    let mut a = abc().start();
    a.lead();
    assert_eq!(a.now, sent);
    a.pass(PROMISE / 2);
    let [_, to_c] = a.round().try_into().expect("two followers");
    a.ack(&to_c);
    a.pass(PROMISE / 2 - HEARTBEAT);
    let [_, to_c] = a.round().try_into().expect("two followers");
    let from_new_disk = a.reply_of_new_disk(&to_c, hustings::types::DiskId(99));
    let out = a.step(Input::Reply(from_new_disk));
    assert!(!happened(&out, |kind| matches!(kind, EventKind::RecordAppended { .. })));
}

/// A volatile member cannot store how long its promises last, so it could not wait them out after a
/// restart.
#[test]
fn volatile_members_refuse_a_different_timing() {
    let mut a = abc().with(|setup| setup.config.volatile = true).start();
    let out = heartbeat(&mut a, &slow(), true);
    assert_eq!(verdict(&out), refused(Reason::Unsupported));
}

/// E1: a restarted volatile member may have forgotten a vote for this leader's successor.
#[test]
fn a_volatile_member_gives_no_promise_during_its_quarantine() {
    let mut a = abc().with(|setup| setup.config.volatile = true).quarantined().start();
    assert_eq!(acked(&a.heartbeat("b", 1)).0, Duration::ZERO);
    a.pass(Duration::from_mins(1));
    assert!(acked(&a.heartbeat("b", 1)).0 > Duration::ZERO);
}

/// No correctly configured leader sends a promise that is shorter than its heartbeat interval.
#[test]
fn a_follower_does_not_adopt_an_invalid_timing() {
    let mut a = abc().start();
    let mut short = slow();
    short.promise = 10 * MS;
    let out = heartbeat(&mut a, &short, true);
    assert_eq!(verdict(&out), Verdict::Refused(Reason::Unsupported));
    assert_eq!(a.leader(), None);
}

/// The requested promise scales with the heartbeat interval.
#[test]
fn a_new_heartbeat_interval_is_sent_to_all_followers_immediately() {
    let mut a = abc().start();
    a.lead();
    let quick = a.step(Input::Pace(HEARTBEAT / 2));
    let told = |out: &Output| {
        let timing = |request: &Request| match &request.body {
            RequestBody::AppendEntries { timing: Some(timing), promise, .. } => {
                (timing.heartbeat, *promise)
            }
            other => panic!("{other:?}"),
        };
        out.requests.iter().map(timing).collect::<Vec<_>>()
    };
    assert_eq!(told(&quick), [(HEARTBEAT / 2, PROMISE / 2); 2]);
    assert!(happened(&quick, |kind| matches!(kind, EventKind::PaceChanged { .. })));
    assert!(a.node.deadline().since(a.now) <= HEARTBEAT / 2);
    assert!(a.step(Input::Pace(MS)).requests.is_empty(), "no lease would last");
    // The interval never exceeds the configured one.
    a.step(Input::Pace(HEARTBEAT * 2));
    assert_eq!(a.node.timing().heartbeat, HEARTBEAT);
}

/// A handover waits for disk writes, which take just as long with a shorter heartbeat interval.
#[test]
fn a_shortened_heartbeat_interval_does_not_shorten_the_handover_timeout() {
    let mut a = abc().start();
    a.lead();
    a.step(Input::Pace(HEARTBEAT / 5));
    let out = a.step(Input::Transfer(None));
    assert!(out.requests.iter().any(|request| request.body == RequestBody::TimeoutNow));
    assert_eq!(a.node.deadline().since(a.now), Timing::default().election_timeout_min / 2);
}

/// A shortened heartbeat interval speeds up failure detection only. The campaign uses the
/// configured timing, because votes wait for disk writes.
#[test]
fn a_campaign_uses_the_configured_timing_after_a_shortened_interval() {
    let mut a = abc().start();
    let mut quick = Timing::of(20 * MS);
    quick.succession_slot = Timing::default().succession_slot;
    let b = a.peer("b");
    let mut body = append_entries(None, None);
    if let RequestBody::AppendEntries { timing, .. } = &mut body {
        *timing = Some(Arc::new(quick.clone()));
    }
    a.ask(&b, 1, body);
    assert_eq!(a.node.timing(), &quick);
    assert!(a.node.deadline().since(a.now) <= quick.election_timeout_max);
    a.pass(quick.election_timeout_max);
    a.tick();
    assert_ne!(a.node.role(), hustings::event::Role::Follower);
    assert_eq!(a.node.timing(), &Timing::default());
}

/// A member keeps the largest drift bound that a leader has sent it, and uses it when it leads.
#[test]
fn the_lease_allows_for_the_largest_known_drift_bound() {
    let mut a = abc().start();
    let mut careful = Timing::default();
    careful.drift_ppm = 50_000;
    assert!(verdict(&heartbeat(&mut a, &careful, true)).is_granted());
    a.pass(ET_MAX + PROMISE);
    a.lead();
    let lease = a.node.lease().expect("it leads").end;
    assert_eq!(a.node.timing(), &careful);
    assert!(lease.since(a.now) <= careful.lease_of(PROMISE));
}

#[test]
fn a_follower_with_a_larger_bound_on_drift_shortens_the_lease() {
    let mut careful = Timing::default();
    careful.drift_ppm = 200_000;
    let mut a = abc().with(|setup| setup.config.timing = careful.clone()).start();
    let leaders = Timing::default();
    let reported = acked(&heartbeat(&mut a, &leaders, true)).0;
    let (lease, permitted) = (leaders.lease_of(reported), careful.lease_of(leaders.promise));
    assert!(lease.abs_diff(permitted) <= Duration::from_nanos(1), "{lease:?}, not {permitted:?}");
    assert_eq!(a.node.promises().end(), a.now + leaders.promise, "it keeps the whole promise");
}
