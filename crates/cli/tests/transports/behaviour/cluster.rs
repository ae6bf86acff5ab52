//! A cluster in real time on any one transport, which the tests operate through the CLI.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use hustings::config::Timing;
use hustings::jobs::{Job, Jobs, Run};
use hustings::message::Willingness;
use hustings::telemetry::Spans;
use hustings::transport::ByteTransport;
use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector, ElectorBuilder, Leadership, NodeId};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::JoinHandle;

use crate::support::electors::{node, shipped};
use crate::support::ports;
use crate::support::relay::{Speaks, relay};
use crate::support::waiting::{patiently, until, until_told};

#[path = "../../../../../examples/axum_transport.rs"]
#[allow(dead_code, unreachable_pub, reason = "only its transport is used")]
mod example;

/// The number of initial members. Later members join, and are not on the initial peer lists.
const FOUNDERS: usize = 3;

/// A cluster has about 80 open files, and the hard limit of the process may be 1,024.
static CLUSTERS: Semaphore = Semaphore::const_new(8);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Frames,
    Grpc,
    Memory,
    Axum,
}

pub(super) struct TransportCluster {
    kind: Kind,
    timing: Timing,
    directory: TempDir,
    network: MemoryNetwork,
    pub(super) hosts: Vec<Host>,
    members: BTreeMap<usize, (Elector, JoinHandle<()>)>,
    pub(super) spans: InMemorySpanExporter,
    tracer: SdkTracerProvider,
    pub(super) work: Arc<Mutex<Work>>,
    _place: SemaphorePermit<'static>,
}

pub(super) struct Host {
    /// The address that peers connect to.
    pub(super) address: String,
    /// The address that the CLI connects to.
    admin: String,
    route: Option<ByteTransport>,
}

#[derive(Default)]
pub(super) struct Work {
    /// The members on which the work fails.
    pub(super) broken: BTreeSet<NodeId>,
    /// The due time and the member of each run of the scheduled job.
    pub(super) runs: Vec<(SystemTime, NodeId)>,
}

impl TransportCluster {
    /// Returns the cluster, its leader and its followers, once any of them could take over.
    pub(super) async fn start(kind: Kind) -> (TransportCluster, usize, [usize; 2]) {
        TransportCluster::start_with(kind, shipped()).await
    }

    pub(super) async fn start_with(
        kind: Kind,
        timing: Timing,
    ) -> (TransportCluster, usize, [usize; 2]) {
        let place = CLUSTERS.acquire().await.expect("it is never closed");
        let spans = InMemorySpanExporter::default();
        let mut cluster = TransportCluster {
            kind,
            timing,
            directory: tempfile::tempdir().unwrap(),
            network: MemoryNetwork::new(1),
            hosts: Vec::new(),
            members: BTreeMap::new(),
            tracer: SdkTracerProvider::builder().with_simple_exporter(spans.clone()).build(),
            spans,
            work: Arc::default(),
            _place: place,
        };
        for at in 0..=FOUNDERS {
            cluster.hosts.push(Host::new(kind, at).await);
        }
        for at in 0..FOUNDERS {
            cluster.start_member(at).await;
        }

        let (leader, _) = cluster.leader().await;
        let followers = [(leader + 1) % FOUNDERS, (leader + 2) % FOUNDERS];
        for follower in followers {
            cluster.wait_until_known(follower, Willingness::Willing).await;
        }
        (cluster, leader, followers)
    }

    pub(super) async fn start_member(&mut self, at: usize) {
        let elector = self.builder(at).start().await.expect("it starts");

        let member = elector.clone();
        let work = self.work.clone();
        let task = tokio::spawn(async move {
            let _ =
                member.while_leader_until(pending::<()>(), |lead| run(lead, work.clone())).await;
        });
        self.members.insert(at, (elector, task));
    }

