//! The fence in PostgreSQL, as Rust, Python and Node take it. A *block* is the caller's code in a
//! fenced transaction, and *the recipe* is the plain SQL of `docs/fences.md`.
//!
//! - **The long path** is the one `DO` statement of `open.sql`. It sets the limits, creates the
//!   tables, takes the locks, ends a former leader's sessions, and stores or refuses the token. The
//!   server compiles it anew for each call. An attempt's first transaction on a resource takes it.
//! - **The short path**, in `short.rs`, is one plain statement for a token that is stored already.
//!   It refuses nothing: if a check fails, the long path follows, and decides.
//!
//! No statement has parameters, so the resource's name is sent in hexadecimal.
//!
//! # Locks
//!
//! `key` is a hash of the resource, the group and the table. All locks end with the transaction. A
//! *marker* is a lock that shows a session's token in `pg_locks`.
//!
//! | lock | the recipe | exclusive, long | exclusive, short | shared |
//! |---|---|---|---|---|
//! | advisory `~key # token`, the *turn* and a marker | | shared | exclusive | shared |
//! | advisory `~key` | | exclusive | | shared |
//! | advisory `key` | exclusive | exclusive | exclusive | shared, late |
//! | advisory `key # token`, a marker | exclusive | exclusive | exclusive | |
//! | the row in `raft_fence` | for update | for update | for update | for share, late |
//!
//! - **The row keeps out a former leader.** At its commit, a transaction holds the row with its own
//!   token. Locking the row fails on a snapshot that misses a newer token.
//! - **The turn and `~key` keep out an attempt that has ended,** which has the same token as its
//!   retry. A writer checks its lease after it has its locks. The retry takes the long path once,
//!   which conflicts with every other form, so each earlier writer has either finished or will fail
//!   the check.
//! - **A successor ends a frozen session** only if `pg_locks` shows it with a lock, and with that
//!   lock's marker for a lower token. The successor leaves the queue to look for such sessions, so
//!   a stream of short transactions could overtake it for ever. After a bounded wait, it therefore
//!   ends those too.
//!
//! An attempt's first transaction on a resource is always exclusive, and a shared transaction
//! cannot become exclusive.
//!
//! The drivers of Python and Node can freeze in the middle of an exchange, where no timeout
//! applies. So these clients take the *late* locks only at the end of the block. Rust has no call
//! at that point, and takes them at once. Except in a `COPY`, its drivers send whole exchanges, so
//! the idle limit ends their sessions.
//!
//! # A successor that uses the recipe
//!
//! The recipe knows only `key` and its marker, and fails if two sessions have that marker. Shared
//! writers therefore leave the marker out, and such a successor cannot end their sessions. A shared
//! writer that freezes in an exchange while it has the late locks holds it up until the connection
//! closes. One in Rust holds it up while its statement runs.
//!
//! Such a successor ends only one session at each try, so waiting writers could keep overtaking it.
//! A writer that has waited for over 1 s therefore leaves the short path, and sleeps for 0.2 s if
//! the recipe's lock statement is running.
//!
//! # Time limits
//!
//! A block's statements keep the session's `statement_timeout`, because a successor ends a former
//! leader's session whatever it runs. Two limits serve a successor that lacks the right to do so.
//! They last until the commit:
//!
//! - `lock_timeout` is `tolerate_pauses` plus 2 s by default, unless the session or an earlier fence
//!   of the transaction has set one. `tolerate_pauses` counts in whole seconds, and as at least 2 s.
//! - The idle time is 1 s less, and replaces the session's own.
//!
//! | a successor ends | by default | with `wait_max` |
//! |---|---|---|
//! | a former leader's transaction at the age of | 1 s | half of `wait_max` |
//! | all of that leader's transactions after a wait of | 2 s | `wait_max` |
//!
//! # Isolation above `READ COMMITTED`
//!
//! At these levels, an exclusive block of Python or Node that begins its own transaction rewrites a
//! row of `raft_fence_group`. It therefore gets SQLSTATE 40001 if its snapshot misses such a block
//! that it has waited for. The client retries that while it takes the fence, but never repeats the
//! caller's statements. In an open transaction, a former leader may get 40001 in place of the
//! refusal.
//!
//! Any other write only locks the rows. A rewrite leaves a dead row, and while another session holds
//! a snapshot, each later write has to read past all of those.
//!
//! # Missing tables
//!
//! `prepare.sql` returns whether the tables exist, and which database this is. The client compares
//! that with the databases that its attempt has entered, and tells `open.sql` whether it may create
//! the tables. If `raft_fence` has another id than when the attempt entered, the table was
//! replaced, and `open.sql` also requires a row for the resource.
//!
//! If the search path has no tables, the transaction *falls back* to those that the attempt has
//! entered. The client passes the id of that `raft_fence`, and `open.sql` switches to its schema,
//! and restores the path at its end. An id that no longer exists is refused. There is no fallback
//! if the path's first schema is one that the attempt has entered, because the tables then look
//! dropped.
//!
//! Where Python and Node open a transaction with one query, they first try without looking for the
//! tables. The server logs each failure of that try. So after one fallback, the attempt's later
//! transactions look for the tables first, which takes up to three more round trips.
//!
//! Rust does not see its caller's commit. It therefore remembers the transaction that created the
//! tables, and asks for that transaction's outcome if they are missing later.
//!
//! An attempt identifies a database by its name and its server. A standby that was promoted
//! meanwhile counts as another server, so the attempt creates missing tables there, with a warning.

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
    /// A statement's wait for one lock. The wait for the resource is three times as long.
    lock_ms: u128,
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
        lock_ms = limits.lock_ms,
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
    for _ in 0..limits.lock_ms / NAP_MS {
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
        let find = format!(
            include_str!("postgres/blocker.sql"),
            grace_ms = limits.grace_ms,
            token = lead.fence().as_i64()
        );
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
        lock_ms = limits.lock_ms,
        idle_ms = limits.idle_ms,
        grace_ms = limits.grace_ms,
        waited_ms = limits.waited_ms,
        wait_max_name = "wait_max",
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
            lock_ms: wait_ms + pause_ms,
            idle_ms: grace_ms + pause_ms,
            grace_ms,
            waited_ms: 0,
        })
    }
}
