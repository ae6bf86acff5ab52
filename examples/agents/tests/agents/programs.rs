//! Runs the example programs. Each checks its own results, and exits with an error if they are
//! wrong.

use std::process::Command;
use std::sync::{Mutex, PoisonError};

fn run_program(program: &str, arguments: &[&str]) -> String {
    run_alone(Command::new(program).args(arguments))
}

/// Runs one program at a time: each has many processes, and `cascade` is sensitive to latency.
pub(super) fn run_alone(program: &mut Command) -> String {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let run = program.output().expect("it runs");
    let printed = String::from_utf8(run.stdout).expect("text");
    assert!(run.status.success(), "{printed}\n{}", String::from_utf8_lossy(&run.stderr));
    printed
}

#[test]
fn killed_leaders_and_workers_lose_no_task_and_repeat_no_side_effect() {
    let printed =
        run_program(env!("CARGO_BIN_EXE_delegation"), &["--tasks", "150", "--kills", "6"]);
    assert!(printed.contains("6 leaders and 3 workers were killed"), "{printed}");
    assert!(printed.contains("side effects twice      0 of 285"), "{printed}");
    assert!(printed.contains("failed after retries    15"), "{printed}");
    assert!(printed.contains("1855 a task"), "{printed}");
}

/// Of 150 trips, 100 have three bookings. The 50 without a car have two, and two cancellations.
#[test]
fn a_trip_is_booked_as_a_whole_or_not_at_all() {
    let printed = run_program(env!("CARGO_BIN_EXE_saga"), &["--tasks", "150", "--kills", "6"]);
    assert!(printed.contains("side effects twice      0 of 500"), "{printed}");
}

#[test]
fn blackboard_agents_react_to_each_entry_once() {
    let printed = run_program(env!("CARGO_BIN_EXE_blackboard"), &[]);
    assert!(
        printed.contains("300 entries") && printed.contains("3 leaders were killed"),
        "{printed}"
    );
}

/// The program fails if the traces blame another agent, or if the breaker does not help.
#[test]
fn a_slow_agent_is_named_and_a_circuit_breaker_isolates_it() {
    let printed = run_program(env!("CARGO_BIN_EXE_cascade"), &[]);
    assert_eq!(printed.matches("researcher: ").count(), 2, "{printed}");
}

#[test]
fn a_wrong_option_is_explained() {
    let run = Command::new(env!("CARGO_BIN_EXE_saga")).args(["--tasks", "many"]).output();
    let run = run.expect("it runs");
    assert_eq!(run.status.code(), Some(2));
    let printed = String::from_utf8_lossy(&run.stderr).into_owned();
    assert!(
        printed.contains("\"many\" is no number") && printed.contains("usage: saga"),
        "{printed}"
    );
}
