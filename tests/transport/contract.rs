//! Runs the transport contract suite on built-in transports, and tests the fault injection of the
//! in-memory network.

use hustings::transport::contract::{self, Cluster};
use hustings::transport::memory::{MemoryNetwork, MemoryTransport};
use hustings::types::NodeId;

struct InMemory(MemoryNetwork);

impl Cluster for InMemory {
    type Transport = MemoryTransport;

    fn transport(&mut self, node: &NodeId) -> impl Future<Output = MemoryTransport> + Send {
        std::future::ready(self.0.transport(node))
    }
}

macro_rules! contract {
    ($($check:ident)*) => { mod memory { use super::*; $(
        #[tokio::test]
        async fn $check() {
            contract::$check(&mut InMemory(MemoryNetwork::new(1))).await;
        }
    )* } };
}

contract! {
    a_call_is_answered
    the_context_arrives
    an_unanswered_call_ends_by_its_deadline
    nobody_listening_is_refused
    a_death_in_a_call_is_not_a_timeout
    a_dead_peer_delays_no_live_one
    a_peer_that_returns_is_reached
    the_death_of_an_idle_peer_is_reported
}

#[tokio::test]
async fn one_cluster_passes_every_check_in_turn() {
    contract::check_all(&mut InMemory(MemoryNetwork::new(2))).await;
}

/// Tests of the in-memory network's link faults.
mod faults {
    use std::assert_matches;
    use std::time::Duration;

    use hustings::message::{
        CallError, Identity, Reply, ReplyBody, Request, RequestBody, RequestId, Verdict,
    };
    use hustings::node::Input;
    use hustings::transport::Transport;
    use hustings::transport::contract::{self, Arrival, Receiver};
    use hustings::transport::memory::{Link, MemoryNetwork, MemoryTransport};
    use hustings::types::{ClusterHash, ClusterId, DiskId, NodeId, Term, TraceContext};

