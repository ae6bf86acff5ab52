//! Members whose jobs or releases differ from their leader's.

use hustings::observer::ConditionKind::{JobOrderIgnored, JobUndeclared};

use super::*;

#[tokio::test(start_paused = true)]
async fn a_job_that_only_followers_declare_is_reported_until_a_leader_has_it() {
    let new = Jobs::new([consumer(), lasting("backup", "@daily", 1)]).unwrap();
    let cluster = start_releases(Jobs::new([consumer()]).unwrap(), Some(new.clone())).await;
    let leader = cluster.leader().await;
    let mut followers = cluster.members();
    followers.retain(|member| *member != leader);
    followers.iter().for_each(|member| new.declare(&cluster.elector(member)));

    assert_never(&cluster, JobUndeclared, 29).await;
    sleep(5 * SECOND).await;
    let of_leader = cluster.elector(&leader).status().await;
    for member in &followers {
        assert_eq!(detail(&cluster, member, JobUndeclared).unwrap(), "job backup");
        assert!(cluster.elector(member).readiness().is_ready());
        let jobs = of_leader.member(member).unwrap().undeclared_jobs.as_deref();
        assert_eq!(jobs, Some("job backup"));
    }

    cluster.elector(&leader).resign().await.unwrap();
    sleep(2 * SECOND).await;
    assert_never(&cluster, JobUndeclared, 40).await;
    let status = cluster.elector(cluster.leader().await).status().await;
    assert!(!status.to_json().contains("undeclared"));
}

#[tokio::test(start_paused = true)]
pub(crate) async fn a_changed_schedule_is_a_span() {
    let exported = Exported::default();
    let provider = exported.provider();
    let builder = members().configure(move |_, it| it.telemetry(virtual_spans(provider.clone())));
    let is_first = AtomicBool::new(true);
    let work = move |lead| {
        let schedule = if is_first.swap(false, Ordering::Relaxed) { "20s" } else { "30s" };
        Jobs::new([lasting("report", schedule, 0)]).unwrap().run(lead)
    };
    let cluster = builder.start(work).await.unwrap();
    sleep(5 * SECOND).await;

    cluster.elector(cluster.leader().await).resign().await.unwrap();
    sleep(5 * SECOND).await;

    let span = exported.one("raft.job.declared");
    assert_eq!(text(&span, "raft.job.declared.previous"), "20s");
    assert_eq!(text(&span, "raft.job.declared.schedule"), "30s");
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_reports_its_jobs_until_their_list_is_dropped() {
    for later in [None, Jobs::new([lasting("other", "@daily", 1)]).ok()] {
        let first = Jobs::new([consumer()]).unwrap();
        let cluster = start_releases(first.clone(), later).await;
        let former = cluster.leader().await;

        cluster.elector(&former).resign().await.unwrap();
        sleep(35 * SECOND).await;
        assert_eq!(detail(&cluster, &former, JobUndeclared).unwrap(), "job consumer");

        drop(first);
        sleep(3 * SECOND).await;
        assert_eq!(reporters(&cluster, JobUndeclared), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_groups_first_job_is_reported_without_a_table() {
    let cluster = members().start(|_| pending()).await.unwrap();
    let list = Jobs::new([lasting("backup", "@daily", 1)]).unwrap();
    list.declare(&cluster.elector("node-1"));

    sleep(40 * SECOND).await;

    assert_eq!(reporters(&cluster, JobUndeclared), 1);
}

#[tokio::test(start_paused = true)]
async fn orders_are_reported_only_under_a_leader_that_ignores_them() {
    let list = Jobs::new([consumer(), lasting("report", "@daily", 900)]).unwrap();
    let ignored = "job consumer, pause; job report, ordered run";
    for (later, expected) in [(Some(list.clone()), None), (None, Some(ignored))] {
        let cluster = start_releases(list.clone(), later).await;
        let former = cluster.leader().await;
        order(&cluster, JobOrder::pause("consumer")).await;
        order(&cluster, JobOrder::run("report")).await;

        cluster.elector(&former).resign().await.unwrap();
        sleep(35 * SECOND).await;

        assert_eq!(detail(&cluster, &former, JobOrderIgnored).as_deref(), expected);
    }
}
