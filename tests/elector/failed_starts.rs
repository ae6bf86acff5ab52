//! A start that fails in the application's own transport or storage carries the cause.

use std::time::Duration;

use hustings::elector::{Elector, ElectorBuilder};
use hustings::internal::VolatileStorage;
use hustings::message::{CallError, Reply, Request};
use hustings::record::HardState;
use hustings::storage::{Storage, StorageError};
use hustings::transport::memory::MemoryNetwork;
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::{GroupId, TraceContext};

use crate::support::bench::node;

#[derive(Debug)]
struct Panicking;

impl Panicking {
    fn panic() -> ! {
        panic!("cannot reach redis://app:hunter2@cache")
    }
}

impl Transport for Panicking {
    async fn start(&self, _: Inbox) -> Result<(), TransportError> {
        Panicking::panic()
    }

    async fn call(&self, _: Request, _: TraceContext, _: Duration) -> Result<Reply, CallError> {
        Err(CallError::Closed)
    }

    async fn stop(&self) {}
}

impl Storage for Panicking {
    fn load(&mut self, _: &GroupId) -> Result<Option<HardState>, StorageError> {
        Panicking::panic()
    }

    fn save(&mut self, _: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        Ok(())
    }
}

fn single() -> ElectorBuilder {
    Elector::builder().cluster("test").node("a").members(["a"]).expect_members(1)
}

#[tokio::test]
async fn a_panic_during_the_start_is_named_without_its_password() {
    let in_transport = single().transport(Panicking).storage(VolatileStorage::new());
    let in_storage = single().transport(MemoryNetwork::new(0).transport(&node("a")));

    for builder in [in_transport, in_storage.storage(Panicking)] {
        let error = builder.start().await.expect_err("it panics").to_string();
        assert!(error.contains("it panicked: cannot reach redis://app:"), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}
