//! Tests TLS between members, with real sockets and certificates that the tests generate.

mod admin;
mod expiry;
mod files;
mod http;
mod provider;
mod recipes;
mod renewal;

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hustings::elector::{Elector, ElectorBuilder, PeerCause, StartError};
use hustings::event::Event;
use hustings::internal::Gauges;
use hustings::internal::InternalNotice;
use hustings::internal::Order;
use hustings::internal::grpc::{GrpcConfig, GrpcTransport, Security, status};
use hustings::message::{CallError, Identity, Reason, Request, RequestBody, RequestId, Verdict};
use hustings::observer::{Notice, Observer};
use hustings::transport::grpc::Tls;
use hustings::transport::grpc::tls::Plaintext;
use hustings::transport::{Transport, contract};
use hustings::types::{ClusterId, DiskId, NodeId, StartId, Term, TraceContext};

use crate::support::authority::Authority;
use crate::support::bench::node;
use crate::support::electors::shipped;
use crate::support::log;
use crate::support::ports;
use crate::support::probe::Probe;
use crate::support::tls::{alone, detail};
use crate::support::waiting::{PATIENCE, patiently, until, until_told};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The name and address of each member of a cluster.
struct Places(Vec<(&'static str, String)>);

impl Places {
    fn new() -> Places {
        Places(NAMES.into_iter().map(|name| (name, ports::free())).collect())
    }

    fn of(&self, name: &str) -> String {
        self.0.iter().find(|(node, _)| *node == name).expect("a member").1.clone()
    }

    async fn start(
        &self,
        name: &str,
        disk: &Path,
        tls: Option<Tls>,
    ) -> Result<Elector, StartError> {
        self.builder(name, disk, tls).start().await
    }

    fn builder(&self, name: &str, disk: &Path, tls: Option<Tls>) -> ElectorBuilder {
        let mut builder = Elector::builder()
            .cluster("planner")
            .node(name)
            .listen(self.of(name))
            .peers(self.0.clone())
            .data_dir(disk.join(name))
            .timing(shipped());
        if let Some(tls) = tls {
            builder = builder.tls(tls);
        }
        builder
    }

    fn transport(&self, name: &str, security: Security) -> GrpcTransport {
        GrpcTransport::new(GrpcConfig {
            node: node(name),
            listen: "127.0.0.1:0".to_owned(),
            peers: self.0.iter().map(|(name, address)| (node(name), address.clone())).collect(),
            security,
            backoff_max: Duration::from_millis(50),
        })
    }
}

/// Waits until all electors agree on a leader, and returns it.
async fn leader(electors: &[&Elector]) -> NodeId {
    let agreed = || {
        let first = electors[0].view().leader.clone()?;
        electors
            .iter()
            .all(|elector| elector.view().leader.as_ref() == Some(&first))
            .then_some(first)
    };
    until("one leader", agreed).await
}

/// Sends `to` a pre-vote request that claims to come from `from`, and returns the verdict.
async fn ask(transport: &GrpcTransport, from: &str, to: &str) -> Result<Verdict, CallError> {
    let mut identity = Identity::new(ClusterId::new("planner").expect("a name"), node(from));
    identity.disk = DiskId(7);
    identity.start_id = StartId(1);
    identity.timing = 1;
    let request = Request::new(
        Arc::new(identity),
        node(to),
        RequestId(1),
        Term(2),
        RequestBody::PreVote { last: None },
    );
    let limit = Duration::from_secs(2);
    transport.call(request, TraceContext::NONE, limit).await.map(|reply| reply.verdict)
}

/// Retries a call while its connection is still being made, and returns the first other result.
async fn first_answer(
    transport: &GrpcTransport,
    from: &str,
    to: &str,
) -> Result<Verdict, CallError> {
    until_told("a connection", async || {
        let answer = ask(transport, from, to).await;
        let early = matches!(&answer, Err(CallError::Unreachable(text)) if text.contains("yet"));
        (!early).then_some(answer)
    })
    .await
}

/// A certificate names its node by its own name, within a domain, or by a URI.
#[tokio::test]
async fn certificates_may_name_members_by_name_domain_or_uri() {
    let (authority, places) = (Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    let named = [
        authority.tls(&["a"]),
        authority.tls(&["elsewhere", "b.planner.svc"]).domain("planner.svc"),
        authority.tls(&["spiffe://corp.example/planner/c"]),
    ];
    let mut electors = Vec::new();
    for (name, tls) in NAMES.into_iter().zip(named) {
        // Members that connect to b need the domain too.
        let tls = tls.domain("planner.svc");
        electors.push(places.start(name, disk.path(), Some(tls)).await.expect("it starts"));
    }
    let first = leader(&electors.iter().collect::<Vec<_>>()).await;
    let gone = electors.remove(NAMES.iter().position(|name| *name == first.as_str()).expect("one"));
    patiently(gone.shutdown()).await;
    let others: Vec<&Elector> = electors.iter().collect();
    until("another leader", || others[0].view().leader.clone().filter(|leader| *leader != first))
        .await;
    for elector in &electors {
        patiently(elector.shutdown()).await;
    }
}

/// A node joins by itself if a certificate of the members' authority names it.
#[tokio::test]
async fn a_joining_member_needs_a_certificate() {
    let (authority, places) = (Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    let start = async |name: &'static str, tls: Tls| {
        let c = places.of("c");
        let listed = places.0.iter().filter(|(other, _)| *other != "c" || name == "c").cloned();
        let builder = places.builder(name, disk.path(), Some(tls)).peers(listed);
        let builder = builder.admit(move |node| (node.as_str() == "c").then(|| c.clone()));
        let builder = if name == "c" { builder.join_existing() } else { builder };
        builder.start().await.expect("it starts")
    };
    let founders =
        [start("a", authority.tls(&["a"])).await, start("b", authority.tls(&["b"])).await];
    leader(&founders.iter().collect::<Vec<_>>()).await;

    let stranger = start("c", Authority::new().tls(&["c"])).await;
    let is_refused = || {
        let conditions = stranger.conditions();
        let mut peers = conditions.iter().flat_map(|condition| &condition.peers);
        peers.any(|peer| matches!(peer.cause, PeerCause::Tls(_)))
    };
    until("nobody speaks to it", is_refused).await;
    assert_eq!(founders[0].members().len(), 2);
    patiently(stranger.shutdown()).await;

    let newcomer = start("c", authority.tls(&["c"])).await;
    until("it votes", || newcomer.readiness().is_ready()).await;
    for elector in founders.iter().chain([&newcomer]) {
        patiently(elector.shutdown()).await;
    }
}

/// If the certificate is for another node, the error lists the names that it does contain.
#[tokio::test]
async fn an_unusable_certificate_fails_the_start_with_the_reason() {
    let (authority, places) = (Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    for (tls, expected) in [
        (authority.tls(&["b"]), "the certificate of a cannot be used: it names b"),
        (authority.expired(&["a"]), "has expired"),
        (
            authority.tls(&["spiffe://corp.example/other/a"]),
            "it names spiffe://corp.example/other/a",
        ),
        (Authority::new().tls_trusting(&authority, &["a"]), "signed by an unknown CA"),
    ] {
        let refused = places.start("a", disk.path(), Some(tls)).await.expect_err(expected);
        assert!(refused.to_string().contains(expected), "{refused}");
    }
    let (other, key) = (authority.issue(&["a"], false), authority.issue(&["a"], false).1);
    let refused = Tls::from_pem(authority.pem(), other.0, key).expect_err("another key");
    assert!(refused.to_string().contains("key"), "{refused}");
    let refused = Tls::from_pem("", "", "").expect_err("nothing");
    assert!(refused.to_string().contains("BEGIN CERTIFICATE"), "{refused}");
    let refused = Tls::from_directory(disk.path()).expect_err("no files");
    assert!(refused.to_string().contains("ca.crt"), "{refused}");
}

/// An observer that sends the gauges it receives to a channel.
struct Attached(std::sync::mpsc::Sender<Arc<Gauges>>);

impl Observer for Attached {
    fn observe(&mut self, _: &Event) {}
    fn notice(&mut self, notice: &Notice) {
        if let Notice::Internal(InternalNotice::Gauges(gauges)) = notice {
            let _ = self.0.send(gauges.clone());
        }
    }
}

/// Established connections outlive their certificate, so its expiry could go unnoticed.
#[tokio::test]
async fn a_certificate_near_its_expiry_logs_a_warning() {
    log::start();
    let (authority, places) = (Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    for (days, is_told) in [(20, false), (13, true)] {
        let tls = authority.ending_in(days, &["a"]);
        let (gauges, attached) = std::sync::mpsc::channel();
        let builder = places.builder("a", disk.path(), Some(tls));
        let elector = builder.observer(Attached(gauges)).start().await.expect("it starts");
        let gauges = attached.recv_timeout(PATIENCE).expect("every observer has them");
        let remaining = || gauges.driver_gauges().certificate_remaining(hustings::clock::now());
        let left = until("the metric", remaining).await;
        assert_eq!(left.as_secs() / (24 * 3600), u64::from(days));
        let told = || log::all().contains(&format!("expires in {days} days: replace it"));
        match is_told {
            true => until("a warning", &told).await,
            false => assert!(!told()),
        }
        patiently(elector.shutdown()).await;
        assert_eq!(told(), is_told);
    }
}

/// Both the connecting and the accepting member report the failure.
#[tokio::test]
async fn a_failed_handshake_raises_a_condition_with_its_cause_on_both_sides() {
    let (authority, other, places) = (Authority::new(), Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    let mut electors = Vec::new();
    for (name, by) in NAMES.into_iter().zip([&authority, &authority, &other]) {
        electors
            .push(places.start(name, disk.path(), Some(by.tls(&[name]))).await.expect("it starts"));
    }
    let told = |at: usize, peer: &str| {
        let conditions = electors[at].conditions();
        let mut peers = conditions.iter().flat_map(|condition| &condition.peers);
        peers.any(|found| found.node == node(peer) && matches!(found.cause, PeerCause::Tls(_)))
    };
    until("both sides say why", || told(0, "c") && told(2, "a")).await;
    for elector in &electors {
        patiently(elector.shutdown()).await;
    }
}

/// Covers no certificate, one from another authority, and one issued to another node.
#[tokio::test]
async fn clients_with_a_missing_or_wrong_certificate_are_refused() {
    log::start();
    let (authority, places) = (Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    let mut electors = Vec::new();
    for name in NAMES {
        let started = places.start(name, disk.path(), Some(authority.tls(&[name]))).await;
        electors.push(started.expect("it starts"));
    }
    let all: Vec<&Elector> = electors.iter().collect();
    let first = leader(&all).await;
    let term = electors[0].view().term;

    // Health checks need no client certificate, because a kubelet has none.
    let mut probe = Probe::connect(&places.of("a")).await;
    assert_eq!(probe.check("liveness").await, Ok(1));

    let cases = [
        (Security::Insecure, "c", "the peer says"),
        (Security::Tls(Authority::new().tls(&["c"])), "c", "CA"),
        (Security::Tls(authority.tls(&["c"])), "b", ""),
    ];
    for (security, claimed, expected) in cases {
        let transport = places.transport("c", security);
        transport.start(contract::inbox().0).await.expect("it starts");
        match first_answer(&transport, claimed, "a").await {
            Ok(verdict) => {
                assert_eq!(verdict, Verdict::Refused(Reason::NotAMember), "who poses as another");
                assert!(expected.is_empty());
            }
            Err(error) => {
                assert!(!expected.is_empty() && error.to_string().contains(expected), "{error}");
            }
        }
        transport.stop().await;
    }
    assert_eq!((leader(&all).await, electors[0].view().term), (first, term));
    // The refusal is also logged for the operator.
    let told = || log::all().contains("a connection from 127.0.0.1 was refused: ");
    until("a warning", told).await;
    for elector in &electors {
        patiently(elector.shutdown()).await;
    }
}

/// Any valid certificate allows queries. Only an operator's allows admin commands.
#[tokio::test]
async fn admin_commands_need_an_operator_certificate() {
    let (authority, places) = (Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    let mut electors = Vec::new();
    for name in NAMES {
        let tls = authority.tls(&[name]).operators(["operator.planner"]);
        electors.push(places.start(name, disk.path(), Some(tls)).await.expect("it starts"));
    }
    leader(&electors.iter().collect::<Vec<_>>()).await;
    let address = places.of("a");
    let operator = Security::Tls(authority.tls(&["operator.planner"]));
    let member = Security::Tls(authority.tls(&["b"]));
    for security in [&operator, &member] {
        let told =
            status::ask(&address, None, security, PATIENCE).await.expect("a certificate is enough");
        assert_eq!(told.node, node("a"));
    }
    let error =
        status::ask(&address, None, &Security::Insecure, PATIENCE).await.expect_err("plaintext");
    assert!(error.to_string().contains("present a client certificate"), "{error}");
    let foreign = Security::Tls(Authority::new().tls(&["operator.planner"]));
    let error =
        status::ask(&address, None, &foreign, PATIENCE).await.expect_err("another authority");
    assert_matches!(error, CallError::Tls(_));

    let campaign =
        async |security| status::order(&address, None, security, &Order::Campaign, PATIENCE).await;
    let refused = campaign(&member).await.expect_err("a member is no operator");
    assert!(refused.to_string().contains("not authorized for admin commands"), "{refused}");
    assert_eq!(campaign(&operator).await.as_deref(), Ok("a campaigns"));
    for elector in &electors {
        patiently(elector.shutdown()).await;
    }
}

/// The certificate authority is rotated. Running members reload their files, and accept a follower
/// that restarts with a new certificate. The term does not change.
#[tokio::test]
async fn new_certificates_need_no_restart_and_no_election() {
    let (old, new, places) = (Authority::new(), Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    let secrets = tempfile::tempdir().expect("a directory");
    let both = old.pem() + &new.pem();
    let start = async |name, tls| {
        let builder = places.builder(name, disk.path(), Some(tls));
        builder.start().await.expect("it starts")
    };
    let mut electors = Vec::new();
    for name in NAMES {
        let secret = secrets.path().join(name);
        old.write(&secret, &old.pem(), name);
        let tls = Tls::from_directory(&secret).expect("its files");
        electors.push(start(name, tls).await);
    }
    let first = leader(&electors.iter().collect::<Vec<_>>()).await;
    let term = electors[0].view().term;
    for name in NAMES {
        new.write(&secrets.path().join(name), &both, name);
    }
    let follower = NAMES.iter().position(|name| *name != first.as_str()).expect("one");
    patiently(electors.remove(follower).shutdown()).await;
    let tls = Tls::from_directory(secrets.path().join(NAMES[follower])).expect("its files");
    let back = start(NAMES[follower], tls).await;
    let follows = || (back.view().leader.as_ref() == Some(&first)).then_some(());
    until("it is let in with its new certificate", follows).await;
    assert_eq!(back.view().term, term, "and costs no election");
    electors.push(back);
    for elector in &electors {
        patiently(elector.shutdown()).await;
    }
}

/// A rolling restart moves the cluster from plaintext to TLS. It has a leader after each step.
#[tokio::test]
async fn a_cluster_in_plaintext_gets_to_tls_by_rolling_restarts() {
    let (authority, places) = (Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    let mut electors = Vec::new();
    for name in NAMES {
        electors.push(places.start(name, disk.path(), None).await.expect("it starts"));
    }
    leader(&electors.iter().collect::<Vec<_>>()).await;
    for plaintext in [Plaintext::Spoken, Plaintext::Accepted, Plaintext::Refused] {
        for (at, name) in NAMES.into_iter().enumerate() {
            patiently(electors[at].shutdown()).await;
            let tls = authority.tls(&[name]).plaintext(plaintext);
            electors[at] = places.start(name, disk.path(), Some(tls)).await.expect("it starts");
            leader(&electors.iter().collect::<Vec<_>>()).await;
        }
    }
    for elector in &electors {
        patiently(elector.shutdown()).await;
    }
}

struct Encrypted(Authority, Places);

impl contract::Cluster for Encrypted {
    type Transport = GrpcTransport;

    async fn transport(&mut self, node: &NodeId) -> GrpcTransport {
        let security = Security::Tls(self.0.tls(&[node.as_str()]));
        GrpcTransport::new(GrpcConfig {
            node: node.clone(),
            listen: self.1.of(node.as_str()),
            peers: self.1.0.iter().map(|(name, at)| (self::node(name), at.clone())).collect(),
            security,
            backoff_max: Duration::from_millis(50),
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_transport_contract_holds() {
    contract::check_all(&mut Encrypted(Authority::new(), Places::new())).await;
}
