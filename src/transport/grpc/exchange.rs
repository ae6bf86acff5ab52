//! The asking end of a connection that carries [frames](super::frames).
//!
//! Requests wait here until the connection's task has its turn, and leave in one write: the driver
//! sends the heartbeats of all groups at one moment. Nobody waits for the answer to a heartbeat: the
//! task that reads it tells the sender, and each new heartbeat looks for older ones whose time is over.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Code, Status};

use super::activity::Activity;
use super::error::call_error;
use super::frames::{Decoder, Encoder, Framed, Head, Kind, SLOTS_MAX};
use crate::message::{CallError, Reply, Request};
use crate::transport::PendingHeartbeat;
use crate::types::TraceContext;

/// How much may wait for a peer that does not read, in bytes: a request of each of many groups.
const DUE_LEN_MAX: usize = 4 * 1024 * 1024;

type Outcome = Result<Reply, CallError>;

/// Asks on one connection.
#[derive(Debug, Clone)]
pub(super) struct Exchange(Arc<Mutex<Calls>>);

#[derive(Debug)]
struct Calls {
    is_closed: bool,
    /// The number of the newest.
    newest: u64,
    encoder: Encoder<Request>,
    /// What the peer was told of added members.
    added: Option<MetadataValue<Ascii>>,
    /// What leaves with the next write, and who writes it.
    due: Vec<u8>,
    writer: Option<Waker>,
    /// By their numbers, each with the end of its time.
    heartbeats: VecDeque<(u64, Instant, PendingHeartbeat)>,
    awaited: BTreeMap<u64, oneshot::Sender<Outcome>>,
}

impl Exchange {
    /// The exchange, and what must be polled to carry it: that ends with the connection, and every
    /// call ends when it is dropped.
    pub(super) fn on(
        framed: Framed,
        activity: Arc<Activity>,
    ) -> (Exchange, impl Future<Output = ()> + Send) {
        let exchange = Exchange(Arc::new(Mutex::new(Calls {
            is_closed: false,
            newest: 0,
            encoder: Encoder::new(),
            added: None,
            due: Vec::new(),
            writer: None,
            heartbeats: VecDeque::new(),
            awaited: BTreeMap::new(),
        })));
        let decoder = Decoder::new();
        let mut carrier = Carrier { exchange: exchange.clone(), framed, decoder, activity };
        (exchange, poll_fn(move |context| carrier.poll(context).map(drop)))
    }

    /// Asks, and waits for the answer for as long as it is polled.
    pub(super) async fn call(
        &self,
        request: &Request,
        context: TraceContext,
        added: Option<&MetadataValue<Ascii>>,
    ) -> Outcome {
        let (sender, outcome) = oneshot::channel();
        let _awaited = {
            let mut calls = self.lock();
            let call = calls.send(request, context, added)?;
            calls.awaited.insert(call, sender);
            Awaited { exchange: self, call }
        };
        outcome.await.unwrap_or(Err(CallError::Closed))
    }

