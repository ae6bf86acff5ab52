//! The timing that a leader derives from the round trips to its followers (E10).

use std::time::Duration;

use hustings::config::Timing;
use hustings::message::RequestKind;

use crate::support::bench::*;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn tolerant() -> Timing {
    Timing::tolerating(Duration::from_secs(2)).expect("in range")
}

fn leader(timing: Timing) -> Bench {
    let mut a = abc().with(|setup| setup.config.timing = timing).start();
    a.lead();
    a
}

/// Answers a round of heartbeats after each of these round trips, and returns the timing of the next.
fn timing_after(a: &mut Bench, round_trips: &[Duration]) -> Timing {
    for round_trip in round_trips {
        a.pass(ms(1));
        let heartbeats = a.round();
        a.pass(*round_trip);
        heartbeats.iter().for_each(|heartbeat| drop(a.ack(heartbeat)));
    }
    a.round();
    a.node.timing().clone()
}

#[test]
fn a_distance_lengthens_the_slots_and_not_the_lease_until_it_ends() {
    let mut a = leader(tolerant());

    let far = timing_after(&mut a, &[ms(160); 3]);
    let mut expected = tolerant();
    expected.round_trip_max = ms(180);
    expected.succession_slot = ms(135);
    assert_eq!(far, expected);

    assert_eq!(timing_after(&mut a, &[ms(150)]), far, "jitter changes nothing");
    assert_eq!(timing_after(&mut a, &[ms(1)]), tolerant());
}

/// A busy host or a lost heartbeat delays a reply as a distance does.
#[test]
fn two_late_replies_are_no_distance() {
    let mut a = leader(tolerant());
    assert_eq!(timing_after(&mut a, &[ms(1), ms(200), ms(200)]), tolerant());
}

#[test]
fn the_replies_that_a_pause_has_delayed_are_no_distance() {
    let mut a = leader(tolerant());
    let delayed = requests(&a.wait(ms(1900)), RequestKind::AppendEntries);
    assert!(delayed.len() > 12, "{}", delayed.len());

    delayed.iter().for_each(|heartbeat| drop(a.ack(heartbeat)));

    assert_eq!(timing_after(&mut a, &[]), tolerant());
}

#[test]
fn a_timing_without_a_tolerance_stays_as_it_is() {
    let mut a = leader(Timing::default());
    assert_eq!(timing_after(&mut a, &[ms(40); 4]), Timing::default());
}

#[test]
fn a_heartbeat_to_a_distant_follower_is_resent_only_if_its_reply_is_overdue() {
    let mut a = leader(tolerant());
    timing_after(&mut a, &[ms(160); 3]);
    let resent_within = |a: &mut Bench, time| requests(&a.wait(time), RequestKind::AppendEntries);

    a.pass(ms(1));
    let heartbeats = a.round();
    a.pass(ms(150));
    heartbeats.iter().for_each(|heartbeat| drop(a.ack(heartbeat)));
    a.pass(ms(100));
    a.round();

    assert_eq!(asked(&resent_within(&mut a, ms(170))), [""; 0]);
    assert_eq!(asked(&resent_within(&mut a, ms(30))), ["b", "c"]);
}
