//! Tests the trace checker on a recorded correct run, and on copies that are edited to break a rule
//! or to lack evidence.
//!
//! In that run, c leads term 1, a term 2 and b term 3. The journals are those of a, b and c, in
//! that order. The tests name these rules:
//!
//! - S1: a term has at most one leader.
//! - S2: a node votes at most once in a term.
//! - S3: a vote is on disk before it counts.
//! - S7: a leader has the votes of a quorum.
//! - E1: at most one leader is exclusive at any moment.
//! - D1: each start from a disk has a unique incarnation number.
//!
//! `overall(true)` is the strict verdict, which needs evidence for every rule.

use hustings_trace::internal::{Ballots, Format};
use hustings_trace::{
    Checker, Evidence, Fact, Judgement, Outcome, Overall, Reader, Record, Report, Verdict, Who,
};
use serde_json::{Value, json};

use crate::support::samples::{JOURNALS, SPANS, path, plain, read};

/// The lines of the three journals.
type Journals = Vec<Vec<Value>>;

fn journals() -> Journals {
    let lines = |file: &&str| {
        plain(file).lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    };
    JOURNALS.iter().map(lines).collect()
}

fn text(lines: &[Value]) -> String {
    lines.iter().map(|line| format!("{line}\n")).collect()
}

fn texts(journals: &Journals) -> Vec<String> {
    journals.iter().map(|lines| text(lines)).collect()
}

fn judge(journals: &Journals) -> Report {
    judge_texts(&texts(journals))
}

fn judge_texts(texts: &[impl AsRef<str>]) -> Report {
    let (mut reader, mut checker) = (Reader::new(), Checker::new());
    for (name, text) in ["a", "b", "c"].iter().zip(texts) {
        let text = text.as_ref().as_bytes();
        reader.read(name, text, &mut |read| checker.add(&read.expect("a record")));
    }
    checker.finish().remove(0)
}

fn judgement<'r>(report: &'r Report, rule: &str) -> &'r Judgement {
    report.judgements.iter().find(|judgement| judgement.rule == rule).expect("a rule")
}

pub(super) fn violated(report: &Report) -> Vec<&'static str> {
    let violated = |judgement: &&Judgement| matches!(judgement.verdict, Verdict::Violated { .. });
    report.judgements.iter().filter(violated).map(|judgement| judgement.rule).collect()
}

/// The events of that kind and term, in a journal.
fn events<'j>(
    journal: &'j mut [Value],
    kind: &'static str,
    term: u64,
) -> impl Iterator<Item = &'j mut Value> {
    journal
        .iter_mut()
        .filter_map(|line| line.get_mut("event"))
        .filter(move |event| event["kind"]["event"] == kind && event["term"] == term)
}

#[test]
fn a_recorded_run_passes_the_check_in_every_format() {
    let journals = Outcome::of_files(JOURNALS.iter().map(|file| path(file)));
    assert_eq!(journals.overall(true), Overall::Holds, "{journals}");
    for format in SPANS {
        let outcome = Outcome::of_files([path(format)]);
        assert_eq!(outcome.overall(false), Overall::Holds, "{format}\n{outcome}");
        // Spans lack the evidence for some rules, so the strict check cannot prove them all.
        assert_eq!(outcome.overall(true), Overall::Unprovable, "{format}\n{outcome}");
    }
    let mixed = Outcome::of_files(JOURNALS.iter().chain(SPANS).map(|file| path(file)));
    assert_eq!(mixed.overall(true), Overall::Holds, "{mixed}");
    hustings_trace::assert_trace_holds!(path("otlp.jsonl.gz"));
}

/// Moves the wall clock of a node.
fn shift(value: &mut Value, seconds: i64) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| shift(item, seconds)),
        Value::Object(fields) => {
            for (name, value) in fields.iter_mut() {
                let time = value.as_str().and_then(|text| text.parse::<i64>().ok());
                match time.filter(|_| name.ends_with("UnixNano")) {
                    Some(time) => *value = json!((time + seconds * 1_000_000_000).to_string()),
                    None => shift(value, seconds),
                }
            }
        }
        _ => {}
    }
}

