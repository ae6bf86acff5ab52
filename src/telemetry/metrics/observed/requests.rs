//! The counts of a `Requests`. A member without one exports none of them.

use super::Registrar;
use crate::telemetry::keys;

pub(super) fn observe(register: &Registrar<'_>) {
    register.counter("raft.requests.admissions", |node, report| {
        let Some(counts) = node.gauges.requests() else { return };
        for (outcome, count) in [
            ("here", &counts.admitted),
            ("elsewhere", &counts.elsewhere),
            ("unavailable", &counts.unavailable),
        ] {
            report.put_with(count.get(), &[keys::code("raft.requests.outcome", outcome)]);
        }
    });

    register.gauge("raft.requests.open", |node, report| {
        let Some(counts) = node.gauges.requests() else { return };
        for (phase, count) in [("waiting", counts.waiting()), ("admitted", counts.open())] {
            report.put_with(count as f64, &[keys::code("raft.requests.phase", phase)]);
        }
    });

    register.counter("raft.requests.panics", |node, report| {
        if let Some(counts) = node.gauges.requests() {
            report.put(counts.panicked.get());
        }
    });
}
