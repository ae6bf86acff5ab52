//! Turns the transport's reports of rejected or expiring TLS certificates into logged conditions.

use std::time::Duration;

use super::conditions::{Finding, REPORT_EVERY};
use crate::observe::codes::ConditionCause;
use crate::observe::conditions::{CertificateReport, ConditionKind};
use crate::observe::gauges::DriverGauges;

/// The log interval for a near expiry. That may last two weeks: too long to log every few seconds.
const EXPIRY_REPORT_EVERY: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(super) struct Certificates {
    /// The version of the last report that was read.
    seen: u64,
    report: Option<Box<CertificateReport>>,
}

impl Certificates {
    /// Returns whether the report has changed.
    pub(super) fn record(&mut self, gauges: &DriverGauges) -> bool {
        let Some(report) = gauges.changed_certificate_report(&mut self.seen) else { return false };
        self.report = Some(Box::new(report));
        true
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = Finding> {
        let CertificateReport { rejected, expiring, has_expired } =
            self.report.as_deref().cloned().unwrap_or_default();
        let cause = has_expired.then_some(ConditionCause::Expired);
        let findings = [
            (ConditionKind::CertificateRejected, rejected, None, REPORT_EVERY),
            (ConditionKind::CertificateExpiring, expiring, cause, EXPIRY_REPORT_EVERY),
        ];
        findings.into_iter().filter_map(|(kind, detail, cause, every)| {
            Some(
                Finding::new(kind).with_detail(detail?).with_cause(cause).on_change_or_every(every),
            )
        })
    }
}
