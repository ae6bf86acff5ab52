//! `FencedResource` on SQLite, in jobs and in steps. tests/fence/cases has PostgreSQL.

use std::assert_matches;
use std::time::Duration;

use hustings::agent::{Retry, Task};
use hustings::elector::FenceRefusal;
use hustings::jobs::{Job, Jobs};
use hustings::testing::TestCluster;
use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector, FenceError, FencedResource, Leadership, NodeId};
use rusqlite::{Connection, OptionalExtension};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::support::log;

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
    assert_matches!(write(&db, &first), Err(FenceError::Ended(_)));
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
        assert_matches!(error, FenceError::Refused { reason, .. } if reason == expected);
        let root = std::error::Error::source(&error).expect("a root cause").to_string();
        assert!(error.to_string().ends_with(&format!(": {root}")), "{root}");
    }
    assert_eq!(count_orders(&db), 1);
}

#[tokio::test(start_paused = true)]
async fn dropped_tables_are_not_created_again_by_the_same_attempt() {
    for table in ["raft_fence", "raft_fence_group"] {
        let (_elector, lead) = lead_alone().await;
        let folder = tempfile::tempdir().unwrap();
        let [db, other] =
            ["a.db", "b.db"].map(|name| with_orders(Connection::open(folder.path().join(name))));

        // Tables whose creation was rolled back do not count as dropped, so `write` creates them
        // again.
        let transaction = db.unchecked_transaction().unwrap();
        drop(ORDERS.fence_blocking(&lead, transaction, |db, sql| fetch(db, &sql)).unwrap());
        write(&db, &lead).unwrap();

        db.execute(&format!("DROP TABLE {table}"), ()).unwrap();
        assert_eq!(refusal(write(&db, &lead)), FenceRefusal::TablesMissing);
        assert_eq!(count_orders(&db), 1);

        write(&other, &lead).unwrap();
        let (_successor, next) = lead_alone().await;
        write(&db, &next).unwrap();
    }
}

#[tokio::test]
async fn two_single_members_do_not_write_with_one_token() {
    let folder = tempfile::tempdir().unwrap();
    let start = async |name: &str| {
        let transport = MemoryNetwork::new(1).transport(&NodeId::new("a").unwrap());
        let builder = Elector::builder().cluster("planner").node("a").members(["a"]);
        let builder = builder.expect_members(1).transport(transport);
        let elector = builder.data_dir(folder.path().join(name)).start().await.unwrap();
        let lead = elector.campaign().await.unwrap();
        (elector, lead)
    };
    let ((_blue, first), (green, second)) = (start("blue").await, start("green").await);
    assert_eq!(first.fence(), second.fence());

    let db = database();
    write(&db, &first).unwrap();
    assert_eq!(refusal(write(&db, &second)), FenceRefusal::OtherCluster);
    write(&db, &first).unwrap();

    second.resign();
    drop(second);
    write(&db, &green.campaign().await.unwrap()).unwrap();
    assert_eq!(refusal(write(&db, &first)), FenceRefusal::Outdated);
}

