//! A transport over any means of sending bytes and getting an answer.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;

use super::{Boxed, HandleError, Inbox, Transport, TransportError};
use crate::host::error_text;
use crate::host::sync::{Arc, Mutex};
use crate::net::wire::{self, WireError};
use crate::raft::message::{CallError, Reply, Request};
use crate::raft::types::error_marker::{Marker, chain};
use crate::raft::types::{NodeId, Time, TraceContext};

/// The longest error text, which is bounded because it goes into logs, journals and the status.
const ERROR_LEN_MAX: usize = 256;
/// Failures for less than this are taken for a restart of the recipient.
const WARN_AFTER: Duration = Duration::from_secs(5);
const WARN_EVERY: Duration = Duration::from_mins(1);

type SendError = Box<dyn Error + Send + Sync>;
type SendFn = dyn Fn(Recipient, Bytes) -> Boxed<'static, Result<Bytes, SendError>> + Send + Sync;

/// A [`Transport`] over your own protocol, such as a route on the application's HTTP port.
///
/// You supply a function that sends opaque bytes to a member and returns its answer, and pass
/// received bytes to [`ByteTransport::receive`]. Give one clone to the builder, and one to your
/// server. [The guide](crate::guide::library#your-own-transport) has an example.
///
/// To change over from your own [`Transport`] with another encoding than [`wire`],
/// first deploy a release that also receives bytes, with `wire::decode_request` and
/// [`Inbox::handle`]. Then deploy this transport, and keep serving the old route through
/// [`inbox`](Self::inbox) until all members have it.
#[derive(Clone)]
pub struct ByteTransport {
    send: Arc<SendFn>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` unless the member runs.
    inbox: Option<Inbox>,
    /// The addresses of added and moved members.
    addresses: BTreeMap<NodeId, String>,
    /// The members to which sending fails, and when to log that next.
    failing: BTreeMap<NodeId, Time>,
}

/// The member to which a [`ByteTransport`] sends a request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recipient {
    /// The member's name.
    pub node: NodeId,
    /// Its address, as given to the builder or to `add_member`. Its name, if it has no address.
    pub address: String,
}

/// Why received bytes get no answer. Report it to the sender as a failure of its request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiveError {
    /// The bytes are too long, or are not a request. The member has not seen them.
    #[error(transparent)]
    Invalid(#[from] WireError),
    /// The member did not accept the request, or will not answer it.
    #[error(transparent)]
    Unhandled(#[from] HandleError),
}

impl ByteTransport {
    /// Creates a transport that calls `send` for each request.
    ///
    /// The calls run concurrently on the member's event loop, and must not block. Each is dropped
    /// at its deadline, so `send` needs no timeout, and should not retry. An error that lasts is
    /// logged. Return a [`CallError`] to choose how that is classified.
    pub fn new<F, Fut>(send: F) -> ByteTransport
    where
        F: Fn(Recipient, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Bytes, Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        let send: Arc<SendFn> = Arc::new(move |to, bytes| Box::pin(send(to, bytes)));
        ByteTransport { send, state: Arc::default() }
    }

    /// Passes the bytes of a request to this member, and returns those of its answer.
    /// Call it concurrently: an answer may wait for the disk, and must not delay heartbeats.
    ///
    /// `sender` is the member that you have authenticated. `None` is refused unless the builder has
    /// [`insecure`](crate::ElectorBuilder::insecure), since one forged request can depose a leader.
    ///
    /// # Errors
    /// [`ReceiveError`] if there is no answer, as before the member starts and after it stops.
    ///
    /// # Cancel safety
    /// Not cancel safe: if the future is dropped, the request may still take effect, and its reply
    /// is lost. The sender treats that like any lost reply.
    pub async fn receive(
        &self,
        bytes: &[u8],
        sender: Option<NodeId>,
    ) -> Result<Bytes, ReceiveError> {
        let inbox = self.inbox().ok_or(HandleError::Stopped)?;
        if sender.is_none() && inbox.setup().needs_authentication {
            inbox.warn_of_unauthenticated("refused");
            return Err(HandleError::Unauthenticated.into());
        }

        let (request, context) = wire::decode_traced(bytes)?;
        inbox.traffic().count_received(bytes.len());
        let reply = inbox.deliver(request, context, sender).await?;

        let mut answer = Vec::new();
        wire::encode_reply(&reply, &mut answer);
        inbox.traffic().count_sent(answer.len());
        Ok(answer.into())
    }

    /// Returns the inbox of the running member, for reporting connections to it.
    ///
    /// Without such reports, the election after a crash waits until the lease ends. To elect early,
    /// keep a TCP connection open to each peer. Call [`Inbox::peer_connected`] when it opens, and
    /// [`Inbox::peer_closed`] when it closes. Then reconnect at once, and call
    /// [`Inbox::peer_lost`] if that fails.
    #[must_use]
    pub fn inbox(&self) -> Option<Inbox> {
        self.state.lock().inbox.clone()
    }

    async fn exchange(
        &self,
        address: Option<String>,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let inbox = self.inbox().ok_or(CallError::Closed)?;
        let node = request.to.clone();
        let address = address.or_else(|| inbox.setup().address_of(&node));
        let address = address.unwrap_or_else(|| node.to_string());
        let recipient = Recipient { node: node.clone(), address };

        let bytes = wire::encode_traced(&request, &context);
        inbox.traffic().count_sent(bytes.len());
        let sent = (self.send)(recipient, bytes.into());
        let answer = inbox.admission().clock().timeout(deadline, sent).await;
        let answer = answer.ok_or(CallError::Timeout)?.map_err(|error| classify(&*error));
        self.log_lasting_failure(node, answer.as_ref().err(), inbox.admission().clock().now());

        let answer = answer?;
        inbox.traffic().count_received(answer.len());
        wire::decode_reply(&answer).map_err(|error| CallError::Malformed(error.to_string()))
    }

    /// Logs an error that has lasted for [`WARN_AFTER`]. A leader with a quorum raises no condition
    /// for one unreachable follower, which would hide the error.
    fn log_lasting_failure(&self, peer: NodeId, error: Option<&CallError>, now: Time) {
        let mut state = self.state.lock();
        let Some(CallError::Unreachable(text)) = error else {
            state.failing.remove(&peer);
            return;
        };

        let warn_at = state.failing.entry(peer.clone()).or_insert(now + WARN_AFTER);
        if now >= *warn_at {
            *warn_at = now + WARN_EVERY;
            let text = text.clone();
            crate::host::logging::defer(move || {
                tracing::warn!(target: "hustings::transport", "cannot send to {peer}: {text}");
            });
        }
    }
}

impl Transport for ByteTransport {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        inbox.setup().listed.values().try_for_each(|address| check_address(address))?;

        let mut state = self.state.lock();
        if state.inbox.as_ref().is_some_and(Inbox::is_open) {
            let problem = "this ByteTransport already serves a member: create one for each member, \
                           or run several groups with start_groups";
            return Err(TransportError::Other(problem.to_owned()));
        }
        state.inbox = Some(inbox);
        Ok(())
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let address = self.state.lock().addresses.get(&request.to).cloned();
        self.exchange(address, request, context, deadline).await
    }

    async fn stop(&self) {
        *self.state.lock() = State::default();
    }

    fn reach(&self, node: &NodeId, address: &str) -> Result<(), TransportError> {
        check_address(address)?;
        self.state.lock().addresses.insert(node.clone(), address.to_owned());
        Ok(())
    }

    fn forget(&self, node: &NodeId) {
        self.state.lock().addresses.remove(node);
    }

    async fn call_at(
        &self,
        address: &str,
        request: Request,
        deadline: Duration,
    ) -> Option<Result<Reply, CallError>> {
        Some(self.exchange(Some(address.to_owned()), request, TraceContext::NONE, deadline).await)
    }
}

impl fmt::Debug for ByteTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ByteTransport").finish_non_exhaustive()
    }
}

/// Members pass addresses on to each other, in a list with commas.
fn check_address(address: &str) -> Result<(), TransportError> {
    if wire::parse_addresses(address.as_bytes()).is_some() && !address.contains(',') {
        return Ok(());
    }

    let reason = "write it in printable ASCII, without spaces or commas".to_owned();
    Err(TransportError::Address { address: address.to_owned(), reason })
}

/// Converts the error of the application's `send` by looking at all of its causes: HTTP clients
/// wrap the system's error, and leave it out of their own message.
fn classify(error: &(dyn Error + 'static)) -> CallError {
    use io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, TimedOut, UnexpectedEof};

    for cause in chain(error) {
        if let Some(chosen) = as_call_error(cause) {
            return chosen.masked();
        }
        match io_kind(cause) {
            Some(ConnectionRefused) => return CallError::Refused,
            Some(ConnectionReset | BrokenPipe | UnexpectedEof) => return CallError::Closed,
            Some(TimedOut) => return CallError::Timeout,
            _ => {}
        }
    }

    let text = error_text::one_line(&error_text::with_causes(error));
    CallError::Unreachable(error_text::shortened(&text, ERROR_LEN_MAX))
}

/// Rebuilds a `CallError` from its message, since a wrapper may hide its type. The variants that
/// are evidence of the peer's state need their marker too: a proxy may use the same words.
fn as_call_error(error: &(dyn Error + 'static)) -> Option<CallError> {
    use CallError::{Closed, Malformed, Refused, Timeout, Tls, Unreachable};

    let message = error.to_string();
    let text = || message.split_once(": ").map_or("", |(_, text)| text).to_owned();
    let candidates = match error.source() {
        None => [Unreachable(text()), Tls(text()), Malformed(text())],
        Some(source) if Marker::of(source) == Some(Marker::CallFailed) => {
            [Timeout, Refused, Closed]
        }
        Some(_) => return None,
    };

    candidates.into_iter().find(|candidate| candidate.to_string() == message)
}

/// Also recognizes an error of the operating system whose type is hidden, by its exact message.
fn io_kind(error: &(dyn Error + 'static)) -> Option<io::ErrorKind> {
    if let Some(error) = error.downcast_ref::<io::Error>() {
        return Some(error.kind());
    }

    let message = error.to_string();
    let (_, code) = message.strip_suffix(')')?.rsplit_once("(os error ")?;
    let rebuilt = io::Error::from_raw_os_error(code.parse().ok()?);
    (rebuilt.to_string() == message).then(|| rebuilt.kind())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn through_anyhow(error: impl Error + Send + Sync + 'static) -> CallError {
        let boxed: Box<dyn Error> = anyhow::Error::from(error).into();
        classify(&*boxed)
    }

    #[test]
    fn an_error_keeps_its_meaning_inside_anyhow() {
        use CallError::{Closed, Malformed, Refused, Timeout, Tls, Unreachable};

        let with_text = [Unreachable, Tls, Malformed].map(|variant| variant("a: b".to_owned()));
        for error in [Refused, Timeout, Closed].into_iter().chain(with_text) {
            assert_eq!(through_anyhow(error.clone()), error);
        }

        let refused = (1..20_000)
            .map(io::Error::from_raw_os_error)
            .find(|error| error.kind() == io::ErrorKind::ConnectionRefused)
            .unwrap();
        let quoted = io::Error::other(format!("the proxy said: {refused}"));
        assert_eq!(through_anyhow(refused), CallError::Refused);
        assert_matches!(through_anyhow(quoted), CallError::Unreachable(_));
        assert_matches!(through_anyhow(io::Error::other(Refused.to_string())), Unreachable(_));
    }
}
