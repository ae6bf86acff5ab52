//! The event loop of a screen: enters raw mode, draws frames, and restores the terminal.

use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::{View, draw};

const FRAME_INTERVAL: Duration = Duration::from_millis(50);
/// The most time that one frame advances the view, so that a paused process does not catch up.
const ELAPSED_MAX: Duration = Duration::from_millis(500);
/// The time from a signal to a forced exit: crossterm reads forever from a terminal that is gone.
const EXIT_GRACE: Duration = Duration::from_secs(1);

pub(crate) fn is_available() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

/// Shows `view` until a key, Ctrl-C or a signal ends it. A panic also restores the terminal.
pub(crate) fn show(view: &mut impl View) -> io::Result<()> {
    let quit = Arc::new(AtomicBool::new(false));
    watch_signals(quit.clone());
    let mut terminal = ratatui::try_init()?;
    let shown = run(&mut terminal, view, &quit);
    let restored = ratatui::try_restore();
    shown.and(restored)
}

/// Draws frames until `quit` is set, Ctrl-C is pressed, or `handle_key` returns `true` to quit.
fn run(terminal: &mut DefaultTerminal, view: &mut impl View, quit: &AtomicBool) -> io::Result<()> {
    let mut drawn = Instant::now();
    while !quit.load(Ordering::Relaxed) {
        terminal.draw(|frame| {
            let scene = view.scene(usize::from(frame.area().width));
            draw::draw(frame, &scene);
        })?;

        // Wait for input until the next frame is due, then take only the keys that are queued.
        let mut wait = FRAME_INTERVAL.saturating_sub(drawn.elapsed());
        while event::poll(wait)? {
            wait = Duration::ZERO;
            if let Event::Key(key) = event::read()?
                && key.kind != KeyEventKind::Release
                && (is_interrupt(key) || view.handle_key(key.code))
            {
                return Ok(());
            }
        }
        view.advance(drawn.elapsed().min(ELAPSED_MAX));
        drawn = Instant::now();
    }
    Ok(())
}

/// Whether `key` is Ctrl-C, which in raw mode is a key press rather than a signal.
fn is_interrupt(key: KeyEvent) -> bool {
    key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL)
}

/// Sets `quit` on a termination signal. Returns once the handlers are installed: an earlier signal
/// would leave the terminal in raw mode.
fn watch_signals(quit: Arc<AtomicBool>) {
    let (installing, installed) = mpsc::channel();
    let wait = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        if let Ok(runtime) = runtime
            && runtime.block_on(termination_signal(installing)).is_ok()
        {
            quit.store(true, Ordering::Relaxed);
            std::thread::sleep(EXIT_GRACE);
            std::process::exit(1);
        }
    };
    // If the thread cannot start, signals keep their default action.
    let _ = std::thread::Builder::new().name("signals".to_owned()).spawn(wait);
    let _ = installed.recv();
}

/// Waits for a signal. Drops `installing` to tell the caller that the handlers are in place.
#[cfg(unix)]
async fn termination_signal(installing: mpsc::Sender<()>) -> io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    drop(installing);
    tokio::select! {
        _ = terminate.recv() => Ok(()),
        _ = hangup.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    }
}

#[cfg(not(unix))]
async fn termination_signal(installing: mpsc::Sender<()>) -> io::Result<()> {
    // In raw mode Ctrl-C is a key, so nothing has to wait for this handler.
    drop(installing);
    tokio::signal::ctrl_c().await
}
