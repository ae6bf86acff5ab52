//! A storage that fails, a transport that shifts clocks, and an observer that records.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock};
use std::time::Duration;

use hustings::event::{Event, EventKind};
use hustings::internal::{Gauges, HeartbeatSample, InternalNotice, SampleKind};
use hustings::message::{CallError, Reply, ReplyBody, Request};
use hustings::observer::{Notice, Observer};
use hustings::record::HardState;
use hustings::storage::{Storage, StorageError};
use hustings::transport::memory::MemoryTransport;
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::{GroupId, TraceContext};

use super::brake::Brake;
use super::waiting::wait_for;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Call {
    Save,
    Settle,
    Verify,
    StartOver,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Fault {
    Fails,
    Panics,
    /// Blocks its thread, so it needs real time.
    Hangs,
}

/// The faults of one storage. Clones share them.
#[derive(Clone, Default)]
pub struct Faults {
    active: Arc<Mutex<Vec<(Call, Fault)>>>,
    changed: Arc<Condvar>,
    started_over: Arc<AtomicUsize>,
    hung: Arc<AtomicUsize>,
}

impl Faults {
    pub fn wrap<S: Storage>(&self, storage: S) -> FaultyStorage<S> {
        FaultyStorage(storage, self.clone())
    }

    pub fn set(&self, calls: &[Call], fault: Fault) {
        *self.active.lock().unwrap() = calls.iter().map(|call| (*call, fault)).collect();
        self.changed.notify_all();
    }

    pub fn clear(&self) {
        self.set(&[], Fault::Fails);
    }

    /// The number of successful calls of `start_over`.
    pub fn started_over(&self) -> usize {
        self.started_over.load(Ordering::SeqCst)
    }

    /// The number of calls that have blocked.
    pub fn hung(&self) -> usize {
        self.hung.load(Ordering::SeqCst)
    }

    fn check(&self, call: Call) -> Result<(), StorageError> {
        let hangs = |active: &mut Vec<_>| active.contains(&(call, Fault::Hangs));
        let mut active = self.active.lock().unwrap();
        if hangs(&mut active) {
            self.hung.fetch_add(1, Ordering::SeqCst);
        }

        let active = self.changed.wait_while(active, hangs).unwrap().clone();
        assert!(!active.contains(&(call, Fault::Panics)), "on purpose");
        if active.contains(&(call, Fault::Fails)) {
            return Err(StorageError::Other("input/output error".to_owned()));
        }
        Ok(())
    }
}

/// A failed call does not reach the inner storage.
pub struct FaultyStorage<S>(S, Faults);

impl<S: Storage> Storage for FaultyStorage<S> {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.0.load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.1.check(Call::Save).and_then(|()| self.0.save(states))
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.1.check(Call::Settle).and_then(|()| self.0.settle())
    }

    fn verify(&mut self) -> Result<(), StorageError> {
        self.1.check(Call::Verify).and_then(|()| self.0.verify())
    }

    fn start_over(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.1.check(Call::StartOver).and_then(|()| self.0.start_over(states))?;
        self.1.started_over.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    fn is_volatile(&self) -> bool {
        self.0.is_volatile()
    }
}

/// A transport that rewrites the wall clock in replies, because members in one process share a
/// clock.
pub struct ShiftedClocks(pub MemoryTransport, pub fn(&Request, Duration) -> Duration);

impl Transport for ShiftedClocks {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.0.start(inbox).await
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let mut reply = self.0.call(request.clone(), context, deadline).await?;
        if let ReplyBody::Append { clock: Some(clock), .. } = &mut reply.body {
            *clock = self.1(&request, *clock);
        }
        Ok(reply)
    }

    async fn stop(&self) {
        self.0.stop().await;
    }
}

/// An observer that keeps what it gets, and blocks in each event while its brake is set.
#[derive(Clone, Default)]
pub struct Recorder {
    pub brake: Brake,
    pub events: Arc<Mutex<Vec<Event>>>,
    pub gauges: Arc<OnceLock<Arc<Gauges>>>,
    /// The times between received heartbeats, of those that were sampled.
    pub intervals: Arc<Mutex<Vec<Duration>>>,
}

impl Recorder {
    pub fn events(&self) -> Vec<Event> {
        self.events.lock().unwrap().clone()
    }

    pub fn saw(&self, what: impl Fn(&EventKind) -> bool) -> bool {
        self.events.lock().unwrap().iter().any(|event| what(&event.kind))
    }

    pub fn gauges(&self) -> &Gauges {
        wait_for("the gauges", || self.gauges.get())
    }
}

impl Observer for Recorder {
    fn observe(&mut self, event: &Event) {
        self.brake.pass();
        self.events.lock().unwrap().push(event.clone());
    }

    fn notice(&mut self, notice: &Notice) {
        match notice {
            Notice::Internal(InternalNotice::Gauges(gauges)) => {
                self.gauges.set(gauges.clone()).expect("they come once");
            }
            Notice::Internal(InternalNotice::Heartbeat(HeartbeatSample {
                kind: SampleKind::Received { interval: Some(interval), .. },
                ..
            })) => self.intervals.lock().unwrap().push(*interval),
            _ => {}
        }
    }
}
