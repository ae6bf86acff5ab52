//! Catches a panic in the application's code, and gives its message.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::Poll;

/// Returns the output of `future`, or the payload of its panic.
pub(crate) async fn catch_panic<T>(future: impl Future<Output = T>) -> std::thread::Result<T> {
    let mut future = pin!(future);
    poll_fn(|context| match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context))) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    })
    .await
}

/// Describes the payload of a panic: "it panicked: MESSAGE".
pub(crate) fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
    format!("it panicked: {text}")
}

#[cfg(feature = "jobs")]
thread_local! {
    static LAST_PANIC: std::cell::Cell<Option<String>> = const { std::cell::Cell::new(None) };
}

/// Makes [`current_panic`] work. A `Drop` cannot see the payload of the panic that runs it, so this
/// adds a hook, which then calls the one before it.
#[cfg(feature = "jobs")]
pub(crate) fn remember_panics() {
    static HOOK: std::sync::Once = std::sync::Once::new();
    HOOK.call_once(|| {
        let earlier = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let place = panic.location().map(|place| format!(" (at {place})")).unwrap_or_default();
            let text = format!("{}{place}", panic.payload_as_str().unwrap_or("no message"));
            let _ = LAST_PANIC.try_with(|last| last.set(Some(text)));
            earlier(panic);
        }));
    });
}

/// Describes the panic that unwinds this thread. `None` if the application has replaced the hook.
#[cfg(feature = "jobs")]
pub(crate) fn current_panic() -> Option<String> {
    LAST_PANIC.try_with(std::cell::Cell::take).ok().flatten()
}
