//! The server end of a connection that carries [frames](super::super::frames). One task reads all
//! requests, and sends the replies that are ready in one write.
//!
//! Non-members have the same limits as with gRPC. Reading pauses while a client is at its request
//! limit or does not read its replies.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep};
use tonic::Status;

use super::super::error::{status_of_handle, status_of_wire};
use super::super::frames::{ACCEPT, Decoder, Encoder, Framed, Header, Kind, SLOTS_MAX};
use super::client::{BytePermit, Client, RequestPermit};
use super::{KEEPALIVE, REFUSAL_DELAY, Session};
use crate::net::transport::inbox::{NumberedReply, Responder, UnheardCaller};
use crate::net::wire::{WireError, parse_addresses};
use crate::raft::message::{HandoverNote, SentAt};
use crate::raft::message::{Reply, Request};
use crate::raft::types::TraceContext;

/// The buffered reply bytes above which no more replies are encoded and no requests read.
const OUTGOING_LEN_MAX: usize = 16 * 1024;
/// The maximum number of delayed refusals. Further ones are dropped, so that a member's refused
/// groups do not block its other groups.
const DELAYED_MAX: usize = 256;

/// Accepts an offer of frames, and serves until the connection ends.
pub(super) async fn serve(
    mut framed: Framed,
    session: Session,
    client: Arc<Client>,
    unheard: UnheardCaller,
) {
    // Only members offer frames: probes and the CLI use HTTP.
    session.peers.notify_connected(&session.caller);

    framed.outgoing.extend(ACCEPT);
    let (responder, answers) = mpsc::unbounded_channel();
    let mut server = FrameServer {
        framed,
        session,
        client,
        unheard: Some(unheard),
        decoder: Decoder::new(),
        encoder: Encoder::new(),
        context: TraceContext::NONE,
        added_peers: None,
        handover: None,
        sent_at: None,
        responder,
        answers,
        permits: Vec::new(),
        unfinished: None,
        delayed: VecDeque::new(),
        keepalive: Box::pin(tokio::time::sleep(KEEPALIVE)),
        is_pinged: false,
    };

    let _ = poll_fn(|context| server.poll(context)).await;
}

struct FrameServer {
    framed: Framed,
    session: Session,
    client: Arc<Client>,
    /// Held until the first reply, which shows that the driver has seen a request.
    unheard: Option<UnheardCaller>,
    decoder: Decoder<Request>,
    encoder: Encoder<Reply>,
    /// The trace context of the next request.
    context: TraceContext,
    /// The addresses of members that were added at run time. They apply to all later requests.
    added_peers: Option<Arc<str>>,
    /// The reason for the change of leader that the next request announces.
    handover: Option<HandoverNote>,
    /// The time at which the next request was sent.
    sent_at: Option<SentAt>,
    /// The channel on which the election loop returns its replies, and its receiving end.
    responder: mpsc::UnboundedSender<NumberedReply>,
    answers: mpsc::UnboundedReceiver<NumberedReply>,
    /// One for each request that is not answered yet.
    permits: Vec<RequestPermit>,
    /// Accounts for the bytes of a partly received frame.
    unfinished: Option<BytePermit>,
    /// Refusals over the rate limit, each with the timer after which it is sent.
    delayed: VecDeque<(Pin<Box<Sleep>>, NumberedReply)>,
    keepalive: Pin<Box<Sleep>>,
    /// No whole frame has come since the last ping.
    is_pinged: bool,
}

impl FrameServer {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Infallible>> {
        self.keep_alive(context)?;
        self.welcome();

        loop {
            self.write_answers(context);
            self.read_requests(context)?;

            // A full buffer has stopped both steps early, so repeat them once it is flushed.
            let was_full = self.is_full();
            if self.framed.poll_flush(context)?.is_pending() || !was_full {
                return Poll::Pending;
            }
        }
    }

    fn is_full(&self) -> bool {
        self.framed.outgoing.len() > OUTGOING_LEN_MAX
    }

    /// Pings the client, and fails if no frame has arrived since the last ping. A vanished machine
    /// sends no end of file, and a non-member's frame may never end.
    fn keep_alive(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while self.keepalive.as_mut().poll(context).is_ready() {
            if std::mem::replace(&mut self.is_pinged, true) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            Header::of(Kind::PING).write(&[], &mut self.framed.outgoing);
            self.keepalive.as_mut().reset(Instant::now() + KEEPALIVE);
        }
        Ok(())
    }

