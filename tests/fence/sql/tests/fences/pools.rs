//! Gives `FencedResource` a pool where it expects a transaction.
//!
//! The fence sees only the function that runs a statement, so a pool looks the same in any wrapper.

use std::collections::VecDeque;

use hustings::elector::Fence;
use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector, FenceError, FencedResource, Leadership, NodeId};
use rusqlite::{Connection, OptionalExtension};
use tempfile::TempDir;

const ORDERS: FencedResource = FencedResource::sqlite("orders");

/// Runs each statement on the connection that has been idle for longest, as sqlx and deadpool do.
struct Pool {
    idle: VecDeque<Connection>,
    folder: TempDir,
}

impl Pool {
    fn of(size: usize) -> Pool {
        let mut pool = Pool { idle: VecDeque::new(), folder: tempfile::tempdir().unwrap() };
        pool.idle = (0..size).map(|_| pool.connect()).collect();
        pool.fetch("CREATE TABLE signups (number)").unwrap();
        pool
    }

    fn connect(&self) -> Connection {
        Connection::open(self.folder.path().join("orders.db")).unwrap()
    }

    fn fetch(&mut self, statement: &str) -> rusqlite::Result<Option<String>> {
        self.idle.rotate_left(1);
        fetch(&self.idle[0], statement)
    }

    fn committed_signups(&self) -> String {
        fetch(&self.connect(), "SELECT count(*) || '' FROM signups").unwrap().unwrap()
    }
}

#[tokio::test]
async fn a_pool_of_sqlite_is_refused_and_loses_no_write_of_a_request() {
    let (_elector, lead) = lead_alone().await;

    for size in [3, 2, 1] {
        let mut pool = Pool::of(size);
        let mut results = Vec::new();
        for signups in 1..=6 {
            let fenced = ORDERS.fence_blocking(&lead, &mut pool, |pool, sql| pool.fetch(&sql));
            results.push(fenced.map(drop));

            pool.fetch("INSERT INTO signups VALUES (1)").unwrap();
            assert_eq!(pool.committed_signups(), signups.to_string(), "{size} connections");
        }
        results.into_iter().for_each(assert_no_transaction);
    }
}

#[tokio::test]
async fn a_transaction_of_sqlite_is_recognized_even_if_errors_lose_their_text() {
    let (_elector, lead) = lead_alone().await;

    for keeps_text in [true, false] {
        let pool = Pool::of(1);
        let db = pool.connect();
        db.execute(Fence::TABLE_SQL, ()).unwrap();
        db.execute(Fence::GROUP_TABLE_SQL, ()).unwrap();
        let convert = |error| if keeps_text { BoxError::from(error) } else { "it failed".into() };
        let fence =
            || ORDERS.fence_blocking(&lead, (), |(), sql| fetch(&db, &sql).map_err(convert));

        assert_no_transaction(fence());
        assert!(db.is_autocommit());

        db.execute_batch("BEGIN; INSERT INTO signups VALUES (1)").unwrap();
        fence().unwrap();
        assert_eq!(pool.committed_signups(), "0");
        db.execute_batch("COMMIT").unwrap();
        assert_eq!(pool.committed_signups(), "1");
    }
}

#[cfg(unix)]
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_pool_of_postgres_is_refused_before_anything_is_stored() {
    let server = super::postgres::server::Server::start();
    let (_elector, lead) = lead_alone().await;
    let exclusive = FencedResource::postgres("orders");

    // Some wrappers give each statement a transaction of its own.
    for (begin, commit) in [("", ""), ("BEGIN;", ";COMMIT")] {
        for resource in [exclusive.clone(), exclusive.clone().shared()] {
            let fenced = resource.fence_blocking(&lead, &server, |server, sql| {
                let rows = server.try_query(&format!("{begin}{sql}{commit}"))?;
                Ok::<_, String>(rows.split_once('|').map(|(first, _)| first.to_owned()))
            });
            assert_no_transaction(fenced.map(drop));
        }
    }
    assert_eq!(server.query("SELECT to_regclass('raft_fence') IS NULL"), "t");
}

#[cfg(unix)]
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_pool_of_postgres_is_refused_after_a_transaction_has_stored_the_token() {
    let server = super::postgres::server::Server::start();
    server.query(Fence::POSTGRES_TABLES_SQL);
    let (_elector, lead) = lead_alone().await;
    let exclusive = FencedResource::postgres("orders");

    let mut session = server.session("test", "postgres");
    session.send("BEGIN;\n\\o");
    let entered = exclusive.fence_blocking(&lead, &mut session, |session, sql| {
        session.send(&format!("{sql};\n\\echo end"));
        let lines = std::iter::repeat_with(|| session.read_line());
        let lines = Vec::from_iter(lines.take_while(|line| line != "end"));
        Ok::<_, String>(lines.first().and_then(|row| first_column(row)))
    });
    entered.unwrap();
    assert_eq!(session.ask("COMMIT;\n\\echo :SQLSTATE"), "00000");

    for (begin, commit) in [("", ""), ("BEGIN;", ";COMMIT")] {
        for resource in [exclusive.clone(), exclusive.clone().shared()] {
            let fenced = resource.fence_blocking(&lead, &server, |server, sql| {
                let rows = server.try_query(&format!("{begin}{sql}{commit}"))?;
                Ok::<_, String>(first_column(&rows))
            });
            assert_no_transaction(fenced.map(drop));
        }
    }
}

#[cfg(unix)]
fn first_column(row: &str) -> Option<String> {
    row.split('|').next().filter(|first| !first.is_empty()).map(str::to_owned)
}

fn assert_no_transaction(result: Result<(), FenceError>) {
    let is_refused =
        matches!(result, Err(FenceError::Misuse(text)) if text.contains("no transaction is open"));
    assert!(is_refused, "{result:?}");
}

fn fetch(db: &Connection, statement: &str) -> rusqlite::Result<Option<String>> {
    db.query_row(statement, (), |row| row.get(0)).optional()
}

async fn lead_alone() -> (Elector, Leadership) {
    let transport = MemoryNetwork::new(1).transport(&NodeId::new("a").unwrap());
    let builder = Elector::builder().cluster("planner").node("a").members(["a"]).volatile();
    let elector = builder.transport(transport).start().await.unwrap();
    let lead = elector.campaign().await.unwrap();
    (elector, lead)
}
