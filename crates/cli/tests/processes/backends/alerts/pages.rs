//! Tests that one fault causes only one page, although it has several symptoms. Each test writes
//! the metric series of a whole incident, and promtool evaluates the shipped rules on them.
//!
//! An alert has the severity `page`, which needs somebody now, or `ticket`, which can wait. A page
//! *covers* related alerts that begin soon after it: they fire as tickets (`docs/alerts.md`).

use std::ops::Range;

use super::promtool::RuleTest;

/// The length of the series, in seconds.
const END: u32 = 2400;
/// The time at which most incidents here are fixed.
const FIX: u32 = 1800;
const PAGES: &str = r#"severity="page""#;

/// The pushed series of the members a, b and c. All times are in seconds.
struct Incident {
    rules: RuleTest,
    groups: &'static [&'static str],
    /// Member a leads at all other times.
    leaderless: Range<u32>,
    /// The term rises every 20 s within this time.
    elections: Range<u32>,
    /// The cause of those elections, as in the label `raft_election_trigger`.
    trigger: &'static str,
    /// One voter cannot vote within this time.
    spareless: Range<u32>,
}

impl Incident {
    fn new() -> Incident {
        Incident {
            rules: RuleTest::new(20, END),
            groups: &["main"],
            leaderless: 0..0,
            elections: 0..0,
            trigger: "transfer",
            spareless: 0..0,
        }
    }

    /// Adds a series for each member whose letter is in `nodes`.
    fn add(&mut self, nodes: &str, name: &str, labels: &str, value: impl Fn(u32) -> Option<u32>) {
        for node in nodes.chars() {
            for group in self.groups {
                let member = format!(
                    r#"instance="{node}",raft_cluster_id="p",raft_group_id="{group}",raft_node_id="{node}""#
                );
                self.rules
                    .add(&format!("{name}{{{member},{labels}}}"), |at| value(at).map(f64::from));
            }
        }
    }

    /// Adds a condition that is rated as a page. `name` is its kind, which a job may follow.
    fn condition(&mut self, nodes: &str, name: &str, holds: Range<u32>) {
        self.condition_by(nodes, name, |at| {
            (at >= holds.start).then(|| holds.contains(&at).into())
        });
    }

    fn condition_by(&mut self, nodes: &str, name: &str, value: impl Fn(u32) -> Option<u32>) {
        let subject = match name.split_once(' ') {
            Some((kind, job)) => format!("raft_condition_kind={kind:?},raft_job_name={job:?}"),
            None => format!("raft_condition_kind={name:?}"),
        };
        let rating = r#"raft_condition_severity="page",raft_condition_blocks_rollout="true""#;
        self.add(nodes, "raft_condition_active", &format!("{subject},{rating}"), value);
    }

    /// Member b hears no leader while a leads, and rates its `no_leader` with `severity`.
    fn unheard_leader(&mut self, severity: &str) {
        let labels = format!(
            r#"raft_condition_kind="no_leader",raft_condition_severity={severity:?},raft_condition_blocks_rollout="true""#
        );
        self.add("b", "raft_condition_active", &labels, |at| Some((100..FIX).contains(&at).into()));
    }

