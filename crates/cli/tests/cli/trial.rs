//! `hustings trial` against embedded members. `clients/conformance/test_rollout.py` has processes.
//!
//! A *trial* moves the work to a member that has a new release, and watches its jobs. It exits with
//! 0 if they pass, with 1 if one fails or hangs, and with 2 if it reaches no verdict. After a
//! failure it drains the member, if another can work. The *gate* (`--ready-only`) checks only that
//! the member is ready, and moves no work.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use hustings::Elector;
use hustings::elector::{ConditionKind, ElectorBuilder};
use hustings::jobs::{Job, JobOrder, Jobs};
use tokio::sync::watch;
use tokio::time::sleep;

use super::commands::run;
use crate::support::site::{Site, lead, start, start_one};
use crate::support::waiting::until;

/// A schedule that is due only on 29 February.
const RARELY: &str = "17 3 29 2 *";
const HOUR: Duration = Duration::from_hours(1);

/// `n0` leads, `n1` has no application yet, and `n2` is a witness.
struct TrialCluster {
    site: Site,
    members: Vec<Elector>,
}

impl TrialCluster {
    async fn start(jobs: impl IntoIterator<Item = Job>) -> TrialCluster {
        let site = Site::new();
        let change = |at, member: ElectorBuilder| {
            let member = member.drain_limit(Duration::from_secs(1));
            if at == 2 { member.witness() } else { member }
        };
        let members = site.three_changed(&["main"], change).await.concat();

        deploy(&members[0], jobs);
        until("the jobs are stored", || members[1].proclaimed().is_some()).await;
        TrialCluster { site, members }
    }

    /// Runs a trial of `n1`.
    #[track_caller]
    fn trial(&self, flags: &str, exit: i32, lines: &[&str]) {
        trial(&self.site.addresses[1], flags, exit, lines);
    }
}

/// Declares the jobs on the member, and runs them whenever it leads.
fn deploy(member: &Elector, jobs: impl IntoIterator<Item = Job>) {
    let member = member.clone();
    let jobs = Jobs::new(jobs).unwrap();
    jobs.declare(&member);
    let never = std::future::pending::<()>();
    tokio::spawn(async move { member.while_leader_until(never, |lead| jobs.run(lead)).await });
}

/// Runs `hustings trial`, and asserts its exit code and that its output contains each of `lines`.
#[track_caller]
fn trial(address: &str, flags: &str, exit: i32, lines: &[&str]) {
    let arguments: Vec<&str> = ["trial", address].into_iter().chain(flags.split(' ')).collect();
    let (status, out, err) = run(&arguments);
    let output = out + &err;
    assert!(status == exit && lines.iter().all(|line| output.contains(line)), "{status}: {output}");
}

fn good(name: &str, schedule: &str) -> Job {
    Job::scheduled(name, schedule, async |_, _| Ok(()))
}

fn broken(name: &str, schedule: &str) -> Job {
    Job::scheduled(name, schedule, async |_, _| Err("no such table".into()))
}

