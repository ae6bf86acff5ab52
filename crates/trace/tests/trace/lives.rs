//! Tests that the reader assigns each record to the right process start, cluster and time,
//! regardless of the order of the input and of its JSON formatting.
//!
//! Clusters of the same name differ in the hash of their bootstrap, which reports call the
//! *founding*. A member that has not bootstrapped, or whose disk was wiped, has the hash 0.

use std::collections::{BTreeMap, BTreeSet};

use hustings_trace::{Fact, Flaw, Reader, Record};
use serde_json::{Value, json};

use crate::support::samples::{JOURNALS, plain};

/// The bootstrap hash of the sample journals.
const HASH: &str = "13634160262433650889";
const RECENT: &str = include_str!("../../../../tests/storage/formats/journal-v2-reports/a.journal");

fn read(files: &[&str]) -> (Vec<Record>, Vec<Flaw>) {
    let (mut reader, mut records, mut flaws) = (Reader::new(), Vec::new(), Vec::new());
    for file in files {
        reader.read("text", file.as_bytes(), &mut |read| match read {
            Ok(record) => records.push(record),
            Err(flaw) => flaws.push(flaw),
        });
    }
    (records, flaws)
}

/// The seconds at which the records of each group happened.
fn groups(files: &[&str]) -> BTreeMap<String, BTreeSet<u64>> {
    let (records, flaws) = read(files);
    assert_eq!(flaws, []);
    let mut groups: BTreeMap<String, BTreeSet<u64>> = BTreeMap::new();
    for record in records {
        let second = record.wall.expect("a time") / 1_000_000_000;
        groups.entry(record.who.group.to_string()).or_default().insert(second);
    }
    groups
}

fn expected<const N: usize>(groups: [(&str, &[u64]); N]) -> BTreeMap<String, BTreeSet<u64>> {
    groups.map(|(name, times)| (name.to_owned(), times.iter().copied().collect())).into()
}

/// An export with one span of `a#1` at that second. Older releases name no start.
fn span(second: u64, hash: u64, start: Option<u64>, resource: &[(&str, &str)]) -> String {
    let text = |(key, value): (&str, &str)| json!({"key": key, "value": {"stringValue": value}});
    let (hash, start) = (format!("{hash:016x}"), start.map(|start| format!("{start:016x}")));
    let who = [
        ("raft.cluster.id", "demo"),
        ("raft.cluster.hash", &hash),
        ("raft.group.id", "main"),
        ("raft.node.id", "a"),
        ("raft.node.incarnation", "1"),
    ];
    let start = start.as_deref().map(|start| ("raft.node.start", start));
    let attributes: Vec<Value> = who.into_iter().chain(start).map(text).collect();
    let at = format!("{second}000000000");
    let span = json!({
        "traceId": format!("{second:032x}"), "spanId": format!("{second:016x}"),
        "name": "raft.transition", "startTimeUnixNano": at, "endTimeUnixNano": at,
        "attributes": attributes, "events": [{"name": "raft.work.started", "timeUnixNano": at}],
    });
    let resource = json!({"attributes": resource.iter().copied().map(text).collect::<Vec<_>>()});
    format!(
        "{}\n",
        json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": [span]}]}]})
    )
}

/// Every order of the four lines.
fn orders(lines: &[String; 4]) -> impl Iterator<Item = [&str; 4]> {
    let picks = (0..256).map(|number: usize| [0, 2, 4, 6].map(|shift| number >> shift & 3));
    let picks = picks.filter(|pick| (0..4).all(|at| pick.contains(&at)));
    picks.map(|pick| pick.map(|at| lines[at].as_str()))
}

