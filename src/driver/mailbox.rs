//! Everything that reaches the loop, in one mailbox with a lane for each kind of sender.
//!
//! | lane | holds | bounded by |
//! |---|---|---|
//! | awaited | answers to this node's requests, the end of its writes | what is under way |
//! | connections | connections to peers that were made or lost | the transport, which waits |
//! | commands | calls of users, and the end of their work | nothing: users are this process |
//! | members | requests of members | a share of the lane for each name |
//! | strangers | requests of everybody else | a few dozen |
//!
//! The order is that of urgency (V5). Each lane that others can fill has a quota in each turn of
//! the loop: a flood in one of them delays no other by more than that, and no deadline by more than
//! one turn.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::command::{Command, DrainChange};
use super::lease::guard::{Guard, Issuer};
use crate::clock::Timer;
use crate::message::{Identity, Reply, Request};
use crate::node::Input;
use crate::transport::{Arrivals, InboundRequest};
use crate::types::{NodeId, Term, Time};

/// Something for one group, which is named by its number, or for all of them.
#[derive(Debug)]
pub(crate) enum Mail {
    /// An input of the core that this node waits for.
    Input(usize, Input),
    /// An order of a user, or the end of work.
    Command(usize, Command),
    /// The answer to a probe, which the core did not ask.
    ProbeReply(usize, Box<Reply>),
    /// How long a question to that member and its answer were under way.
    Distance { group: usize, to: NodeId, round_trip: Duration },
    /// Another node has answered than the one that was asked.
    Stray { group: usize, asked: NodeId, who: Arc<Identity> },
    /// A heartbeat that has to be sent again, and until when its answer is of use.
    Undelivered { group: usize, request: Request, until: Time },
    /// A node that was removed a while ago need not be reached any more, unless it is a member
    /// again.
    Forget(NodeId),
    /// The storage has answered a drain or an undrain: whether it is durable, or why it failed.
    DrainSaved(DrainChange, Result<bool, String>),
    /// A connection was made or lost: an input for the cores of all groups.
    Connection(Input),
    /// A request of a member.
    MemberRequest(InboundRequest),
    /// A request of anybody else.
    StrangerRequest(InboundRequest),
}

/// Puts mail into the mailbox, for whoever works for the loop or asks it.
#[derive(Debug, Clone)]
pub(crate) struct MailSender {
    awaited: mpsc::UnboundedSender<Mail>,
    /// One lane for all of them: whoever orders a transfer and then ends the work means that order.
    commands: mpsc::UnboundedSender<Mail>,
}

/// Sends the news of a group's guards as commands.
#[derive(Debug)]
struct GuardMail(MailSender, usize);

impl Issuer for GuardMail {
    fn end_work(&self, term: Term) {
        self.0.send(Mail::Command(self.1, Command::WorkEnded { term }));
    }

    fn take_back(&self, guard: Arc<Guard>) {
        self.0.send(Mail::Command(self.1, Command::Unclaimed { guard }));
    }
}

impl MailSender {
    pub(super) fn issuer(&self, group: usize) -> Arc<dyn Issuer> {
        Arc::new(GuardMail(self.clone(), group))
    }

    /// Whether both go to one driver.
    pub(crate) fn is_same(&self, other: &MailSender) -> bool {
        self.awaited.same_channel(&other.awaited)
    }

    /// Returns whether the driver still lives.
    pub(crate) fn send(&self, mail: Mail) -> bool {
        match &mail {
            Mail::Command(..) => self.commands.send(mail).is_ok(),
            _ => self.awaited.send(mail).is_ok(),
        }
    }
}

/// The loop's end.
#[derive(Debug)]
pub(super) struct Mailbox {
    awaited: mpsc::UnboundedReceiver<Mail>,
    commands: mpsc::UnboundedReceiver<Mail>,
    arrivals: Arrivals,
}

/// How much of each lane that others can fill one turn of the loop takes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Quota {
    commands: usize,
    members: usize,
    strangers: usize,
}

