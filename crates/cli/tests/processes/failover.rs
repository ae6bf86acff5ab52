//! Three real processes, real sockets, real disks, SIGKILL, SIGTERM, and an OTLP receiver that
//! reads what they export.

use std::collections::BTreeSet;

use super::member::{NodeCluster, wait_for};
use crate::support::collector::{Collector, ReceivedSpan};

const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// Waits until `members` all know the same exclusive leader, and returns it with its term. Before
/// that, a rival's campaign can still depose the winner of an election.
fn settled_leader(cluster: &NodeCluster, members: &[&str]) -> (String, i64) {
    let others = Vec::from_iter(MEMBERS.into_iter().filter(|id| !members.contains(id)));
    wait_for("a leader that all members know", || {
        let leader = cluster.leader(&others)?;
        let term = cluster.status(&leader)?.term;

        let is_settled = members.iter().all(|id| {
            cluster.status(id).is_some_and(|status| {
                status.term == term && status.leader.is_some_and(|known| known.as_str() == leader)
            })
        });
        is_settled.then(|| (leader, i64::try_from(term).expect("a small term")))
    })
}

/// Returns the root span of the election that was won in `term`.
fn won_election(spans: &[ReceivedSpan], term: i64) -> Option<&ReceivedSpan> {
    spans.iter().find(|it| it.name == "raft.election.won" && it.int("raft.term") == Some(term))
}

/// Returns the voter, span name and reason of each vote in a trace.
fn verdicts(spans: &[ReceivedSpan], trace: &str) -> BTreeSet<(String, String, String)> {
    let voters = spans.iter().filter(|span| span.trace_id == trace && span.kind == "server");
    let votes =
        voters.filter(|span| span.name == "raft.vote.grant" || span.name == "raft.vote.deny");
    let reason = |span: &ReceivedSpan| span.text("raft.vote.reason").unwrap_or("").to_owned();
    votes.map(|span| (span.service.clone(), span.name.clone(), reason(span))).collect()
}

/// Asserts that each span of the trace has its parent, ordered times, unique keys and integer
/// terms.
fn assert_well_formed(collector: &Collector, trace: &str) {
    // Each member exports its own batches, so a span can arrive before its parent.
    let spans = wait_for("the parent of every span in the trace", || {
        let mut spans = collector.spans();
        spans.retain(|span| span.trace_id == trace);
        let has_arrived = |id: &str| id.is_empty() || spans.iter().any(|span| span.span_id == id);
        spans.iter().all(|span| has_arrived(&span.parent_id)).then_some(spans)
    });
    for span in &spans {
        assert!(span.start <= span.end, "{} ends before it starts", span.name);
        let mut keys = BTreeSet::new();
        for (key, _) in &span.attributes {
            assert!(keys.insert(key), "{} has {key} twice", span.name);
        }
        if let Some(term) = span.attribute("raft.term") {
            assert!(
                term.starts_with("int "),
                "{} has a term that is no integer: {term}",
                span.name
            );
        }
        for (name, attributes) in &span.events {
            let term = attributes.iter().find(|(key, _)| key == "raft.term");
            assert!(
                term.is_none_or(|(_, value)| value.starts_with("int ")),
                "event {name} of {}",
                span.name
            );
        }
    }
}

