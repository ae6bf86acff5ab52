//! Tests of this library's rules beyond the Raft paper, each on a single node.
//!
//! Labels such as S3 name the rules in `src/properties.md`: S safety, L log, A adoption, D disks, E
//! exclusiveness, V liveness.

mod contention;
mod controls;
mod disks;
mod distance;
mod durability;
mod extremes;
mod leadership;
mod learning;
mod lease;
mod lives;
mod membership;
mod promises;
mod replication;
mod returned_disks;
mod slow_votes;
mod strangers;
mod timing;
