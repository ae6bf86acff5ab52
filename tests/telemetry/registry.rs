//! The table of everything that is emitted, held against what is emitted, and against the sources.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use hustings::agent::conventions;
use hustings::message::Reason;
use hustings::telemetry::registry::{
    self, ANY_SPAN_ATTRIBUTES, ATTRIBUTES, EVENT_ATTRIBUTES, GROUP_ATTRIBUTES,
    LINKED_SPAN_ATTRIBUTES, LINKS, METRICS, SPAN_ATTRIBUTES, SPANS,
};
use opentelemetry_sdk::trace::SpanData;

use super::audit::Audit;
use super::stage::*;
use super::{
    application, budget, collective, dropped, elections, evidence, leaderships, live, outcomes,
    plays, sampling, traps,
};

/// Everything that the tests of the trace play.
const PLAYS: &[fn()] = &[
    elections::a_won_election_is_one_trace_across_the_nodes,
    elections::an_election_says_what_it_was_about,
    elections::requests_name_their_peer_and_voters_their_verdict,
    elections::who_did_not_answer_ends_with_the_round,
    elections::a_call_that_failed_is_an_error_with_a_type,
    elections::a_lost_election_is_no_error_and_the_next_links_to_it,
    elections::a_voter_tells_how_long_leaderless_it_was_and_a_candidate_what_it_waited_for,
    elections::an_ordered_election_links_to_the_order,
    elections::a_voter_that_is_down_is_asked_again_in_one_span_and_is_an_error_once,
    elections::the_time_without_a_leader_says_why_it_lasted,
    elections::a_slow_write_is_seen_at_its_full_length,
    leaderships::a_leadership_is_told_at_its_end,
    leaderships::a_resignation_is_a_transition_with_a_pair_for_each_peer,
    leaderships::a_leader_that_stops_says_so_in_its_own_trace,
    leaderships::a_record_that_is_sent_round_is_a_transition_until_it_is_committed,
    leaderships::what_led_to_a_campaign_is_linked_from_it,
    leaderships::an_election_that_changes_leader_at_a_restart_starts_afresh,
    live::a_cold_start_is_told_without_a_gap,
    live::a_killed_leader_is_remembered_by_the_next_election,
    live::a_transfer_leads_to_the_election_that_it_caused,
    traps::without_a_provider_nothing_nonsensical_is_handed_on,
    traps::a_follower_without_a_provider_does_not_pose_as_its_candidate,
    traps::a_hostile_context_is_only_a_parent,
    traps::a_node_that_stops_ends_what_it_was_asked,
    traps::a_candidate_that_asks_again_ends_what_it_asked_before,
    traps::a_failed_write_is_an_error_of_whoever_waited_for_it,
    traps::one_write_is_shown_to_each_who_waits_for_it,
    traps::a_span_holds_sixty_events_and_counts_the_rest,
    traps::memory_is_bounded_and_what_is_given_up_says_so,
    traps::a_provider_that_was_shut_down_is_as_none,
    sampling::a_voter_tells_its_part_where_the_candidate_tells_its_own,
    sampling::other_spans_are_left_to_the_other_sampler,
    sampling::heartbeats_are_kept_by_share,
    budget::the_same_failure_without_end_is_traced_now_and_then,
    budget::the_election_that_ends_an_outage_is_whole_however_many_failed_before,
    plays::what_is_rarely_seen,
    plays::requests_of_strangers,
    plays::a_leader_and_its_user,
    plays::heartbeats,
    // With electors, since only a driver knows the group, and only the bridge an application's spans.
    collective::what_the_application_says_stands_in_its_own_entry_and_event,
    evidence::a_leader_reports_a_follower_that_is_cut_off_returns_and_dies,
    dropped::work_that_is_dropped_at_the_drain_limit_is_reported,
    dropped::work_that_is_dropped_with_its_lease_is_reported,
    outcomes::a_stall_counts_from_the_last_progress_until_the_next,
    outcomes::outcomes_of_work_are_in_spans_and_journals,
    application::an_act_links_to_the_election_that_authorized_it,
];

fn play_all() -> Vec<SpanData> {
    let collected = Spanned::default();
    COLLECTED.set(Some(Arc::clone(&collected)));
    for play in PLAYS {
        play();
    }
    COLLECTED.take();
    collected.lock().unwrap().clone()
}

#[test]
fn what_is_emitted_is_in_the_table_and_what_is_in_the_table_is_emitted() {
    let audit = Audit::of(&play_all());
    audit.assert_known();
    let missing: Vec<_> = Audit::promised().difference(&audit.seen).cloned().collect();
    assert!(missing.is_empty(), "in the table, and emitted by no play: {missing:#?}");
}

