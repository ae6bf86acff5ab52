//! A deterministic simulator: real nodes and the real codec; virtual time, links, disks, clocks and
//! users. One seed gives one run, to the last event.
//!
//! | to ... | use |
//! |---|---|
//! | drive a few nodes by hand, in a test | [`Cluster`] |
//! | write a run down as a script, with its expected output | [`story`] |
//! | run clusters through faults that a seed draws | [`swarm`] |
//! | attack leases and promises at the moments that matter | [`adversary`] |
//! | cut a cluster into every connectivity graph | [`graph`] |
//! | run whole electors, with their threads and users | [`stack`] |
//! | turn a failing seed into a short story | [`shrink()`] |
//!
//! After every step the whole history is held against the properties: S for safety, E for
//! exclusiveness, D for disks, V for what must come right in time. The first property that does not
//! hold ends the run, as a [`Violation`].
//!
//! # What can go wrong
//!
//! Each seed of [`swarm`] draws its own mix of faults, most of them absent, each from a random
//! stream of its own:
//! - **Network**: loss, duplicates, reordering, and delays of up to three election timeouts. A
//!   request may arrive again up to ten timeouts later, in a later term or at a restarted process.
//!   Frames are cut short, or have bits flipped. Links are cut one way or both, flap, reset, stall
//!   while their connection stands, or are refused by a firewall. A damaged frame that could still
//!   be decoded is dropped, as the checksum of a real link would drop it.
//! - **Processes**: they die at any moment, also between a write and the messages that wait for it,
//!   and return at once or late. They pause for up to ten timeouts, and then handle all timers and
//!   messages in a burst. A suspended machine looks the same, since its clock goes on.
//! - **Disks**: slow for up to ten timeouts, full, failing with the old state, the new one or some
//!   of its bytes; one slot rots; a disk is lost altogether. No more disks are lost at once than the
//!   other members can replace (D2, D4), and an old image is restored only where others know better
//!   (D1). Two processes never share a disk: its lock prevents that.
//! - **Clocks**: any rate within the configured drift, which may change, and another reading after a
//!   reboot.
//! - **Identity**: machines of another cluster, with other timing, or that nobody added; members
//!   that are added, removed and return; other protocol versions; absurd terms; strangers.
//! - **Users**: commands of every kind at any time; work that ends at once, panics, or does not
//!   stop when it should.
//! - **Volatile storage** ([`swarm::Bias::Volatile`]): properties that rest on a stored vote or
//!   record (S1, S2, S4, L1 to L3, L5, A1, D2, E1, F1) are not promised there, and not checked.
//!
//! # What must come right
//!
//! Then the faults end, and the cluster must recover within the limits of the V properties: with a
//! frozen graph that has a quorum-connected node (V1, V2, V6), without one (V4, V5, V10), once all
//! links are healed (V11, V8, D2, V6), and in a quiet time in which restarts, returning members,
//! lost disks and old messages replace no leader (V3), transfers end in time (V7), a leader with a
//! full disk gives way (V9) and no lease lapses (V8). [`Figures`] holds what was measured. V12 has a
//! bias of its own, [`swarm::Bias::Losses`].

pub mod adversary;
pub mod check;
mod clock;
mod cluster;
mod figures;
pub mod graph;
mod log;
mod parallel;
mod rng;
pub mod shrink;
#[cfg(feature = "grpc")]
pub mod sockets;
pub mod stack;
pub mod story;
pub mod swarm;

pub use self::check::Violation;
pub use self::cluster::Cluster;
pub use self::cluster::host::Death;
pub use self::figures::Figures;
pub use self::log::Detail;
pub use self::parallel::run_parallel;
pub use self::shrink::{Shrunk, shrink};

/// The former name of `hustings::StartWhen`.
#[deprecated(note = "use `hustings::StartWhen`")]
pub type StartWhen = crate::StartWhen;

/// The former name of `run_parallel`.
#[deprecated(note = "use `run_parallel`")]
pub fn side_by_side<T: Send>(
    numbers: std::ops::Range<u64>,
    jobs: usize,
    run: &(dyn Fn(u64) -> T + Sync),
    on_result: &mut dyn FnMut(u64, T) -> bool,
) {
    run_parallel(numbers, jobs, run, on_result);
}
