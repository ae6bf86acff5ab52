//! Tests of `hustings::agent`: its tasks, spans and metrics, and `FenceLayer`, which accepts HTTP
//! requests only from the newest leader.

mod content;
mod costs;
mod fence_layer;
mod leadership;
mod metrics;
mod propagation;
mod retries;
mod setup;
mod spans;
mod state;
mod steps;
mod stored_attempts;
mod successor;
