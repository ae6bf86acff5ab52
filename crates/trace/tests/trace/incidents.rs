//! Incidents that the chaos suite staged on real processes. The right answers are what it injected.

use std::collections::BTreeSet;
use std::time::Duration;

use hustings_trace::internal::explain::{
    Histories, History, IntervalKind, Objective, ObjectiveVerdict, Review, Status, Wanted, review,
    states, stats,
};
use hustings_trace::{Fact, Record};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use crate::support::samples;

/// The sample, what `why` must name, the state at the end, and the seconds without a leader.
const INCIDENTS: [(&str, &[&str], Status, Option<f64>); 16] = [
    ("healthy.journal", &["cold_start"], Status::Healthy, None),
    ("kill_follower.journal", &["crash b"], Status::Degraded, None),
    ("kill_follower.spans", &["crash b"], Status::Degraded, None),
    ("kill_followers_restart.journal", &["no_quorum a c", "crash a c"], Status::Healthy, Some(8.6)),
    ("power_loss.journal", &["crash a b c"], Status::Healthy, Some(15.8)),
    ("power_loss.spans", &["crash a b c"], Status::Healthy, Some(15.8)),
    ("wiped_majority.journal", &["lost_disk a b"], Status::Leaderless, None),
    ("wrong_peer_port.journal", &["unknown b c", "crash a"], Status::Leaderless, None),
    ("cut_leader.journal", &["cut a"], Status::Healthy, Some(0.1)),
    ("cut_leader.spans", &["cut a"], Status::Healthy, Some(0.1)),
    ("leader_cannot_send.journal", &["one_way_cut a b and c"], Status::Healthy, Some(0.15)),
    ("leaders_disk_hangs.journal", &["slow_disk a"], Status::Healthy, Some(0.3)),
    // No operation waited for the failed write. The replication spans are removed to save space.
    ("followers_second_copy_fails.spans", &["failed_disk b"], Status::Degraded, None),
    ("pause_all.journal", &["paused a b c"], Status::Healthy, Some(5.4)),
    ("followers_still_frozen.journal", &["unknown b c"], Status::Unknown, None),
    (
        "stop_follower_kill_leader.journal",
        &["no_quorum a b", "crash a", "planned b"],
        Status::Leaderless,
        None,
    ),
];

pub(super) fn records(sample: &str) -> Vec<Record> {
    let (records, flaws) = samples::read(&[&format!("incidents/{sample}.gz")]);
    assert_eq!(flaws, [], "{sample}");
    records
}

pub(super) fn history(records: impl IntoIterator<Item = Record>) -> Option<History> {
    let mut histories = Histories::lean();
    records.into_iter().for_each(|record| histories.add(record));
    histories.finish().pop()
}

pub(super) fn whole(sample: &str) -> (History, Review) {
    let history = history(records(sample)).expect("a group");
    let review = review(&history, Wanted::Newest).expect("a review");
    (history, review)
}

/// Each finding as its cause and its members.
pub(super) fn findings(review: &Review) -> Vec<String> {
    let json = review.to_json();
    let all =
        [&json["cause"], &json["trigger"]].into_iter().chain(json["also"].as_array().unwrap());
    let words = |finding: &Value| {
        let words = [&finding["cause"]].into_iter().chain(finding["about"].as_array().unwrap());
        words.map(|word| word.as_str().unwrap()).collect::<Vec<_>>().join(" ")
    };
    all.filter(|finding| !finding.is_null()).map(words).collect()
}

#[test]
fn each_incident_has_its_cause_its_state_and_its_duration() {
    for (sample, causes, status, seconds) in INCIDENTS {
        let (_, review) = whole(sample);
        assert_eq!(findings(&review), causes, "{sample}\n{review}");
        assert_eq!(review.state.status, status, "{sample}\n{review}");
        assert_eq!(review.is_nothing_to_do(), sample == "healthy.journal", "{sample}\n{review}");
        let Some(seconds) = seconds else { continue };
        let outage = review.outage.expect("an outage");
        let (least, most) = (outage.at_least.as_secs_f64(), outage.at_most.as_secs_f64());
        assert!(
            least <= seconds + 0.2 && seconds - 0.2 <= most && most <= seconds + 5.0,
            "{sample}\n{review}"
        );
    }
}

