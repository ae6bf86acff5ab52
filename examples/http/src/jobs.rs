//! The leader's other work: a consumer, a frequent job and a nightly one.

use std::time::Duration;

use hustings::jobs::{Job, Run};
use hustings::{BoxError, FencedResource, Leadership};
use tokio_postgres::types::ToSql;

use crate::database::{self, Database};

const SECOND: Duration = Duration::from_secs(1);

pub fn all(database: &Database, digest_length: Duration) -> [Job; 3] {
    let [for_index, for_usage, for_digest] = std::array::repeat(database.clone());
    let index = move |lead| index(for_index.clone(), lead);
    let usage = move |lead, run| usage(for_usage.clone(), lead, run);
    let digest = move |lead, run| digest(for_digest.clone(), lead, run, digest_length);

    // A handover waits for the runs, so each has a timeout.
    [
        Job::continuous("index", index),
        Job::scheduled("usage", "2s", usage).timeout(2 * SECOND),
        Job::scheduled("digest", "30 2 * * *", digest)
            .timeout(digest_length + 60 * SECOND)
            .retry_for(3600 * SECOND),
    ]
}

/// Makes new messages searchable.
async fn index(database: Database, lead: Leadership) -> Result<(), BoxError> {
    let update = "UPDATE messages SET terms = to_tsvector(left(text, 10000)) WHERE terms IS NULL";
    loop {
        write(&database, &lead, "index", update, &[]).await?;
        lead.sleep(SECOND).await?;
    }
}

async fn usage(database: Database, lead: Leadership, run: Run) -> Result<(), BoxError> {
    let insert = "INSERT INTO usage SELECT $1, count(*) FROM messages ON CONFLICT DO NOTHING";
    write(&database, &lead, "usage", insert, &[&run.due]).await
}

/// Stands in for a long run of an agent, which stores its result.
async fn digest(
    database: Database,
    lead: Leadership,
    run: Run,
    length: Duration,
) -> Result<(), BoxError> {
    lead.sleep(length).await?;

    let insert =
        "INSERT INTO digests SELECT $1, count(DISTINCT chat) FROM messages ON CONFLICT DO NOTHING";
    write(&database, &lead, "digests", insert, &[&run.due]).await
}

/// Runs one fenced statement. Each job has a resource of its own, so that no request waits for it.
async fn write(
    database: &Database,
    lead: &Leadership,
    resource: &'static str,
    sql: &str,
    values: &[&(dyn ToSql + Sync)],
) -> Result<(), BoxError> {
    let resource = FencedResource::postgres(resource);
    let mut client = database.client().await?;
    let transaction = database::begin(&mut client, &resource, lead).await?;
    transaction.execute(sql, values).await?;
    Ok(transaction.commit().await?)
}
