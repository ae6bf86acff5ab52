//! `hustings job retry --all`, against a member with a real socket.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use hustings::jobs::{Job, Jobs};
use hustings::{Elector, GiveUp};
use serde_json::Value;

use super::commands::run;
use crate::support::site::{Site, start_one};
use crate::support::waiting::until;

const NEVER: &str = "17 3 29 2 *";

async fn start(site: &Site, jobs: impl IntoIterator<Item = Job>) -> Elector {
    let member = start_one(site.member(0, &[])).await;
    let (worker, jobs) = (member.clone(), Jobs::new(jobs).unwrap());
    let never = std::future::pending::<()>();
    tokio::spawn(async move { worker.while_leader_until(never, |it| jobs.run(it)).await });
    until("the jobs are stored", || member.proclaimed().is_some()).await;
    member
}

/// Runs `hustings job`, checks its exit status, and returns its standard output.
#[track_caller]
fn job(site: &Site, line: &str, exit: i32) -> String {
    let mut arguments = Vec::from_iter(["job"].into_iter().chain(line.split(' ')));
    arguments.insert(2, &site.addresses[0]);
    let (status, out, err) = run(&arguments);
    assert_eq!(status, exit, "{line}: {out}{err}");
    out
}

fn objects(lines: &str) -> Vec<Value> {
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_due_time_of_a_range_is_repeated_in_order_even_after_one_fails() {
    // Once it is `Some`, the second run fails.
    let repeats = Arc::new(Mutex::new(None::<Vec<SystemTime>>));
    let seen = repeats.clone();
    let tick = Job::scheduled("tick", "1s", move |_, run| {
        let count = seen.lock().unwrap().as_mut().map(|seen| {
            seen.push(run.due);
            seen.len()
        });
        async move { if count == Some(2) { Err(GiveUp::new("bad row").into()) } else { Ok(()) } }
    });
    let site = Site::new();
    let _member = start(&site, [tick]).await;

    let lost = || objects(&job(&site, "list tick --json", 0))[0]["lost"].clone();
    until("a range of due times", || {
        // An order brings the range in the table up to date.
        job(&site, "pause tick", 0);
        lost().as_array().unwrap().iter().any(|it| it["count"].as_u64() >= Some(4))
    })
    .await;
    let first = lost()[0]["first"].clone();
    *repeats.lock().unwrap() = Some(Vec::new());

    // The range keeps growing, and yet the command ends.
    let records = objects(&job(&site, "retry tick --all --json", 1));
    let results = Vec::from_iter(records.iter().map(|it| it["result"].as_str().unwrap()));
    assert!(results.starts_with(&["succeeded", "failed", "succeeded", "succeeded"]), "{records:?}");
    assert!(results[4..].iter().all(|result| *result == "succeeded"), "{records:?}");
    assert_eq!((&records[0]["due"], &lost()[0]["due"]), (&first, &records[1]["due"]));

    let repeats = repeats.lock().unwrap().take().unwrap();
    assert_eq!(repeats.len(), records.len());
    assert!(repeats.is_sorted_by(|one, next| one < next), "{repeats:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_runs_of_every_job_are_repeated_and_an_uncertain_one_needs_force() {
    let mode = tokio::sync::watch::Sender::new("fail");
    let declare = |name| {
        let modes = mode.clone();
        Job::blocking(name, NEVER, move |lead, _| {
            let mode = *modes.borrow();
            if mode == "hang" {
                modes.send_replace("hangs");
                while lead.is_valid() {
                    std::thread::sleep(Duration::from_millis(10));
                }
            }
            if mode == "fail" { Err(GiveUp::new("no database").into()) } else { Ok(()) }
        })
    };
    let site = Site::new();
    let _member = start(&site, ["report", "-dash"].map(declare)).await;

    let order =
        |line: &str, exit| objects(&job(&site, line, exit))[0]["due"].as_str().unwrap().to_owned();
    let names = ["report", "-dash", "report", "-dash"];
    let due = names.map(|name| order(&format!("run --wait --json -- {name}"), 1));

    // A run that returns after it was cancelled may have done its work.
    mode.send_replace("hang");
    let uncertain = order("run report --json", 0);
    until("it runs", || *mode.borrow() == "hangs").await;
    job(&site, "cancel report --wait", 0);

    mode.send_replace("succeed");
    job(&site, &format!("retry --due {} --wait -- -dash", due[3]), 0);
    let out = job(&site, "retry --all", 1);
    let lines = Vec::from_iter(out.lines());
    for (line, due) in lines[..3].iter().zip(&due) {
        assert!(line.ends_with(&format!("(due {due}) has succeeded")), "{out}");
    }
    assert!(
        lines[3].starts_with(&format!("job report (due {uncertain}) was not repeated")),
        "{out}"
    );
    assert_eq!(lines[4..], ["Lost runs in the job table: 3 succeeded, 1 not repeated"]);

    assert!(job(&site, "retry report --all --force", 0).ends_with(": 1 succeeded\n"));
    assert_eq!(job(&site, "retry --all", 0), "Lost runs in the job table: none\n");
    job(&site, "retry reprot --all", 1);
    job(&site, &format!("retry report --all --due {uncertain}"), 2);
}
