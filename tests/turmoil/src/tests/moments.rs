//! Tests when members send heartbeats and answer pre-votes. They run in virtual time, on an
//! in-memory transport that records those times.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::network::Network;
use hustings::config::Timing;
use hustings::event::Role;
use hustings::internal::sim::sockets::Machine;
use hustings::message::{CallError, Reason, Reply, Request, RequestBody, Verdict};
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::TraceContext;
use hustings::{Elector, NodeId};
use tokio::time::{Instant, sleep};

const NAMES: [&str; 3] = ["a", "b", "c"];
const MS: Duration = Duration::from_millis(1);
/// The succession slot: the delay between the campaigns of successors of neighbouring ranks.
const SLOT: Duration = Duration::from_millis(10);

/// The in-memory network, which connects one `Port` for each member.
#[derive(Clone, Default)]
struct Switch(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    inboxes: BTreeMap<NodeId, Inbox>,
    /// The delivery delay of each request.
    delay: Duration,
    heartbeats: Vec<(Instant, Request)>,
    /// The verdict on each pre-vote request, and how long the reply took.
    pre_votes: Vec<(Verdict, Duration)>,
}

impl Switch {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("unpoisoned")
    }

    /// Starts three members with `groups` groups, and asserts that each group elects a leader.
    async fn start(&self, groups: usize) -> Vec<Elector> {
        let mut electors = Vec::new();
        for (seed, name) in (0..).zip(NAMES) {
            let sockets = Network::default().sockets(Ipv4Addr::LOCALHOST.into());
            let builder = Elector::builder().cluster("town").node(name).members(NAMES).volatile();
            let builder = Machine { seed, clock_ppm: 0, disk_takes: MS, sockets }
                .carry(builder.timing({
                    let mut timing = Timing::default();
                    timing.succession_slot = SLOT;
                    timing
                }))
                .transport(Port(self.clone(), name.parse().expect("a name")));
            let started = builder.start_groups((0..groups).map(|at| at.to_string())).await;
            electors.extend(started.expect("they start"));
        }
        for elector in electors.clone() {
            tokio::spawn(async move {
                while let Ok(lead) = elector.campaign().await {
                    lead.lost().await;
                }
            });
        }
        sleep(2_000 * MS).await;
        assert!(electors.iter().all(|elector| elector.leader().is_some()));
        electors
    }

    /// Returns the heartbeats that are sent while `meanwhile` runs.
    async fn heartbeats(&self, meanwhile: impl Future) -> Vec<(Instant, Request)> {
        self.state().heartbeats.clear();
        meanwhile.await;
        std::mem::take(&mut self.state().heartbeats)
    }
}

struct Port(Switch, NodeId);

impl Transport for Port {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.0.state().inboxes.insert(self.1.clone(), inbox);
        Ok(())
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        _: Duration,
    ) -> Result<Reply, CallError> {
        let (sent, delay) = (Instant::now(), self.0.state().delay);
        let inbox = |of| self.0.state().inboxes.get(of).cloned().ok_or(CallError::Refused);
        let inbox = inbox(&self.1).and(inbox(&request.to))?;
        if request.is_heartbeat() {
            self.0.state().heartbeats.push((sent, request.clone()));
        }
        sleep(delay).await;
        let is_pre_vote = matches!(request.body, RequestBody::PreVote { .. });
        let reply = inbox.handle(request, context, None).await.or(Err(CallError::Closed))?;
        if is_pre_vote {
            self.0.state().pre_votes.push((reply.verdict.clone(), sent.elapsed()));
        }
        Ok(reply)
    }

    async fn stop(&self) {}
}

/// Disconnects the leader. Its first-ranked successor learns of the loss at once, and campaigns.
/// After 3 ms, `ends` supplies the outcome of the other follower's attempt to reconnect. Returns
/// the first pre-vote verdict, and how long it took.
async fn first_answer(ends: impl AsyncFnOnce(Inbox, NodeId)) -> (Verdict, Duration) {
    let switch = Switch::default();
    let _electors = switch.start(1).await;
    let round = switch.heartbeats(sleep(60 * MS)).await;
    let leader = round[0].1.from.node.clone();
    let [candidate, voter] = [0, 1].map(|place| {
        let (_, heartbeat) = round.iter().find(|(_, sent)| rank(sent) == Some(place)).expect("it");
        switch.state().inboxes[&heartbeat.to].clone()
    });
    switch.state().inboxes.remove(&leader);
    switch.state().pre_votes.clear();
    voter.peer_closed(leader.clone()).await;
    candidate.peer_closed(leader.clone()).await;
    candidate.peer_lost(leader.clone(), true).await;
    sleep(3 * MS).await;
    ends(voter, leader).await;
    sleep(2 * SLOT).await;
    switch.state().pre_votes[0].clone()
}

fn rank(heartbeat: &Request) -> Option<u8> {
    let RequestBody::AppendEntries { rank, .. } = heartbeat.body else { return None };
    rank
}

#[tokio::test(start_paused = true)]
async fn a_voter_answers_when_its_reconnect_has_ended_or_after_a_slot() {
    let alive = Verdict::Refused(Reason::LeaderAlive);
    let refused = first_answer(async |voter, leader| voter.peer_lost(leader, true).await).await;
    assert_eq!(refused, (Verdict::Granted, 3 * MS));
    let accepted = first_answer(async |voter, leader| voter.peer_connected(leader).await).await;
    assert_eq!(accepted, (alive.clone(), 3 * MS));
    assert_eq!(first_answer(async |_, _| {}).await, (alive, SLOT));
}

#[tokio::test(start_paused = true)]
async fn late_replies_cause_extra_heartbeats_only_up_to_50_groups() {
    // `times` is the number of heartbeats that each of a group's two followers gets per interval.
    for (groups, times) in [(50, 3), (51, 1)] {
        let switch = Switch::default();
        let _electors = switch.start(groups).await;
        switch.state().delay = 30 * MS;
        sleep(100 * MS).await;
        let sent = switch.heartbeats(sleep(500 * MS)).await;
        assert_eq!(sent.len(), groups * 2 * 10 * times, "in ten intervals, of {groups} groups");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_aligns_its_heartbeats_with_other_groups_and_keeps_their_interval() {
    let switch = Switch::default();
    let electors = switch.start(30).await;
    let mut leaders = electors.iter().filter(|elector| elector.view().role == Role::Leader);
    let first = leaders.next().expect("a leader");
    let others: Vec<_> =
        leaders.filter(|other| other.view().leader != first.view().leader).collect();
    let all_go_to_the_first = async {
        for other in others {
            other.transfer_to(first.view().leader).await.expect("it hands over");
            sleep(27 * MS).await;
        }
        sleep(100 * MS).await;
    };
    let mut sent = switch.heartbeats(all_go_to_the_first).await;
    sent.retain(|(_, heartbeat)| heartbeat.from.group == *first.group());
    assert_eq!(intervals(&sent), [50 * MS].into());
    assert_eq!(intervals(&switch.heartbeats(sleep(200 * MS)).await), [50 * MS].into());
}

/// Returns the distinct nonzero intervals between consecutive heartbeats.
fn intervals(sent: &[(Instant, Request)]) -> BTreeSet<Duration> {
    sent.windows(2).map(|pair| pair[1].0 - pair[0].0).filter(|gap| !gap.is_zero()).collect()
}
