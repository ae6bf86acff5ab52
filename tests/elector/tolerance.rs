//! Tests the `tolerate_pauses` setting, including invalid values and a change by rolling restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hustings::config::{ConfigError, Timing};
use hustings::elector::{Elector, ElectorBuilder, StartError};
use hustings::transport::memory::MemoryNetwork;

use crate::support::electors::node;
use crate::support::virtual_time;
use crate::support::waiting::{until, until_told};

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn plain(network: &MemoryNetwork, size: usize, at: usize) -> ElectorBuilder {
    virtual_time::apply(Elector::builder())
        .cluster("test")
        .node(node(at).as_str())
        .members((0..size).map(|at| node(at).to_string()))
        .transport(network.transport(&node(at)))
}

fn alone() -> ElectorBuilder {
    plain(&MemoryNetwork::new(1), 1, 0).volatile()
}

/// Also checks that nothing was written.
async fn refusal(builder: ElectorBuilder) -> ConfigError {
    let parent = tempfile::tempdir().expect("a directory");
    let data = parent.path().join("data");
    let Err(StartError::Config(error)) = builder.data_dir(&data).start().await else {
        panic!("not refused for its configuration")
    };
    assert!(!data.exists());
    error
}

#[tokio::test]
async fn a_tolerance_out_of_range_is_refused() {
    for pause in [Duration::ZERO, Duration::from_nanos(1), ms(2), ms(2_000_000), Duration::MAX] {
        let error = refusal(alone().tolerate_pauses(pause)).await;
        assert!(error.to_string().contains("tolerate_pauses 2000ms would work"), "{error}");
        assert!(alone().tolerate_pauses(pause).start_groups(["a", "b"]).await.is_err());
    }
}

#[tokio::test]
async fn a_contradiction_is_refused_in_either_order_with_a_value_that_works() {
    let (pause, timing) = (ms(2_000), || Timing::of(ms(500)));
    let error = refusal(alone().timing(timing()).tolerate_pauses(pause)).await;
    assert_eq!(error, refusal(alone().tolerate_pauses(pause).timing(timing())).await);
    let ConfigError::ToleranceAndTiming { borne, .. } = error else { panic!("{error}") };
    let kept = alone().timing(timing()).tolerate_pauses(borne.0).start().await.expect("as advised");
    assert_eq!(kept.status().await.promise_ms, Some(1_500));

    for fastest in [Duration::ZERO, ms(10), ms(500)] {
        let error = refusal(alone().fastest_heartbeat(fastest).tolerate_pauses(pause)).await;
        let ConfigError::ToleranceAndFastestHeartbeat { heartbeat, .. } = error else {
            panic!("{error}")
        };
        let advised = alone().tolerate_pauses(pause).fastest_heartbeat(heartbeat.0);
        advised.start().await.expect("as advised");
    }
}

#[tokio::test]
async fn the_tolerance_applies_to_every_group() {
    // `promise` is the expected lease grant in milliseconds. Above 50 groups, heartbeats are not
    // resent, so the same tolerance needs a longer grant.
    for (count, promise) in [(2, 2_635), (60, 2_828)] {
        let names = (0..count).map(|at| format!("g{at}"));
        let groups = alone().tolerate_pauses(ms(2_000)).start_groups(names).await.expect("a start");
        let status = groups[count - 1].status().await;
        assert_eq!((status.heartbeat_ms, status.promise_ms), (Some(250), Some(promise)));
    }
}

/// Counts the members that are running work, and how often work started while other work ran.
#[derive(Default)]
struct Workers {
    now: AtomicUsize,
    overlaps: AtomicUsize,
}

struct Working(Arc<Workers>);

impl Drop for Working {
    fn drop(&mut self) {
        self.0.now.fetch_sub(1, Ordering::SeqCst);
    }
}

