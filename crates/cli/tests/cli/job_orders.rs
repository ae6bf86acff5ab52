//! `hustings job`, and handovers that wait for runs, against members with real sockets.

use std::io::{BufRead, BufReader};
use std::pin::pin;
use std::process::{Child, ChildStderr, Command, Stdio};
use std::time::Duration;

use hustings::internal::Order;
use hustings::internal::grpc::{Security, status};
use hustings::jobs::{Job, Jobs};
use hustings::{Elector, GiveUp};
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::commands::run;
use crate::support::electors::node;
use crate::support::site::{Site, start_one, stop};
use crate::support::waiting::until;

const LONG: Duration = Duration::from_mins(5);
const SHORT: Duration = Duration::from_secs(1);

/// The behaviour of the job `report`.
#[derive(Clone, Copy, PartialEq)]
enum Report {
    Waits,
    Succeeds,
    GivesUp,
}

/// Three members, of which `n0` leads first.
struct JobCluster {
    site: Site,
    members: Vec<Elector>,
    report: watch::Sender<Report>,
}

impl JobCluster {
    async fn start(drain_limit: Duration, other: Option<Job>) -> JobCluster {
        let (report, behaviour) = watch::channel(Report::Waits);
        // It is due only on 29 February, so every run in these tests comes from an order.
        let job = Job::scheduled("report", "17 3 29 2 *", move |_, _| {
            let mut behaviour = behaviour.clone();
            async move {
                match *behaviour.wait_for(|it| *it != Report::Waits).await? {
                    Report::GivesUp => Err(GiveUp::new("no database").into()),
                    _ => Ok(()),
                }
            }
        });
        let jobs = Jobs::new(other.into_iter().chain([job])).unwrap();

        let site = Site::new();
        let members =
            site.three_changed(&["main"], |_, it| it.drain_limit(drain_limit)).await.concat();
        for member in &members {
            let (member, jobs) = (member.clone(), jobs.clone());
            let never = std::future::pending::<()>();
            tokio::spawn(async move { member.while_leader_until(never, |it| jobs.run(it)).await });
            until("the jobs are stored", || members[0].proclaimed().is_some()).await;
        }
        JobCluster { site, members, report }
    }

    fn address(&self, at: usize) -> &str {
        &self.site.addresses[at]
    }

    /// Runs `hustings job` through `n2`, checks its exit status, and returns all its output.
    #[track_caller]
    fn job(&self, line: &str, exit: i32) -> String {
        let mut arguments: Vec<&str> = ["job"].into_iter().chain(line.split(' ')).collect();
        arguments.insert(2, self.address(2));
        let (status, out, err) = run(&arguments);
        assert_eq!(status, exit, "{line}: {out}{err}");
        out + &err
    }

    #[track_caller]
    fn json(&self, line: &str, exit: i32) -> Value {
        let output = self.job(&format!("{line} --json"), exit);
        serde_json::from_str(output.lines().next().unwrap()).unwrap()
    }

    async fn await_attempt(&self, attempt: u32) {
        until("the ordered run is in progress", || {
            let ordered = &self.json("list report", 0)["ordered"];
            ordered["outcome"] == "running" && ordered["attempt"] == attempt
        })
        .await;
    }
}

/// A command that is still running.
pub(super) struct Background {
    child: Child,
    stderr: BufReader<ChildStderr>,
}

impl Background {
    pub(super) fn start(arguments: &[&str]) -> Background {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
        command.args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        Background { stderr: BufReader::new(child.stderr.take().unwrap()), child }
    }

    #[track_caller]
    pub(super) fn await_progress(&mut self, text: &str) {
        let mut seen = String::new();
        while !seen.contains(text) {
            assert!(self.stderr.read_line(&mut seen).unwrap() > 0, "no `{text}` in: {seen}");
        }
    }

