//! Names, terms, durations, clocks and trace contexts.

use std::assert_matches;
use std::time::{Duration, SystemTime};

use hustings::clock::{Anchor, now};
use hustings::types::{Millis, NameError, NodeId, Term, Time, TraceContext};

#[test]
fn names_are_checked() {
    assert!(NodeId::new("planner-0").is_ok());
    assert_eq!(NodeId::new(""), Err(NameError::Empty));
    assert_matches!(NodeId::new("a b"), Err(NameError::Character { character: ' ', .. }));
    assert_matches!(NodeId::new("x".repeat(254)), Err(NameError::TooLong { len: 254, .. }));
}

#[test]
fn millis_drop_trailing_zeros() {
    let shown = |us| Millis(Duration::from_micros(us)).to_string();
    assert_eq!(shown(153_000), "153ms");
    assert_eq!(shown(240), "0.24ms");
    assert_eq!(shown(1_001), "1.001ms");
}

#[test]
fn traceparent_round_trips_and_invalid_headers_are_refused() {
    let text = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let context = TraceContext::from_traceparent(text).expect("a valid header");
    assert_eq!(context.to_traceparent().as_deref(), Some(text));
    assert_eq!(
        (String::from(context), TraceContext::from(text.to_owned())),
        (text.to_owned(), context)
    );
    assert_eq!(
        (String::from(TraceContext::NONE), TraceContext::from(String::new())),
        (String::new(), TraceContext::NONE)
    );
    for bad in [
        "",
        "00",
        "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        &text.to_uppercase(),
        &format!("{text}-x"),
        "00-00000000000000000000000000000000-b7ad6b7169203331-01",
    ] {
        assert_eq!(TraceContext::from_traceparent(bad), None, "{bad:?}");
    }
}

#[test]
fn the_last_term_has_no_next() {
    assert_eq!(Term(1).next(), Some(Term(2)));
    assert_eq!(Term(u64::MAX).next(), None);
}

#[test]
fn the_clock_goes_forward() {
    let earlier = now();
    assert!(now() >= earlier && earlier > Time::ZERO);
}

#[test]
fn an_anchor_maps_both_ways() {
    let anchor =
        Anchor { wall: SystemTime::UNIX_EPOCH + Duration::from_secs(100), at: Time(5_000_000_000) };
    assert_eq!(anchor.wall(Time(6_000_000_000)), SystemTime::UNIX_EPOCH + Duration::from_secs(101));
    assert_eq!(anchor.wall(Time(4_000_000_000)), SystemTime::UNIX_EPOCH + Duration::from_secs(99));
}
