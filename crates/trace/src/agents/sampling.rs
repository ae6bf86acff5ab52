//! Finds evidence that a sampler has dropped spans, so that totals are lower bounds.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use super::{Act, Loss, election_id};
use crate::moment::Moment;
use crate::name::{Name, Names};
use crate::span::Span;
use crate::value::Fields;

/// hustings sets this attribute if the application's sampler may drop spans.
const PARTIAL: &str = "raft.sampling.partial";
/// A single gap between liveness reports is more likely an outage of the collector.
const GAPS_MIN: usize = 2;

/// The evidence in spans of members and their work. It remains if every call was dropped.
#[derive(Debug, Default)]
pub(super) struct Sampling {
    /// The end of one marked span for each election and second.
    marked: BTreeMap<(Name, u64), Moment>,
    /// The liveness reports, by the process's start id and group.
    reports: BTreeMap<(Name, Name), Vec<Liveness>>,
}

#[derive(Debug)]
struct Liveness {
    /// The time of the report, less any stall of the member that delayed it.
    due: Moment,
    /// If the next report is later than this, one is missing.
    next_by: Moment,
    election: Name,
}

impl Sampling {
    pub(super) fn add(&mut self, span: &Span<'_>, names: &mut Names) {
        if span.attributes.flag(PARTIAL) == Some(true)
            && let Some(election) = span.attributes.text("raft.election.id")
        {
            let second = Duration::from_nanos(span.end).as_secs();
            self.marked.insert((names.get(election), second), Moment(span.end));
        }
        if span.name == "raft.alive" {
            self.add_report(span, names);
        }
    }

    fn add_report(&mut self, span: &Span<'_>, names: &mut Names) -> Option<()> {
        let attributes = &span.attributes;
        let at = Moment(span.start);
        let mut name = |key| Some(names.get(attributes.text(key)?));

        let report = Liveness {
            due: at.before(attributes.seconds("raft.driver.lag")?),
            next_by: at.after(attributes.seconds("raft.alive.interval")? * 3 / 2),
            election: name("raft.election.id")?,
        };
        let process = (name("raft.node.start")?, name("raft.group.id")?);
        self.reports.entry(process).or_default().push(report);
        Some(())
    }

    /// Returns the times at which spans were sampled in the groups that have `acts`.
    pub(super) fn finish(self, acts: &[Act]) -> Vec<Loss> {
        let marked = self.marked.into_iter();
        let mut found: Vec<Loss> = marked.map(|((election, _), at)| loss(election, at)).collect();

        // A sampler that hustings does not wrap marks nothing, but drops the members' spans too.
        for mut reports in self.reports.into_values() {
            reports.sort_by_key(|report| report.due);
            let before_gaps = reports
                .array_windows()
                .filter(|[report, next]| next.due > report.next_by)
                .map(|[report, _]| report);
            if before_gaps.clone().count() >= GAPS_MIN {
                found.extend(
                    before_gaps.map(|report| loss(report.election.clone(), report.next_by)),
                );
            }
        }

        // If no span is linked, any group may have made the calls.
        let groups: HashSet<&str> = acts.iter().filter_map(Act::group).collect();
        if !groups.is_empty() {
            found.retain(|loss| {
                let group = loss.election.as_deref().and_then(election_id::group);
                group.is_some_and(|group| groups.contains(group))
            });
        }
        found
    }
}

fn loss(election: Name, at: Moment) -> Loss {
    Loss { at, election: Some(election), job: None }
}

/// Whether the span says that its sampler keeps only some spans.
pub(super) fn is_sampled(span: &Span<'_>, fields: &Fields<'_>) -> bool {
    // Jaeger's older API has the trace state as a tag.
    let state = fields.text("traceState").or_else(|| span.attributes.text("w3c.tracestate"));
    span.attributes.flag(PARTIAL) == Some(true) || state.is_some_and(has_threshold)
}

/// Whether a trace state has OpenTelemetry's rejection threshold, `ot=th:c`. Zero rejects nothing.
fn has_threshold(state: &str) -> bool {
    let entry = state.split(',').find_map(|entry| entry.trim().strip_prefix("ot="));
    let threshold = entry.and_then(|entry| entry.split(';').find_map(|it| it.strip_prefix("th:")));
    threshold.is_some_and(|digits| u64::from_str_radix(digits, 16).is_ok_and(|value| value > 0))
}
