//! The features that depend on what members tell each other. Each test runs on every transport.

mod cluster;

use std::collections::BTreeMap;
use std::time::Duration;

use hustings::message::{CallError, Willingness};
use hustings::transport::{ByteTransport, Transport, contract};
use hustings::types::TraceContext;
use hustings::{NodeId, Timing};
use opentelemetry::trace::SpanKind;
use opentelemetry_sdk::trace::SpanData;

use self::cluster::{Kind, TransportCluster, serve_example};
use crate::support::electors::{node, request};
use crate::support::waiting::{PATIENCE, until, until_told};

macro_rules! on_every_transport {
    ($($test:ident)*) => {$(
        mod $test {
            on_every_transport!(@ $test frames Frames grpc Grpc memory Memory axum Axum);
        }
    )*};
    (@ $test:ident $($name:ident $kind:ident)*) => {$(
        #[tokio::test]
        async fn $name() {
            super::$test(super::Kind::$kind).await;
        }
    )*};
}

on_every_transport! {
    probes_and_status_cover_every_member
    a_drain_moves_the_work_and_is_known_to_the_next_leader
    a_status_text_is_only_text
    a_member_whose_work_failed_ranks_last
    a_transfer_to_a_restarted_member_is_refused_and_the_work_goes_on
    followers_learn_the_address_of_an_added_member
    a_job_runs_once_for_each_due_time_through_handovers
    a_vote_is_a_child_of_its_request
    why_names_a_shutdown_from_the_survivors_journals
}

async fn probes_and_status_cover_every_member(kind: Kind) {
    let (mut cluster, leader, [first, second]) = TransportCluster::start(kind).await;

    until_told("it is ready", async || cluster.probe(first, "/ready/work").await == 200).await;
    assert_eq!(cluster.probe(first, "/leader").await, 503);
    assert_eq!(cluster.probe(leader, "/leader").await, 200);
    until("both are ready", || cluster.elector(second).readiness().is_ready()).await;
    cluster.cli(first, "status").await.unwrap();

    cluster.stop_member(second).await;
    cluster.cli(first, "status").await.unwrap_err();
}

async fn a_drain_moves_the_work_and_is_known_to_the_next_leader(kind: Kind) {
    let (cluster, leader, [follower, _]) = TransportCluster::start(kind).await;

    cluster.cli(follower, &format!("drain n{leader}")).await.unwrap();
    cluster.wait_until_known(leader, Willingness::Drained).await;

    let refusal = cluster.cli(follower, &format!("transfer --to-member n{leader}")).await;
    assert!(refusal.as_ref().is_err_and(|text| text.contains("drained")), "{refusal:?}");
}

async fn a_status_text_is_only_text(kind: Kind) {
    let (cluster, leader, [follower, other]) = TransportCluster::start(kind).await;
    let unreached = format!("up [followers_disconnected n{other}=tls]");

    // A founder that the election did not need learns of the cluster a moment later.
    until_told("both followers can vote", async || {
        let status = cluster.elector(leader).status().await;
        [follower, other].iter().all(|at| status.member(&node(*at)).unwrap().can_vote == Some(true))
    })
    .await;

    for text in ["[drained]", "[work_absent] x", &unreached, "ends in [restart_quarantine]"] {
        cluster.elector(follower).set_status(text).unwrap();
        until_told("the leader has the whole text", async || {
            let status = cluster.elector(leader).status().await;
            status.member(&node(follower)).unwrap().says.as_deref() == Some(text)
        })
        .await;

        let report = cluster.cli(leader, "status --alone").await;
        assert!(report.as_ref().is_ok_and(|it| it.contains("spare 1")), "{text}: {report:?}");
    }
}

async fn a_member_whose_work_failed_ranks_last(kind: Kind) {
    let (mut cluster, failed, followers) = TransportCluster::start(kind).await;
    cluster.work.lock().unwrap().broken.insert(node(failed));
    cluster.wait_until_known(failed, Willingness::WorkFailed).await;
    cluster.work.lock().unwrap().broken.clear();

    let (second, _) = cluster.leader().await;
    let healthy = followers.into_iter().find(|at| *at != second).unwrap();
    cluster.wait_until_known(healthy, Willingness::Willing).await;
    cluster.stop_member(second).await;

    assert_eq!(cluster.leader().await.0, healthy);
}

async fn a_transfer_to_a_restarted_member_is_refused_and_the_work_goes_on(kind: Kind) {
    // A restart's quarantine lasts one lease, and must outlast a reconnect and a transfer's wait.
    let long_lease = Timing::tolerating(Duration::from_secs(6)).expect("a valid tolerance");
    let (mut cluster, leader, [restarted, _]) =
        TransportCluster::start_with(kind, long_lease).await;
    let (_, lead) = cluster.leader().await;
    cluster.stop_member(restarted).await;
    cluster.start_member(restarted).await;
    cluster.wait_until_known(restarted, Willingness::Quarantined).await;

    cluster.elector(leader).transfer_to(Some(node(restarted))).await.unwrap_err();
    assert!(lead.is_valid());

    cluster.wait_until_known(restarted, Willingness::Willing).await;
    cluster.elector(leader).transfer_to(Some(node(restarted))).await.unwrap();
}

