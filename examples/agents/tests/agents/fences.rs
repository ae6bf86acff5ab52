//! The statement that keeps outdated leaders out of a database, with each database that it is for.

#[cfg(unix)]
mod postgres;

use hustings::elector::Fence;
use rusqlite::{Connection, TransactionBehavior};

fn fence(number: u64) -> Fence {
    let baggage = format!("raft.fence.planner.main={number}");
    Fence::from_carrier("planner", "main", [("baggage", baggage)]).expect("a fence")
}

/// Writes as a leader does; whether it could.
fn write(database: &mut Connection, fence: Fence, resource: &str) -> bool {
    let transaction = database.transaction_with_behavior(TransactionBehavior::Immediate).unwrap();
    if transaction.execute(Fence::ENTER_SQL, (resource, fence.as_i64())).unwrap() == 0 {
        return false;
    }
    transaction.execute("INSERT INTO orders VALUES (?1)", [fence.as_i64()]).unwrap();
    transaction.commit().unwrap();
    true
}

/// The old leader has seen that it leads, stands still, and writes after its successor.
#[test]
fn in_sqlite_a_leader_that_slept_writes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let open = || Connection::open(folder.path().join("orders.db")).unwrap();
    let (mut old, mut new) = (open(), open());
    old.execute_batch(&format!("{}; CREATE TABLE orders (fence)", Fence::TABLE_SQL)).unwrap();
    assert!(write(&mut old, fence(1), "orders"));
    assert!(write(&mut new, fence(2), "orders") && write(&mut new, fence(2), "orders"));
    assert!(!write(&mut old, fence(1), "orders"), "a newer leader has written");
    assert!(write(&mut old, fence(1), "bills"), "each resource has a fence of its own");
    let written = new.prepare("SELECT fence FROM orders").unwrap();
    let written: Vec<i64> =
        { written }.query_map((), |row| row.get(0)).unwrap().map(Result::unwrap).collect();
    assert_eq!(written, [1, 2, 2, 1]);
}
