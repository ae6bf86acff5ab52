//! Spawns a node's tasks and threads, and runs its timeouts, on tokio or in a simulation.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Handle, Runtime};

use super::Clock;

impl Clock {
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        #[cfg(feature = "testing")]
        if let Some(simulated) = &self.simulated {
            return simulated.spawn(Box::pin(task));
        }
        tokio::spawn(task);
    }

    /// Runs `body` on a thread of its own, without a runtime: it may block, and must not use one.
    pub(crate) fn thread(
        &self,
        name: &'static str,
        body: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<()> {
        #[cfg(feature = "testing")]
        if let Some(simulated) = &self.simulated {
            simulated.thread(name, Box::pin(body));
            return Ok(());
        }
        spawn_thread(name, move || block_on(body)).map(drop)
    }

    /// Runs `body` on a thread of its own, with a runtime of its own.
    pub(crate) fn runtime(
        &self,
        name: &'static str,
        body: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<()> {
        #[cfg(feature = "testing")]
        if let Some(simulated) = &self.simulated {
            simulated.thread(name, Box::pin(body));
            return Ok(());
        }
        // As a task: to wake the future that a runtime blocks on costs a system call.
        spawn_runtime(name, |runtime| drop(runtime.block_on(runtime.spawn(body)))).map(drop)
    }

    /// Runs `body`, which blocks, on a thread outside any runtime. The process can exit meanwhile.
    /// A test cluster's paused clock stands still until it returns, and its panic fails the test.
    #[cfg(feature = "jobs")]
    pub(crate) fn spawn_blocking(
        &self,
        name: &'static str,
        body: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<()> {
        if self.is_real() {
            return spawn_named(name, |runtime| {
                let _entered = runtime.enter();
                block_on(body);
            });
        }

        let thread = tokio::task::spawn_blocking(|| block_on(body));
        self.spawn(async {
            if let Err(Ok(panic)) = thread.await.map_err(tokio::task::JoinError::try_into_panic) {
                std::panic::resume_unwind(panic);
            }
        });
        Ok(())
    }

    pub(crate) async fn sleep(&self, wait: Duration) {
        #[cfg(feature = "testing")]
        if let Some(simulated) = &self.simulated {
            return simulated.until(simulated.now() + wait).await;
        }
        tokio::time::sleep(wait).await;
    }

    /// Returns the future's output, or drops the future and returns `None` after `limit`.
    pub(crate) async fn timeout<T>(
        &self,
        limit: Duration,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        #[cfg(feature = "testing")]
        if self.simulated.is_some() {
            return tokio::select! {
                biased;
                done = future => Some(done),
                () = self.sleep(limit) => None,
            };
        }
        tokio::time::timeout(limit, future).await.ok()
    }

    /// Like [`Clock::timeout`], for a [`Clock::thread`], which has no runtime. The timeout is
    /// approximate, and does not count time in suspend.
    pub(crate) async fn timeout_on_thread<T>(
        &self,
        limit: Duration,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        #[cfg(feature = "testing")]
        if self.simulated.is_some() {
            return self.timeout(limit, future).await;
        }
        let (mut future, until) = (pin!(future), Instant::now() + limit);
        poll_fn(|context| match future.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(Some(done)),
            Poll::Pending if Instant::now() >= until => Poll::Ready(None),
            Poll::Pending => {
                WAKE_AT.set(Some(until));
                Poll::Pending
            }
        })
        .await
    }

    /// Await this after each blocking call. In a simulation such a call returns at once, and this
    /// waits for the time that it would have taken.
    pub(crate) async fn after_blocking_call(&self) {
        #[cfg(feature = "testing")]
        if let Some(simulated) = &self.simulated {
            simulated.after_blocking_call().await;
        }
    }
}

/// Starts a thread, and gives it a new runtime.
pub(crate) fn spawn_runtime(
    name: &'static str,
    run: impl FnOnce(Runtime) + Send + 'static,
) -> io::Result<(Handle, JoinHandle<()>)> {
    // The thread starts first, because dropping an unused runtime in a task would panic.
    let (sender, receiver) = mpsc::channel();
    let thread = spawn_thread(name, move || receiver.recv().map_or((), run))?;

    let runtime = Builder::new_current_thread().enable_all().build().map_err(|error| {
        let remedy = "Check the limit of open files (`ulimit -n`)";
        io::Error::new(error.kind(), format!("cannot start the runtime {name}: {error}. {remedy}"))
    })?;
    let handle = runtime.handle().clone();
    let _ = sender.send(runtime);
    Ok((handle, thread))
}

/// Starts a thread. The error names it, and the remedy.
pub(crate) fn spawn_thread(
    name: &'static str,
    run: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    thread::Builder::new().name(name.into()).spawn(run).map_err(|error| {
        let remedy = "Check the limits of threads and memory";
        io::Error::new(error.kind(), format!("cannot start the thread {name}: {error}. {remedy}"))
    })
}

/// Runs a DNS lookup, which may block forever, on its own thread.
#[cfg(feature = "grpc")]
pub(crate) fn spawn_lookup(call: impl FnOnce() + Send + 'static) -> io::Result<()> {
    spawn_thread("hustings-lookup", call).map(drop)
}

/// Polls `body` on a thread of its own, with the timers and I/O of the current runtime. If it
/// blocks, it holds up neither that runtime's tasks nor its shutdown.
#[cfg(feature = "jobs")]
pub(crate) fn spawn_isolated(
    name: &'static str,
    body: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    spawn_named(name, |runtime| runtime.block_on(body))
}

/// Starts a thread for the application's code, with the usual stack of a main thread.
#[cfg(feature = "jobs")]
fn spawn_named(name: &'static str, body: impl FnOnce(Handle) + Send + 'static) -> io::Result<()> {
    const STACK_BYTES: usize = 8 * 1024 * 1024;

    let runtime = Handle::current();
    let thread = thread::Builder::new().name(name.into()).stack_size(STACK_BYTES);
    thread.spawn(|| body(runtime)).map(drop)
}

thread_local! {
    /// The time at which `block_on` polls this thread's future again, even without a wake-up.
    static WAKE_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        match WAKE_AT.take() {
            Some(at) => thread::park_timeout(at.saturating_duration_since(Instant::now())),
            None => thread::park(),
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_without_a_runtime_keeps_time() {
        let (clock, (sender, receiver)) = (Clock::default(), std::sync::mpsc::channel());
        let body = async move {
            let limit = Duration::from_millis(5);
            let begun = Instant::now();
            let late = clock.timeout_on_thread(limit, std::future::pending::<()>()).await;
            let early =
                clock.timeout_on_thread(Duration::from_hours(1), std::future::ready(7)).await;
            sender.send((late, early, begun.elapsed() >= limit)).expect("it is awaited");
        };
        Clock::default().thread("test", body).expect("a thread");
        assert_eq!(receiver.recv().expect("it ends"), (None, Some(7), true));
    }
}