/// All members freeze for 12 s. When b resumes, it finds that its disk has failed.
#[test]
fn a_pause_that_ended_the_leadership_is_the_cause_and_a_later_disk_failure_is_not() {
    let (_, review) = whole("pause_all_then_disk_fails.journal");

    assert_eq!(review.to_json()["cause"]["cause"], "paused", "{review}");
    assert!(findings(&review).contains(&"failed_disk b".to_owned()), "{review}");
}

/// On an overloaded host, b and c report `cluster_exists` until the first record reaches them.
#[test]
fn a_slow_first_start_is_no_misconfiguration() {
    let found = findings(&whole("slow_first_start.journal").1);

    assert_eq!(found, ["paused a"]);
}

/// b restarts with an empty disk and a peer list that lacks a, and reports `cluster_exists` until
/// it is shut down.
#[test]
fn a_wiped_member_with_a_wrong_peer_list_is_misconfigured() {
    let found = findings(&whole("wiped_with_wrong_peers.journal").1);

    assert!(found.contains(&"misconfigured b".to_owned()), "{found:?}");
}

/// c runs with `--volatile`: after a restart in one recording, and from the start in the other.
#[test]
fn a_volatile_member_among_stored_ones_is_misconfigured() {
    for sample in ["restarted_volatile.journal", "one_volatile.journal"] {
        let (_, review) = whole(sample);

        assert_eq!(findings(&review)[0], "misconfigured c", "{review}");
        assert!(review.brief().contains("c has volatile storage"), "{review}");
        assert!(review.advice().contains("in place of `--volatile`"), "{review}");
    }
}

#[test]
fn why_opens_with_cluster_date_zone_and_state() {
    let brief = whole("wiped_majority.journal").1.brief();
    let lines: Vec<&str> = brief.lines().collect();
    assert!(lines[0].starts_with("chaos/main at the end of the evidence, 2026-12-26 "), "{brief}");
    assert!(lines[0].ends_with(" UTC") && lines[1].starts_with("LEADERLESS (page): "), "{brief}");
    assert!(brief.contains("hustings disk recover"), "{brief}");
}

/// Members that die together leave nobody to record it.
#[test]
fn overdue_liveness_records_are_not_reported_as_healthy() {
    let (history, mut review) = whole("healthy.journal");
    review.observed_until(history.span().1.after(Duration::from_secs(4)));
    assert_eq!(review.advice(), "nothing.");
    review.observed_until(history.span().1.after(Duration::from_secs(30)));
    assert!(
        !review.is_nothing_to_do() && review.advice().contains("every member is down"),
        "{review}"
    );
    assert_eq!(findings(&review), ["unknown"]);
    assert!(review.brief().contains("NO SIGN OF LIFE for 30.00 s since"), "{review}");
}

#[test]
fn a_member_that_is_down_has_no_role() {
    let (history, _) = whole("kill_follower.journal");
    let gone: Vec<bool> =
        states(&history, history.span().1).iter().map(|state| state.is_gone).collect();
    assert_eq!(gone, [false, true, false]);
    let (history, review) = whole("power_loss.journal");
    let middle = review.explanation.expect("an incident").from.after(Duration::from_secs(8));
    assert!(states(&history, middle).iter().all(|state| state.role.is_none() && !state.is_working));
}

#[test]
fn objectives_pass_only_on_evidence() {
    use ObjectiveVerdict::{Fail, NoData, Pass, Undecided};
    let text = "\u{feff}[all]\nleaderless = '2.5s'\navailability = 'work'\nshare = '80%'\n[slow]\nleaderless = '1h'";
    let objectives = Objective::parse(text).expect("objectives");
    assert_eq!(objectives[1].name, "all.availability");
    for (sample, verdicts) in [
        ("healthy.journal", [NoData, Pass, NoData]),
        ("cut_leader.journal", [Pass, Pass, Pass]),
        ("power_loss.journal", [Fail, Fail, Pass]),
        ("power_loss.spans", [Fail, Fail, Pass]),
        ("wrong_peer_port.journal", [Fail, Fail, Undecided]),
    ] {
        let stats = stats(&whole(sample).0);
        let judged: Vec<_> = objectives.iter().map(|objective| objective.judge(&stats)).collect();
        assert_eq!(
            judged.iter().map(|one| one.verdict()).collect::<Vec<_>>(),
            verdicts,
            "{sample}: {judged:#?}"
        );
    }
}

