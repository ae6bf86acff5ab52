//! Tests how the tables of `hustings why` show jobs and deploys, and that harmless events such as a
//! cancelled run are not reported as incidents.

use super::*;

fn changes(review: &Review) -> String {
    review.to_json()["facts"]["changes"].to_string()
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn crashes_blame_no_idle_job_and_its_wait_is_no_gap() {
    let group = Recorded::start(3, [Job::scheduled("report", "@daily", succeed)]).await;
    sleep(10 * SECOND).await;
    undone::order(&group, JobOrder::run("report")).await;

    for _ in 0..3 {
        let leader = group.cluster.leader().await;
        group.cluster.kill(&leader).await;
        sleep(4 * SECOND).await;
        group.cluster.restart(&leader).await.expect("it restarts");
        sleep(10 * SECOND).await;
    }

    let review = why(&group.journal());
    let json = review.to_json();
    assert_eq!(json["cause"]["cause"], "crash", "{review}");
    assert!(json["gap"]["max_s"].as_f64().is_some_and(|most| most < 9.0), "{review}");
    assert!(!review.advice().contains("job"), "{review}");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_run_is_no_incident() {
    let report = Job::scheduled("report", "30 2 * * *", |_, _| std::future::pending());
    let group = Recorded::start(3, [report]).await;
    undone::order(&group, JobOrder::run("report")).await;
    undone::order(&group, JobOrder::cancel("report")).await;
    sleep(6 * SECOND).await;

    for review in group.reviews() {
        assert!(review.is_nothing_to_do() && review.brief().contains("No incident"), "{review}");
        assert!(changes(&review).contains("cancel job report"), "{review}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_shows_its_last_success_and_what_it_waits_for() {
    let mail = Job::scheduled("mail", "1m", |_, _| async { Err("no mail server".into()) });
    let group = Recorded::start(1, [mail, Job::scheduled("sync", "10s", succeed)]).await;
    sleep(59 * SECOND).await;

    let review = why(&group.journal());
    let jobs = &review.to_json()["facts"]["jobs"];
    assert!(jobs[0]["waits_for"] == "backoff" && jobs[0]["last_success"].is_null(), "{review}");
    assert!(jobs[1]["waits_for"].is_null() && jobs[1]["last_success"].is_string(), "{review}");
}

#[tokio::test(start_paused = true)]
async fn a_job_waits_no_longer_once_its_retry_has_started() {
    let has_failed = AtomicBool::new(false);
    let mail = Job::scheduled("mail", "1m", move |_, _| {
        let is_retry = has_failed.swap(true, Ordering::Relaxed);
        async move { if is_retry { std::future::pending().await } else { Err("no server".into()) } }
    });
    let group = Recorded::start(1, [mail]).await;
    let waits_for = |review: &Review| review.to_json()["facts"]["jobs"][0]["waits_for"].clone();

    sleep(59 * SECOND).await;
    assert_eq!(waits_for(&why(&group.journal())), "backoff");

    sleep(10 * SECOND).await;
    for review in group.reviews() {
        assert!(waits_for(&review).is_null(), "{review}");
        assert!(!review.to_string().contains("waits for"), "{review}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deploy_shows_the_settings_and_schedules_that_it_changed() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let journal = Journal::create(file.path()).expect("a journal");
    let is_new = Arc::new(AtomicBool::new(false));
    let builder = TestCluster::builder(1).configure({
        let (journal, is_new) = (journal.clone(), is_new.clone());
        move |_, builder| {
            let limit = if is_new.load(Ordering::Relaxed) { 5 } else { 20 };
            builder.drain_limit(limit * SECOND).observer(journal.clone())
        }
    });
    let release = |schedule, other| {
        let list = [("sync", "2s"), ("report", schedule), (other, "5s")];
        Jobs::new(list.map(|(name, due)| Job::scheduled(name, due, succeed))).expect("valid jobs")
    };
    let releases = [release("10s", "old"), release("30 2 * * *", "new")];
    let choice = is_new.clone();
    let work = move |lead| releases[usize::from(choice.load(Ordering::Relaxed))].run(lead);
    let cluster = builder.start(work).await.expect("it starts");
    sleep(3 * SECOND).await;

    let member = cluster.leader().await;
    cluster.stop(&member).await.expect("it stops");
    is_new.store(true, Ordering::Relaxed);
    cluster.restart(&member).await.expect("it restarts");
    sleep(6 * SECOND).await;

    journal.flush().expect("it is written");
    let changes = changes(&why(&std::fs::read_to_string(file.path()).expect("it is read")));
    for expected in [
        "started with drain_limit 5s (was 20s)",
        "job report as 30 2 * * * (was 10s)",
        "the new job new as 5s",
        "does not declare job old",
    ] {
        assert!(changes.contains(expected), "{expected}: {changes}");
    }
    assert!(!changes.contains("sync"), "{changes}");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn one_broken_link_is_a_ticket_and_an_isolated_member_a_page() {
    for (is_isolated, severity, links) in [(false, "ticket", 2), (true, "page", 3)] {
        let group = Recorded::start(3, [Job::scheduled("sync", "2s", succeed)]).await;
        let (leader, follower) = (group.cluster.leader().await, group.follower().await);
        let others = if is_isolated { group.cluster.members() } else { vec![leader] };
        group.cluster.network().isolate(&follower, &others);
        sleep(30 * SECOND).await;

        for review in group.reviews() {
            let json = review.to_json();
            assert_eq!(json["state"]["severity"], severity, "{review}");
            assert_eq!(json["facts"]["links"].as_array().unwrap().len(), links, "{review}");
            assert!(review.brief().contains("no answer"), "{review}");
            assert!(!review.advice().contains("bring"), "{review}");
            assert!(review.brief().contains("needed 2, spare 0"), "{review}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_without_records_that_asks_for_votes_runs() {
    let group = Recorded::start(3, [Job::scheduled("sync", "2s", succeed)]).await;
    let (leader, follower) = (group.cluster.leader().await, group.follower().await);
    group.cluster.network().isolate(&follower, &[leader]);
    sleep(15 * SECOND).await;

    let mut others = records(&group.journal());
    others.retain(|record| record.who.node != follower.as_str());
    let review = review(&history(others).expect("a group"), Wanted::Newest).expect("a review");

    let json = review.to_json();
    let voters = json["facts"]["voters"].as_array().expect("rows");
    assert!(voters.iter().all(|voter| voter["state"] == "running"), "{review}");
    assert!(review.brief().contains("reports: no answer"), "{review}");
}

#[tokio::test(start_paused = true)]
async fn a_run_after_a_resume_does_not_wait_for_its_due_time() {
    let report = Job::scheduled("report", "20s", |_, _| std::future::pending());
    let group = Recorded::start(1, [report]).await;
    undone::order(&group, JobOrder::pause("report")).await;
    sleep(8 * SECOND).await;
    undone::order(&group, JobOrder::resume("report")).await;
    sleep(20 * SECOND).await;

    let journal = group.journal();
    assert!(journal.contains("due_time"), "the end of the pause is recorded");
    assert!(!why(&journal).brief().contains("waits for"), "{}", why(&journal));
}

#[tokio::test(start_paused = true)]
async fn a_run_that_a_deploy_cuts_off_gets_advice() {
    let report = Job::scheduled("report", "30 2 * * *", |lead: Leadership, run: Run| async move {
        if run.attempt == 1 {
            lead.lost().await;
            return Err("it was asked to stop".into());
        }
        Ok(())
    });
    let group = Recorded::start(3, [report]).await;
    undone::order(&group, JobOrder::run("report")).await;

    let leader = group.cluster.leader().await;
    group.cluster.stop(&leader).await.expect("it stops");
    group.cluster.restart(&leader).await.expect("it restarts");
    sleep(10 * SECOND).await;

    let review = why(&group.journal());
    assert!(review.advice().contains("to let a run finish at a deploy"), "{review}");
}

#[tokio::test(start_paused = true)]
async fn a_broken_link_between_followers_is_named_and_no_voter_is_called_spare() {
    let group = Recorded::start(3, [Job::scheduled("report", "@daily", succeed)]).await;
    let leader = group.cluster.leader().await;
    let followers = Vec::from_iter(group.cluster.members().into_iter().filter(|it| *it != leader));

    group.cluster.network().isolate(&followers[0], &followers);
    for follower in &followers {
        group.cluster.kill(follower).await;
        group.cluster.restart(follower).await.expect("it restarts");
        sleep(3 * SECOND).await;
    }
    sleep(45 * SECOND).await;

    group.assert_degraded(&[&format!("{} to {}: ", followers[0], followers[1]), "spare 0\n"]);
}

#[tokio::test(start_paused = true)]
async fn a_due_time_that_a_fast_clock_has_run_is_a_ticket_when_it_is_skipped() {
    const HOUR: Duration = Duration::from_hours(1);
    let group = Recorded::start(1, [Job::scheduled("report", "@hourly", succeed)]).await;
    let member = group.cluster.elector(group.cluster.leader().await);

    // The clock jumps to the first due time, is corrected, and reaches that time again.
    for date in [HOUR, HOUR / 2, HOUR + 120 * SECOND] {
        group.cluster.set_date(SystemTime::UNIX_EPOCH + MIDNIGHT + date);
        sleep(20 * SECOND).await;
    }
    let conditions = Vec::from_iter(member.conditions().iter().map(ToString::to_string));
    assert!(conditions.iter().any(|it| it.contains("waits for: clock")), "{conditions:?}");

    group.cluster.set_date(SystemTime::UNIX_EPOCH + MIDNIGHT + 2 * HOUR);
    sleep(20 * SECOND).await;
    assert_eq!(member.conditions(), []);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_refused_as_a_non_member_is_not_cut_off() {
    let group = Recorded::start(3, [Job::scheduled("report", "@daily", succeed)]).await;
    let removed = group.follower().await;
    group.cluster.kill(&removed).await;
    let leader = group.cluster.leader().await;
    group.cluster.elector(&leader).remove_member(removed.clone()).await.expect("it is removed");
    group.cluster.restart(&removed).await.expect("it restarts");
    sleep(10 * SECOND).await;

    group.cluster.kill(&leader).await;
    sleep(15 * SECOND).await;

    let journal = group.journal();
    assert!(journal.contains("not_a_member"), "the node was refused");
    let review = why(&journal).to_string();
    assert!(review.contains("CRASH") && !review.contains("CUT"), "{review}");
}