    fn builder(&self, at: usize) -> ElectorBuilder {
        let data_dir = self.directory.path().join(format!("{at}"));
        let listed = self.hosts.iter().enumerate().take(FOUNDERS.max(at + 1));
        let mut builder = Elector::builder()
            .cluster("test")
            .node(node(at).as_str())
            .peers(listed.map(|(at, host)| (node(at).to_string(), &host.address)))
            .listen(&self.hosts[at].admin)
            .data_dir(&data_dir)
            .journal(self.directory.path().join(format!("{at}.journal")))
            .telemetry(Spans::builder().provider(self.tracer.clone()).without_metrics().build())
            .timing(self.timing.clone());
        if at >= FOUNDERS {
            builder = builder.join_existing();
        }

        let builder = match (&self.hosts[at].route, self.kind) {
            (Some(route), _) => builder.transport(route.clone()),
            (None, Kind::Memory) => builder.transport(self.network.transport(&node(at))),
            (None, _) => return builder,
        };
        let ports = self.hosts.iter().enumerate().map(|(at, host)| (node(at), host.admin.clone()));
        let ports: BTreeMap<_, _> = ports.collect();
        builder.admin_addresses(move |node| ports.get(node).cloned())
    }

    pub(super) async fn stop_member(&mut self, at: usize) {
        let (elector, task) = self.members.remove(&at).expect("it runs");
        patiently(elector.shutdown()).await;
        task.await.expect("no panic");
    }

    pub(super) fn elector(&self, at: usize) -> &Elector {
        &self.members[&at].0
    }

    /// Waits for a member whose work runs.
    pub(super) async fn leader(&self) -> (usize, Leadership) {
        let find = || self.members.iter().find_map(|(at, it)| Some((*at, it.0.leadership()?)));
        until("a member works", find).await
    }

    pub(super) async fn wait_until_known(&self, at: usize, willingness: Willingness) {
        until_told(&format!("the leader knows that n{at} is {willingness:?}"), async || {
            let (leader, _) = self.leader().await;
            let state = self.elector(leader).collective_state().await.expect("it runs");
            leader != at
                && state.member(&node(at)).and_then(|it| it.willingness) == Some(willingness)
        })
        .await;
    }

    /// Runs `hustings VERB ADDRESS ARGUMENTS` against a member. Its output is an error if it fails.
    pub(super) async fn cli(&self, at: usize, words: &str) -> Result<String, String> {
        let mut words: Vec<_> = words.split(' ').collect();
        words.insert(1, &self.hosts[at].admin);
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
        let output = command.args(words).output().await.expect("it runs");

        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    pub(super) async fn probe(&self, at: usize, path: &str) -> u16 {
        install_crypto();

        // Loading the system's certificates would block the members, which share this thread.
        let build = || reqwest::Client::builder().no_proxy().build().unwrap();
        let client = tokio::task::spawn_blocking(build).await.unwrap();
        let response = client.get(format!("http://{}{path}", self.hosts[at].admin)).send().await;
        response.expect("it answers").status().as_u16()
    }
}

impl Host {
    async fn new(kind: Kind, at: usize) -> Host {
        let admin = ports::free();
        let (address, route) = match kind {
            Kind::Frames | Kind::Memory => (admin.clone(), None),
            Kind::Grpc => (relay(admin.parse().unwrap(), Speaks::Grpc).await.0.to_string(), None),
            Kind::Axum => {
                let (address, transport) = serve_example(node(at).as_str(), "secret").await;
                (address, Some(transport))
            }
        };
        Host { address, admin, route }
    }
}

/// Serves the example's route. Returns its address and its transport.
pub(super) async fn serve_example(name: &str, secret: &str) -> (String, ByteTransport) {
    install_crypto();
    let (transport, route) = example::transport(name, secret).expect("a client");

    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(axum::serve(listener, route).into_future());
    (address, transport)
}

fn install_crypto() {
    let _ = hustings::internal::ring_provider().install_default();
}

async fn run(lead: Leadership, work: Arc<Mutex<Work>>) -> Result<(), BoxError> {
    let recorded = work.clone();
    let tick = Job::scheduled("tick", "2s", move |lead: Leadership, run: Run| {
        recorded.lock().unwrap().runs.push((run.due, lead.node().clone()));
        async { Ok(()) }
    });
    let breaks = async {
        while !work.lock().unwrap().broken.contains(lead.node()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };

    let jobs = Jobs::new([tick])?;
    tokio::select! {
        result = jobs.run(lead.clone()) => result,
        () = breaks => Err("no database".into()),
    }
}
