//! The progress line of long simulations, and a graceful stop on Ctrl-C.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use indicatif::{HumanCount, ProgressBar, ProgressStyle};

/// A progress line, which is drawn only on a terminal.
#[derive(Debug)]
pub(super) struct Progress {
    line: ProgressBar,
    interrupted: Arc<AtomicBool>,
}

impl Progress {
    /// Starts the clock, and installs the Ctrl-C handler.
    pub(super) fn begin() -> Progress {
        let interrupted = Arc::new(AtomicBool::new(false));
        watch_ctrl_c(interrupted.clone());
        let style = ProgressStyle::with_template("{wide_msg}").expect("a valid template");
        Progress { line: ProgressBar::no_length().with_style(style), interrupted }
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.line.elapsed()
    }

    /// Updates the line. `text` gets the elapsed time, and is not called if the line is hidden.
    pub(super) fn show(&self, text: impl FnOnce(Duration) -> String) {
        if !self.line.is_hidden() {
            self.line.set_message(text(self.elapsed()));
        }
    }

    pub(super) fn end(&self) {
        self.line.finish_and_clear();
    }
}

/// Sets `interrupted` on the first Ctrl-C, and exits on the second.
fn watch_ctrl_c(interrupted: Arc<AtomicBool>) {
    let wait = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let Ok(runtime) = runtime else { return };
        runtime.block_on(async {
            while tokio::signal::ctrl_c().await.is_ok() {
                if interrupted.swap(true, Ordering::Relaxed) {
                    std::process::exit(130);
                }
            }
        });
    };
    // If the thread cannot start, Ctrl-C keeps its default action.
    let _ = std::thread::Builder::new().name("ctrl-c".to_owned()).spawn(wait);
}

pub(super) fn format_count(value: u64) -> String {
    HumanCount(value).to_string()
}

pub(super) fn rate(count: u64, elapsed: Duration) -> String {
    format_count((count as f64 / elapsed.as_secs_f64().max(1e-3)) as u64)
}
