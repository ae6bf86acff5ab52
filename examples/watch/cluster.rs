//! Runs the members on an in-memory network, and injects faults: kills, campaigns and partitions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hustings::elector::{BoxError, Elector, Leadership};
use hustings::event::{Event, EventKind, Role};
use hustings::message::RequestKind;
use hustings::telemetry::Spans;
use hustings::transport::memory::MemoryNetwork;
use hustings::types::{NodeId, Term};
use tempfile::TempDir;
use tokio::sync::watch;

use super::exporter::Exporter;
use super::printer::Printer;

/// Longer than anything here takes, even on a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);
/// Keeps the story short. Without it, a member tolerates pauses of 2 s, and waits for longer.
const FASTEST_HEARTBEAT: Duration = Duration::from_millis(10);
/// The one-way delay of every link.
const LINK_DELAY: Range<Duration> = Duration::from_micros(250)..Duration::from_micros(750);

struct Member {
    elector: Elector,
    spans: Option<Spans>,
    /// Set to discard the member's further events.
    muted: Arc<AtomicBool>,
    progress: watch::Receiver<Progress>,
}

/// A summary of a member's events so far. The scenario waits on it, so that those events are
/// printed before the next heading.
#[derive(Default)]
struct Progress {
    /// The term of the leader that it knows.
    leader_term: Option<Term>,
    /// The number of replies to its pre-vote requests.
    pre_vote_replies: usize,
}

pub(crate) struct Cluster<'a> {
    names: Vec<NodeId>,
    members: BTreeMap<NodeId, Member>,
    network: MemoryNetwork,
    data_dir: TempDir,
    printer: &'a Printer,
    exporter: Option<&'a Exporter>,
    /// The newest term whose leader became exclusive and started work.
    working_term: Arc<Mutex<Term>>,
}

impl<'a> Cluster<'a> {
    pub(crate) async fn start(
        names: &[&str],
        printer: &'a Printer,
        exporter: Option<&'a Exporter>,
    ) -> Result<Cluster<'a>, BoxError> {
        let network = MemoryNetwork::new(1);
        network.shape_all(|link| link.delay = LINK_DELAY);
        let names = names.iter().copied().map(NodeId::new).collect::<Result<Vec<_>, _>>()?;
        let data_dir = tempfile::tempdir()?;
        let mut cluster = Cluster {
            names: names.clone(),
            members: BTreeMap::new(),
            network,
            data_dir,
            printer,
            exporter,
            working_term: Arc::default(),
        };

