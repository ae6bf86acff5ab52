//! One line on the terminal that says how far a long command is, and Ctrl-C that ends it in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use indicatif::{HumanCount, ProgressBar, ProgressStyle};

/// The line. It is written only where somebody sees it: on a terminal.
#[derive(Debug)]
pub(super) struct Progress {
    line: ProgressBar,
    interrupted: Arc<AtomicBool>,
}

impl Progress {
    /// Begins, and listens for Ctrl-C from now on.
    pub(super) fn begin() -> Progress {
        let interrupted = Arc::new(AtomicBool::new(false));
        watch_ctrl_c(interrupted.clone());
        let style = ProgressStyle::with_template("{wide_msg}").expect("a valid template");
        Progress { line: ProgressBar::no_length().with_style(style), interrupted }
    }

    /// Whether somebody has pressed Ctrl-C.
    pub(super) fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    /// Since the beginning.
    pub(super) fn elapsed(&self) -> Duration {
        self.line.elapsed()
    }

    /// Shows the text.
    pub(super) fn show(&self, text: impl FnOnce(Duration) -> String) {
        if !self.line.is_hidden() {
            self.line.set_message(text(self.elapsed()));
        }
    }

    /// Takes the line away.
    pub(super) fn end(&self) {
        self.line.finish_and_clear();
    }
}

/// The second Ctrl-C ends the program at once.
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
    // Without the thread Ctrl-C ends the program, as it always did.
    let _ = std::thread::Builder::new().name("ctrl-c".to_owned()).spawn(wait);
}

/// A number with its thousands apart: `12,345`.
pub(super) fn format_count(value: u64) -> String {
    HumanCount(value).to_string()
}

/// How many a second.
pub(super) fn rate(count: u64, elapsed: Duration) -> String {
    format_count((count as f64 / elapsed.as_secs_f64().max(1e-3)) as u64)
}