#[test]
fn clock_skew_changes_no_verdict() {
    for seconds in [-7, 7, 3600] {
        let mut text = String::new();
        for line in plain("otlp.jsonl.gz").lines() {
            let mut line: Value = serde_json::from_str(line).expect("JSON");
            for resource in line["resourceSpans"].as_array_mut().expect("spans") {
                let of = resource["resource"]["attributes"].to_string();
                if of.contains("\"demo/c\"") {
                    shift(resource, seconds);
                }
            }
            text += &format!("{line}\n");
        }
        let (mut reader, mut checker) = (Reader::new(), Checker::new());
        reader.read("spans", text.as_bytes(), &mut |read| checker.add(&read.expect("a record")));
        let report = checker.finish().remove(0);
        let all_hold = report
            .judgements
            .iter()
            .all(|judgement| matches!(judgement.verdict, Verdict::Holds | Verdict::Untold));
        assert!(all_hold, "{seconds} s\n{report}");
    }
}

#[test]
fn a_second_vote_is_found_and_both_are_shown() {
    let mut journals = journals();
    let last = journals[2].last().expect("a line")["event"]["sequence"].as_u64().expect("a number");
    let vote = events(&mut journals[2], "request_answered", 3)
        .find(|event| event["kind"]["kind"] == "request_vote");
    let mut vote = vote.expect("c voted in T3").clone();
    vote["sequence"] = json!(last + 1);
    vote["kind"]["to"] = json!("a");
    journals[2].push(json!({ "v": 2, "event": vote }));
    let report = judge(&journals);
    assert_eq!(violated(&report), ["S2"], "{report}");
    let told = report.to_string();
    assert!(told.contains("c voted for") && told.contains("equivocation"), "{told}");
    assert!(told.contains(&format!("c:{}", journals[2].len())), "{told}");
}

#[test]
fn a_second_leader_is_found() {
    let mut journals = journals();
    let elected = events(&mut journals[1], "elected", 3).next().expect("b led T3").clone();
    let newest = journals[0].last().expect("a line")["event"].clone();
    let event = json!({
        "at": newest["at"], "sequence": newest["sequence"].as_u64().expect("a number") + 1,
        "who": newest["who"], "term": 3, "role": "leader", "leader": "a", "voted_for": newest["voted_for"],
        "kind": elected["kind"],
    });
    journals[0].push(json!({ "v": 2, "event": event }));
    let report = judge(&journals);
    assert!(violated(&report).contains(&"S1"), "{report}");
    assert!(violated(&report).contains(&"S2"), "who leads has voted for itself: {report}");
}

#[test]
fn a_leader_without_a_quorum_is_found() {
    let mut journals = journals();
    for event in events(&mut journals[1], "reply_received", 3) {
        event["kind"]["verdict"] = json!({ "Refused": "already_voted" });
    }
    let report = judge(&journals);
    assert_eq!(violated(&report), ["S7"], "{report}");
    assert!(report.to_string().contains("led T3 with 1 of 2 votes"), "{report}");
}

#[test]
fn a_vote_that_left_before_its_write_ended_is_found() {
    let mut journals = journals();
    let write = events(&mut journals[2], "persist_started", 3)
        .find(|event| event["kind"]["causes"].to_string().contains("\"vote\""))
        .expect("c wrote its vote")["kind"]["write"]
        .clone();
    let vote = events(&mut journals[2], "request_answered", 3)
        .find(|event| event["kind"]["kind"] == "request_vote");
    let answered = vote.expect("c voted")["sequence"].clone();
    let ended =
        events(&mut journals[2], "persist_ended", 3).find(|event| event["kind"]["write"] == write);
    let ended = ended.expect("it ended")["sequence"].clone();
    for event in journals[2].iter_mut().filter_map(|line| line.get_mut("event")) {
        let sequence = &mut event["sequence"];
        if *sequence == answered {
            *sequence = ended.clone();
        } else if *sequence == ended {
            *sequence = answered.clone();
        }
    }
    let report = judge(&journals);
    assert_eq!(violated(&report), ["S3"], "{report}");
}

#[test]
fn a_lease_that_begins_too_early_is_found() {
    let mut journals = journals();
    for event in events(&mut journals[1], "reply_received", 3) {
        event["kind"]["remainder"] = json!({ "secs": 9, "nanos": 0 });
    }
    let report = judge(&journals);
    assert_eq!(violated(&report), ["E1"], "{report}");
}

