//! Prints the events of all members in timestamp order, from a background thread.

use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use hustings::clock;
use hustings::event::Event;
use hustings::event::notation::Line;
use hustings::types::Time;

use super::story::{Story, ms};

/// The level of detail of the output.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Detail {
    /// A short story in plain English.
    Story,
    /// Every event but the routine ones, in the library's notation.
    Events,
    /// Disk writes and single requests too.
    All,
}

/// Events come from several threads, slightly out of order. They are buffered this long and sorted.
const REORDER_WINDOW: Duration = Duration::from_millis(25);

/// A message to the printing thread.
enum Entry {
    Event(Box<Event>),
    Text(Time, String),
    Stop,
}

impl Entry {
    fn at(&self) -> Time {
        match self {
            Entry::Event(event) => event.at,
            Entry::Text(at, _) => *at,
            Entry::Stop => Time::NEVER,
        }
    }
}

/// The handle of the printing thread.
pub(crate) struct Printer {
    sender: Sender<Entry>,
    thread: Option<JoinHandle<()>>,
}

impl Printer {
    pub(crate) fn start(detail: Detail) -> Printer {
        let (sender, receiver) = mpsc::channel();
        let origin = clock::now();
        let thread = std::thread::spawn(move || print_in_order(&receiver, origin, detail));
        Printer { sender, thread: Some(thread) }
    }

    /// Returns an observer that forwards a member's events to this printer.
    pub(crate) fn observer(&self) -> impl FnMut(&Event) + Send + use<> {
        let sender = self.sender.clone();
        move |event: &Event| {
            let _ = sender.send(Entry::Event(Box::new(event.clone())));
        }
    }

    /// Prints the heading of the scenario's next step.
    pub(crate) fn chapter(&self, text: &str) {
        self.note(&format!("\n== {text}"));
    }

    pub(crate) fn note(&self, text: &str) {
        let _ = self.sender.send(Entry::Text(clock::now(), text.to_owned()));
    }

    /// Prints the buffered entries, and ends the thread.
    pub(crate) fn stop(mut self) {
        let _ = self.sender.send(Entry::Stop);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn print_in_order(receiver: &Receiver<Entry>, origin: Time, detail: Detail) {
    let mut story = Story::default();
    let mut pending: Vec<Entry> = Vec::new();
    loop {
        let stopped = match receiver.recv_timeout(REORDER_WINDOW) {
            Ok(Entry::Stop) | Err(RecvTimeoutError::Disconnected) => true,
            Ok(entry) => {
                pending.push(entry);
                false
            }
            Err(RecvTimeoutError::Timeout) => false,
        };

        pending.sort_by_key(Entry::at);
        let cutoff = clock::now().before(REORDER_WINDOW);
        let due = pending.iter().take_while(|entry| stopped || entry.at() <= cutoff).count();
        for entry in pending.drain(..due) {
            // A closed pipe (`| head`) ends the output, but not the scenario.
            if write_entry(&entry, origin, detail, &mut story).is_err() {
                return;
            }
        }

        if stopped {
            return;
        }
    }
}

fn write_entry(entry: &Entry, origin: Time, detail: Detail, story: &mut Story) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match entry {
        Entry::Event(event) if detail == Detail::Story => {
            let Some(text) = story.describe(event) else { return Ok(()) };
            let time = ms(event.at.since(origin));
            // An indented line continues the previous one, and gets no timestamp.
            text.lines().try_for_each(|line| {
                writeln!(out, "{:>9}  {line}", if line.starts_with(' ') { "" } else { &time })
            })
        }
        Entry::Event(event) if detail == Detail::All || !event.kind.is_routine() => {
            writeln!(out, "{}", Line { event, origin, width: 2 })
        }
        Entry::Event(_) | Entry::Stop => Ok(()),
        Entry::Text(_, text) => writeln!(out, "{text}"),
    }
}
