//! Raises every condition on running members, and checks that all views give the same answer.
//!
//! `causes.rs` says how each is raised. `HUSTINGS_CONDITIONS=no_quorum,too_far` selects rows.

mod causes;
mod stage;
mod views;

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::thread;

use hustings::observer::ConditionKind;

use stage::Stage;

/// The columns are the fields of [`Row`].
const TABLE: &str = "
waits_for_members         page   blocks LEADERLESS page   1 ---  RaftConditionTicket    RaftNoLeader
cluster_exists            page   blocks LEADERLESS page   1 ---  RaftConditionTicket    RaftNoLeader
not_a_member              ticket blocks DEGRADED   ticket 1 ---  RaftConditionTicket    -
disk_not_admitted         ticket blocks LEADERLESS page   1 ---  RaftConditionTicket    RaftNoLeader
disk_admission_impossible page   blocks LEADERLESS page   1 RW-  RaftConditionTicket    RaftNoLeader
storage_failed            page   blocks DEGRADED   page   1 ---  RaftConditionPage      =
storage_slow              ticket blocks DEGRADED   ticket 1 RWL  RaftConditionTicket    -
no_quorum                 page   blocks LEADERLESS page   1 RW-  RaftConditionTicket    RaftNoLeader
no_leader                 page   blocks LEADERLESS page   1 RW-  RaftConditionTicket    RaftNoLeader
no_leader/link            ticket blocks DEGRADED   ticket 1 RW-  RaftConditionTicket    -
too_far                   page   blocks LEADERLESS page   1 RW-  RaftConditionTicket    RaftNoLeader
commit_stalled            page   blocks DEGRADED   page   1 RWL  RaftConditionPage      =
replication_stalled       page   blocks DEGRADED   page   1 RWL  RaftConditionPage      =
followers_disconnected    ticket blocks DEGRADED   ticket 1 RWL  RaftConditionTicket    -
wrong_address             ticket blocks DEGRADED   ticket 1 RWL  RaftConditionTicket    -
other_cluster             ticket blocks DEGRADED   ticket 1 RWL  RaftConditionTicket    -
other_bootstrap           page   blocks DEGRADED   page   1 RWL  RaftConditionPage      =
other_timing              ticket -      DEGRADED   ticket 0 RWL  RaftConditionTicket    -
clocks_differ             ticket blocks DEGRADED   ticket 1 RWL  RaftConditionTicket    -
clocks_differ/small       ticket -      DEGRADED   ticket 0 RWL  RaftConditionTicket    -
unknown_node              ticket blocks DEGRADED   ticket 1 RWL  RaftConditionTicket    -
absurd_term               ticket blocks DEGRADED   ticket 1 RW-  RaftConditionTicket    -
term_exhausted            page   blocks LEADERLESS page   1 ---  RaftConditionTicket    RaftNoLeader
certificate_rejected      ticket blocks DEGRADED   ticket 1 RWL  RaftConditionTicket    -
certificate_expiring      ticket blocks DEGRADED   ticket 1 RWL  RaftCertificateExpires -
leads_without_work        page   blocks DEGRADED   page   1 R--  RaftLeaderWithoutWork  =
work_failing              page   blocks DEGRADED   page   1 RW-  RaftWorkFailing        =
work_stalled              page   blocks DEGRADED   page   1 RWL  RaftConditionPage      =
work_silent               ticket -      DEGRADED   ticket 0 RWL  RaftConditionTicket    -
work_stuck                page   blocks DEGRADED   page   1 RW-  RaftWorkStuck          =
work_absent               page   blocks DEGRADED   page   1 R--  RaftWorkAbsent         =
command_failing           page   blocks DEGRADED   page   1 R--  RaftCommandFailing     =
command_failing/drained   ticket -      DEGRADED   ticket 0 RW-  RaftCommandFailing     -
job_gave_up               page   -      DEGRADED   page   0 RWL  RaftJobGaveUp          =
job_failing               page   blocks DEGRADED   page   1 RWL  RaftJobFailing         =
job_retrying              ticket -      DEGRADED   ticket 0 RWL  RaftJobRetrying        -
job_overdue               page   blocks DEGRADED   page   1 RWL  RaftJobOverdue         =
job_missed                ticket -      DEGRADED   ticket 0 RWL  RaftConditionTicket    -
job_paused                ticket -      DEGRADED   ticket 0 RWL  RaftConditionTicket    -
job_undeclared            ticket -      DEGRADED   ticket 0 RW-  RaftJobUndeclared      -
job_order_ignored         ticket -      DEGRADED   ticket 0 RWL  RaftConditionTicket    -
job_clock                 page   -      DEGRADED   page   0 RWL  RaftJobFault           =
job_table                 page   blocks DEGRADED   page   1 RWL  RaftJobFault           =
";

