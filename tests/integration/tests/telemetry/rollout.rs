//! Tests how an application that starts late, crashes or disappears shows in the readiness probe
//! `/ready/work`, in conditions and in `why`. The probe lets a rollout stop at a broken release.
//! No process runs here: `report_application` supplies the events that `hustings run` would report.
//! The *command* is the program that `--standby` keeps running, and a *client* or *worker* is a
//! process that asks for leadership. `ClientCrashed` has the time for which it was connected.

use std::time::Duration;

use hustings::elector::{ConditionKind, Elector, ElectorBuilder, Unready, WorkFailure};
use hustings::internal::ApplicationEvent::{
    ClientCrashed, CommandExited, CommandFinished, CommandStarted, HolderKilled, SocketOpened,
};
use hustings::internal::ElectorInternals;
use hustings::transport::memory::MemoryNetwork;
use hustings_trace::internal::explain::{Wanted, review};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::outcomes::histories;
use super::stage::{Exported, virtual_spans};
use crate::support::virtual_time::{self, members_with};

const SECOND: Duration = Duration::from_secs(1);
const MOMENT: Duration = Duration::from_millis(100);

/// Starts three members. The first works, and the second is a follower that serves a socket.
async fn members() -> Vec<Elector> {
    let build = |_, builder: ElectorBuilder| builder.timing(virtual_time::timing());
    let electors = members_with(&MemoryNetwork::new(1), 3, build).await;
    client(&electors[0]);
    sleep(20 * SECOND).await;
    electors[1].report_application(SocketOpened);
    electors
}

/// Waits for leadership or holds it, until the task is aborted.
fn client(elector: &Elector) -> JoinHandle<()> {
    let elector = elector.clone();
    tokio::spawn(async move {
        while let Ok(lead) = elector.campaign().await {
            lead.lost().await;
        }
    })
}

/// Returns the results of probing ten times a second for `length`.
async fn probes(elector: &Elector, length: Duration) -> Vec<bool> {
    let mut results = Vec::new();
    for _ in 0..length.as_millis() / MOMENT.as_millis() {
        sleep(MOMENT).await;
        results.push(elector.work_readiness().is_ready());
    }
    results
}

/// Runs a command that asks for leadership and exits after `length`. Returns the probes' results.
async fn crash_after(elector: &Elector, length: Duration) -> Vec<bool> {
    elector.report_application(CommandStarted);
    let client = client(elector);
    let results = probes(elector, length).await;
    client.abort();
    elector.report_application(CommandExited(WorkFailure::Exit(7)));
    sleep(MOMENT).await;
    results
}

fn conditions(elector: &Elector) -> Vec<ConditionKind> {
    elector.conditions().iter().map(|condition| condition.kind).collect()
}

#[tokio::test]
#[ignore = "slow: .ci/backends runs it"]
async fn a_crash_loop_never_passes_the_probe_and_ends_with_a_longer_run() {
    for length in [MOMENT, 8 * SECOND, 20 * SECOND, 60 * SECOND] {
        let electors = members().await;
        let member = &electors[1];

        crash_after(member, length).await;
        assert_eq!(conditions(member), [], "one exit is no fault");
        let second_run = crash_after(member, length).await;
        assert!(length > 10 * SECOND || !second_run.contains(&true));
        assert!(!crash_after(member, length).await.contains(&true));
        assert_eq!(conditions(member), [ConditionKind::CommandFailing]);
        assert!(member.readiness().is_ready());

        member.report_application(CommandStarted);
        client(member);
        sleep(11 * SECOND + length * 3 / 2).await;
        assert!(member.work_readiness().is_ready());
        assert_eq!(conditions(member), []);
    }
}

#[tokio::test]
async fn workers_that_crash_together_or_in_turn_never_pass_the_probe() {
    // The seconds after each of two workers' crashes: together, or in turn.
    for pauses in [[0, 6], [3, 3]] {
        let electors = members().await;
        let member = &electors[1];
        client(member);

        // Only the crash of a replacement, in the second round, is a fault.
        for expected in [vec![], vec![ConditionKind::CommandFailing]] {
            for pause in pauses {
                member.report_application(ClientCrashed(6 * SECOND));
                assert!(!probes(member, pause * SECOND + MOMENT).await.contains(&true));
            }
            assert_eq!(conditions(member), expected);
        }

        sleep(20 * SECOND).await;
        member.report_application(ClientCrashed(3600 * SECOND));
        assert!(!probes(member, SECOND).await.contains(&false), "an old worker is no bad release");
        assert_eq!(conditions(member), []);
    }
}

#[tokio::test]
async fn kills_of_hung_holders_are_no_crash_loop() {
    let electors = members().await;
    let member = &electors[1];
    client(member);

    for _ in 0..4 {
        member.report_application(CommandStarted);
        sleep(3 * SECOND).await;
        assert!(!probes(member, 20 * SECOND).await.contains(&false));
        assert_eq!(conditions(member), []);

        member.report_application(HolderKilled { term: 1, pid: 7, jobs: vec![], descendants: 0 });
        member.report_application(CommandExited(WorkFailure::Signal(9)));
    }
}

