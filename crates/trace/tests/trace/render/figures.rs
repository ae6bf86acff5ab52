//! Tests that the figures on the HTML page match those of `hustings terms`, `why` and `stats`.
//!
//! The page's data has times in microseconds from its start, and nodes as indexes. A band is
//! `[from, to]`, a leadership is `[node, term, from, to]`, and an election's `outage` is `[from,
//! to, length, label]`. An *era* is one leadership.

use std::sync::Arc;
use std::time::Duration;

use hustings_trace::internal::explain::{
    Histories, History, IntervalKind, Moment, Wanted, eras, explain, spoken, stats,
};
use hustings_trace::internal::render::{Chart, Part, Timeline};
use hustings_trace::{Ballot, Fact, Reader, Record, Role, Source, Who};
use serde_json::{Value, json};

use super::data_of;
use crate::support::samples::{self, JOURNALS, SPANS};

/// Returns the chart and the history of the same records.
pub(super) fn both(records: Vec<Record>) -> (Chart, History) {
    let (mut timeline, mut histories) = (Timeline::new(Part::All), Histories::lean());
    for record in records {
        timeline.add(record.clone());
        histories.add(record);
    }
    (timeline.finish().expect("a chart"), histories.finish().remove(0))
}

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).expect("a short time")
}

/// The line of an election's review with that label.
fn line<'e>(election: &'e Value, label: &str) -> &'e str {
    let line = list(&election["review"]).iter().find(|line| line[0] == label);
    line.and_then(|line| line[1].as_str()).expect(label)
}

#[test]
fn every_figure_matches_the_other_commands() {
    let single = SPANS.iter().chain(JOURNALS).chain(&["agents.jsonl.gz"]).map(|file| vec![*file]);
    for files in single.chain([JOURNALS.to_vec(), [JOURNALS, SPANS].concat()]) {
        let (chart, history) = both(samples::read(&files).0);
        let (page, stats) = (data_of(&chart), stats(&history));
        let since = |at: Moment| micros(at.since(history.span().0));
        let won: Vec<&Value> = list(&page["elections"])
            .iter()
            .filter(|one| !one["outage"].is_null() && one["open"] == false)
            .collect();
        let (terms, mut before, mut failovers) = (eras(&history), None, Vec::new());
        assert_eq!(
            (won.len(), list(&page["leaders"]).len()),
            (terms.len(), terms.len()),
            "{files:?}"
        );
        let mut downtimes = std::collections::BTreeSet::new();
        for ((era, election), band) in terms.iter().zip(won).zip(list(&page["leaders"])) {
            let lane = list(&page["nodes"]).iter().position(|node| *node == *era.leader);
            assert_eq!(*band, json!([lane, era.term, since(era.since), since(era.led_until())]));
            assert_eq!(election["term"], era.term, "{files:?}");
            assert_eq!(election["at"], era.since.clock(), "{files:?}");
            let headline = election["headline"].as_str().expect("a headline");
            let names = [Some(&era.leader), before.replace(&era.leader)];
            assert!(
                names.iter().flatten().all(|name| headline.split(' ').any(|word| **name == word))
            );

            let why = explain(&history, Wanted::Term(era.term)).expect("an explanation");
            let lasted = why.lasted().expect("it is over");
            assert_eq!(election["outage"][2], micros(lasted), "{files:?}");
            let label = election["outage"][3].as_str().expect("a label");
            assert!(label.ends_with(&spoken(lasted)), "{label}");

            // The picture has only the first election of each time without work.
            let downtime = election["downtime"].as_u64();
            if downtime.is_none_or(|downtime| downtimes.insert(downtime)) {
                assert!(chart.svg().contains(label), "{label}");
            }
            let duration = line(election, "Duration");
            assert!(duration.contains(&format!("No leader for {label}")), "{label}: {duration}");
            let phases = why.phases.iter().map(|(name, took)| json!([name, micros(*took)]));
            assert_eq!(election["phases"], phases.collect::<Value>(), "{files:?}");
            let parts = why.phases.iter().filter(|(name, _)| *name != "former lease");
            assert!(why.phases.is_empty() || parts.map(|part| part.1).sum::<Duration>() == lasted);
            if !matches!(why.cause.cause.code(), "planned" | "cold_start" | "unknown") {
                assert!(line(election, "Cause").starts_with(&why.cause.headline()), "{files:?}");
            }
            failovers.extend(names[1].map(|_| lasted));
        }
        assert_eq!(stats.changes, failovers.len() as u64, "{files:?}");
        assert_eq!(stats.leaderless.percentile(100), failovers.into_iter().max(), "{files:?}");
        for (at, kind) in [IntervalKind::Leaderless, IntervalKind::Unobserved].iter().enumerate() {
            let intervals = history.intervals().iter().filter(|interval| interval.kind == *kind);
            let bands = intervals.map(|one| json!([since(one.from), since(one.until)]));
            assert_eq!(page["outages"][at], bands.collect::<Value>(), "{files:?}");
        }
    }
}

