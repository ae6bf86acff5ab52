//! Each kind of chaos run, for `.ci/faults`.

use std::process::Command;
use std::sync::{Mutex, PoisonError};

fn passes(arguments: &str) {
    // Each run needs the machine to itself.
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let mut run = Command::new(env!("CARGO_BIN_EXE_hustings-chaos"));
    assert!(run.args(arguments.split(' ')).status().expect("it runs").success(), "{arguments}");
}

/// Long enough for every action.
#[test]
#[ignore = "needs root, ip and cc"]
fn an_operator_breaks_no_rule() {
    passes("--operator --seconds 150");
}

#[test]
#[ignore = "needs root, ip and cc"]
fn a_minute_of_faults_breaks_no_rule() {
    passes("--seconds 60");
}

#[test]
#[ignore = "needs root, ip and cc"]
fn unauthenticated_clients_cost_no_lease() {
    passes("--strangers --seconds 8");
    passes("--strangers --tls --seconds 8");
}

#[test]
#[ignore = "needs root, ip and cc"]
fn deliberate_violations_are_found() {
    passes("--seconds 15 --control work");
    passes("--seconds 15 --control clocks");
}

#[test]
#[ignore = "needs root, ip and cc"]
fn members_survive_address_and_dns_faults() {
    passes("--script");
}

#[test]
#[ignore = "needs root, ip and cc"]
fn a_disturbance_shorter_than_the_tolerance_interrupts_no_work() {
    passes("--partial");
}
