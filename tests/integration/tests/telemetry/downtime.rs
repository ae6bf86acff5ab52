//! Tests `raft.workless.duration`, the downtime that a new leader reports when its work starts,
//! also if it never heard its predecessor.

use hustings::event::{EventKind, LeadershipEnd, Role};
use hustings::record::RecordId;
use hustings::telemetry::{Metrics, Spans};
use hustings::types::{Term, Time};

use super::elections::elect_after;
use super::metrics::{Measured, sum};
use super::stage::*;

const NAME: &str = "raft.workless.duration";

/// A node starts at 1 ms with `record` on its disk, is established at 202.65 ms and works from
/// 203 ms. Returns the downtime in the histogram and on the leadership's span, in microseconds.
///
/// `record` is `None` at the first start of a cluster. `leaderless` is the time in microseconds
/// from the last contact with a former leader until the node is established, if it had such
/// contact. The work starts 350 microseconds after that.
fn downtime(record: Option<RecordId>, leaderless: Option<u64>) -> [f64; 2] {
    let (exported, measured) = (Exported::default(), Measured::default());
    let meters = measured.provider();
    let spans = Spans::builder().provider(exported.provider()).anchor(anchor);
    let mut a = Player::with("a", spans.metrics(Metrics::with_provider(meters.clone())).build());
    let (mut b, mut c) = (Player::new("b", &exported), Player::new("c", &exported));
    a.emit(1_000, EventKind::Started { amnesiac: false, quarantine: us(0), record });
    elect_after(leaderless.map(us), &mut a, &mut b, &mut c);
    a.emit(203_000, EventKind::WorkStarted);
    let (cause, since) = (LeadershipEnd::LeaseLapsed, Time::ZERO + us(201_550));
    let ended = EventKind::LeadershipEnded { cause, since, work_running: true, missing: vec![] };
    a.emit(300_000, ended);
    a.become_role(300_000, Role::Follower);
    let recorded = sum(&measured.read(&meters), NAME, &[]);
    [recorded, seconds(&exported.one("raft.leadership"), NAME)].map(|s| (s * 1e6).round())
}

const STORED: Option<RecordId> = Some(RecordId { term: Term(4), index: 9 });

#[test]
fn a_member_that_restarts_during_an_outage_counts_from_its_start() {
    assert_eq!(downtime(STORED, None), [202_000.0; 2]);
}

#[test]
fn contact_with_a_leader_after_the_restart_counts_instead() {
    assert_eq!(downtime(STORED, Some(50_000)), [50_350.0; 2]);
}

#[test]
fn the_first_start_of_a_cluster_is_only_on_the_span() {
    assert_eq!(downtime(None, None), [0.0, 350.0]);
}

#[test]
fn the_first_failover_of_a_new_cluster_counts() {
    assert_eq!(downtime(None, Some(50_000)), [50_350.0; 2]);
}