/// A continuous job that reports progress `reports` times, and then idles until it is stopped.
fn consumer(reports: usize) -> Job {
    Job::continuous("consumer", move |lead| async move {
        for _ in (0..reports).take_while(|_| lead.is_valid()) {
            lead.alive();
            sleep(Duration::from_millis(100)).await;
        }
        lead.lost().await;
        Ok(())
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_good_release_passes_in_one_move_and_each_job_is_named() {
    let jobs = || [consumer(usize::MAX), good("monthly", RARELY), good("nightly", RARELY)];
    let cluster = TrialCluster::start(jobs().into_iter().chain([good("dropped", RARELY)])).await;
    deploy(&cluster.members[1], jobs().into_iter().chain([good("added", RARELY)]));
    let term = cluster.members[0].view().term;

    for name in ["nighty", "consumer", "dropped"] {
        cluster.trial(&format!("--run {name}"), 2, &["(added, monthly, nightly)"]);
    }
    cluster.trial("--deadline 5s", 2, &["longer than --watch"]);
    trial(&cluster.site.addresses[2], "--watch 1s", 2, &["it is a witness"]);
    assert_eq!(cluster.members[0].view().term, term);

    let lines = [
        "kept running: consumer",
        "succeeded: added, nightly",
        "tries one now): monthly",
        "no longer run: dropped",
    ];
    cluster.trial("--watch 1s --run nightly --run added", 0, &lines);
    assert_eq!(cluster.members[1].view().term.0, term.0 + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_consumer_prolongs_a_trial_only_if_it_has_a_timeout() {
    let cases = [(consumer(0), "20s", 0), (consumer(0).timeout(HOUR), "4s", 2)];
    for (idle, deadline, exit) in cases {
        let cluster = TrialCluster::start([consumer(usize::MAX)]).await;
        deploy(&cluster.members[1], [idle]);

        cluster.trial(&format!("--watch 1s --deadline {deadline}"), exit, &[]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_failed_attempt_drains_the_member_although_the_pipe_is_closed() {
    let cluster = TrialCluster::start([consumer(0), good("report", "1s")]).await;
    let is_first = AtomicBool::new(true);
    let report = Job::scheduled("report", "1s", move |_, _| {
        let fails = is_first.swap(false, Ordering::Relaxed);
        async move { if fails { Err("no such table".into()) } else { Ok(()) } }
    });
    deploy(&cluster.members[1], [consumer(0), report]);

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
    command.args(["trial", &cluster.site.addresses[1]]).stdout(writer);
    assert_eq!(command.output().unwrap().status.code(), Some(1));

    cluster.trial("--watch 1s", 2, &["it is drained"]);
    assert!(cluster.members[1].is_drained());
}

mod long {
    use super::*;
    use crate::cli::broker::Broker;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn a_fix_that_still_hangs_fails() {
        let jobs = || [consumer(0).timeout(Duration::from_secs(6)), good("report", "1s")];
        let cluster = TrialCluster::start(jobs()).await;
        let is_failing = || {
            cluster.members[0].conditions().iter().any(|it| it.kind == ConditionKind::JobFailing)
        };
        until("the consumer keeps failing", is_failing).await;
        deploy(&cluster.members[1], jobs());

        cluster.trial("--watch 1s", 1, &["job consumer failed"]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn a_fix_passes_although_it_inherits_an_overdue_run() {
        static RUNS: AtomicU32 = AtomicU32::new(0);
        let hanging = Job::scheduled("report", "8s", async |_, _| {
            if RUNS.fetch_add(1, Ordering::Relaxed) > 0 {
                std::future::pending::<()>().await;
            }
            Ok(())
        });
        let fixed = Job::scheduled("report", "8s", async |_, _| {
            sleep(Duration::from_secs(6)).await;
            Ok(())
        });

        let timeout = Duration::from_secs(20);
        let cluster = TrialCluster::start([consumer(0), hanging.timeout(timeout)]).await;
        until("a run hangs", || RUNS.load(Ordering::Relaxed) > 1).await;
        deploy(&cluster.members[1], [consumer(0), fixed.timeout(timeout)]);

        cluster.trial("--watch 1s", 0, &["succeeded: report"]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn a_fix_is_tried_without_a_restart_of_the_member() {
        static IS_FIXED: AtomicBool = AtomicBool::new(false);
        let cluster = TrialCluster::start([consumer(0)]).await;
        let job = Job::continuous("consumer", |lead| async move {
            if !IS_FIXED.load(Ordering::Relaxed) {
                return Err("no such table".into());
            }
            lead.lost().await;
            Ok(())
        });
        deploy(&cluster.members[1], [job]);
        cluster.trial("--watch 5s", 1, &["no such table"]);

        IS_FIXED.store(true, Ordering::Relaxed);
        cluster.members[1].undrain().await.unwrap();

        cluster.trial("--watch 1s --deadline 60s", 0, &["passed"]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn a_first_run_that_outlasts_its_period_does_not_fail_the_trial() {
        let cluster = TrialCluster::start([consumer(0)]).await;
        let slow = Job::scheduled("slow", "1s", async |_, _| {
            sleep(Duration::from_secs(20)).await;
            Ok(())
        });
        deploy(&cluster.members[1], [consumer(0), slow]);

        cluster.trial("--watch 25s", 0, &["succeeded: slow", "[job_missed]"]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn a_run_that_outlasts_the_drain_limit_is_awaited_beside_a_job_without_pauses() {
        let (finish, finished) = watch::channel(false);
        let jobs = || {
            let finished = finished.clone();
            let nightly = Job::scheduled("nightly", RARELY, move |_, _| {
                let mut finished = finished.clone();
                async move { Ok(finished.wait_for(|it| *it).await.map(drop)?) }
            });
            let busy = Job::scheduled("busy", "2s", async |_, _| {
                sleep(Duration::from_millis(2_050)).await;
                Ok(())
            });
            [nightly, busy]
        };
        let cluster = TrialCluster::start(jobs()).await;
        let leader = &cluster.members[0];
        deploy(&cluster.members[1], jobs());
        leader.order_job(JobOrder::run("nightly")).await.unwrap();
        let term = leader.view().term;

        cluster.trial("--watch 1s --deadline 5s", 2, &["job nightly (due"]);
        assert!(leader.view().term == term && !cluster.members[1].is_drained());

        finish.send_replace(true);
        cluster.trial("--watch 1s", 0, &["succeeded: busy"]);
        let status = leader.status().await;
        assert_eq!(status.job_orders[0].result.as_deref(), Some("succeeded"));
        assert_eq!(status.work.unwrap().killed_ago_ms, None);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn the_fix_of_a_bad_release_passes_and_the_bad_one_does_not() {
        let nightly = broken("nightly", RARELY).attempts(1);
        let cluster = TrialCluster::start([consumer(0), broken("report", "1s"), nightly]).await;
        let bad = &cluster.members[0];
        bad.order_job(JobOrder::run("nightly")).await.unwrap();
        until("the job keeps failing", || {
            bad.conditions().iter().any(|it| it.kind == ConditionKind::JobFailing)
        })
        .await;
        trial(&cluster.site.addresses[0], "--watch 5s", 1, &["no other member can run the work"]);

        deploy(&cluster.members[1], [consumer(0), good("report", "1s"), good("nightly", RARELY)]);
        cluster.trial("--watch 1s", 0, &["succeeded: report", "reported no progress: consumer"]);

        let lines = ["job report failed: no such table", "n0 is drained; n1 leads", "undrain"];
        trial(&cluster.site.addresses[0], "--watch 5s", 1, &lines);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn a_silent_consumer_without_a_timeout_passes_with_a_warning() {
        let cluster = TrialCluster::start([consumer(usize::MAX)]).await;
        deploy(&cluster.members[1], [consumer(30)]);

        cluster.trial("--watch 30s", 0, &["[work_silent]"]);
        cluster.trial("--ready-only --watch 1s --deadline 10s", 0, &[]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn a_consumer_with_a_timeout_that_goes_silent_or_never_begins_does_not_pass() {
        let cases = [
            (30, "--watch 8s --deadline 12s", 2, "job consumer reported progress before"),
            (0, "--watch 1s --deadline 5s", 2, "job consumer reported progress before"),
            (0, "--watch 1s --deadline 50s", 1, "n1 is drained; n0 leads"),
        ];
        for (reports, flags, exit, line) in cases {
            let cluster = TrialCluster::start([consumer(usize::MAX)]).await;
            deploy(&cluster.members[1], [consumer(reports).timeout(HOUR)]);
            cluster.trial(flags, exit, &[line]);
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn work_that_returns_at_once_gets_the_leadership_only_once() {
        let cluster = TrialCluster::start([consumer(0)]).await;
        let term = cluster.members[0].view().term;
        let member = cluster.members[1].clone();
        tokio::spawn(async move { while member.while_leader(async |_| Ok(())).await.is_ok() {} });

        cluster.trial("--deadline 30s", 2, &["lost the leadership without a failure"]);
        assert_eq!(cluster.members[0].view().term.0, term.0 + 2);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn members_on_a_custom_transport_are_tried_through_their_admin_ports() {
        let site = Site::new();
        let broker = Broker::default();
        for (at, id) in ["a", "b"].into_iter().enumerate() {
            let addresses = site.addresses.clone();
            let builder = Elector::builder()
                .cluster("desk")
                .node(id)
                .peers([("a", "desk.a"), ("b", "desk.b")])
                .data_dir(site.disk(at))
                .transport(broker.connect(id))
                .listen(&site.addresses[at])
                .admin_addresses(move |it| {
                    Some(addresses[usize::from(it.as_str() == "b")].clone())
                });
            deploy(&start_one(builder).await, [[good, broken][at]("nightly", RARELY)]);
        }

        trial(&site.addresses[0], "--watch 1s --run nightly", 0, &["succeeded: nightly"]);
        trial(&site.addresses[1], "--run nightly", 1, &["b is drained; a leads"]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn the_gate_needs_an_answer_and_the_application_of_a_drained_member() {
        let cluster = TrialCluster::start([consumer(0)]).await;
        let brief = "--ready-only --watch 1s --deadline 2s";
        trial(&cluster.site.addresses[3], brief, 2, &["connection refused"]);
        trial(&cluster.site.addresses[2], "--ready-only --watch 1s", 0, &["n2 passed the gate"]);

        cluster.members[1].drain().await.unwrap();
        cluster.trial(brief, 2, &["does not ask to lead"]);
        deploy(&cluster.members[1], [consumer(0)]);
        cluster.trial("--ready-only --watch 1s", 0, &["n1 stays drained"]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn a_member_that_takes_no_admin_commands_gets_only_the_gate() {
        let site = Site::new();
        let member = start_one(site.member(0, &[]).insecure()).await;
        lead(&member).await;

        trial(&site.addresses[0], "--watch 5s", 2, &["local_admin"]);
        trial(&site.addresses[0], "--ready-only --watch 1s", 0, &[]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn failback_and_balancing_leave_every_group_alone_until_after_the_trial() {
        let policies: [fn(ElectorBuilder, usize) -> ElectorBuilder; 2] = [
            |it, at| it.failback_after(Duration::ZERO).priority(if at == 0 { 200 } else { 1 }),
            |it, _| it.rebalance_after(Duration::from_secs(1)),
        ];
        for policy in policies {
            let site = Site::new();
            let mut all = Vec::new();
            for at in 0..3 {
                // The release on `n1` adds a group.
                let groups = &["a", "b", "c", "new"][..if at == 1 { 4 } else { 3 }];
                all.push(start(policy(site.member(at, &[0, 1, 2]), at), groups).await);
            }
            all.iter().flatten().for_each(|group| deploy(group, [consumer(0)]));

            let lines = ["a: n1 leads", "b: n1 leads", "c: n1 leads", "new: not tried"];
            trial(&site.addresses[1], "--watch 12s --deadline 1m", 0, &lines);
            until("work moves away", || all[0].iter().any(|it| it.leadership().is_some())).await;
        }
    }
}
