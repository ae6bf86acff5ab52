//! Groups spread evenly after a first start, and with `rebalance_after` also after restarts.
#![cfg(all(feature = "sim", feature = "grpc"))]
#![allow(clippy::print_stdout, reason = "a failed test shows its seed")]

mod first_start;
mod rebalance;
mod shards;
