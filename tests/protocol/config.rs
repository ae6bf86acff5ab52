//! Which configurations are valid, and the times that follow from them.

use std::time::Duration;

use hustings::config::{Config, ConfigError, Timing};
use hustings::record::MEMBERS_MAX;
use hustings::types::{ClusterId, NodeId};

/// The longest time that a configuration may have.
const HOUR: Duration = Duration::from_hours(1);

fn config() -> Config {
    let name = |n: &str| NodeId::new(n).expect("a name");
    Config::new(
        ClusterId::new("test").expect("a name"),
        name("a"),
        vec![name("a"), name("b"), name("c")],
    )
}

fn config_with(timing: Timing) -> Config {
    let mut config = config();
    config.timing = timing;
    config
}

#[test]
fn scaled_defaults_are_valid() {
    config().validate().expect("the defaults");
    for ms in [5, 50, 500, 600_000] {
        let timing = Timing::of(Duration::from_millis(ms));
        config_with(timing).validate().expect("scaled defaults");
    }
}

/// The lease must also cover the guard's two margins, or it lapses without any fault.
#[test]
fn a_lease_without_room_for_its_margins_is_refused() {
    let mut tight = Timing::default();
    tight.heartbeat = Duration::from_millis(138);
    tight.round_trip_max = Duration::from_millis(5);
    for timing in
        [Timing::of(Duration::from_millis(1)), Timing::of(Duration::from_millis(2)), tight]
    {
        let refused = config_with(timing.clone()).validate().expect_err("no room");
        let ConfigError::ShortLease { suggestion, .. } = &refused else { panic!("{refused}") };
        let promise = suggestion.0;
        let at_least_promise = |duration: Duration| duration.max(promise);
        let mut timing = timing;
        timing.promise = promise;
        timing.promise_max = at_least_promise(timing.promise_max);
        timing.election_timeout_min = at_least_promise(timing.election_timeout_min);
        timing.election_timeout_max = at_least_promise(timing.election_timeout_max) * 2;
        config_with(timing).validate().expect("what the error proposed");
    }
}

/// A configuration in which the lease would lapse without a fault is refused.
#[test]
fn a_short_lease_is_refused_with_a_valid_suggestion() {
    let mut config = config();
    config.timing.promise = Duration::from_millis(60);
    let error = config
        .validate()
        .expect_err("60 ms cannot outlast a heartbeat of 50 ms and a round trip of 20");
    let ConfigError::ShortLease { suggestion, .. } = &error else { panic!("{error}") };
    assert!(error.to_string().contains("heartbeat 50ms + round_trip_max 20ms + 5ms"), "{error}");
    config.timing.promise = suggestion.0;
    config.validate().expect("what the error proposed");
}

#[test]
fn each_invalid_value_gives_its_error_code() {
    let refused = |change: fn(&mut Config)| {
        let mut config = config();
        change(&mut config);
        config.validate().expect_err("a bad configuration").code()
    };
    assert_eq!(
        refused(|c| c.timing.election_timeout_max = c.timing.election_timeout_min),
        "timing_clash"
    );
    assert_eq!(refused(|c| c.timing.promise *= 2), "timing_clash");
    assert_eq!(refused(|c| c.timing.promise_max /= 2), "timing_clash");
    assert_eq!(refused(|c| c.timing.heartbeat = Duration::ZERO), "timing_range");
    assert_eq!(refused(|c| c.timing.promise_max = 2 * HOUR), "time_too_long");
    assert_eq!(refused(|c| c.timing.succession_slot = 2 * HOUR), "time_too_long");
    assert_eq!(refused(|c| c.timing.drift_ppm = 300_000), "drift_range");
    assert_eq!(refused(|c| c.members.push(c.node.clone())), "member_twice");
    assert_eq!(refused(|c| c.members.retain(|m| m.as_str() != "a")), "not_a_member");
}

