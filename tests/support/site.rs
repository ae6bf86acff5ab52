//! Members `n0`, `n1`, ... with real sockets and data directories, for tests that play an operator.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use hustings::elector::{ConditionKind, Elector, ElectorBuilder, MembershipError};
use hustings::node::MembershipRefused;
use tempfile::TempDir;

#[allow(unused_imports, reason = "each test binary uses only some of the helpers")]
pub use super::electors::stop;
use super::electors::{node, shipped};
use super::waiting::{until, until_told};
use super::{ports, virtual_time};

/// More hosts than any test needs.
const HOSTS: usize = 9;

pub struct Site {
    disks: TempDir,
    /// Puts a member in virtual time, or leaves it in real time, and sets its timing.
    environment: fn(ElectorBuilder) -> ElectorBuilder,
    pub addresses: Vec<String>,
}

impl Site {
    pub fn new() -> Site {
        let disks = tempfile::tempdir().expect("a directory");
        let addresses = (0..HOSTS).map(|_| ports::free()).collect();
        Site { disks, environment: |builder| builder.timing(shipped()), addresses }
    }

    /// Returns a site with in-memory sockets, which only its members can reach.
    pub fn in_virtual_time() -> Site {
        let environment = |builder| virtual_time::apply(builder).timing(virtual_time::timing());
        Site { environment, ..Site::new() }
    }

    pub fn disk(&self, at: usize) -> PathBuf {
        self.disks.path().join(at.to_string())
    }

    pub fn wipe(&self, at: usize) {
        std::fs::remove_dir_all(self.disk(at)).expect("a data directory");
    }

    /// A member with these peers and itself on its list.
    pub fn member(&self, at: usize, peers: &[usize]) -> ElectorBuilder {
        let others = peers.iter().copied().filter(|peer| *peer != at);
        let list = others.chain([at]).map(|at| (node(at).to_string(), self.addresses[at].clone()));
        let builder = (self.environment)(Elector::builder());
        let is_alone = peers.iter().all(|peer| *peer == at);
        (if is_alone { builder.expect_members(1) } else { builder })
            .cluster("site")
            .node(node(at).as_str())
            .listen(&self.addresses[at])
            .peers(list)
            .data_dir(self.disk(at))
    }

    /// Three ready members with these groups.
    pub async fn three_with(&self, groups: &[&str]) -> Vec<Vec<Elector>> {
        self.three_changed(groups, |_, builder| builder).await
    }

    /// Like [`Site::three_with`], and passes each member's builder through `change`.
    pub async fn three_changed(
        &self,
        groups: &[&str],
        change: impl Fn(usize, ElectorBuilder) -> ElectorBuilder,
    ) -> Vec<Vec<Elector>> {
        let mut members = Vec::new();
        for at in 0..3 {
            members.push(start(change(at, self.member(at, &[0, 1, 2])), groups).await);
        }
        ready(members.iter().flatten()).await;
        members
    }

    /// Three ready members with one group.
    pub async fn three(&self) -> Vec<Elector> {
        self.three_with(&["main"]).await.concat()
    }

    /// Starts a newcomer with these peers, and has `leader` add it.
    pub async fn add(&self, leader: &Elector, at: usize, peers: &[usize]) -> Elector {
        let newcomer = start_one(self.member(at, peers).join_existing()).await;
        let added = exclusively(async || leader.add_member(node(at), &self.addresses[at]).await);
        added.await.expect("it is added");
        ready([&newcomer]).await;
        newcomer
    }
}

pub async fn start(builder: ElectorBuilder, groups: &[&str]) -> Vec<Elector> {
    builder.start_groups(groups.iter().copied()).await.expect("it starts")
}

pub async fn start_one(builder: ElectorBuilder) -> Elector {
    builder.start().await.expect("it starts")
}

pub async fn ready(electors: impl IntoIterator<Item = &Elector>) {
    for elector in electors {
        until("it is ready", || elector.readiness().is_ready()).await;
    }
}

/// Retries a membership change until the leader is exclusive, and returns its result.
pub async fn exclusively(
    change: impl AsyncFn() -> Result<(), MembershipError>,
) -> Result<(), MembershipError> {
    let early = Err(MembershipError::Refused(MembershipRefused::NotExclusive));
    until_told("the leader is exclusive", async || {
        Some(change().await).filter(|done| *done != early)
    })
    .await
}

/// Removes a member once a new leader has heard from the voters that remain.
pub async fn remove(leader: &Elector, at: usize) {
    let early = Err(MembershipError::Refused(MembershipRefused::WouldLoseQuorum));
    let removed = until_told("the leader has heard the others", async || {
        Some(leader.remove_member(node(at)).await).filter(|done| *done != early)
    });
    removed.await.expect("it is removed");
}

/// Runs work on `elector`, and waits until it starts. No other member may be willing to lead.
/// Returns a list that receives the fence of each start.
pub async fn lead(elector: &Elector) -> Arc<Mutex<Vec<u64>>> {
    let fences = Arc::new(Mutex::new(Vec::new()));
    let worker = elector.clone();
    let seen = fences.clone();
    tokio::spawn(async move {
        let work = |lead: hustings::Leadership| {
            seen.lock().expect("unpoisoned").push(lead.fence().get());
            async move {
                lead.lost().await;
                Ok(())
            }
        };
        let _ = worker.while_leader(work).await;
    });

    until("its work runs", || !fences.lock().expect("unpoisoned").is_empty()).await;
    fences
}

/// The text of a condition, once it is reported.
pub async fn condition(elector: &Elector, kind: ConditionKind) -> String {
    let found = || elector.conditions().into_iter().find(|condition| condition.kind == kind);
    until(kind.code(), found).await.to_string()
}

/// The voters by the committed record.
pub fn voters(elector: &Elector) -> Vec<String> {
    let voters = elector.members().into_iter().filter(|member| member.voter);
    voters.map(|member| member.node.to_string()).collect()
}
