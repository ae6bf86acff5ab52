//! The lines that `Service` and `hustings run` log by default: the start, and each new leader.

use super::{ElectionTrace, InternalNotice, Notice, Observer};
use crate::observe::reports::{Handover, HandoverReceived, Report};
use crate::raft::event::{Event, EventKind, LostLeader};
use crate::raft::types::Term;

/// The entry point that started the member. Each logs under a target of its own.
#[derive(Debug, Clone, Copy)]
pub(crate) enum EntryPoint {
    Service,
    Run,
}

pub(crate) struct LeaderLog {
    entry_point: EntryPoint,
    listen: Option<String>,
    /// The term of the leader that was logged last.
    logged_term: Option<Term>,
    /// The reason that this leader gave for handing over, if it gave one.
    handover: Option<String>,
    trace: Option<ElectionTrace>,
}

/// `tracing` fixes the target per call site.
macro_rules! log_line {
    ($log:expr, $($line:tt)+) => {
        match $log.entry_point {
            EntryPoint::Service => tracing::info!(target: "hustings::service", $($line)+),
            EntryPoint::Run => tracing::info!(target: "hustings::run::log", $($line)+),
        }
    };
}

impl LeaderLog {
    pub(crate) fn new(entry_point: EntryPoint, listen: Option<String>) -> LeaderLog {
        LeaderLog { entry_point, listen, logged_term: None, handover: None, trace: None }
    }

    /// Returns the code of the handover, or else of the way in which the last leader was lost.
    fn take_reason(&mut self, lost: Option<&LostLeader>) -> String {
        match (self.handover.take(), lost) {
            (Some(handover), _) => handover,
            (None, Some(lost)) => lost.cause.code().into(),
            (None, None) if self.logged_term.is_none() => "start".into(),
            (None, None) => "unknown".into(),
        }
    }
}

impl Observer for LeaderLog {
    fn observe(&mut self, event: &Event) {
        let node = event.who.node.as_str();
        let (leader, lost) = match &event.kind {
            EventKind::Started { .. } => {
                return log_line!(
                    self,
                    node,
                    cluster = event.who.cluster.as_str(),
                    listen = self.listen,
                    version = env!("CARGO_PKG_VERSION"),
                    "the member started"
                );
            }
            EventKind::LeaderChanged { leader, lost, .. } => (leader.as_str(), lost),
            EventKind::Established { lost, .. } => (node, lost),
            _ => return,
        };

        // A term has one leader, so hearing it again after a silence is no change.
        if self.logged_term != Some(event.term) {
            let reason = self.take_reason(lost.as_ref());
            self.logged_term = Some(event.term);
            let trace_id = self.trace.as_ref().and_then(|trace| trace.id_in(event.term));
            log_line!(
                self,
                reason,
                node,
                leader,
                term = event.term.0,
                trace_id,
                "the leader changed"
            );
        }
    }

    fn notice(&mut self, notice: &Notice) {
        if let Notice::Internal(InternalNotice::ElectionTrace(trace)) = notice {
            self.trace = Some(trace.clone());
        } else if let Notice::Internal(InternalNotice::Report(report)) = notice
            && let Report::Handover(Handover { reason })
            | Report::HandoverReceived(HandoverReceived { reason, .. }) = &report.content
        {
            self.handover = Some(reason.clone());
        }
    }
}