#[test]
fn values_at_a_bound_are_valid_and_beyond_it_invalid() {
    let valid = |change: fn(&mut Timing)| {
        let mut config = config();
        change(&mut config.timing);
        config.validate().is_ok()
    };
    const STEP: Duration = Duration::from_nanos(1);
    assert!(valid(|t| t.heartbeat = Duration::from_millis(1)));
    assert!(!valid(|t| t.heartbeat = Duration::from_millis(1) - STEP));
    assert!(
        valid(|t| t.election_timeout_max = HOUR)
            && !valid(|t| t.election_timeout_max = HOUR + STEP)
    );
    assert!(valid(|t| t.promise_max = HOUR) && !valid(|t| t.promise_max = HOUR + STEP));
    assert!(valid(|t| t.succession_slot = HOUR) && !valid(|t| t.succession_slot = HOUR + STEP));
    assert!(valid(|t| t.promise_max = t.promise) && !valid(|t| t.promise_max = t.promise - STEP));
    let drifting = |drift_ppm| {
        let mut timing = Timing::default();
        timing.drift_ppm = drift_ppm;
        timing.round_trip_max = Duration::ZERO;
        config_with(timing).validate().is_ok()
    };
    assert!(drifting(200_000) && !drifting(200_001));
    let with = |promise| {
        let mut config = config();
        config.timing.drift_ppm = 0;
        config.timing.promise = promise;
        config
    };
    // 80 ms less two margins of 2.5 ms leave 75 ms: heartbeat, round trip and lateness.
    let spent = Duration::from_millis(80);
    assert!(with(spent).validate().is_err() && with(spent + STEP * 2).validate().is_ok());
}

#[test]
fn more_than_the_maximum_of_members_is_refused() {
    let of = |members: usize| {
        let names = (0..members).map(|at| NodeId::new(format!("n{at}")).expect("a name")).collect();
        let mut config = config();
        config.node = NodeId::new("n0").expect("a name");
        config.members = names;
        config.validate()
    };
    of(MEMBERS_MAX).expect("permitted");
    assert_eq!(of(MEMBERS_MAX + 1).expect_err("one too many").code(), "too_many_members");
}

#[test]
fn each_shared_timing_value_changes_the_fingerprint() {
    let changes: [fn(&mut Timing); 7] = [
        |_| {},
        |t| t.heartbeat *= 2,
        |t| t.election_timeout_min *= 2,
        |t| t.election_timeout_max *= 2,
        |t| t.promise *= 2,
        |t| t.promise_max *= 2,
        |t| t.drift_ppm *= 2,
    ];
    let fingerprint = |change: &fn(&mut Timing)| {
        let mut timing = Timing::default();
        change(&mut timing);
        timing.fingerprint()
    };
    let all: std::collections::BTreeSet<u32> = changes.iter().map(fingerprint).collect();
    assert_eq!(all.len(), changes.len());
}

#[test]
fn drift_shortens_the_lease_and_outlasting_inverts_that() {
    let mut timing = Timing::default();
    timing.drift_ppm = 200_000;
    let promise = Duration::from_millis(120);
    assert_eq!(timing.lease_of(promise), Duration::from_millis(80));
    assert_eq!(timing.outlasting(timing.lease_of(promise)), promise);
}

#[test]
fn the_guide_has_the_derived_times() {
    // Read at run time, because the mutants compile a copy of `src` without `docs`.
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/timing.md");
    let guide = std::fs::read_to_string(page).expect("the page");
    for (millis, decimals) in [(200, 2), (600, 2), (2_000, 1), (10_000, 1)] {
        let pause = Duration::from_millis(millis);
        let timing = Timing::tolerating(pause).expect("in range");
        let (heartbeat, promise) = (timing.heartbeat.as_millis(), timing.promise.as_secs_f64());
        let row = format!("| `{pause:?}` | {heartbeat} ms | {promise:.decimals$} s |");
        assert!(guide.contains(&row), "{row}");
    }
}

/// The sums and products in the validation must not overflow.
#[test]
fn maximal_values_are_refused_without_overflow() {
    let changes: [fn(&mut Timing); 7] = [
        |t| *t = Timing::of(Duration::MAX),
        |t| t.heartbeat = Duration::MAX,
        |t| t.election_timeout_min = Duration::MAX,
        |t| t.promise_max = Duration::MAX,
        |t| t.round_trip_max = Duration::MAX,
        |t| t.succession_slot = Duration::MAX,
        |t| t.drift_ppm = u32::MAX,
    ];
    for change in changes {
        let mut config = config();
        change(&mut config.timing);
        let timing = &config.timing;
        assert!(timing.lease_of(timing.promise) <= timing.outlasting(timing.promise));
        config.validate().expect_err("too long");
    }
}
