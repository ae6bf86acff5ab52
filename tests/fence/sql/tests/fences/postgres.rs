//! Tests the manual's recipe for a fenced transaction against a real PostgreSQL server.

mod drivers;
pub(super) mod server;
mod termination;

use std::time::{Duration, Instant};

use hustings::elector::{FENCE_WAIT_MAX, Fence};
use rustix::process::Signal;

use super::{
    FAULTS, Fault, LEGACY_SCHEMA, NULLABLE_SCHEMA, check_refusals, check_wrong_fences, fence,
    signal,
};
use crate::support::waiting::{PATIENCE, wait_for};
use server::{Server, Session};

// The SQLSTATE and the row count with which a write ends.
const WRITTEN: &str = "00000 1";
const REFUSED: &str = "22P02 0";
const TIMED_OUT: &str = "57014 0";

/// The number of [`steps`] after which a write has entered the fence, and has committed.
const ENTERED: usize = 5;
const COMMITTED: usize = 7;

/// The recipe as a script for `psql`. After an error it skips to the end, and so keeps its code.
fn steps(fence: Fence, wait_max: Duration) -> [String; COMMITTED] {
    let number = fence.as_i64();
    let group_key = fence.group_key();
    let if_changed = |statement| format!("\\if :ROW_COUNT\n{statement};\n\\endif");
    [
        "BEGIN;".to_owned(),
        format!("{};", Fence::postgres_limits_sql(wait_max)),
        format!("{};", lock(fence, wait_max)),
        if_changed(format!("EXECUTE bind ('orders', {group_key})")),
        if_changed(format!("EXECUTE enter ('orders', {number})")),
        if_changed(format!("INSERT INTO orders (fence) VALUES ({number})")),
        "\\set outcome :SQLSTATE ' ' :ROW_COUNT\n\\if :ROW_COUNT\nCOMMIT;\n\\else\nROLLBACK;\n\\endif"
            .to_owned(),
    ]
}

fn lock(fence: Fence, wait_max: Duration) -> String {
    Fence::postgres_lock_sql(wait_max)
        .replace("$1", "'orders'")
        .replace("$2", &format!("'{}'", fence.group_key()))
        .replace("$3", &fence.as_i64().to_string())
}

fn script(steps: &[String]) -> String {
    format!("{}\n\\echo :outcome", steps.join("\n"))
}

fn write(leader: &mut Session, fence: Fence) -> String {
    leader.ask(&script(&steps(fence, FENCE_WAIT_MAX)))
}

/// Starts a server, runs `setup_sql`, and creates the tables and the unprivileged role `app`.
fn server_with(setup_sql: &str) -> Server {
    let server = Server::start();
    server.query(&format!("{setup_sql}; CREATE TABLE orders (id SERIAL, fence BIGINT)"));
    server.query(Fence::POSTGRES_TABLES_SQL);
    server.query(
        "CREATE ROLE app LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC; \
         GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA public TO PUBLIC; \
         GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO PUBLIC",
    );
    server
}

/// Connects as an ordinary role, which may not create tables.
fn connect(server: &Server) -> Session {
    prepared(server.session("app", "postgres"))
}

/// The parameters have no declared types, as with most drivers.
fn prepared(mut session: Session) -> Session {
    for (name, statement) in [("bind", Fence::BIND_SQL), ("enter", Fence::ENTER_SQL)] {
        assert_eq!(
            session.ask(&format!("PREPARE {name} AS {statement};\n\\echo :SQLSTATE")),
            "00000"
        );
    }
    session
}

/// Returns the tokens of all committed writes, in order.
fn written(server: &Server) -> String {
    server.query("SELECT string_agg(fence::text, ' ' ORDER BY id) FROM orders")
}

fn wait_for_session(server: &Server, condition: &str) {
    let query = format!("SELECT count(*) > 0 FROM pg_stat_activity WHERE {condition}");
    wait_for(condition, || server.query(&query) == "t");
}

