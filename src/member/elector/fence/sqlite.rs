//! The fence in SQLite, whose one write lock orders all transactions.

use super::error::{NO_RESULT, NO_TRANSACTION, mentions};
use super::resource::Fetch;
use super::{FenceError, FencedResource};
use crate::member::elector::{Fence, FenceRefusal, Leadership};

// Unlike `Fence::BIND_SQL` and `Fence::ENTER_SQL`, these two refuse by changing no row. That works
// before SQLite 3.38 too, and with a `fetch` that drops the text of errors.
const BIND_SQL: &str = include_str!("sqlite/bind.sql");
const ENTER_SQL: &str = include_str!("sqlite/enter.sql");
/// Stores the stamp `$2` (token and cluster: `bootstrap.rs`), unless another cluster has the token.
const STAMP_SQL: &str = include_str!("sqlite/stamp.sql");
/// Returns the number of changes to the schema, a space, and the database's file if it has one.
const SCHEMA_SQL: &str = "SELECT schema_version || ' ' || file \
    FROM pragma_schema_version, pragma_database_list WHERE name = 'main'";
/// Always fails, before it locks or reads anything. The error tells whether a transaction is open.
const PROBE_SQL: &str = "VACUUM INTO NULL";

pub(super) async fn fence(
    resource: &FencedResource,
    lead: &Leadership,
    db: &mut impl Fetch,
) -> Result<(), FenceError> {
    use FenceError::{Database, Misuse};

    if resource.wait_max.is_some() {
        return Err(Misuse("SQLite has no wait_max. Set the connection's busy_timeout"));
    }
    // Check the caller: `fetch` must return rows, and run in a transaction.
    if db.fetch("SELECT 'text'".into()).await.map_err(Database)?.is_none() {
        return Err(NO_RESULT);
    }
    if !is_in_transaction(db).await? {
        return Err(NO_TRANSACTION);
    }

    // The tables are looked for only after an error: looking first would begin a read, after which
    // SQLite does not wait for the write lock.
    match store_token(resource, lead, db).await {
        Err(Database(error)) if mentions(&error, "no such table") => {
            create_tables(resource, lead, db).await?;
            store_token(resource, lead, db).await
        }
        Ok(()) => {
            let (file, version) = schema(db).await?;
            lead.session.fences.databases().sqlite.entry(file).or_insert(version);
            Ok(())
        }
        refused => refused,
    }
}

/// Asks without `BEGIN` if it can. A pool would send the `ROLLBACK` to another connection, and lend
/// the open transaction to other code, whose writes would never commit.
async fn is_in_transaction(db: &mut impl Fetch) -> Result<bool, FenceError> {
    match db.fetch(PROBE_SQL.into()).await {
        Err(error) if mentions(&error, "from within a transaction") => return Ok(true),
        Err(error) if mentions(&error, "non-text filename") => return Ok(false),
        // This SQLite has no `VACUUM`, or `fetch` drops the text of errors.
        _ => {}
    }

    // `BEGIN` fails inside an open transaction.
    if db.fetch("BEGIN".into()).await.is_err() {
        return Ok(true);
    }
    db.fetch("ROLLBACK".into()).await.map_err(FenceError::Database)?;
    Ok(false)
}

async fn store_token(
    resource: &FencedResource,
    lead: &Leadership,
    db: &mut impl Fetch,
) -> Result<(), FenceError> {
    let name = format!("CAST(x'{}' AS TEXT)", resource.hex_name());
    let token = lead.fence().as_i64();
    let fill = |statement: &str, number: i64| {
        let statement = statement.replace("$1", &name).replace("$2", &number.to_string());
        statement.replace("$3", &name).replace("$4", &token.to_string()) + " RETURNING resource"
    };

    let bind = fill(BIND_SQL, lead.fence().group_key());
    if !returns_row(db, bind).await? {
        return Err(resource.refused(lead, FenceRefusal::WrongGroup));
    }

    if let Some(stamp) = lead.stamp().map(|stamp| fill(STAMP_SQL, stamp))
        && !returns_row(db, stamp).await?
    {
        return Err(resource.refused(lead, FenceRefusal::OtherCluster));
    }

    let enter = fill(ENTER_SQL, token);
    if returns_row(db, enter).await? {
        return Ok(());
    }

    // The token was refused: it is either below the stored one, or too far above it.
    let newer =
        format!("SELECT resource FROM raft_fence WHERE resource = {name} AND newest > {token}");
    let is_outdated = returns_row(db, newer).await?;
    let reason = if is_outdated { FenceRefusal::Outdated } else { FenceRefusal::Implausible };
    Err(resource.refused(lead, reason))
}

/// Creates the tables, unless this attempt has used them in the same file.
async fn create_tables(
    resource: &FencedResource,
    lead: &Leadership,
    db: &mut impl Fetch,
) -> Result<(), FenceError> {
    for table in [Fence::GROUP_TABLE_SQL, Fence::TABLE_SQL] {
        db.fetch(table.into()).await.map_err(FenceError::Database)?;
    }

    // The schema version is the recorded one if an earlier creation was rolled back, and higher if
    // the tables were dropped. The refusal then rolls this creation back.
    let (file, version) = schema(db).await?;
    let is_first_call = {
        let mut databases = lead.session.fences.databases();
        let has_changed = databases.sqlite.get(&file).is_some_and(|earlier| version > *earlier);
        if has_changed && !file.is_empty() {
            return Err(resource.refused(lead, FenceRefusal::TablesMissing));
        }

        let is_first_call = databases.is_empty();
        databases.sqlite.insert(file, version);
        is_first_call
    };

    resource.log_creation(is_first_call);
    Ok(())
}

/// Returns the database's file, which is empty in memory, and the version of its schema.
async fn schema(db: &mut impl Fetch) -> Result<(String, u64), FenceError> {
    let text = db.fetch(SCHEMA_SQL.into()).await.map_err(FenceError::Database)?.ok_or(NO_RESULT)?;
    let (version, file) = text.split_once(' ').ok_or(NO_RESULT)?;
    Ok((file.to_owned(), version.parse().or(Err(NO_RESULT))?))
}

async fn returns_row(db: &mut impl Fetch, statement: String) -> Result<bool, FenceError> {
    Ok(db.fetch(statement).await.map_err(FenceError::Database)?.is_some())
}
