//! What the CLI, the tests and the benchmarks of this repository need beyond the API. **It is not
//! part of the API:** any release may change it.

#![allow(missing_docs, reason = "each item is documented where it is defined")]

mod methods;

#[cfg(feature = "jobs")]
pub use crate::app::jobs::{
    attempt::{Attempt, Ending},
    plan::Plan,
    scheduler::{defers_stop, record_orphaned_attempts, schedule},
};
pub use crate::app::settings::{keys::Key, run::RunSettings};
pub use crate::host::logging;
pub use crate::host::storage::file::{recovery, slot};
pub use crate::host::storage::memory::VolatileStorage;
pub use crate::member::driver::StopReason;
pub use crate::member::work::news::{ApplicationEvent, WorkEnd, WorkEvent};
pub use crate::member::work::running::Overrun;
pub use crate::member::work::session::{own_time::OWN_TIME_DEFAULT, stuck::CANCEL_LIMIT};
#[cfg(any(feature = "tls", feature = "otlp-tls"))]
pub use crate::net::transport::crypto::ring_provider::ring_provider;
pub use crate::observe::gauges::Gauges;
pub use crate::observe::observer::announcements::InternalNotice;
pub use crate::observe::observer::command::{UserCommand, UserCommandKind};
pub use crate::observe::observer::explain::recent::Recent;
pub use crate::observe::observer::log::Log;
pub use crate::observe::observer::sample::{HeartbeatSample, SampleKind};
pub use crate::observe::status::order::Order;
pub use crate::raft::{promise, quorum};
#[cfg(feature = "telemetry")]
pub use crate::telemetry::bridge::TRACING_OPENTELEMETRY_VERSION;
#[cfg(feature = "otlp")]
pub use crate::telemetry::otlp::{backend_proxy, check_system_cas};
#[cfg(feature = "_internals")]
pub use crate::{
    member::driver::bench::Watch, net::transport::grpc::address::check_address,
    telemetry::otlp::check_settings,
};
pub use methods::*;

pub const JOURNAL_VERSION: u64 = crate::observe::journal::JOURNAL_VERSION;
pub const QUEUE_MAX: usize = crate::observe::journal::QUEUE_MAX;
pub const RECORD_LEN_MAX: usize = crate::net::wire::RECORD_LEN_MAX;
pub const TARGET: &str = crate::observe::observer::log::TARGET;
#[cfg(feature = "telemetry")]
pub const OPENTELEMETRY_VERSION: &str = crate::telemetry::OPENTELEMETRY_VERSION;
#[cfg(feature = "telemetry")]
pub const SCOPE: &str = crate::telemetry::SCOPE;

#[must_use]
pub fn nanos(duration: std::time::Duration) -> u64 {
    crate::raft::types::nanos(duration)
}

/// The enums of codes that statuses, journals and spans have.
pub mod codes {
    pub use crate::observe::code::Code;
    pub use crate::observe::codes::*;
    pub use crate::raft::codes::Coded;
    pub use crate::raft::event::{
        Alarm, LeadershipEnd, LossOfLeader, Outcome, Revocation, TransferCause, Trigger,
    };
    pub use crate::raft::message::{HandoverReason, Reason, Willingness};
}

/// The table of conditions, for `hustings-trace`.
pub mod conditions {
    pub use crate::observe::conditions::table::*;
}

/// The reports of a member, as observers receive them and as journals and spans record them.
pub mod reports {
    pub use crate::observe::reports::*;
}

/// The built-in transport, and the clients of a member's port.
#[cfg(feature = "grpc")]
pub mod grpc {
    pub use crate::net::transport::grpc::config::GrpcConfig;
    pub use crate::net::transport::grpc::security::Security;
    pub use crate::net::transport::grpc::transport::GrpcTransport;

    pub mod status {
        pub use crate::net::transport::grpc::status::*;
    }

    pub mod download {
        pub use crate::net::transport::grpc::download::*;
    }
}

#[cfg(feature = "sim")]
pub mod sim {
    pub use crate::sim::*;
}

#[cfg(feature = "telemetry")]
pub mod registry {
    pub use crate::telemetry::registry::*;
}

#[cfg(feature = "agent")]
pub mod conventions {
    pub use crate::app::agent::conventions::*;
}
