//! The smallest election: three members in memory, and a plain `tracing` subscriber.

use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector, NodeId};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt::init();
    let (network, names) = (MemoryNetwork::new(1), ["a", "b", "c"]);
    let mut members = Vec::new();
    for name in names {
        let builder = Elector::builder().cluster("desk").node(name).members(names).volatile();
        members.push(builder.transport(network.transport(&NodeId::new(name)?)).start().await?);
    }

    let first = members[0]
        .watch()
        .wait_for(|view| view.leader.is_some())
        .await
        .ok_or("stopped")?
        .leader
        .unwrap();
    println!("first leader {first}");
    network.kill(&first);

    let mut watch = members[usize::from(first.as_str() == "a")].watch();
    let second = watch
        .wait_for(|view| view.leader.as_ref().is_some_and(|node| *node != first))
        .await
        .ok_or("stopped")?;
    println!("second leader {}", second.leader.unwrap());
    Ok(())
}
