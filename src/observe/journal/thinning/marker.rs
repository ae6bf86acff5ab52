//! The marker that replaces a thinned range of lines. It is written as a `run` line with `thinned`.

use std::collections::BTreeMap;

use serde::Serialize;

use super::super::JOURNAL_VERSION;
use super::super::report::Fields;
use super::line::Who;
use super::stream::Item;
use crate::observe::reports::{JobLost, Report};

/// `docs/internals/formats.md` describes the fields.
#[derive(Serialize)]
pub(super) struct Marker<'a> {
    v: u64,
    run: Run<'a>,
    thinned: &'static str,
    lasted_ns: u64,
    lines: usize,
    failures: usize,
    restarts: usize,
    terms: (u64, u64),
    /// Whether events are lost that `hustings check` needs to prove its rules.
    lacks_events: bool,
    /// The sequence numbers of the first and the last omitted event of the last process.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted: Option<(u64, u64)>,
    /// The index of the newest record that those events committed.
    #[serde(skip_serializing_if = "Option::is_none")]
    committed: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    attempts: Vec<Attempts>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    losses: Vec<Fields>,
}

/// The sums over a job's omitted attempts.
#[derive(Default, Serialize)]
struct Attempts {
    job: String,
    succeeded: u64,
    failed: u64,
    gave_up: u64,
    missed: u64,
}

#[derive(Serialize)]
struct Run<'a> {
    library: &'static str,
    protocol: u16,
    cluster: &'a str,
    cluster_hash: u64,
    group: &'a str,
    node: &'a str,
    disk: &'a str,
    incarnation: u64,
    wall_unix_ns: u64,
    at: u64,
    start: String,
}

impl<'a> Marker<'a> {
    /// Summarizes the `omitted` lines between the kept lines `opening` and `closing`. `who` wrote
    /// `closing`. Returns `None` if no marker can replace them.
    pub(super) fn new(
        opening: &Item,
        omitted: &[Item],
        closing: &Item,
        who: &'a Who<'_>,
    ) -> Option<Marker<'a>> {
        let covered = || omitted.iter().chain([closing]);
        let is_steady = covered().all(Item::is_steady);

        // A steady range must lie between two signs of life.
        if is_steady && !(opening.is_sign && closing.is_sign) {
            return None;
        }

        let terms = || covered().chain([opening]).filter_map(|item| item.term);
        let terms = (terms().min()?, terms().max()?);
        let restarts = covered().filter(|item| item.is_restart).count();

        // Only an unbroken series of routine commits can be summarized without loss to `check`.
        let last_process = omitted.iter().filter(|item| item.start_id == closing.start_id);
        let sequences: Vec<(u64, u64)> = last_process.filter_map(|item| item.sequences).collect();
        let lacks_events = omitted.iter().any(|item| item.has_events)
            || sequences.windows(2).any(|pair| pair[0].1.checked_add(1) != Some(pair[1].0))
            || terms.0 != terms.1
            || restarts > 0;
        let first = sequences.iter().map(|(first, _)| *first).min();
        let last = sequences.iter().map(|(_, last)| *last).max();

        Some(Marker {
            v: JOURNAL_VERSION,
            run: Run::new(who, closing)?,
            thinned: if is_steady { "steady" } else { "loop" },
            lasted_ns: closing.wall.checked_sub(opening.wall)?,
            lines: omitted.len(),
            failures: omitted.iter().filter(|item| item.is_failure).count(),
            restarts,
            terms,
            lacks_events,
            attempts: attempts(omitted),
            losses: losses(omitted),
            omitted: first.zip(last),
            committed: omitted
                .iter()
                .filter_map(|item| item.committed)
                .max()
                .filter(|_| !lacks_events),
        })
    }
}

impl<'a> Run<'a> {
    fn new(who: &'a Who<'_>, item: &Item) -> Option<Run<'a>> {
        Some(Run {
            library: env!("CARGO_PKG_VERSION"),
            protocol: who.protocol,
            cluster: &who.cluster,
            cluster_hash: who.cluster_hash,
            group: &who.group,
            node: &who.node,
            disk: who.disk,
            incarnation: who.incarnation,
            wall_unix_ns: item.wall,
            at: u64::try_from(i128::from(item.wall) - item.offset).ok()?,
            start: format!("{:016x}", item.start_id?),
        })
    }
}

fn attempts(omitted: &[Item]) -> Vec<Attempts> {
    let mut jobs: BTreeMap<&str, Attempts> = BTreeMap::new();
    for item in omitted {
        let Some(Report::JobAttempt(attempt)) = item.job.as_deref() else { continue };
        let sums = jobs.entry(&attempt.job).or_default();
        sums.succeeded += u64::from(attempt.outcome == "succeeded");
        sums.failed += u64::from(item.is_failure);
        sums.gave_up += u64::from(attempt.gave_up);
        sums.missed = sums.missed.saturating_add(attempt.missed.unwrap_or(0));
    }
    jobs.into_iter().map(|(job, sums)| Attempts { job: job.to_owned(), ..sums }).collect()
}

/// Joins the omitted losses that differ only in their due times and errors.
fn losses(omitted: &[Item]) -> Vec<Fields> {
    let mut losses = BTreeMap::new();
    for item in omitted {
        let Some(Report::JobLost(loss)) = item.job.as_deref() else { continue };
        let joined = losses.entry((&loss.job, &loss.reason, loss.uncertain));
        let joined = joined.or_insert_with(|| JobLost { count: 0, ..loss.clone() });
        joined.count = joined.count.saturating_add(loss.count);
        joined.first = std::cmp::min(&joined.first, &loss.first).clone();
        joined.due = std::cmp::max(&joined.due, &loss.due).clone();
    }
    losses.into_values().map(|loss| Fields(Report::JobLost(loss).values())).collect()
}
