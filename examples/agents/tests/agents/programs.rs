//! The programs as a person runs them: each judges itself, by what its processes have written.

use std::process::Command;
use std::sync::{Mutex, PoisonError};

fn play(program: &str, arguments: &[&str]) -> String {
    run_alone(Command::new(program).args(arguments))
}

/// One program at a time: each has many processes, and `cascade` judges by deadlines.
pub(super) fn run_alone(program: &mut Command) -> String {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let run = program.output().expect("it runs");
    let told = String::from_utf8(run.stdout).expect("text");
    assert!(run.status.success(), "{told}\n{}", String::from_utf8_lossy(&run.stderr));
    told
}

#[test]
fn killed_leaders_and_workers_lose_no_task_and_repeat_no_side_effect() {
    let told = play(env!("CARGO_BIN_EXE_delegation"), &["--tasks", "150", "--kills", "6"]);
    assert!(told.contains("6 leaders and 3 workers were killed"), "{told}");
    assert!(told.contains("side effects twice      0 of 285"), "{told}");
    assert!(told.contains("failed after retries    15"), "{told}");
    assert!(told.contains("1855 a task"), "{told}");
}

/// Of 150 trips 50 have no car: 100 times three bookings, 50 times two with their cancellations.
#[test]
fn a_trip_is_booked_as_a_whole_or_not_at_all() {
    let told = play(env!("CARGO_BIN_EXE_saga"), &["--tasks", "150", "--kills", "6"]);
    assert!(told.contains("side effects twice      0 of 500"), "{told}");
}

#[test]
fn blackboard_agents_react_to_each_entry_once() {
    let told = play(env!("CARGO_BIN_EXE_blackboard"), &[]);
    assert!(told.contains("300 entries") && told.contains("3 leaders were killed"), "{told}");
}

/// The program fails if another one is named, or if the breaker keeps nothing off.
#[test]
fn a_slow_agent_is_named_and_a_circuit_breaker_isolates_it() {
    let told = play(env!("CARGO_BIN_EXE_cascade"), &[]);
    assert_eq!(told.matches("researcher: ").count(), 2, "{told}");
}

#[test]
fn a_wrong_option_is_explained() {
    let run = Command::new(env!("CARGO_BIN_EXE_saga")).args(["--tasks", "many"]).output();
    let run = run.expect("it runs");
    assert_eq!(run.status.code(), Some(2));
    let told = String::from_utf8_lossy(&run.stderr).into_owned();
    assert!(told.contains("\"many\" is no number") && told.contains("usage: saga"), "{told}");
}
