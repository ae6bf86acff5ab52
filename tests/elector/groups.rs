//! Tests members that run several election groups.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::elector::{Elector, StartError, balance};
use hustings::message::{CallError, Reply, Request};
use hustings::transport::memory::MemoryNetwork;
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::{GroupId, NodeId, TraceContext};

use crate::support::electors::{node, stop};
use crate::support::virtual_time::{self, builder};
use crate::support::waiting::{patiently, until, until_told};

const GROUPS: [&str; 4] = ["billing", "mail", "reports", "search"];

async fn members(network: &MemoryNetwork) -> Vec<Vec<Elector>> {
    let mut members = Vec::new();
    for at in 0..3 {
        let electors =
            builder(network, 3, at).timing(virtual_time::timing()).start_groups(GROUPS).await;
        members.push(electors.expect("they start"));
    }
    members
}

/// Waits until all members agree on each group's leader. Returns the number of groups that each
/// leads.
async fn led(members: &[Vec<Elector>]) -> BTreeMap<NodeId, usize> {
    until("each group has a leader", || {
        let mut led = BTreeMap::new();
        for group in 0..GROUPS.len() {
            let leader = members[0][group].leader()?.node;
            let agree = members
                .iter()
                .all(|electors| electors[group].leader().is_some_and(|known| known.node == leader));
            *agree.then(|| led.entry(leader).or_default())? += 1;
        }
        Some(led)
    })
    .await
}

/// Makes the first member lead that group.
async fn hand_over(members: &[Vec<Elector>], group: usize) {
    until_told("the first member takes over", async || {
        let leader = members[0][group].leader()?.node;
        let at = (0..3).find(|at| node(*at) == leader).expect("a member");
        (at == 0 || members[at][group].transfer_to(Some(node(0))).await.is_ok()).then_some(())
    })
    .await;
}

#[tokio::test]
async fn each_group_has_a_leader_and_no_member_leads_them_all() {
    let network = MemoryNetwork::new(1);
    let members = members(&network).await;
    led(&members).await;
    // As after a rolling restart: one member leads every group.
    for group in 0..GROUPS.len() {
        hand_over(&members, group).await;
    }
    assert_eq!(led(&members).await, [(node(0), 4)].into());
    // A leader hands over only to a member that it has heard.
    for leader in &members[0] {
        until_told("both followers are heard", async || {
            let state = leader.collective_state().await?;
            state.member(&node(1))?.willingness.and(state.member(&node(2))?.willingness)
        })
        .await;
    }
    assert_eq!(patiently(balance(&members[1])).await, 0, "it leads nothing");
    assert_eq!(patiently(balance(&members[0])).await, 2);
    let shares: Vec<usize> = led(&members).await.into_values().collect();
    assert_eq!(shares.iter().sum::<usize>(), 4);
    assert!(shares.iter().all(|share| *share <= 2), "{shares:?}");
    stop(members.iter().flatten()).await;
}

/// A member keeps running until its last group is shut down.
#[tokio::test]
async fn shutting_down_one_group_leaves_the_others_running() {
    let network = MemoryNetwork::new(1);
    let members = members(&network).await;
    led(&members).await;
    patiently(members[0][1].shutdown()).await;
    assert!(members[0][1].leader().is_none_or(|leader| leader.node != node(0)));
    until("the others of the group lead it", || {
        members[1][1].leader().filter(|leader| leader.node != node(0))
    })
    .await;
    let rest = [0, 2, 3];
    assert!(rest.iter().all(|group| members[0][*group].health().is_serving()));
    for group in rest {
        patiently(members[0][group].shutdown()).await;
    }
    assert!(!members[0][0].health().is_alive(), "the member has left with its last group");
    stop(members[1..].iter().flatten()).await;
}

#[tokio::test]
async fn empty_duplicate_and_invalid_group_names_are_refused() {
    let network = MemoryNetwork::new(1);
    let refused = async |groups: &[&str]| {
        let started = builder(&network, 1, 0).start_groups(groups.iter().copied()).await;
        started.expect_err("no such groups")
    };
    assert_matches!(refused(&[]).await, StartError::Missing { what: "groups", .. });
    assert_eq!(refused(&["a", "b", "a"]).await.to_string(), "the group a is named twice");
    assert!(refused(&["a b"]).await.to_string().starts_with("group: "));
}

/// A transport whose calls are never answered. For each group, it records how many calls of all
/// groups were in flight at that group's latest call.
#[derive(Clone, Default)]
struct Unanswered {
    under_way: Arc<()>,
    asked: Arc<Mutex<BTreeMap<GroupId, usize>>>,
}

impl Transport for Unanswered {
    async fn start(&self, _: Inbox) -> Result<(), TransportError> {
        Ok(())
    }
    async fn call(
        &self,
        request: Request,
        _: TraceContext,
        _: Duration,
    ) -> Result<Reply, CallError> {
        let call = self.under_way.clone();
        let group = request.from.group.clone();
        self.asked.lock().expect("unpoisoned").insert(group, Arc::strong_count(&call));
        tokio::time::sleep(Duration::from_millis(250)).await;
        Err(CallError::Timeout)
    }
    async fn stop(&self) {}
}

#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn many_groups_limit_concurrent_campaigns_and_none_starves() {
    const MANY: usize = 600;
    let transport = Unanswered::default();
    let builder = builder(&MemoryNetwork::new(1), 3, 0).transport(transport.clone());
    let _electors =
        builder.start_groups((0..MANY).map(|at| at.to_string())).await.expect("they start");
    let most = until("each group has asked", || {
        let asked = transport.asked.lock().expect("unpoisoned");
        asked.values().copied().max().filter(|_| asked.len() == MANY)
    })
    .await;
    assert!(most < MANY, "{most} calls were under way at once");
}

#[tokio::test]
async fn many_groups_send_fewer_heartbeats_unless_a_timing_is_given() {
    let alone =
        || Elector::builder().cluster("test").node("a").members(["a"]).expect_members(1).volatile();
    let given = builder(&MemoryNetwork::new(1), 1, 0).expect_members(1);
    // `ms` is the expected heartbeat interval. The default is 50 ms for every 200 groups or part of
    // that, and at least the tolerance's. `given` has an explicit timing of 100 ms, which is kept.
    for (builder, groups, ms) in [(alone(), 200, 250), (alone(), 1001, 300), (given, 401, 100)] {
        let names = (0..groups).map(|at| at.to_string());
        let electors =
            virtual_time::apply(builder).transport(Unanswered::default()).start_groups(names).await;
        let state = electors.expect("they start")[0].collective_state().await.expect("it runs");
        assert_eq!(state.heartbeat.as_millis(), ms);
    }
}