/// Losing any one line neither makes a correct run a violation nor lets a violation pass.
#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn missing_lines_make_no_false_verdict() {
    let honest = journals();
    let mut guilty = honest.clone();
    for event in events(&mut guilty[1], "reply_received", 3) {
        event["kind"]["remainder"] = json!({ "secs": 9, "nanos": 0 });
    }
    let (honest_texts, guilty_texts) = (texts(&honest), texts(&guilty));
    let (mut lost, mut missed) = (0, 0);
    for node in 0..3 {
        // Drop one line at a time: each of b's events in term 3, and every ninth other line.
        let matters =
            |line: &usize| line % 9 == 1 || honest[node][*line]["event"]["term"] == 3 && node == 1;
        for line in (0..honest[node].len() - 1).filter(matters) {
            let without = |texts: &[String]| {
                let mut lines: Vec<&str> = texts[node].split_inclusive('\n').collect();
                lines.remove(line);
                let mut texts = texts.to_vec();
                texts[node] = lines.concat();
                judge_texts(&texts)
            };
            let report = without(&honest_texts);
            assert!(violated(&report).is_empty(), "without {node}:{line}\n{report}");
            let lacks =
                |judgement: &Judgement| matches!(judgement.verdict, Verdict::Unprovable { .. });
            lost += 1;
            missed += u64::from(report.judgements.iter().any(lacks));
            let report = without(&guilty_texts);
            let verdict = &judgement(&report, "E1").verdict;
            assert!(!matches!(verdict, Verdict::Holds), "without {node}:{line}\n{report}");
        }
    }
    // The loss of the last event before a crash is undetectable, so allow one per journal.
    assert!(lost > 60 && missed + 3 >= lost, "{missed} of {lost} lines were missed");
}

#[test]
fn a_missing_journal_makes_the_verdict_unprovable() {
    let outcome = Outcome::of_files([path("b.journal.gz")]);
    assert_eq!(outcome.overall(false), Overall::Unprovable, "{outcome}");
    assert!(outcome.to_string().contains("missing: events of"), "{outcome}");
    let nothing = Outcome::of_files([path("nowhere.journal")]);
    assert_eq!(nothing.overall(false), Overall::Unprovable, "{nothing}");
}

#[test]
fn the_votes_name_the_leader_of_a_term() {
    let (mut reader, mut checker) = (Reader::new(), Checker::new());
    for file in JOURNALS {
        reader.read_file(path(file), &mut |read| checker.add(&read.expect("a record")));
    }
    let ballots = Ballots::of(&checker, 3).remove(0);
    assert_eq!((ballots.elected.len(), ballots.voters), (1, Some(3)));
    let told = ballots.to_string();
    assert!(told.starts_with("demo/main T3: b leads by 3 of 3 votes\n  a voted for b"), "{told}");
    assert!(Ballots::of(&checker, 9).is_empty());
}

#[test]
fn a_strict_junit_report_fails_for_an_unreadable_file() {
    let mut outcome = Outcome::default();
    let mut keep = |read: Result<_, _>| outcome.flaws.extend(read.err());
    std::path::Path::new("no <such> file").read(&mut Reader::new(), &mut keep);
    let mut junit = Vec::new();
    Format::Junit.write(&outcome, true, &mut junit).expect("memory");
    let junit = String::from_utf8(junit).expect("text");
    assert!(
        junit.contains("<failure message=\"unreadable\">") && !junit.contains("<such>"),
        "{junit}"
    );
}

#[test]
fn machine_readable_formats_report_the_same_violation() {
    let mut journals = journals();
    for event in events(&mut journals[1], "reply_received", 3) {
        event["kind"]["verdict"] = json!({ "Refused": "already_voted" });
    }
    journals[2].clear();
    let outcome = Outcome { reports: vec![judge(&journals)], ..Outcome::default() };
    let written = |format: Format, strict| {
        let mut out = Vec::new();
        format.write(&outcome, strict, &mut out).expect("memory");
        String::from_utf8(out).expect("text")
    };
    let json: Value = serde_json::from_str(&written(Format::Json, false)).expect("JSON");
    assert_eq!(json["verdict"], "violated");
    let rules = json["groups"][0]["rules"].as_array().expect("rules");
    let s7 = rules.iter().find(|rule| rule["rule"] == "S7").expect("S7");
    assert_eq!(s7["verdict"], "violated");
    assert!(s7["proofs"][0]["sources"][0].as_str().is_some_and(|source| source.starts_with("b:")));
    let junit = written(Format::Junit, false);
    assert_eq!(junit.matches("<failure").count(), 1, "{junit}");
    assert!(junit.contains("<skipped message=\"unprovable\">"), "{junit}");
    assert_eq!(junit.matches("<testcase").count(), rules.len());
    assert!(written(Format::Junit, true).matches("<failure").count() > 1);
    let github = written(Format::Github, false);
    assert!(github.contains("::error file=b,line="), "{github}");
    assert!(github.contains("led T3 with 1 of 2 votes%2C its own included"), "{github}");
    assert!(written(Format::Text, false).ends_with("\nViolated.\n"));
}

