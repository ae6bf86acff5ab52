//! Waits for leadership, and sets the member's willingness to lead. All work of a term shares one
//! `Guard` from the driver.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::{
    Elector, LeadError, Leadership, STATUS_LEN_MAX, StartWhen, StatusError, caller_context,
};
use crate::host::secrets::without_passwords;
use crate::member::driver::{Command, Handle};
use crate::member::work::guard::{Delivery, Guard};
use crate::member::work::link::Message;
use crate::member::work::session::OwnedSession;
use crate::raft::types::truncated;

impl Elector {
    /// Use this instead of `Service` if the work is not a future, and you stop it yourself.
    ///
    /// Waits until this node leads, and returns its leadership: by default once no other node can
    /// lead ([`StartWhen::Exclusive`]).
    ///
    /// A member is *willing* to lead while such a call waits, or its leadership is in use. An
    /// unwilling member still votes, but campaigns last and hands leadership to a willing one.
    ///
    /// Dropping the returned leadership resigns in the background. If the work has failed, call
    /// [`Leadership::fail`] instead. A program that is about to end should await
    /// [`Elector::shutdown`] first.
    ///
    /// This forces no election; [`Elector::campaign_now`] does. Calls that overlap share one
    /// leadership. Once the work of a term has ended, a new call waits for the next term.
    ///
    /// # Errors
    /// [`LeadError::Stopped`].
    ///
    /// # Cancel safety
    /// Cancel safe: a dropped call no longer waits for leadership, and holds none.
    pub async fn campaign(&self) -> Result<Leadership, LeadError> {
        let when = self.shared.options.start_when;
        let guard = self.await_valid_guard(when).await?;
        let owner = OwnedSession::of_handles(
            &self.shared.handle.link,
            guard,
            self.shared.options.work_timeout,
        );
        self.shared.sessions.add(owner.session(), false);
        Ok(Leadership::owning(owner, self.shared.handle.clone(), when))
    }

    /// Makes this node campaign at once, instead of when its election timeout ends. Does not wait
    /// for the outcome.
    ///
    /// Voters that hear a leader refuse, with a reason that [`Elector::explain`] shows, and this
    /// node follows that leader again at its next heartbeat. Nothing happens if it leads, campaigns
    /// already, has no vote, is drained or is a witness. To move leadership, call
    /// [`Elector::transfer_to`] on the leader. In the trace, the election links to the caller's
    /// current span.
    ///
    /// # Errors
    /// [`LeadError::Stopped`].
    pub fn campaign_now(&self) -> Result<(), LeadError> {
        let command = Command::Campaign { context: caller_context() };
        if self.shared.handle.send(command) { Ok(()) } else { Err(LeadError::Stopped) }
    }

    /// Sets whether the application is healthy enough to lead. An unfit member votes, but campaigns
    /// last. If it leads, it hands over to a fit member that is waiting to lead, even while its
    /// work runs, once both states have lasted for the shortest election timeout. Without such a
    /// member, it keeps leading and working. `why` is a short reason (`warming up`) of at most
    /// [`STATUS_LEN_MAX`] bytes, for the log and the trace.
    ///
    /// A member is fit by default. To keep all work off a member, use [`Elector::drain`].
    ///
    /// # Errors
    /// [`StatusError`] if `why` is too long or the elector has stopped. Nothing has changed then.
    pub fn set_fit(&self, fit: bool, why: impl AsRef<str>) -> Result<(), StatusError> {
        let why = why.as_ref();
        if why.len() > STATUS_LEN_MAX {
            return Err(StatusError::TooLong { len: why.len(), max: STATUS_LEN_MAX });
        }

        // The reason is often a health check's error. A mask may be longer than its password.
        let why = truncated(&without_passwords(why), STATUS_LEN_MAX).to_owned();
        let command = Command::SetFit { fit, why };
        if self.shared.handle.send(command) { Ok(()) } else { Err(StatusError::Stopped) }
    }

    /// Waits for a guard whose lease is still valid. If this future is dropped, the guard goes to
    /// the next waiting call.
    pub(super) async fn await_valid_guard(&self, when: StartWhen) -> Result<Arc<Guard>, LeadError> {
        loop {
            let guard = self.await_guard(when).await?;
            // If the runtime was blocked, the lease may have ended before the guard arrived.
            if guard.lease.holds(guard.lease.now()) {
                return Ok(guard);
            }
        }
    }

    async fn await_guard(&self, when: StartWhen) -> Result<Arc<Guard>, LeadError> {
        let (caller, delivery) = oneshot::channel();
        self.shared.handle.send(Command::Lead { when, caller });

        // If this future is dropped, the driver must learn that the call no longer waits.
        let mut pending = PendingCampaign { handle: &self.shared.handle, delivery: Some(delivery) };
        let delivered = match &mut pending.delivery {
            Some(delivery) => delivery.await,
            None => return Err(LeadError::Stopped),
        };
        pending.delivery = None;

        let delivered = delivered.map_err(|_| LeadError::Stopped)?;
        delivered.election_known().await;
        delivered.accept().ok_or(LeadError::Stopped)
    }
}

/// A call that waits for leadership. Dropping it early notifies the driver.
struct PendingCampaign<'a> {
    handle: &'a Handle,
    /// `None` once the driver has answered.
    delivery: Option<oneshot::Receiver<Delivery>>,
}

impl Drop for PendingCampaign<'_> {
    fn drop(&mut self) {
        // Close the channel first, so that the driver sees which call is gone.
        if self.delivery.take().is_some() {
            self.handle.link.send(Message::Changed);
        }
    }
}
