//! Tests the severity that a member reports when it cannot hear a leader: `Ticket` if only one link
//! is broken, and `Page` otherwise.
//!
//! `Service::start` returns once the job runs on `n0`. In `Worker(1)`, the number is the time of a
//! disk call in milliseconds.

use hustings::elector::{ConditionKind, Elector};
use hustings::observer::Severity::{self, Page, Ticket};
use tokio::time::sleep;

use crate::support::electors::node;
use crate::support::service::Member::{Witness, Worker};
use crate::support::service::{SECOND, Service, run_case};

/// Returns the kind and severity of each condition, and whether it blocks a rollout.
fn ratings(elector: &Elector) -> Vec<(ConditionKind, Severity, bool)> {
    elector.conditions().iter().map(|it| (it.kind, it.severity, it.blocks_rollout)).collect()
}

/// Asserts that the member's conditions all have the severity `Ticket` for two minutes, and that it
/// then has only a `NoLeader` condition that names `n0`.
async fn assert_only_a_ticket(elector: &Elector) {
    for _ in 0..120 {
        sleep(SECOND).await;
        assert!(ratings(elector).iter().all(|it| it.1 == Ticket), "{:?}", elector.conditions());
    }

    assert_eq!(ratings(elector), [(ConditionKind::NoLeader, Ticket, true)]);
    let condition = &elector.conditions()[0];
    assert_eq!(Vec::from_iter(condition.peers.iter().map(|peer| &peer.node)), [&node(0)]);
    assert!(!condition.to_string().contains(ConditionKind::NoLeader.words()), "{condition}");
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn one_broken_link_beside_a_live_leader_is_a_ticket() {
    for members in [&[Worker(1); 3][..], &[Worker(1); 5], &[Worker(1), Witness(1), Worker(1)]] {
        run_case(async {
            let (service, job) = Service::start(members).await;
            service.network.isolate(&node(1), &[node(0)]);
            assert_only_a_ticket(&service.electors[1]).await;

            service.network.heal_all();
            sleep(5 * SECOND).await;
            assert!(job.lead.is_valid() && service.electors[1].conditions().is_empty());
        });
    }
}

#[tokio::test]
async fn a_link_that_fails_only_towards_the_follower_is_a_ticket() {
    let (service, _job) = Service::start(&[Worker(1); 3]).await;
    service.network.cut(&node(0), &node(1));

    assert_only_a_ticket(&service.electors[1]).await;
}

#[tokio::test]
async fn an_isolated_member_pages_until_it_reaches_a_quorum_again() {
    let (service, _job) = Service::start(&[Worker(1); 3]).await;
    service.isolate(1);
    sleep(20 * SECOND).await;
    assert_eq!(ratings(&service.electors[1]), [(ConditionKind::NoQuorum, Page, true)]);

    service.network.heal(&node(1), &node(2));
    service.network.heal(&node(2), &node(1));
    sleep(10 * SECOND).await;
    assert_only_a_ticket(&service.electors[1]).await;
}

#[tokio::test]
async fn a_minority_pages_even_if_one_of_its_members_hears_the_leader() {
    let (service, _job) = Service::start(&[Worker(1); 5]).await;
    service.network.isolate(&node(1), &[node(0), node(3), node(4)]);

    sleep(60 * SECOND).await;
    assert_eq!(ratings(&service.electors[1]), [(ConditionKind::NoQuorum, Page, true)]);
}

#[tokio::test]
async fn the_ticket_becomes_a_page_when_the_quorum_is_lost() {
    let (service, _job) = Service::start(&[Worker(1); 3]).await;
    service.network.isolate(&node(1), &[node(0)]);
    assert_only_a_ticket(&service.electors[1]).await;

    service.isolate(2);
    sleep(10 * SECOND).await;
    assert_eq!(ratings(&service.electors[1]), [(ConditionKind::NoQuorum, Page, true)]);
}

#[cfg(feature = "jobs")]
#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn an_old_job_table_makes_no_run_overdue_while_the_leader_lives() {
    use hustings::jobs::{Job, Jobs};

    let (service, job) = Service::start(&[Worker(1); 3]).await;
    let jobs = Jobs::new([Job::scheduled("report", "1s", async |_, _| Ok(()))]).unwrap();
    let lead = job.lead.clone();
    tokio::spawn(async move { jobs.run(lead).await });
    sleep(5 * SECOND).await;

    service.network.isolate(&node(1), &[node(0)]);
    assert_only_a_ticket(&service.electors[1]).await;

    service.isolate(2);
    sleep(10 * SECOND).await;
    assert!(ratings(&service.electors[1]).contains(&(ConditionKind::JobOverdue, Page, true)));
}
