//! Captures the library's log lines, from all threads of the process.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::brake::Brake;

static LINES: Mutex<Vec<Line>> = Mutex::new(Vec::new());

/// Installs the global subscriber that keeps the lines.
pub fn start() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| tracing::subscriber::set_global_default(Capture).expect("the only one"));
}

/// Flushes the library's log queue, and returns all captured lines.
fn flushed() -> MutexGuard<'static, Vec<Line>> {
    hustings::internal::logging::flush();
    LINES.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn lines(wanted: impl Fn(&Line) -> bool) -> Vec<Line> {
    flushed().iter().filter(|line| wanted(line)).cloned().collect()
}

/// All messages, one per line.
pub fn all() -> String {
    flushed().iter().map(|line| line.field("message")).collect::<Vec<_>>().join("\n")
}

/// The newest message about a failed export to that address.
pub fn about(address: &str) -> Option<String> {
    let is_it = |text: &str| text.contains("cannot be exported") && text.contains(address);
    Some(lines(|line| is_it(line.field("message"))).pop()?.field("message").to_owned())
}

#[derive(Debug, Clone)]
pub struct Line {
    pub name: &'static str,
    pub target: &'static str,
    pub level: Level,
    pub fields: BTreeMap<&'static str, String>,
}

impl Line {
    pub fn of(event: &Event<'_>) -> Line {
        let about = event.metadata();
        let fields = BTreeMap::new();
        let mut line =
            Line { name: about.name(), target: about.target(), level: *about.level(), fields };
        event.record(&mut line);
        line
    }

    /// Empty if the line has no such field.
    pub fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.fields.insert(field.name(), format!("{value:?}"));
    }
    fn record_str(&mut self, field: &Field, value: &str) {
        self.fields.insert(field.name(), value.to_owned());
    }
}

struct Capture;

impl Subscriber for Capture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target().starts_with("hustings")
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, event: &Event<'_>) {
        let line = Line::of(event);
        LINES.lock().unwrap_or_else(PoisonError::into_inner).push(line);
    }
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// An in-memory writer, which blocks like a full pipe while its brake is set. Clones share both.
#[derive(Clone, Default)]
pub struct Buffer {
    pub brake: Brake,
    bytes: Arc<Mutex<Vec<u8>>>,
}

impl Buffer {
    pub fn text(&self) -> String {
        String::from_utf8(self.bytes.lock().unwrap().clone()).expect("UTF-8")
    }
}

impl io::Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.brake.pass();
        self.bytes.lock().unwrap().write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