#[test]
fn spans_from_before_the_bootstrap_reach_their_cluster_in_any_order() {
    let environments = ["prod", "staging"].map(|name| [("deployment.environment.name", name)]);
    let instances = ["pod-1", "pod-2"].map(|name| [("service.instance.id", name)]);
    let apart = BTreeSet::from([BTreeSet::from([1, 4]), BTreeSet::from([2, 3])]);
    for (starts, [one, other], is_one_file) in [
        ([Some(5), Some(6)], [&[][..], &[]], true),
        ([None, None], [&instances[0], &instances[1]], true),
        ([None, None], [&environments[0], &environments[1]], true),
        // As from a backend, which answers trace by trace.
        ([None, None], [&environments[0], &environments[1]], false),
    ] {
        let lines = [
            span(1, 0, starts[0], one),
            span(2, 0, starts[1], other),
            span(3, 0xb, starts[1], other),
            span(4, 0xa, starts[0], one),
        ];
        for order in orders(&lines) {
            let found = if is_one_file { groups(&[&order.concat()]) } else { groups(&order) };
            assert_eq!(found.into_values().collect::<BTreeSet<_>>(), apart, "{order:#?}");
        }
    }
    let [prod, staging] = &environments;
    let both = span(1, 0xa, None, prod) + &span(2, 0xb, None, staging);
    let named = expected([("main", &[1]), ("main (founding 000000000000000b, staging)", &[2])]);
    assert_eq!(groups(&[&both]), named);
}

#[test]
fn older_spans_of_one_resource_are_separated_by_time_or_skipped_with_a_flaw() {
    let lines = [(1, 0), (2, 0xa), (3, 0), (4, 0xb)].map(|(at, hash)| span(at, hash, None, &[]));
    let apart = BTreeSet::from([BTreeSet::from([1, 2]), BTreeSet::from([3, 4])]);
    for order in orders(&lines) {
        assert_eq!(groups(&[&order.concat()]).into_values().collect::<BTreeSet<_>>(), apart);
    }
    let at_once = [(1, 0), (2, 0), (3, 0xa), (4, 0xb), (5, 0xa)];
    let (records, flaws) = read(&[&at_once.map(|(at, hash)| span(at, hash, None, &[])).concat()]);
    assert_eq!((records.len(), flaws.len()), (3, 1), "{flaws:?}");
    assert!(flaws[0].reason.contains("two clusters of one name"), "{flaws:?}");
}

#[test]
fn a_wiped_member_belongs_to_the_only_cluster_that_fits() {
    let (member, wiped) = (span(1, 0xa, Some(5), &[]), span(2, 0, Some(6), &[]));
    assert_eq!(groups(&[&member, &wiped]), expected([("main", &[1, 2])]));
    assert_eq!(groups(&[&wiped, &member]), expected([("main", &[1, 2])]));
    let among_two = groups(&[&member, &span(3, 0xb, Some(7), &[]), &wiped]);
    assert_eq!(among_two["main (founding unknown)"], BTreeSet::from([2]));

    // In a journal, a wiped member's records belong to the cluster of its previous start, however
    // many of them there are.
    let first = plain("a.journal.gz");
    // A digit is put before each incarnation number, so that the copies are other starts: 1 becomes
    // 51 in the second cluster, and 91 for the wiped member.
    let second = first.replace(HASH, "7").replace("\"incarnation\":", "\"incarnation\":5");
    let waits =
        first.lines().take(2).map(|line| line.replace("\"incarnation\":", "\"incarnation\":9"));
    let waits = (waits.collect::<Vec<_>>().join("\n") + "\n").repeat(100);
    let (records, _) = read(&[&first, &(second + &waits)]);
    let wiped = records.iter().filter(|record| record.who.incarnation == 91);
    let groups: Vec<&str> = wiped.map(|record| &*record.who.group).collect();
    assert_eq!(groups, ["main (founding 0000000000000007)"; 100]);
}

