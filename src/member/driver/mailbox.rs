//! The event loop's input queues, called lanes, in order of priority (rule V5, src/properties.md).
//!
//! | lane | holds | bounded by |
//! |---|---|---|
//! | awaited | replies to this node's requests, completed writes | the operations in flight |
//! | connections | connections to peers that were made or lost | the transport, which waits |
//! | commands | API calls, and the end of work | nothing: they come from this process |
//! | members | requests from members | a share of the lane for each name |
//! | non_members | requests from non-members | a few dozen |
//!
//! The last three have a quota for each iteration of the loop. A flood in one lane delays the
//! others by at most that quota, and a deadline by at most one iteration.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::command::{Command, DrainChange};
use super::disk_check::DiskCheck;
use crate::host::clock::Timer;
use crate::member::work::link::{Message, Outbox};
use crate::net::transport::{Arrivals, InboundRequest};
use crate::observe::conditions::PeerCause;
use crate::raft::message::{Identity, Reply, Request};
use crate::raft::node::Input;
use crate::raft::types::{NodeId, Time};

/// A message to the loop. A `usize` is the index of a group.
#[derive(Debug)]
pub(crate) enum Mail {
    /// A reply, a failed call or a completed write.
    Input(usize, Input),
    Command(usize, Command),
    /// The reply to a probe: a pre-vote that the driver sent by itself, and the core does not see.
    ProbeReply {
        group: usize,
        reply: Box<Reply>,
        asked_standing: bool,
    },
    /// The outcome of a check of the connection to that peer.
    ConnectionChecked(NodeId, Box<PeerCause>),
    /// The round trip of a pre-vote to that member.
    Distance {
        group: usize,
        to: NodeId,
        round_trip: Duration,
    },
    /// A request for `asked` was answered by another node, `who`.
    Stray {
        group: usize,
        asked: NodeId,
        who: Arc<Identity>,
    },
    /// A heartbeat to resend, and the time at which it expires.
    Undelivered {
        group: usize,
        request: Request,
        until: Time,
    },
    /// The transport may drop this removed node, unless it is a member again.
    Forget(NodeId),
    /// The result of storing a drain or an undrain: whether it is durable, or the error.
    DrainSaved(DrainChange, Result<bool, String>),
    DiskCheck(DiskCheck),
    /// A connection was made or lost: an input for the cores of all groups.
    Connection(Input),
    MemberRequest(InboundRequest),
    /// A request from a non-member.
    StrangerRequest(InboundRequest),
}

#[derive(Debug, Clone)]
pub(crate) struct MailSender {
    awaited: mpsc::UnboundedSender<Mail>,
    /// One lane for all commands, so that a transfer is handled before a later end of the work.
    commands: mpsc::UnboundedSender<Mail>,
}

/// Sends the messages of a group's work as commands.
#[derive(Debug)]
struct WorkMail {
    mail: MailSender,
    group: usize,
}

impl Outbox for WorkMail {
    fn send(&self, message: Message) -> bool {
        self.mail.send(Mail::Command(self.group, Command::Work(message)))
    }
}

impl MailSender {
    pub(super) fn outbox(&self, group: usize) -> Box<dyn Outbox> {
        Box::new(WorkMail { mail: self.clone(), group })
    }

    /// Returns whether the driver is still running.
    pub(crate) fn send(&self, mail: Mail) -> bool {
        match &mail {
            Mail::Command(..) => self.commands.send(mail).is_ok(),
            _ => self.awaited.send(mail).is_ok(),
        }
    }
}

#[derive(Debug)]
pub(super) struct Mailbox {
    awaited: mpsc::UnboundedReceiver<Mail>,
    commands: mpsc::UnboundedReceiver<Mail>,
    /// The lanes that the transport fills: connections, members and non-members.
    arrivals: Arrivals,
}

/// The number of messages that one iteration of the loop may still take from each limited lane.
#[derive(Debug, Clone, Copy)]
pub(super) struct Quota {
    commands: usize,
    members: usize,
    non_members: usize,
}

impl Quota {
    pub(super) const PER_ITERATION: Quota = Quota { commands: 32, members: 128, non_members: 4 };

    /// A quota for only the queued requests of members, which show whether the leader is alive.
    pub(super) fn queued_from_members(mailbox: &Mailbox) -> Quota {
        Quota { commands: 0, members: mailbox.arrivals.members.len(), non_members: 0 }
    }

    /// Whether any lane has used up its quota. The loop then yields to other tasks.
    pub(super) fn is_spent(self) -> bool {
        self.commands == 0 || self.members == 0 || self.non_members == 0
    }
}

