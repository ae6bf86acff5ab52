//! Tests that work which was asked to stop can still store a checkpoint with `proclaim`, and that
//! its successor reads it.
//!
//! The job starts on member 0. In `Worker(400)` and `Witness(1)`, the number is the time of that
//! member's disk calls in milliseconds.

use hustings::elector::ElectorBuilder;
use tokio::time::{Instant, sleep, timeout};

use crate::support::electors::node;
use crate::support::service::Member::{Witness, Worker};
use crate::support::service::{Job, SECOND, Service, ms, run_case, timing};
use crate::support::waiting::{patiently, until};

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Stop {
    Shutdown,
    Transfer,
    Resignation,
    Drain,
    Failback,
}

impl Stop {
    pub(super) const ALL: [Stop; 5] =
        [Stop::Shutdown, Stop::Transfer, Stop::Resignation, Stop::Drain, Stop::Failback];

    pub(super) fn configure(self, at: usize, builder: ElectorBuilder) -> ElectorBuilder {
        if self != Stop::Failback {
            return builder;
        }
        builder.priority(if at == 2 { 200 } else { 100 }).failback_after(5 * SECOND)
    }

    /// Returns when the job has been asked to stop.
    pub(super) async fn ask(self, service: &Service, job: &Job) {
        let leader = service.electors[job.at].clone();
        match self {
            Stop::Shutdown => drop(service.stop_after(job.at, ms(0))),
            Stop::Transfer => drop(job.lead.transfer_to(Some(node(2)))),
            Stop::Resignation => job.lead.resign(),
            Stop::Drain => drop(tokio::spawn(async move { leader.drain().await })),
            Stop::Failback => {}
        }
        patiently(job.lead.lost()).await;
    }
}

/// The witness commits the checkpoint long before the successor has stored it.
#[test]
fn the_successor_reads_the_checkpoint_and_keeps_its_place() {
    for stop in Stop::ALL {
        run_case(async {
            let members = [Worker(1), Witness(1), Worker(400)];
            let configure = |at, builder| stop.configure(at, builder);
            let (mut service, job) = Service::start_with(&members, configure).await;
            stop.ask(&service, &job).await;

            let proclaimed = timeout(ms(50), service.electors[0].proclaim("done")).await;
            assert_eq!(proclaimed, Ok(Ok(())), "{stop:?}");
            job.finish.cancel();

            let next = service.next_job().await;
            assert_eq!((next.at, next.checkpoint), (2, Some("done".into())), "{stop:?}");
            assert_eq!(next.lead.fence().get(), job.lead.fence().get() + 1, "{stop:?}");
        });
    }
}

#[tokio::test]
async fn values_still_in_flight_when_the_work_ends_are_committed() {
    let (mut service, job) = Service::start(&[Worker(50); 3]).await;
    Stop::Shutdown.ask(&service, &job).await;

    let leader = &service.electors[0];
    let finish = async { job.finish.cancel() };
    let results = tokio::join!(biased; leader.proclaim("first"), leader.proclaim("last"), finish);

    assert_eq!(results, (Ok(()), Ok(()), ()));
    assert_eq!(service.next_job().await.checkpoint, Some("last".into()));
}

#[tokio::test]
async fn work_that_proclaims_without_a_pause_does_not_block_a_transfer() {
    let (mut service, job) = Service::start(&[Worker(5), Worker(5), Worker(40)]).await;
    let leader = service.electors[0].clone();

    let count_up = async {
        let mut count = 0;
        while job.lead.is_valid() {
            count += 1;
            leader.proclaim(count.to_string()).await.expect("the value commits");
        }
        job.finish.cancel();
        count
    };
    let transfer = async {
        sleep(ms(100)).await;
        leader.transfer_to(Some(node(2))).await.expect("the transfer completes")
    };
    let (count, _) = patiently(async { tokio::join!(count_up, transfer) }).await;

    assert_eq!(service.next_job().await.checkpoint, Some(count.to_string().into()));
}

#[test]
fn the_wait_for_a_dead_successor_is_bounded() {
    let half_a_timeout = timing().election_timeout_min / 2;
    for (third, limit) in [(Worker(1), ms(150)), (Witness(1), half_a_timeout)] {
        run_case(async {
            let (service, job) = Service::start(&[Worker(1), Worker(1), third]).await;
            Stop::Shutdown.ask(&service, &job).await;
            service.isolate(1);
            service.electors[0].proclaim("done").await.expect("the value commits");

            let ended_at = Instant::now();
            job.finish.cancel();
            until("the third member campaigns", || {
                service.electors[2].view().term > job.lead.fence().term()
            })
            .await;
            assert!(ended_at.elapsed() < limit + ms(100), "{third:?}: {:?}", ended_at.elapsed());
        });
    }
}
