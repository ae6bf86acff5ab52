//! Checks the registry of telemetry names against the emitted spans, the sources and the docs.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use hustings::internal::conventions;
use hustings::internal::registry;
use hustings::internal::registry::{
    ANY_SPAN_ATTRIBUTES, ATTRIBUTES, EVENT_ATTRIBUTES, GROUP_ATTRIBUTES, LINKED_SPAN_ATTRIBUTES,
    LINKS, METRICS, SPAN_ATTRIBUTES, SPANS,
};
use hustings::message::Reason;
use opentelemetry_sdk::trace::SpanData;

use super::audit::Audit;
use super::stage::*;
use super::{
    application, budget, collective, dropped, elections, evidence, jobs, late, leaderships,
    linking, live, outcomes, plays, provider, rollout, sampling, stops, traps, waits,
};

/// The tests whose spans are audited. Together they must emit every entry of the registry.
const PLAYS: &[fn()] = &[
    elections::a_won_election_is_one_trace_across_the_nodes,
    elections::an_election_span_has_its_summary_attributes,
    elections::requests_name_their_peer_and_voters_their_verdict,
    elections::an_unanswered_request_span_ends_with_its_round,
    elections::a_call_that_failed_is_an_error_with_a_type,
    elections::a_lost_election_is_no_error_and_the_next_links_to_it,
    elections::spans_record_the_leaderless_time_of_a_voter_and_the_wait_of_a_candidate,
    elections::an_election_by_transfer_links_to_the_timeout_now_request,
    elections::a_voter_that_is_down_is_asked_again_in_one_span_and_is_an_error_once,
    elections::the_leaderless_span_records_why_it_lasted,
    elections::the_span_of_a_slow_write_covers_the_whole_write,
    late::a_frozen_leaders_answers_get_a_trace_that_links_to_the_election,
    late::old_heartbeats_do_not_stretch_their_rounds,
    leaderships::a_leadership_span_is_exported_at_its_end,
    leaderships::a_resignation_is_a_transition_with_a_request_span_for_each_peer,
    leaderships::a_leader_that_stops_records_that_in_its_own_trace,
    leaderships::replicating_a_record_is_one_transition_until_the_commit,
    leaderships::a_campaign_links_to_the_loss_of_the_leader,
    leaderships::an_election_after_a_restart_has_no_link_to_earlier_ones,
    linking::a_snapshot_is_read_only_in_place_of_a_lost_span,
    linking::a_superseded_append_ends_and_links_to_its_leaders_election,
    linking::a_deposed_leader_links_to_the_reply_with_the_later_term,
    linking::a_handover_without_a_context_links_to_its_senders_election,
    waits::a_crash_shows_its_detection_and_the_tolerance_apart,
    live::every_event_of_a_cold_start_is_in_a_span,
    live::the_election_after_a_kill_names_the_previous_leader,
    live::a_transfer_links_to_the_election_that_it_caused,
    traps::without_a_provider_no_invalid_context_is_propagated,
    traps::a_follower_without_a_provider_does_not_pose_as_its_candidate,
    traps::an_invalid_context_is_ignored_and_a_huge_term_saturates,
    traps::a_node_that_stops_ends_its_open_request_spans,
    traps::a_repeated_request_ends_the_span_of_the_earlier_one,
    traps::a_failed_write_marks_the_waiting_span_as_an_error,
    traps::one_write_appears_under_each_span_that_waits_for_it,
    traps::a_span_holds_sixty_events_and_counts_the_rest,
    traps::open_spans_are_bounded_and_evicted_ones_are_marked,
    traps::a_provider_that_was_shut_down_counts_as_missing,
    sampling::a_voter_is_sampled_whenever_its_candidate_is,
    sampling::other_spans_are_left_to_the_other_sampler,
    sampling::heartbeats_are_kept_by_share,
    budget::repeated_identical_failures_are_rate_limited,
    budget::the_election_that_ends_an_outage_is_traced_despite_the_rate_limit,
    plays::rare_events,
    plays::requests_of_strangers,
    plays::application_commands,
    plays::heartbeats,
    // These run real electors: only a driver knows the whole group, and only the bridge exports an
    // application's spans.
    collective::a_status_appears_in_its_members_entry_and_event,
    evidence::a_leader_reports_a_follower_that_is_cut_off_returns_and_dies,
    evidence::a_lost_peer_is_recorded_with_the_transport_s_own_error,
    dropped::work_that_is_dropped_at_the_drain_limit_is_reported,
    dropped::work_that_is_dropped_with_its_lease_is_reported,
    rollout::why_names_each_kill,
    rollout::why_names_the_exit_that_left_no_worker,
    outcomes::a_stall_counts_from_the_last_progress_until_the_next,
    outcomes::a_blocked_client_is_a_ticket_until_its_time_is_up,
    outcomes::the_survivors_know_why_their_leader_handed_over,
    outcomes::journals_and_spans_record_reported_progress_and_renewals,
    outcomes::why_names_the_step_that_each_leader_died_in,
    outcomes::outcomes_of_work_are_in_spans_and_journals,
    application::an_application_span_links_to_the_election_that_authorized_it,
    jobs::an_attempt_is_a_linked_span_above_the_spans_of_its_job,
    jobs::history::an_order_is_traced_with_its_operator_its_attempts_and_its_loss,
    jobs::records::journals_and_spans_have_the_same_attempts_and_losses,
    jobs::waits::a_backoff_is_a_span_with_its_end,
    jobs::requests::a_failing_check_is_a_span_and_in_each_sign_of_life,
    jobs::lists::a_changed_schedule_is_a_span,
    stops::each_stop_has_one_reason,
    stops::failed_starts_are_recorded_under_the_stored_names,
    stops::a_lost_socket_is_the_cause_of_absent_work,
    provider::a_member_reports_its_custom_transport,
];

