//! The fence in PostgreSQL. `docs/internals/fence.md` explains its locks and limits.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::error::{NO_RESULT, NO_TRANSACTION, mentions};
use super::resource::Fetch;
use super::{FENCE_WAIT_MAX, FenceError, FencedResource};
use crate::member::driver::{FenceEntry, Session};
use crate::member::elector::{BoxError, FenceRefusal, Leadership};
use crate::raft::config::TOLERANCE_RECOMMENDED;

/// Waits on the server, so that a blocking driver needs no runtime.
const NAP: &str = "SELECT pg_sleep(0.02)::text";
const NAP_MS: u128 = 20;

struct Limits {
    statement_ms: u128,
    idle_ms: u128,
    /// A former leader's younger transaction is waited for, and not ended.
    grace_ms: u128,
}

pub(super) async fn fence(
    resource: &FencedResource,
    lead: &Leadership,
    db: &mut impl Fetch,
) -> Result<(), FenceError> {
    let limits = Limits::of(resource, lead)?;
    let failed = |error| classify(error, resource, lead);

    let prepare = format!(include_str!("postgres/prepare.sql"), statement_ms = limits.statement_ms);
    if db.fetch(prepare).await.map_err(failed)?.ok_or(NO_RESULT)? == "true" {
        warn_of_row_locks(resource);
    }

    // One transaction enters for the attempt. The shared ones that start with it wait for its lock.
    let fences = &lead.session.fences;
    let mut entry = fences.begin_entry(&resource.name);
    for _ in 0..limits.statement_ms / NAP_MS {
        if !resource.is_shared || !matches!(entry, FenceEntry::InProgress) {
            break;
        }
        db.fetch(NAP.into()).await.map_err(failed)?;
        entry = fences.begin_entry(&resource.name);
    }

    let shares_lock = resource.is_shared && matches!(entry, FenceEntry::Done);
    db.fetch(open_statement(resource, lead, &limits, shares_lock)).await.map_err(failed)?;

    if let FenceEntry::Begun(entering) = entry {
        entering.complete();

        // The caller's own statements fail out of this call's sight, so it looks ahead.
        let find = format!(include_str!("postgres/blocker.sql"), grace_ms = limits.grace_ms);
        if let Some(lines) = db.fetch(find).await.map_err(failed)? {
            record_blockers(lead, &lines);
        }
    }
    Ok(())
}

/// Also logs the likeliest, once in each leadership, since a job may time out before its statement.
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
) -> String {
    format!(
        include_str!("postgres/open.sql"),
        resource_hex = resource.hex_name(),
        group_keys = lead.fence().group_key(),
        token = lead.fence().as_i64(),
        mode = if resource.is_shared { "shared" } else { "exclusive" },
        lock_suffix = if shares_lock { "_shared" } else { "" },
        row_lock = if shares_lock { "FOR SHARE" } else { "FOR NO KEY UPDATE" },
        statement_ms = limits.statement_ms,
        idle_ms = limits.idle_ms,
        grace_ms = limits.grace_ms,
        wait_max_name = "wait_max",
        is_prepared = true,
        // These two need control of the transaction's end and of its beginning.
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
        ("no_transaction", NO_TRANSACTION),
        (
            "upgrade",
            FenceError::Misuse(
                "a shared transaction cannot become exclusive: begin it as an exclusive one",
            ),
        ),
    ];

    match known.into_iter().find(|(code, _)| mentions(&error, &format!("hustings.fence={code}"))) {
        Some((_, known)) => known,
        None => FenceError::Database(error),
    }
}

fn warn_of_row_locks(resource: &FencedResource) {
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);

    if !HAS_WARNED.swap(true, Ordering::Relaxed) {
        let text = format!(
            "the fence of {:?} joins a transaction that already holds row locks. Those can \
             deadlock with another job, and no successor can release them if this process freezes. \
             Fence the transaction before its first write or FOR UPDATE",
            resource.name
        );
        crate::host::logging::warn_at_start(&text);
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
        Ok(Limits { statement_ms: wait_ms + pause_ms, idle_ms: grace_ms + pause_ms, grace_ms })
    }
}
