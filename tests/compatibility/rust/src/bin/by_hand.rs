//! Drives three state machines in virtual time. Every 5 s, the leader is cut off for 3 s.

use std::collections::VecDeque;
use std::time::Duration;

use hustings::config::Config;
use hustings::event::CallId;
use hustings::node::{Input, Node, Output};
use hustings::record::HardState;
use hustings::types::{ClusterId, DiskId, Incarnation, NodeId, Time, TraceContext};

fn main() -> Result<(), hustings::BoxError> {
    let names = vec![NodeId::new("a")?, NodeId::new("b")?, NodeId::new("c")?];
    let index = |name: &NodeId| names.iter().position(|other| other == name).unwrap();
    let (mut now, mut nodes) = (Time(1), Vec::new());
    for (n, name) in (1..).zip(&names) {
        let config = Config::new(ClusterId::new("desk")?, name.clone(), names.clone());
        let mut state = HardState::new(DiskId(n), config.timing.promise_max);
        state.incarnation = Incarnation(1);
        let mut out = Output::default();
        nodes.push((Node::new(config, state, n as u64, now, &mut out), out));
    }

    let (mut queue, mut calls, mut cut) = (VecDeque::new(), 0, None);
    let (mut two_leaders, mut two_leases, mut leased) = (0, 0, 0);
    for ms in 1..=50_000 {
        now = now + Duration::from_millis(1);
        queue.extend((0..3).filter(|&n| nodes[n].0.deadline() <= now).map(|n| (n, n, Input::Tick)));
        for (from, to, input) in std::mem::take(&mut queue) {
            if from == to || (cut != Some(from) && cut != Some(to)) {
                let (node, out) = &mut nodes[to];
                node.step(now, input, out);
            }
        }
        for (n, (_, out)) in nodes.iter_mut().enumerate() {
            queue.extend(out.persist.take().map(|persist| (n, n, Input::Persisted(persist.write))));
            for request in out.requests.drain(..) {
                calls += 1;
                queue.push_back((
                    n,
                    index(&request.to),
                    Input::Request {
                        call: CallId(calls),
                        request,
                        context: TraceContext::NONE,
                        peer: None,
                    },
                ));
            }
            queue.extend(
                out.replies
                    .drain(..)
                    .map(|(_, reply)| (n, index(&reply.to.node), Input::Reply(reply))),
            );
            out.clear();
        }

        let leaders: Vec<_> = (0..3).filter(|&n| nodes[n].0.leader() == Some(&names[n])).collect();
        let leases = nodes
            .iter()
            .filter(|(node, _)| node.lease().is_some_and(|lease| lease.is_exclusive(now)))
            .count();
        two_leaders += u32::from(leaders.len() > 1);
        two_leases += u32::from(leases > 1);
        leased += u32::from(leases == 1);
        cut = match ms % 5000 {
            0 => leaders.first().copied(),
            3000 => None,
            _ => cut,
        };
    }
    println!(
        "term {}; ms with one lease {leased}, with two leases {two_leases}, with two leaders {two_leaders}",
        nodes[0].0.term()
    );
    assert!(two_leases == 0 && leased > 40_000);
    Ok(())
}
