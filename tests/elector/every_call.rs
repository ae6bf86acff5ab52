//! Calls every public async method of `Elector` and `Leadership` in every role and phase. Each must
//! succeed or return its error within the time that the table states.

use std::time::Duration;

use hustings::elector::{DRAIN_LIMIT, Elector, Leadership};
use hustings::event::Role;
use hustings::types::TraceContext;
use tokio::time::{sleep, timeout};

use super::checkpoints::Stop;
use crate::support::electors::{node, request};
use crate::support::service::Member::Worker;
use crate::support::service::{Job, SECOND, Service, ms, run_case, timing};
use crate::support::waiting::{patiently, until};

/// Slow enough to call in the middle of an election or a handover.
const DISK_MS: u64 = 100;

/// The time within which a call must return. `time_allowed` converts it to a duration.
#[derive(Debug, Clone, Copy)]
enum Limit {
    /// Answered from memory, or after a round trip.
    AtOnce,
    /// A few writes, or the end of the lease if there is no quorum.
    Commit,
    /// This many election timeouts.
    Timeouts(u32),
    /// The drain limit, since the job ignores the request to stop, and this many election timeouts.
    AfterWork(u32),
    /// The call waits for an event that may never come. It ends with the member at the latest.
    Shutdown,
}

const CALLS: [(&str, Limit); 23] = [
    ("status", Limit::AtOnce),
    ("collective_state", Limit::AtOnce),
    ("handle", Limit::AtOnce),
    ("sleep", Limit::AtOnce),
    ("verify", Limit::Commit),
    ("proclaim", Limit::Commit),
    ("remove_member", Limit::Timeouts(2)),
    ("undrain", Limit::Timeouts(2)),
    ("add_member", Limit::Timeouts(11)),
    ("resign", Limit::AfterWork(2)),
    ("transfer_to", Limit::AfterWork(2)),
    ("Leadership::transfer_to", Limit::AfterWork(2)),
    ("shutdown", Limit::AfterWork(2)),
    ("drain", Limit::AfterWork(6)),
    ("force_drain", Limit::AfterWork(6)),
    ("campaign", Limit::Shutdown),
    ("while_leader", Limit::Shutdown),
    ("while_leader_until", Limit::Shutdown),
    ("stopped", Limit::Shutdown),
    ("order_job", Limit::Shutdown),
    ("wait_for_job_order", Limit::Shutdown),
    ("lost", Limit::Shutdown),
    ("lease_lost", Limit::Shutdown),
];

async fn call(name: &str, elector: &Elector, lead: &Leadership) {
    let work = async |lead: Leadership| Err(lead.lost().await.into());
    match name {
        "status" => _ = elector.status().await,
        "collective_state" => _ = elector.collective_state().await,
        "handle" => {
            _ = elector.handle(request("test", "n1", 0), TraceContext::NONE, Some(node(1))).await;
        }
        "sleep" => _ = lead.sleep(ms(1)).await,
        "verify" => _ = lead.verify().await,
        "proclaim" => _ = elector.proclaim("value").await,
        "remove_member" => _ = elector.remove_member(node(1)).await,
        "undrain" => _ = elector.undrain().await,
        "add_member" => _ = elector.add_member(node(3), "").await,
        "resign" => _ = elector.resign().await,
        "transfer_to" => _ = elector.transfer_to(None).await,
        "Leadership::transfer_to" => _ = lead.transfer_to(None).await,
        "shutdown" => elector.shutdown().await,
        "drain" => _ = elector.drain().await,
        "force_drain" => _ = elector.force_drain().await,
        "campaign" => _ = elector.campaign().await,
        "while_leader" => _ = elector.while_leader(work).await,
        "while_leader_until" => _ = elector.while_leader_until(elector.stopped(), work).await,
        "stopped" => elector.stopped().await,
        #[cfg(feature = "jobs")]
        "order_job" => _ = elector.order_job(hustings::jobs::JobOrder::run("job")).await,
        #[cfg(feature = "jobs")]
        "wait_for_job_order" => _ = elector.wait_for_job_order("id").await,
        #[cfg(not(feature = "jobs"))]
        "order_job" | "wait_for_job_order" => {}
        "lost" => _ = lead.lost().await,
        "lease_lost" => _ = lead.lease_lost().await,
        _ => panic!("{name} is not called"),
    }
}

/// The state of the member on which the call is made.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Phase {
    Follower,
    PreCandidate,
    Candidate,
    Elected,
    AwaitingFormerLease,
    Leading,
    WithoutQuorum,
    ChangingMembers,
    /// A transfer was requested while a proclaimed value is not committed yet.
    PreparingTransfer,
    /// The job was asked to stop for this reason, and still runs.
    WorkStopping(Stop),
    /// The job has ended for a transfer, but the successor is cut off and lacks the newest record.
    AwaitingLastRecord,
    /// The job has ended for a transfer, and the successor has the newest record but is cut off.
    HandedOver,
    /// All members are shutting down, and this follower stays while the leader's job runs.
    StoppingFollower,
    Stopped,
}