/// Deleting all data and restarting creates a new cluster with the same name, which reuses the
/// first terms with different leaders.
#[test]
fn a_cluster_that_was_bootstrapped_again_is_checked_separately() {
    let swapped = |text: &str| {
        text.replace("\"a\"", "\"\0\"").replace("\"b\"", "\"a\"").replace("\"\0\"", "\"b\"")
    };
    let founded = |text: &str, hash: &str| {
        let (group, hash) = ("{\"key\":\"raft.group.id\"", hash.to_owned());
        text.replace(
            group,
            &format!(
                "{{\"key\":\"raft.cluster.hash\",\"value\":{{\"stringValue\":\"{hash}\"}}}},{group}"
            ),
        )
    };
    let judge = |files: &[(String, String)]| {
        let mut reader = Reader::new();
        Outcome::of(|each| {
            files.iter().for_each(|(name, text)| reader.read(name, text.as_bytes(), each));
        })
    };
    let spans = plain("otlp.jsonl.gz");
    let same = judge(&[("one".into(), spans.clone()), ("other".into(), swapped(&spans))]);
    assert_eq!(same.overall(false), Overall::Violated, "nothing tells them apart");
    let apart = judge(&[
        ("one".into(), founded(&spans, "1f")),
        ("other".into(), founded(&swapped(&spans), "2e")),
    ]);
    assert_eq!((apart.overall(false), apart.reports.len()), (Overall::Holds, 2), "{apart}");

    let hash = "13634160262433650889";
    let journals = JOURNALS.iter().flat_map(|file| {
        let first = plain(file);
        assert!(first.contains(hash), "the founding of the samples");
        let other = swapped(&first).replace(hash, "7");
        [((*file).to_owned(), first), (format!("other {file}"), other)]
    });
    let apart = judge(&journals.collect::<Vec<_>>());
    assert_eq!((apart.overall(true), apart.reports.len()), (Overall::Holds, 2), "{apart}");
    assert_eq!(&*apart.reports[1].group, "main (founding 0000000000000007)");
}

/// Makes a gap of `left_out` sequence numbers before line `at`, and inserts a `repeated` line there
/// for each of `counts`.
fn with_repeats(journal: &mut Vec<Value>, at: usize, left_out: u64, counts: &[u64]) {
    for event in journal[at..].iter_mut().filter_map(|line| line.get_mut("event")) {
        event["sequence"] = json!(event["sequence"].as_u64().expect("a number") + left_out);
    }
    let next = journal[at]["event"].clone();
    for (earlier, events) in (0..).zip(counts) {
        let until = next["at"].as_u64().expect("a time") - earlier;
        let repeated =
            json!({ "who": next["who"], "since": until, "until": until, "events": events });
        journal.insert(at, json!({ "v": 2, "repeated": repeated }));
    }
}

