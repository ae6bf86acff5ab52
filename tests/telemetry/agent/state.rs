//! What an agent says of itself, as the status of its member.

use hustings::agent::{Activity, AgentState};
use hustings::elector::STATUS_LEN_MAX;

#[test]
fn a_state_reads_as_a_person_would_say_it() {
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
