//! Tests the manual's fencing SQL against SQLite and PostgreSQL. This file has the shared parts.

mod pools;
#[cfg(unix)]
mod postgres;
mod sqlite;

#[path = "../../../../support"]
#[allow(dead_code, reason = "shared with the library's tests")]
mod support {
    pub(crate) mod process;
    pub(crate) mod waiting;
}

use hustings::config::FENCE_FLOOR_MAX;
use hustings::elector::{FENCE_JUMP_MAX, FENCE_WAIT_MAX, Fence};

const GUIDE: &str = include_str!("../../../../../docs/fences.md");

const RESET_FENCE: &str = "UPDATE raft_fence SET newest = 7 WHERE resource = 'orders'";
const RESET_GROUP: &str = "DELETE FROM raft_fence_group WHERE resource = 'orders'";

/// A database as the first release left it.
const LEGACY_SCHEMA: &str = "CREATE TABLE raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL); \
    INSERT INTO raft_fence VALUES ('orders', 5)";

/// The tables as a migration tool may declare them.
const NULLABLE_SCHEMA: &str = "CREATE TABLE raft_fence (resource TEXT PRIMARY KEY, newest BIGINT); \
    CREATE TABLE raft_fence_group (resource TEXT PRIMARY KEY, group_key BIGINT)";

/// A fault of the old leader's process in the middle of a write.
#[cfg(unix)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Killed,
    /// The process closes its connection. A silent partition looks like `Frozen` to the database.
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

fn collapse_whitespace(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Checks that an implausible token or another group's fence is refused, and that the manual's
/// resets work. `write` tries a fenced write, at first on empty tables. `run` executes a statement.
fn check_wrong_fences(mut write: impl FnMut(Fence) -> bool, run: impl Fn(&str)) {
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

/// Checks that each refusal is an error that names its reason. `run` executes statements, at first
/// on empty tables, and returns the text of their error.
fn check_refusals(run: impl Fn(&str) -> Result<(), String>) {
    let write = |fence: Fence| {
        let fill = |statement: &str, number: i64| {
            statement.replace("$1", "'orders'").replace("$2", &number.to_string())
        };
        let bind = fill(Fence::BIND_SQL, fence.group_key());
        run(&format!("{bind}; {}", fill(Fence::ENTER_SQL, fence.as_i64())))
    };
    let is_refused = |fence, reason| {
        write(fence).is_err_and(|error| error.contains(&format!("refused by the fence: {reason}")))
    };

    assert!(is_refused(fence(FENCE_JUMP_MAX + 1), "the token is too far"));
    assert_eq!([2, 2, 3].map(|number| write(fence(number))), [Ok(()), Ok(()), Ok(())]);

    assert!(is_refused(fence(2), "a newer leader"));
    assert!(is_refused(fence(FENCE_JUMP_MAX + 4), "the token is too far"));
    assert!(is_refused(fence_of("search", 4), "the resource belongs to another"));
    assert_eq!(write(fence(3)), Ok(()));
}

#[test]
fn the_guide_shows_the_statements_that_are_tested() {
    let guide = collapse_whitespace(GUIDE);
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
        let found = rest.split_once(&format!("{};", collapse_whitespace(statement)));
        rest = found.unwrap_or_else(|| panic!("missing or out of order: {statement}")).1;
    }

    let lock = Fence::postgres_lock_sql(FENCE_WAIT_MAX);
    for statement in [&lock, Fence::BIND_SQL, Fence::ENTER_SQL] {
        let after_dollars = statement.split('$').skip(1).filter_map(|rest| rest.chars().next());
        let parameters: String = after_dollars.filter(char::is_ascii_digit).collect();
        assert!("123".starts_with(&parameters), "%s cannot replace the parameters of {statement}");
    }
}