    fn expect_ticket(&mut self, name: &str) {
        self.rules.expect_fired(&format!(r#"severity="ticket",alertname={name:?}"#), 0, &[name]);
    }

    fn expect_no_page_after(&mut self, time: u32) {
        self.rules.expect_fired(PAGES, time, &[]);
    }

    /// Adds the series that the incident's fields describe, runs all checks, and asserts that
    /// exactly these alerts have paged. A name that is given twice stands for two alerts.
    #[track_caller]
    fn assert_pages(mut self, names: &[&str]) {
        let Range { start, end } = self.elections;
        let elections = |at: u32| Some(1 + (at.clamp(start, end) - start) / 20);
        let won =
            format!(r#"raft_election_outcome="won",raft_election_trigger={:?}"#, self.trigger);
        self.add("abc", "raft_node_term", "", elections);
        self.add("a", "raft_elections_total", &won, elections);

        let leaderless = self.leaderless.clone();
        let age = |at| if leaderless.contains(&at) { 1 + at - leaderless.start } else { 0 };
        self.add("abc", "raft_leader_contact_age_seconds", "", |at| Some(age(at)));
        self.add("a", "raft_node_status", r#"raft_role="leader""#, |at| {
            Some((age(at) == 0).into())
        });

        let spareless = self.spareless.clone();
        self.add("a", "raft_members_voting", "", |_| Some(3));
        self.add("a", "raft_members_can_vote", "", |at| {
            Some(3 - u32::from(spareless.contains(&at)))
        });

        self.rules.expect_fired(PAGES, 0, names);
        if let Err(output) = self.rules.run() {
            panic!("{output}");
        }
    }
}

#[test]
#[ignore = "needs promtool"]
fn a_broken_job_pages_once_until_it_is_fixed() {
    let mut incident = Incident { elections: 60..FIX, ..Incident::new() };
    incident.condition("abc", "job_gave_up report", 60..FIX);
    incident.condition("abc", "job_failing report", 80..FIX);
    incident.condition("abc", "work_failing", 60..FIX + 40);
    incident.condition("a", "job_overdue report", 1000..FIX);

    for ticket in ["RaftJobFailing", "RaftWorkFailing", "RaftJobOverdue", "RaftLeadershipFlaps"] {
        incident.expect_ticket(ticket);
    }
    incident.expect_no_page_after(FIX);
    incident.assert_pages(&["RaftJobGaveUp"]);
}

#[test]
#[ignore = "needs promtool"]
fn a_dead_disk_pages_once_for_all_groups() {
    let mut incident = Incident { groups: &["one", "two"], spareless: 40..FIX, ..Incident::new() };
    incident.condition("c", "storage_failed", 60..FIX);

    incident.expect_no_page_after(FIX);
    incident.assert_pages(&["RaftConditionPage"]);
}

#[test]
#[ignore = "needs promtool"]
fn a_voter_that_cannot_vote_is_no_spare_even_if_it_exports_no_condition() {
    Incident { spareless: 60..FIX, ..Incident::new() }.assert_pages(&["RaftNoSpare"]);
}

#[test]
#[ignore = "needs promtool"]
fn a_lost_quorum_pages_once_for_all_groups() {
    let mut incident = Incident { groups: &["one", "two"], leaderless: 60..FIX, ..Incident::new() };
    incident.condition("abc", "no_quorum", 60..FIX);
    incident.condition("abc", "job_overdue tick", 80..FIX + 20);
    incident.condition("abc", "job_overdue report", 1000..FIX + 20);

    incident.expect_no_page_after(FIX);
    incident.assert_pages(&["RaftNoLeader"]);
}

#[test]
#[ignore = "needs promtool"]
fn one_broken_link_beside_a_live_leader_is_only_a_ticket() {
    let mut incident = Incident { spareless: 60..FIX, ..Incident::new() };
    incident.unheard_leader("ticket");
    // Its job table is old.
    incident.condition("b", "job_overdue tick", 80..FIX);

    incident.expect_ticket("RaftConditionTicket");
    incident.assert_pages(&[]);
}

#[test]
#[ignore = "needs promtool"]
fn a_member_that_reaches_no_quorum_pages_beside_a_live_leader() {
    let mut isolated = Incident { spareless: 60..FIX, ..Incident::new() };
    isolated.condition("b", "no_quorum", 60..FIX);
    isolated.assert_pages(&["RaftConditionPage"]);

    let mut unanswered = Incident { spareless: 60..FIX, ..Incident::new() };
    unanswered.unheard_leader("page");
    unanswered.assert_pages(&["RaftConditionPage"]);
}

#[test]
#[ignore = "needs promtool"]
fn a_broken_link_does_not_hide_the_loss_of_the_leader() {
    let mut incident = Incident { leaderless: 600..FIX, spareless: 60..FIX, ..Incident::new() };
    incident.unheard_leader("ticket");

    incident.assert_pages(&["RaftNoLeader"]);
}

#[test]
#[ignore = "needs promtool"]
fn a_disk_is_slow_from_three_slow_writes_however_many_groups_share_them() {
    for (slow, tickets) in [(1, &[][..]), (2, &[]), (3, &["RaftSlowDisk"])] {
        let mut incident = Incident { groups: &["one", "two", "three"], ..Incident::new() };
        for (bound, writes) in [("0.1", 2), ("0.5", 2 + slow), ("+Inf", 2 + slow)] {
            let name = "raft_hard_state_persist_duration_seconds_bucket";
            incident.add("a", name, &format!("le={bound:?}"), |_| Some(writes));
        }

        incident.rules.expect_fired(r#"severity="ticket""#, 0, tickets);
        incident.assert_pages(&[]);
    }
}

#[test]
#[ignore = "needs promtool"]
fn a_command_that_crashes_everywhere_pages_once() {
    let mut incident = Incident::new();
    incident.condition("abc", "command_failing", 60..FIX);
    incident.condition("a", "leads_without_work", 60..FIX);
    incident.condition("a", "job_overdue tick", 80..FIX);
    incident.condition("a", "job_overdue report", 1000..FIX);

    incident.assert_pages(&["RaftCommandFailing"]);
}

#[test]
#[ignore = "needs promtool"]
fn a_run_that_hangs_on_one_member_after_another_pages_once() {
    // A stuck member does not campaign.
    let mut incident = Incident { leaderless: 200..FIX, ..Incident::new() };
    for (node, since) in [("b", 60), ("c", 120), ("a", 180)] {
        incident.condition(node, "work_stuck report", since..FIX);
    }
    incident.condition("a", "job_overdue report", 200..FIX);
    incident.condition("abc", "no_leader", 220..FIX);

    incident.expect_ticket("RaftNoLeader");
    incident.assert_pages(&["RaftWorkStuck"]);
}

#[test]
#[ignore = "needs promtool"]
fn one_stuck_member_does_not_explain_a_missing_leader() {
    let mut incident = Incident { leaderless: 200..FIX, ..Incident::new() };
    incident.condition("b", "work_stuck report", 60..FIX);

    incident.assert_pages(&["RaftNoLeader", "RaftWorkStuck"]);
}

#[test]
#[ignore = "needs promtool"]
fn faults_in_another_area_or_at_another_time_page_too() {
    let mut incident = Incident { spareless: 1000..FIX, ..Incident::new() };
    incident.condition("c", "of_a_later_release", 60..FIX);
    incident.condition("abc", "job_failing relay", 60..FIX);
    incident.condition("abc", "job_failing report", 800..FIX);

    incident.assert_pages(&[
        "RaftConditionPage",
        "RaftJobFailing",
        "RaftJobFailing",
        "RaftNoSpare",
    ]);
}

#[test]
#[ignore = "needs promtool"]
fn a_covered_fault_pages_when_the_first_is_fixed() {
    let mut incident = Incident::new();
    incident.condition("abc", "job_failing relay", 60..600);
    incident.condition("c", "work_absent", 100..FIX);

    incident.expect_ticket("RaftWorkAbsent");
    incident.assert_pages(&["RaftJobFailing", "RaftWorkAbsent"]);
}

#[test]
#[ignore = "needs promtool"]
fn a_monthly_run_that_gave_up_covers_another_fault_only_for_an_hour() {
    let mut incident = Incident { rules: RuleTest::new(20, 4000), ..Incident::new() };
    incident.condition("abc", "job_gave_up invoices", 60..u32::MAX);
    incident.condition("c", "work_absent", 100..u32::MAX);

    incident.assert_pages(&["RaftJobGaveUp", "RaftWorkAbsent"]);
}

#[test]
#[ignore = "needs promtool"]
fn problems_that_come_and_go_do_not_keep_a_lasting_one_from_paging() {
    let mut incident = Incident::new();
    incident.condition_by("b", "work_stuck", |at| Some((at % 80 < 60).into()));
    incident.condition_by("c", "work_stuck", |at| Some(((at + 40) % 80 < 60).into()));
    incident.condition("abc", "job_failing relay", 100..500);

    incident.assert_pages(&["RaftJobFailing"]);
}

#[test]
#[ignore = "needs promtool"]
fn flapping_pages_while_it_lasts_unless_leaders_hand_over() {
    let mut deploys = Incident { elections: 60..300, ..Incident::new() };
    deploys.condition("b", "work_absent", 60..120);
    deploys.expect_ticket("RaftLeadershipFlaps");
    deploys.assert_pages(&[]);

    let mut timeouts =
        Incident { elections: 60..FIX, trigger: "election_timeout", ..Incident::new() };
    timeouts.expect_no_page_after(FIX + 180);
    timeouts.assert_pages(&["RaftLeadershipFlaps"]);
}

#[test]
#[ignore = "needs promtool"]
fn a_pushed_condition_ends_with_its_process() {
    let mut incident = Incident::new();
    incident.condition_by("c", "storage_failed", |at| (at < FIX).then_some(1));

    incident.expect_no_page_after(FIX);
    incident.assert_pages(&["RaftConditionPage"]);
}

#[test]
#[ignore = "needs promtool"]
fn restarts_are_no_contact_with_a_leader() {
    // The cluster loses its leader after a minute, or never has one.
    for lost_at in [60, 0] {
        let mut incident = Incident { rules: RuleTest::new(10, lost_at + 40), ..Incident::new() };
        let age = |at| Some(if at < lost_at { 0 } else { at % 20 });
        incident.add("a", "raft_leader_contact_age_seconds", "", age);
        incident.add("a", "raft_leader_changes_total", "", |at| Some((at < lost_at).into()));

        incident.rules.expect_fired(PAGES, 0, &["RaftNoLeader"]);
        assert_eq!(incident.rules.run(), Ok(()));
    }
}
