//! One simulated host: its clock, disk, application and the node's process.

pub(crate) mod disk;
pub(crate) mod user;

use std::collections::BTreeMap;

use self::disk::Disk;
use self::user::User;
use crate::raft::config::Config;
use crate::raft::event::CallId;
use crate::raft::message::RequestId;
use crate::raft::node::{Input, Node};
use crate::raft::types::{NodeId, Time};
use crate::sim::clock::Clock;

/// Identifies a process within a run, so that its events do not reach the next process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct StartId(pub(crate) u64);

/// The destination of a reply: a process, and its id of the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) host: usize,
    pub(crate) start_id: StartId,
    pub(crate) id: RequestId,
}

/// The way in which a simulated process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Death {
    /// As `kill -9`: its connections close, and the host refuses new ones.
    Killed,
    /// As a power loss: the host goes silent, and no connection closes.
    Vanished,
}

#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) name: NodeId,
    pub(crate) config: Config,
    /// Whether its node campaigns as soon as it has evidence of the leader's crash.
    pub(crate) elects_early: bool,
    pub(crate) is_witness: bool,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk,
    pub(crate) user: User,
    pub(crate) process: Option<Process>,
    pub(crate) death: Death,
    /// The protocol version that its messages claim, if not the real one.
    pub(crate) version: Option<u16>,
    /// Whether the last write of the current process failed.
    pub(crate) failed: bool,
    /// The number of process starts on this host.
    pub(crate) starts: u64,
}

#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) start_id: StartId,
    pub(crate) node: Node,
    /// Inbound calls that are not answered yet.
    pub(crate) calls: BTreeMap<CallId, Caller>,
    pub(crate) next_call: u64,
    /// Outbound calls that are not answered yet, with the index of the callee.
    pub(crate) outbound: BTreeMap<RequestId, usize>,
    /// The time of the next scheduled tick, in true time.
    pub(crate) tick: Time,
    pub(crate) paused: Option<Paused>,
}

#[derive(Debug)]
pub(crate) struct Paused {
    pub(crate) backlog: Vec<Input>,
    /// The node's deadline when the pause began, on the local clock.
    pub(crate) deadline: Time,
}

impl Process {
    pub(crate) fn new(start_id: StartId, node: Node) -> Process {
        Process {
            start_id,
            node,
            calls: BTreeMap::new(),
            next_call: 0,
            outbound: BTreeMap::new(),
            tick: Time::NEVER,
            paused: None,
        }
    }

    pub(crate) fn receive_call(&mut self, from: Caller) -> CallId {
        self.next_call += 1;
        let call = CallId(self.next_call);
        self.calls.insert(call, from);
        call
    }
}

impl Host {
    pub(crate) fn is_running(&self, start_id: StartId) -> bool {
        self.process.as_ref().is_some_and(|process| process.start_id == start_id)
    }

    /// The process of the start `start_id`, if it still runs.
    pub(crate) fn process_of(&mut self, start_id: StartId) -> Option<&mut Process> {
        self.process.as_mut().filter(|process| process.start_id == start_id)
    }

    pub(crate) fn local(&self, true_time: Time) -> Time {
        self.clock.read(true_time)
    }
}
