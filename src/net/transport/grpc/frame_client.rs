//! The client end of a connection that carries [frames](super::frames).
//!
//! Requests are buffered until the connection's task runs, so the heartbeats of all election
//! groups, which are sent together, leave in one write. No task waits for a heartbeat's reply: the
//! connection's task completes it, and each new heartbeat expires the overdue ones.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::activity::Activity;
use super::error::call_error;
use super::frames::{Decoder, Encoder, Framed, Header, Kind, SLOTS_MAX};
use crate::host::sync::{Arc, Mutex, MutexGuard};
use crate::net::transport::PendingHeartbeat;
use crate::raft::message::{CallError, Reply, Request, SentAt};
use crate::raft::types::TraceContext;

/// The maximum bytes buffered for a peer that does not read: a request for each of many groups.
const SEND_BUFFER_MAX: usize = 4 * 1024 * 1024;

type Outcome = Result<Reply, CallError>;

/// A handle for sending requests on one connection.
#[derive(Debug, Clone)]
pub(super) struct FrameClient(Arc<Mutex<Calls>>);

/// The state that the callers share with the connection's task.
#[derive(Debug)]
struct Calls {
    is_closed: bool,
    last_call: u64,
    encoder: Encoder<Request>,
    /// The addresses of members that were added at run time, as last sent to the peer.
    added_peers: Option<Arc<str>>,
    /// The bytes of the next write, and the waker of the task that writes them.
    send_buffer: Vec<u8>,
    writer: Option<Waker>,
    /// Unanswered heartbeats, oldest first.
    heartbeats: VecDeque<SentHeartbeat>,
    /// The other unanswered calls, by call number.
    waiters: BTreeMap<u64, oneshot::Sender<Outcome>>,
}

#[derive(Debug)]
struct SentHeartbeat {
    call: u64,
    expires_at: Instant,
    heartbeat: PendingHeartbeat,
}

impl FrameClient {
    /// Returns the client and the future that does its I/O. The future ends with the connection,
    /// and dropping it ends every call.
    pub(super) fn new(
        framed: Framed,
        activity: Arc<Activity>,
    ) -> (FrameClient, impl Future<Output = ()> + Send) {
        let client = FrameClient(Arc::new(Mutex::new(Calls {
            is_closed: false,
            last_call: 0,
            encoder: Encoder::new(),
            added_peers: None,
            send_buffer: Vec::new(),
            writer: None,
            heartbeats: VecDeque::new(),
            waiters: BTreeMap::new(),
        })));

        let decoder = Decoder::new();
        let mut io = FrameIo { client: client.clone(), framed, decoder, activity };
        (client, poll_fn(move |context| io.poll(context).map(drop)))
    }

    /// Sends a request and waits for the reply, without a timeout.
    pub(super) async fn call(&self, mut request: Request, context: TraceContext) -> Outcome {
        // A traced heartbeat then differs from the last only in its id, and keeps its short frame.
        let sent_at = request.sent_at.take();

        let (sender, outcome) = oneshot::channel();
        let _guard = {
            let mut calls = self.lock();
            let call = calls.send(&request, context, sent_at)?;
            calls.waiters.insert(call, sender);
            CallGuard { client: self, call }
        };
        outcome.await.unwrap_or(Err(CallError::Closed))
    }

    /// Tests the connection with an empty message, which the server rejects at
    /// once. Returns on that rejection, or when the connection ends.
    pub(super) async fn ping(&self) {
        let (sender, outcome) = oneshot::channel();
        let _guard = {
            let mut calls = self.lock();
            if calls.is_closed {
                return;
            }

            calls.last_call += 1;
            let call = calls.last_call;
            Header { call, ..Header::of(Kind::MESSAGE) }.write(&[], &mut calls.send_buffer);
            calls.wake_writer();
            calls.waiters.insert(call, sender);
            CallGuard { client: self, call }
        };

        let _ = outcome.await;
    }

    /// Queues a heartbeat that times out after `deadline`. Its outcome goes to `heartbeat.end`.
    pub(super) fn send_heartbeat(
        &self,
        heartbeat: PendingHeartbeat,
        now: Instant,
        deadline: Duration,
    ) {
        let mut calls = self.lock();
        calls.expire_heartbeats(now);
        match calls.send(heartbeat.request(), TraceContext::NONE, None) {
            Ok(call) => {
                let expires_at = now + deadline;
                calls.heartbeats.push_back(SentHeartbeat { call, expires_at, heartbeat });
            }
            Err(error) => heartbeat.end(Err(error)),
        }
    }

