//! The private methods of public types that the tools call. Each is documented where it is defined.

use super::{ApplicationEvent, RunSettings, StopReason, WorkEnd, WorkEvent};
use crate::app::settings::{Settings, Source};
use crate::member::elector::{Elector, ElectorBuilder, Leadership, WorkFailure};
use crate::raft::node::Node;
use crate::raft::promise::Promises;
use crate::raft::types::Time;
#[cfg(feature = "otlp")]
use crate::telemetry::Init;

pub trait ElectorInternals: Sized {
    fn begin_shutdown(&self, reason: StopReason);
    fn report_application(&self, event: ApplicationEvent);
    #[cfg(feature = "jobs")]
    fn declare_jobs(&self, names: &std::sync::Arc<std::collections::BTreeSet<String>>);
    #[cfg(feature = "sim")]
    fn execute(&self, order: super::Order) -> impl Future<Output = Option<Result<String, String>>>;
}

impl ElectorInternals for Elector {
    fn begin_shutdown(&self, reason: StopReason) {
        Elector::begin_shutdown(self, reason);
    }

    fn report_application(&self, event: ApplicationEvent) {
        Elector::report_application(self, event);
    }

    #[cfg(feature = "jobs")]
    fn declare_jobs(&self, names: &std::sync::Arc<std::collections::BTreeSet<String>>) {
        Elector::declare_jobs(self, names);
    }

    #[cfg(feature = "sim")]
    async fn execute(&self, order: super::Order) -> Option<Result<String, String>> {
        Elector::execute(self, order).await
    }
}

pub trait BuilderInternals: Sized {
    #[cfg(feature = "sim")]
    #[must_use]
    fn clock_rate(self, rate: u32) -> Self;
    #[cfg(feature = "service")]
    fn serve_metrics(self) -> Result<Self, String>;
    #[cfg(feature = "service")]
    #[must_use]
    fn log_leaders_of_run(self) -> Self;
}

impl BuilderInternals for ElectorBuilder {
    #[cfg(feature = "sim")]
    fn clock_rate(self, rate: u32) -> Self {
        ElectorBuilder::clock_rate(self, rate)
    }

    #[cfg(feature = "service")]
    fn serve_metrics(self) -> Result<Self, String> {
        ElectorBuilder::serve_metrics(self)
    }

    #[cfg(feature = "service")]
    fn log_leaders_of_run(self) -> Self {
        ElectorBuilder::log_leaders_of_run(self)
    }
}

pub trait LeadershipInternals: Sized {
    fn end(self, end: WorkEnd);
    fn report_work(&self, event: WorkEvent);
    fn hang(&self) -> Option<(Time, WorkFailure)>;
    fn lease_end(&self) -> Option<Time>;
    fn bootstrap_hex(&self) -> Option<String>;
    /// The time on the member's clock, which a test may simulate.
    fn now(&self) -> Time;
}

impl LeadershipInternals for Leadership {
    fn end(self, end: WorkEnd) {
        Leadership::end(self, end);
    }

    fn report_work(&self, event: WorkEvent) {
        Leadership::report_work(self, event);
    }

    fn hang(&self) -> Option<(Time, WorkFailure)> {
        Leadership::hang(self)
    }

    fn lease_end(&self) -> Option<Time> {
        Leadership::lease_end(self)
    }

    fn bootstrap_hex(&self) -> Option<String> {
        Leadership::bootstrap_hex(self)
    }

    fn now(&self) -> Time {
        self.session.lease.now()
    }
}

pub trait NodeInternals: Sized {
    fn promises(&self) -> &Promises;
}

impl NodeInternals for Node {
    fn promises(&self) -> &Promises {
        Node::promises(self)
    }
}

pub trait SettingsInternals: Sized {
    fn run(&self) -> &RunSettings;
    fn run_mut(&mut self) -> &mut RunSettings;
    fn source_of(&self, key: &str) -> Source;
    #[cfg(feature = "service")]
    fn record_failed_start(
        &self,
        error: &crate::member::elector::BoxError,
    ) -> impl Future<Output = ()>;
}

impl SettingsInternals for Settings {
    fn run(&self) -> &RunSettings {
        &self.run
    }

    fn run_mut(&mut self) -> &mut RunSettings {
        &mut self.run
    }

    fn source_of(&self, key: &str) -> Source {
        Settings::source_of(self, key)
    }

    #[cfg(feature = "service")]
    fn record_failed_start(
        &self,
        error: &crate::member::elector::BoxError,
    ) -> impl Future<Output = ()> {
        Settings::record_failed_start(self, error)
    }
}

#[cfg(feature = "otlp")]
pub trait InitInternals: Sized {
    #[must_use]
    fn without_default_endpoint(self) -> Self;
    fn check_for_endpoint() -> bool;
}

#[cfg(feature = "otlp")]
impl InitInternals for Init {
    fn without_default_endpoint(self) -> Self {
        Init::without_default_endpoint(self)
    }

    fn check_for_endpoint() -> bool {
        Init::check_for_endpoint()
    }
}
