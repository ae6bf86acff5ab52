//! The rules of this library beyond the paper: one test each for what a single node can show.
//!
//! The letters are those of the properties: S safety, L log, A adoption, D disks, E exclusiveness.

mod contention;
mod disks;
mod durability;
mod extremes;
mod leadership;
mod learning;
mod lease;
mod lives;
mod membership;
mod promises;
mod replication;
mod slow_votes;
mod strangers;
mod timing;
