//! The short path, for a write whose token is stored already. `postgres.rs` explains the locks.
//!
//! The long path returns the table's id and the key of the locks, and the attempt remembers both
//! for the resource. Python does so only after a commit of its own, such as that of `enter`. The
//! short statement has them as constants. It takes the locks, and checks the token, the group key
//! and the stamp.
//!
//! It waits for its *turn*, a lock that only writers of its own token hold, so it needs no search
//! for former leaders. If the turn is free and another session has one of the other locks, it gives
//! up at once. After a wait for the turn, it waits for those locks too. Its wait ends at
//! `lock_timeout` or the session's `statement_timeout`, with an error in the server's log. The long
//! path then waits for the rest of the time, and names the blocking session.
//!
//! Whether Python and Node rewrite the rows depends on the isolation level. A statement for both
//! cases would cost the server a quarter more. So they expect the level that the long path saw last,
//! and their statement finds no row at another.
//!
//! # Round trips
//!
//! - A new transaction in Node, psycopg or asyncpg takes no more than an unfenced one. One query
//!   has `BEGIN`, the limits, the statement and the *mark*, a savepoint that shows later whether
//!   the caller's code has ended the transaction.
//! - psycopg2, and SQLAlchemy on asyncpg, send their own `BEGIN` first, which makes one more.
//! - The caller's transaction in Python or Node takes 4 to 6 more: `ready.sql`, the statement, the
//!   mark and its check.
//! - Rust takes two more: `ready.sql` and the statement. They also prove that a transaction is
//!   open.
//!
//! An error would cost the caller's transaction. So `ready.sql` first checks that the tables are on
//! the search path, and whether the writer has its turn. Without the turn, Python and Node take the
//! long path, and Rust waits inside a savepoint.
//!
//! A shared block declares a cursor, which takes its late locks when the block ends. Python needs
//! one more round trip for that. A shared block that joins an explicit transaction takes the long
//! path.
//!
//! Checking the mark must not take a round trip, because the next writer waits for it. Node and
//! plain asyncpg therefore send the check with the `COMMIT`. The other Python libraries send their
//! own `COMMIT`. There the fence sets `default_transaction_read_only` for the transaction, which
//! has no effect on it. The server reports to the client when that setting reverts. If the client
//! has seen no report, as before PostgreSQL 14, it checks the savepoint.

use std::fmt::Write;

use super::super::error::mentions;
use super::super::resource::Fetch;
use super::Limits;
use crate::member::elector::{BoxError, FencedResource, Leadership};
use crate::member::work::fenced_resources::FenceKey;

/// Whether the transaction holds the fence now. If not, the long path must follow.
pub(super) async fn take(
    resource: &FencedResource,
    lead: &Leadership,
    limits: &Limits,
    known: FenceKey,
    db: &mut impl Fetch,
) -> Result<bool, BoxError> {
    let Some(has_turn) = db.fetch(ready_statement(resource, lead, limits, known)).await? else {
        return Ok(false);
    };

    // A wait can time out. The savepoint then saves the caller's transaction for the long path, which
    // waits longer, and names the holder.
    let waits = has_turn != "true";
    if waits {
        db.fetch("SAVEPOINT hustings_turn".into()).await?;
    }

    match db.fetch(take_statement(resource, lead, known)).await {
        Ok(fences) => Ok(fences.is_some_and(|fences| !fences.is_empty())),
        Err(error) if waits && !mentions(&error, "user request") => {
            let undone = db.fetch("ROLLBACK TO hustings_turn".into()).await;
            undone.map(|_| false).or(Err(error))
        }
        Err(error) => Err(error),
    }
}

fn ready_statement(
    resource: &FencedResource,
    lead: &Leadership,
    limits: &Limits,
    FenceKey { table, key }: FenceKey,
) -> String {
    format!(
        include_str!("short/ready.sql"),
        table = table,
        key = key,
        turn = !key ^ lead.fence().as_i64(),
        mode = if resource.is_shared { "shared" } else { "exclusive" },
        lock_suffix = if resource.is_shared { "_shared" } else { "" },
        lock_ms = limits.lock_ms,
        idle_ms = limits.idle_ms,
    )
}

/// The statement returns what `ready.sql` has set. That is empty if the two ran in different
/// transactions, as on a pool.
fn take_statement(
    resource: &FencedResource,
    lead: &Leadership,
    FenceKey { table, key }: FenceKey,
) -> String {
    let token = lead.fence().as_i64();
    let (lock_suffix, first_lock, second_lock, row_lock) = if resource.is_shared {
        ("_shared", !key, key, "FOR SHARE")
    } else {
        ("", key, key ^ token, "FOR NO KEY UPDATE")
    };

    let name = text_literal(&resource.name);
    let group_key = lead.fence().group_key();
    let (row_names, row_values, last_row) = match lead.stamp() {
        None => (name.clone(), format!("{{{group_key}}}"), 0),
        Some(stamp) => {
            let stamp_row = text_literal(&format!("hustings.bootstrap/{}", resource.name));
            (format!("{name}, {stamp_row}"), format!("{{{group_key},{stamp}}}"), 1)
        }
    };

    let take = format!(
        include_str!("short/take.sql"),
        verb = "SELECT current_setting('hustings.fences', true) FROM raft_fence_group",
        row_names = row_names,
        row_values = row_values,
        name = name,
        token = token,
        table = table,
        turn = !key ^ token,
        lock_suffix = lock_suffix,
        first_lock = first_lock,
        second_lock = second_lock,
        row_lock = row_lock,
    );
    format!("{take} OFFSET {last_row}")
}

/// Spells each byte as an escape, so that no name is taken for SQL. Only ASCII has the same bytes in
/// every encoding of a database.
fn text_literal(text: &str) -> String {
    let mut escapes = String::new();
    for byte in text.bytes() {
        let _ = write!(escapes, "\\x{byte:02x}");
    }

    if text.is_ascii() {
        format!("E'{escapes}'")
    } else {
        let hex = escapes.replace("\\x", "");
        format!("convert_from(decode('{hex}', 'hex'), 'UTF8') COLLATE \"default\"")
    }
}