    /// Sends `WELCOME` once the client is identified as a member. Both ends may then use all cache
    /// slots of `frames/repeats.rs`.
    fn welcome(&mut self) {
        self.client.identify(&self.session.caller);
        if self.decoder.slots_max < SLOTS_MAX && self.client.is_member() {
            self.decoder.slots_max = SLOTS_MAX;
            self.encoder.slots_max = SLOTS_MAX;
            Header::of(Kind::WELCOME).write(&[], &mut self.framed.outgoing);
        }
    }

    fn read_requests(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        // At the limit, replies are still pending, and each wakes this task.
        while !self.is_full() && self.client.has_capacity() {
            let Poll::Ready((header, content)) = self.framed.poll_frame(context, &self.decoder)?
            else {
                return self.count_unfinished();
            };
            self.is_pinged = false;

            match header.kind {
                Kind::MESSAGE | Kind::REPEAT => {
                    let request = self.decoder.read(header, content);
                    if let Err(status) = self.receive(header.call, request) {
                        self.write_failure(header.call, &status);
                    }
                }
                Kind::CONTEXT => {
                    let text = str::from_utf8(content).ok();
                    self.context =
                        text.and_then(TraceContext::from_traceparent).unwrap_or_default();
                }
                Kind::ADDED => self.added_peers = parse_addresses(content),
                Kind::HANDOVER => self.handover = HandoverNote::parse(content),
                Kind::SENT_AT => self.sent_at = SentAt::parse(content),
                _ => {}
            }
        }
        Ok(())
    }

    /// Counts a partly received frame against the non-members' byte limit, and fails beyond it.
    fn count_unfinished(&mut self) -> io::Result<()> {
        // Release the previous count first, which covers the same bytes.
        self.unfinished = None;
        let bytes = self.unfinished.insert(self.client.byte_permit());
        if !bytes.take(self.framed.unread().len()) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        Ok(())
    }

    /// Authenticates a request, and queues it for the driver. `call` is the number that its reply
    /// must carry.
    fn receive(&mut self, call: u64, request: Result<Request, WireError>) -> Result<(), Status> {
        // Take these before anything can fail, so that they never apply to a later request.
        let context = std::mem::take(&mut self.context);
        let handover = self.handover.take();
        let sent_at = self.sent_at.take();
        let request = request.map_err(|error| status_of_wire(&error))?;
        let sender = self.session.authenticate(&request)?;

        self.permits.push(self.client.take_permit());
        let responder = Responder::numbered(call, self.responder.clone());
        let addresses = self.added_peers.clone();
        let request = Request { addresses, handover, sent_at, ..request };
        self.session.inbox.enqueue(request, context, sender, responder);
        Ok(())
    }

    /// Encodes the replies that are ready. Refusals such as `NotAMember` and `Overloaded` are
    /// rate-limited (`may_reply_now`); those over the limit wait for `REFUSAL_DELAY`.
    fn write_answers(&mut self, context: &mut Context<'_>) {
        while !self.is_full()
            && let Poll::Ready(Some((call, reply))) = self.answers.poll_recv(context)
        {
            self.unheard = None;
            if self.session.may_reply_now(reply.as_ref()) {
                self.write_answer((call, reply));
            } else if self.delayed.len() < DELAYED_MAX {
                self.delayed
                    .push_back((Box::pin(tokio::time::sleep(REFUSAL_DELAY)), (call, reply)));
            } else {
                // The refusal is dropped, which also ends its request.
                self.permits.pop();
            }
        }

        while let Some((pause, _)) = self.delayed.front_mut()
            && pause.as_mut().poll(context).is_ready()
            && let Some((_, answered)) = self.delayed.pop_front()
        {
            self.write_answer(answered);
        }
    }

    fn write_answer(&mut self, (call, reply): NumberedReply) {
        self.permits.pop();
        let written = reply.map_err(status_of_handle).and_then(|reply| {
            let written = self.encoder.write(call, &reply, &mut self.framed.outgoing);
            written.map_err(|error| status_of_wire(&error))
        });
        if let Err(status) = written {
            self.write_failure(call, &status);
        }
    }

    fn write_failure(&mut self, call: u64, status: &Status) {
        let content = [&[status.code() as u8], status.message().as_bytes()].concat();
        Header { call, ..Header::of(Kind::FAILURE) }.write(&content, &mut self.framed.outgoing);
    }
}