#[test]
fn three_processes_elect_survive_a_kill_and_every_election_is_one_trace() {
    let collector = Collector::start();
    let mut cluster = NodeCluster::new(&MEMBERS, &collector.endpoint());
    cluster.start_all(&[]);
    let (first_leader, first_term) = settled_leader(&cluster, &MEMBERS);
    let others: BTreeSet<String> =
        MEMBERS.map(String::from).into_iter().filter(|id| *id != first_leader).collect();

    // The winner's trace of the first election has the votes of both others, with their reasons.
    let first = wait_for("the first election's trace, with two voters", || {
        let spans = collector.spans();
        let root = won_election(&spans, first_term)?.clone();
        let voters: BTreeSet<String> =
            verdicts(&spans, &root.trace_id).into_iter().map(|(voter, ..)| voter).collect();
        (voters == others).then_some(root)
    });
    assert_eq!(first.service, first_leader);
    let granted = verdicts(&collector.spans(), &first.trace_id);
    assert!(
        granted.iter().any(|(_, name, reason)| name == "raft.vote.grant" && reason == "ok"),
        "{granted:?}"
    );

    // SIGKILL: the survivors elect another; the trace has the survivor's verdict and the dead
    // peer's silence.
    cluster.kill(&first_leader);
    let survivors = Vec::from_iter(others.iter().map(String::as_str));
    let (second_leader, term) = settled_leader(&cluster, &survivors);
    let survivor = others.iter().find(|id| **id != second_leader).expect("three members").clone();
    let second = wait_for("the second election's trace, with the survivor's verdict", || {
        let spans = collector.spans();
        let root = won_election(&spans, term)?.clone();
        verdicts(&spans, &root.trace_id)
            .iter()
            .any(|(voter, ..)| *voter == survivor)
            .then_some(root)
    });
    assert_eq!(second.service, second_leader);
    let spans = collector.spans();

    let is_request_to_killed = |span: &&ReceivedSpan| {
        span.trace_id == second.trace_id
            && span.kind == "client"
            && span.text("raft.peer.id") == Some(first_leader.as_str())
            && (span.name == "raft.pre_vote.request" || span.name == "raft.vote.request")
    };
    let unanswered: Vec<&ReceivedSpan> = spans.iter().filter(is_request_to_killed).collect();
    assert!(!unanswered.is_empty(), "the dead peer was asked");
    for span in &unanswered {
        let failed = span.attribute("error.type").is_some();
        assert!(failed || span.text("raft.vote.reason") == Some("unanswered"), "{span:?}");
    }
    let errors = unanswered.iter().filter(|span| span.is_error).count();
    assert!(errors <= 1, "red where somebody should look: {unanswered:?}");

    let links =
        spans.iter().filter(|span| span.trace_id == second.trace_id).flat_map(|span| &span.links);
    let to_first: Vec<_> = links.filter(|(trace, _)| *trace == first.trace_id).collect();
    assert!(to_first.iter().any(|(_, kind)| kind == "previous_election"), "{to_first:?}");
    assert!(second.int("raft.term") > first.int("raft.term"));

    // The killed node returns on its disk, keeps its term, and disturbs nobody.
    cluster.start(&first_leader);
    wait_for("the killed node to follow", || {
        cluster.has_printed(&first_leader, &format!("leader {second_leader} of T")).then_some(())
    });
    assert_eq!(cluster.leader(&[&first_leader]), Some(second_leader.clone()));

    // SIGTERM: the leader hands over first, and leaves with success.
    cluster.terminate(&second_leader);
    let (third_leader, third_term) = settled_leader(&cluster, &[&first_leader, &survivor]);
    assert!(cluster.wait_for_exit(&second_leader).success());
    let transfer = wait_for("the trace of the hand-over", || {
        collector
            .spans()
            .into_iter()
            .find(|span| span.name.starts_with("raft.transfer") && span.service == second_leader)
    });
    let third = wait_for("the third election's trace", || {
        won_election(&collector.spans(), third_term).cloned()
    });
    assert_eq!(third.service, third_leader);
    assert_eq!(transfer.int("raft.term"), Some(term), "the returned node cost no term");
    // The returned node may still refuse votes. Then there is no handover, and a vote can split.
    assert!(third.int("raft.term") > Some(term));
    assert_ne!(transfer.trace_id, third.trace_id);

    for trace in [&second.trace_id, &third.trace_id] {
        assert_well_formed(&collector, trace);
    }
    for span in &collector.spans() {
        assert!(span.name.starts_with("raft."), "{} is none of the election's spans", span.name);
    }
}

/// A follower restarts on a port that its peers do not know, so it gets no heartbeats and
/// campaigns. The others still have a leader, and deny its pre-votes.
#[test]
fn when_every_vote_is_denied_the_trace_says_why() {
    let collector = Collector::start();
    let mut cluster = NodeCluster::new(&MEMBERS, &collector.endpoint());
    cluster.start_all(&[]);
    let (leader, _) = settled_leader(&cluster, &MEMBERS);
    for id in MEMBERS {
        wait_for("its disk to be admitted", || cluster.status(id).filter(|status| status.ready));
    }

    let misplaced = MEMBERS.into_iter().find(|id| *id != leader).expect("a follower");
    cluster.kill(misplaced);
    cluster.start_with(misplaced, &["--listen", "127.0.0.1:0"]);

    let refused = wait_for("an election in which both voters refused", || {
        let spans = collector.spans();
        // Its first process may also have been refused, while the others were starting.
        let roots = spans.iter().filter(|span| {
            span.name == "raft.election.pre_vote_refused"
                && span.service == misplaced
                && span.int("raft.node.incarnation") == Some(2)
        });
        roots.into_iter().find_map(|root| {
            let in_trace = |span: &&ReceivedSpan| {
                span.trace_id == root.trace_id && span.name == "raft.pre_vote.deny"
            };
            let denied: Vec<ReceivedSpan> = spans.iter().filter(in_trace).cloned().collect();
            (denied.len() == 2).then(|| (root.clone(), denied))
        })
    });

    let (root, denied) = refused;
    assert_eq!(root.text("raft.election.outcome"), Some("pre_vote_refused"));
    assert!(!root.is_error, "a lost election is an outcome, not an error");
    for span in denied {
        assert_eq!(span.text("raft.vote.reason"), Some("leader_alive"), "{span:?}");
        assert_ne!(span.service, misplaced);
        assert!(!span.is_error, "a denied vote is an outcome, not an error");
    }
    assert_eq!(cluster.leader(&[misplaced]), Some(leader), "nobody was disturbed");
}