fn play_all() -> Vec<SpanData> {
    let collected = SharedSpans::default();
    COLLECTED.set(Some(Arc::clone(&collected)));
    for play in PLAYS {
        play();
    }
    COLLECTED.take();
    collected.lock().unwrap().clone()
}

#[test]
fn emitted_spans_match_the_registry() {
    let audit = Audit::of(&play_all());
    audit.assert_known();

    // Every report may name the leader, but a member that has not started knows none.
    let mut promised = Audit::promised();
    promised.remove("raft.member.start_failed Internal: raft.leader.id");
    // No play has a journal. `hustings-trace`'s suite `reports` writes and reads this attribute.
    promised.remove("raft.alive Internal: raft.journal.error");
    // Only the built-in exporter adds this span: see `export/index.rs`.
    promised.retain(|entry| !entry.starts_with("raft.index "));
    let missing: Vec<_> = promised.difference(&audit.seen).cloned().collect();
    assert!(missing.is_empty(), "in the table, and emitted by no play: {missing:#?}");
}

#[test]
fn registry_names_are_unique_and_every_attribute_is_used() {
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

/// Covers names on code paths that no test runs.
#[test]
fn names_in_the_sources_match_the_registry() {
    let mut mentioned = BTreeSet::new();
    for sources in ["src/telemetry", "src/raft/event/table.rs", "src/observe/reports.rs"] {
        read_names(&crate::support::root().join(sources), &mut mentioned);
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

    let unknown: Vec<_> = mentioned.difference(&known).collect();
    assert!(unknown.is_empty(), "in the sources, and not in the table: {unknown:#?}");
    let unused: Vec<_> = known.difference(&mentioned).collect();
    assert!(unused.is_empty(), "in the table, and not in the sources: {unused:#?}");
}

/// Collects the string literals under `path` that begin with `raft.`. Skips log lines and the
/// registry itself.
fn read_names(path: &Path, mentioned: &mut BTreeSet<String>) {
    if path.is_dir() {
        let entries = std::fs::read_dir(path)
            .expect("a directory")
            .map(|entry| entry.expect("an entry").path());
        for entry in entries.filter(|entry| !entry.ends_with("registry")) {
            read_names(&entry, mentioned);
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
        mentioned.extend(texts.map(str::to_owned));
    }
}

/// `HUSTINGS_REWRITE=1 cargo test -p hustings-integration --test telemetry registry` writes the page.
#[test]
fn the_registry_page_is_up_to_date() {
    let path = crate::support::root().join("docs/registry.md");
    let page = registry::page();
    if std::env::var_os("HUSTINGS_REWRITE").is_some_and(|value| value == "1") {
        std::fs::write(&path, &page).expect("the page is written");
    }

    let committed = std::fs::read_to_string(&path).expect("the page");
    assert!(committed == page, "registry.md is not up to date: HUSTINGS_REWRITE=1 rewrites it");
}

/// Fails if an emitted value is renamed and `docs/alerts.md` is not updated.
#[test]
fn the_page_of_alerts_names_values_that_exist() {
    let page = crate::support::root().join("docs/alerts.md");
    let page = std::fs::read_to_string(page).expect("the page");

    let values = ATTRIBUTES.iter().flat_map(|entry| entry.values).copied();
    let agent_spans = conventions::SPANS.iter().map(|span| span.name);
    let conditions = hustings::observer::ConditionKind::ALL.iter().map(|kind| kind.code());
    let known: BTreeSet<&str> = values.chain(agent_spans).chain(conditions).collect();

    let is_code = |text: &&str| {
        text.contains('_') && text.chars().all(|c| c.is_ascii_lowercase() || c == '_')
    };
    let mentioned: Vec<&str> = page.split('`').skip(1).step_by(2).filter(is_code).collect();
    assert!(mentioned.contains(&"lease_lapsed"), "{mentioned:?}");
    for kind in hustings::observer::ConditionKind::ALL {
        assert!(mentioned.contains(&kind.code()), "the page lacks the condition {kind}");
    }

    let api_names = ["while_leader", "tolerate_pauses", "retry_for", "work_timeout"];
    let unknown =
        mentioned.iter().filter(|name| !known.contains(*name) && !api_names.contains(name));
    assert_eq!(unknown.collect::<Vec<_>>(), Vec::<&&str>::new());
}
