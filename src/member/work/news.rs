//! The news that the driver gets of the work, and of the application that runs it.

use std::time::Duration;

use super::guard::SessionId;
use super::running::Overrun;
use crate::observe::reports::Progress;
use crate::observe::work_state::WorkFailure;
use crate::raft::types::{Term, Time};

/// How one run of the leader's work ended. Public only for `hustings run`, and not part of the API.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkEnd {
    /// The work finished, and the member resigns.
    Finished,
    /// The work finished. The member keeps leadership, and starts no more work in this term.
    FinishedUntilNextTerm,
    /// The work finished. The member keeps leadership and reruns it, with backoff if it was short.
    FinishedToRepeat,
    /// The work failed, and the member hands over.
    Failed(WorkFailure),
    /// The work stopped on request, or its caller cancelled it.
    Stopped,
    /// The work was ended by force, at the drain limit or at the end of the lease.
    Killed,
}

/// News of an application in another process. Public only for `hustings run`, and not part of the
/// API.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ApplicationEvent {
    /// The member serves a socket, and expects a client to ask for leadership.
    SocketOpened,
    /// The socket was removed and cannot be made again, so no client can reconnect.
    SocketLost,
    /// The member has killed a client whose work hung.
    HolderKilled {
        /// The term of that work.
        term: u64,
        /// The client's process.
        pid: i32,
        /// The jobs whose attempts had not been seen to end. Empty for plain work.
        jobs: Vec<String>,
        /// The number of its descendants that were killed with it.
        descendants: u64,
    },
    /// A killed client was one of several workers, and its replacement has yet to start.
    ReplacementAwaited,
    /// That replacement asks for leadership, or is no longer expected.
    ReplacementSettled,
    /// The process of a waiting client has ended without a release, this long after it connected.
    ClientCrashed(Duration),
    /// The standby command has started.
    CommandStarted,
    /// The standby command has ended unasked or could not start, and will be started again.
    CommandExited(WorkFailure),
    /// The standby command has exited with 0, and will not be started again.
    CommandFinished,
    /// The member belongs to a `Service`, and expects that to ask for leadership.
    ServiceStarted,
    /// The client with this name has not released long after its work was cancelled.
    ClientOverran(String, Overrun),
    /// That client has released, or is gone.
    ClientUnstuck(String),
}

/// The state of the tokio runtime that the work of a `Service` uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "service"), allow(dead_code))]
pub(crate) enum RuntimeState {
    Running,
    /// It has run no task for this long. A long computation looks the same.
    Blocked(Duration),
    /// The same, and a limit that the user has set for the work has passed too.
    Failed(Duration),
    ShutDown,
}

/// News of work that runs in another process. Public only for `hustings run`, and not part of the
/// API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkEvent {
    /// The work has reported progress, which it had made by this time.
    Progressed(Time),
    /// The work need not show progress at present, so its `work_timeout` starts again.
    Excused,
    /// A holder without a work timeout has renewed its lease.
    Untimed,
    /// The work has begun a sleep of this length.
    Sleeps(Duration),
    /// A socket's holder has got its lease, or asks to renew it.
    Renewed,
    /// The holder has let its lease run out, although the member still leads.
    FellSilent,
    /// A holder that fell silent renews again.
    Resumed,
    /// The holder of jobs has ceased or begun to respond. No run starts while it is blocked.
    Blocked(bool),
    /// Until then, a run that has time left may be what keeps the holder from responding. So its
    /// silence is no stall, and its other attempts are not stuck.
    MayBlockUntil(Time),
    /// The holder leaves without being asked to.
    Released,
    /// The work was ended because the member did not extend its lease in time.
    LeaseRanOut,
    /// From now on, a stall or a stuck job causes no handover until `HangConfirmed`.
    HangsDeferred,
    /// The member is to hand over if the work still hangs.
    HangConfirmed,
    /// The work hangs after it was asked to stop, so its drain ends now.
    DrainStalled,
}

/// The outcome of one API call's work, which lasted for `ran`.
#[derive(Debug)]
pub(crate) struct EndedRun {
    pub(crate) term: Term,
    pub(crate) session: SessionId,
    /// No other call works under the same leadership.
    pub(crate) is_last: bool,
    pub(crate) ran: Duration,
    pub(crate) end: WorkEnd,
    pub(crate) progress: Progress,
}
