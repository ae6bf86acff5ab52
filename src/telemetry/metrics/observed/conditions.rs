//! The gauge `raft.condition.active`: each condition, with its severity on this member.
//!
//! To limit cardinality, a series is exported only once its condition has occurred. After the
//! condition ends it is exported as 0, because a backend keeps showing the last pushed value.

use std::collections::BTreeSet;

use opentelemetry::KeyValue;

use super::Registrar;
use crate::host::sync::Mutex;
use crate::observe::conditions::{Condition, ConditionKind, Severity};
use crate::telemetry::keys;

/// The series that a node has exported so far.
#[derive(Debug, Default)]
pub(in crate::telemetry::metrics) struct ExportedConditions(Mutex<BTreeSet<Series>>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Series {
    kind: ConditionKind,
    severity: Severity,
    blocks_rollout: bool,
    job: Option<String>,
    link: Option<String>,
}

pub(super) fn observe(register: &Registrar<'_>) {
    register.gauge("raft.condition.active", |node, report| {
        let active: BTreeSet<_> = node.gauges.conditions().iter().flat_map(Series::of).collect();

        // Always export one series, to tell a healthy member from a release without this gauge.
        let mut exported = node.conditions.0.lock();
        exported.insert(Series::of_kind(ConditionKind::NoLeader));
        exported.extend(active.iter().cloned());

        for series in exported.iter() {
            report.put_with(f64::from(active.contains(series)), &series.attributes());
        }
    });
}

impl Series {
    /// Returns a series for each job or link that the condition concerns, or else a single one.
    fn of(condition: &Condition) -> Vec<Series> {
        let Condition { kind, severity, blocks_rollout, .. } = *condition;
        let series = |job, link| Series { kind, severity, blocks_rollout, job, link };
        let jobs = condition.jobs.iter().map(|job| series(Some(job.clone()), None));
        let links = condition.links.iter().map(|(from, to)| format!("{from} to {to}"));

        let all = Vec::from_iter(jobs.chain(links.map(|link| series(None, Some(link)))));
        if all.is_empty() { vec![series(None, None)] } else { all }
    }

    fn of_kind(kind: ConditionKind) -> Series {
        let (severity, blocks_rollout) = (kind.severity(), kind.blocks_rollout());
        Series { kind, severity, blocks_rollout, job: None, link: None }
    }

    fn attributes(&self) -> Vec<KeyValue> {
        let mut attributes = vec![
            keys::code("raft.condition.kind", self.kind.code()),
            keys::code("raft.condition.severity", self.severity.code()),
            keys::flag("raft.condition.blocks_rollout", self.blocks_rollout),
        ];
        attributes.extend(self.job.as_ref().map(|job| keys::text("raft.job.name", job)));
        attributes.extend(self.link.as_ref().map(|link| keys::text("raft.condition.link", link)));
        attributes
    }
}