async fn work(elector: Elector, workers: Arc<Workers>) {
    let _ = elector
        .while_leader(|lead| {
            let workers = workers.clone();
            async move {
                let others = workers.now.fetch_add(1, Ordering::SeqCst);
                let _working = Working(workers.clone());
                if others > 0 {
                    workers.overlaps.fetch_add(1, Ordering::SeqCst);
                }
                lead.lost().await;
                Ok(())
            }
        })
        .await;
}

#[tokio::test]
async fn a_rolling_restart_moves_a_cluster_to_a_tolerance_and_back() {
    let (network, workers) = (MemoryNetwork::new(1), Arc::new(Workers::default()));
    let data = tempfile::tempdir().expect("a directory");
    let start = async |at: usize, tolerates: bool| {
        let builder = plain(&network, 3, at).data_dir(data.path().join(at.to_string()));
        let builder = if tolerates {
            builder.tolerate_pauses(ms(600))
        } else {
            builder.fastest_heartbeat(ms(10))
        };
        let elector = builder.start().await.expect("it starts");
        tokio::spawn(work(elector.clone(), workers.clone()));
        elector
    };
    let is_settled = |electors: &[Elector]| {
        let are_ready = electors.iter().all(|elector| elector.readiness().is_ready());
        are_ready && workers.now.load(Ordering::SeqCst) == 1
    };
    let mut electors = [start(0, false).await, start(1, false).await, start(2, false).await];
    // `heartbeats` is the expected heartbeat interval in milliseconds. With a tolerance it is an
    // eighth of the tolerated pause.
    for (tolerates, heartbeats) in [(true, 75..=75), (false, 10..=50)] {
        for at in 0..3 {
            until("ready members and work", || is_settled(&electors)).await;
            electors[at].shutdown().await;
            electors[at] = start(at, tolerates).await;
        }
        until("ready members and work", || is_settled(&electors)).await;
        for elector in &electors {
            let heartbeat =
                async || elector.status().await.heartbeat_ms.filter(|ms| heartbeats.contains(ms));
            until_told("the new timing", heartbeat).await;
        }
    }
    assert_eq!(workers.overlaps.load(Ordering::SeqCst), 0);
}

/// A TCP forwarder that is slow to connect stands in for an overloaded peer.
#[cfg(feature = "grpc")]
#[tokio::test]
async fn members_connect_although_each_handshake_takes_a_second() {
    use tokio::net::{TcpListener, TcpStream};

    let listens = [(); 2].map(|()| crate::support::ports::free());
    let mut peers = Vec::new();
    for (at, to) in listens.clone().into_iter().enumerate() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        peers.push((format!("n{at}"), listener.local_addr().expect("an address").to_string()));
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let to = to.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    let mut member = TcpStream::connect(to).await?;
                    tokio::io::copy_bidirectional(&mut client, &mut member).await
                });
            }
        });
    }
    let mut members = Vec::new();
    for ((name, _), listen) in peers.iter().zip(listens) {
        let builder = hustings::Elector::builder().cluster("slow").node(name).listen(listen);
        let builder = builder.peers(peers.clone()).volatile();
        let started = builder.tolerate_pauses(Duration::from_secs(2)).start().await;
        members.push(started.expect("it starts"));
    }
    crate::support::site::ready(&members).await;
}

#[cfg(all(feature = "sim", feature = "grpc"))]
#[tokio::test]
async fn a_sole_voter_reports_only_the_pauses_that_the_default_tolerance_would() {
    use hustings::event::EventKind;

    let recorder = crate::support::fakes::Recorder::default();
    let builder = alone().timing(Timing::of(ms(10))).observer(recorder.clone());
    let elector = builder.start().await.expect("a start");
    until("it leads", || elector.leader().is_some()).await;

    for (pause, is_reported) in [(ms(200), false), (ms(5_000), true)] {
        tokio::time::advance(pause).await;
        tokio::time::sleep(ms(100)).await;
        let has_reported = recorder.saw(|kind| matches!(kind, EventKind::Paused { .. }));
        assert_eq!(has_reported, is_reported, "{pause:?}");
    }
}
