//! Three electors on a network in memory. The leader is killed, and another takes over.
//!
//! ```text
//! cargo run --example failover
//! ```

#![allow(clippy::print_stdout, reason = "the example reports what happens")]

use hustings::config::Timing;
use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector, NodeId};

const NAMES: [&str; 3] = ["a", "b", "c"];

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    // A real member needs `data_dir` in place of `volatile`, which forgets its votes.
    let network = MemoryNetwork::new(1);
    let mut members = Vec::new();
    for name in NAMES {
        let builder = Elector::builder().cluster("example").node(name).members(NAMES).volatile();
        // This fails over in 150 ms. Without it, a member tolerates pauses of 2 s.
        let builder = builder.timing(Timing::default());
        members.push(builder.transport(network.transport(&NodeId::new(name)?)).start().await?);
    }

    let first = next_leader(&members[0], None).await?;
    network.kill(&first);
    println!("{first} is killed");

    let survivor = &members[usize::from(first.as_str() == NAMES[0])];
    next_leader(survivor, Some(&first)).await?;
    Ok(())
}

/// Waits until `member` knows a leader other than `former`.
async fn next_leader(member: &Elector, former: Option<&NodeId>) -> Result<NodeId, BoxError> {
    let mut views = member.watch();
    let view = views.wait_for(|view| view.leader.is_some() && view.leader.as_ref() != former).await;
    let (leader, term) =
        view.and_then(|view| Some((view.leader?, view.term))).ok_or("it stopped")?;

    println!("{leader} leads term {}", term.0);
    Ok(leader)
}
