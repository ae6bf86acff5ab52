//! Tests that a job table at its size limit drops old jobs and the details of lost runs, but no
//! order or loss. Releases that rename up to 128 jobs fill it, as do outages in which runs fail.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::*;

/// `kept` is in every release. The other names change with each.
fn release(number: usize, job_count: usize) -> Plan {
    let mut plan = Plan::default();
    plan.add("kept", Some("1h"), None, Some(1)).unwrap();
    for job in 1..job_count {
        plan.add(&format!("sync/tenant-{number}-{job}"), Some("1h"), None, Some(1)).unwrap();
    }
    plan
}

/// Lets every hourly run fail for `hours`. Each declared job must then list all of them as lost.
fn check_outage(leaders: &mut Leaders, hours: u64, seed: u64) {
    let began = leaders.now.wall;
    for _ in 0..hours {
        leaders.advance(HOUR);
        for start in leaders.start() {
            let error = Some("the database does not answer".to_owned());
            leaders.machine.end(start.job, End { error, ..end(Outcome::Failed) }, leaders.now);
        }
    }
    leaders.commit();

    for (name, entry) in leaders.committed.jobs.iter().filter(|it| it.1.undeclared.is_none()) {
        let recent = entry.lost.iter().filter(|loss| loss.first > began);
        let listed: u64 = recent.map(|loss| loss.count).sum();
        assert_eq!(listed, hours, "seed {seed}: {name} has dropped losses that can be joined");
    }
}

/// Runs releases a month apart, until 260 names have been used.
fn check_seed(seed: u64) {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let job_count = [40, 128, 30, 11][seed as usize % 4];
    let mut leaders = Leaders::new(&release(0, job_count));
    check_outage(&mut leaders, random.random_range(8..=12), seed);

    for number in 1..=260 / job_count + 1 {
        leaders.advance(DAY * 30);
        leaders.elect(&release(number, job_count));
        leaders.advance(DAY * 8);
        leaders.run(1, HOUR);

        for action in [Action::Pause, Action::Resume] {
            let order = leaders.order("kept", action);
            assert!(order.is_ok(), "seed {seed}: an order was refused: {order:?}");
        }
    }

    check_outage(&mut leaders, random.random_range(8..=12), seed);
}

#[test]
fn old_jobs_and_the_details_of_losses_go_before_any_order_or_loss() {
    (0..2).for_each(check_seed);
}

#[test]
fn orders_may_fill_the_table_and_it_still_fits_when_their_runs_fail() {
    let names = Vec::from_iter((0..60).map(|job| format!("{job:064}")));
    let mut plan = Plan::default();
    for name in &names {
        plan.add(name, Some("1d"), None, None).unwrap();
    }
    let mut leaders = Leaders::new(&plan);

    let accepted = names.iter().filter(|name| leaders.order(name, Action::Run).is_ok()).count();
    assert_eq!(accepted, 45);
    let refusal = leaders.order(&names[59], Action::Run).unwrap_err();
    assert!(refusal.contains("is full (ordered runs: 45, paused jobs: 0): wait for"), "{refusal}");

    for _ in 0..2 {
        for start in leaders.start() {
            let error = Some("\u{1}".repeat(256));
            leaders.machine.end(start.job, End { error, ..end(Outcome::Failed) }, leaders.now);
        }
        leaders.commit();
        leaders.advance(HOUR);
    }

    let runs = leaders.committed.jobs.values().filter_map(|entry| entry.ordered.as_ref());
    assert_eq!(runs.filter(|run| run.starts() == 2).count(), accepted);
}

mod long {
    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn that_holds_for_lists_of_other_lengths() {
        (2..8).for_each(super::check_seed); // The seed also selects the number of jobs.
    }
}
