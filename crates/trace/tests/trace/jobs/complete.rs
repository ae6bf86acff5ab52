//! The reports of groups with many jobs: they omit nothing, and the present comes first.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::trace::complete::{ROWS_MAX, omissions, rows};

/// Returns jobs of which about a third each succeed, fail alike, and fail in their own way.
fn random_jobs(count: usize, random: &mut StdRng) -> Vec<Job> {
    let job = |number| {
        let (name, period) = (format!("job{number}"), format!("{}s", random.random_range(3..7)));
        let error = match random.random_range(0..3) {
            0 => return Job::scheduled(&name, &period, succeed),
            1 => "no database".to_owned(),
            _ => format!("no table t{number}"),
        };
        let fail = move |_, _| std::future::ready(Err(BoxError::from(error.clone())));
        Job::scheduled(&name, &period, fail).attempts(random.random_range(1..3))
    };
    (0..count).map(job).collect()
}

async fn disturb(group: &Recorded, jobs: usize, random: &mut StdRng) {
    let (cluster, leader) = (&group.cluster, group.cluster.leader().await);
    let mut down = cluster.members();
    match random.random_range(0..5) {
        0 => down.retain(|node| *node == leader),
        1 => down.retain(|node| *node != leader),
        2 => {
            cluster.stop(&leader).await.expect("it stops");
            return cluster.restart(&leader).await.expect("it restarts");
        }
        3 => {
            cluster.network().isolate(&leader, &down);
            sleep(4 * SECOND).await;
            return cluster.network().heal_all();
        }
        _ => {
            let job = format!("job{}", random.random_range(0..jobs));
            // A leader whose jobs all fail may resign first. The report is checked either way.
            return drop(cluster.elector(leader).order_job(JobOrder::pause(&job)).await);
        }
    }

    for node in &down {
        cluster.kill(node).await;
    }
    sleep(random.random_range(1..9) * SECOND).await;
    assert_complete(group);
    for node in &down {
        cluster.restart(node).await.expect("it restarts");
    }
}

fn assert_complete(group: &Recorded) {
    let omitted = omissions(&why(&group.journal()));
    assert!(omitted.is_empty(), "{}", omitted.join("\n\n"));
}

#[tokio::test(start_paused = true)]
async fn no_random_incident_omits_a_fact() {
    for (seed, jobs) in [(1, 12), (2, 1), (3, 4), (4, 8)] {
        let mut random = StdRng::seed_from_u64(seed);
        let group = Recorded::start(3, random_jobs(jobs, &mut random)).await;
        for _ in 0..3 {
            disturb(&group, jobs, &mut random).await;
            sleep(3 * SECOND).await;
            assert_complete(&group);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_healthy_group_fits_a_screen_and_an_outage_counts_the_runs_of_all_its_jobs() {
    let names = ["billing", "cleanup", "export", "invoices"];
    let group = Recorded::start(3, names.map(|name| Job::scheduled(name, "2s", succeed))).await;
    let healthy = why(&group.journal());
    assert!(healthy.is_nothing_to_do() && rows(&healthy) <= ROWS_MAX, "{}", healthy.brief());

    let leader = group.cluster.leader().await;
    let followers = Vec::from_iter(group.cluster.members().into_iter().filter(|it| *it != leader));
    for node in &followers {
        group.cluster.kill(node).await;
    }
    sleep(8 * SECOND).await;
    for node in &followers {
        group.cluster.restart(node).await.expect("it restarts");
    }
    sleep(6 * SECOND).await;

    let brief = why(&group.journal()).brief();
    assert!(brief.contains(" runs of jobs billing, cleanup, export and invoices ("), "{brief}");
    assert!(brief.contains("\nCause: NO QUORUM"), "{brief}");
    assert_complete(&group);

    // The count is a lower bound without the journal of a member that may have led.
    let caveat = "Missing journals may have more.";
    let successor = group.cluster.leader().await;
    let absent = followers.iter().find(|it| **it != successor).expect("a follower");
    let mut others = records(&group.journal());
    others.retain(|record| record.who.node != absent.as_str());
    let partial = review(&history(others).expect("a group"), Wanted::Newest).expect("a review");
    assert!(partial.brief().contains(caveat) && !brief.contains(caveat), "{partial}");
}

#[tokio::test(start_paused = true)]
async fn a_crash_that_was_over_before_a_pause_is_earlier() {
    let group = Recorded::start(3, [Job::scheduled("report", "@daily", succeed)]).await;
    let leader = group.cluster.leader().await;
    group.cluster.kill(&leader).await;
    sleep(3 * SECOND).await;
    undone::order(&group, JobOrder::pause("report")).await;

    // The crash is not over while its member is down.
    let brief = why(&group.journal()).brief();
    assert!(brief.contains("\nCause: CRASH") && !brief.contains("Earlier"), "{brief}");

    group.cluster.restart(&leader).await.expect("it restarts");
    sleep(6 * SECOND).await;
    let review = why(&group.journal());
    let brief = review.brief();
    assert!(brief.contains(&format!("\nEarlier: CRASH of {leader} at ")), "{brief}");
    assert!(brief.matches("Do: ").count() == 1 && brief.contains("job resume"), "{brief}");
    assert!(review.to_string().contains("\nEarlier incident at "), "{review}");
    assert_eq!(review.to_json()["cause"]["cause"], "crash");
}

#[tokio::test(start_paused = true)]
async fn the_cause_names_the_job_that_was_running_when_its_leader_died() {
    let export = Job::scheduled("export", "@daily", |_, run: Run| async move {
        if run.attempt == 1 { std::future::pending().await } else { Ok(()) }
    });
    let group = Recorded::start(3, [export, Job::scheduled("idle", "@daily", succeed)]).await;
    undone::order(&group, JobOrder::run("export")).await;
    group.cluster.kill(group.cluster.leader().await).await;
    sleep(6 * SECOND).await;

    let brief = why(&group.journal()).brief();
    assert!(brief.contains("; job export was running when the process ended.\n"), "{brief}");
}
