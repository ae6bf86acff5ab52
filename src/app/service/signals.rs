//! The operating system's requests to stop a service.

use std::io;

#[cfg(unix)]
use tokio::signal::unix::{Signal as Interrupt, Signal as Terminate, SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows::{CtrlC as Interrupt, CtrlShutdown as Terminate};
use tokio::sync::oneshot;

/// The exit code that a shell reports for a process that Ctrl-C has ended.
const INTERRUPTED: i32 = 130;
const SIGINT: i32 = 2;
const SIGTERM: i32 = 15;

pub(super) struct Signals {
    terminate: Terminate,
    interrupt: Interrupt,
}

impl Signals {
    /// From now on, these signals no longer end the process.
    #[cfg(unix)]
    pub(super) fn listen() -> io::Result<Signals> {
        let terminate = signal(SignalKind::terminate())?;
        Ok(Signals { terminate, interrupt: signal(SignalKind::interrupt())? })
    }

    #[cfg(windows)]
    pub(super) fn listen() -> io::Result<Signals> {
        let terminate = tokio::signal::windows::ctrl_shutdown()?;
        Ok(Signals { terminate, interrupt: tokio::signal::windows::ctrl_c()? })
    }

    /// Sends the first signal to `stop`, and ends the process at the second Ctrl-C. Supervisors
    /// may repeat SIGTERM, so that never cuts a run short.
    pub(super) async fn forward_to(mut self, stop: oneshot::Sender<i32>) {
        let was_interrupted = tokio::select! {
            _ = self.terminate.recv() => false,
            _ = self.interrupt.recv() => true,
        };
        let _ = stop.send(if was_interrupted { SIGINT } else { SIGTERM });
        crate::host::logging::defer(|| {
            tracing::info!(target: "hustings::service::signals", "shutting down once the work has ended");
        });

        if !was_interrupted {
            self.interrupt.recv().await;
        }
        if self.interrupt.recv().await.is_some() {
            std::process::exit(INTERRUPTED);
        }
    }
}