    const SHORT: Duration = Duration::from_millis(30);
    const LONG: Duration = Duration::from_secs(30);

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a name")
    }

    fn request(to: &str) -> Request {
        let mut from = Identity::new(ClusterId::new("test").expect("a name"), node("a"));
        from.cluster_hash = ClusterHash(1);
        from.disk = DiskId(1);
        from.timing = 1;
        from.priority = 100;
        Request::new(from.into(), node(to), RequestId(1), Term(1), RequestBody::Resign)
    }

    async fn start(network: &MemoryNetwork, name: &str) -> (MemoryTransport, Receiver) {
        let transport = network.transport(&node(name));
        let (inbox, receiver) = contract::inbox();
        transport.start(inbox).await.expect("it starts");
        (transport, receiver)
    }

    /// Answers every request, and returns how many there were once the network is gone.
    async fn answer(mut receiver: Receiver) -> usize {
        let mut requests = 0;
        while let Some(arrival) = receiver.next().await {
            if let Arrival::Request(arrived) = arrival {
                requests += 1;
                let request = &arrived.request;
                let answer = Reply::new(
                    request.from.clone(),
                    request.from.instance(),
                    request.id,
                    request.body.kind(),
                    request.term,
                    Verdict::Granted,
                    ReplyBody::None,
                );
                arrived.answer(answer);
            }
        }
        requests
    }

    async fn call(from: &MemoryTransport, deadline: Duration) -> Result<(), CallError> {
        from.call(request("b"), TraceContext::NONE, deadline).await.map(drop)
    }

    #[tokio::test]
    async fn calls_across_a_cut_in_either_direction_time_out_until_it_is_healed() {
        let network = MemoryNetwork::new(1);
        let (a, _news) = start(&network, "a").await;
        let (b, incoming) = start(&network, "b").await;
        let answers = tokio::spawn(answer(incoming));
        for (from, to) in [("a", "b"), ("b", "a")] {
            network.cut(&node(from), &node(to));
            assert_eq!(call(&a, SHORT).await, Err(CallError::Timeout), "{from} to {to} is cut");
            network.heal(&node(from), &node(to));
            assert_eq!(call(&a, LONG).await, Ok(()), "{from} to {to} is healed");
        }
        b.stop().await;
        drop((a, b, network));
        assert_eq!(
            answers.await.expect("no panic"),
            3,
            "only the request whose reply was cut off arrived in vain"
        );
    }

    /// While the link is cut, calls to the killed peer time out, and no connection event arrives.
    #[tokio::test]
    async fn a_kill_behind_a_cut_is_reported_when_the_cut_heals() {
        let network = MemoryNetwork::new(1);
        let (a, mut news) = start(&network, "a").await;
        let (_b, incoming) = start(&network, "b").await;
        let answers = tokio::spawn(answer(incoming));
        assert_matches!(
            news.next().await,
            Some(Arrival::Connection(Input::PeerConnected(peer))) if peer == node("b")
        );
        network.isolate(&node("b"), &[node("a"), node("b")]);
        network.kill(&node("b"));
        assert_eq!(call(&a, SHORT).await, Err(CallError::Timeout));
        assert!(news.try_next().is_none(), "nobody can tell");
        network.heal_all();
        assert_matches!(
            news.next().await,
            Some(Arrival::Connection(Input::PeerClosed(peer))) if peer == node("b")
        );
        assert_matches!(
            news.next().await,
            Some(Arrival::Connection(Input::PeerLost { refused: true, .. }))
        );
        assert_eq!(call(&a, LONG).await, Err(CallError::Refused));
        drop(answers);
    }

    /// Tasks that still hold the killed transport must not affect the cluster.
    #[tokio::test]
    async fn a_killed_transport_stays_disconnected_after_its_node_restarts() {
        let network = MemoryNetwork::new(1);
        let (former, _) = start(&network, "a").await;
        let (_b, incoming) = start(&network, "b").await;
        let answers = tokio::spawn(answer(incoming));
        network.kill(&node("a"));
        assert_eq!(call(&former, SHORT).await, Err(CallError::Timeout));
        let (returned, _news) = start(&network, "a").await;
        assert_eq!(call(&returned, LONG).await, Ok(()));
        assert_eq!(call(&former, SHORT).await, Err(CallError::Timeout));
        former.stop().await;
        assert_eq!(call(&returned, LONG).await, Ok(()), "a former life stops nobody else");
        drop(answers);
    }

    #[tokio::test]
    async fn links_delay_drop_and_duplicate_messages() {
        let network = MemoryNetwork::new(1);
        let (a, _news) = start(&network, "a").await;
        let (b, incoming) = start(&network, "b").await;
        let answers = tokio::spawn(answer(incoming));
        let there = |change: fn(&mut Link)| {
            network.heal_all();
            network.shape(&node("a"), &node("b"), change);
        };
        there(|link| link.delay = SHORT..SHORT * 2);
        let began = std::time::Instant::now();
        assert_eq!(call(&a, LONG).await, Ok(()));
        assert!(began.elapsed() >= SHORT, "it was under way for {:?}", began.elapsed());
        there(|link| link.loss = 1.0);
        assert_eq!(call(&a, SHORT).await, Err(CallError::Timeout));
        there(|link| link.duplication = 1.0);
        assert_eq!(call(&a, LONG).await, Ok(()));
        there(|link| link.loss = 0.5);
        let mut lost = 0;
        for _ in 0..20 {
            lost += usize::from(call(&a, SHORT).await.is_err());
        }
        assert!((1..20).contains(&lost), "{lost} of 20 were lost");
        // Duplicated requests are delivered by separate tasks, so let those run.
        tokio::task::yield_now().await;
        b.stop().await;
        drop((a, b, network));
        assert_eq!(answers.await.expect("no panic"), 1 + 2 + (20 - lost), "one was doubled");
    }
}
