//! A non-member process that sends invalid or excessive traffic to the test's members.

mod raw;
mod tally;

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::BoxError;
use hustings::internal::grpc::{GrpcConfig, GrpcTransport, Security};
use hustings::message::{CallError, Identity, Request, RequestBody, RequestId};
use hustings::record::{HardState, Member, Record, RecordId};
use hustings::storage::FileStorage;
use hustings::storage::Storage;
use hustings::transport::{Transport, contract};
use hustings::types::{ClusterId, DiskId, GroupId, NodeId, StartId, Term, TraceContext};
use hustings::wire::decode_request;
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::task::JoinSet;

use crate::member::CLUSTER;
use crate::options::{self, Options};
use tally::Tally;
pub use tally::{Counts, read as read_tally};

/// The kind of traffic that a stranger sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Plan {
    /// Claims leadership, with a newer record that lists only itself.
    Record,
    /// Sends every kind of request under another cluster's name, without pausing.
    Flood,
    /// Sends terms far above the cluster's.
    Terms,
    /// Connects, and sends at most a part of the HTTP/2 preface.
    HalfOpen,
    /// Replays the members' recorded requests.
    Replay,
    /// Sends the HTTP/2 preface and settings, and then stays idle.
    Greeted,
    /// Sends requests that never end.
    Bodies,
    /// Sends requests, and does not read the responses.
    SlowReader,
    /// Resets each HTTP/2 stream right after opening it (CVE-2023-44487).
    Resets,
    /// Connects, sends the preface and disconnects, in a loop.
    Handshakes,
    /// Negotiates plain frames. Then sends an incomplete frame, or invalid frames without reading
    /// the replies.
    Frames,
}

impl Plan {
    /// Every plan.
    pub const ALL: [Plan; 11] = [
        Plan::HalfOpen,
        Plan::Greeted,
        Plan::Bodies,
        Plan::SlowReader,
        Plan::Resets,
        Plan::Handshakes,
        Plan::Frames,
        Plan::Flood,
        Plan::Record,
        Plan::Terms,
        Plan::Replay,
    ];

    /// Returns the plan's name for `--plan` and for the report.
    pub fn name(self) -> &'static str {
        match self {
            Plan::Record => "record",
            Plan::Flood => "flood",
            Plan::Terms => "terms",
            Plan::HalfOpen => "half-open",
            Plan::Replay => "replay",
            Plan::Greeted => "greeted",
            Plan::Bodies => "bodies",
            Plan::SlowReader => "slow-reader",
            Plan::Resets => "resets",
            Plan::Handshakes => "handshakes",
            Plan::Frames => "frames",
        }
    }
}

impl Plan {
    /// Whether the plan sends well-formed election requests.
    fn sends_requests(self) -> bool {
        matches!(self, Plan::Record | Plan::Flood | Plan::Terms | Plan::Replay)
    }
}

impl FromStr for Plan {
    type Err = ();

    fn from_str(name: &str) -> Result<Plan, ()> {
        Plan::ALL.into_iter().find(|plan| plan.name() == name).ok_or(())
    }
}

const KNOWN: &[&str] = &[
    "--plan",
    "--listen",
    "--peers",
    "--copy",
    "--of",
    "--connections",
    "--recorded",
    "--heartbeat",
    "--certificates",
];
const NAME: &str = "stranger";
/// The default of `--connections`.
const CONNECTIONS: usize = 900;
/// The number of requests in flight for each member.
const IN_FLIGHT: usize = 16;
const DEADLINE: Duration = Duration::from_millis(300);

/// Runs a stranger until it is killed.
///
/// # Errors
/// The stranger cannot start.
pub fn run(arguments: impl Iterator<Item = String>) -> Result<std::process::ExitCode, BoxError> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let options = Options::parse(arguments, KNOWN)?;
    let plan: Plan = options.get("--plan")?;
    let peers = options::peers(&options.get::<String>("--peers")?);
    let tally = Tally::start_reporting();

    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    runtime.block_on(async {
        if !plan.sends_requests() {
            let tls = match options.has("--certificates") {
                true => {
                    Some(raw::tls(&options.get::<PathBuf>("--certificates")?.join(&peers[0].0))?)
                }
                false => None,
            };
            let connections = options.or("--connections", CONNECTIONS)?;
            return raw::run(plan, (&peers, tls), connections, &tally).await;
        }

        let of: NodeId = NodeId::new(options.get::<String>("--of")?)?;
        let mut copy =
            FileStorage::open(options.get::<PathBuf>("--copy")?, &ClusterId::new(CLUSTER)?, &of)?;
        let state = copy.load(&GroupId::default())?.ok_or("the copy is empty")?;

        let node = NodeId::new(NAME)?;
        let peers = peers.into_iter().map(|(name, address)| Ok((NodeId::new(name)?, address)));
        let config = GrpcConfig {
            node,
            // Members never connect to a stranger.
            listen: "127.0.0.1:0".to_owned(),
            peers: peers.collect::<Result<_, BoxError>>()?,
            security: Security::Insecure,
            backoff_max: Duration::from_millis(50),
        };

        let stranger = Stranger::new(plan, &state, &options.timing()?)?;
        if plan == Plan::Replay {
            let recorded = recorded(&options.get::<PathBuf>("--recorded")?)?;
            return send_requests(
                recorded.into_iter().cycle(),
                Duration::from_millis(1),
                config,
                &tally,
            )
            .await;
        }

        let members: Vec<NodeId> = config.peers.iter().map(|(node, _)| node.clone()).collect();
        let rounds = (0..).flat_map(|round| members.iter().map(move |member| (round, member)));
        let requests = rounds.map(|(round, member)| stranger.request(round, member));
        let pause = if plan == Plan::Flood { 0 } else { 1 };
        send_requests(requests, Duration::from_millis(pause), config, &tally).await
    })
}

