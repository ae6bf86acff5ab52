//! A leader that refuses connections may be behind a restarting proxy, or may have crashed.

use std::assert_matches;
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Elector, ElectorBuilder, Events, StartWhen};
use hustings::event::{EventKind, LossOfLeader, Trigger};
use hustings::types::NodeId;
use tokio::time::{Instant, sleep, timeout};

use super::faulty_links::Links;
use crate::support::electors::{leader_among, node};
use crate::support::service::Member::{Witness, Worker};
use crate::support::service::{SECOND, Service, ms, run_case, timing};
use crate::support::virtual_time;

type Setting = fn(ElectorBuilder) -> ElectorBuilder;

fn leader_of(elector: &Elector) -> Option<NodeId> {
    elector.leader().map(|leader| leader.node)
}

async fn received(events: &mut Events) -> Vec<EventKind> {
    let mut kinds = Vec::new();
    while let Ok(Some(event)) = timeout(ms(1), events.next()).await {
        kinds.push(event.kind.clone());
    }
    kinds
}

/// Kills member 0, and returns the time until another member leads.
async fn time_to_elect(service: &Service) -> Duration {
    service.network.kill(&node(0));
    let killed_at = Instant::now();
    leader_among(&service.electors, &[1, 2]).await;
    killed_at.elapsed()
}

#[test]
fn work_survives_refusals_for_the_whole_tolerance_at_any_phase_of_the_heartbeat() {
    for members in [[Worker(1); 3], [Worker(1), Witness(1), Witness(1)]] {
        run_case(async {
            let (links, service, job) =
                Links::start(&members, |_, builder| builder.tolerate_pauses(2 * SECOND)).await;

            for phase in 0..10 {
                service.isolate(0);
                links.refuse_connections().await;
                sleep(2 * SECOND).await;
                assert_eq!(leader_of(&service.electors[1]), Some(node(0)));

                service.network.heal_all();
                sleep(SECOND + ms(25)).await;
                assert!(job.lead.is_valid(), "{members:?}, phase {phase}");
            }
        });
    }
}

#[tokio::test]
async fn a_drained_member_and_a_witness_wait_although_work_starts_at_election() {
    let members = [Worker(1), Worker(1), Witness(1)];
    let (links, service, job) =
        Links::start(&members, |_, builder| builder.start_when(StartWhen::Elected)).await;
    service.electors[1].drain().await.expect("a follower is drained");

    service.isolate(0);
    links.refuse_connections().await;
    sleep(2 * SECOND).await;
    service.network.heal_all();

    sleep(3 * SECOND).await;
    assert!(job.lead.is_valid());
}

#[tokio::test]
async fn after_a_crash_the_election_ends_before_the_lease_and_names_the_crash() {
    let (mut service, _job) = Service::start(&[Worker(10); 3]).await;
    let mut subscriptions = [1, 2].map(|at| service.electors[at].events());

    let killed_at = Instant::now();
    assert!(time_to_elect(&service).await > 2 * SECOND);
    service.next_job().await;
    assert!(killed_at.elapsed() < timing().promise + ms(20));

    let mut waits = Vec::new();
    for events in &mut subscriptions {
        let mut losses = Vec::new();
        for kind in received(events).await {
            match kind {
                EventKind::LeaderLost { cause, .. } => losses.push(cause),
                EventKind::ElectionStarted { trigger, .. } => {
                    assert_eq!(trigger, Trigger::ConnectionLost);
                }
                EventKind::BecameExclusive { after, .. } => waits.push(after),
                _ => {}
            }
        }
        assert_eq!(losses, [LossOfLeader::ConnectionLost]);
    }
    assert_matches!(waits[..], [wait] if wait > ms(50), "only the lease delays work");
}

#[test]
fn one_member_that_needs_speed_is_elected_at_once_by_a_witness_that_waits() {
    let settings: [Setting; 3] = [
        |builder| builder.start_when(StartWhen::Elected),
        ElectorBuilder::trust_connection_refused,
        ElectorBuilder::early_election,
    ];
    for (case, setting) in settings.into_iter().enumerate() {
        run_case(async {
            let members = [Worker(1), Worker(1), Witness(1)];
            let change = |at, builder| if at == 1 { setting(builder) } else { builder };
            let (service, _job) = Service::start_with(&members, change).await;
            let mut events = service.electors[2].events();

            assert!(time_to_elect(&service).await < ms(50), "case {case}");

            assert!(received(&mut events).await.iter().any(|kind| {
                matches!(kind, EventKind::LeaderLost { cause: LossOfLeader::ConnectionLost, .. })
            }));
        });
    }
}

#[tokio::test]
async fn a_timing_without_a_tolerance_elects_at_once() {
    let scaled = |_, builder: ElectorBuilder| builder.timing(Timing::of(ms(500)));
    let (service, _job) = Service::start_with(&[Worker(1); 3], scaled).await;

    assert!(time_to_elect(&service).await < ms(50));
}

#[tokio::test]
async fn idle_members_wait_until_a_call_wants_to_start_at_election() {
    let network = hustings::transport::memory::MemoryNetwork::new(1);
    let at_election =
        |_, builder: ElectorBuilder| builder.timing(timing()).start_when(StartWhen::Elected);
    let electors = virtual_time::members_with(&network, 3, at_election).await;
    let _lead = electors[0].campaign().await.expect("the only candidate leads");
    sleep(3 * SECOND).await;

    network.kill(&node(0));
    sleep(SECOND).await;
    assert_eq!(leader_of(&electors[1]), Some(node(0)));

    let called_at = Instant::now();
    let elector = electors[1].clone();
    tokio::spawn(async move { elector.campaign().await });
    crate::support::waiting::until("a new leader", || leader_of(&electors[2]) == Some(node(1)))
        .await;
    assert!(called_at.elapsed() < ms(100));
}
