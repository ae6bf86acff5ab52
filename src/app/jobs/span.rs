//! The tracing span of one attempt of a job, which `telemetry/job_span.rs` builds. Without the
//! feature `telemetry` it does nothing.

#[cfg(feature = "telemetry")]
pub(super) use traced::AttemptSpan;

use super::machine::{End, Report, Start};
use crate::member::elector::Leadership;
use crate::raft::types::TraceContext;

#[cfg(feature = "telemetry")]
mod traced {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::SystemTime;

    use super::{End, Leadership, Report, Start, TraceContext};
    use crate::member::driver::ObserverQueue;
    use crate::member::work::session::Session;
    use crate::observe::job_table::{Outcome, Reason};
    use crate::telemetry::{JobAttempt, JobSpan};

    /// Clones share the span. Dropping the last one ends it as interrupted.
    #[derive(Debug, Clone)]
    pub(in crate::app::jobs) struct AttemptSpan {
        /// `None` if the attempt is not traced.
        open: Option<Arc<Open>>,
        scheduler: Arc<Session>,
        job: Arc<str>,
        #[cfg_attr(not(feature = "otel-sdk"), expect(dead_code, reason = "only stamps need it"))]
        is_continuous: bool,
    }

    #[derive(Debug)]
    struct Open {
        span: JobSpan,
        observers: ObserverQueue,
        has_ended: AtomicBool,
    }

    impl AttemptSpan {
        /// Begins the span before the attempt's start is committed to the job table. The table
        /// stores the span's ids, so that a retry can link to it, even on another leader.
        pub(in crate::app::jobs) fn begin(
            lead: &Leadership,
            job: &str,
            start: &Start,
        ) -> AttemptSpan {
            let session = &lead.session;
            let observers = lead.handle.observers.clone();

            let attempt = JobAttempt {
                who: &session.who,
                term: session.lease.term,
                job,
                due: start.due,
                attempt: start.attempt,
                order: start.order.as_deref(),
                election: lead.election_context(),
                previous: start.previous,
            };

            // The span is ended on the observers' thread. Start none while that has a backlog.
            let gauges = session.link.gauges.driver_gauges();
            let span = if observers.admit() { attempt.start(gauges) } else { None };
            let has_ended = AtomicBool::new(false);
            AttemptSpan {
                open: span.map(|span| Arc::new(Open { span, observers, has_ended })),
                scheduler: session.clone(),
                job: job.into(),
                is_continuous: start.due.is_none(),
            }
        }

        pub(in crate::app::jobs) fn context(&self) -> TraceContext {
            self.open.as_ref().map_or(TraceContext::NONE, |open| open.span.ids())
        }

        /// Makes this span the parent of the spans that `work` starts, and stamps them. Names the
        /// job in its log lines.
        pub(in crate::app::jobs) async fn instrument<T>(&self, work: impl Future<Output = T>) -> T {
            let work = std::pin::pin!(work);
            #[cfg(feature = "otel-sdk")]
            let work = crate::telemetry::StampedWork {
                job: Some(&self.job),
                is_continuous: self.is_continuous,
                ..crate::member::work::current::stamp_of(&self.scheduler)
            }
            .run(work);

            let Session { who, lease, .. } = &*self.scheduler;
            let in_logs = JobSpan::for_logs(who, lease.term, &self.job);
            let work = tracing::Instrument::instrument(work, in_logs);

            match &self.open {
                Some(open) => open.span.instrument(work).await,
                None => work.await,
            }
        }

        /// Adds what the attempt's report knows beyond its outcome.
        pub(in crate::app::jobs) fn describe(&self, report: &Report) {
            if let (Some(open), Some(ran)) = (&self.open, report.duration) {
                let has_died = report.error.is_some().then_some(report.has_died);
                open.span.describe(ran, report.missed, has_died);
            }
        }

        /// Ends the span, unless it has ended. `gave_up`: no further attempt of this run follows.
        pub(in crate::app::jobs) fn end(&self, end: &End, gave_up: bool) {
            if let Some(open) = &self.open {
                open.end(end.clone(), gave_up);
            }
        }
    }

    impl Open {
        fn end(&self, end: End, gave_up: bool) {
            if self.has_ended.swap(true, Ordering::Relaxed) {
                return;
            }

            // An exporter may block, and the scheduler's thread may also renew the lease.
            let span = self.span.clone();
            let at = SystemTime::now();
            self.observers.run(move || {
                span.set_reason(end.reason, end.is_late);
                span.end(at, end.outcome, end.error, gave_up);
            });
        }
    }

    impl Drop for Open {
        fn drop(&mut self) {
            // The next leader reports whether a planned stop had begun.
            self.end(End::new(Outcome::Interrupted, Reason::Unknown), false);
        }
    }
}

#[cfg(not(feature = "telemetry"))]
#[derive(Debug, Clone)]
pub(super) struct AttemptSpan;

#[cfg(not(feature = "telemetry"))]
impl AttemptSpan {
    pub(super) fn begin(_lead: &Leadership, _job: &str, start: &Start) -> AttemptSpan {
        let _ = (start.previous, &start.order);
        AttemptSpan
    }

    pub(super) fn context(&self) -> TraceContext {
        TraceContext::NONE
    }

    pub(super) async fn instrument<T>(&self, work: impl Future<Output = T>) -> T {
        work.await
    }

    pub(super) fn describe(&self, _report: &Report) {}

    pub(super) fn end(&self, _end: &End, _gave_up: bool) {}
}
