//! The fence in SQLite, whose one write lock orders all transactions.

use super::error::{NO_RESULT, NO_TRANSACTION, mentions};
use super::resource::Fetch;
use super::{Fence, FenceError, FencedResource};
use crate::member::elector::{FenceRefusal, Leadership};

pub(super) async fn fence(
    resource: &FencedResource,
    lead: &Leadership,
    db: &mut impl Fetch,
) -> Result<(), FenceError> {
    use FenceError::{Database, Misuse};

    if resource.wait_max.is_some() {
        return Err(Misuse("SQLite has no wait_max. Set the connection's busy_timeout"));
    }
    // Check the caller: `fetch` must return rows, and `BEGIN` fails inside an open transaction.
    if db.fetch("SELECT 'text'".into()).await.map_err(Database)?.is_none() {
        return Err(NO_RESULT);
    }
    if db.fetch("BEGIN".into()).await.is_ok() {
        db.fetch("ROLLBACK".into()).await.map_err(Database)?;
        return Err(NO_TRANSACTION);
    }

    let name = format!("CAST(x'{}' AS TEXT)", resource.hex_name());
    let fill = |statement: &str, number: i64| {
        statement.replace("$1", &name).replace("$2", &number.to_string()) + " RETURNING resource"
    };

    let bind = fill(Fence::BIND_SQL, lead.fence().group_key());
    if !changes_row(db, bind, Fence::GROUP_TABLE_SQL).await? {
        return Err(resource.refused(lead, FenceRefusal::WrongGroup));
    }

    let token = lead.fence().as_i64();
    if changes_row(db, fill(Fence::ENTER_SQL, token), Fence::TABLE_SQL).await? {
        return Ok(());
    }

    // The token was refused: it is either below the stored one, or too far above it.
    let newer =
        format!("SELECT resource FROM raft_fence WHERE resource = {name} AND newest > {token}");
    let reason = match db.fetch(newer).await.map_err(Database)? {
        Some(_) => FenceRefusal::Outdated,
        None => FenceRefusal::Implausible,
    };
    Err(resource.refused(lead, reason))
}

/// Runs `statement`, and returns whether it changed a row. A missing table is created only after
/// the error: looking first would begin a read, after which SQLite does not wait for the write lock.
async fn changes_row(
    db: &mut impl Fetch,
    statement: String,
    create_table: &str,
) -> Result<bool, FenceError> {
    let mut result = db.fetch(statement.clone()).await;
    if result.as_ref().is_err_and(|error| mentions(error, "no such table")) {
        db.fetch(create_table.into()).await.map_err(FenceError::Database)?;
        result = db.fetch(statement).await;
    }
    Ok(result.map_err(FenceError::Database)?.is_some())
}
