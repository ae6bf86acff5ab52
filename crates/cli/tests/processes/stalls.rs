//! A real process that is suspended detects the stall by itself, and neither leads nor campaigns on
//! timers from before it (V9, scenario 22).

use std::time::{Duration, Instant};

use super::member::{NodeCluster, wait_for};

/// Starts three members, and returns them with their leader's name once all follow it.
fn cluster_with_leader() -> (NodeCluster, String) {
    let mut cluster = NodeCluster::untraced(&["a", "b", "c"]);
    cluster.start_all(&[]);
    let leader = wait_for("a leader", || cluster.leader(&[]));
    for id in ["a", "b", "c"].into_iter().filter(|id| **id != leader) {
        wait_for("everyone to follow", || {
            cluster.has_printed(id, &format!("leader {leader} of T")).then_some(())
        });
    }
    (cluster, leader)
}

fn any_contains(lines: &[String], text: &str) -> bool {
    lines.iter().any(|line| line.contains(text))
}

/// Returns the term of the member's latest election.
fn elected_in(cluster: &NodeCluster, id: &str) -> u64 {
    let elected =
        |line: &String| line.rsplit_once("elected leader of T")?.1.split(',').next()?.parse().ok();
    cluster.lines_after(id, 0).iter().rev().find_map(elected).expect("it was elected")
}

#[test]
fn a_suspended_leader_wakes_without_its_leadership_and_does_not_campaign() {
    let (cluster, old) = cluster_with_leader();

    let lines_before = cluster.suspend(&old);
    let new = wait_for("a successor that leads alone", || cluster.leader(&[&old]));
    let term = elected_in(&cluster, &new);

    cluster.resume(&old);
    wait_for("the old leader to follow the new one", || {
        any_contains(&cluster.lines_after(&old, lines_before), &format!("leader {new} of T{term}"))
            .then_some(())
    });

    let output = cluster.lines_after(&old, lines_before);
    assert!(any_contains(&output, "paused for"), "{output:#?}");
    let ended_at =
        output.iter().position(|line| line.contains("leadership ended: paused past the lease"));
    let followed_at =
        output.iter().position(|line| line.contains(&format!("leader {new} of T{term}")));
    assert!(
        ended_at.is_some() && ended_at < followed_at,
        "it gave up by itself, before it heard of the other: {output:#?}"
    );

    // There was no time to ask the work to end: it was dropped.
    wait_for("its work to end", || {
        any_contains(&cluster.lines_after(&old, lines_before), "work ended under T").then_some(())
    });
    assert!(
        !any_contains(&cluster.lines_after(&old, lines_before), "campaign"),
        "{:#?}",
        cluster.lines_after(&old, lines_before)
    );
    assert_eq!(cluster.leader(&[&old]), Some(new), "nobody was disturbed");
}

#[test]
fn a_resumed_follower_reads_queued_heartbeats_before_it_campaigns() {
    let (mut cluster, leader) = cluster_with_leader();
    let term = elected_in(&cluster, &leader);
    let follower = ["a", "b", "c"].into_iter().find(|id| *id != leader).expect("a follower");

    let lines_before = cluster.suspend(follower);
    // Twice the longest election timeout of these members.
    let (began, longest) = (Instant::now(), Duration::from_secs(3));
    wait_for("its election timeout to pass", || (began.elapsed() > longest * 2).then_some(()));

    cluster.resume(follower);
    wait_for("it to notice", || {
        any_contains(&cluster.lines_after(follower, lines_before), "paused for").then_some(())
    });

    // A handover takes exactly one term, so any higher term would show an election in between.
    cluster.terminate(&leader);
    let next = wait_for("a hand-over", || cluster.leader(&[&leader]));
    assert!(cluster.wait_for_exit(&leader).success());
    assert_eq!(elected_in(&cluster, &next), term + 1);

    let output = cluster.lines_after(follower, lines_before);
    let resumed_ms = output
        .iter()
        .find(|line| line.contains("paused for"))
        .map(|line| time_of(line))
        .expect("it noticed");
    // After the stall it must wait 270 ms: one heartbeat interval of 250 ms, and 20 ms for delivery.
    let too_soon =
        |line: &&String| line.contains("(election timeout") && time_of(line) < resumed_ms + 270.0;
    assert!(
        !output.iter().any(|line| too_soon(&line)),
        "it campaigned before it listened: {output:#?}"
    );
}

/// Returns the timestamp of a line, in milliseconds.
fn time_of(line: &str) -> f64 {
    line.split("ms")
        .next()
        .and_then(|number| number.trim().parse().ok())
        .expect("a line begins with its time")
}