async fn followers_learn_the_address_of_an_added_member(kind: Kind) {
    let (mut cluster, leader, [follower, _]) = TransportCluster::start(kind).await;
    cluster.start_member(3).await;
    let address = &cluster.hosts[3].address;
    cluster.cli(follower, &format!("add-member n3 {address}")).await.unwrap();

    until_told("the follower has the address", async || {
        let state = cluster.elector(follower).collective_state().await.unwrap();
        state.member(&node(3)).is_some_and(|it| it.address.as_deref() == Some(address))
    })
    .await;
    cluster.cli(leader, &format!("transfer --to-member n{follower}")).await.unwrap();
    cluster.wait_until_known(3, Willingness::Willing).await;

    let port = address.rsplit_once(':').expect("a port").1;
    for sender in [leader, follower] {
        for request in until("its requests are exported", || requests(&cluster, sender, 3)).await {
            assert_eq!(text(&request, "server.address").as_deref(), Some("127.0.0.1"));
            assert_eq!(text(&request, "server.port").as_deref(), Some(port));
        }
    }

    cluster.cli(3, &format!("remove-member n{leader}")).await.unwrap();
    assert!(cluster.elector(follower).members().iter().all(|it| it.node != node(leader)));
}

/// Returns the exported spans of the requests from one member to another, if there are any.
fn requests(cluster: &TransportCluster, from: usize, to: usize) -> Option<Vec<SpanData>> {
    let mut spans = cluster.spans.get_finished_spans().unwrap();
    spans.retain(|span| {
        span.span_kind == SpanKind::Client
            && text(span, "raft.node.id") == Some(node(from).to_string())
            && text(span, "raft.peer.id") == Some(node(to).to_string())
    });
    (!spans.is_empty()).then_some(spans)
}

fn text(span: &SpanData, key: &str) -> Option<String> {
    span.attributes.iter().find(|it| it.key.as_str() == key).map(|it| it.value.to_string())
}

async fn a_job_runs_once_for_each_due_time_through_handovers(kind: Kind) {
    let (cluster, leader, followers) = TransportCluster::start(kind).await;
    let runs = || cluster.work.lock().unwrap().runs.clone();
    until("the job runs", || !runs().is_empty()).await;

    for next in followers {
        cluster.wait_until_known(next, Willingness::Willing).await;
        cluster.cli(leader, &format!("transfer --to-member n{next}")).await.unwrap();
        until("it runs there", || runs().iter().any(|(_, member)| *member == node(next))).await;
    }

    let runs = runs();
    assert!(runs.windows(2).all(|it| it[0].0 + Duration::from_secs(2) == it[1].0), "{runs:?}");
}

async fn a_vote_is_a_child_of_its_request(kind: Kind) {
    let (cluster, leader, _) = TransportCluster::start(kind).await;
    cluster.elector(leader).transfer_to(None).await.unwrap();

    until("a vote and its request are exported", || {
        let spans = cluster.spans.get_finished_spans().unwrap();
        let parent_of = |vote: &SpanData| {
            spans.iter().find(|span| span.span_context.span_id() == vote.parent_span_id)
        };
        let votes = spans.iter().filter(|span| span.name == "raft.vote.grant");
        votes.filter_map(parent_of).any(|parent| parent.name == "raft.vote.request")
    })
    .await;
}

async fn why_names_a_shutdown_from_the_survivors_journals(kind: Kind) {
    let (mut cluster, leader, [survivor, _]) = TransportCluster::start(kind).await;

    cluster.stop_member(leader).await;

    // The journals are written on another thread.
    until_told("`why` names the shutdown", async || {
        let (Ok(text) | Err(text)) = cluster.cli(survivor, "why").await;
        #[allow(clippy::print_stderr, reason = "explains a failed test")]
        {
            eprintln!("{text}");
        }
        let shutdown = format!("n{leader} gave up leadership (it shut down)");
        text.contains("Planned change") && text.contains(&shutdown)
    })
    .await;
}

/// The example's routes, which stay up while their members stop and start.
struct Routes(BTreeMap<NodeId, (String, ByteTransport)>);

impl contract::Cluster for Routes {
    type Transport = ByteTransport;

    async fn transport(&mut self, node: &NodeId) -> ByteTransport {
        let transport = self.0[node].1.clone();
        for (peer, (address, _)) in &self.0 {
            transport.reach(peer, address).unwrap();
        }
        transport
    }

    fn owns_port(&self) -> bool {
        false
    }
}

#[tokio::test]
async fn the_example_passes_the_contract() {
    let mut routes = BTreeMap::new();
    for name in contract::NODES {
        routes.insert(NodeId::new(name).unwrap(), serve_example(name, "secret").await);
    }

    contract::check_all(&mut Routes(routes)).await;
}

#[tokio::test]
async fn the_errors_of_the_examples_client_name_their_cause() {
    let (address, _) = serve_example("n1", "secret").await;
    let (_, transport) = serve_example("n0", "another").await;
    transport.start(contract::inbox().0).await.unwrap();
    transport.reach(&node(1), &address).unwrap();
    transport.reach(&node(2), &crate::support::ports::free()).unwrap();
    let call = |to| transport.call(request("test", "n0", to), TraceContext::NONE, PATIENCE);

    let error = call(1).await.unwrap_err().to_string();
    assert!(error.contains("401 Unauthorized"), "{error}");
    assert_eq!(call(2).await, Err(CallError::Refused));
}