/// The old leader's write comes while the new one's transaction is open: it waits, and is refused.
#[test]
#[ignore = "needs PostgreSQL"]
fn no_leader_gets_past_an_open_write_of_a_newer_one() {
    let server = server_with("");
    let mut old = connect(&server);
    let mut new = connect(&server);
    let enter =
        |number| format!("EXECUTE enter ('orders', {number});\n\\echo :SQLSTATE :ROW_COUNT");
    assert_eq!(old.ask(&enter(1)), WRITTEN);

    new.send("BEGIN;");
    assert_eq!(new.ask(&enter(2)), WRITTEN);
    old.send(&enter(1));
    wait_for_session(&server, "wait_event_type = 'Lock'");

    new.send("COMMIT;");
    assert_eq!(old.read_line(), REFUSED);
    assert_eq!(new.ask(&enter(2)), WRITTEN);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_successor_writes_wherever_the_old_leader_stops() {
    let server = server_with("");
    let mut new = connect(&server);
    let old_steps = steps(fence(1), FENCE_WAIT_MAX);
    for (done, fault) in (0..=COMMITTED).flat_map(|done| FAULTS.map(|fault| (done, fault))) {
        let case = format!("{fault:?} after {done} steps");
        server.query("TRUNCATE orders, raft_fence, raft_fence_group");
        let mut old = connect(&server);
        assert_eq!(old.ask(&format!("{}\n\\echo here", old_steps[..done].join("\n"))), "here");
        match fault {
            Fault::Killed => old.process.kill().unwrap(),
            Fault::Disconnected => drop(old.process.stdin.take()),
            Fault::Frozen => signal(&old.process, Signal::STOP),
        }

        let began = Instant::now();
        // The successor's statements time out after `FENCE_WAIT_MAX`, which bounds this wait.
        assert_eq!(write(&mut new, fence(2)), WRITTEN, "{case}");
        println!("{case}: the successor wrote after {:.0?}", began.elapsed());

        if fault == Fault::Frozen {
            signal(&old.process, Signal::CONT);
            let outcome = old.ask(&script(&old_steps[done..]));
            assert_eq!(outcome == WRITTEN, done == COMMITTED, "{case}: {outcome}");
        }
        assert_eq!(written(&server), if done == COMMITTED { "1 2" } else { "2" }, "{case}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_long_statement_and_queued_connections_cost_the_successor_at_most_one_retry() {
    let server = server_with("");
    let mut new = connect(&server);
    let entered = steps(fence(1), FENCE_WAIT_MAX)[..ENTERED].join("\n");
    for first_does in ["", "SELECT pg_sleep(600);"] {
        server.query("TRUNCATE orders, raft_fence, raft_fence_group");
        let mut pool = [(); 8].map(|()| connect(&server));
        assert_eq!(pool[0].ask(&format!("{entered}\n\\echo here\n{first_does}")), "here");
        pool[1..].iter_mut().for_each(|queued| queued.send(&entered));
        wait_for_session(&server, "wait_event_type = 'Lock'");
        pool.iter().for_each(|old| signal(&old.process, Signal::STOP));

        let began = Instant::now();
        let mut outcome = write(&mut new, fence(2));
        if outcome == TIMED_OUT {
            outcome = write(&mut new, fence(2));
        }
        println!("behind {first_does:?}: the successor wrote after {:.0?}", began.elapsed());
        assert_eq!((&*outcome, &*written(&server)), (WRITTEN, "2"), "{first_does}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn behind_a_session_that_ignores_the_recipe_the_successor_times_out_until_it_is_terminated() {
    let server = server_with("");
    let mut old = connect(&server);
    let mut new = connect(&server);
    assert_eq!(old.ask("BEGIN; EXECUTE enter ('orders', 1);\n\\echo here"), "here");
    assert_eq!(write(&mut new, fence(2)), TIMED_OUT);

    new.send(&script(&steps(fence(2), PATIENCE)));
    wait_for_session(&server, "cardinality(pg_blocking_pids(pid)) > 0");
    server
        .query("SELECT pg_terminate_backend(unnest(pg_blocking_pids(pid))) FROM pg_stat_activity");
    assert_eq!(new.read_line(), WRITTEN);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_snapshot_from_before_the_successor_does_not_pass_the_fence() {
    let server = server_with("");
    let mut old = connect(&server);
    let mut new = connect(&server);

    for (level, outcome) in
        [("READ COMMITTED", REFUSED), ("REPEATABLE READ", "40001 0"), ("SERIALIZABLE", "40001 0")]
    {
        server.query("TRUNCATE orders, raft_fence, raft_fence_group");
        assert_eq!(write(&mut old, fence(1)), WRITTEN);
        let read = format!("BEGIN ISOLATION LEVEL {level}; SELECT 1;\n\\echo :SQLSTATE");
        assert_eq!(old.ask(&read), "00000");
        assert_eq!(write(&mut new, fence(2)), WRITTEN);

        assert_eq!(old.ask(&script(&steps(fence(1), PATIENCE)[1..])), outcome, "{level}");
        assert_eq!(written(&server), "1 2", "{level}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn concurrent_writes_of_one_leader_queue() {
    let server = server_with("");
    let mut pool = [(); 8].map(|()| connect(&server));
    let writes = vec![script(&steps(fence(1), PATIENCE)); 25];
    pool.iter_mut().for_each(|session| session.send(&writes.join("\n")));
    for session in &mut pool {
        writes.iter().for_each(|_| assert_eq!(session.read_line(), WRITTEN));
    }

    let limits = "SELECT current_setting('statement_timeout') AS kept \\gset\n\\echo :kept";
    assert_eq!(pool[0].ask(limits), "0", "the limits end with the transaction");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn members_can_create_the_tables_at_the_same_time() {
    let server = Server::start();
    let [mut first, mut second] = [(); 2].map(|()| server.session("test", "postgres"));
    let create = format!("{};\n\\echo :SQLSTATE", Fence::POSTGRES_TABLES_SQL);

    first.send("BEGIN;");
    assert_eq!(first.ask(&create), "00000");
    second.send(&create);
    wait_for_session(&server, "wait_event_type = 'Lock'");
    first.send("COMMIT;");
    assert_eq!(second.read_line(), "00000");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn only_missing_tables_need_the_privilege_to_create() {
    let server = server_with("");
    let mut member = connect(&server);
    let create = format!("{};\n\\echo :SQLSTATE", Fence::POSTGRES_TABLES_SQL);
    assert_eq!(member.ask(&create), "00000");

    server.query("CREATE SCHEMA app AUTHORIZATION app");
    assert_eq!(member.ask(&create), "00000");
    let own = server.query("SELECT count(*) FROM pg_tables WHERE schemaname = 'app'");
    assert_eq!(own, "0", "new tables would hide those later in the search path");

    server.query("DROP SCHEMA app CASCADE; DROP TABLE raft_fence_group");
    assert_eq!(member.ask(&create), "42501");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_existing_table_keeps_its_fences() {
    let server = server_with(LEGACY_SCHEMA);
    let mut leader = connect(&server);
    let outcomes = [4, 5, 6, 5].map(|number| write(&mut leader, fence(number)));
    assert_eq!(outcomes, [REFUSED, WRITTEN, WRITTEN, REFUSED]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_wrong_fence_is_refused_or_can_be_reset() {
    let server = server_with("");
    let mut leader = connect(&server);
    let can_write = |fence| match &*write(&mut leader, fence) {
        WRITTEN => true,
        REFUSED => false,
        error => panic!("{error}"),
    };
    check_wrong_fences(can_write, |statement| drop(server.query(statement)));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_refusal_is_an_error_that_says_so() {
    let server = Server::start();
    for schema in [Fence::POSTGRES_TABLES_SQL, NULLABLE_SCHEMA] {
        server.query(&format!("DROP TABLE IF EXISTS raft_fence, raft_fence_group; {schema}"));
        check_refusals(|statements| server.try_query(statements).map(drop));
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_script_that_checks_nothing_cannot_commit_after_a_refusal() {
    let server = server_with(NULLABLE_SCHEMA);
    let mut leader = connect(&server);

    for number in [2, 1, 3] {
        let enter = format!("EXECUTE enter ('orders', {number})");
        let insert = format!("INSERT INTO orders (fence) VALUES ({number})");
        assert_eq!(leader.ask(&format!("BEGIN; {enter}; {insert}; COMMIT;\n\\echo end")), "end");
    }

    assert_eq!(written(&server), "2 3");
}
