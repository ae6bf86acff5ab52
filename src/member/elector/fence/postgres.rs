//! The fence in PostgreSQL. `docs/internals/fence.md` explains its locks and limits.

mod short;

use std::panic::Location;
use std::time::Duration;

use serde::Deserialize;

use super::call_site::{CallSite, SiteWarning};
use super::error::{NO_RESULT, NO_TRANSACTION, mentions};
use super::resource::Fetch;
use super::{FenceError, FencedResource};
use crate::member::elector::{BoxError, FENCE_WAIT_MAX, FenceRefusal, Leadership};
use crate::member::work::fenced_databases::{Place, Visit};
use crate::member::work::fenced_resources::{FenceEntry, FenceKey};
use crate::member::work::session::Session;
use crate::raft::config::TOLERANCE_RECOMMENDED;

/// Waits on the server, so that a blocking driver needs no runtime.
const NAP: &str = "SELECT pg_sleep(0.02)::text";
const NAP_MS: u128 = 20;

/// The result of `prepare.sql`.
#[derive(Deserialize)]
struct Facts {
    is_first_fence: bool, // No fence has run in this transaction yet.
    has_row_locks: bool,
    has_tables: bool,
    /// The hash from which the advisory locks follow, in decimal.
    key: Option<String>,
    #[serde(flatten)]
    place: Place,
}

/// The state of the fence's tables, for one attempt.
#[derive(Clone, Copy, PartialEq)]
enum Tables {
    Present,
    /// They are missing, and the attempt may create them.
    New,
    /// Those that the attempt has used were dropped, and others created.
    Replaced,
    /// They are not on the search path, and the attempt has entered the `raft_fence` with this id.
    Elsewhere(u64),
    /// Those that the attempt has used were dropped.
    Lost,
}

struct Limits {
    statement_ms: u128,
    idle_ms: u128,
    /// A former leader's younger transaction is waited for, and not ended.
    grace_ms: u128,
    /// The part of the wait for the resource that the short path has used.
    waited_ms: u128,
}

pub(super) async fn fence(
    resource: &FencedResource,
    lead: &Leadership,
    caller: &'static Location<'static>,
    db: &mut impl Fetch,
) -> Result<(), FenceError> {
    let mut limits = Limits::of(resource, lead)?;

    if let Some(known) = lead.session.fences.key_of(&resource.name) {
        let began = lead.now();
        let taken = short::take(resource, lead, &limits, known, db).await;
        if taken.map_err(|error| classify(error, resource, lead))? {
            return Ok(());
        }
        limits.waited_ms = lead.now().since(began).as_millis();
    }

    take_long_path(resource, lead, &limits, caller, db).await
}