/// Brings a member into the phase, and returns it.
async fn enter(phase: Phase, service: &Service, job: &Job) -> Elector {
    let leader = service.electors[0].clone();
    let follower = service.electors[1].clone();
    match phase {
        Phase::Follower => return follower,
        Phase::PreCandidate => {
            service.isolate(1);
            until("it campaigns", || follower.view().role == Role::PreCandidate).await;
            return follower;
        }
        Phase::Candidate | Phase::Elected | Phase::AwaitingFormerLease => {
            service.network.kill(&node(0));
            let role = if phase == Phase::Candidate { Role::Candidate } else { Role::Leader };
            until("it has the role", || follower.view().role == role).await;
            if phase == Phase::AwaitingFormerLease {
                follower.proclaim("established").await.expect("the value commits");
            }
            return follower;
        }
        Phase::Leading => {}
        Phase::WithoutQuorum => service.isolate(0),
        Phase::ChangingMembers => {
            timeout(ms(1), leader.add_member(node(4), "")).await.expect_err("it is in progress");
        }
        Phase::PreparingTransfer => {
            timeout(ms(1), leader.proclaim("first")).await.expect_err("it is in progress");
            timeout(ms(1), leader.transfer_to(None)).await.expect_err("it is in progress");
        }
        Phase::WorkStopping(stop) => stop.ask(service, job).await,
        Phase::AwaitingLastRecord | Phase::HandedOver => {
            Stop::Transfer.ask(service, job).await;
            service.isolate(2);
            if phase == Phase::AwaitingLastRecord {
                patiently(leader.proclaim("last")).await.expect("the value commits");
            }
            job.finish.cancel();
            sleep(ms(10)).await;
            assert_eq!(leader.view().role, Role::Leader);
        }
        Phase::StoppingFollower => {
            (0..3).for_each(|at| drop(service.stop_after(at, ms(0))));
            sleep(SECOND).await;
            assert_eq!(follower.view().role, Role::Follower);
            return follower;
        }
        Phase::Stopped => leader.shutdown().await,
    }
    leader
}

fn time_allowed(limit: Limit, phase: Phase) -> Duration {
    let election_timeout = timing().election_timeout_max;
    let has_quorum = matches!(phase, Phase::Leading | Phase::WorkStopping(_));
    match limit {
        _ if phase == Phase::Stopped => ms(10),
        Limit::AtOnce => ms(10),
        Limit::Commit if has_quorum => ms(DISK_MS * 3),
        Limit::Commit => election_timeout,
        Limit::Timeouts(count) => election_timeout * count,
        Limit::AfterWork(count) => DRAIN_LIMIT + election_timeout * count,
        Limit::Shutdown => DRAIN_LIMIT + election_timeout * 2,
    }
}

async fn returns_in_time(phase: Phase, name: &str, limit: Limit) {
    let configure = |at, builder| match phase {
        Phase::WorkStopping(stop) => stop.configure(at, builder),
        _ => builder,
    };
    let (service, job) = Service::start_with(&[Worker(DISK_MS); 3], configure).await;
    let elector = enter(phase, &service, &job).await;

    if let Limit::Shutdown = limit {
        (0..3).for_each(|at| drop(service.stop_after(at, ms(1))));
    }
    let allowed = time_allowed(limit, phase);
    let returned = timeout(allowed, call(name, &elector, &job.lead)).await;
    assert!(returned.is_ok(), "{name} did not return within {allowed:?} in {phase:?}");
}

/// In each phase, makes every `stride`-th call of `CALLS`. The first call differs from phase to
/// phase.
fn check_calls(stride: usize) {
    let phases = [
        Phase::Follower,
        Phase::PreCandidate,
        Phase::Candidate,
        Phase::Elected,
        Phase::AwaitingFormerLease,
        Phase::Leading,
        Phase::WithoutQuorum,
        Phase::ChangingMembers,
        Phase::PreparingTransfer,
        Phase::AwaitingLastRecord,
        Phase::HandedOver,
        Phase::StoppingFollower,
        Phase::Stopped,
    ];
    let phases = phases.into_iter().chain(Stop::ALL.map(Phase::WorkStopping));

    for (at, phase) in phases.enumerate() {
        for (name, limit) in CALLS.into_iter().skip(at % stride).step_by(stride) {
            run_case(returns_in_time(phase, name, limit));
        }
    }
}

#[test]
fn every_call_returns_in_time_in_sampled_phases() {
    check_calls(CALLS.len());
}

mod long {
    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn every_call_returns_in_time_in_every_phase() {
        super::check_calls(1);
    }
}

#[test]
fn the_table_lists_every_public_async_method() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/member/elector");
    let entries = root.read_dir().expect("the sources").map(|entry| entry.expect("a file").path());
    let files = entries.filter(|path| path.is_file()).chain([root.with_extension("rs")]);

    let mut declared = Vec::new();
    for file in files {
        let source = std::fs::read_to_string(file).expect("a source file");
        for block in source.split("\nimpl") {
            if block.starts_with(" Elector {") || block.starts_with(" Leadership {") {
                let methods = block.split("\n    pub async fn ").skip(1);
                let names = methods.filter_map(|method| method.split(['(', '<']).next());
                declared.extend(names.map(str::to_owned));
            }
        }
    }
    // These return a future without being an `async fn`.
    declared.extend(["Leadership::transfer_to", "while_leader_until"].map(str::to_owned));

    let mut listed = CALLS.map(|(name, _)| name);
    listed.sort_unstable();
    declared.sort_unstable();
    assert_eq!(declared, listed);
}