impl Mailbox {
    pub(super) fn new(arrivals: Arrivals) -> (MailSender, Mailbox) {
        let (awaited_sender, awaited) = mpsc::unbounded_channel();
        let (commands_sender, commands) = mpsc::unbounded_channel();
        let sender = MailSender { awaited: awaited_sender, commands: commands_sender };
        (sender, Mailbox { awaited, commands, arrivals })
    }

    /// Drops the queued requests, so that their senders see a failure. Returns the other lanes, to
    /// be kept until all resources are released: dropping them tells users that the driver stopped.
    pub(super) fn close_requests(self) -> impl Sized {
        (self.awaited, self.commands)
    }

    /// Waits for the most urgent mail; `None` once `deadline` has come.
    pub(super) async fn next(&mut self, timer: &mut Timer, deadline: Time) -> Option<Mail> {
        let Mailbox { awaited, commands, arrivals } = self;
        tokio::select! {
            biased;
            Some(mail) = awaited.recv() => Some(mail),
            Some(input) = arrivals.connections.recv() => Some(Mail::Connection(input)),
            Some(mail) = commands.recv() => Some(mail),
            Some(request) = arrivals.members.recv() => Some(Mail::MemberRequest(request)),
            () = timer.until(deadline) => None,
            Some(request) = arrivals.non_members.recv() => Some(Mail::StrangerRequest(request)),
        }
    }

    /// Returns the most urgent queued mail within the quota, without waiting.
    pub(super) fn try_next(&mut self, quota: &mut Quota) -> Option<Mail> {
        let Mailbox { awaited, commands, arrivals } = self;
        if let Ok(mail) = awaited.try_recv() {
            return Some(mail);
        }
        if let Ok(input) = arrivals.connections.try_recv() {
            return Some(Mail::Connection(input));
        }

        if let Some(mail) = within(&mut quota.commands, || commands.try_recv().ok()) {
            return Some(mail);
        }
        if let Some(request) = within(&mut quota.members, || arrivals.members.try_recv().ok()) {
            return Some(Mail::MemberRequest(request));
        }
        within(&mut quota.non_members, || arrivals.non_members.try_recv().ok())
            .map(Mail::StrangerRequest)
    }
}

/// Takes one item and charges it to `quota`, unless that is spent.
fn within<T>(quota: &mut usize, take: impl FnOnce() -> Option<T>) -> Option<T> {
    let rest = quota.checked_sub(1)?;
    let item = take()?;
    *quota = rest;
    Some(item)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::net::transport::Responder;
    use crate::raft::config::Config;
    use crate::raft::event::WriteId;
    use crate::raft::message::{RequestBody, RequestId};
    use crate::raft::record::HardState;
    use crate::raft::types::{ClusterId, DiskId, StartId, Term, TraceContext};

    fn request() -> InboundRequest {
        let node = NodeId::new("a").expect("a name");
        let cluster = ClusterId::new("test").expect("a name");
        let config = Config::new(cluster, node.clone(), vec![node.clone()]);
        let state = HardState::new(DiskId(1), config.timing.promise_max);

        let request = Request::new(
            Arc::new(Identity::of(&config, &state, StartId(1))),
            node,
            RequestId(1),
            Term(1),
            RequestBody::Resign,
        );
        let (reply, _) = Responder::oneshot();
        InboundRequest { request, context: TraceContext::NONE, peer: None, reply }
    }

    /// Input that a lease depends on comes first, and each limited lane gets its quota.
    #[test]
    fn a_flood_in_one_lane_does_not_starve_the_others() {
        let lane = || {
            let (sender, receiver) = mpsc::channel(200);
            (0..200).for_each(|_| sender.try_send(request()).expect("room"));
            receiver
        };
        let connections = mpsc::channel(1).1;
        let arrivals = Arrivals { members: lane(), non_members: lane(), connections };
        let (sender, mut mailbox) = Mailbox::new(arrivals);

        let mut quota = Quota::PER_ITERATION;
        let mut members = 0;
        let mut non_members = 0;
        for number in 0..150 {
            sender.send(Mail::Input(0, Input::Persisted(WriteId(number))));
            let first = mailbox.try_next(&mut quota);
            assert_matches!(first, Some(Mail::Input(..)), "after {members} requests of members");
            match mailbox.try_next(&mut quota) {
                Some(Mail::MemberRequest(_)) => members += 1,
                Some(Mail::StrangerRequest(_)) => non_members += 1,
                other => assert!(other.is_none(), "nothing else was sent"),
            }
        }

        assert_eq!(
            (members, non_members),
            (Quota::PER_ITERATION.members, Quota::PER_ITERATION.non_members)
        );
        assert!(quota.is_spent());
    }
}
