//! Stages the cause of each *condition*: a problem that a member reports about itself or its group,
//! such as `no_quorum`. The member always detects it by itself, mostly from its real cause.
//!
//! A `row` is the name of a line of `TABLE` in `table.rs`, which is the condition's code. A suffix,
//! as in `no_leader/link`, names a milder case of the same condition, which has a lower rating.
//!
//! Five causes are injected. `clocks_differ` and `absurd_term` come from rewritten messages, and
//! `term_exhausted`, `job_clock` and `job_paused` from an edit of a stopped member's disk.

use std::future::pending;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{BoxError, Leadership, OnStall};
use hustings::jobs::{Job, JobOrder};
use hustings::message::{Request, RequestBody};
use hustings::transport::grpc::Tls;
use hustings::types::Term;
use serde_json::Value;
use tokio::time::sleep;

use super::stage::{HEARTBEAT, HUSTINGS, Stage, THREE, idle};
use crate::support::authority::{Authority, valid};
use crate::support::bench::node;
use crate::support::fakes::{Call, Fault, ShiftedClocks};
use crate::support::waiting::{poll, wait_for};

const SECOND: Duration = Duration::from_secs(1);

/// Stages the cause of a row, and returns the member that gets the condition.
pub(super) fn raise(row: &str, stage: &mut Stage) -> &'static str {
    let (cause, member): (fn(&str, &mut Stage), _) = match row {
        "waits_for_members" | "disk_admission_impossible" | "term_exhausted" => (membership, "a"),
        "cluster_exists" | "not_a_member" | "disk_not_admitted" => (membership, "b"),
        "storage_slow" | "no_leader" => (disks, "a"),
        "storage_failed" => (disks, "b"),
        "no_quorum" | "too_far" | "commit_stalled" | "replication_stalled" => (network, "a"),
        "followers_disconnected" => (network, "a"),
        "absurd_term" | "no_leader/link" => (network, "b"),
        "wrong_address" | "other_cluster" | "other_bootstrap" | "unknown_node" => {
            (foreign_nodes, "a")
        }
        "other_timing" | "clocks_differ" | "clocks_differ/small" => (mismatched_members, "a"),
        "certificate_rejected" | "certificate_expiring" => (certificates, "a"),
        "work_absent" | "command_failing" | "command_failing/drained" => (standby_command, "b"),
        "job_undeclared" => (mismatched_members, "b"),
        "job_paused" | "job_order_ignored" | "job_clock" => (stored_jobs, "a"),
        // `jobs` and `work` name each of their rows, and panic on an unknown one.
        _ if row.starts_with("job_") => (jobs, "a"),
        _ => (work, "a"),
    };
    cause(row, stage);
    member
}

/// Fails the first run of a frequent job, and returns once a later one has succeeded.
pub(super) fn lose_one_run(stage: &mut Stage) {
    let runs = Arc::new(AtomicU32::new(0));
    let counted = runs.clone();
    let job = Job::scheduled("report", "1s", move |_, _| {
        let is_first = counted.fetch_add(1, Ordering::Relaxed) == 0;
        async move { if is_first { fail().await } else { Ok(()) } }
    });

    stage.start_single();
    stage.run_job("a", job.attempts(1));
    wait_for("a success", || {
        runs.load(Ordering::Relaxed) > 2 && stage.members["a"].conditions().is_empty()
    });
}

