//! One recording of each further kind of fault of processes, networks, disks and settings. They ran
//! on real processes in network namespaces, at a heartbeat interval of 200 ms.

use std::collections::BTreeSet;

use hustings_trace::internal::explain::{Histories, Review, Wanted, review};
use hustings_trace::{Outcome, Overall};

use super::incidents::findings;
use crate::support::samples;

/// The allowed difference between an event's time and the work's record of it, in seconds.
const SLACK: f64 = 0.05;
/// The interval at which members record that they are alive, in seconds.
const SIGN_OF_LIFE: f64 = 5.0;

/// The name, the causes, the state and the time without a leader of each incident.
fn incidents() -> impl Iterator<Item = [&'static str; 4]> {
    let rows = include_str!("staged.txt").lines().filter(|line| !line.starts_with('#'));
    rows.map(|row| Vec::from_iter(row.split(" | ")).try_into().expect("four columns"))
}

fn file(name: &str) -> String {
    format!("staged/{name}.journal.gz")
}

fn why(name: &str) -> Review {
    let (records, flaws) = samples::read(&[&file(name)]);
    assert_eq!(flaws, [], "{name}");

    // One member has a wrong cluster name in `wrong_cluster_name`.
    let mut histories = Histories::lean();
    records.into_iter().for_each(|record| histories.add(record));
    let history = histories.finish().into_iter().find(|history| &*history.cluster == "chaos");
    review(&history.expect("the cluster"), Wanted::Newest).expect("a review")
}

#[test]
fn why_names_the_causes_the_state_and_the_duration() {
    for [name, causes, state, outage] in incidents() {
        let review = why(name);
        let json = review.to_json();
        assert_eq!(findings(&review).join(", "), causes, "{name}\n{review}");
        assert_eq!(json["state"]["status"], state, "{name}\n{review}");
        assert!(state == "healthy" || !review.is_nothing_to_do(), "{name}\n{review}");

        let Some((least, most)) = outage.split_once(" to ") else {
            assert!(json["leaderless_s"].is_null(), "{name}\n{review}");
            continue;
        };
        let [least, most] = [least, most].map(|it| it.parse::<f64>().expect("seconds"));
        let [stated_least, stated_most] =
            ["leaderless_min_s", "leaderless_s"].map(|key| json[key].as_f64().expect(name));
        let overlaps = stated_least <= most + SLACK && least - SLACK <= stated_most;
        assert!(overlaps && stated_most <= most + SIGN_OF_LIFE, "{name}\n{review}");
    }
}

#[test]
fn a_frozen_leaders_record_of_dropped_work_is_only_an_upper_bound() {
    let review = why("pause_leader").to_string();
    assert!(review.contains("Work dropped by 04:25:51.123: a lost its lease"), "{review}");
}

#[test]
fn check_finds_no_violation() {
    for [name, ..] in incidents() {
        let outcome = Outcome::of_files([samples::path(&file(name))]);
        assert_ne!(outcome.overall(false), Overall::Violated, "{name}\n{outcome}");
    }
}

#[test]
fn every_recording_is_listed() {
    let entries = std::fs::read_dir(samples::path("staged")).expect("the recordings");
    let recorded: BTreeSet<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
    let listed = incidents().map(|[name, ..]| samples::path(&file(name))).collect();
    assert_eq!(recorded, listed);
}
