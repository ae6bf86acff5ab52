//! A member's health and status, queried over real sockets. Health is read with an independent gRPC
//! client, as a probe would.
#![cfg(feature = "grpc")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hustings::elector::{Elector, ElectorBuilder, Health};
use hustings::event::Role;
use hustings::internal::Order;
use hustings::internal::grpc::{Security, status};
use hustings::record::HardState;
use hustings::status::Status as MemberStatus;
use hustings::storage::{Storage, StorageError};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::{GroupId, NodeId};
use tonic::codec::Streaming;
use tonic::{Code, Status};

use crate::support::brake::{Brake, Braked};
use crate::support::electors::shipped;
use crate::support::ports;
use crate::support::probe::{CheckResponse, ListResponse, Probe};
use crate::support::waiting::{PATIENCE, patiently, until};

const ELECTION: &str = "hustings.v1.Election";
const SERVING: i32 = 1;
const NOT_SERVING: i32 = 2;
const SERVICE_UNKNOWN: i32 = 3;

async fn next_status(stream: &mut Streaming<CheckResponse>) -> i32 {
    patiently(stream.message()).await.expect("the stream stands").expect("it goes on").status
}

// ---- members
// ----------------------------------------------------------------------------------------------------------

fn addresses<const N: usize>(names: [&'static str; N]) -> Vec<(&'static str, String)> {
    names.into_iter().map(|name| (name, ports::free())).collect()
}

fn builder(at: usize, peers: &[(&'static str, String)]) -> ElectorBuilder {
    Elector::builder()
        .cluster("health")
        .node(peers[at].0)
        .listen(peers[at].1.clone())
        .peers(peers.to_vec())
        .expect_members(peers.len())
        .timing(shipped())
        .volatile()
}

async fn wait_until_leader(elector: &Elector) {
    patiently(elector.watch().wait_for(|view| view.role == Role::Leader)).await.expect("it runs");
}

async fn wait_until_ready(elector: &Elector) {
    until("it is ready", || elector.readiness().is_ready()).await;
}

async fn wait_for_health(elector: &Elector, wanted: Health) {
    until(&wanted.to_string(), || elector.health() == wanted).await;
}

#[tokio::test]
async fn members_report_serving_in_any_role_and_without_a_leader() {
    let peers = addresses(["a", "b", "c"]);

    // Alone, one of three members knows no leader. It is live, but not ready.
    let mut electors = vec![builder(0, &peers).start().await.expect("it starts")];
    let mut probes = vec![Probe::connect(&peers[0].1).await];
    assert_eq!(electors[0].view().leader, None);
    assert_eq!(probes[0].check("liveness").await, Ok(SERVING));
    assert_eq!(probes[0].check("").await, Ok(NOT_SERVING));
    assert_eq!(
        (electors[0].readiness().http_status(), electors[0].health()),
        (503, Health::Serving)
    );

    for at in [1, 2] {
        electors.push(builder(at, &peers).start().await.expect("it starts"));
        probes.push(Probe::connect(&peers[at].1).await);
    }
    for elector in &electors {
        wait_until_ready(elector).await;
    }

    for ((elector, probe), (name, _)) in electors.iter().zip(&mut probes).zip(&peers) {
        assert_eq!(probe.check("").await, Ok(SERVING));
        assert_eq!(probe.check(ELECTION).await, Ok(SERVING));
        let list: ListResponse =
            probe.ask("/grpc.health.v1.Health/List", "").await.expect("a list");
        let serving = CheckResponse { status: SERVING };
        let mut statuses: BTreeMap<String, CheckResponse> = ["", ELECTION, "liveness", "readiness"]
            .map(|name| (name.to_owned(), serving.clone()))
            .into();
        statuses.insert("leader".to_owned(), CheckResponse { status: NOT_SERVING });
        statuses.insert("work".to_owned(), CheckResponse { status: NOT_SERVING });
        assert_eq!(list.statuses, statuses, "no work leads");

        let readiness = elector.readiness();
        assert_eq!((readiness.http_status(), readiness.is_ready()), (200, true));
        let expected_prefix = format!(
            r#"{{"status":"serving","ready":true,"reason":null,"message":null,"node":"{name}","group":"main","role":""#
        );
        assert!(readiness.to_json().starts_with(&expected_prefix), "{}", readiness.to_json());
    }

    for elector in electors {
        elector.shutdown().await;
        let readiness = elector.readiness();
        assert_eq!((readiness.http_status(), readiness.status), (503, "stopped"));
    }
}

#[tokio::test]
async fn an_unknown_service_is_answered_as_the_grpc_health_protocol_requires() {
    let peers = addresses(["a"]);
    let elector = builder(0, &peers).start().await.expect("it starts");
    let mut probe = Probe::connect(&peers[0].1).await;

    assert_eq!(probe.check("hustings").await, Err(Code::NotFound));
    assert_eq!(probe.check("x".repeat(2000).as_str()).await, Err(Code::OutOfRange));
    let none: Result<CheckResponse, Status> = probe.ask("/grpc.health.v1.Health/Cheque", "").await;
    assert_eq!(none.map_err(|status| status.code()), Err(Code::Unimplemented));

    let mut unknown = probe.watch("hustings").await;
    assert_eq!(next_status(&mut unknown).await, SERVICE_UNKNOWN);

    // The stream must stay open, since the service could appear later. If the server closed it,
    // that would arrive before the reply to this check.
    assert_eq!(probe.check("liveness").await, Ok(SERVING));
    tokio::select! {
        biased;
        more = unknown.message() => panic!("{more:?}"),
        () = tokio::task::yield_now() => {}
    }

    elector.shutdown().await;
}

#[tokio::test]
async fn a_stopping_member_reports_not_serving_while_its_work_drains() {
    let peers = addresses(["a"]);
    let elector = builder(0, &peers).start().await.expect("it starts");
    let mut probe = Probe::connect(&peers[0].1).await;
    wait_until_ready(&elector).await;
    let mut watched = probe.watch(ELECTION).await;
    assert_eq!(next_status(&mut watched).await, SERVING);

    let mut leader_watch = probe.watch("leader").await;
    assert_eq!(
        (next_status(&mut leader_watch).await, elector.readiness().leads),
        (NOT_SERVING, false)
    );
    let lead = patiently(elector.campaign()).await.expect("it leads");
    assert_eq!((next_status(&mut leader_watch).await, elector.readiness().leads), (SERVING, true));

    let shutdown = tokio::spawn({
        let elector = elector.clone();
        async move { elector.shutdown().await }
    });
    assert_eq!(next_status(&mut watched).await, NOT_SERVING);
    assert_eq!(probe.check("").await, Ok(NOT_SERVING), "the port answers until the work has ended");
    assert_eq!((elector.health(), elector.readiness().http_status()), (Health::Stopping, 503));
    assert_eq!(next_status(&mut leader_watch).await, NOT_SERVING);

    drop(lead);
    patiently(shutdown).await.expect("it leaves");
    assert_eq!(elector.health(), Health::Stopped);
}

/// A storage whose writes fail while the flag is set.
struct FailingStorage(Arc<AtomicBool>);

impl Storage for FailingStorage {
    fn load(&mut self, _: &GroupId) -> Result<Option<HardState>, StorageError> {
        Ok(None)
    }
    fn save(&mut self, _: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        match self.0.load(Ordering::SeqCst) {
            true => Err(StorageError::Other("no space left".into())),
            false => Ok(()),
        }
    }
    fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.save(states)
    }
}

/// The liveness check still passes, because the storage recovers without a restart.
#[tokio::test]
async fn a_member_whose_disk_failed_does_not_serve() {
    let peers = addresses(["a"]);
    let fails = Arc::new(AtomicBool::new(false));
    let elector =
        builder(0, &peers).storage(FailingStorage(fails.clone())).start().await.expect("it starts");
    let mut probe = Probe::connect(&peers[0].1).await;
    wait_until_ready(&elector).await;
    let mut watched = probe.watch("").await;
    assert_eq!(next_status(&mut watched).await, SERVING);
    wait_until_leader(&elector).await;

    fails.store(true, Ordering::SeqCst);
    elector.proclaim("x").await.expect_err("it cannot be written");
    assert_eq!(next_status(&mut watched).await, NOT_SERVING);
    assert_eq!(probe.check(ELECTION).await, Ok(NOT_SERVING));
    assert_eq!(elector.health(), Health::StorageFailed);
    assert_eq!(probe.check("readiness").await, Ok(NOT_SERVING));
    assert_eq!(probe.check("liveness").await, Ok(SERVING));

    fails.store(false, Ordering::SeqCst);
    assert_eq!(next_status(&mut watched).await, SERVING);
    assert_eq!(elector.health(), Health::Serving);
    elector.shutdown().await;
}

/// A blocked event loop answers no probe, but the application can read the health from its own
/// threads.
#[tokio::test]
async fn a_blocked_loop_is_reported_as_stalled_until_it_resumes() {
    let brake = Brake::default();
    let transport = MemoryNetwork::new(1).transport(&NodeId::new("a").unwrap());
    let elector =
        Elector::builder().cluster("test").node("a").members(["a"]).expect_members(1).volatile();
    let elector =
        elector.transport(Braked(transport, brake.clone())).start().await.expect("it starts");
    patiently(elector.campaign()).await.expect("it leads");

    brake.set(true);
    wait_for_health(&elector, Health::Stalled).await;
    assert_eq!(elector.readiness().http_status(), 503);

    brake.set(false);
    wait_for_health(&elector, Health::Serving).await;
    elector.shutdown().await;
}

// ---- status
// -----------------------------------------------------------------------------------------------------------

async fn ask_status(address: &str) -> MemberStatus {
    status::ask(address, None, &Security::Loopback, PATIENCE).await.expect("a status")
}

async fn order(address: &str, order: Order) -> Result<String, String> {
    let done = status::order(address, None, &Security::Loopback, &order, PATIENCE).await;
    done.map_err(|error| error.to_string())
}

#[tokio::test]
async fn status_names_the_leader_and_admin_commands_change_it() {
    let peers = addresses(["a", "b", "c"]);
    let mut electors = Vec::new();
    for at in 0..3 {
        electors.push(builder(at, &peers).start().await.expect("it starts"));
    }
    electors[1].set_status("warming up").expect("it runs");
    let work: Vec<_> = electors
        .iter()
        .cloned()
        .map(|elector| {
            tokio::spawn(async move {
                elector
                    .while_leader(async |lead| {
                        lead.lost().await;
                        Ok(())
                    })
                    .await
            })
        })
        .collect();
    for elector in &electors {
        wait_until_ready(elector).await;
    }

    let status_of_b = ask_status(&peers[1].1).await;
    let leader = status_of_b.leader.clone().expect("a leader");
    assert_eq!(
        (status_of_b.node.as_str(), status_of_b.ready, status_of_b.unready.as_deref()),
        ("b", true, None)
    );
    assert!(
        status_of_b.leader_ms.is_some() && !status_of_b.elections.is_empty(),
        "{status_of_b:?}"
    );
    for (name, address) in &peers {
        let member = status_of_b.members.iter().find(|member| member.node.as_str() == *name);
        let member = member.expect("each member is listed");
        assert_eq!(member.address.as_ref(), Some(address));
        assert_eq!(member.says.as_deref(), (*name == "b").then_some("warming up"));
    }

    let address = |node: &NodeId| {
        peers.iter().find(|(name, _)| *name == node.as_str()).expect("a member").1.clone()
    };
    let next = status_of_b
        .members
        .iter()
        .find(|member| member.node != leader)
        .expect("two others")
        .node
        .clone();

    let to_next = Order::Transfer { to: Some(next.clone()), waits: true };
    let refused = order(&address(&next), to_next.clone()).await.expect_err("it does not lead");
    assert_eq!(refused, format!("this node does not lead: the leader is {leader}"));
    assert_eq!(order(&address(&leader), to_next).await, Ok(format!("{next} leads")));
    assert_eq!(ask_status(&address(&next)).await.leader, Some(next));

    for elector in &electors {
        elector.shutdown().await;
    }
    for work in work {
        work.await.expect("no panic").expect_err("the elector has stopped");
    }
}

#[tokio::test]
async fn each_group_has_its_own_status_and_health_service() {
    let peers = addresses(["a"]);
    let electors = builder(0, &peers).start_groups(["billing", "r&d"]).await.expect("they start");
    let lead = patiently(electors[1].campaign()).await.expect("it leads");

    let first = ask_status(&peers[0].1).await;
    let names: Vec<_> = first.groups.iter().map(GroupId::as_str).collect();
    assert_eq!((first.group.as_str(), names), ("billing", vec!["billing", "r&d"]));

    let group_status = async |group: &GroupId| {
        status::ask(&peers[0].1, Some(group), &Security::Loopback, PATIENCE).await
    };
    let second = group_status(&first.groups[1]).await.expect("a status");
    assert_eq!((second.group.as_str(), second.working.as_str()), ("r&d", "yes"));
    let none = group_status(&GroupId::new("mail").unwrap()).await.expect_err("there is none");
    assert!(none.to_string().contains("no such group"), "{none}");

    let mut probe = Probe::connect(&peers[0].1).await;
    for (service, answer) in [
        ("leader", Ok(NOT_SERVING)),
        ("leader/billing", Ok(NOT_SERVING)),
        ("leader/r&d", Ok(SERVING)),
        ("leader/mail", Err(Code::NotFound)),
        ("leaders", Err(Code::NotFound)),
    ] {
        assert_eq!(probe.check(service).await, answer, "{service}");
    }

    drop(lead);
    for elector in &electors {
        elector.shutdown().await;
    }
}

#[tokio::test]
async fn an_invalid_admin_request_gets_an_error_with_the_remedy() {
    let peers = addresses(["a"]);
    let elector = builder(0, &peers).insecure().start().await.expect("it starts");

    let refused = order(&peers[0].1, Order::Campaign).await.expect_err("anyone could say that");
    assert!(refused.contains("refuses admin commands from every address: use TLS"), "{refused}");
    assert_eq!(ask_status(&peers[0].1).await.cluster.as_str(), "health");
    elector.shutdown().await;

    let elector = builder(0, &peers).start().await.expect("it starts");
    for (method, path, body, code, expected) in [
        ("POST", "/status", "", 405, "use GET for this path"),
        ("GET", "/order", "", 405, "use POST for admin commands"),
        ("POST", "/order", "{}", 400, "invalid admin command"),
        ("POST", "/order", "\"dance\"", 400, "unknown variant `dance`"),
        ("POST", "/order", &"x".repeat(5_000), 400, "more than 4096 bytes"),
    ] {
        let (found, text) = http(&peers[0].1, method, path, body).await;
        assert!(found == code && text.contains(expected), "{method} {path}: {found} {text}");
    }
    elector.shutdown().await;
}

/// A request by HTTP/2, as curl would send it.
async fn http(address: &str, method: &str, path: &str, body: &str) -> (u16, String) {
    use hyper::body::Body as _;
    let stream = tokio::net::TcpStream::connect(address).await.expect("it listens");
    let (mut sender, connection) = hyper::client::conn::http2::handshake(
        hyper_util::rt::TokioExecutor::new(),
        hyper_util::rt::TokioIo::new(stream),
    )
    .await
    .expect("it speaks HTTP/2");
    let connection = tokio::spawn(connection);

    let request = hyper::Request::builder().method(method).uri(format!("http://{address}{path}"));
    let request = request.body(body.to_owned()).expect("a request");
    let response = patiently(sender.send_request(request)).await.expect("an answer");

    let (code, mut answer, mut text) =
        (response.status().as_u16(), response.into_body(), Vec::new());
    while let Some(frame) =
        std::future::poll_fn(|cx| std::pin::Pin::new(&mut answer).poll_frame(cx)).await
    {
        text.extend(frame.expect("all of it").into_data().unwrap_or_default());
    }
    connection.abort();
    (code, String::from_utf8(text).expect("a text"))
}

#[test]
fn a_member_is_alive_unless_a_restart_could_help() {
    use Health::{Serving, Stalled, Stopped, Stopping, StorageFailed};
    let alive = [Serving, Stalled, StorageFailed, Stopping, Stopped].map(Health::is_alive);
    assert_eq!(alive, [true, false, true, false, false]);
}
