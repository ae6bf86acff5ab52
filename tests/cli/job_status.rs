//! `hustings status` and `resign --clear-jobs` against a member that runs jobs.

use hustings::Elector;
use hustings::jobs::{Job, Jobs};
use hustings::observer::ConditionKind;

use super::commands::ask;
use crate::support::ports;
use crate::support::waiting::{patiently, until};

#[tokio::test]
async fn a_foreign_value_fails_status_until_cleared_and_a_run_that_gave_up_does_not() {
    let address = ports::free();
    let builder = Elector::builder().cluster("test").node("a").listen(&*address).volatile();
    let elector = builder.peers([("a", &*address)]).start().await.unwrap();
    let has = |kind| elector.conditions().iter().any(|condition| condition.kind == kind);
    let lead = patiently(elector.campaign()).await.unwrap();
    elector.proclaim("an application's").await.unwrap();
    drop(lead);

    // The second run never ends, so that the member keeps leading while `status` asks.
    let first_due = std::sync::OnceLock::new();
    let report = Job::scheduled("report", "1s", move |_, run| {
        let is_first = *first_due.get_or_init(|| run.due) == run.due;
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
    assert!(exit == 1 && out.contains("--clear-jobs"), "{out}");
    let (exit, _, err) = ask(&["resign", "--clear-jobs", &address]).await;
    assert_eq!(exit, 0, "{err}");

    until("the run gives up", || has(ConditionKind::JobGaveUp) && has(ConditionKind::WorkFailing))
        .await;
    until("the work runs again", || elector.leadership().is_some()).await;
    let (exit, out, _) = ask(&["status", &address]).await;
    assert_eq!(exit, 0, "{out}");
    let problems = "; all jobs failed their last attempt; job report gave up";
    assert!(out.lines().next().unwrap().ends_with(problems), "{out}");
    assert!(out.contains("next due") && out.contains("database") && !out.contains('\x1b'), "{out}");
}