fn membership(row: &str, stage: &mut Stage) {
    match row {
        "waits_for_members" => stage.start_working("a", stage.builder("a", &THREE)),
        "not_a_member" => {
            stage.start_all(&["a"], |_, builder| builder);
            stage.start_working("b", stage.builder("b", &["a", "b"]).join_existing());
        }
        "cluster_exists" => {
            stage.start_all(&["a", "b"], |_, builder| builder);
            stage.stop_and_wipe("b");
            wait_for("the lease to end", || stage.members["a"].view().leader.is_none());
            stage.start_working("b", stage.builder("b", &["b", "c"]));
        }
        "term_exhausted" => {
            stage.start_all(&["a"], |_, builder| builder);
            stage.stop("a");
            stage.disks["a"].state.lock().unwrap().as_mut().expect("a state").term = Term(u64::MAX);
            stage.start_working("a", stage.builder("a", &["a"]));
        }
        // This arm stages `disk_not_admitted` and `disk_admission_impossible`.
        _ => {
            stage.start_three();
            stage.stop_and_wipe("b");
            stage.stop_and_wipe("c");
            wait_for("the lease to end", || stage.members["a"].view().leader.is_none());
            stage.start_working("b", stage.builder("b", &THREE));
            stage.start_working("c", stage.builder("c", &THREE));
        }
    }
}

fn disks(row: &str, stage: &mut Stage) {
    if row == "storage_slow" {
        // A write is slow from half the minimum election timeout, which is 1.5 heartbeats.
        *stage.disks["a"].latency.lock().unwrap() = HEARTBEAT * 7 / 4;
        return stage.start_all(&["a"], |_, builder| builder);
    }

    let writes = [Call::Save, Call::Verify, Call::StartOver];
    stage.start_three();
    stage.faults["b"].set(&writes, Fault::Fails);

    // With two failed disks, both voters still answer but refuse to vote.
    if row == "no_leader" {
        stage.faults["c"].set(&writes, Fault::Fails);
        stage.wait(stage.members["a"].resign()).expect("it leads");
    }
}

fn network(row: &str, stage: &mut Stage) {
    // A leader that cannot commit stays only if the others are no quorum without it.
    let members = if row == "commit_stalled" { &THREE[..2] } else { &THREE };
    stage.start_all(members, |_, builder| builder);

    match row {
        "no_quorum" => ["b", "c"].into_iter().for_each(|name| stage.stop(name)),
        "no_leader/link" => stage.network.isolate(&node("b"), &[node("a")]),
        "followers_disconnected" => {
            // The network hides a cut from an open connection, so the followers start anew.
            stage.network.isolate(&node("b"), &[node("c")]);
            for name in ["b", "c"] {
                stage.stop(name);
                stage.start_working(name, stage.builder(name, &THREE));
                wait_for("a ready follower", || stage.members[name].readiness().ready);
            }
        }
        "too_far" => {
            // A round trip takes four heartbeats, which exceeds `Timing::round_trip_limit`.
            stage.network.shape_all(|link| link.delay = HEARTBEAT * 2..HEARTBEAT * 21 / 10);
        }
        "absurd_term" => *stage.damage.lock().unwrap() = corrupt_some_terms,
        // This arm stages `commit_stalled` and `replication_stalled`.
        _ => {
            *stage.damage.lock().unwrap() = drop_records_for_b;
            stage.write_record();
        }
    }
}

fn corrupt_some_terms(request: &mut Request) -> bool {
    static SENT: AtomicU32 = AtomicU32::new(0);
    if request.to == node("b") && SENT.fetch_add(1, Ordering::Relaxed).is_multiple_of(5) {
        request.term.0 |= 1 << 40;
    }
    true
}

fn drop_records_for_b(request: &mut Request) -> bool {
    let has_record = matches!(request.body, RequestBody::AppendEntries { record: Some(_), .. });
    !has_record || request.to != node("b")
}

/// Makes a misconfigured node `c` meet member `a`. The checks in `views.rs`, which read the CLI,
/// the probes and the metrics, do not query `c`.
fn foreign_nodes(row: &str, stage: &mut Stage) {
    match row {
        "other_bootstrap" => {
            stage.start_three();
            stage.stop_and_wipe("c");
            stage.network.isolate(&node("c"), &[node("a"), node("b")]);
            stage.start_working("c", stage.builder("c", &["c"]));
            wait_for("a second cluster", || stage.members["c"].leadership().is_some());
            stage.network.heal_all();
        }
        "wrong_address" => {
            let at_address_of_b = stage.network.transport(&node("b"));
            stage.start_working("a", stage.builder("a", &["a"]).transport(at_address_of_b));
            stage.wait_until_working();
            stage.start("c", stage.builder("c", &["b", "c"]));
        }
        // This arm stages `other_cluster` and `unknown_node`.
        _ => {
            let cluster = if row == "other_cluster" { "other" } else { "table" };
            stage.start_all(&["a"], |_, builder| builder);
            stage.start("c", stage.builder("c", &["a", "c"]).cluster(cluster));
        }
    }
    stage.watched.retain(|name| *name != "c");
}

