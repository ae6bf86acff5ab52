//! Tests that a running job can finish after its leader is asked to stop. Covers `holds_lease`,
//! `lease_lost`, `sleep` and `ticker`.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::elector::{Elector, ElectorBuilder, Fence, Leadership, LossCause, OnStall};
use hustings::event::Event;
use hustings::message::{Request, RequestBody, RequestId};
use hustings::types::{Term, Time, TraceContext};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::support::cluster::MemoryCluster;
use crate::support::electors::node;
use crate::support::virtual_time;
use crate::support::waiting::{patiently, until};
use tokio::time::Instant;

const HOUR: Duration = Duration::from_hours(1);

/// Three members whose work is one job, which runs until the test finishes it.
struct Jobs {
    cluster: MemoryCluster,
    begun: mpsc::UnboundedReceiver<Job>,
}

struct Job {
    at: usize,
    lead: Leadership,
    finish: CancellationToken,
}

#[derive(Debug, Clone, Copy)]
enum Stop {
    Shutdown,
    Resign,
    Transfer,
}

impl Jobs {
    async fn start(change: impl Fn(ElectorBuilder) -> ElectorBuilder) -> (Jobs, Job) {
        let build = |_, builder: ElectorBuilder| {
            change(builder.timing(virtual_time::timing()).drain_limit(HOUR))
        };
        let cluster = MemoryCluster::start_with(3, build).await;
        let (begin, begun) = mpsc::unbounded_channel();
        for (at, elector) in cluster.electors.iter().cloned().enumerate() {
            let begin = begin.clone();
            let work = move |lead| {
                let finish = CancellationToken::new();
                let _ = begin.send(Job { at, lead, finish: finish.clone() });
                async move {
                    finish.cancelled().await;
                    Ok(())
                }
            };
            tokio::spawn(async move { elector.while_leader(work).await });
        }
        let mut jobs = Jobs { cluster, begun };
        let job = patiently(jobs.begun.recv()).await.expect("work begins");
        (jobs, job)
    }

    async fn ask(&self, job: &Job, stop: Stop) {
        let elector = self.cluster.electors[job.at].clone();
        match stop {
            Stop::Shutdown => drop(tokio::spawn(async move { elector.shutdown().await })),
            Stop::Resign => job.lead.resign(),
            Stop::Transfer => drop(job.lead.transfer_to(None)),
        }
        patiently(job.lead.lost()).await;
        assert!(!job.lead.is_valid() && job.lead.holds_lease(), "{stop:?}");
    }

    /// Waits for exclusive work of a later term. The former job has lost its lease by then.
    async fn succeed(&mut self, former: &Job) -> LossCause {
        let cause = tokio::select! {
            biased;
            cause = former.lead.lease_lost() => cause,
            _ = patiently(self.begun.recv()) => panic!("a successor works, and the lease is held"),
        };
        assert!(!former.lead.holds_lease());
        let next = patiently(self.begun.recv()).await.expect("work begins again");
        assert!(next.lead.fence().get() > former.lead.fence().get());
        assert!(!former.lead.holds_lease(), "the first false is final");
        assert_eq!(former.lead.lease_lost().await, cause);
        cause
    }
}

async fn finishes_after(stop: Stop, length: Duration) {
    let (mut jobs, job) = Jobs::start(|builder| builder).await;
    jobs.ask(&job, stop).await;
    tokio::select! {
        cause = job.lead.lease_lost() => panic!("{stop:?}: lost for {cause}"),
        _ = jobs.begun.recv() => panic!("{stop:?}: other work began"),
        () = tokio::time::sleep(length) => {}
    }
    let lead = &job.lead;
    assert!(lead.holds_lease());
    for elector in &jobs.cluster.electors {
        assert_eq!(elector.view().leader, Some(node(job.at)), "{stop:?}: no hand-over yet");
    }
    let mut headers = BTreeMap::new();
    lead.inject(&mut headers);
    assert_eq!(Fence::from_carrier("test", "main", &headers), Ok(lead.fence()));
    assert!(!lead.is_exclusive() && lead.valid_until() == Time::ZERO);
    assert!(lead.verify().await.is_err() && jobs.cluster.electors[job.at].leadership().is_none());
    job.finish.cancel();
    assert_eq!(jobs.succeed(&job).await, LossCause::WorkEnded);
}

#[tokio::test]
async fn the_lease_is_renewed_until_the_job_has_finished() {
    let length = virtual_time::timing().promise * 3;
    tokio::join!(
        finishes_after(Stop::Shutdown, length),
        finishes_after(Stop::Resign, length),
        finishes_after(Stop::Transfer, length),
    );
}

#[tokio::test]
async fn a_job_of_twenty_seconds_finishes_during_a_shutdown() {
    finishes_after(Stop::Shutdown, Duration::from_secs(20)).await;
}

