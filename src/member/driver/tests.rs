//! Tests that need the driver's internals: many groups, batched writes and resent heartbeats.

#[cfg(feature = "testing")]
mod many_groups;

use std::assert_matches;
use std::sync::mpsc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::Mail;
use super::calls::{Calls, ReplyRoute};
use super::mailbox::Mailbox;
use super::writer::{Job, Writer};
use crate::host::clock::Clock;
use crate::host::storage::{Storage, StorageError};
use crate::net::transport::{Inbox, PendingHeartbeat, Transport, TransportError};
use crate::observe::gauges::Gauges;
use crate::raft::config::{Config, Timing};
use crate::raft::event::WriteId;
use crate::raft::message::{CallError, Identity, Reply, Request, RequestBody, RequestId};
use crate::raft::node::Input;
use crate::raft::record::HardState;
use crate::raft::types::{ClusterId, DiskId, GroupId, NodeId, StartId, Term, Time, TraceContext};

const TIMEOUT: Duration = Duration::from_secs(30);

fn config(group: &str, node: &str, members: &[&str]) -> Config {
    let name = |name: &str| NodeId::new(name).expect("a name");
    let members = members.iter().map(|member| name(member)).collect();
    let config = Config::new(ClusterId::new("test").expect("a name"), name(node), members);
    Config { group: GroupId::new(group).expect("a name"), volatile: true, ..config }
}

async fn next(mailbox: &mut Mailbox) -> Option<Mail> {
    let mut timer = Clock::default().timer();
    let mail = mailbox.next(&mut timer, Time::NEVER);
    tokio::time::timeout(TIMEOUT, mail).await.expect("mail")
}

/// Reports how many states each save holds, and waits for a permission before it saves.
struct GatedStorage {
    saves: mpsc::Sender<usize>,
    gate: Arc<Mutex<mpsc::Receiver<()>>>,
}

impl Storage for GatedStorage {
    fn load(&mut self, _: &GroupId) -> Result<Option<HardState>, StorageError> {
        Ok(None)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.saves.send(states.len()).map_err(|error| StorageError::Other(error.to_string()))?;
        self.gate
            .lock()
            .expect("unpoisoned")
            .recv()
            .map_err(|error| StorageError::Other(error.to_string()))
    }

    fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.save(states)
    }
}

#[tokio::test]
async fn waiting_writes_share_one_sync() {
    let (mail, mut mailbox) = Mailbox::new(Inbox::of_driver(Clock::default()).1);
    let (saves, saved) = mpsc::channel();
    let (open, gate) = mpsc::channel();
    open.send(()).expect("the recovery's save");
    let storage = GatedStorage { saves, gate: Arc::new(Mutex::new(gate)) };
    let started = Writer::start(
        Box::new(storage),
        vec![config("g", "a", &["a"])],
        mail.clone(),
        Clock::default(),
    )
    .await;
    let (writer, _) = started.expect("it starts");
    assert_eq!(saved.recv_timeout(TIMEOUT), Ok(1), "the raised incarnation");

    let job = |write| Job {
        group: 0,
        id: GroupId::default(),
        write: WriteId(write),
        state: HardState::new(DiskId(1), Timing::default().promise_max),
        afresh: false,
        is_intact: false,
    };

    writer.write(job(1), &mail);
    assert_eq!(saved.recv_timeout(TIMEOUT), Ok(1));
    for write in 2..=4 {
        writer.write(job(write), &mail);
    }
    for _ in 0..2 {
        open.send(()).expect("the writer waits");
    }
    assert_eq!(saved.recv_timeout(TIMEOUT), Ok(3), "what waited shares a sync");
    for write in 1..=4 {
        let mail = next(&mut mailbox).await;
        let Some(Mail::Input(0, Input::Persisted(WriteId(durable)))) = mail else {
            panic!("{mail:?}")
        };
        assert_eq!(durable, write);
    }

    // Groups that start over are saved one by one, unless over 8 do. `expected`: states per save.
    for (groups, expected) in [(2, vec![1, 1]), (9, vec![9])] {
        writer.write(job(4), &mail);
        assert_eq!(saved.recv_timeout(TIMEOUT), Ok(1));
        (0..groups).for_each(|group| writer.write(Job { group, afresh: true, ..job(4) }, &mail));
        open.send(()).expect("the writer waits");
        for states in expected {
            assert_eq!(saved.recv_timeout(TIMEOUT), Ok(states));
            open.send(()).expect("the writer waits");
        }
        for _ in 0..=groups {
            assert_matches!(next(&mut mailbox).await, Some(Mail::Input(_, Input::Persisted(_))));
        }
    }

    // Without the gate's sender, every save fails.
    drop(open);
    writer.write(job(5), &mail);
    let mail = next(&mut mailbox).await;
    assert_matches!(mail, Some(Mail::Input(0, Input::PersistFailed(WriteId(5), _))));
    assert!(writer.finish().await);
}