fn mismatched_members(row: &str, stage: &mut Stage) {
    // Clocks differ from an offset of 50 ms, and block a rollout from 10 s.
    let network = stage.network.clone();
    stage.start_all(&["a", "b"], |name, builder| match (row, name) {
        ("other_timing", "b") => builder.timing(Timing::of(HEARTBEAT * 2)),
        ("clocks_differ", "a") => builder
            .transport(ShiftedClocks(network.transport(&node("a")), |_, at| at + SECOND * 11)),
        ("clocks_differ/small", "a") => {
            builder.transport(ShiftedClocks(network.transport(&node("a")), |_, at| at + SECOND))
        }
        _ => builder,
    });

    if row == "job_undeclared" {
        stage.run_job("b", succeeding("@yearly"));
    }
}

fn certificates(row: &str, stage: &mut Stage) {
    const DAY: i64 = 86_400;
    let [own, client] = ["own", "client"].map(|name| stage.folder.path().join(name));
    let days_left = if row == "certificate_expiring" { 5 } else { 100 };
    let authority = Authority::new();
    for (name, directory) in [("a", &own), ("client", &client)] {
        std::fs::create_dir(directory).expect("a new directory");
        authority.files(&[name], valid(-100 * DAY, days_left * DAY)).write(directory);
    }

    stage.tls = Some(client);
    stage.start_all(&["a"], |_, builder| builder.tls(Tls::from_directory(&own).expect("valid")));
    if row == "certificate_rejected" {
        std::fs::write(own.join("tls.crt"), "truncated").expect("it is writable");
    }
}

fn standby_command(row: &str, stage: &mut Stage) {
    let script = if row == "work_absent" { "exec sleep 600" } else { "exit 1" };
    stage.run_process("a", &["--", "sleep", "600"]);
    stage.run_process("b", &["--standby", "--", "sh", "-c", script]);

    if row.ends_with("/drained") {
        let mut drain = Command::new(HUSTINGS);
        drain.args(["drain", &stage.addresses["b"]]);
        poll("a drain", || drain.output().expect("it runs").status.success().then_some(()));
    }
}

fn work(row: &str, stage: &mut Stage) {
    let builder = stage.builder("a", &["a"]);
    let builder = match row {
        "work_stuck" => stage.builder("a", &["a", "b"]),
        "work_stalled" => builder.work_timeout(SECOND, OnStall::Warn),
        _ => builder,
    };
    stage.start("a", builder);

    match row {
        "leads_without_work" => {}
        "work_failing" => stage.work("a", |_| fail()),
        "work_stalled" => stage.work("a", |_| pending()),
        "work_silent" => stage.work("a", fall_silent),
        "work_stuck" => {
            let folder = stage.folder.path().to_owned();
            let block_until_the_end = move |_, _| {
                while folder.exists() {
                    std::thread::sleep(SECOND);
                }
                Ok(())
            };
            let job = Job::blocking("report", "@yearly", block_until_the_end);
            stage.start("b", stage.builder("b", &["a", "b"]));
            stage.run_job("a", job.timeout(SECOND));
            order(stage, &JobOrder::run("report"));
            stage.run_job("b", succeeding("@yearly"));
        }
        _ => panic!("the row {row} has no cause"),
    }
}

