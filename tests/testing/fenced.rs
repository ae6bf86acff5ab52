//! `FencedResource` on SQLite, in jobs and in steps. tests/chaos/fences has PostgreSQL.

use std::time::Duration;

use hustings::agent::{Retry, Task};
use hustings::elector::FenceRefusal;
use hustings::jobs::{Job, Jobs};
use hustings::testing::TestCluster;
use hustings::{Elector, FenceError, FencedResource, Leadership};
use rusqlite::{Connection, OptionalExtension};
use tokio::sync::mpsc;

const NAME: &str = "o'rders $2 é";
const ORDERS: FencedResource = FencedResource::sqlite(NAME);

#[tokio::test(start_paused = true)]
async fn an_attempt_that_has_timed_out_cannot_write_after_its_retry() {
    let (sender, mut attempts) = mpsc::unbounded_channel();
    let hanging = Job::scheduled("order", "10s", move |lead, _| {
        sender.send(lead).unwrap();
        std::future::pending()
    });
    let healthy = Job::continuous("relay", |_| std::future::pending());
    let jobs = Jobs::new([hanging.timeout(Duration::from_secs(1)), healthy]).unwrap();
    let _cluster = TestCluster::builder(1).start(move |lead| jobs.run(lead)).await.unwrap();
    let db = database();

    let first = attempts.recv().await.unwrap();
    let retry = attempts.recv().await.unwrap();

    assert_eq!(first.fence(), retry.fence());
    write(&db, &retry).unwrap();
    assert!(matches!(write(&db, &first), Err(FenceError::Ended(_))));
    assert_eq!(count_orders(&db), 1);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_has_its_reason_and_costs_a_step_no_retry() {
    let (_elector, lead) = lead_alone().await;
    let db = database();
    write(&db, &lead).unwrap();
    assert_eq!(fetch(&db, "SELECT resource FROM raft_fence").unwrap().unwrap(), NAME);

    for (change, expected) in [
        ("UPDATE raft_fence SET newest = newest + 1", FenceRefusal::Outdated),
        ("UPDATE raft_fence SET newest = -(1 << 38)", FenceRefusal::Implausible),
        ("UPDATE raft_fence_group SET group_key = 1", FenceRefusal::WrongGroup),
    ] {
        db.execute(change, ()).unwrap();

        let step = async |_| Ok(write(&db, &lead)?);
        let task = Task::announce("trip");
        let ended = task.attempt_stored(&lead, "a", Retry::times(0), async |_| Ok(()), step).await;

        let error = *ended.expect_err("it ends the work").downcast().unwrap();
        assert!(
            matches!(error, FenceError::Refused { reason, .. } if reason == expected),
            "{error}"
        );
    }
    assert_eq!(count_orders(&db), 1);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_call_names_its_remedy() {
    let (_elector, lead) = lead_alone().await;
    let db = database();
    let limited = ORDERS.wait_max(Duration::from_secs(1));

    for (result, remedy) in [
        (ORDERS.fence_blocking(&lead, &db, |db, sql| fetch(db, &sql)), "Pass a transaction"),
        (ORDERS.fence_blocking(&lead, &db, |db, sql| fetch(db, &sql).map(|_| None)), "must return"),
        (limited.fence_blocking(&lead, &db, |db, sql| fetch(db, &sql)), "busy_timeout"),
    ] {
        assert!(result.unwrap_err().to_string().contains(remedy), "{remedy}");
    }
}

async fn lead_alone() -> (Elector, Leadership) {
    let elector = crate::support::virtual_time::single(|builder| builder).await;
    let lead = elector.campaign().await.unwrap();
    (elector, lead)
}

fn database() -> Connection {
    let db = Connection::open_in_memory().unwrap();
    db.execute("CREATE TABLE orders (number)", ()).unwrap();
    db
}

/// Inserts before the fence, to show that a refusal rolls back.
fn write(db: &Connection, lead: &Leadership) -> Result<(), FenceError> {
    let transaction = db.unchecked_transaction().unwrap();
    transaction.execute("INSERT INTO orders VALUES (1)", ()).unwrap();
    ORDERS.fence_blocking(lead, transaction, |db, sql| fetch(db, &sql))?.commit().unwrap();
    Ok(())
}

fn fetch(db: &Connection, sql: &str) -> rusqlite::Result<Option<String>> {
    db.query_row(sql, (), |row| row.get(0)).optional()
}

fn count_orders(db: &Connection) -> i64 {
    db.query_row("SELECT count(*) FROM orders", (), |row| row.get(0)).unwrap()
}