    pub(super) fn expire_all_heartbeats(&self) {
        for sent in self.lock().heartbeats.drain(..) {
            sent.heartbeat.end(Err(CallError::Timeout));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Calls> {
        self.0.lock()
    }
}

impl Calls {
    /// Queues a request, and returns its call number.
    fn send(
        &mut self,
        request: &Request,
        context: TraceContext,
        sent_at: Option<SentAt>,
    ) -> Result<u64, CallError> {
        if self.is_closed {
            return Err(CallError::Closed);
        }
        if self.send_buffer.len() > SEND_BUFFER_MAX {
            return Err(CallError::Unreachable("it does not read what it is sent".to_owned()));
        }

        // The addresses hold for all later requests, so only a change is sent.
        let added_peers = request.addresses.as_ref();
        if self.added_peers.as_ref() != added_peers {
            self.added_peers = added_peers.cloned();
            Header::of(Kind::ADDED)
                .write(added_peers.map_or(&[], |text| text.as_bytes()), &mut self.send_buffer);
        }

        // These frames apply to the next request, so they are taken back if it cannot be encoded.
        let before = self.send_buffer.len();
        if let Some(traceparent) = context.to_traceparent() {
            Header::of(Kind::CONTEXT).write(traceparent.as_bytes(), &mut self.send_buffer);
        }
        if let Some(note) = request.handover {
            Header::of(Kind::HANDOVER).write(note.code().as_bytes(), &mut self.send_buffer);
        }
        if let Some(SentAt(micros)) = sent_at {
            Header::of(Kind::SENT_AT).write(micros.to_string().as_bytes(), &mut self.send_buffer);
        }

        self.last_call += 1;
        if let Err(error) = self.encoder.write(self.last_call, request, &mut self.send_buffer) {
            self.send_buffer.truncate(before);
            return Err(CallError::Malformed(error.to_string()));
        }

        self.wake_writer();
        Ok(self.last_call)
    }

    fn wake_writer(&mut self) {
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }

    fn expire_heartbeats(&mut self, now: Instant) {
        while self.heartbeats.front().is_some_and(|sent| sent.expires_at <= now)
            && let Some(sent) = self.heartbeats.pop_front()
        {
            sent.heartbeat.end(Err(CallError::Timeout));
        }
    }

    /// Delivers the outcome of a call. Ignores call numbers that are not pending.
    fn complete(&mut self, call: u64, outcome: Outcome, activity: &Activity) {
        if let Some(waiter) = self.waiters.remove(&call) {
            let _ = waiter.send(outcome);
        } else if let Some(heartbeat) = self.take_heartbeat(call) {
            // Record whether the intended peer has answered, or another node at its address.
            if let Ok(reply) = &outcome {
                let Request { from, to, .. } = heartbeat.request();
                activity.check_responder(from, to, reply);
            }
            heartbeat.end(outcome);
        }
    }

    fn take_heartbeat(&mut self, call: u64) -> Option<PendingHeartbeat> {
        let mut earlier = self.heartbeats.iter().take_while(|sent| sent.call <= call);
        let at = earlier.position(|sent| sent.call == call)?;
        self.heartbeats.remove(at).map(|sent| sent.heartbeat)
    }
}

/// Unregisters a call when its future is dropped.
struct CallGuard<'a> {
    client: &'a FrameClient,
    call: u64,
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        self.client.lock().waiters.remove(&self.call);
    }
}

/// The connection's task: writes the queued requests, and reads their replies.
struct FrameIo {
    client: FrameClient,
    framed: Framed,
    decoder: Decoder<Reply>,
    activity: Arc<Activity>,
}

impl FrameIo {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Infallible>> {
        // Take the callers' buffer only after the previous one has been written in full.
        while self.framed.poll_flush(context)?.is_ready() {
            let mut calls = self.client.lock();
            if calls.send_buffer.is_empty() {
                calls.writer = Some(context.waker().clone());
                break;
            }
            std::mem::swap(&mut calls.send_buffer, &mut self.framed.outgoing);
        }

        loop {
            let (header, content) = ready!(self.framed.poll_frame(context, &self.decoder))?;
            let mut calls = self.client.lock();
            match header.kind {
                Kind::MESSAGE | Kind::REPEAT => {
                    let reply = self.decoder.read(header, content);
                    let reply = reply.map_err(|error| CallError::Malformed(error.to_string()));
                    calls.complete(header.call, reply, &self.activity);
                }
                Kind::FAILURE => calls.complete(header.call, Err(failure(content)), &self.activity),
                // A recognized member may use all cache slots of `frames/repeats.rs`.
                Kind::WELCOME => {
                    calls.encoder.slots_max = SLOTS_MAX;
                    self.decoder.slots_max = SLOTS_MAX;
                }
                // The server's keepalive. Any frame answers it, so echo it only if none is queued.
                Kind::PING if calls.send_buffer.is_empty() => {
                    Header::of(Kind::PING).write(&[], &mut calls.send_buffer);
                    calls.wake_writer();
                }
                _ => {}
            }
        }
    }
}

impl Drop for FrameIo {
    fn drop(&mut self) {
        let mut calls = self.client.lock();
        calls.is_closed = true;
        // A dropped heartbeat is resent through `Transport::call`. A dropped waiter gets `Closed`.
        calls.heartbeats.clear();
        calls.waiters.clear();
    }
}

/// Decodes the content of a [`Kind::FAILURE`] frame.
fn failure(content: &[u8]) -> CallError {
    let Some((code, text)) = content.split_first() else { return CallError::Closed };
    call_error(&Status::new(Code::from_i32((*code).into()), String::from_utf8_lossy(text)))
}