async fn take_long_path(
    resource: &FencedResource,
    lead: &Leadership,
    limits: &Limits,
    caller: &'static Location<'static>,
    db: &mut impl Fetch,
) -> Result<(), FenceError> {
    let failed = |error| classify(error, resource, lead);

    let prepare = format!(
        include_str!("postgres/prepare.sql"),
        resource_hex = resource.hex_name(),
        group_keys = lead.fence().group_key(),
        statement_ms = limits.statement_ms,
    );
    let facts = db.fetch(prepare).await.map_err(failed)?.ok_or(NO_RESULT)?;
    let facts: Facts = serde_json::from_str(&facts).or(Err(NO_RESULT))?;
    if facts.has_row_locks && facts.is_first_fence {
        warn_of_row_locks(resource, &CallSite::new(caller, resource, lead));
    }

    // An attempt's first transaction *enters*: it locks exclusively. Shared ones wait for that.
    let fences = &lead.session.fences;
    let is_first_call = fences.databases().is_empty();
    let mut entry = fences.begin_entry(&resource.name);
    for _ in 0..limits.statement_ms / NAP_MS {
        if !resource.is_shared || !matches!(entry, FenceEntry::InProgress) {
            break;
        }
        db.fetch(NAP.into()).await.map_err(failed)?;
        entry = fences.begin_entry(&resource.name);
    }

    let has_entered = matches!(entry, FenceEntry::Done);
    let visits = fences.databases().visits(&facts.place, &resource.name);
    let tables = find_tables(visits, &facts, has_entered, db).await.map_err(failed)?;
    if tables == Tables::Lost {
        return Err(resource.refused(lead, FenceRefusal::TablesMissing));
    }

    let shares_lock = resource.is_shared && has_entered;
    db.fetch(open_statement(resource, lead, limits, shares_lock, tables)).await.map_err(failed)?;

    let mut known = None;
    if tables == Tables::New {
        let created =
            db.fetch(include_str!("postgres/creator.sql").into()).await.map_err(failed)?;
        if let Some((creator, table)) = created.as_deref().and_then(|ids| ids.split_once(' ')) {
            let mut place = facts.place;
            place.table = table.parse().ok();
            fences.databases().record(place, &resource.name, creator.parse().ok());
            resource.log_creation(is_first_call);
        }
    } else if facts.has_tables && facts.is_first_fence {
        // A later fence may see tables that its own transaction has created.
        known = facts.fence_key();
        fences.databases().record(facts.place, &resource.name, None);
    }

    if let FenceEntry::Begun(entering) = entry {
        entering.complete();

        // The caller's statements may time out after this returns, so find likely blockers now.
        let find = format!(include_str!("postgres/blocker.sql"), grace_ms = limits.grace_ms);
        if let Some(lines) = db.fetch(find).await.map_err(failed)? {
            record_blockers(lead, &lines);
        }
    }

    if let Some(known) = known {
        fences.record_key(&resource.name, known);
    }
    Ok(())
}

/// Compares the tables on the search path with the attempt's earlier `visits` of the database.
///
/// A resource's first call may create tables in a new schema, as Rust has no separate `enter` call.
async fn find_tables(
    visits: Vec<Visit>,
    facts: &Facts,
    has_entered_resource: bool,
    db: &mut impl Fetch,
) -> Result<Tables, BoxError> {
    let (here, elsewhere): (Vec<_>, Vec<_>) =
        visits.into_iter().partition(|it| it.place.schema == facts.place.schema);

    for visit in here {
        let is_unchanged = facts.has_tables && visit.place.table == facts.place.table;
        if !is_unchanged && are_off_the_path(&visit, facts, db).await? {
            return Ok(if facts.has_tables { Tables::Replaced } else { Tables::Lost });
        }
    }
    if facts.has_tables {
        return Ok(Tables::Present);
    }

    for visit in elsewhere.iter().filter(|_| has_entered_resource) {
        if are_off_the_path(visit, facts, db).await? {
            return Ok(visit.place.table.map_or(Tables::Lost, Tables::Elsewhere));
        }
    }
    Ok(Tables::New)
}

/// Whether the tables of `visit` were committed, and the search path has other ones or none.
async fn are_off_the_path(
    visit: &Visit,
    facts: &Facts,
    db: &mut impl Fetch,
) -> Result<bool, BoxError> {
    // The caller commits, so only the server knows whether the tables' creation was committed.
    let lost = format!(
        include_str!("postgres/lost.sql"),
        is_replaced = facts.has_tables,
        was_seen = visit.creators.is_empty(),
        creators = visit.creators,
    );
    Ok(db.fetch(lost).await?.is_some())
}

/// Also logs the likeliest blocker once per leadership: a job may time out before its statement.
fn record_blockers(lead: &Leadership, lines: &str) {
    let record = |session: &Session| session.fences.record_blockers(lead.now(), lines.to_owned());
    let is_first_here = record(&lead.session);
    let is_first = lead.session.parent.as_deref().map_or(is_first_here, record);

    if is_first && let Some(blocker) = lines.split(['\t', '\n']).nth(1) {
        crate::host::logging::warn_at_start(blocker);
    }
}