/// A name once, and each that is used explained.
#[test]
fn the_table_is_whole() {
    let names: Vec<&str> = ATTRIBUTES.iter().map(|entry| entry.name).collect();
    let known: BTreeSet<&str> = names.iter().copied().collect();
    assert_eq!(names.len(), known.len(), "an attribute stands there twice");
    let spans: BTreeSet<_> = SPANS.iter().map(|span| (span.name, span.kind)).collect();
    assert_eq!(spans.len(), SPANS.len());
    let events: BTreeSet<_> = registry::events().map(|event| event.name).collect();
    assert_eq!(events.len(), registry::events().count());

    let links: BTreeSet<&str> = LINKS.iter().map(|link| link.name).collect();
    let mut used: BTreeSet<&str> = BTreeSet::from(["raft.link.type"]);
    for list in [
        SPAN_ATTRIBUTES,
        ANY_SPAN_ATTRIBUTES,
        LINKED_SPAN_ATTRIBUTES,
        EVENT_ATTRIBUTES,
        GROUP_ATTRIBUTES,
    ] {
        used.extend(list);
    }
    for span in SPANS {
        used.extend(span.attributes);
        assert!(span.links.iter().all(|link| links.contains(link)), "{}", span.name);
    }
    used.extend(registry::events().flat_map(|event| event.attributes));
    used.extend(LINKS.iter().flat_map(|link| link.attributes.iter().chain([&link.mirror])));
    used.extend(METRICS.iter().flat_map(|metric| metric.attributes));
    assert_eq!(used, known, "each attribute is used, and each that is used is explained");

    let reasons = ATTRIBUTES.iter().find(|entry| entry.name == "raft.vote.reason").unwrap().values;
    let codes: BTreeSet<&str> =
        Reason::ALL.iter().map(|reason| reason.code()).chain(["ok", "unanswered"]).collect();
    assert_eq!(reasons.iter().copied().collect::<BTreeSet<_>>(), codes);
    let types = ATTRIBUTES.iter().find(|entry| entry.name == "raft.link.type").unwrap().values;
    assert_eq!(types.iter().copied().collect::<BTreeSet<_>>(), links);
}

/// Also what no test happens to run.
#[test]
fn the_sources_name_what_is_in_the_table_and_nothing_else() {
    let mut named = BTreeSet::new();
    for sources in ["src/telemetry", "src/event/table.rs"] {
        read_names(&Path::new(env!("CARGO_MANIFEST_DIR")).join(sources), &mut named);
    }
    let mut known: BTreeSet<String> = SPANS.iter().map(|span| span.name.to_owned()).collect();
    known.extend(registry::events().map(|event| event.name.to_owned()));
    known.extend(registry::log_lines().map(|line| line.name.to_owned()));
    known.extend(METRICS.iter().map(|metric| metric.name.to_owned()));
    known.extend(
        ATTRIBUTES
            .iter()
            .map(|entry| entry.name.to_owned())
            .filter(|name| name.starts_with("raft.")),
    );
    let unknown: Vec<_> = named.difference(&known).collect();
    assert!(unknown.is_empty(), "in the sources, and not in the table: {unknown:#?}");
    let unused: Vec<_> = known.difference(&named).collect();
    assert!(unused.is_empty(), "in the table, and not in the sources: {unused:#?}");
}

/// The texts of the sources that begin with `raft.`, but for the names of log lines and of the
/// table itself.
fn read_names(path: &Path, named: &mut BTreeSet<String>) {
    if path.is_dir() {
        let entries = std::fs::read_dir(path)
            .expect("a directory")
            .map(|entry| entry.expect("an entry").path());
        for entry in entries.filter(|entry| !entry.ends_with("registry")) {
            read_names(&entry, named);
        }
        return;
    }
    if path.extension().is_none_or(|extension| extension != "rs") || path.ends_with("log.rs") {
        return;
    }
    let text = std::fs::read_to_string(path).expect("a source");
    for line in text
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with("//") && !line.contains("name: \"raft."))
    {
        let texts = line
            .split('"')
            .skip(1)
            .step_by(2)
            .filter(|text| text.starts_with("raft.") && text.len() > 5);
        named.extend(texts.map(str::to_owned));
    }
}

/// `HUSTINGS_REWRITE=1 cargo test -F agent,otel-sdk,sim,trace --test telemetry registry` writes the page.
#[test]
fn the_page_is_that_of_the_table() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/telemetry/registry.md");
    let page = registry::page();
    if std::env::var_os("HUSTINGS_REWRITE").is_some_and(|value| value == "1") {
        std::fs::write(&path, &page).expect("the page is written");
    }
    let committed = std::fs::read_to_string(&path).expect("the page");
    assert!(committed == page, "registry.md is not up to date: HUSTINGS_REWRITE=1 rewrites it");
}

/// What the guide tells people to look for is emitted: a value that was renamed is renamed there.
#[test]
fn the_page_of_alerts_names_values_that_exist() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/alerts.md");
    let page = std::fs::read_to_string(page).expect("the page");
    let values = ATTRIBUTES.iter().flat_map(|entry| entry.values).copied();
    let of_agents = conventions::SPANS.iter().map(|span| span.name);
    let known: BTreeSet<&str> = values.chain(of_agents).collect();
    let is_code = |text: &&str| {
        text.contains('_') && text.chars().all(|c| c.is_ascii_lowercase() || c == '_')
    };
    let named: Vec<&str> = page.split('`').skip(1).step_by(2).filter(is_code).collect();
    assert!(named.contains(&"lease_lapsed"), "{named:?}");
    let of_the_api = ["while_leader", "tolerate_pauses"];
    let unknown = named.iter().filter(|name| !known.contains(*name) && !of_the_api.contains(name));
    assert_eq!(unknown.collect::<Vec<_>>(), Vec::<&&str>::new());
}
