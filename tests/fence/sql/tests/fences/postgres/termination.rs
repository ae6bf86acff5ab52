//! Tests which sessions `postgres_lock_sql` terminates, and which it leaves alone.

use std::time::Duration;

use hustings::elector::{FENCE_JUMP_MAX, FENCE_WAIT_MAX, Fence};

use super::server::{Server, Session};
use super::{ENTERED, TIMED_OUT, WRITTEN, connect, lock, prepared, script, server_with, steps};
use super::{wait_for_session, write, written};
use crate::support::waiting::{PATIENCE, wait_for};
use crate::{fence, fence_of};

/// Opens a fenced transaction whose own timeouts outlast the test.
fn hold(session: &mut Session, fence: Fence) {
    let entered = steps(fence, 10 * PATIENCE)[..ENTERED].join("\n");
    assert_eq!(session.ask(&format!("{entered}\n\\echo :SQLSTATE :ROW_COUNT")), WRITTEN);
}

fn is_alive(session: &mut Session) -> bool {
    session.ask("SELECT 1;\n\\echo :SQLSTATE") == "00000"
}

fn wait_out_the_grace_period(server: &Server) {
    let query = "SELECT max(xact_start) < now() - interval '1s' FROM pg_stat_activity \
        WHERE usename = 'app'";
    wait_for("all transactions are 1 s old", || server.query(query) == "t");
}

/// A write that is expected to wait for the lock, and so gives up early.
fn try_write(leader: &mut Session, fence: Fence, wait_max: Duration) -> String {
    let mut steps = steps(fence, wait_max);
    steps[1] = format!("{};", Fence::postgres_limits_sql(FENCE_WAIT_MAX));
    steps[1].push_str("SET LOCAL statement_timeout = '300ms';");
    leader.ask(&script(&steps))
}

#[test]
#[ignore = "needs PostgreSQL"]
fn only_a_plausible_higher_token_of_the_group_ends_the_holder() {
    let server = server_with("");
    let mut holder = connect(&server);
    let mut other = connect(&server);
    hold(&mut holder, fence(5));
    wait_out_the_grace_period(&server);
    for (case, fence, wait_max) in [
        ("a former leader", fence(4), FENCE_WAIT_MAX),
        ("the same leader", fence(5), FENCE_WAIT_MAX),
        ("an implausible token", fence(6 + FENCE_JUMP_MAX), FENCE_WAIT_MAX),
        ("another group", fence_of("search", 6), FENCE_WAIT_MAX),
        ("a successor within the grace period", fence(6), Duration::MAX),
    ] {
        assert_eq!(try_write(&mut other, fence, wait_max), TIMED_OUT, "{case}");
        assert!(is_alive(&mut holder), "{case}");
    }
    // No timeout of the holder ends a session that waits for the data of a `COPY`.
    holder.send("COPY orders (fence) FROM STDIN;");
    wait_for_session(&server, "query LIKE 'COPY%'");
    assert_eq!(write(&mut other, fence(6)), WRITTEN);
    assert_eq!(written(&server), "6");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_successor_ends_no_session_but_the_holder() {
    let server = server_with("");
    // The tables of a copy have the same OIDs, so the locks have the same keys.
    server.query("CREATE DATABASE copy TEMPLATE postgres");
    server.query("CREATE SCHEMA tenant AUTHORIZATION app");
    let mut database = prepared(server.session("app", "copy"));
    hold(&mut database, fence(1));
    let [mut schema, mut resource, mut moved_on, mut holder, mut queued, mut new] =
        [(); 6].map(|()| connect(&server));
    schema.send(&format!("SET search_path = tenant; {};", Fence::POSTGRES_TABLES_SQL));
    hold(&mut schema, fence(1));
    let begin = format!("BEGIN; {};\n\\echo :SQLSTATE", lock(fence(1), PATIENCE));
    assert_eq!(resource.ask(&begin.replace("'orders'", "'invoices'")), "00000");
    // As behind a pooler: the session of a former leader's write now serves another client.
    assert_eq!(write(&mut moved_on, fence(1)), WRITTEN);
    hold(&mut holder, fence(2));
    // That client's own advisory lock happens to have the key that stands for a lower token.
    let own_lock = begin.replace("pg_advisory_xact_lock(key),", "");
    assert_eq!(moved_on.ask(&own_lock), "00000");
    queued.send(&script(&steps(fence(2), PATIENCE)));
    wait_for_session(&server, "wait_event_type = 'Lock'");
    wait_out_the_grace_period(&server);

    assert_eq!(write(&mut new, fence(3)), WRITTEN);
    assert!(!is_alive(&mut holder));
    assert!(queued.read_line().starts_with("00000"));
    let others = [database, schema, resource, moved_on, queued];
    assert_eq!(others.map(|mut session| is_alive(&mut session)), [true; 5]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_successor_of_another_role_needs_the_documented_privileges() {
    let server = server_with("CREATE ROLE other LOGIN");
    let mut old = connect(&server);
    let mut new = prepared(server.session("other", "postgres"));
    hold(&mut old, fence(1));
    wait_out_the_grace_period(&server);
    assert_eq!(try_write(&mut new, fence(2), FENCE_WAIT_MAX), TIMED_OUT);
    server.query("GRANT pg_read_all_stats TO other");
    assert_eq!(write(&mut new, fence(2)), "42501 0");
    server.query("GRANT pg_signal_backend TO other");
    assert_eq!(write(&mut new, fence(2)), WRITTEN);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_transaction_has_a_timeout_where_the_server_knows_one() {
    let server = server_with("");
    let mut finished = connect(&server);
    let mut open = connect(&server);
    assert_eq!(write(&mut finished, fence(1)), WRITTEN);
    let begin = format!("BEGIN; {};\n\\echo :SQLSTATE", lock(fence(1), FENCE_WAIT_MAX));
    assert_eq!(open.ask(&begin), "00000");
    if server.query("SHOW server_version_num").parse::<u32>().unwrap() >= 170_000 {
        assert_eq!(open.ask("SELECT pg_sleep(60);\n\\echo :SQLSTATE"), "", "the session ends");
    }
    assert!(is_alive(&mut finished), "the timeout ends with its transaction");
}
