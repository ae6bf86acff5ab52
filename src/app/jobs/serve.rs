//! The job of a `Requests`. It has one attempt for each leadership, which a failing check does not
//! end: the open requests share that attempt's `Leadership`.

use std::sync::Arc;
use std::time::Duration;

use super::health::HealthWatch;
use super::{WorkFuture, log};
use crate::member::elector::request_gate::check::Health;
use crate::member::elector::request_gate::{Pass, RequestGate};
use crate::member::elector::{BoxError, Elector, GiveUp, Leadership, LossCause};
use crate::member::work::session::requests::RequestsState;
use crate::member::work::watchdog;

/// With `StartWhen::Elected`, the job checks this often whether the lease is exclusive yet.
const EXCLUSIVE_CHECK_INTERVAL: Duration = Duration::from_millis(10);

pub(super) type SetUp = Arc<dyn Fn(Leadership) -> WorkFuture + Send + Sync>;

/// A set-up's error. It stays the source, so that a `GiveUp` or a fence's refusal is still found.
#[derive(Debug, thiserror::Error)]
#[error("its set-up failed")]
struct SetUpFailed(#[source] BoxError);

/// Closes the gate when the attempt ends, also if the scheduler drops it.
struct Server<'a> {
    lead: &'a Leadership,
    gate: &'a RequestGate,
    /// `None` once the job was asked to stop.
    pass: Option<Arc<Pass>>,
    state: RequestsState,
}

/// Admits requests until the scheduler asks the job to stop, and then waits for the open ones.
pub(super) async fn run(
    lead: Leadership,
    elector: Elector,
    health: HealthWatch,
    set_up: Option<SetUp>,
) -> Result<(), BoxError> {
    if !lead.session.is_of(&elector.driver().0.link) {
        let cause = "job \"requests\" was made for another elector: make a `Requests` for each";
        return Err(GiveUp::new(cause).into());
    }

    let (pass, mut all_ended) = Pass::new(lead.clone());
    let requests = Arc::downgrade(&pass);
    let mut server = Server::new(&lead, elector.request_gate(), pass);
    tokio::select! {
        biased;
        _ = lead.lost() => {}
        error = server.follow(health, set_up) => return Err(error.into()),
    }

    server.pass = None;
    if lead.holds_lease() {
        server.set(RequestsState::Stopping);
        let _cut_off = OnDrop(|| warn_of_open_requests(&lead, requests.strong_count()));
        tokio::select! {
            biased;
            _ = &mut all_ended => return Ok(()),
            _ = lead.lease_lost() => {}
        }
    }

    // E15: a leader that has stepped down gives up its lease when this job ends. An open request
    // may still be in a call that has the lease's `valid_until` as its deadline.
    let lease = &lead.session.lease;
    if let Some(LossCause::Ended(_)) = lease.loss() {
        server.set(RequestsState::Ended);
        tokio::select! {
            biased;
            _ = all_ended => {}
            () = watchdog::until(lease.lapses_at(), lease.clock()) => {}
        }
    }
    Ok(())
}

impl<'a> Server<'a> {
    fn new(lead: &'a Leadership, gate: &'a RequestGate, pass: Arc<Pass>) -> Server<'a> {
        lead.session.report_requests(&RequestsState::Starting);
        Server { lead, gate, pass: Some(pass), state: RequestsState::Starting }
    }

    /// Opens and closes the gate as the health check says. Returns only if the set-up fails.
    async fn follow(&mut self, mut health: HealthWatch, mut set_up: Option<SetUp>) -> SetUpFailed {
        let clock = self.lead.session.lease.clock();
        while !self.lead.is_exclusive() {
            watchdog::until(clock.now() + EXCLUSIVE_CHECK_INTERVAL, clock).await;
        }

        loop {
            // While the check fails, the set-up would fail too, and on every member in turn.
            if let Some(set_up) = set_up.take_if(|_| health.latest() == Health::Passing) {
                self.set(RequestsState::SettingUp);
                if let Err(error) = set_up(self.lead.clone()).await {
                    return SetUpFailed(error);
                }
                self.lead.session.end_set_up();
            }

            self.set(match health.current() {
                Health::Passing if set_up.is_some() => continue,
                Health::Unknown => RequestsState::Starting,
                Health::Passing => RequestsState::Admitted,
                Health::Failing { error, .. } => RequestsState::CheckFailing(error),
            });
            health.changed().await;
        }
    }

    fn set(&mut self, state: RequestsState) {
        let is_open = state == RequestsState::Admitted;
        if state != self.state {
            self.lead.session.report_requests(&state);
            self.state = state;
        }

        // Last, because this wakes the scheduler, which reads the state.
        self.gate.set(self.pass.clone().filter(|_| is_open));
    }
}

impl Drop for Server<'_> {
    fn drop(&mut self) {
        self.set(RequestsState::Ended);
    }
}

struct OnDrop<F: FnMut()>(F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

fn warn_of_open_requests(lead: &Leadership, count: usize) {
    if count > 0 {
        let text = format!(
            "open requests were cut off in a handover: {count}. Raise the drain_limit or \
             `Requests::finish_within`, and end an endless stream when `lost` returns"
        );
        log::warn(&lead.session, text);
    }
}
