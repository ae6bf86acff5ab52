//! What tests and other callers do with the API. Each check gets a runtime as `#[tokio::test]` builds it, and all run side by side.
//! PORT is the first of 6 ports. Without arguments, it runs the checks that must pass.

use std::time::{Duration, Instant};

use hustings::testing::TestCluster;
use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector, ElectorBuilder, Leadership, NodeId, Service};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{sleep, timeout};

const MS: Duration = Duration::from_millis(1);
const HEALTHY: [&str; 9] = [
    "services",
    "services_left",
    "paused_cluster",
    "paused_service",
    "cancelled_start",
    "cancelled_calls",
    "campaign_in_select",
    "watch_ends",
    "restarted",
];

fn main() {
    let given: Vec<String> = std::env::args().skip(1).collect();
    let names = if given.is_empty() { HEALTHY.map(String::from).to_vec() } else { given };
    std::thread::scope(|scope| {
        for name in &names {
            scope.spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .start_paused(name.starts_with("paused"))
                    .build()
                    .unwrap();
                let began = Instant::now();
                runtime.block_on(check(name)).expect(name);
                let ran = began.elapsed();
                drop(runtime);
                println!(
                    "{name}: ok in {} ms, and {} ms to drop the runtime",
                    ran.as_millis(),
                    (began.elapsed() - ran).as_millis()
                );
            });
        }
    });
}

fn in_memory(names: &[&str]) -> Vec<ElectorBuilder> {
    let network = MemoryNetwork::new(1);
    let member = |name: &&str| {
        Elector::builder()
            .cluster("desk")
            .node(*name)
            .members(names.to_vec())
            .volatile()
            .transport(network.transport(&NodeId::new(*name).unwrap()))
    };
    names.iter().map(|name| member(name).tolerate_pauses(1000 * MS)).collect()
}

fn on_disk(offset: u16) -> ElectorBuilder {
    let address =
        format!("127.0.0.1:{}", std::env::var("PORT").unwrap().parse::<u16>().unwrap() + offset);
    Elector::builder()
        .cluster("desk")
        .node("a")
        .listen(&address)
        .peers([("a", &address)])
        .data_dir(format!("data{offset}"))
        .tolerate_pauses(1000 * MS)
}

fn resources() -> [usize; 2] {
    ["task", "fd"].map(|kind| std::fs::read_dir(format!("/proc/self/{kind}")).unwrap().count())
}

async fn check(name: &str) -> Result<(), BoxError> {
    let (sender, mut worked) = unbounded_channel();
    let work = move |lead: Leadership| {
        let sender = sender.clone();
        async move {
            sender.send(lead.node().clone())?;
            Err::<(), BoxError>(lead.lost().await.into())
        }
    };

    match name {
        "services" | "services_left" => {
            let mut members = Vec::new();
            for member in in_memory(&["a", "b", "c"]) {
                members.push(tokio::spawn(Service::start(member).await?.run(work.clone())));
            }
            let first = worked.recv().await.unwrap();
            if name == "services" {
                members[usize::from(first.as_str().as_bytes()[0] - b'a')].abort();
                assert_ne!(worked.recv().await, Some(first));
            }
        }
        "paused_cluster" => {
            let cluster = TestCluster::builder(3)
                .configure(|_, member| member.tolerate_pauses(2000 * MS))
                .start(work)
                .await?;
            let first = worked.recv().await.unwrap();
            sleep(60_000 * MS).await;
            cluster.kill(&first).await;
            assert_ne!(worked.recv().await, Some(first));
        }
        "paused_service" => {
            tokio::spawn(Service::start(on_disk(0)).await?.run(work));
            worked.recv().await;
            sleep(3_600_000 * MS).await;
        }
        "cancelled_start" => {
            for wait in [0, 1, 2, 4, 8, 16, 32] {
                if let Ok(started) = timeout(wait * MS, on_disk(1).start()).await {
                    started?.shutdown().await;
                }
            }
            on_disk(1).start().await?.shutdown().await;
        }
        "cancelled_calls" => {
            let elector = on_disk(2).start().await?;
            let lead = loop {
                if let Ok(lead) = timeout(MS, elector.campaign()).await {
                    break lead?;
                }
            };
            let _ = timeout(Duration::ZERO, elector.proclaim("first")).await;
            elector.proclaim("second").await?;
            assert!(lead.is_valid() && elector.proclaimed().unwrap() == "second");
            drop(lead);
            let _ = timeout(Duration::ZERO, elector.shutdown()).await;
            timeout(20_000 * MS, elector.stopped()).await?;
        }
        // `campaign` is one branch of a `select!` loop, whose other branch takes time.
        "campaign_in_select" => {
            let mut members = tokio::task::JoinSet::new();
            for member in in_memory(&["a", "b", "c"]) {
                let elector = member.start().await?;
                members.spawn(async move {
                    loop {
                        tokio::select! {
                            lead = elector.campaign() => return lead.map(|lead| lead.fence()),
                            () = sleep(20 * MS) => sleep(50 * MS).await,
                        }
                    }
                });
            }
            println!("{:?}", timeout(30_000 * MS, members.join_next()).await?);
        }
        "watch_ends" => {
            let elector = on_disk(3).start().await?;
            let (mut watch, mut events) = (elector.watch(), elector.events());
            watch.wait_for(|view| view.leader.is_some()).await;
            tokio::spawn(async move { elector.shutdown().await }).await?;
            timeout(9000 * MS, async {
                while watch.changed().await.is_some() || events.next().await.is_some() {}
            })
            .await?;
            assert_eq!(watch.current().leader, None);
        }
        "restarted" => {
            let mut last = None;
            for _ in 0..3 {
                let elector = on_disk(4).start().await?;
                assert!(elector.leadership().is_none());
                let fence = Some(elector.campaign().await?.fence());
                assert!(fence > std::mem::replace(&mut last, fence));
                elector.shutdown().await;
            }
        }
        "leaks" => {
            for round in 0..=100 {
                Service::start(on_disk(5)).await?.until(sleep(10 * MS)).run(work.clone()).await?;
                if round % 50 == 0 {
                    sleep(1000 * MS).await;
                    println!(
                        "threads and files {:?}, tasks {}",
                        resources(),
                        tokio::runtime::Handle::current().metrics().num_alive_tasks()
                    );
                }
            }
        }
        _ => return Err("unknown check".into()),
    }
    Ok(())
}