fn open_statement(
    resource: &FencedResource,
    lead: &Leadership,
    limits: &Limits,
    shares_lock: bool,
    tables: Tables,
) -> String {
    format!(
        include_str!("postgres/open.sql"),
        resource_hex = resource.hex_name(),
        group_keys = lead.fence().group_key(),
        token = lead.fence().as_i64(),
        stamp = lead.stamp().map_or_else(|| "NULL".to_owned(), |stamp| stamp.to_string()),
        may_create = tables == Tables::New,
        needs_row = tables == Tables::Replaced,
        entered_table = if let Tables::Elsewhere(id) = tables { id } else { 0 },
        mode = if resource.is_shared { "shared" } else { "exclusive" },
        lock_suffix = if shares_lock { "_shared" } else { "" },
        row_lock = if shares_lock { "FOR SHARE" } else { "FOR NO KEY UPDATE" },
        statement_ms = limits.statement_ms,
        idle_ms = limits.idle_ms,
        grace_ms = limits.grace_ms,
        waited_ms = limits.waited_ms,
        wait_max_name = "wait_max",
        is_prepared = true,
        // These two are off, as they need control of the transaction's end and of its beginning.
        is_deferred = false,
        rewrites = false,
    )
}

/// Reads the codes that `open.sql` raises.
fn classify(error: BoxError, resource: &FencedResource, lead: &Leadership) -> FenceError {
    let known = [
        ("outdated", resource.refused(lead, FenceRefusal::Outdated)),
        ("implausible", resource.refused(lead, FenceRefusal::Implausible)),
        ("wrong_group", resource.refused(lead, FenceRefusal::WrongGroup)),
        ("other_cluster", resource.refused(lead, FenceRefusal::OtherCluster)),
        ("no_tables", resource.refused(lead, FenceRefusal::TablesMissing)),
        ("no_transaction", NO_TRANSACTION),
        (
            "upgrade",
            FenceError::Misuse(
                "a shared transaction cannot become exclusive: begin it as an exclusive one",
            ),
        ),
    ];

    if mentions(&error, "SAVEPOINT can only be used in transaction blocks") {
        return NO_TRANSACTION;
    }

    match known.into_iter().find(|(code, _)| mentions(&error, &format!("hustings.fence={code}"))) {
        Some((_, known)) => known,
        None => FenceError::Database(error),
    }
}

fn warn_of_row_locks(resource: &FencedResource, site: &CallSite) {
    static WARNING: SiteWarning = SiteWarning::new();

    let text = format!(
        "the fence of {:?} joins a transaction that already holds row locks. Those can \
         deadlock with another job, and no successor can release them if this process freezes. \
         Fence the transaction before its first write or FOR UPDATE",
        resource.name
    );
    WARNING.log(site, &text);
}

impl Facts {
    fn fence_key(&self) -> Option<FenceKey> {
        Some(FenceKey { table: self.place.table?, key: self.key.as_ref()?.parse().ok()? })
    }
}

impl Limits {
    fn of(resource: &FencedResource, lead: &Leadership) -> Result<Limits, FenceError> {
        let tolerance = lead.session.lease.tolerated_pause.max(TOLERANCE_RECOMMENDED);
        let (wait_ms, pause_ms) = match resource.wait_max {
            Some(wait_max) => (wait_max.as_millis(), 0),
            None => {
                (FENCE_WAIT_MAX.as_millis(), Duration::from_secs(tolerance.as_secs()).as_millis())
            }
        };
        if !(2..=86_400_000).contains(&wait_ms) {
            return Err(FenceError::Misuse("wait_max must be between 2 ms and a day"));
        }

        let grace_ms = wait_ms / 2;
        Ok(Limits {
            statement_ms: wait_ms + pause_ms,
            idle_ms: grace_ms + pause_ms,
            grace_ms,
            waited_ms: 0,
        })
    }
}
