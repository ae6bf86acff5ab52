//! Groups spread evenly after a first start, and with `rebalance_after` also after restarts.
#![cfg(all(feature = "sim", feature = "grpc"))]

mod first_start;
mod rebalance;
mod shards;