/// Reads the requests that the members' transports have recorded.
fn recorded(folder: &Path) -> Result<Vec<Request>, BoxError> {
    let mut requests = Vec::new();
    for file in std::fs::read_dir(folder)? {
        let bytes = std::fs::read(file?.path())?;
        let mut rest = &bytes[..];
        while let Some((len, more)) = rest.split_first_chunk() {
            let Some((one, more)) = more.split_at_checked(usize::from(u16::from_be_bytes(*len)))
            else {
                break;
            };
            requests.push(decode_request(one)?);
            rest = more;
        }
    }
    if requests.is_empty() { Err("nothing was recorded".into()) } else { Ok(requests) }
}

/// Sends `requests` with limited concurrency, and counts the outcomes.
async fn send_requests(
    requests: impl Iterator<Item = Request>,
    pause: Duration,
    config: GrpcConfig,
    tally: &Tally,
) -> Result<std::process::ExitCode, BoxError> {
    let (inbox, mut heard) = contract::inbox();
    let at_once = IN_FLIGHT * config.peers.len();
    let transport = Arc::new(GrpcTransport::new(config));
    transport.start(inbox).await?;
    tokio::spawn(async move { while heard.next().await.is_some() {} });

    let mut calls = JoinSet::new();
    for request in requests {
        let transport = transport.clone();
        calls.spawn(async move { transport.call(request, TraceContext::NONE, DEADLINE).await });

        if calls.len() >= at_once
            && let Some(Ok(answer)) = calls.join_next().await
        {
            tally.note(&answer);
            if matches!(answer, Err(CallError::Unreachable(_))) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        if pause > Duration::ZERO {
            tokio::time::sleep(pause).await;
        }
    }
    Ok(std::process::ExitCode::SUCCESS)
}

struct Stranger {
    plan: Plan,
    identity: Arc<Identity>,
    /// The term, and the newest record, of the member whose folder was copied.
    term: Term,
    record: Record,
}

impl Stranger {
    fn new(plan: Plan, state: &HardState, timing: &Timing) -> Result<Stranger, BoxError> {
        let cluster = if plan == Plan::Flood { "another" } else { CLUSTER };
        let mut identity = Identity::new(ClusterId::new(cluster)?, NodeId::new(NAME)?);
        identity.cluster_hash = state.cluster_hash;
        identity.disk = DiskId(7);
        identity.start_id = StartId(7);
        identity.timing = timing.fingerprint();
        identity.priority = 255;
        let record = state.record.as_deref().ok_or("the copy has no record")?.clone();
        Ok(Stranger { plan, identity: Arc::new(identity), term: state.term, record })
    }

    fn request(&self, round: usize, to: &NodeId) -> Request {
        let (term, body) = self.term_and_body(round);
        let id = RequestId(u64::try_from(round).unwrap_or(0) + 1);
        let from = self.identity.clone();
        let to = to.clone();
        Request::new(from, to, id, term, body)
    }

    fn term_and_body(&self, round: usize) -> (Term, RequestBody) {
        let far = [u64::MAX, u64::MAX - 1, self.term.0 + (1 << 32) + 2, self.term.0 + 1000];
        match self.plan {
            Plan::Record => {
                let term = Term(self.term.0 + 1 + u64::try_from(round / 8).unwrap_or(0) * 100);
                (term, self.claim(term, round % 5))
            }
            Plan::Terms => {
                let term = Term(far[round % far.len()]);
                (term, self.claim(term, round / far.len() % 5))
            }
            _ => {
                let term = Term(self.term.0 + 1);
                (term, self.claim(term, round % 5))
            }
        }
    }

    fn claim(&self, term: Term, which: usize) -> RequestBody {
        let own =
            Member { node: self.identity.node.clone(), disk: self.identity.disk, voter: true };
        let id = RecordId { term, index: self.record.id.index + 1 };
        let record = Record {
            id,
            parent: self.record.id,
            members: vec![own],
            proclaimed: self.record.proclaimed.clone(),
        };

        match which {
            0 => RequestBody::AppendEntries {
                promise: Duration::from_millis(150),
                record: Some(Arc::new(record)),
                committed: Some(id),
                rank: Some(0),
                election: TraceContext::NONE,
                advertised: None,
                timing: None,
            },
            1 => RequestBody::RequestVote { last: Some(id), transfer: None },
            2 => RequestBody::PreVote { last: Some(id) },
            3 => RequestBody::TimeoutNow,
            _ => RequestBody::Resign,
        }
    }
}
