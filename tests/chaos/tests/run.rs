//! Each kind of chaos run. `.ci/run` takes the short ones, and `.ci/full` all of them.

use std::process::Command;
use std::sync::{Mutex, PoisonError};

fn passes(arguments: &str) {
    // Each run needs the machine to itself.
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let mut run = Command::new(env!("CARGO_BIN_EXE_hustings-chaos"));
    assert!(run.args(arguments.split(' ')).status().expect("it runs").success(), "{arguments}");
}

#[test]
#[ignore = "needs root, ip and cc"]
fn ten_seconds_of_faults_break_no_rule() {
    passes("--seconds 10");
}

#[test]
#[ignore = "needs root, ip and cc"]
fn fifteen_seconds_of_operator_actions_break_no_rule() {
    passes("--operator --seconds 15");
}

#[test]
#[ignore = "needs root, ip and cc"]
fn selected_incidents_are_explained_correctly() {
    passes(
        "--incidents healthy,kill_leader_of_5,kill_followers,pause_leader,cut_leader,wrong_cluster_name",
    );
}

mod long {
    use super::passes;

    #[test]
    #[ignore = "needs root, ip and cc"]
    fn every_incident_is_explained_correctly() {
        passes("--incidents");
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
}
