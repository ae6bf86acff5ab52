//! The settings that most members need.

use std::path::PathBuf;
use std::time::Duration;

use super::{ElectorBuilder, StorageKind};
#[cfg(doc)]
use crate::member::elector::Elector;
use crate::member::work::choices::OnStall;
#[cfg(doc)]
use crate::raft::config::Timing;

impl ElectorBuilder {
    /// The cluster's name. Required. Two clusters that can reach each other need different names.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.cluster = Some(name.into());
        self
    }

    /// This member's name, one of [`ElectorBuilder::peers`]. Required.
    pub fn node(mut self, name: impl Into<String>) -> Self {
        self.node = Some(name.into());
        self
    }

    /// The address to listen on, such as `0.0.0.0:7300`. Required with the built-in transport.
    /// With a custom one, it is opened only after `serve_admin`.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// Lists every member, this one included, with its address. Required, here or by
    /// [`ElectorBuilder::members`].
    ///
    /// The cluster is bootstrapped with these names at its first start. After that the stored
    /// membership record determines the members, and this list only supplies addresses that
    /// [`Elector::add_member`] has not replaced. A member with an empty disk accepts only a leader
    /// that is on this list.
    pub fn peers<N: Into<String>, A: Into<String>>(
        mut self,
        peers: impl IntoIterator<Item = (N, A)>,
    ) -> Self {
        self.peers =
            peers.into_iter().map(|(node, address)| (node.into(), Some(address.into()))).collect();
        self.statefulset = None;
        self
    }

    /// Keeps the term, vote and membership in this directory, which this node must not share.
    /// Required, unless [`ElectorBuilder::volatile`] or [`ElectorBuilder::storage`] is set.
    ///
    /// Use a local disk, and a path that no cleanup deletes; a path below `/tmp` causes a warning.
    /// If the directory is deleted while the member runs, the member writes its state again. It
    /// notices the deletion within ten seconds, and before it treats another write as durable.
    pub fn data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.storage = Some(StorageKind::Directory(directory.into()));
        self
    }

    /// Keeps the leader and its work running through pauses of up to `longest`, whether of the
    /// leader, of other members or of the network. **This is the recommended way to set the
    /// timing.** The default of two seconds suits most services. Give all members the same value;
    /// you can change it in a rolling restart.
    ///
    /// The timing becomes [`Timing::tolerating`], and heartbeats never speed up. Liveness,
    /// readiness and the limits for a stalled disk tolerate the same pause. `longest` is added to
    /// [`work_timeout`](Self::work_timeout) and [`remove_after`](Self::remove_after).
    ///
    /// Refused connections count as a pause too, so the work survives the restart of a proxy.
    ///
    /// A handover still takes milliseconds. After a crash or the loss of a host, work resumes when
    /// the old lease has ended, which takes 2.6 s for a tolerance of 2 s. Work that sends a fencing
    /// token with every write can skip that wait after a crash with
    /// [`start_when`](Self::start_when), which implies [`early_election`](Self::early_election).
    ///
    /// The start fails if `longest` is below [`TOLERANCE_MIN`](crate::config::TOLERANCE_MIN) or
    /// above [`TOLERANCE_MAX`](crate::config::TOLERANCE_MAX). If you also set a
    /// [`timing`](Self::timing) or [`fastest_heartbeat`](Self::fastest_heartbeat), that setting is
    /// used, and the start fails unless it tolerates the pause.
    pub fn tolerate_pauses(mut self, longest: Duration) -> Self {
        self.tolerance = Some(longest);
        self
    }

    /// Sets a value that this member publishes while it leads, such as its address for clients; at
    /// most [`ADVERTISED_LEN_MAX`](crate::message::ADVERTISED_LEN_MAX) bytes. Each member receives
    /// it with the leader's first heartbeat, and returns it from [`Elector::leader`]. The next
    /// leader advertises its own.
    pub fn advertise(mut self, text: impl Into<String>) -> Self {
        let text: String = text.into();
        self.options.advertised = (!text.is_empty()).then(|| text.into());
        self
    }

    /// Limits how long work may take to stop when asked, before it is dropped. Default 10 s: set it
    /// above your longest job, and the platform's grace period above that.
    pub fn drain_limit(mut self, limit: Duration) -> Self {
        self.options.drain_limit = limit;
        self
    }

    /// Sets the stall timeout. Work that does not call
    /// [`Leadership::alive`](crate::Leadership::alive) within `limit` is stalled: that is logged at
    /// `WARN` repeatedly, [`Elector::readiness`] has `"working":"stalled"`, and `then` decides
    /// whether the leader hands over.
    ///
    /// By default there is no timeout, since only you know how long an operation may take. Choose
    /// several times the longest: a false alarm may cost a change of leader. The minimum is 10 ms.
    /// The time of [`tolerate_pauses`](ElectorBuilder::tolerate_pauses) is added.
    pub fn work_timeout(mut self, limit: Duration, then: OnStall) -> Self {
        self.options.work_timeout = Some((limit.max(Duration::from_millis(10)), then));
        self
    }
}
