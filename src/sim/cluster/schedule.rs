//! The simulator's event queue, ordered by true time, then by insertion.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use crate::raft::event::WriteId;
use crate::raft::message::{CallError, Reply, Request};
use crate::raft::types::{Term, Time};
use crate::sim::host::{Caller, StartId};

/// A scheduled event. A `usize` is the index of a host. A `StartId` names one process on it, so
/// that the event does not reach a restarted one. A `Caller` is a process and the id of its
/// request.
#[derive(Debug, Clone)]
pub(crate) enum SimEvent {
    /// A node's deadline is due.
    Tick(usize, StartId),
    RequestArrives {
        to: usize,
        from: Caller,
        frame: Frame<Request>,
    },
    /// A copy of a request arrives long after the original.
    ReplayArrives {
        to: usize,
        from: Caller,
        frame: Frame<Request>,
    },
    ReplyArrives {
        to: Caller,
        frame: Frame<Reply>,
    },
    /// A call fails, unless it was answered.
    CallFails(Caller, CallError),
    /// A process tries to connect to another host.
    Connects {
        from: usize,
        start_id: StartId,
        to: usize,
        /// Whether this is the immediate attempt after a connection ended.
        first: bool,
    },
    /// A process learns that its connection ended.
    ConnectionEnds {
        from: usize,
        start_id: StartId,
        to: usize,
    },
    WriteEnds(usize, StartId, WriteId),
    WorkStarts(usize, StartId, Term),
    WorkEnds(usize, StartId, Term),
    /// The simulated application checks whether the lease under which it works has ended.
    WorkWatched(usize, StartId),
    /// A paused process continues.
    Resumes(usize, StartId),
    /// A process starts, unless one runs.
    Starts(usize),
}

/// A message in flight.
#[derive(Debug, Clone)]
pub(crate) enum Frame<T> {
    /// The message itself, which bypasses the codec.
    Message(T),
    /// The encoded message, which is decoded on arrival.
    Bytes(Vec<u8>),
}

/// A priority queue of events. Events stay in `slots`, so that the heap moves only small keys.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// The due time, a sequence number that breaks ties, and the index into `slots`.
    queue: BinaryHeap<Reverse<(Time, u64, usize)>>,
    slots: Vec<Option<SimEvent>>,
    free: Vec<usize>,
    /// The deadlines of calls. All calls have the same timeout, so a FIFO queue keeps them sorted.
    deadlines: VecDeque<(Time, u64, Caller)>,
    sequence: u64,
}

impl Schedule {
    /// Schedules an event; [`Time::NEVER`] drops it.
    pub(crate) fn push(&mut self, at: Time, event: SimEvent) {
        if at == Time::NEVER {
            return;
        }
        self.sequence += 1;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(event);
        self.queue.push(Reverse((at, self.sequence, slot)));
    }

    /// Schedules the timeout of a call. One that would be out of order goes to the heap.
    pub(crate) fn push_deadline(&mut self, at: Time, caller: Caller) {
        if self.deadlines.back().is_some_and(|(newest, _, _)| *newest > at) {
            return self.push(at, SimEvent::CallFails(caller, CallError::Timeout));
        }
        self.sequence += 1;
        self.deadlines.push_back((at, self.sequence, caller));
    }

    /// The next event at or before `limit`.
    pub(crate) fn pop(&mut self, limit: Time) -> Option<(Time, SimEvent)> {
        let planned = self.queue.peek().map(|Reverse((at, sequence, _))| (*at, *sequence));
        let deadline = self.deadlines.front().map(|(at, sequence, _)| (*at, *sequence));
        let (at, _) =
            [planned, deadline].into_iter().flatten().min().filter(|(at, _)| *at <= limit)?;
        if deadline.is_some_and(|deadline| planned.is_none_or(|planned| deadline < planned)) {
            let (_, _, caller) = self.deadlines.pop_front()?;
            return Some((at, SimEvent::CallFails(caller, CallError::Timeout)));
        }
        let Reverse((_, _, slot)) = self.queue.pop()?;
        self.free.push(slot);
        Some((at, self.slots[slot].take()?))
    }
}
