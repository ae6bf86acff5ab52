//! The health check: what its failures do to requests, to leadership and to the conditions.

use std::assert_matches;

use hustings::jobs::Jobs;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

fn working_job(_: &World) -> Vec<Job> {
    vec![Job::scheduled("tick", "2s", |_, _| async { Ok(()) })]
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_its_database_hands_over_although_another_job_works() {
    for (database, limit) in [(Database::Down, 5), (Database::Hung, 7)] {
        let site = Site::start(builder(MINUTE), working_job).await;
        let leader = site.server().await;
        let [broken, healthy] = &site.others(&leader)[..] else { unreachable!() };
        let term = site.term();

        site.set_database([leader.clone(), broken.clone()], database);
        let gap = site.wait(30 * SECOND).await;

        assert!(gap <= limit * SECOND, "{database:?}: {gap:?}");
        assert_eq!((&site.server().await, site.term()), (healthy, term + 1));
        assert_eq!(site.conditions(healthy), [""; 0]);
        assert_matches!(
            site.admit(&leader),
            Admission::Elsewhere(it) if it.ends_with(healthy.as_str())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_hangs_with_the_check_does_not_use_up_the_drain_limit() {
    let polling = |world: &World| {
        let world = world.clone();
        vec![Job::continuous("consumer", move |lead: Leadership| {
            let world = world.clone();
            async move {
                while lead.sleep(SECOND / 5).await.is_ok() {
                    world.clone().check(lead.node().clone()).await?;
                }
                Ok(())
            }
        })]
    };
    let site = Site::start(builder(60 * MINUTE), polling).await;

    site.set_database([site.server().await], Database::Hung);
    let gap = site.wait(12 * SECOND).await;

    assert!(gap <= 7 * SECOND, "{gap:?}");
    assert_eq!(site.conditions(&site.server().await), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_fails_its_check_lets_work_in_progress_end() {
    // Only a hanging check cuts off work that is no task's step.
    let busy = |world: &World| {
        let world = world.clone();
        vec![Job::continuous("consumer", move |lead: Leadership| {
            let world = world.clone();
            async move {
                let work = async |_| {
                    sleep(LONG).await;
                    world.state().steps += 1;
                    Ok(())
                };
                if world.state().steps == 0 {
                    Task::announce("task").run(&lead, "step", work).await?;
                } else {
                    sleep(LONG).await;
                    world.state().steps += 1;
                }
                lead.lost().await;
                Ok(())
            }
        })]
    };
    let site = Site::start(builder(MINUTE), busy).await;

    for (database, ended) in [(Database::Hung, 1), (Database::Down, 2)] {
        site.set_database([site.server().await], database);
        site.wait(Duration::ZERO).await;
        assert_eq!(site.world.state().steps, ended, "{database:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_failed_check_refuses_new_requests_briefly_and_does_nothing_else() {
    for database in [Database::Down, Database::Hung] {
        let site = Site::start(builder(10 * SECOND), no_jobs).await;
        let (guard, term) = (site.guard().await, site.term());
        let leader = guard.node().clone();

        // Only the next check finds the database so.
        site.set_database([leader.clone()], database);
        sleep(SECOND).await;
        site.set_database([leader.clone()], Database::Up);
        let gap = site.wait(MINUTE).await;

        assert!(gap <= HANDOVER_MAX, "{database:?}: {gap:?}");
        assert!(guard.is_valid() && site.term() == term);
        assert_eq!(site.conditions(&leader), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_check_that_flaps_moves_leadership_only_if_it_often_fails_on_the_leader_alone() {
    for (fails_ms, passes_ms, on_all, moves) in [
        (1500, 500, false, true),
        (1000, 1000, false, true),
        (1000, 5000, false, false),
        (1500, 500, true, false),
        (1900, 2500, true, false),
        (1900, 3300, true, false),
    ] {
        let site = Site::start(builder(MINUTE), no_jobs).await;
        let (leader, term) = (site.server().await, site.term());
        let nodes = if on_all { site.cluster.members() } else { vec![leader] };

        for _ in 0..15 {
            site.set_database(nodes.clone(), Database::Down);
            sleep(Duration::from_millis(fails_ms)).await;
            site.set_database(nodes.clone(), Database::Up);
            sleep(Duration::from_millis(passes_ms)).await;
        }

        assert_eq!(site.term(), term + u64::from(moves), "{fails_ms} {passes_ms} {on_all}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_check_fails_is_not_ready_for_work() {
    let site = Site::start(builder(MINUTE), no_jobs).await;
    let follower = site.others(&site.server().await).remove(0);
    let elector = site.cluster.elector(&follower);

    site.set_database([follower.clone()], Database::Down);
    sleep(2 * SECOND).await;
    assert!(elector.readiness().is_ready() && !elector.work_readiness().is_ready());

    site.set_database([follower.clone()], Database::Up);
    sleep(4 * SECOND).await;
    assert!(elector.work_readiness().is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_slow_check_that_passes_refuses_nothing() {
    let slow = |_: &World, _: &NodeId, elector: &hustings::Elector| {
        Requests::with_check(elector, || async {
            sleep(3 * SECOND).await;
            Ok(())
        })
    };
    let site = Site::start_with(builder(MINUTE), no_jobs, slow).await;
    let leader = site.server().await;

    assert!(site.wait(20 * SECOND).await <= SECOND / 50);
    assert!(site.longest_gap(site.deploy(&leader)).await <= HANDOVER_MAX);
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_all_databases_pages_and_moves_nothing() {
    fail_every_database([(1, Database::Hung)]).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn no_kind_of_outage_of_all_databases_moves_leadership() {
    fail_every_database((0..4).zip([Database::Down, Database::Hung].into_iter().cycle())).await;
}

async fn fail_every_database(outages: impl IntoIterator<Item = (u64, Database)>) {
    for (seed, database) in outages {
        let jobs = |world: &World| vec![world.planner(), world.short("frequent", "2s")];
        let site = Site::start(builder(MINUTE).seed(seed), jobs).await;
        let leader = site.server().await;

        // The members' checks are then out of step.
        for follower in site.others(&leader) {
            sleep(SECOND * 4 + SECOND * 3 / 10).await;
            site.deploy(&follower).await;
        }
        sleep(SECOND * 4 + SECOND / 4 * u32::try_from(seed).unwrap()).await;
        let (guard, term) = (site.guard().await, site.term());

        site.set_database(site.cluster.members(), database);
        sleep(30 * SECOND).await;

        let elector = site.cluster.elector(&leader);
        assert!(site.ask().is_none() && !elector.readiness().leads);
        assert!(site.conditions(&leader).contains(&"job_failing"));
        let status = elector.status().await;
        let job = status.jobs.iter().find(|job| job.name == "requests").unwrap();
        assert!(job.error.as_ref().is_some_and(|it| !it.contains("secret")), "{job:?}");

        site.set_database(site.cluster.members(), Database::Up);
        site.wait(20 * SECOND).await;
        assert!(guard.is_valid() && site.term() == term, "{database:?}");
        assert!(!site.conditions(&leader).contains(&"job_failing"));
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_member_that_recovers_from_an_outage_takes_over() {
    let site = Site::start(builder(MINUTE), no_jobs).await;
    let follower = site.others(&site.server().await).remove(0);
    site.set_database(site.cluster.members(), Database::Down);
    sleep(10 * SECOND).await;

    site.set_database([follower.clone()], Database::Up);

    assert!(site.wait(Duration::ZERO).await <= 5 * SECOND);
    assert_eq!(site.server().await, follower);
}

#[tokio::test(start_paused = true)]
async fn the_check_and_set_fit_do_not_undo_each_other() {
    let site = Site::start(builder(MINUTE), no_jobs).await;
    let leader = site.server().await;
    let [unfit, broken] = &site.others(&leader)[..] else { unreachable!() };

    site.set_database([unfit.clone(), broken.clone()], Database::Down);
    sleep(2 * SECOND).await;
    site.cluster.elector(unfit).set_fit(false, "warming up").unwrap();
    site.cluster.elector(broken).set_fit(true, "").unwrap();
    site.set_database([unfit.clone()], Database::Up);
    sleep(5 * SECOND).await;

    for node in [unfit, broken] {
        assert_eq!(site.cluster.elector(node).view().willingness.code(), "unfit");
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_that_hangs_on_the_database_delays_the_handover_until_the_drain_limit() {
    let hanging = |world: &World| {
        let world = world.clone();
        vec![Job::continuous("consumer", move |lead| {
            let world = world.clone();
            async move {
                loop {
                    lead.sleep(SECOND).await?;
                    let query = |_| world.clone().check(lead.node().clone());
                    Task::announce("task").run(&lead, "step", query).await?;
                }
            }
        })]
    };
    let site = Site::start(builder(20 * SECOND), hanging).await;

    site.set_database([site.server().await], Database::Hung);

    let gap = site.wait(Duration::ZERO).await;
    assert!((20 * SECOND..30 * SECOND).contains(&gap), "{gap:?}");
}

#[tokio::test(start_paused = true)]
async fn without_a_check_failing_jobs_try_each_member_once_and_requests_go_on() {
    let jobs = |world: &World| vec![world.planner()];
    let site = Site::start_with(builder(MINUTE), jobs, |_, _, it| Requests::new(it)).await;
    let (leader, term) = (site.server().await, site.term());

    site.set_database([leader.clone()], Database::Down);
    assert!(site.wait(SECOND).await <= SECOND);
    assert_eq!(site.term(), term + 1);

    site.set_database(site.cluster.members(), Database::Down);
    sleep(5 * SECOND).await;
    let guard = site.guard().await;
    sleep(MINUTE).await;
    assert!(guard.is_valid());
    assert_eq!(site.term(), term + 2);
}

#[tokio::test(start_paused = true)]
async fn with_a_passing_check_a_broken_job_does_not_interrupt_the_requests() {
    let jobs = |_: &World| vec![Job::continuous("broken", |_| async { Err("a bug".into()) })];
    let site = Site::start(builder(MINUTE), jobs).await;
    let guard = site.guard().await;

    sleep(30 * SECOND).await;

    assert!(guard.is_valid());
    assert!(site.conditions(guard.node()).contains(&"job_failing"));
}

#[tokio::test(start_paused = true)]
async fn neither_idle_nor_busy_requests_count_as_hung_or_silent() {
    let builder = builder(MINUTE)
        .configure(|_, builder| builder.work_timeout(SECOND, hustings::elector::OnStall::HandOver));
    let site = Site::start(builder, no_jobs).await;
    let guard = site.guard().await;

    for _ in 0..50 {
        sleep(SECOND / 10).await;
        guard.alive();
    }
    sleep(3 * MINUTE).await;

    assert!(guard.is_valid());
    assert_eq!(site.conditions(guard.node()), [""; 0]);
    let age = site.cluster.elector(guard.node()).readiness().work_age_ms;
    assert!(age.is_some_and(|age| age < 5000), "{age:?}");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_hangs_on_the_database_does_not_delay_the_failover() {
    fail_over_beside_a_hung_request([
        (0, Database::Hung),
        (7, Database::Hung),
        (3, Database::Down),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_hung_request_delays_no_failover_whenever_the_database_fails() {
    fail_over_beside_a_hung_request(
        (0..16).flat_map(|n| [(n, Database::Hung), (n, Database::Down)]),
    )
    .await;
}

async fn fail_over_beside_a_hung_request(failures: impl IntoIterator<Item = (u32, Database)>) {
    // A consumer and a frequent job hang on it too.
    let jobs = |world: &World| {
        let query = |world: World| move |lead: Leadership| world.clone().check(lead.node().clone());
        let (consume, run) = (query(world.clone()), query(world.clone()));
        let consumer = Job::continuous("consumer", move |lead: Leadership| {
            let consume = consume.clone();
            async move {
                loop {
                    lead.sleep(SECOND).await?;
                    consume(lead.clone()).await?;
                }
            }
        });
        vec![
            consumer,
            Job::scheduled("frequent", "2s", move |lead, _| run(lead)).timeout(2 * SECOND),
        ]
    };

    // The database fails after `offset` eighths of a second: between two checks, and two runs.
    for (offset, database) in failures {
        let site = Site::start(builder(MINUTE), jobs).await;
        sleep(SECOND / 8 * offset).await;
        let guard = site.guard().await;

        site.set_database([guard.node().clone()], database);
        let gap = site.wait(Duration::ZERO).await;

        assert!(gap <= SECOND * 69 / 10, "{database:?} after {offset}: {gap:?}");
        assert!(!guard.holds_lease());
        if database == Database::Hung {
            sleep(5 * SECOND).await;
            let jobs = site.cluster.elector(site.server().await).status().await.jobs;
            let lost = jobs.iter().flat_map(|job| &job.lost);
            assert_eq!(lost.filter(|it| it.reason == "timed_out").count(), 0, "after {offset}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_keep_their_schedule_while_the_check_hangs_on_all_members() {
    let site = Site::start(builder(MINUTE), working_job).await;
    let leader = site.server().await;

    site.set_database(site.cluster.members(), Database::Hung);
    sleep(MINUTE).await;

    let jobs = site.cluster.elector(&leader).status().await.jobs;
    let tick = jobs.iter().find(|job| job.name == "tick").unwrap();
    assert_eq!((tick.missed, tick.waits_for.as_deref()), (0, Some("due_time")), "{tick:?}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_check_that_hangs_once_moves_nothing() {
    let slow = |world: &World, node: &NodeId, elector: &hustings::Elector| {
        let (world, node) = (world.clone(), node.clone());
        Requests::with_check(elector, move || {
            let database = world.state().databases.remove(&node);
            async move {
                sleep(if database.is_some() { MINUTE } else { 3 * SECOND }).await;
                Ok(())
            }
        })
    };
    let site = Site::start_with(builder(MINUTE), no_jobs, slow).await;
    let guard = site.guard().await;

    site.set_database([guard.node().clone()], Database::Hung);
    site.wait(MINUTE).await;

    assert!(guard.is_valid());
}

#[tokio::test(start_paused = true)]
async fn a_check_that_recovers_calls_off_the_handover_that_waits_for_a_run() {
    for (database, outage, starts) in
        [(Database::Down, 4, 1), (Database::Hung, 6, 1), (Database::Down, 60, 2)]
    {
        let site = Site::start(builder(10 * SECOND), |world| vec![world.nightly()]).await;
        let (leader, term) = (site.server().await, site.term());
        site.order(JobOrder::run("nightly")).await;
        sleep(SECOND).await;

        site.set_database([leader.clone()], database);
        let recover = async {
            sleep(outage * SECOND).await;
            site.set_database([leader.clone()], Database::Up);
            sleep(MINUTE).await;
        };
        let gap = site.longest_gap(recover).await;

        // The wait and the handover share one drain limit.
        assert!(gap <= 14 * SECOND, "{database:?} for {outage} s: {gap:?}");
        assert_eq!(site.world.state().nightly_starts, starts, "{database:?} for {outage} s");
        assert_eq!(site.term(), term + u64::from(starts - 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_declares_itself_unfit_does_not_wait_to_begin_its_handover() {
    let site = Site::start(builder(10 * SECOND), |world| vec![world.nightly()]).await;
    let leader = site.server().await;
    site.order(JobOrder::run("nightly")).await;
    sleep(SECOND).await;

    site.cluster.elector(&leader).set_fit(false, "out of memory").unwrap();

    site.cluster.within(12 * SECOND, site.cluster.leader_other_than(&leader)).await;
}

#[tokio::test(start_paused = true)]
async fn a_database_that_is_flaky_for_all_does_not_pass_leadership_round() {
    make_every_database_flaky([(1, 0.7)]).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_database_that_is_flaky_for_20_minutes_moves_leadership_at_most_once() {
    make_every_database_flaky([(0, 0.5), (1, 0.7), (2, 0.7), (3, 0.8)]).await;
}

async fn make_every_database_flaky(seeds: impl IntoIterator<Item = (u64, f64)>) {
    let mut moves = 0;
    for (seed, share) in seeds {
        let site = Site::start(builder(MINUTE).seed(seed), no_jobs).await;
        let (term, mut random) = (site.term(), StdRng::seed_from_u64(seed));

        for _ in 0..1200 {
            for node in site.cluster.members() {
                let fails = random.random_bool(share);
                site.set_database([node], if fails { Database::Down } else { Database::Up });
            }
            sleep(SECOND / 4).await;
        }
        moves += site.term() - term;

        // The followers can take over again soon afterwards.
        site.set_database(site.cluster.members(), Database::Up);
        sleep(12 * SECOND).await;
        site.set_database([site.server().await], Database::Down);
        assert!(site.wait(Duration::ZERO).await <= 5 * SECOND);
    }
    assert!(moves <= 1, "{moves} moves");
}

#[tokio::test(start_paused = true)]
async fn a_second_check_is_refused_but_not_a_further_value_or_a_new_start() {
    let cluster = TestCluster::builder(1).start(|_| pending()).await.unwrap();
    let elector = cluster.elector(cluster.leader().await);
    let passing = || Requests::with_check(&elector, || async { Ok(()) });

    let (before, first, after) = (Requests::new(&elector), passing(), Requests::new(&elector));
    Jobs::new([first.job()]).unwrap();
    let second = passing();
    for requests in [before, first, after, second] {
        let refusal = Jobs::new([requests.job()]).unwrap_err().to_string();
        assert!(refusal.contains("second health check"), "{refusal}");
    }

    Jobs::new([passing().job()]).unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_check_applies_to_the_job_of_any_of_the_members_values() {
    let plain_first = |world: &World, node: &NodeId, elector: &hustings::Elector| {
        let plain = Requests::new(elector);
        drop(checked(world, node, elector));
        plain
    };
    let site = Site::start_with(builder(MINUTE), no_jobs, plain_first).await;

    site.set_database(site.cluster.members(), Database::Down);
    sleep(2 * SECOND).await;

    assert!(site.ask().is_none());
}
