//! What the work shares with its group: the messages that it sends, and the state that it reads.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;

use super::guard::{Guard, Issuer, SessionId};
use super::news::{ApplicationEvent, EndedRun, RuntimeState};
use super::running::RunningWork;
use crate::observe::gauges::Gauges;
use crate::observe::observer::HandoverReason;
use crate::observe::reports::Report;
use crate::raft::types::{Term, TraceContext};

/// A message about the work, to its group. None is answered.
#[derive(Debug)]
pub(crate) enum Message {
    /// The call that was to get this guard was cancelled. Offer it to the next one.
    Unclaimed(Arc<Guard>),
    /// One call's work has ended. Other calls may still work in the same term.
    RunEnded(EndedRun),
    /// The last guard of this term was dropped.
    Ended(Term),
    /// Give up the leadership of this term.
    Resign {
        reason: HandoverReason,
        term: Term,
    },
    /// Give a report to the observers. `trigger` is the span that caused it, if any.
    Report {
        content: Box<Report>,
        trigger: TraceContext,
    },
    /// Set the member's status text. With `of_work`, it lasts only as long as that session.
    SetStatus {
        status: Option<Arc<str>>,
        of_work: Option<SessionId>,
    },
    Panicked,
    /// The work of a `Service` never starts again in this process.
    GaveUp,
    /// `hustings trial` tests a new release here, so an older failure must not keep the work away.
    Trial,
    Application(ApplicationEvent),
    #[cfg_attr(not(feature = "service"), allow(dead_code))]
    Runtime(RuntimeState),
    /// Shared state has changed. For example, the lease has lapsed, work has stalled or recovered,
    /// or a call that waited to lead was cancelled.
    Changed,
}

/// Carries messages to one group, in order.
pub(crate) trait Outbox: std::fmt::Debug + Send + Sync {
    /// Returns whether the member still runs.
    fn send(&self, message: Message) -> bool;
}

/// One group, as its work sees it.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) outbox: Box<dyn Outbox>,
    pub(crate) running_work: Arc<RunningWork>,
    /// The committed value, which holds the job table.
    #[cfg_attr(not(feature = "jobs"), allow(dead_code))]
    pub(crate) proclaimed: watch::Receiver<Option<Bytes>>,
    #[cfg_attr(not(feature = "otel-sdk"), allow(dead_code))]
    pub(crate) gauges: Arc<Gauges>,
}

impl Link {
    /// Returns whether the member still runs.
    pub(crate) fn send(&self, message: Message) -> bool {
        self.outbox.send(message)
    }
}

impl Issuer for Link {
    fn end_work(&self, term: Term) {
        self.send(Message::Ended(term));
    }

    fn take_back(&self, guard: Arc<Guard>) {
        self.send(Message::Unclaimed(guard));
    }
}
