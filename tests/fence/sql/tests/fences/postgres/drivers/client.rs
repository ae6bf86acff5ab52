//! The tokio-postgres client of the freeze test. The parent module describes its line protocol.

use std::env;

use hustings::BoxError;
use hustings::elector::{FENCE_WAIT_MAX, Fence};
use tokio::net::UnixStream;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Config, NoTls, Transaction};

use super::{INSERT, NEXT};
use crate::fence;

const REFUSED: SqlState = SqlState::INVALID_TEXT_REPRESENTATION;

#[tokio::main(flavor = "current_thread")]
pub(super) async fn lead() -> Result<(), BoxError> {
    let resource = env::var("RESOURCE")?;
    let fence = fence(env::var("HUSTINGS_FENCE")?.parse()?);
    let run = async |db: &mut Client, statement: &str, parameters: &[&(dyn ToSql + Sync)]| {
        let transaction = enter(db, &resource, fence).await?;
        let job: i64 = transaction.query_one(statement, parameters).await?.get(0);
        transaction.commit().await?;
        Ok::<_, BoxError>(job)
    };
    let retrying = async |db: &mut Client, statement: &str, parameters: &[&(dyn ToSql + Sync)]| {
        for _ in 0..2 {
            match run(db, statement, parameters).await {
                Err(error) if has_code(&error, &SqlState::QUERY_CANCELED) => {}
                outcome => return outcome,
            }
        }
        run(db, statement, parameters).await
    };

    let mut db = connect().await?;
    db.batch_execute(Fence::POSTGRES_TABLES_SQL).await?;
    if ask("ready")? == "stall" {
        let _open = enter(&mut db, &resource, fence).await?;
        return ask("stalled").map(drop);
    }

    let job = retrying(&mut db, NEXT, &[&resource]).await?;
    ask("read")?;
    retrying(&mut db, INSERT, &[&resource, &job, &fence.as_i64()]).await?;
    println!("wrote");

    loop {
        let next_job = async {
            let job = retrying(&mut db, NEXT, &[&resource]).await?;
            retrying(&mut db, INSERT, &[&resource, &job, &fence.as_i64()]).await
        };
        match next_job.await {
            Ok(_) => {}
            Err(error) if has_code(&error, &REFUSED) => return Ok(()),
            Err(_) => db = connect().await?,
        }
    }
}

async fn enter<'a>(
    db: &'a mut Client,
    resource: &str,
    fence: Fence,
) -> Result<Transaction<'a>, BoxError> {
    let group_key = fence.group_key();
    let token = fence.as_i64();
    let write = db.transaction().await?;
    write.execute(&Fence::postgres_limits_sql(FENCE_WAIT_MAX), &[]).await?;
    let lock = Fence::postgres_lock_sql(FENCE_WAIT_MAX);
    write.execute(&lock, &[&resource, &group_key, &token]).await?;
    write.execute(Fence::BIND_SQL, &[&resource, &group_key]).await?;
    write.execute(Fence::ENTER_SQL, &[&resource, &token]).await?;
    Ok(write)
}

fn has_code(error: &BoxError, code: &SqlState) -> bool {
    error.downcast_ref().and_then(tokio_postgres::Error::code) == Some(code)
}

async fn connect() -> Result<Client, BoxError> {
    let socket = format!("{}/.s.PGSQL.{}", env::var("PGHOST")?, env::var("PGPORT")?);
    let stream = UnixStream::connect(socket).await?;
    let (client, connection) =
        Config::new().user("app").dbname("postgres").connect_raw(stream, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Prints `state`, and waits for the test's next command.
fn ask(state: &str) -> Result<String, BoxError> {
    println!("{state}");
    Ok(std::io::stdin().lines().next().ok_or("the test has ended")??)
}
