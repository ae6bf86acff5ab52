//! A leader that loses its lease says that work still runs only if the application's code does.

use std::time::Duration;

use hustings::event::EventKind;
use hustings::internal::{Ending, Plan, schedule};
use hustings::jobs::{Job, Jobs};
use hustings::transport::memory::MemoryNetwork;
use hustings::{Elector, Leadership, Timing};
use tokio::sync::mpsc::unbounded_channel;
use tokio::sync::oneshot;

use crate::support::electors::node;
use crate::support::fakes::Recorder;
use crate::support::waiting::until;
use crate::support::{log, virtual_time};

const SECOND: Duration = Duration::from_secs(1);

/// The statements of a leader about its work.
#[derive(Debug, PartialEq)]
struct Claims {
    /// An event has `work_running`, which the log, the journal and spans repeat.
    runs_at_loss: bool,
    /// The log warns that the work has outlived the lease.
    outlives_lease: bool,
}

const NONE: Claims = Claims { runs_at_loss: false, outlives_lease: false };
const BOTH: Claims = Claims { runs_at_loss: true, outlives_lease: true };

/// The leader of three members. It alone campaigns.
struct Leader {
    group: &'static str,
    network: MemoryNetwork,
    members: Vec<Elector>,
    recorder: Recorder,
}

impl Leader {
    async fn start(group: &'static str) -> (Leader, Leadership) {
        let leader = Leader::start_members(group).await;
        let lead = leader.members[0].campaign().await.unwrap();
        (leader, lead)
    }

    /// The log is shared, so each test needs a `group` of its own.
    async fn start_members(group: &'static str) -> Leader {
        log::start();
        let network = MemoryNetwork::new(1);
        let recorder = Recorder::default();
        let members = virtual_time::members_with(&network, 3, |at, builder| {
            let builder = builder.group(group).timing(Timing::of(SECOND));
            if at == 0 { builder.observer(recorder.clone()) } else { builder.witness() }
        });
        let members = members.await;
        Leader { group, network, members, recorder }
    }

    fn isolate(&self) {
        self.network.isolate(&node(0), &[node(1), node(2)]);
    }

    /// Lets a scheduler commit its table first, so that it waits only for a due time.
    async fn isolate_when_idle(&self) {
        until("the job table", || self.members[0].proclaimed()).await;
        self.isolate();
    }

    async fn claims(self) -> Claims {
        let has_ended = |kind: &EventKind| matches!(kind, EventKind::LeadershipEnded { .. });
        until("the end of the leadership", || self.recorder.saw(has_ended)).await;
        tokio::time::advance(SECOND * 3).await;
        self.members[0].shutdown().await;

        let runs_at_loss = self.recorder.saw(|kind| {
            matches!(
                kind,
                EventKind::LeadershipEnded { work_running: true, .. }
                    | EventKind::GuardRevoked { work_running: true, .. }
            )
        });
        let warnings = log::lines(|line| {
            line.field("group") == self.group
                && line.field("message").contains("still running after its lease ended")
        });
        Claims { runs_at_loss, outlives_lease: !warnings.is_empty() }
    }
}

fn idle_jobs() -> Jobs {
    Jobs::new([Job::scheduled("nightly", "@daily", |_, _| async { Ok(()) })]).unwrap()
}

#[tokio::test]
async fn an_idle_scheduler_is_no_work() {
    let (leader, lead) = Leader::start("idle").await;
    tokio::spawn(idle_jobs().run(lead));
    leader.isolate_when_idle().await;

    assert_eq!(leader.claims().await, NONE);
}

#[tokio::test]
async fn a_scheduler_that_waits_for_the_commit_of_an_outcome_is_no_work() {
    let (leader, lead) = Leader::start("committing").await;
    let (started, mut starts) = unbounded_channel();
    let job = Job::scheduled("report", "5s", move |_, _| {
        let (end, ended) = oneshot::channel::<()>();
        started.send(end).unwrap();
        async { Ok(ended.await?) }
    });
    tokio::spawn(Jobs::new([job]).unwrap().run(lead));

    let end = starts.recv().await.unwrap();
    leader.isolate();
    end.send(()).unwrap();

    assert_eq!(leader.claims().await, NONE);
}

#[tokio::test]
async fn a_scheduler_that_is_dropped_at_the_deadline_is_no_work() {
    let leader = Leader::start_members("dropped").await;
    let elector = leader.members[0].clone();
    let jobs = idle_jobs();
    tokio::spawn(async move { elector.while_leader(|lead| jobs.run(lead)).await });

    leader.isolate_when_idle().await;

    assert_eq!(leader.claims().await, NONE);
}

#[tokio::test]
async fn an_attempt_that_outlives_the_lease_is_reported() {
    let (leader, lead) = Leader::start("attempt").await;
    let mut plan = Plan::default();
    plan.add("report", Some("5s"), None, None).unwrap();
    let (sender, mut attempts) = unbounded_channel();
    tokio::spawn(async move { schedule(&lead, &plan, sender).await });

    let attempt = attempts.recv().await.unwrap();
    leader.isolate();

    assert_eq!(leader.claims().await, BOTH);
    attempt.end(Ending::Returned);
}

#[tokio::test]
async fn plain_work_that_outlives_the_lease_is_reported() {
    let (leader, _lead) = Leader::start("plain").await;
    leader.isolate();

    assert_eq!(leader.claims().await, BOTH);
}

#[tokio::test]
async fn plain_work_in_another_call_than_the_scheduler_is_reported() {
    let (leader, lead) = Leader::start("beside").await;
    let _other = leader.members[0].campaign().await.unwrap();
    tokio::spawn(idle_jobs().run(lead));
    leader.isolate();

    assert_eq!(leader.claims().await, BOTH);
}

#[tokio::test]
async fn plain_work_that_follows_the_scheduler_is_reported() {
    let (leader, lead) = Leader::start("after").await;
    let scheduler = tokio::spawn(idle_jobs().run(lead.clone()));
    leader.isolate_when_idle().await;
    scheduler.await.unwrap().unwrap();

    assert!(leader.claims().await.outlives_lease);
}

#[tokio::test]
async fn plain_work_that_has_dropped_the_scheduler_is_reported() {
    let (leader, lead) = Leader::start("instead").await;
    let scheduler = tokio::spawn(idle_jobs().run(lead.clone()));
    leader.isolate_when_idle().await;
    scheduler.abort();

    assert_eq!(leader.claims().await, BOTH);
}