/// orchestrator-2 asked about term 3 already while orchestrator-1 was elected for term 2.
#[test]
fn an_early_pre_vote_does_not_move_an_election() {
    let (chart, _) = both(samples::read(&["agents.jsonl.gz"]).0);
    let page = data_of(&chart);
    let third = list(&page["elections"]).iter().find(|one| one["term"] == 3).expect("term 3");
    assert_eq!(third["headline"], "orchestrator-2 takes over from orchestrator-1");
    assert_eq!(third["at"], "22:50:50.527");
}

/// Records of one group, each with its node, millisecond and term.
fn records(told: Vec<(&str, u64, u64, Fact)>) -> Vec<Record> {
    let record = |(line, (node, ms, term, fact)): (u64, (&str, u64, u64, Fact))| {
        let (cluster, group, node) = ("demo".into(), "main".into(), node.into());
        Record {
            who: Arc::new(Who {
                cluster,
                group,
                founding: None,
                node,
                incarnation: 1,
                disk: None,
                start: None,
            }),
            wall: Some(1_797_765_238_000_000_000 + ms * 1_000_000),
            local: Some(ms * 1_000_000),
            sequence: Some(line),
            term: Some(term),
            state: None,
            fact,
            source: Source { file: "made".into(), line, span: None },
        }
    };
    (1..).zip(told).map(record).collect()
}

/// b wins term 2 with the vote of c. The request to a fails with `error`, and a grants it 5 s later.
fn election_without_a(error: &str) -> Vec<(&'static str, u64, u64, Fact)> {
    let (ballot, term, ok) = (Ballot::Vote, 2, || "ok".into());
    let (timeout, previous, contact_age, last, remaining, took, request) = Default::default();
    let asks = |voter: &str| Fact::VoteRequested { ballot, voter: voter.into(), term, request };
    let grants = Fact::VoteCast {
        ballot,
        candidate: "b".into(),
        candidate_incarnation: None,
        term,
        granted: true,
        reason: ok(),
        remaining,
        took,
        candidate_last: last,
        last,
        voted_for: None,
    };
    let counts = Fact::VoteCounted {
        ballot,
        voter: "c".into(),
        term: Some(term),
        granted: true,
        reason: ok(),
        counted: Some(true),
        remaining,
        peer_took: took,
        request,
    };
    let (trigger, granted, denied, unanswered) = ("timeout".into(), Some(2), Some(0), Some(1));
    let (time_to_election, time_to_leadership, leaderless) = Default::default();
    vec![
        ("b", 0, 1, Fact::ElectionStarted { attempt: 1, trigger, timeout, previous, contact_age }),
        ("b", 1, 2, Fact::RoundStarted { ballot, round: 1, term, quorum: 2, voters: 3, last }),
        ("b", 1, 2, asks("a")),
        ("b", 1, 2, asks("c")),
        ("b", 2, 2, Fact::CallFailed { to: "a".into(), ballot: Some(ballot), error: error.into() }),
        ("c", 3, 2, grants.clone()),
        ("b", 5, 2, counts),
        (
            "b",
            5,
            2,
            Fact::RoundEnded { ballot, round: 1, won: Some(true), granted, denied, unanswered },
        ),
        ("b", 5, 2, Fact::RoleChanged { from: Role::Candidate, to: Role::Leader }),
        ("b", 5, 2, Fact::Elected { barrier: Duration::ZERO }),
        ("b", 9, 2, Fact::Established { time_to_election, time_to_leadership, leaderless }),
        ("a", 5000, 2, grants),
    ]
}

#[test]
fn a_grant_after_the_election_is_late_and_not_counted() {
    let (chart, _) = both(records(election_without_a("timeout")));
    let election = &data_of(&chart)["elections"][0];
    assert_eq!(election["summary"], "timeout: b won with 2 of 3 votes");
    let answers: Vec<&Value> =
        list(&election["rounds"][0][3]).iter().map(|vote| &vote[2]).collect();
    assert_eq!(answers, ["granted late", "granted"]);
}

#[test]
fn a_failed_request_is_listed_once() {
    for (error, told) in [
        ("unreachable", "b requested votes for T2: c granted, a unreachable"),
        (
            "connection_refused",
            "b requested votes for T2: c granted, a unreachable (connection refused)",
        ),
    ] {
        let (_, history) = both(records(election_without_a(error)));
        let story = explain(&history, Wanted::Term(2)).expect("an explanation").story;
        assert!(story.iter().any(|(_, line)| line == told), "{story:?}");
    }
}

