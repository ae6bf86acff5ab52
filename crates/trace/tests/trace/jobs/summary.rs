//! The lines that the summary of `hustings why` must keep, and the truth of its counts.

use super::*;
use crate::trace::complete::omissions;

/// Returns the line of the short report that begins with `title`, and checks both reports.
fn line(group: &Recorded, title: &str) -> String {
    let review = why(&group.journal());
    assert_eq!(omissions(&review), [""; 0]);

    let brief = review.brief();
    let line = brief.lines().find(|it| it.starts_with(title));
    line.unwrap_or_else(|| panic!("no {title}: {brief}")).to_owned()
}

async fn restart(group: &Recorded, node: &NodeId) {
    group.cluster.stop(node).await.expect("it stops");
    group.cluster.restart(node).await.expect("it restarts");
    sleep(2 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_fault_is_earlier_than_a_pause_only_if_none_of_its_conditions_holds() {
    for (attempts, is_earlier) in [(1, false), (2, true)] {
        let export = Job::scheduled("export", "@daily", |_, run: Run| async move {
            if run.attempt == 1 { std::future::pending().await } else { Ok(()) }
        });
        let group = Recorded::start(3, [export.attempts(attempts)]).await;
        group.order(JobOrder::run("export")).await;
        sleep(SECOND).await;
        group.crash_leader().await;
        sleep(12 * SECOND).await;
        group.order(JobOrder::pause("export")).await;
        sleep(6 * SECOND).await;

        let brief = why(&group.journal()).brief();
        assert_eq!(brief.contains("job_gave_up (page)"), !is_earlier, "{brief}");
        assert_eq!(brief.contains("\nCause: CRASH"), !is_earlier, "{brief}");
        assert_eq!(brief.contains("\nEarlier: CRASH"), is_earlier, "{brief}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lone_restart_is_listed_apart_from_the_deploy_before_or_after_it() {
    for (before, after) in [(&[0, 1, 2][..], &[1][..]), (&[2], &[0, 1, 2])] {
        let group = Recorded::start(3, [Job::scheduled("report", "@daily", succeed)]).await;
        let members = group.cluster.members();
        for round in [before, after] {
            for at in round {
                restart(&group, &members[*at]).await;
            }
            sleep(3 * SECOND).await;
        }

        let changes = line(&group, "Changes");
        let subjects = changes.split([':', ';']).filter_map(|it| it.split_once(" shut down"));
        let expected = [before, after].map(|round| match round {
            [lone] => members[*lone].to_string(),
            _ => format!("{}, {} and {}", members[0], members[1], members[2]),
        });
        assert_eq!(Vec::from_iter(subjects.map(|it| it.0.trim())), expected, "{changes}");
        assert!(!changes.contains(" more") && !changes.contains("in all"), "{changes}");
    }
}

#[tokio::test(start_paused = true)]
async fn older_restarts_do_not_displace_the_change_at_the_incident() {
    let export = Job::scheduled("export", "@daily", |_, _| async { Err("no table".into()) });
    let group = Recorded::start(3, [export.attempts(1)]).await;

    // These are four kinds of change, which is as many as the line has room for.
    group.crash_leader().await;
    sleep(10 * SECOND).await;
    restart(&group, &group.follower().await).await;
    let stopped = group.follower().await;
    group.cluster.stop(&stopped).await.expect("it stops");
    group.order(JobOrder::pause("export")).await;
    group.order(JobOrder::resume("export")).await;
    group.cluster.restart(&stopped).await.expect("it restarts");

    sleep(300 * SECOND).await;
    group.order(JobOrder::run("export")).await;
    sleep(6 * SECOND).await;

    let changes = line(&group, "Changes");
    assert!(changes.contains("run job export") && changes.contains(" more"), "{changes}");
}

#[tokio::test(start_paused = true)]
async fn a_loop_of_restarts_has_one_entry() {
    let group = Recorded::start(3, [Job::scheduled("report", "@daily", succeed)]).await;
    let follower = group.follower().await;
    for _ in 0..5 {
        restart(&group, &follower).await;
    }

    let changes = line(&group, "Changes");
    assert!(
        changes.contains("(5 in all, ") && changes.matches("shut down").count() == 1,
        "{changes}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_run_that_began_twice_says_so_and_a_plain_retry_does_not() {
    let export = Job::scheduled("export", "@daily", |_, run: Run| async move {
        if run.attempt == 1 { std::future::pending().await } else { Ok(()) }
    });
    let mail = Job::scheduled("mail", "20s", |_, run: Run| async move {
        if run.attempt == 1 { Err("no server".into()) } else { Ok(()) }
    });
    let group = Recorded::start(3, [export, mail]).await;
    group.order(JobOrder::run("mail")).await;
    sleep(3 * SECOND).await;
    group.order(JobOrder::run("export")).await;
    sleep(SECOND).await;

    let leader = group.cluster.leader().await;
    group.cluster.network().isolate(&leader, &group.cluster.members());
    sleep(4 * SECOND).await;
    group.cluster.network().heal_all();
    sleep(6 * SECOND).await;

    let title = line(&group, "Jobs");
    assert!(title.ends_with("2 succeeded last time; recovered: mail"), "{title}");
    let repeat = line(&group, "  export (due 2100-01-01T");
    assert!(repeat.ends_with(&format!("was cut off on {leader}, and ran again.")), "{repeat}");
    assert_eq!(why(&group.journal()).brief().matches("ran again").count(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_full_report_has_every_due_time_and_no_range_includes_a_success() {
    let runs = std::sync::atomic::AtomicU32::new(0);
    let export = Job::scheduled("export", "2s", move |_, _| {
        let has_failed = matches!(runs.fetch_add(1, Ordering::Relaxed), 1..=10 | 12 | 13);
        async move { if has_failed { Err("no table".into()) } else { Ok(()) } }
    });
    let group = Recorded::start(1, [export.attempts(1), stopping_in("relay", MS)]).await;
    sleep(32 * SECOND).await;

    assert!(line(&group, "Lost: ").starts_with("Lost: 12 runs of job export (failed)"));
    let full = why(&group.journal()).to_string();
    let lost = full.lines().find(|it| it.starts_with("    Lost: ")).expect("the losses");
    let ranges = Vec::from_iter(lost.split(", due ").skip(1));
    assert!(ranges.len() == 3 && ranges[0].ends_with("Z every 2.00 s"), "{lost}");
}

#[tokio::test(start_paused = true)]
async fn the_title_counts_each_job_by_its_state() {
    let fail = |_, _| async { Err("no server".into()) };
    let jobs = [
        Job::scheduled("mail", "4s", fail),
        Job::scheduled("report", "2s", succeed),
        Job::scheduled("sync", "2s", succeed),
        stopping_in("relay", MS),
    ];
    let group = Recorded::start(3, jobs).await;
    group.order(JobOrder::pause("sync")).await;
    sleep(8 * SECOND).await;

    let states = "1 paused, 1 failed last time, 1 continuous, 1 succeeded last time";
    assert_eq!(line(&group, "Jobs"), format!("Jobs (4) on record: {states}"));

    // Without a leader, a past success says nothing about a job.
    let leader = group.cluster.leader().await;
    for node in group.cluster.members().iter().filter(|it| **it != leader) {
        group.cluster.kill(node).await;
    }
    sleep(6 * SECOND).await;
    let title = line(&group, "Jobs (4)");
    assert!(title.contains(" waiting") && !title.contains("succeeded"), "{title}");
}
