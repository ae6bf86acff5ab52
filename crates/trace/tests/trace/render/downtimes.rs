//! Tests how the HTML page and the SVG show downtimes, which are times without work. A *figure* is
//! the red label that gives the length of one. In the page's data it is `[from, to, text]`.

use hustings_trace::Fact;
use hustings_trace::internal::explain::{Wanted, explain, spoken};
use hustings_trace::internal::render::Chart;
use serde_json::Value;

use super::figures::{both, list};
use super::{chart, data_of};
use crate::support::browser;
use crate::support::samples::{self, JOURNALS};

const FAILURES: &[&str] = &["incidents/crash_loop_recovers.journal.gz"];

fn longest_figure(chart: &Chart) -> String {
    let figure = data_of(chart)["figures"][0][2].as_str().expect("a figure").to_owned();
    let svg = chart.svg();
    assert!(svg.lines().any(|line| line.contains("\"alarm\"") && line.contains(&figure)));
    figure
}

#[test]
fn a_run_of_failures_has_one_figure_which_is_the_gap_of_why() {
    let (chart, history) = both(samples::read(FAILURES).0);
    let gap = explain(&history, Wanted::Newest).expect("an incident").workless.expect("a gap");

    let figure = longest_figure(&chart);
    assert!(figure.starts_with("no work") && figure.contains(&spoken(gap)), "{figure}");
    assert!(chart.elections() > 5 && list(&data_of(&chart)["figures"]).len() <= 2);
}

#[test]
fn an_outage_without_an_election_has_a_row_with_its_cause() {
    let page = data_of(&chart(&["incidents/child_exits_0.spans.gz"]));
    let row = &list(&page["downtimes"]).last().expect("a downtime")["row"];
    assert_eq!(row["summary"], "no leader change");
    assert_eq!(row["review"][0][0], "Cause");
}

#[test]
fn the_totals_begin_after_a_first_start_but_not_after_any_other_opening_gap() {
    let page = data_of(&chart(JOURNALS));
    assert_eq!(page["counted_from"], page["work"][0][0][0]);

    for sample in ["incidents/rotated_in_crash_loop", "staged/wrong_ca_at_first_start"] {
        let page = data_of(&chart(&[&format!("{sample}.journal.gz")]));
        assert_eq!(page["counted_from"], 0, "{sample}");
    }
}

#[test]
fn only_a_first_start_without_a_fault_is_listed_as_one() {
    let first_starts = |files: &[&str]| {
        let page = data_of(&chart(files));
        Vec::from_iter(list(&page["downtimes"]).iter().map(|it| it["first_start"] == true))
    };

    assert_eq!(first_starts(JOURNALS), [true, false, false]);
    for sample in ["incidents/rotated_in_crash_loop", "staged/wrong_ca_at_first_start"] {
        assert!(!first_starts(&[&format!("{sample}.journal.gz")]).contains(&true), "{sample}");
    }
}

#[test]
#[ignore = "needs Chromium"]
fn the_list_shows_failovers_in_red_but_not_the_first_start() {
    let script = "return [...document.querySelectorAll('#elections a > span')]
        .map(figure => figure.className).join();";
    let classes = browser::ask("first-start", &chart(JOURNALS).html(), script);
    assert_eq!(classes, "quiet,alarmed,alarmed");
}

#[test]
fn a_lost_quorum_is_titled_with_its_cause() {
    for sample in ["kill_followers_restart", "jobs_without_quorum"] {
        let page = data_of(&chart(&[&format!("incidents/{sample}.journal.gz")]));
        let longest = list(&page["elections"]).iter().max_by_key(|row| row["outage"][2].as_u64());
        let headline = longest.and_then(|row| row["headline"].as_str()).expect("a headline");
        assert!(headline.starts_with("NO QUORUM without "), "{sample}: {headline}");
    }
}

#[test]
fn a_clean_restart_is_no_incident_but_a_crash_is() {
    let has_incident = |sample| {
        let page = data_of(&chart(&[sample]));
        let is_incident = |row: &Value| row["headline"].to_string().contains("Incident");
        list(&page["elections"]).iter().any(is_incident)
    };
    assert!(!has_incident("incidents/rolling_restart.journal.gz"));
    assert!(has_incident("incidents/kill_follower.journal.gz"));
}

#[test]
fn a_recording_without_work_shows_its_election_times() {
    let mut records = samples::read(JOURNALS).0;
    records.retain(|record| !matches!(record.fact, Fact::WorkStarted | Fact::WorkEnded { .. }));
    let (chart, _) = both(records);

    assert!(longest_figure(&chart).starts_with("no leader"));
    assert_eq!(list(&data_of(&chart)["figures"]).len(), 3);
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_opens_on_a_run_of_failures_and_unfolds_its_elections() {
    let script = "const all = selector => document.querySelectorAll(selector);
        const folded = all('.nested').length;
        all('#elections [aria-current]')[0].click();
        all('.nested a')[3].click();
        return [folded, all('#votes table').length, all('.nested .alarmed:not(:empty)').length].join();";
    // No nested election shows at first. The chosen one has its table of votes, and none has a
    // figure of its own.
    assert_eq!(browser::ask("failures", &chart(FAILURES).html(), script), "0,1,0");
}
