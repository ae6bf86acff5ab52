//! An agent's state, published as its member's status.

use std::time::Duration;

use hustings::Elector;
use hustings::agent::{Activity, Agent, AgentState};
use hustings::elector::STATUS_LEN_MAX;
use hustings::testing::TestCluster;
use hustings::transport::memory::MemoryNetwork;
use tokio::time::sleep;

use super::spans::{attributes, exported};
use crate::support::virtual_time::builder;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_state_is_formatted_as_readable_text() {
    let state = AgentState::new(Activity::Working).goal("book trip-44").queue(3).done(12);
    assert_eq!(state.to_string(), "working queue=3 done=12 goal=book trip-44");
    let waits = state.waiting_for("planner-1").beliefs(7);
    let told = "waiting queue=3 done=12 beliefs=0000000000000007 for=planner-1 goal=book trip-44";
    assert_eq!(waits.to_string(), told);
    let nobody = waits.activity(Activity::Idle).goal("").waiting_for("");
    assert_eq!(nobody.to_string(), "waiting queue=3 done=12 beliefs=0000000000000007");
}

#[test]
fn a_state_always_fits_into_a_status() {
    let full = |node: &str, goal: &str| {
        let state = AgentState::new(Activity::Degraded).queue(u32::MAX).done(u32::MAX);
        state.beliefs(u64::MAX).waiting_for(node).goal(goal).to_string()
    };
    // The name of the awaited node appears whole or not at all. 182 bytes fit beside the other
    // fields, 253 do not, and a name with a space is left out.
    for (node, is_named) in
        [("n".repeat(182), true), ("n".repeat(253), false), ("a b".to_owned(), false)]
    {
        for goal in ["", "book", &"ü".repeat(200), &"\u{85}\n".repeat(200), &"g".repeat(10_000)] {
            let text = full(&node, goal);
            assert!(text.len() <= STATUS_LEN_MAX && !text.contains('\n'), "{text}");
            assert_eq!(
                text.contains(&format!(" for={node}")),
                is_named,
                "half a name is another's: {text}"
            );
            assert_eq!(text.contains(" for="), is_named, "{text}");
        }
    }
    assert_eq!(full("n1", &"g".repeat(10_000)).len(), STATUS_LEN_MAX, "a goal takes what is left");
}

#[tokio::test(start_paused = true)]
async fn a_status_that_the_work_set_ends_with_it() {
    let cluster = TestCluster::builder(3).configure(|_, it| it.tolerate_pauses(2 * SECOND));
    let cluster = cluster.start(async |lead| {
        let spawned = lead.clone();
        tokio::spawn(async move { spawned.set_status("working") }).await??;
        lead.lost().await;
        Ok(())
    });
    let cluster = cluster.await.unwrap();
    let status = async |elector: &Elector| {
        let state = elector.collective_state().await.unwrap();
        state.member(&elector.status().await.node).unwrap().status.as_deref().map(str::to_owned)
    };
    let first = cluster.leader().await;
    sleep(SECOND).await;
    assert_eq!(status(&cluster.elector(&first)).await.as_deref(), Some("working"));
    cluster.pause(&first, 10 * SECOND);
    sleep(20 * SECOND).await;
    assert_eq!(status(&cluster.elector(&first)).await, None);

    let elector = builder(&MemoryNetwork::new(1), 1, 0).start().await.unwrap();
    elector.set_status("version 2").unwrap();
    let work = elector.while_leader(async |_| {
        elector.set_status("working")?;
        assert_eq!(status(&elector).await.as_deref(), Some("working"));
        Ok(())
    });
    work.await.unwrap();
    assert_eq!(status(&elector).await.as_deref(), Some("version 2"));
}

#[test]
fn a_worker_publishes_each_change_repeats_it_and_withdraws_it() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    let spans = exported(|| {
        runtime.block_on(async {
            let publisher = Agent::new("writer").publish(&AgentState::new(Activity::Idle));
            (0..2).for_each(|_| publisher.set(&AgentState::new(Activity::Working)));
            sleep(25 * SECOND).await;
            drop(publisher);
            sleep(60 * SECOND).await;
        });
    });
    let activity = |span| attributes(span).get("agent.status").map(|text| text[..4].to_owned());
    let activities: Vec<_> = spans.iter().map(|span| activity(span).unwrap_or_default()).collect();
    // The spans are the first state, its one change, a repeat after 10 s and after 20 s, and the
    // withdrawal, which has no status.
    assert_eq!(activities, ["idle", "work", "work", "work", ""]);
}