impl Quota {
    pub(super) const PER_ITERATION: Quota = Quota { commands: 32, members: 128, strangers: 4 };

    /// What members have sent by now, and nothing of anybody else: it tells whether the leader
    /// lives.
    pub(super) fn queued_from_members(mailbox: &Mailbox) -> Quota {
        Quota { commands: 0, members: mailbox.arrivals.members.len(), strangers: 0 }
    }

    /// Whether a lane may hold more than was taken.
    pub(super) fn is_spent(self) -> bool {
        self.commands == 0 || self.members == 0 || self.strangers == 0
    }
}

impl Mailbox {
    pub(super) fn new(arrivals: Arrivals) -> (MailSender, Mailbox) {
        let (awaited_sender, awaited) = mpsc::unbounded_channel();
        let (commands_sender, commands) = mpsc::unbounded_channel();
        let sender = MailSender { awaited: awaited_sender, commands: commands_sender };
        (sender, Mailbox { awaited, commands, arrivals })
    }

    /// Drops what others asked, so that they hear that nobody is here. Returns the rest, which
    /// nobody reads any more: users hear of the end when everything is released.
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
            Some(request) = arrivals.strangers.recv() => Some(Mail::StrangerRequest(request)),
        }
    }

    /// The most urgent mail that is here already, within the quota.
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
        within(&mut quota.strangers, || arrivals.strangers.try_recv().ok())
            .map(Mail::StrangerRequest)
    }
}

/// Takes from a lane whose quota is not used up.
fn within<T>(quota: &mut usize, take: impl FnOnce() -> Option<T>) -> Option<T> {
    let rest = quota.checked_sub(1)?;
    take().inspect(|_| *quota = rest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::event::WriteId;
    use crate::message::{RequestBody, RequestId};
    use crate::record::HardState;
    use crate::transport::Responder;
    use crate::types::{ClusterId, DiskId, StartId, Term, TraceContext};

    fn request() -> InboundRequest {
        let node = NodeId::new("a").expect("a name");
        let cluster = ClusterId::new("test").expect("a name");
        let config = Config::new(cluster, node.clone(), vec![node.clone()]);
        let state = HardState::new(DiskId(1), config.timing.promise_max);
        let request = Request {
            from: Arc::new(Identity::of(&config, &state, StartId(1))),
            to: node,
            id: RequestId(1),
            term: Term(1),
            body: RequestBody::Resign,
            newer_start: None,
        };
        let (reply, _) = Responder::alone();
        InboundRequest { request, context: TraceContext::NONE, peer: None, addresses: None, reply }
    }

    /// What a lease waits for is taken first, however much waits elsewhere; and each lane that
    /// others can fill has its share.
    #[test]
    fn a_flood_in_one_lane_does_not_starve_the_others() {
        let lane = || {
            let (sender, receiver) = mpsc::channel(200);
            (0..200).for_each(|_| sender.try_send(request()).expect("room"));
            receiver
        };
        let connections = mpsc::channel(1).1;
        let arrivals = Arrivals { members: lane(), strangers: lane(), connections };
        let (sender, mut mailbox) = Mailbox::new(arrivals);
        let mut quota = Quota::PER_ITERATION;
        let (mut members, mut strangers) = (0, 0);
        for number in 0..150 {
            sender.send(Mail::Input(0, Input::Persisted(WriteId(number))));
            let first = mailbox.try_next(&mut quota);
            assert!(matches!(first, Some(Mail::Input(..))), "after {members} requests of members");
            match mailbox.try_next(&mut quota) {
                Some(Mail::MemberRequest(_)) => members += 1,
                Some(Mail::StrangerRequest(_)) => strangers += 1,
                other => assert!(other.is_none(), "nothing else was sent"),
            }
        }
        assert_eq!(
            (members, strangers),
            (Quota::PER_ITERATION.members, Quota::PER_ITERATION.strangers)
        );
        assert!(quota.is_spent());
    }
}