#[tokio::test(start_paused = true)]
async fn a_leadership_that_has_ended_is_refused_whatever_the_tables_say() {
    let (elector, lead) = lead_alone().await;
    let db = database();
    write(&db, &lead).unwrap();

    elector.shutdown().await;
    db.execute("DELETE FROM raft_fence", ()).unwrap();

    assert_matches!(write(&db, &lead), Err(FenceError::Ended(_)));
    assert_eq!(count_orders(&db), 1);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_times_out_names_the_session_that_its_fence_has_seen() {
    const FACTS: &str = r#"{"is_first_fence": true, "has_row_locks": false, "has_tables": true,
        "table": 7, "database": "shop", "schema": "public", "server_started": 1, "now": 2}"#;
    let answer = |(): &mut (), sql: String| {
        let is_search = sql.contains("may block writes");
        Ok::<_, BoxError>(Some(if is_search { "\"orders\"\tsession 77" } else { FACTS }.to_owned()))
    };
    let job = Job::scheduled("order", "10s", move |lead, _| async move {
        FencedResource::postgres("orders").fence_blocking(&lead, (), answer)?;
        std::future::pending().await
    });
    let jobs = Jobs::new([job.timeout(Duration::from_secs(1))]).unwrap();
    let elector = crate::support::virtual_time::single(|builder| builder).await;
    let member = elector.clone();
    tokio::spawn(async move { member.while_leader(move |lead| jobs.run(lead)).await });

    tokio::time::sleep(Duration::from_secs(30)).await;

    let status = serde_json::to_string(&elector.status().await).unwrap();
    assert!(status.contains("session 77"), "{status}");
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

#[tokio::test(start_paused = true)]
async fn row_locks_are_warned_of_once_for_each_line_resource_and_job() {
    log::start();
    let (_elector, lead) = lead_alone().await;
    let warnings = || count_logged("the fence of \"locks");
    let resource = FencedResource::postgres("locks");

    resource.fence_blocking(&lead, (), postgres(json!({}))).unwrap();
    assert_eq!(warnings(), 0);

    for _ in 0..2 {
        resource.fence_blocking(&lead, (), with_row_locks).unwrap();
        resource.fence_blocking(&lead, (), with_row_locks).unwrap();
        resource.fence(&lead, (), async |tx, sql| with_row_locks(tx, sql)).await.unwrap();
    }
    assert_eq!(warnings(), 3);
    assert!(log::all().contains(&format!("FOR UPDATE. The call is at {}:", file!())));

    // The names of tenants, which are chosen at run time, share a warning.
    let tenants = ["locks 1", "locks 2"].map(|name| resource.clone().named(name));
    for resource in [FencedResource::postgres("locks a"), resource].iter().chain(&tenants) {
        wrapper(resource, &lead).unwrap();
    }
    assert_eq!(warnings(), 6);

    let jobs = ["bill", "ship"].map(|name| {
        let run = |lead, _| async move { Ok(wrapper(&FencedResource::postgres("locks"), &lead)?) };
        Job::scheduled(name, "10s", run)
    });
    let jobs = Jobs::new(jobs).unwrap();
    let _cluster = TestCluster::builder(1).start(move |lead| jobs.run(lead)).await.unwrap();
    tokio::time::sleep(Duration::from_secs(35)).await;
    assert_eq!(warnings(), 8);

    fn with_row_locks(tx: &mut (), sql: String) -> Result<Option<String>, BoxError> {
        postgres(json!({ "has_row_locks": true }))(tx, sql)
    }

    fn wrapper(resource: &FencedResource, lead: &Leadership) -> Result<(), FenceError> {
        resource.fence_blocking(lead, (), with_row_locks)
    }
}

/// Answers as a server would that has the fence's tables.
/// `changes` replace facts of the transaction.
fn postgres(changes: Value) -> impl Fn(&mut (), String) -> Result<Option<String>, BoxError> {
    let mut facts = json!({
        "is_first_fence": true, "has_row_locks": false, "has_tables": true, "table": 7,
        "database": "shop", "schema": "public", "server_started": 1, "now": 2,
    });
    let Value::Object(changes) = changes else { panic!("no object") };
    facts.as_object_mut().unwrap().extend(changes);

    move |(), sql| Ok(sql.contains("is_first_fence").then(|| facts.to_string()))
}

fn count_logged(start: &str) -> usize {
    log::lines(|line| line.field("message").starts_with(start)).len()
}

async fn lead_alone() -> (Elector, Leadership) {
    let elector = crate::support::virtual_time::single(|builder| builder).await;
    let lead = elector.campaign().await.unwrap();
    (elector, lead)
}

fn database() -> Connection {
    with_orders(Connection::open_in_memory())
}

fn with_orders(db: rusqlite::Result<Connection>) -> Connection {
    let db = db.unwrap();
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

fn refusal(result: Result<(), FenceError>) -> FenceRefusal {
    match result {
        Err(FenceError::Refused { reason, .. }) => reason,
        other => panic!("no refusal: {other:?}"),
    }
}

fn fetch(db: &Connection, sql: &str) -> rusqlite::Result<Option<String>> {
    db.query_row(sql, (), |row| row.get(0)).optional()
}

fn count_orders(db: &Connection) -> i64 {
    db.query_row("SELECT count(*) FROM orders", (), |row| row.get(0)).unwrap()
}