/// A storage whose first `verify` reports a deleted directory. The field says that it has.
#[cfg(feature = "sim")]
struct LostStorage(bool);

#[cfg(feature = "sim")]
impl Storage for LostStorage {
    fn load(&mut self, _: &GroupId) -> Result<Option<HardState>, StorageError> {
        Ok(None)
    }

    fn save(&mut self, _: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        Ok(())
    }

    fn verify(&mut self) -> Result<(), StorageError> {
        match std::mem::replace(&mut self.0, true) {
            true => Ok(()),
            false => Err(StorageError::Lost { path: "/data".into() }),
        }
    }
}

/// A clock on which every wait ends at once.
#[cfg(feature = "sim")]
#[derive(Debug)]
struct NoWaits;

#[cfg(feature = "sim")]
impl crate::host::clock::Simulated for NoWaits {
    fn now(&self) -> crate::raft::types::Time {
        crate::host::clock::now()
    }

    fn until(&self, _: crate::raft::types::Time) -> crate::host::clock::BoxedTask {
        std::thread::yield_now();
        Box::pin(std::future::ready(()))
    }

    fn random(&self) -> u64 {
        1
    }

    fn spawn(&self, _: crate::host::clock::BoxedTask) {}

    fn thread(&self, name: &'static str, body: crate::host::clock::BoxedTask) {
        Clock::default().thread(name, body).expect("a thread");
    }

    fn after_blocking_call(&self) -> crate::host::clock::BoxedTask {
        Box::pin(std::future::ready(()))
    }
}

#[cfg(feature = "sim")]
#[tokio::test]
async fn a_failed_check_of_idle_storage_reaches_every_group() {
    let (mail, mut mailbox) = Mailbox::new(Inbox::of_driver(Clock::default()).1);
    let configs = ["g", "h"].map(|group| config(group, "a", &["a"])).to_vec();
    let clock = Clock::simulated(Arc::new(NoWaits));
    let (writer, _) = Writer::start(Box::new(LostStorage(false)), configs, mail.clone(), clock)
        .await
        .expect("it starts");

    for group in 0..2 {
        let mail = next(&mut mailbox).await;
        let Some(Mail::Input(failed, Input::PersistFailed(_, error))) = mail else {
            panic!("{mail:?}")
        };
        assert!(failed == group && error.contains("/data was deleted"), "{error}");
    }
    drop(writer);
}

/// Keeps heartbeats, and refuses calls.
#[derive(Default)]
struct HoldingTransport(Mutex<Vec<PendingHeartbeat>>);

impl Transport for HoldingTransport {
    async fn start(&self, _: Inbox) -> Result<(), TransportError> {
        Ok(())
    }
    async fn call(&self, _: Request, _: TraceContext, _: Duration) -> Result<Reply, CallError> {
        Err(CallError::Refused)
    }
    async fn stop(&self) {}
    fn send_heartbeat(&self, heartbeat: PendingHeartbeat, _: Duration) {
        self.0.lock().expect("unpoisoned").push(heartbeat);
    }
}

/// V5 (src/properties.md): a leader that has stepped down stays silent, even if a connection closes
/// much later. A heartbeat expires after `promise`. One that is resent reaches `call`, and fails as
/// `Refused`; an expired one fails as `Timeout` without a call.
#[tokio::test]
async fn an_expired_heartbeat_is_not_resent() {
    for (promise, expected) in [(TIMEOUT, CallError::Refused), (Duration::ZERO, CallError::Timeout)]
    {
        let (inbox, arrivals) = Inbox::of_driver(Clock::default());
        let (mail, mut mailbox) = Mailbox::new(arrivals);
        let transport = Arc::new(HoldingTransport::default());
        let mut calls = Calls::new(transport.clone(), 1, mail.clone(), Clock::default());

        let config = config("main", "a", &["a", "b"]);
        let state = HardState::new(DiskId(1), TIMEOUT);
        let from = Arc::new(Identity::of(&config, &state, StartId(1)));
        let gauges = Arc::new(Gauges::new(from.clone(), inbox.driver_gauges().clone()));
        let body = RequestBody::heartbeat(promise);
        let to = NodeId::new("b").expect("a name");
        let id = RequestId(1);
        let request = Request::new(from, to, id, Term(1), body);
        let timing = Timing { promise, ..Timing::default() };

        let route = Arc::new(ReplyRoute { mail, group: 0, gauges });
        calls.send(&route, request, None, crate::host::clock::now(), &timing);

        // Dropping the heartbeat simulates a closed connection.
        transport.0.lock().expect("unpoisoned").clear();
        let Some(Mail::Undelivered { request, until, .. }) = next(&mut mailbox).await else {
            panic!("it comes back")
        };

        calls.resend(&route, request, until);
        match next(&mut mailbox).await {
            Some(Mail::Input(0, Input::CallFailed { error, .. })) => assert_eq!(error, expected),
            other => panic!("{other:?}"),
        }
    }
}