#[tokio::test]
async fn a_partition_ends_the_lease_before_a_successor_works() {
    let cut = async |stop: Option<Stop>| {
        let (mut jobs, job) = Jobs::start(|builder| builder).await;
        if let Some(stop) = stop {
            jobs.ask(&job, stop).await;
        }
        jobs.cluster.isolate(job.at);
        let cause = jobs.succeed(&job).await;
        assert_matches!(cause, LossCause::LeaseLapsed | LossCause::Ended(_), "{stop:?}: {cause}");
    };
    tokio::join!(
        cut(None),
        cut(Some(Stop::Shutdown)),
        cut(Some(Stop::Resign)),
        cut(Some(Stop::Transfer))
    );
}

#[tokio::test]
async fn the_drain_limit_ends_the_lease() {
    let limit = Duration::from_secs(1);
    let (mut jobs, job) = Jobs::start(|builder| builder.drain_limit(limit)).await;
    let asked = Instant::now();
    jobs.ask(&job, Stop::Shutdown).await;
    assert_eq!(jobs.succeed(&job).await, LossCause::DrainLimit);
    assert!(asked.elapsed() >= limit);
}

#[tokio::test]
async fn stalled_work_holds_its_lease_until_the_drain_limit() {
    let limit = Duration::from_secs(1);
    let change =
        |builder: ElectorBuilder| builder.drain_limit(limit).work_timeout(limit, OnStall::HandOver);
    let (mut jobs, job) = Jobs::start(change).await;
    assert_eq!(patiently(job.lead.lost()).await, LossCause::WorkStalled);
    assert!(job.lead.holds_lease());
    assert_eq!(jobs.succeed(&job).await, LossCause::DrainLimit);
}

#[tokio::test]
async fn a_higher_term_ends_the_lease_before_the_leader_answers() {
    let identities = Arc::new(Mutex::new(BTreeMap::new()));
    let note = |builder: ElectorBuilder| {
        let identities = identities.clone();
        builder.observer(move |event: &Event| {
            identities.lock().unwrap().insert(event.who.node.clone(), event.who.clone());
        })
    };
    let (jobs, job) = Jobs::start(note).await;
    jobs.ask(&job, Stop::Resign).await;
    let other = node((job.at + 1) % 3);
    until("it follows", || jobs.cluster.electors[(job.at + 1) % 3].view().leader.is_some()).await;
    let from = until("it is known", || identities.lock().unwrap().get(&other).cloned()).await;
    let body = RequestBody::AppendEntries {
        promise: virtual_time::timing().promise,
        record: None,
        committed: None,
        rank: None,
        election: TraceContext::NONE,
        advertised: None,
        timing: None,
    };
    let term = Term(job.lead.fence().get() + 1);
    let request = Request::new(from, node(job.at), RequestId(1), term, body);
    let leader = &jobs.cluster.electors[job.at];
    leader.handle(request, TraceContext::NONE, Some(other)).await.expect("an answer");
    assert!(!job.lead.holds_lease());
    assert_matches!(job.lead.lease_lost().await, LossCause::Ended(_));
}

async fn alone() -> Elector {
    virtual_time::single(|builder| builder.timing(virtual_time::timing()).drain_limit(HOUR)).await
}

#[tokio::test]
async fn sleep_and_tick_return_when_asked_to_stop() {
    let elector = alone().await;
    let lead = patiently(elector.campaign()).await.expect("it leads");
    let (began, nap) = (Instant::now(), Duration::from_millis(20));
    assert_eq!(lead.sleep(nap).await, Ok(()));
    assert!(began.elapsed() >= nap);
    let mut ticker = lead.ticker(HOUR);
    assert_eq!(patiently(ticker.tick()).await, Ok(()), "the first tick is at once");
    let waits = async {
        tokio::join!(biased; lead.sleep(Duration::MAX), ticker.tick(), async { lead.resign() })
    };
    let stopped = Err(LossCause::Resigning);
    assert_eq!(patiently(waits).await, (stopped, stopped, ()));
    assert_eq!(lead.sleep(Duration::ZERO).await, stopped);
    assert_eq!(lead.ticker(HOUR).tick().await, stopped, "no new job starts");
}

#[tokio::test]
async fn missed_ticks_are_not_made_up() {
    let elector = alone().await;
    let lead = patiently(elector.campaign()).await.expect("it leads");
    for (period, at_least) in
        [(20, 20), (0, 1)].map(|(a, b)| (Duration::from_millis(a), Duration::from_millis(b)))
    {
        let mut ticker = lead.ticker(period);
        ticker.tick().await.expect("it leads");
        tokio::time::sleep(at_least * 5).await;
        let resumed = Instant::now();
        ticker.tick().await.expect("it leads");
        ticker.tick().await.expect("it leads");
        assert!(resumed.elapsed() >= at_least, "a period of {period:?}");
    }
}

#[tokio::test]
async fn a_loop_that_sleeps_for_no_time_still_sees_the_signal() {
    let (elector, signal) = (alone().await, CancellationToken::new());
    let work = async |lead: Leadership| loop {
        signal.cancel();
        lead.sleep(Duration::ZERO).await?;
    };
    patiently(elector.while_leader_until(signal.cancelled(), work)).await.expect("an orderly end");
}