/// Most of a row's time is spent waiting.
const ROWS_AT_ONCE: usize = 8;

struct Row {
    /// The condition's code. A suffix such as `/drained` names a case with a lower rating.
    name: &'static str,
    severity: &'static str,
    blocks_rollout: bool,
    /// The group's verdict and its severity, which the cause's other effects may raise.
    verdict: &'static str,
    worst: &'static str,
    /// The exit code of `hustings status`.
    exit: i32,
    /// Which of `/ready`, `/ready/work` and `/leader` pass on the member that has the condition.
    probes: &'static str,
    /// The alert that the condition fires.
    alert: &'static str,
    /// The only alert that pages; `=` in the table is the condition's own.
    page: Option<&'static str>,
}

impl Row {
    fn all() -> impl Iterator<Item = Row> {
        TABLE.trim().lines().map(Row::parse)
    }

    fn parse(line: &'static str) -> Row {
        let cells: Vec<_> = line.split_whitespace().collect();
        let [name, severity, rollout, verdict, worst, exit, probes, alert, page] = cells[..] else {
            panic!("a row has nine cells: {line}");
        };

        let blocks_rollout = rollout == "blocks";
        let exit = exit.parse().expect("an exit code");
        let page = match page {
            "-" => None,
            "=" => Some(alert),
            other => Some(other),
        };
        Row { name, severity, blocks_rollout, verdict, worst, exit, probes, alert, page }
    }

    fn kind(&self) -> &'static str {
        self.name.split_once('/').map_or(self.name, |(kind, _)| kind)
    }

    fn check(&self) {
        let mut stage = Stage::new();
        let node = causes::raise(self.name, &mut stage);
        views::assert_agreement(self, &stage, node);
    }
}

#[test]
fn every_condition_has_a_row() {
    let rows: BTreeSet<_> = Row::all().map(|row| row.kind()).collect();
    assert_eq!(rows, ConditionKind::ALL.iter().map(|kind| kind.code()).collect());

    for row in Row::all() {
        assert_eq!(row.page.is_some(), row.worst == "page", "{}", row.name);
    }
}

#[test]
#[ignore = "needs promtool, curl"]
fn every_view_agrees_on_every_condition() {
    let selected = std::env::var("HUSTINGS_CONDITIONS").ok();
    let rows = Mutex::new(Row::all().filter(|row| {
        selected.as_ref().is_none_or(|kinds| kinds.split(',').any(|kind| kind == row.kind()))
    }));
    let next_row = || rows.lock().unwrap().next();

    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..ROWS_AT_ONCE {
            scope.spawn(|| {
                while let Some(row) = next_row() {
                    if std::panic::catch_unwind(|| row.check()).is_err() {
                        failed.lock().unwrap().push(row.name);
                    }
                }
            });
        }
    });
    assert_eq!(failed.into_inner().unwrap(), [""; 0], "these rows failed");
}

#[test]
#[ignore = "needs promtool, curl"]
fn a_run_that_is_lost_between_two_scrapes_raises_a_ticket() {
    let mut stage = Stage::new();
    causes::lose_one_run(&mut stage);

    let mut rules = views::scraped_rules(&stage, 120);
    rules.expect_fired(r#"alertname=~"RaftJob.*""#, 0, &["RaftJobRunLost"]);
    assert_eq!(rules.run(), Ok(()));
}

#[test]
#[ignore = "needs curl"]
fn the_gauges_follow_a_disk_that_fails_or_hangs_and_recovers() {
    use crate::support::fakes::{Call, Fault};

    let mut stage = Stage::new();
    stage.start_three();
    for fault in [Fault::Fails, Fault::Hangs] {
        stage.faults["c"].set(&[Call::Save, Call::Verify, Call::StartOver], fault);
        stage.write_record();
        views::wait_for_series(&stage, "c", "storage_failed", 1.0);
        views::wait_for_series(&stage, "a", "raft_members_can_vote", 2.0);
        views::wait_for_series(&stage, "a", "raft_members_in_contact", 3.0);

        stage.faults["c"].clear();
        views::wait_for_series(&stage, "c", "storage_failed", 0.0);
        views::wait_for_series(&stage, "a", "raft_members_can_vote", 3.0);
    }
}
