//! `hustings status` and `resign --clear-jobs` against a member that runs jobs.

use hustings::Elector;
use hustings::jobs::{Job, JobOrder, Jobs};
use hustings::observer::ConditionKind;

use super::commands::ask;
use crate::support::ports;
use crate::support::waiting::{patiently, until, until_told};

#[tokio::test]
async fn a_foreign_value_fails_status_until_cleared_and_a_run_that_gave_up_does_not() {
    let address = ports::free();
    let builder = Elector::builder().cluster("test").node("a").listen(&*address).volatile();
    let elector = builder.peers([("a", &*address)]).expect_members(1).start().await.unwrap();
    let has = |kind| elector.conditions().iter().any(|condition| condition.kind == kind);
    let lead = patiently(elector.campaign()).await.unwrap();
    elector.proclaim("an application's").await.unwrap();
    drop(lead);

    // The second run never ends, so that the member keeps leading while `status` asks.
    let first_due = std::sync::OnceLock::new();
    let (second_run, has_second_run) = tokio::sync::watch::channel(false);
    let report = Job::scheduled("report", "1s", move |_, run| {
        let is_first = *first_due.get_or_init(|| run.due) == run.due;
        second_run.send_replace(!is_first);
        async move {
            if is_first { Err("no \x1b[2J database".into()) } else { std::future::pending().await }
        }
    });
    let jobs = Jobs::new([report.attempts(2)]).unwrap();
    let worker = elector.clone();
    tokio::spawn(async move {
        worker.while_leader_until(std::future::pending::<()>(), |lead| jobs.run(lead)).await
    });

    until("the value is refused", || has(ConditionKind::JobTable)).await;
    let (exit, out, _) = ask(&["status", &address]).await;
    assert!(exit == 1 && out.contains("another group") && !out.contains("--clear-jobs"), "{out}");
    let (exit, _, err) = ask(&["resign", "--clear-jobs", &address]).await;
    assert_eq!(exit, 0, "{err}");

    until("the run gives up", || has(ConditionKind::JobGaveUp) && has(ConditionKind::WorkFailing))
        .await;
    until("the second run starts", || *has_second_run.borrow()).await;
    let (exit, out, _) = until_told("status shows that run", async || {
        Some(ask(&["status", &address]).await).filter(|(_, out, _)| out.contains("  running "))
    })
    .await;
    assert_eq!(exit, 0, "{out}");
    let problems = "; all jobs failed their last attempt; job report gave up";
    assert!(out.lines().next().unwrap().ends_with(problems), "{out}");
    assert!(out.contains("next due") && out.contains("database") && !out.contains('\x1b'), "{out}");
}

#[tokio::test]
async fn status_shows_a_pause_and_a_success_and_passes_while_a_run_is_retried() {
    let address = ports::free();
    let builder = Elector::builder().cluster("test").node("a").listen(&*address).volatile();
    let elector = builder.peers([("a", &*address)]).expect_members(1).start().await.unwrap();
    let mail = Job::scheduled("mail", "1s", |_, run| async move {
        if run.attempt <= 3 { Err("no server".into()) } else { std::future::pending().await }
    });
    let report = Job::scheduled("report", "@yearly", |_, _| async { Ok(()) });
    let relay = Job::continuous("relay", |_| std::future::pending());
    let jobs = Jobs::new([mail.attempts(4), report, relay]).unwrap();
    tokio::spawn(jobs.run(patiently(elector.campaign()).await.unwrap()));

    elector.order_job(JobOrder::pause("report").by("ann")).await.unwrap();
    let run = elector.order_job(JobOrder::run("report")).await.unwrap();
    patiently(elector.wait_for_job_order(&run.id)).await.unwrap();
    let is_retried = || elector.conditions().iter().any(|it| it.kind == ConditionKind::JobRetrying);
    until("the third attempt fails", is_retried).await;

    let (exit, out, _) = ask(&["status", &address]).await;
    assert_eq!(exit, 0, "{out}");
    for text in
        ["; job report paused", "report: paused by ann", "3 attempts of mail failed: no server"]
    {
        assert!(out.contains(text), "{text}: {out}");
    }
    let row = out.lines().find(|line| line.starts_with("  report ")).unwrap();
    assert!(row.contains("s ago ") && row.ends_with("paused"), "{out}");

    // `job list` has what the table leaves out.
    let (_, out, _) = ask(&["job", "list", &address]).await;
    for text in [&run.due.unwrap(), "attempt  failures  missed"] {
        assert!(out.contains(text), "{text}: {out}");
    }
}
