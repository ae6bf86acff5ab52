//! A deterministic simulator that tests the protocol itself, whereas `testing` tests your
//! application.
//!
//! Nodes and the codec are real. Time, links, disks, clocks and users (the applications on the
//! nodes) are simulated. The same seed always gives the same events.
//!
//! | to ... | use |
//! |---|---|
//! | drive a few nodes by hand, in a test | [`Cluster`] |
//! | script a scenario, with its expected output | [`story`] |
//! | run a cluster under a random mix of faults | [`swarm`] |
//! | inject faults at the moments when leases are most at risk | [`adversary`] |
//! | partition a cluster in every possible way | [`graph`] |
//! | run whole electors, with their threads and users | [`stack`] |
//! | reduce a failing seed to a short script | [`shrink()`] |
//!
//! The rules of `src/properties.md` are checked after every step: S for elections, L and A for the
//! membership record, D for disks, E for leases, F for fencing tokens, V for liveness. The first
//! [`Violation`] ends the run. *True time* is the simulator's own clock, which no node can read.
//!
//! # Seeds
//!
//! In every simulator, the seed also decides how the members are configured:
//!
//! | ten billion seeds from | settings | round trips |
//! |---|---|---|
//! | `10_000_000_000` | the defaults of `Service` and `hustings run` | steady, equal or uneven, up to the limit of V1 |
//! | `20_000_000_000` | each other timing of the manual, in turn | the same |
//! | `30_000_000_000` | the defaults | 1 ms |
//! | `40_000_000_000` | the defaults | 150 ms |
//! | `50_000_000_000` | the defaults, with [mistakes and their undoing](#mistakes) | as in the first range |
//!
//! These clusters have up to nine members, some with witnesses, and their failovers are timed
//! (V15). All other seeds run a timing without a pause tolerance, on a near network.
//!
//! In the tests, half of the seeds run the defaults at steady distances, and half of those also
//! draw mistakes. A quarter run the manual's other timings, and a quarter the timing without a
//! tolerance. The adversary runs more of the last kind.
//!
//! # Faults
//!
//! Each seed of [`swarm`] enables a few of these faults, each with its own random stream:
//! - **Network**: loss, duplicates, reordering, and delays of up to three election timeouts. A
//!   request may be replayed up to ten timeouts later, in a later term or to a restarted process.
//!   Frames are truncated, or have bits flipped. Links are cut one way or both, flap, reset, stall
//!   while their connection stays open, or are refused by a firewall. A damaged frame that could
//!   still be decoded is dropped, as the checksum of a real link would drop it.
//! - **Processes**: they die at any moment, also between a write and the messages that wait for it,
//!   and return at once or late. They pause for up to ten timeouts, and then handle all timers and
//!   messages in a burst. A suspended machine looks the same, since its clock goes on.
//! - **Disks**: slow for up to ten timeouts, full, or failing with the old state, the new one or a
//!   torn write; bit rot in one slot; loss of the disk. No more disks are lost at once than the
//!   other members can readmit (D2, D4), and a backup is restored only if others know of a later
//!   start (D1). Two processes never share a disk: its lock prevents that.
//! - **Clocks**: any rate within the configured drift, which may change, and another reading after a
//!   reboot.
//! - **Identity**: hosts of another cluster, with other timing, or never added; members that are
//!   added, removed and return; other protocol versions; implausible terms; unknown senders.
//! - **Users**: commands of every kind at any time; work that ends at once, panics, or does not
//!   stop when it should.
//! - **Volatile storage** ([`swarm::Bias::Volatile`]): properties that rest on a stored vote or
//!   record (S1, S2, S4, L1 to L3, L5, A1, D2, F1) are not guaranteed there, and not checked.
//!
//! # Mistakes
//!
//! In the seeds from `50_000_000_000`, an operator also makes mistakes and undoes them. A former disk
//! returns after a wipe, a restore or a replacement, or a wrong timing is rolled out and rolled
//! back. This hits a follower, the leader or each member in turn, also during other faults.
//! [`stack::operate`] adds wrong flags.
//!
//! # Recovery
//!
//! Then the faults end, and the cluster must recover within the limits of the V rules: in a fixed
//! partition with a quorum-connected node (V1, V2, V6), in one without (V4, V5, V10), and once all
//! links are healed (V11, V8, D2, V17, V6). Finally, restarts, returning members, lost disks and old
//! messages must not replace the leader (V3), transfers must end in time (V7), a leader with a full
//! disk must resign (V9) and no lease may lapse (V8). [`Figures`] holds the measured times. V12 is
//! tested by [`swarm::Bias::Losses`].

pub mod adversary;
pub mod check;
mod clock;
mod cluster;
mod environment;
mod figures;
pub mod graph;
mod host;
mod log;
mod member;
mod options;
mod parallel;
mod rng;
pub mod shrink;
#[cfg(feature = "grpc")]
pub mod sockets;
pub mod stack;
pub mod story;
pub mod swarm;

#[doc(no_inline)]
pub use self::check::Violation;
pub use self::cluster::Cluster;
pub use self::figures::Figures;
pub use self::host::Death;
pub use self::log::Detail;
pub use self::parallel::run_parallel;
#[doc(no_inline)]
pub use self::shrink::{Shrunk, shrink};