/// Reports progress 15 times in 3 s, and then stops. Only work that has reported regularly can be
/// silent, and that takes at least 5 reports over 2 s (`src/member/work/running/pace.rs`).
async fn fall_silent(lead: Leadership) -> Result<(), BoxError> {
    for _ in 0..15 {
        lead.alive();
        sleep(SECOND / 5).await;
    }
    pending().await
}

fn jobs(row: &str, stage: &mut Stage) {
    stage.start_single();
    let job = match row {
        "job_gave_up" => {
            // A long period that is about to end, so that only one run is due during the test.
            let now = std::time::UNIX_EPOCH.elapsed().expect("a date").as_secs();
            let period = (600..).find(|period| (15..25).contains(&(period - now % period)));
            Job::scheduled("report", format!("{}s", period.expect("a period")), |_, _| fail())
                .attempts(1)
        }
        "job_retrying" => {
            Job::scheduled("report", "@yearly", |_, _| fail()).retry_for(SECOND * 3600)
        }
        "job_failing" => Job::continuous("report", |_| fail()),
        "job_overdue" => Job::scheduled("report", "1s", |_, _| pending()),
        "job_missed" => Job::scheduled("report", "1s", |_, _| async {
            sleep(SECOND * 3).await;
            Ok(())
        }),
        "job_table" => {
            poll("a foreign value", || stage.wait(stage.members["a"].proclaim("value")).ok());
            succeeding("@yearly")
        }
        _ => panic!("the row {row} has no cause"),
    };

    stage.run_job("a", job);
    if row == "job_retrying" {
        order(stage, &JobOrder::run("report"));
    }
}

/// The member restarts with a job table from before.
fn stored_jobs(row: &str, stage: &mut Stage) {
    stage.start_single();
    stage.run_job("a", succeeding("2s"));
    poll("a run", || {
        let status = stage.wait(stage.members["a"].status());
        status.jobs.iter().any(|job| job.last_success.is_some()).then_some(())
    });
    if row != "job_clock" {
        order(stage, &JobOrder::pause("report"));
    }
    stage.stop("a");

    match row {
        "job_paused" => shift_job_table(stage, -2),
        "job_clock" => shift_job_table(stage, 2),
        _ => {}
    }

    stage.start_single();
    match row {
        "job_order_ignored" => stage.work("a", idle),
        _ => stage.run_job("a", succeeding("2s")),
    }
}

fn shift_job_table(stage: &Stage, hours: i64) {
    let mut state = stage.disks["a"].state.lock().unwrap();
    let record = state.as_mut().and_then(|state| state.record.as_mut()).expect("a record");
    let mut table: Value = serde_json::from_slice(&record.proclaimed).expect("a job table");
    shift_dates(&mut table["jobs"], hours);

    // A member recognises a job table by its first bytes, `{"hustings_jobs":`. A `Value` sorts its
    // keys, so the outer object is written by hand.
    let Value::Object(table) = table else { panic!("a table is an object") };
    let text =
        format!(r#"{{"hustings_jobs":1,"cluster":{},"jobs":{}}}"#, table["cluster"], table["jobs"]);
    Arc::make_mut(record).proclaimed = text.into();
}

/// Dates are Unix milliseconds, and the only numbers of that size.
fn shift_dates(value: &mut Value, hours: i64) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|it| shift_dates(it, hours)),
        Value::Object(fields) => fields.values_mut().for_each(|it| shift_dates(it, hours)),
        _ => {
            if let Some(date) = value.as_i64().filter(|number| *number > 1 << 40) {
                *value = (date + hours * 3_600_000).into();
            }
        }
    }
}

/// Gives the order as soon as the scheduler runs.
fn order(stage: &Stage, order: &JobOrder) {
    poll("an accepted order", || stage.wait(stage.members["a"].order_job(order.clone())).ok());
}

fn succeeding(schedule: &str) -> Job {
    Job::scheduled("report", schedule, |_, _| async { Ok(()) })
}

async fn fail() -> Result<(), BoxError> {
    Err("the database is down".into())
}