    /// Has a heartbeat leave with the next write.
    pub(super) fn send_heartbeat(
        &self,
        heartbeat: PendingHeartbeat,
        added: Option<&MetadataValue<Ascii>>,
        now: Instant,
        deadline: Duration,
    ) {
        let mut calls = self.lock();
        calls.give_up_heartbeats(now);
        match calls.send(heartbeat.request(), TraceContext::NONE, added) {
            Ok(call) => calls.heartbeats.push_back((call, now + deadline, heartbeat)),
            Err(error) => heartbeat.end(Err(error)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Calls> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Calls {
    /// Returns the number of the call.
    fn send(
        &mut self,
        request: &Request,
        context: TraceContext,
        added: Option<&MetadataValue<Ascii>>,
    ) -> Result<u64, CallError> {
        if self.is_closed {
            return Err(CallError::Closed);
        }
        if self.due.len() > DUE_LEN_MAX {
            return Err(CallError::Unreachable("it does not read what it is sent".to_owned()));
        }
        if self.added.as_ref() != added {
            self.added = added.cloned();
            Head::of(Kind::ADDED).write(added.map_or(&[], MetadataValue::as_bytes), &mut self.due);
        }
        let before = self.due.len();
        if let Some(traceparent) = context.to_traceparent() {
            Head::of(Kind::CONTEXT).write(traceparent.as_bytes(), &mut self.due);
        }
        self.newest += 1;
        if let Err(error) = self.encoder.write(self.newest, request, &mut self.due) {
            self.due.truncate(before);
            return Err(CallError::Malformed(error.to_string()));
        }
        self.wake_writer();
        Ok(self.newest)
    }

    fn wake_writer(&mut self) {
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }

    /// Gives up the oldest whose time is over.
    fn give_up_heartbeats(&mut self, now: Instant) {
        while self.heartbeats.front().is_some_and(|(_, until, _)| *until <= now)
            && let Some((.., heartbeat)) = self.heartbeats.pop_front()
        {
            heartbeat.end(Err(CallError::Timeout));
        }
    }

    /// What a peer says of other calls than the waiting ones is nothing.
    fn settle(&mut self, call: u64, outcome: Outcome, activity: &Activity) {
        if let Some(awaited) = self.awaited.remove(&call) {
            let _ = awaited.send(outcome);
        } else if let Some(heartbeat) = self.take_heartbeat(call) {
            if let Ok(reply) = &outcome {
                let Request { from, to, .. } = heartbeat.request();
                activity.judge(from, to, reply);
            }
            heartbeat.end(outcome);
        }
    }

    /// As a rule it is the first.
    fn take_heartbeat(&mut self, call: u64) -> Option<PendingHeartbeat> {
        let mut earlier = self.heartbeats.iter().take_while(|(sent, ..)| *sent <= call);
        let at = earlier.position(|(sent, ..)| *sent == call)?;
        self.heartbeats.remove(at).map(|(.., heartbeat)| heartbeat)
    }
}

/// A call that is forgotten once nobody waits for it.
struct Awaited<'a> {
    exchange: &'a Exchange,
    call: u64,
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        self.exchange.lock().awaited.remove(&self.call);
    }
}

/// Writes the requests, and reads the answers.
struct Carrier {
    exchange: Exchange,
    framed: Framed,
    decoder: Decoder<Reply>,
    activity: Arc<Activity>,
}

impl Carrier {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Infallible>> {
        while self.framed.poll_flush(context)?.is_ready() {
            let mut calls = self.exchange.lock();
            if calls.due.is_empty() {
                calls.writer = Some(context.waker().clone());
                break;
            }
            std::mem::swap(&mut calls.due, &mut self.framed.outgoing);
        }
        loop {
            let (head, content) = ready!(self.framed.poll_frame(context))?;
            let mut calls = self.exchange.lock();
            match head.kind {
                Kind::MESSAGE | Kind::REPEAT => {
                    let reply = self.decoder.read(head, content);
                    let reply = reply.map_err(|error| CallError::Malformed(error.to_string()));
                    calls.settle(head.call, reply, &self.activity);
                }
                Kind::FAILURE => calls.settle(head.call, Err(failure(content)), &self.activity),
                Kind::WELCOME => {
                    (calls.encoder.slots_max, self.decoder.slots_max) = (SLOTS_MAX, SLOTS_MAX);
                }
                // Anything else that is due answers as well.
                Kind::PING if calls.due.is_empty() => {
                    Head::of(Kind::PING).write(&[], &mut calls.due);
                    calls.wake_writer();
                }
                _ => {}
            }
        }
    }
}

impl Drop for Carrier {
    fn drop(&mut self) {
        let mut calls = self.exchange.lock();
        calls.is_closed = true;
        calls.heartbeats.clear();
        calls.awaited.clear();
    }
}

fn failure(content: &[u8]) -> CallError {
    let Some((code, text)) = content.split_first() else { return CallError::Closed };
    call_error(&Status::new(Code::from_i32((*code).into()), String::from_utf8_lossy(text)))
}