/// One way to lose evidence: a member's records, or the beginning or the end of one or all.
fn reduced(records: &[Record], random: &mut StdRng) -> Vec<Record> {
    let times = || records.iter().filter_map(|record| record.wall);
    let moment = Some(random.random_range(times().min().unwrap()..times().max().unwrap()));
    let (member, way) = (["a", "b", "c"][random.random_range(0..3)], random.random_range(0..5));
    let is_kept = |record: &&Record| match way {
        0 => record.who.node != member,
        1 => record.who.node != member || record.wall >= moment,
        2 => record.wall >= moment,
        // Within its last interval, a journal that is cut looks like that of a crash.
        3 => record.who.node != member || record.wall.map(|wall| wall + 12_000_000_000) <= moment,
        _ => !record.source.line.is_multiple_of(7) || record.sequence.is_some(),
    };
    records.iter().filter(is_kept).cloned().collect()
}

fn time(history: &History, kind: IntervalKind) -> Duration {
    history.intervals().iter().filter(|interval| interval.kind == kind).map(|i| i.lasted()).sum()
}

fn parts(findings: &[String]) -> BTreeSet<(&str, &str)> {
    let parts = findings.iter().flat_map(|finding| {
        let (cause, members) = finding.split_once(' ').unwrap_or((finding, ""));
        let members = members.split(' ').filter(|word| *word != "and");
        // With one side unseen, a cut shows neither its direction nor which end is isolated.
        members
            .map(move |member| if cause.ends_with("cut") { ("cut", "") } else { (cause, member) })
    });
    parts.filter(|(cause, _)| !["unknown", "cold_start"].contains(cause)).collect()
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn less_evidence_only_widens_a_range_or_gives_unknown() {
    // Followers see the ends of a leadership up to an election timeout from its leader's record.
    let slack = Duration::from_millis(700);
    let mut fewer = 0;
    for (sample, ..) in INCIDENTS {
        let (all, (whole, full)) = (records(sample), whole(sample));
        let known = findings(&full);
        let began = whole.incidents().last().map(|incident| incident.from.0);
        for seed in 0..40 {
            let kept = reduced(&all, &mut StdRng::seed_from_u64(seed));
            // A wrong port and a crash both refuse: only the member's later records tell them apart.
            let outlives = |node: &str| kept.iter().any(|r| r.who.node == node && r.wall > began);
            if sample.starts_with("wrong_peer_port") && !(outlives("b") && outlives("c")) {
                continue;
            }
            let Some(part) = history(kept) else { continue };
            let less = review(&part, Wanted::Newest).expect("a review");
            let (named, context) = (findings(&less), format!("{sample}, seed {seed}\n{less}"));
            let mut allowed = parts(&known);
            // A member that came back without its disk had ended, too.
            allowed.extend(
                parts(&known)
                    .iter()
                    .filter(|(cause, _)| *cause == "lost_disk")
                    .flat_map(|(_, m)| [("crash", *m), ("no_quorum", *m)]),
            );
            allowed.extend(
                parts(&known)
                    .iter()
                    .filter(|(cause, _)| *cause == "crash")
                    .map(|(_, m)| ("no_quorum", *m)),
            );
            assert!(parts(&named).is_subset(&allowed), "{context}");
            let offset =
                part.offsets(part.span().1).largest().map(|(_, offset)| offset.ahead.abs());
            assert!(offset < Some(50_000_000), "all ran on one host: {context}");
            fewer += usize::from(parts(&named) != parts(&known));
            for kind in [IntervalKind::Led, IntervalKind::Leaderless] {
                assert!(time(&part, kind) <= time(&whole, kind) + slack, "{kind:?}: {context}");
            }
            let is_same = less.explanation.as_ref().zip(full.explanation.as_ref()).is_some_and(
                |(one, other)| {
                    one.until.is_some()
                        && one.from < other.until.unwrap_or_default()
                        && Some(other.from) < one.until
                },
            );
            let has_both_ends = less.outage.is_some_and(|outage| outage.has_beginning)
                && part.eras().len() == whole.eras().len();
            if let Some((less, full)) =
                less.outage.zip(full.outage).filter(|_| is_same && has_both_ends)
            {
                assert!(
                    less.at_least <= full.at_least + slack && less.at_most + slack >= full.at_most,
                    "{context}"
                );
            }
        }
    }
    assert!(fewer > 50, "only {fewer} reductions changed the answer");
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn all_commands_state_the_same_figures() {
    for (sample, ..) in INCIDENTS {
        let all = records(sample);
        for seed in 0..20 {
            let Some(history) = history(reduced(&all, &mut StdRng::seed_from_u64(seed))) else {
                continue;
            };
            let (stats, (from, until)) = (stats(&history), history.span());
            let context = format!("{sample}, seed {seed}: {:#?}", history.intervals());
            let [led, leaderless, unobserved] =
                [IntervalKind::Led, IntervalKind::Leaderless, IntervalKind::Unobserved]
                    .map(|kind| time(&history, kind));
            assert_eq!(led + leaderless + unobserved, until.since(from), "{context}");
            assert_eq!((stats.led, stats.unobserved()), (led, unobserved), "{context}");
            let terms: Vec<_> = history.eras().iter().filter(|era| era.is_established()).collect();
            let mut gaps = Vec::new();
            for pair in terms.windows(2) {
                let gap = pair[1].established.unwrap_or(pair[1].since).since(pair[0].led_until());
                let why = review(&history, Wanted::Term(pair[1].term)).expect("a review");
                assert_eq!(why.outage.map(|outage| outage.at_most), Some(gap), "{context}");
                gaps.push(gap);
            }
            assert_eq!(stats.leaderless.percentile(100), gaps.into_iter().max(), "{context}");
            for interval in
                history.intervals().iter().filter(|interval| interval.kind != IntervalKind::Led)
            {
                let states = states(&history, interval.from.after(interval.lasted() / 2));
                let is_long = interval.lasted() > Duration::from_secs(2) && interval.until < until;
                assert!(!is_long || states.iter().all(|state| !state.is_working), "{context}");
            }
        }
    }
}

mod long {
    use super::*;

    /// Three members record more signs of life in that time than a history keeps.
    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn eleven_idle_days_lose_no_time_and_no_election() {
        const SIGNS: u64 = 190_000;
        let all = records("healthy.journal");
        let last_sign = |node: &str| {
            all.iter()
                .rfind(|record| record.who.node == node && matches!(record.fact, Fact::Alive(_)))
        };
        let signs = ["a", "b", "c"].map(|node| last_sign(node).expect("a sign of life"));
        let later = (1..=SIGNS).flat_map(|count| {
            let shifted = move |sign: &Record| sign.wall.map(|wall| wall + count * 5_000_000_000);
            signs.map(|sign| Record { wall: shifted(sign), ..sign.clone() })
        });
        let history = history(all.iter().cloned().chain(later)).expect("a group");
        let stats = stats(&history);
        assert!(
            history.events.len() < 200_000 && history.left_out == 0,
            "{}",
            history.events.len()
        );
        assert!(stats.led.as_secs() > SIGNS * 5 && stats.unobserved().is_zero(), "{:?}", stats.led);
        assert_eq!(findings(&review(&history, Wanted::Newest).expect("a review")), ["cold_start"]);
    }
}

/// In this first start, b campaigns just after a, which wins.
#[test]
fn a_late_rival_does_not_hide_the_winning_vote() {
    let history = history(records("late_rival.journal")).expect("a group");
    let review = review(&history, Wanted::Term(1)).expect("a review");

    assert!(review.brief().contains("a requested votes; c granted"), "{}", review.brief());
    let explanation = review.explanation.expect("an election").brief();
    assert!(explanation.contains("a requested votes for T1: c granted"), "{explanation}");
}
