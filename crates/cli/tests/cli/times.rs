//! A time without a date gives the answer of the dated time that the user means.

use hustings_trace::internal::explain::Moment;

use super::files::run_on;
use crate::support::samples::plain;

/// Returns a sample, shifted so that its last event has just happened, and the time of that event.
fn journal_until_now(sample: &str) -> (String, Moment) {
    let journal = plain(sample);
    let (_, events, _) = run_on(&["merge", "--json"], &[("a", journal.as_bytes())]);
    let last: serde_json::Value =
        serde_json::from_str(events.lines().last().expect("an event")).expect("JSON");
    let now = Moment::parse("now", Moment(0)).expect("a time");
    let later = now.0 - last["at_unix_ns"].as_u64().expect("a time");

    let shift = |line: &str| {
        let Some((before, rest)) = line.split_once(r#""wall_unix_ns":"#) else {
            return format!("{line}\n");
        };
        let (wall, after) = rest.split_at(19);
        let wall = wall.parse::<u64>().expect("a number") + later;
        format!("{before}\"wall_unix_ns\":{wall}{after}\n")
    };
    (journal.lines().map(shift).collect(), now)
}

/// Runs each case with dates, and again without those of the flags in `bare`. A time is given in
/// minutes from now.
fn assert_dates_are_implied(bare: &[&str], cases: &[(&str, &[(&str, i64)])]) {
    let (journal, now) = journal_until_now("a.journal.gz");

    for (command, times) in cases {
        let answer = |bare: &[&str]| {
            let flags = times.iter().map(|(flag, minutes)| {
                let at = Moment(now.0.strict_add_signed(minutes * 60_000_000_000));
                format!("{flag}={}", if bare.contains(flag) { at.clock() } else { at.to_string() })
            });
            let flags: Vec<_> = flags.collect();
            let words: Vec<_> =
                [*command].into_iter().chain(flags.iter().map(String::as_str)).collect();
            run_on(&words, &[("a", journal.as_bytes())])
        };
        assert_eq!(answer(bare), answer(&[]), "{command} {times:?}");
    }
}

const ALL: [&str; 4] = ["--at", "--diff", "--since", "--until"];

/// The afternoon's questions about the night.
#[test]
fn a_time_that_is_still_to_come_means_the_day_before() {
    assert_dates_are_implied(
        &ALL,
        &[
            ("why", &[("--at", -750)]),
            ("state", &[("--at", -750)]),
            ("state", &[("--diff", -750)]),
            ("state", &[("--at", -750), ("--diff", -700)]),
            ("merge", &[("--since", -1200)]),
            ("merge", &[("--until", -750)]),
            ("merge", &[("--since", -800), ("--until", -750)]),
        ],
    );
}

#[test]
fn a_time_that_is_rounded_up_and_a_period_that_has_begun_are_not_moved() {
    assert_dates_are_implied(
        &ALL,
        &[
            ("state", &[("--at", 5)]),
            ("merge", &[("--since", -60), ("--until", 60)]),
            ("merge", &[("--since", -30), ("--until", 800)]),
        ],
    );
}

#[test]
fn a_period_may_be_longer_than_twelve_hours() {
    let long: &[_] = &[("--since", -900), ("--until", -30)];
    for bare in [&ALL[..], &["--since"], &["--until"]] {
        assert_dates_are_implied(bare, &[("merge", long)]);
    }
}

#[test]
fn the_second_time_takes_its_day_from_the_first() {
    assert_dates_are_implied(
        &["--diff", "--until"],
        &[
            ("state", &[("--at", -2000), ("--diff", -1990)]),
            ("merge", &[("--since", -2000), ("--until", -1990)]),
        ],
    );
}

#[test]
fn the_part_of_a_period_that_is_still_to_come_is_no_silence() {
    let (journal, _) = journal_until_now("default_timing.journal.gz");

    let (_, out, err) = run_on(&["why", "--until", "now+5h"], &[("a", journal.as_bytes())]);

    assert!(out.contains("HEALTHY: work is running on n2"), "{out}{err}");
    assert!(!out.contains("NO SIGN OF LIFE for 5 h"), "{out}");
}