#[test]
fn a_slice_of_an_older_journal_takes_any_run_line_or_has_one_flaw() {
    let whole = plain("a.journal.gz");
    let (run, tail) = whole.split_once('\n').expect("lines");
    let walls = |records: &[Record]| records.iter().map(|record| record.wall).collect::<Vec<_>>();
    let expected = walls(&read(&[&whole]).0);

    let (records, flaws) = read(&[tail, tail]);
    assert!(records.len() == 2 * expected.len() && walls(&records).iter().all(Option::is_none));
    assert_eq!(flaws.len(), 2, "one for each file: {flaws:?}");
    assert!(flaws[0].reason.contains("`run` line") && flaws[0].reason.contains("whole journal"));

    let (before, last) = tail.trim_end().rsplit_once('\n').expect("lines");
    for files in [&[run, tail][..], &[&format!("{before}\n{run}\n{last}")]] {
        let (records, flaws) = read(files);
        assert_eq!((walls(&records), flaws), (expected.clone(), Vec::new()));
    }
}

/// The journal with sorted keys, and each number spelled in another way.
fn respelled(journal: &str, spell: fn(u64) -> String) -> String {
    fn write(value: &Value, spell: fn(u64) -> String) -> String {
        match value {
            Value::Number(number) => spell(number.as_u64().expect("a whole number")),
            Value::Array(items) => {
                let items: Vec<String> = items.iter().map(|item| write(item, spell)).collect();
                format!("[{}]", items.join(","))
            }
            Value::Object(fields) => {
                let sorted: BTreeMap<_, _> = fields.iter().collect();
                let field = |(key, value)| format!("{key:?}:{}", write(value, spell));
                format!("{{{}}}", sorted.into_iter().map(field).collect::<Vec<_>>().join(","))
            }
            other => other.to_string(),
        }
    }
    let line = |line| write(&serde_json::from_str(line).expect("JSON"), spell) + "\n";
    journal.lines().map(line).collect()
}

#[test]
fn a_journal_reads_the_same_after_jq_and_with_numbers_as_text() {
    let spellings: [fn(u64) -> String; 3] = [
        |number| format!("{}", number as f64),
        |number| format!("{:e}", number as f64).replace('e', "e+"),
        |number| format!("\"{number}\""),
    ];
    for journal in JOURNALS.iter().map(|file| plain(file)).chain([RECENT.to_owned()]) {
        for spell in spellings {
            let other = respelled(&journal, spell);
            for files in [[&*journal, &*other], [&*other, &*journal]] {
                let (records, flaws) = read(&files);
                assert_eq!(flaws, []);
                let (first, second) = records.split_at(records.len() / 2);
                assert_eq!(first.len(), read(&[&journal]).0.len());
                for (one, other) in first.iter().zip(second) {
                    let apart = one.wall.expect("a time").abs_diff(other.wall.expect("a time"));
                    assert!(apart < 1000 && one.who.group == "main", "{one:?} {other:?}");
                    assert_eq!(*one, Record { wall: one.wall, ..other.clone() });
                }
            }
        }
    }
}

#[test]
fn each_line_of_a_recent_journal_is_readable_alone() {
    let (whole, _) = read(&[RECENT]);
    let alone = RECENT.lines().flat_map(|line| {
        let (records, flaws) = read(&[line]);
        assert_eq!(flaws, [], "{line}");
        records
    });
    let essence = |record: Record| (record.who, record.wall.expect("a time"), record.term);
    assert!(alone.map(essence).eq(whole.iter().cloned().map(essence)));
    let has = |is: fn(&Fact) -> bool| whole.iter().any(|record| is(&record.fact));
    assert!(has(|fact| matches!(fact, Fact::Alive(_))));
    assert!(has(|fact| matches!(fact, Fact::PeerLost { .. })));
    assert!(has(|fact| matches!(fact, Fact::PeerRegained { .. })));
    assert!(has(|fact| matches!(fact, Fact::Condition(_))));
}

#[test]
fn a_line_of_an_unknown_kind_is_a_flaw() {
    let sign = RECENT.lines().find(|line| line.contains("\"alive\":")).expect("a sign of life");
    for line in [r#"{"v":2,"future":{"at":1}}"#, r#"{"v":2}"#, &sign.replace("alive", "future")] {
        let (records, flaws) = read(&[line]);
        assert!(records.is_empty() && flaws.len() == 1, "{line}: {flaws:?}");
        assert!(flaws[0].reason.contains("newer hustings"), "{flaws:?}");
    }
}
