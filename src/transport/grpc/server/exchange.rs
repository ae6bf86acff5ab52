//! The answering end of a connection that carries [frames](super::super::frames): one task reads
//! all requests, and writes the answers that are there at once in one go.
//!
//! A stranger has the limits that it has with gRPC. Who has no room for another request, or does not
//! read its answers, is not listened to until that has changed.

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
use super::super::frames::{ACCEPT, Decoder, Encoder, Framed, Head, Kind, SLOTS_MAX};
use super::standing::{Bytes, Room, Standing};
use super::{HELD_BACK, KEEPALIVE, Session, addresses};
use crate::message::{Reply, Request};
use crate::transport::inbox::{Answered, Responder};
use crate::types::TraceContext;
use crate::wire::WireError;

/// How many bytes of answers may wait to leave before no more are made, and no requests read.
const OUTGOING_LEN_MAX: usize = 16 * 1024;
/// How many refusals may be held back. Further ones are never sent: a member's other groups must not
/// wait for those that are refused.
const HELD_BACK_MAX: usize = 256;

/// Accepts an offer of frames, and serves until the connection ends.
pub(super) async fn serve(mut framed: Framed, session: Session, standing: Arc<Standing>) {
    framed.outgoing.extend(ACCEPT);
    let (responder, answers) = mpsc::unbounded_channel();
    let mut exchange = Exchange {
        framed,
        session,
        standing,
        decoder: Decoder::new(),
        encoder: Encoder::new(),
        context: TraceContext::NONE,
        added: None,
        responder,
        answers,
        rooms: Vec::new(),
        unfinished: None,
        held_back: VecDeque::new(),
        keepalive: Box::pin(tokio::time::sleep(KEEPALIVE)),
        is_pinged: false,
    };
    let _ = poll_fn(|context| exchange.poll(context)).await;
}

struct Exchange {
    framed: Framed,
    session: Session,
    standing: Arc<Standing>,
    decoder: Decoder<Request>,
    encoder: Encoder<Reply>,
    /// Of the next request.
    context: TraceContext,
    added: Option<Arc<str>>,
    responder: mpsc::UnboundedSender<Answered>,
    answers: mpsc::UnboundedReceiver<Answered>,
    /// One for each request that is not answered yet.
    rooms: Vec<Room>,
    /// What the frame occupies that has not ended.
    unfinished: Option<Bytes>,
    held_back: VecDeque<(Pin<Box<Sleep>>, Answered)>,
    keepalive: Pin<Box<Sleep>>,
    /// No whole frame has come since the last ping.
    is_pinged: bool,
}

impl Exchange {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Infallible>> {
        self.keep_alive(context)?;
        self.welcome();
        loop {
            self.write_answers(context);
            self.read_requests(context)?;
            let was_full = self.is_full();
            if self.framed.poll_flush(context)?.is_pending() || !was_full {
                return Poll::Pending;
            }
        }
    }

    fn is_full(&self) -> bool {
        self.framed.outgoing.len() > OUTGOING_LEN_MAX
    }

    /// A machine that vanished sends no end of file, and a stranger's frame may never end.
    fn keep_alive(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while self.keepalive.as_mut().poll(context).is_ready() {
            if std::mem::replace(&mut self.is_pinged, true) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            Head::of(Kind::PING).write(&[], &mut self.framed.outgoing);
            self.keepalive.as_mut().reset(Instant::now() + KEEPALIVE);
        }
        Ok(())
    }

    /// Tells who has turned out to be a member.
    fn welcome(&mut self) {
        self.standing.look_at_address();
        if self.decoder.slots_max < SLOTS_MAX && self.standing.is_member() {
            (self.decoder.slots_max, self.encoder.slots_max) = (SLOTS_MAX, SLOTS_MAX);
            Head::of(Kind::WELCOME).write(&[], &mut self.framed.outgoing);
        }
    }

    fn read_requests(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        // Without room some answers are still to come, and each wakes this task.
        while !self.is_full() && self.standing.has_room() {
            let Poll::Ready((head, content)) = self.framed.poll_frame(context)? else {
                return self.count_unfinished();
            };
            self.is_pinged = false;
            match head.kind {
                Kind::MESSAGE | Kind::REPEAT => {
                    let request = self.decoder.read(head, content);
                    if let Err(status) = self.receive(head.call, request) {
                        self.write_failure(head.call, &status);
                    }
                }
                Kind::CONTEXT => {
                    let text = str::from_utf8(content).ok();
                    self.context =
                        text.and_then(TraceContext::from_traceparent).unwrap_or_default();
                }
                Kind::ADDED => self.added = addresses(content),
                _ => {}
            }
        }
        Ok(())
    }

    fn count_unfinished(&mut self) -> io::Result<()> {
        self.unfinished = None;
        let bytes = self.unfinished.insert(self.standing.room_for_bytes());
        match bytes.take(self.framed.unread().len()) {
            true => Ok(()),
            false => Err(io::ErrorKind::OutOfMemory.into()),
        }
    }

    fn receive(&mut self, call: u64, request: Result<Request, WireError>) -> Result<(), Status> {
        let context = std::mem::take(&mut self.context);
        let request = request.map_err(|error| status_of_wire(&error))?;
        let sender = self.session.hear(&request)?;
        self.rooms.push(self.standing.take_room());
        let responder = Responder::numbered(call, self.responder.clone());
        self.session.inbox.enqueue(request, context, sender, self.added.clone(), responder);
        Ok(())
    }

    fn write_answers(&mut self, context: &mut Context<'_>) {
        while !self.is_full()
            && let Poll::Ready(Some((call, reply))) = self.answers.poll_recv(context)
        {
            if self.session.is_quick(reply.as_ref()) {
                self.write_answer((call, reply));
            } else if self.held_back.len() < HELD_BACK_MAX {
                self.held_back.push_back((Box::pin(tokio::time::sleep(HELD_BACK)), (call, reply)));
            } else {
                self.rooms.pop();
            }
        }
        while let Some((pause, _)) = self.held_back.front_mut()
            && pause.as_mut().poll(context).is_ready()
            && let Some((_, answered)) = self.held_back.pop_front()
        {
            self.write_answer(answered);
        }
    }

    fn write_answer(&mut self, (call, reply): Answered) {
        self.rooms.pop();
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
        Head { call, ..Head::of(Kind::FAILURE) }.write(&content, &mut self.framed.outgoing);
    }
}