        for node in &names {
            cluster.start_node(node).await?;
        }
        Ok(cluster)
    }

    /// Starts `node`, or restarts it from its data directory.
    pub(crate) async fn start_node(&mut self, node: &NodeId) -> Result<(), BoxError> {
        let muted = Arc::new(AtomicBool::new(false));
        let mut print = self.printer.observer();
        let is_muted = muted.clone();
        let working_term = self.working_term.clone();
        let (progress_sender, progress) = watch::channel(Progress::default());
        let observer = move |event: &Event| {
            if is_muted.load(Ordering::Relaxed) {
                return;
            }
            print(event);
            if event.kind == EventKind::WorkStarted {
                *working_term.lock().unwrap_or_else(PoisonError::into_inner) = event.term;
            }
            progress_sender.send_modify(|progress| {
                progress.leader_term = event.leader.is_some().then_some(event.term);
                if let EventKind::ReplyReceived { kind: RequestKind::PreVote, .. } = event.kind {
                    progress.pre_vote_replies += 1;
                }
            });
        };

        let mut builder = Elector::builder()
            .cluster("watch")
            .node(node.as_str())
            .members(self.names.iter().map(|name| name.as_str().to_owned()))
            .transport(self.network.transport(node))
            .data_dir(self.data_dir.path().join(node.as_str()))
            .fastest_heartbeat(FASTEST_HEARTBEAT)
            .observer(observer);
        let spans =
            self.exporter.map(|exporter| exporter.spans_for("watch", node.as_str()).build());
        if let Some(spans) = &spans {
            builder = builder.telemetry(spans.clone());
        }
        let elector = builder.start().await?;

        // Give every member work to run: a member without any campaigns last.
        let worker = elector.clone();
        tokio::spawn(async move { worker.while_leader(work).await });
        self.members.insert(node.clone(), Member { elector, spans, muted, progress });
        Ok(())
    }

    /// Simulates a crash: the peers see closed connections and no handover. The member is muted and
    /// disconnected first, so its shutdown is invisible.
    pub(crate) async fn kill(&mut self, node: &NodeId) {
        if let Some(member) = self.members.remove(node) {
            member.muted.store(true, Ordering::Relaxed);
            self.network.kill(node);
            member.elector.shutdown().await;
        }
    }

    /// Makes `node` campaign, and waits for the answers of the others.
    pub(crate) async fn campaign(&self, node: &NodeId) -> Result<(), BoxError> {
        let Some(member) = self.members.get(node) else { return Ok(()) };
        let mut progress = member.progress.clone();
        let expected = progress.borrow().pre_vote_replies + self.names.len() - 1;
        member.elector.campaign_now()?;

        // On a busy machine a request can time out, and the story goes on without its answer.
        let answered = progress.wait_for(|progress| progress.pre_vote_replies >= expected);
        let _ = tokio::time::timeout(Duration::from_secs(2), answered).await;
        Ok(())
    }

    /// Cuts all links between `minority` and the other members, in both directions.
    pub(crate) fn partition(&self, minority: &[NodeId]) {
        for inside in minority {
            for outside in self.names.iter().filter(|node| !minority.contains(node)) {
                self.network.cut(inside, outside);
                self.network.cut(outside, inside);
            }
        }
    }

    pub(crate) fn heal(&self) {
        self.network.heal_all();
        self.network.shape_all(|link| link.delay = LINK_DELAY);
    }

    /// Waits for a settled leader other than `except`.
    pub(crate) async fn wait_for_leader(
        &self,
        except: Option<&NodeId>,
    ) -> Result<NodeId, BoxError> {
        let settled = async {
            loop {
                if let Some(leader) = self.settled_leader(except) {
                    return leader;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        Ok(tokio::time::timeout(WAIT_TIMEOUT, settled)
            .await
            .map_err(|_| "no exclusive leader within a minute")?)
    }

    /// Returns a leader other than `except`, if it has started work and a majority follows it.
    fn settled_leader(&self, except: Option<&NodeId>) -> Option<NodeId> {
        let views = self.members.iter().map(|(node, member)| (node, member.elector.view()));
        let (leader, leader_view) = views
            .clone()
            .find(|(node, view)| view.role == Role::Leader && Some(*node) != except)?;
        let term = leader_view.term;

        let is_working = *self.working_term.lock().unwrap_or_else(PoisonError::into_inner) == term;
        let followers =
            views.filter(|(_, view)| view.leader.as_ref() == Some(leader) && view.term == term);
        if is_working && followers.count() > self.names.len() / 2 {
            Some(leader.clone())
        } else {
            None
        }
    }

    /// Waits until `node` knows the current leader, or a later one if that stalls meanwhile.
    pub(crate) async fn wait_until_follows(&self, node: &NodeId) -> Result<(), BoxError> {
        let Some(member) = self.members.get(node) else { return Ok(()) };
        let mut progress = member.progress.clone();
        let term = *self.working_term.lock().unwrap_or_else(PoisonError::into_inner);
        let follows = progress.wait_for(|progress| progress.leader_term >= Some(term));
        tokio::time::timeout(WAIT_TIMEOUT, follows)
            .await
            .map_err(|_| format!("{node} did not find a leader in a minute"))??;
        Ok(())
    }

    /// Returns the leader with the highest term.
    fn winner(&self) -> Option<&Member> {
        let leaders =
            self.members.values().filter(|member| member.elector.view().role == Role::Leader);
        leaders.max_by_key(|member| member.elector.view().term)
    }

    /// Returns the Jaeger URL of the latest election, assuming that Jaeger's UI is on the
    /// collector's host, at its default port.
    pub(crate) fn last_election_url(&self) -> Option<String> {
        let winner = self.winner()?;
        let election = winner.spans.as_ref()?.election(winner.elector.group());
        if !election.is_valid() {
            return None;
        }

        let (_, authority) = self.exporter?.endpoint()?.split_once("://")?;
        let authority = authority.split('/').next().unwrap_or_default();
        let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
        Some(format!("http://{host}:16686/trace/{:032x}", election.trace_id))
    }

    /// Renders the current leader's latest campaign as a tree, from `Elector::explain`.
    pub(crate) fn last_election(&self) -> Option<String> {
        let winner = self.winner()?;
        let won = winner
            .elector
            .explain()
            .into_iter()
            .rev()
            .find(|election| election.campaign().is_some())?;
        Some(won.to_string())
    }

    /// Shuts all members down without printing the resulting events.
    pub(crate) async fn stop(self) {
        for member in self.members.values() {
            member.muted.store(true, Ordering::Relaxed);
        }
        for member in self.members.values() {
            member.elector.shutdown().await;
        }
    }
}

/// Stands in for the leader's work: waits until leadership ends.
async fn work(lead: Leadership) -> Result<(), BoxError> {
    lead.lost().await;
    Ok(())
}
