//! Runs electors over gRPC on simulated sockets, on the clock of the current tokio runtime.
//!
//! [`stack`](super::stack) only delivers or drops messages. Sockets have more failure modes: a name
//! moves to another address, a connection stalls, is reset or refused, and unknown clients connect.
//! Implement [`Sockets`] to plug in a socket simulator, as `tests/turmoil` does.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::clock::Clock;
use super::rng::Rng;
use crate::host::clock::{self, BoxedTask, Simulated};
use crate::host::sync::{Arc, Mutex};
use crate::member::elector::ElectorBuilder;
use crate::net::transport::grpc::net::Net;
pub use crate::net::transport::grpc::net::{Answer, Connection, Listening, Sockets};
use crate::raft::types::Time;

/// The default maximum duration of a storage call.
const DISK_MAX: Duration = Duration::from_millis(2);

tokio::task_local! {
    /// The tasks on the same simulated thread as the current one.
    static THREAD: Arc<Mutex<JoinSet<()>>>;
}

/// The simulated environment of one elector: clock, random numbers, disk latency and sockets.
#[derive(Debug, Clone)]
pub struct Machine {
    /// The seed of its random numbers.
    pub seed: u64,
    /// The clock's drift in parts per million; positive is fast.
    pub clock_ppm: i32,
    /// The duration of a storage call. Zero means a random duration of up to 2 ms.
    pub disk_takes: Duration,
    /// The simulated name resolution and sockets.
    pub sockets: Arc<dyn Sockets>,
}

impl Machine {
    /// Configures `builder` to run on this machine, with the built-in gRPC transport.
    ///
    /// The elector's threads become tasks of the current tokio runtime, and it uses that runtime's
    /// clock, which may be paused.
    pub fn carry(self, builder: ElectorBuilder) -> ElectorBuilder {
        let process = Process {
            boot: Instant::now(),
            clock: Clock::new(Time::ZERO, Time(1), self.clock_ppm),
            rng: Mutex::new(Rng::stream(self.seed, "process")),
            disk_takes: self.disk_takes,
        };
        builder.clock(clock::Clock::simulated(Arc::new(process))).net(Net::simulated(self.sockets))
    }
}

#[derive(Debug)]
struct Process {
    boot: Instant,
    clock: Clock,
    rng: Mutex<Rng>,
    disk_takes: Duration,
}

impl Simulated for Process {
    fn now(&self) -> Time {
        self.clock.read(Time::ZERO + self.boot.elapsed())
    }

    fn until(&self, at: Time) -> BoxedTask {
        match self.clock.when(at) {
            Time::NEVER => Box::pin(std::future::pending()),
            at => Box::pin(tokio::time::sleep_until(self.boot + at.since(Time::ZERO))),
        }
    }

    fn random(&self) -> u64 {
        self.rng.lock().next_u64()
    }

    fn spawn(&self, task: BoxedTask) {
        let Ok(thread) = THREAD.try_with(Arc::clone) else {
            tokio::spawn(task);
            return;
        };
        let mut tasks = thread.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(THREAD.scope(thread.clone(), task));
    }

    fn thread(&self, _: &'static str, body: BoxedTask) {
        let thread: Arc<Mutex<JoinSet<()>>> = Arc::default();
        tokio::spawn(async move {
            THREAD.scope(thread.clone(), body).await;
            let mut tasks = std::mem::take(&mut *thread.lock());
            tasks.shutdown().await;
        });
    }

    fn after_blocking_call(&self) -> BoxedTask {
        if !self.disk_takes.is_zero() {
            return Box::pin(tokio::time::sleep(self.disk_takes));
        }
        let mut rng = self.rng.lock();
        Box::pin(tokio::time::sleep(rng.between((Duration::ZERO, DISK_MAX))))
    }
}