fn overall(report: Report) -> Overall {
    Outcome { reports: vec![report], ..Outcome::default() }.overall(true)
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn repeated_lines_fill_exactly_the_gap_that_they_count() {
    let whole = journals();
    let lines = &whole[1];
    let time = |at: usize| lines[at]["event"]["at"].as_u64().unwrap_or(u64::MAX);
    // Put gaps only between events whose timestamps leave room for `repeated` lines.
    let places: Vec<usize> = (2..lines.len()).filter(|at| time(*at) > time(at - 1) + 9).collect();
    assert!(places.len() > 20);
    let (a, c) = (text(&whole[0]), text(&whole[2]));
    let verdict = |b: &str| overall(judge_texts(&[a.as_str(), b, c.as_str()]));
    for pair in places.windows(2).step_by(3) {
        let with = |counts: &[u64], later: &[u64]| {
            let mut lines = lines.clone();
            with_repeats(&mut lines, pair[1], 7, later);
            with_repeats(&mut lines, pair[0], 180, counts);
            text(&lines)
        };
        for counts in [&[180][..], &[100, 80]] {
            let b = with(counts, &[7]);
            assert_eq!(verdict(&b), Overall::Holds, "{pair:?} {counts:?}");
            // The rotated file after the current one, as a glob lists them, and all of it twice.
            let mut rotated: Vec<&str> = b.split_inclusive('\n').collect();
            rotated.rotate_left(pair[0] + 1);
            let twice = rotated.concat().repeat(2);
            assert_eq!(verdict(&twice), Overall::Holds, "{pair:?} {counts:?} rotated");
        }
        for (counts, later) in [(&[179][..], &[7][..]), (&[181], &[7]), (&[], &[7]), (&[187], &[])]
        {
            assert_eq!(verdict(&with(counts, later)), Overall::Unprovable, "{pair:?} {counts:?}");
        }
    }
}

fn text_of(journals: &Journals) -> String {
    texts(journals).concat()
}

fn outcome(texts: &[&str]) -> Outcome {
    let mut reader = Reader::new();
    Outcome::of(|each| texts.iter().for_each(|text| reader.read("-", text.as_bytes(), each)))
}

/// The sample's spans with the disk and the start of each life, as its journal has them. `change` gets
/// both numbers.
fn spans_with_disks(change: impl Fn(u128, u64) -> (u128, u64)) -> String {
    let pair = |key: &str, value: Value| format!(r#"{{"key":"raft.node.{key}","value":{value}}},"#);
    let text = |text: &str| json!({ "stringValue": text });
    let mut spans = plain("otlp.jsonl.gz");
    for line in journals().iter().flatten().filter(|line| line["event"]["sequence"] == 1) {
        let who = &line["event"]["who"];
        let life = pair("id", json!({ "stringValue": who["node"] }))
            + &pair("incarnation", json!({ "intValue": who["incarnation"].to_string() }));
        let disk = u128::from_str_radix(who["disk"].as_str().expect("a disk"), 16).expect("hex");
        let (disk, start) = change(disk, who["start_id"].as_u64().expect("a start"));
        let named =
            pair("disk", text(&format!("{disk:x}"))) + &pair("start", text(&format!("{start:x}")));
        assert!(spans.contains(&life), "{life}");
        spans = spans.replace(&life, &format!("{life}{named}"));
    }
    spans
}

#[test]
fn spans_with_disk_ids_pass_alone_and_mixed_with_other_sources() {
    let (journals, old) = (text_of(&journals()), plain("otlp.jsonl.gz"));
    let new = spans_with_disks(|disk, start| (disk, start));
    // As if the journals had gone through `jq`.
    let rounded = spans_with_disks(|disk, start| (disk, start as f64 as u64));
    for texts in [
        &[&*new][..],
        &[&new, &old],
        &[&journals, &new],
        &[&new, &journals, &old, &new],
        &[&journals, &rounded],
    ] {
        let outcome = outcome(texts);
        assert_eq!(outcome.overall(false), Overall::Holds, "{outcome}");
        assert_eq!(judgement(&outcome.reports[0], "D1").proven, 4, "{outcome}");
    }
}

#[test]
fn a_repeated_incarnation_is_a_violation_only_on_the_same_disk() {
    let (journals, new) = (text_of(&journals()), spans_with_disks(|disk, start| (disk, start)));
    for first in [&journals, &new] {
        let copied = outcome(&[first, &spans_with_disks(|disk, start| (disk, !start))]);
        assert_eq!(violated(&copied.reports[0]), ["D1"], "{copied}");
        let replaced = outcome(&[first, &spans_with_disks(|disk, start| (!disk, !start))]);
        assert_eq!(replaced.overall(false), Overall::Holds, "{replaced}");
        assert_eq!(judgement(&replaced.reports[0], "D1").proven, 8, "{replaced}");
    }
}

#[test]
fn spans_do_not_hide_a_vote_that_a_restart_forgot() {
    let mut journals = journals();
    let events = journals.iter_mut().flatten().filter_map(|line| line.get_mut("event"));
    let mut starts = events.filter(|event| event["kind"]["event"] == "started");
    starts.find(|event| event["who"]["incarnation"] == 2).expect("a restart")["voted_for"] =
        Value::Null;
    let (journals, spans) = (text_of(&journals), spans_with_disks(|disk, start| (disk, start)));
    for texts in [&[&*journals][..], &[&spans, &journals], &[&journals, &spans]] {
        let outcome = outcome(texts);
        assert_eq!(violated(&outcome.reports[0]), ["S3"], "{outcome}");
    }
}

#[test]
fn health_reports_change_no_verdict() {
    let (records, _) = read(JOURNALS);
    let (mut plain, mut with_reports) = (Checker::new(), Checker::new());
    for record in &records {
        plain.add(record);
        with_reports.add(record);
        // Add a report from an incarnation that appears nowhere else in the journals.
        let who = Who { incarnation: 9, ..Who::clone(&record.who) }.into();
        let fact = Fact::PeerRegained { peer: "a".into() };
        with_reports.add(&Record { who, sequence: None, fact, ..record.clone() });
    }
    assert_eq!(with_reports.finish()[0].to_string(), plain.finish()[0].to_string());
}