    pub(super) fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    #[track_caller]
    pub(super) fn succeed(self) -> String {
        let err = std::io::read_to_string(self.stderr).unwrap();
        let output = self.child.wait_with_output().unwrap();
        assert!(output.status.success(), "{err}");
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Starts a proxy that ends three connections, each after `limit`. Returns its address, and how many
/// it has ended. A later one may carry the move itself, whose outcome a cut would leave unknown.
pub(super) async fn cutting_proxy(target: &str, limit: Duration) -> (String, watch::Receiver<u32>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let target = target.to_owned();
    let (count, cuts) = watch::channel(0);

    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut member = TcpStream::connect(&target).await.unwrap();
            let count = count.clone();
            tokio::spawn(async move {
                let mut copy = pin!(tokio::io::copy_bidirectional(&mut client, &mut member));
                if tokio::time::timeout(limit, &mut copy).await.is_ok() {
                    return;
                }

                if *count.borrow() < 3 {
                    count.send_modify(|count| *count += 1);
                } else {
                    let _ = copy.await;
                }
            });
        }
    });
    (address, cuts)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_run_is_listed_and_retried_once_and_a_cancel_ends_only_its_own_run() {
    let cluster = JobCluster::start(SHORT, None).await;
    for action in ["list", "run", "retry", "pause", "resume", "cancel"] {
        assert!(cluster.job(&format!("{action} reprot"), 1).contains("report"), "{action}");
    }
    assert!(cluster.job("cancel report", 1).contains("no run in progress"));
    assert!(cluster.job("pause report --alone", 1).contains("the leader is n0"));
    cluster.job("pause report --wait", 2);
    cluster.job("retry report --due yesterday", 2);

    cluster.report.send_replace(Report::GivesUp);
    let lost = cluster.json("run report --wait", 1);
    assert!(lost["result"] == "failed" && lost["by"].as_str().unwrap().contains('@'), "{lost}");
    let due = lost["due"].as_str().unwrap();
    until("the loss is listed", || {
        let list = cluster.job("list", 0);
        let mut tables = list.lines().take_while(|line| !line.starts_with("job_gave_up"));
        assert!(tables.all(|line| line.len() <= 80), "{list}");
        list.lines().any(|line| line.contains(due) && line.contains("no database"))
    })
    .await;

    cluster.report.send_replace(Report::Succeeds);
    let retry = format!("retry report --due {due} --wait");
    let first = cluster.json(&format!("{retry} --id again"), 0);
    assert_eq!(cluster.json(&format!("{retry} --id again"), 0), first);
    cluster.job(&retry, 1);
    assert_eq!(cluster.json("list", 0)["last_success"]["due"], due);

    cluster.report.send_replace(Report::Waits);
    let cancelled = cluster.json("run report", 0);
    assert_eq!(cluster.json("cancel report --wait --id end", 0)["due"], cancelled["due"]);
    cluster.job("run report", 0);
    assert_eq!(cluster.json("cancel report --wait --id end", 0)["due"], cancelled["due"]);
    cluster.await_attempt(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_whose_failures_keep_moving_leadership_is_paused() {
    let relay = Job::continuous("relay", async |_| Err("no broker".into()));
    let cluster = JobCluster::start(SHORT, Some(relay)).await;
    let term = || cluster.members[2].view().term.0;

    for _ in 0..2 {
        let before = term();
        until("leadership moves", || term() > before).await;
        cluster.job("pause relay", 0);
        until("the pause is listed", || cluster.job("list relay", 0).contains("paused by")).await;
        cluster.job("resume relay", 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_outlives_its_member_and_handovers_name_the_run_that_they_cut_off() {
    let cluster = JobCluster::start(SHORT, None).await;
    let mut wait = Background::start(&["job", "run", cluster.address(0), "report", "--wait"]);
    cluster.await_attempt(1).await;

    let (exit, out, err) = run(&["transfer", cluster.address(2), "--to-member", "n1", "--now"]);
    assert_eq!((exit, out.as_str()), (0, "n1 leads\n"), "{err}");
    assert!(err.contains("job report (due ") && err.contains("attempt 1) was cut off"), "{err}");

    wait.await_progress("waiting for its end");
    stop([&cluster.members[0]]).await;
    cluster.await_attempt(2).await;
    let (exit, out, err) = run(&["drain", cluster.address(1), "--now"]);
    assert_eq!((exit, out.as_str()), (0, "n1 is drained; n2 leads\n"), "{err}");
    assert!(err.contains("attempt 2) was cut off"), "{err}");

    cluster.job("pause report", 0);
    cluster.report.send_replace(Report::Succeeds);
    assert!(wait.succeed().ends_with("has succeeded\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_outlasts_its_connection_and_a_cancel_ends_its_wait() {
    for flags in [&["--now"][..], &[]] {
        let cluster = JobCluster::start(LONG, None).await;
        cluster.job("run report", 0);
        cluster.await_attempt(1).await;

        // A request that waits for the runs lasts 2 s.
        let (proxy, cuts) = cutting_proxy(cluster.address(0), SHORT * 3 / 2).await;
        let mut transfer =
            Background::start(&[&["transfer", &proxy, "--to-member", "n1"], flags].concat());
        until("the command's connection is cut", || *cuts.borrow() > 0).await;
        cluster.job("cancel report --wait", 0);

        transfer.await_progress("was cancelled");
        assert_eq!(transfer.succeed(), "n1 leads\n");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_needs_an_operators_certificate_and_records_its_name() {
    let authority = crate::support::authority::Authority::new();
    let site = Site::new();
    let member =
        start_one(site.member(0, &[]).tls(authority.tls(&["n0"]).operators(["ops"]))).await;
    let jobs = Jobs::new([Job::scheduled("report", "@yearly", async |_, _| Ok(()))]).unwrap();
    let worker = member.clone();
    tokio::spawn(async move { worker.while_leader(|lead| jobs.run(lead)).await });
    until("the jobs run", || member.leadership().is_some()).await;

    let order = Order::Job(hustings::jobs::JobOrder::pause("report").by("é".repeat(48)));
    let send = async |name| {
        let security = Security::Tls(authority.tls(&[name]));
        status::order(&site.addresses[0], None, &security, &order, LONG).await
    };

    assert!(send("guest").await.unwrap_err().to_string().contains("not authorized"));
    let record: Value = serde_json::from_str(&send("ops").await.unwrap()).unwrap();
    assert_eq!(record["by"], format!("certificate ops: {}", "é".repeat(39)));
}

mod long {
    use super::*;

    /// The tool and the member's port each have a timeout of about a minute for other requests.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn a_transfer_and_a_drain_wait_for_over_a_minute() {
        let cluster = JobCluster::start(LONG, None).await;
        cluster.job("run report", 0);
        cluster.await_attempt(1).await;
        let mut transfer =
            Background::start(&["transfer", cluster.address(2), "--to-member", "n1", "--now"]);
        transfer.await_progress("n0 waits for job report (due ");

        let drain = Order::Drain { member: Some(node(0)), force: false, waits: false };
        let drain = status::order(cluster.address(0), None, &Security::Insecure, &drain, LONG);
        let (drained, ()) = tokio::join!(drain, async {
            tokio::time::sleep(Duration::from_secs(61)).await;
            cluster.report.send_replace(Report::Succeeds);
        });

        assert_eq!(drained.as_deref(), Ok("n0 is drained; n1 leads"));
        transfer.await_progress("of at most 5m");
        transfer.await_progress("has succeeded");
        assert_eq!(transfer.succeed(), "n1 leads\n");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "slow: .ci/faults runs it"]
    async fn the_wait_for_a_run_outlasts_every_timeout_of_the_command() {
        let cluster = JobCluster::start(SHORT, None).await;
        cluster.job("run report", 0);
        cluster.await_attempt(1).await;

        let mut drain = Background::start(&["drain", cluster.address(0)]);
        for _ in 0..9 {
            drain.await_progress("attempt 1): ");
        }
        cluster.report.send_replace(Report::Succeeds);

        drain.await_progress("attempt 1) has succeeded");
        assert!(drain.succeed().starts_with("n0 is drained; "));
    }
}