/// The samples until c has been killed, and a and b have noticed.
#[test]
fn an_outage_that_is_not_over_says_so_and_the_dead_leader_s_lane_ends() {
    let mut all = samples::read(JOURNALS).0;
    let is_second = |record: &&Record| record.term == Some(2);
    let end = all.iter().filter(is_second).filter_map(|record| record.wall).min();
    all.retain(|record| record.wall < end);
    let (chart, history) = both(all);
    let page = data_of(&chart);
    let last = list(&page["elections"]).last().expect("an outage");
    assert_eq!(last["headline"], "No new leader: the outage is ongoing");
    assert!(last["outage"][3].as_str().is_some_and(|label| label.ends_with(" so far")));
    assert!(line(last, "Cause").contains("CRASH of c") && !line(last, "Do").starts_with("nothing"));
    assert!(page["state"].as_str().is_some_and(|state| state.starts_with("LEADERLESS")));
    let end = micros(history.eras()[0].led_until().since(history.span().0));
    assert_eq!(list(&page["lanes"][2]["gone"]).last(), Some(&json!([end, page["length"]])));
}

/// Edits the samples so that all members stop without recording it, and restart a minute later.
#[test]
fn time_without_records_counts_as_neither_leadership_nor_detection() {
    let (mut all, minute) = (samples::read(JOURNALS).0, 60_000_000_000);
    let second =
        all.iter().filter(|record| record.term == Some(2)).filter_map(|one| one.wall).min();
    let restarted = all.iter().find_map(|record| match &record.fact {
        Fact::LeaderLost { .. } => record.wall,
        _ => None,
    });
    assert!(restarted < second);
    for record in all.iter_mut().filter(|record| record.wall >= restarted) {
        record.who = Arc::new(Who { incarnation: 2, start: Some(2), ..Who::clone(&record.who) });
        record.wall = record.wall.map(|wall| wall + minute);
    }
    all.retain(|record| !matches!(record.fact, Fact::LeaderLost { .. }));
    let (chart, _) = both(all);
    let page = data_of(&chart);
    let election = list(&page["elections"]).iter().find(|one| one["term"] == 2).expect("term 2");
    let phase = |name| list(&election["phases"]).iter().find(|phase| phase[0] == name);
    let took = |name| phase(name).and_then(|phase| phase[1].as_u64()).unwrap_or(0);
    assert!(took("unobserved") > 59_000_000 && took("detection") < 1_000_000, "{election}");
    assert!(election["outage"][3].as_str().is_some_and(|label| label.starts_with("up to 1 min")));
    assert!(chart.svg().contains("class=\"unobserved\""));
    assert!(page["leaders"][0][3].as_u64() < Some(2_000_000), "{}", page["leaders"]);
}

/// Returns the page of a minute of signs of life under leader a. Those of c end at `last_of_c`.
fn page_of_signs_of_life(leader_s_peers: &str, last_of_c: u64) -> Value {
    let (mut journal, mut all) = (String::new(), Vec::new());
    for (node, role, peers, seconds) in [
        ("a", "leader", leader_s_peers, 60),
        ("b", "follower", "c", 60),
        ("c", "follower", "b", last_of_c),
    ] {
        for at in (0..=seconds).step_by(5).map(|second: u64| second * 1_000_000_000) {
            let run = json!({
                "cluster": "demo", "group": "main", "node": node, "incarnation": 1,
                "wall_unix_ns": 1_797_765_238_000_000_000 + at, "at": at,
            });
            let line = json!({
                "v": 2, "run": run, "term": 3, "alive": role, "leader": "a", "peers": peers,
                "timeout_ms": 600, "stall_ms": 0,
            });
            journal += &format!("{line}\n");
        }
    }
    Reader::new().read("made", journal.as_bytes(), &mut |read| all.push(read.expect("a record")));
    data_of(&both(all).0)
}

#[test]
fn liveness_records_extend_the_lanes_and_are_not_listed() {
    let page = page_of_signs_of_life("b c", 20);
    assert_eq!(page["events"], json!([]));
    assert_eq!(page["leaders"], json!([[0, 3, 0, 60_000_000]]));
    assert_eq!(page["lanes"][0]["work"], json!([[0, 60_000_000]]));
    assert_eq!(page["lanes"][1]["follower"], json!([[0, 60_000_000]]));
    assert_eq!(page["lanes"][2]["follower"], json!([[0, 20_000_000]]));
    assert_eq!(page["lanes"][2]["gone"], json!([[20_000_000, 60_000_000]]));
}

#[test]
fn a_follower_in_contact_is_drawn_until_the_end_of_the_evidence() {
    let page = page_of_signs_of_life("b=140 c=140", 55);
    assert!(page["state"].as_str().is_some_and(|state| state.starts_with("HEALTHY")));
    assert_eq!(page["lanes"][2]["follower"], json!([[0, 60_000_000]]));
    assert_eq!(page["lanes"][2]["gone"], json!([]));
}

#[test]
fn a_follower_that_the_leader_has_lost_ends_with_its_records() {
    let page = page_of_signs_of_life("b=140 c=silent", 55);
    assert_eq!(page["lanes"][2]["gone"], json!([[55_000_000, 60_000_000]]));
}