#[tokio::test]
async fn a_missing_client_is_a_fault_once_it_lasts_unless_the_member_is_drained() {
    let electors = members().await;
    let member = &electors[1];
    assert_eq!(member.work_readiness().reason, Some(Unready::WorkAbsent));
    assert_eq!(conditions(member), []);

    sleep(31 * SECOND).await;
    assert_eq!(conditions(member), [ConditionKind::WorkAbsent]);
    assert_eq!(conditions(&electors[2]), [], "an embedded member may have no work");

    member.drain().await.expect("another member works");
    assert!(!probes(member, SECOND).await.contains(&false));
    assert_eq!(conditions(member), []);
    member.undrain().await.expect("it is undrained");
    assert!(!member.work_readiness().is_ready());

    client(member);
    assert!(!probes(member, SECOND).await.contains(&false));
    assert_eq!(conditions(member), []);
}

#[tokio::test]
async fn a_reconnect_passes_the_probe_but_clients_that_keep_dying_do_not() {
    let electors = members().await;
    let member = &electors[1];
    let come_and_go = async |absence| {
        let client = client(member);
        let present = probes(member, SECOND).await;
        client.abort();
        [present, probes(member, absence).await].concat()
    };

    // A client has 2 s to reconnect before its work counts as absent.
    for _ in 0..3 {
        assert!(!come_and_go(SECOND).await.contains(&false));
    }

    come_and_go(3 * SECOND).await;
    come_and_go(3 * SECOND).await;
    for _ in 0..8 {
        assert!(!come_and_go(3 * SECOND).await.contains(&true));
    }
    assert_eq!(conditions(member), [ConditionKind::WorkAbsent]);
}

#[tokio::test]
async fn work_that_backs_off_or_has_finished_passes_the_probe() {
    let build = |_, builder: ElectorBuilder| builder.timing(virtual_time::timing());
    let member = members_with(&MemoryNetwork::new(1), 1, build).await.remove(0);

    let failing = async {
        while let Ok(lead) = member.campaign().await {
            lead.fail("no database");
        }
    };
    let probing = async {
        sleep(10 * SECOND).await;
        probes(&member, 30 * SECOND).await
    };
    tokio::select! {
        () = failing => panic!("the member has stopped"),
        results = probing => assert!(!results.contains(&false)),
    }

    member.while_leader(|_| async { Ok(()) }).await.expect("it finishes");
    assert!(!probes(&member, 5 * SECOND).await.contains(&false));
}

#[tokio::test]
pub(crate) async fn why_names_the_exit_that_left_no_worker() {
    let crash = CommandExited(WorkFailure::Exit(7));
    for (exits, expected) in [
        (
            vec![CommandExited(WorkFailure::Signal(9)), crash],
            "keeps exiting on n0 (last ended by exit status 7)",
        ),
        (vec![CommandFinished], "asks for leadership on n0 (last ended by exit status 0)"),
    ] {
        let exported = Exported::default();
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("journal");
        let build = |_, builder: ElectorBuilder| {
            builder
                .timing(virtual_time::timing())
                .journal(&file)
                .telemetry(virtual_spans(exported.provider()))
        };
        let member = members_with(&MemoryNetwork::new(1), 1, build).await.remove(0);

        member.report_application(SocketOpened);
        sleep(5 * SECOND).await;
        for exit in exits {
            member.report_application(CommandStarted);
            sleep(SECOND).await;
            member.report_application(exit);
        }
        sleep(20 * SECOND).await;
        member.shutdown().await;

        for history in histories(&file, &exported) {
            let brief = review(&history, Wanted::Newest).expect("a review").brief();
            assert!(brief.contains("NO WORKER") && brief.contains(expected), "{brief}");
        }
    }
}

#[tokio::test]
pub(crate) async fn why_names_each_kill() {
    let exported = Exported::default();
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("journal");
    let build = |_, builder: ElectorBuilder| {
        let spans = virtual_spans(exported.provider());
        builder.timing(virtual_time::timing()).journal(&file).telemetry(spans)
    };
    let member = members_with(&MemoryNetwork::new(1), 1, build).await.remove(0);
    client(&member);

    for (pid, jobs) in [(41, "backup"), (42, "backup"), (43, "relay tick")] {
        sleep(5 * SECOND).await;
        let jobs = jobs.split(' ').map(str::to_owned).collect();
        member.report_application(HolderKilled { term: 1, pid, jobs, descendants: 2 });
    }
    sleep(5 * SECOND).await;
    member.shutdown().await;

    for history in histories(&file, &exported) {
        let review = review(&history, Wanted::Newest).expect("a review");
        let brief = review.brief();
        for part in [
            "process 42 on n0, with 2 of its descendants, because job backup did not end",
            "Likewise: process 41 on n0",
            "because one of the jobs relay and tick",
        ] {
            assert!(brief.contains(part), "{brief}");
        }
        assert!(!brief.contains("No incident"), "{brief}");
        assert_eq!(review.to_json()["facts"]["kills"][2]["pid"], 43);
    }
}
