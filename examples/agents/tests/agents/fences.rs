//! The statements that keep outdated leaders out of a database, with each database that they are for.

#[cfg(unix)]
mod postgres;
mod sqlite;

use hustings::config::FENCE_FLOOR_MAX;
use hustings::elector::{FENCE_JUMP_MAX, FENCE_WAIT_MAX, Fence};

const GUIDE: &str = include_str!("../../../../docs/guarantees.md");

const RESET_FENCE: &str = "UPDATE raft_fence SET newest = 7 WHERE resource = 'orders'";
const RESET_GROUP: &str = "DELETE FROM raft_fence_group WHERE resource = 'orders'";

/// A database as the first release left it.
const EXISTING: &str = "CREATE TABLE raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL); \
    INSERT INTO raft_fence VALUES ('orders', 5)";

/// What happens to the old leader's process in the middle of a write.
#[cfg(unix)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Killed,
    /// It closes its connection. One that is cut off silently looks frozen to the database.
    Disconnected,
    Frozen,
}

#[cfg(unix)]
const FAULTS: [Fault; 3] = [Fault::Killed, Fault::Disconnected, Fault::Frozen];

#[cfg(unix)]
fn signal(process: &std::process::Child, signal: rustix::process::Signal) {
    rustix::process::kill_process(rustix::process::Pid::from_child(process), signal).unwrap();
}

fn fence(number: u64) -> Fence {
    fence_of("main", number)
}

fn fence_of(group: &str, number: u64) -> Fence {
    let baggage = format!("raft.fence.planner.{group}={number}");
    Fence::from_carrier("planner", group, [("baggage", baggage)]).expect("a fence")
}

fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// `write` follows the recipe on empty tables, and says whether it could; `run` runs a statement.
fn wrong_fences_lock_nobody_out(mut write: impl FnMut(Fence) -> bool, run: impl Fn(&str)) {
    for wrong in [u64::MAX, 1_800_000_000_000, FENCE_JUMP_MAX + 1] {
        assert!(!write(fence_of("search", wrong)), "{wrong} at a new row");
    }
    let recovered = 100 * FENCE_FLOOR_MAX;
    assert!(write(fence(recovered)));
    assert!(!write(fence(u64::MAX)) && !write(fence(recovered + FENCE_JUMP_MAX + 1)));
    assert!(write(fence(recovered + FENCE_JUMP_MAX)));

    assert!(!write(fence(7)));
    run(RESET_FENCE);
    assert!(!write(fence(6)) && write(fence(7)));

    assert!(!write(fence_of("search", 40)) && !write(fence_of("search", 7)));
    assert!(write(fence(7)), "another group outdates nobody");
    run(RESET_GROUP);
    assert!(write(fence_of("search", 40)));
}

#[test]
fn the_guide_shows_the_statements_that_are_tested() {
    let guide = words(GUIDE);
    let mut rest = &*guide;
    for statement in [
        Fence::POSTGRES_TABLES_SQL,
        "BEGIN",
        &Fence::postgres_limits_sql(FENCE_WAIT_MAX),
        &Fence::postgres_lock_sql(FENCE_WAIT_MAX),
        Fence::BIND_SQL,
        Fence::ENTER_SQL,
        RESET_FENCE,
        RESET_GROUP,
    ] {
        let found = rest.split_once(&format!("{};", words(statement)));
        rest = found.unwrap_or_else(|| panic!("missing or out of order: {statement}")).1;
    }
    let lock = Fence::postgres_lock_sql(FENCE_WAIT_MAX);
    for statement in [&lock, Fence::BIND_SQL, Fence::ENTER_SQL] {
        let parameters: String = statement.split('$').skip(1).map(|rest| &rest[..1]).collect();
        assert!("123".starts_with(&parameters), "%s cannot replace the parameters of {statement}");
    }
}
