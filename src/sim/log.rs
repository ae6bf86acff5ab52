//! The log of a run: always hashed, and kept as text on request.

use std::hash::{Hash, Hasher};

use crate::raft::event::Event;
use crate::raft::node::Input;
use crate::raft::types::{NodeId, Time};

/// The level of detail of a run's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    /// Only a hash of the events and inputs.
    Hash,
    /// The events of the nodes, as [`Event`] prints them.
    Events,
    /// Events, and the inputs of each node.
    All,
}

#[derive(Debug)]
pub(crate) struct Log {
    detail: Detail,
    hash: WordHasher,
    lines: Vec<String>,
    events: Vec<Event>,
}

impl Log {
    pub(crate) fn new(detail: Detail) -> Log {
        Log { detail, hash: WordHasher::new(), lines: Vec::new(), events: Vec::new() }
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        self.hash.finish()
    }

    pub(crate) fn take(&mut self) -> Vec<String> {
        std::mem::take(&mut self.lines)
    }

    pub(crate) fn events(&self) -> &[Event] {
        &self.events
    }

    /// Takes the events, and clears the text lines.
    pub(crate) fn take_events(&mut self) -> Vec<Event> {
        self.lines.clear();
        std::mem::take(&mut self.events)
    }

    pub(crate) fn event(&mut self, true_time: Time, event: &Event) {
        (true_time, event.sequence, event.term, event.role, &event.kind).hash(&mut self.hash);
        if self.detail != Detail::Hash {
            self.events.push(event.clone());
        }
        match self.detail {
            Detail::Hash => {}
            Detail::Events => self.lines.push(event.to_string()),
            Detail::All => self.lines.push(format!("{true_time} {event}")),
        }
    }

    pub(crate) fn input(&mut self, true_time: Time, name: &NodeId, input: &Input) {
        (true_time, name, std::mem::discriminant(input)).hash(&mut self.hash);
        if self.detail == Detail::All {
            self.lines.push(format!("{true_time}     > {name}  {input:?}"));
        }
    }

    /// Records an action of a simulated application, with its fencing token.
    pub(crate) fn user_action(&mut self, true_time: Time, at: usize, fence: u64, what: &str) {
        (true_time, at, fence, what).hash(&mut self.hash);
        if self.detail == Detail::All {
            self.lines.push(format!("{true_time}     * member {at} {what} {fence}"));
        }
    }

    /// Records a change of a host, such as a start or a crash.
    pub(crate) fn note(&mut self, true_time: Time, name: &NodeId, what: &str) {
        (true_time, name, what).hash(&mut self.hash);
        if self.detail == Detail::All {
            self.lines.push(format!("{true_time}     ! {name} {what}"));
        }
    }
}

/// A hash that mixes in each word with one multiplication. Hashing formatted text would take longer
/// than the run itself.
#[derive(Debug)]
struct WordHasher(u64);

impl WordHasher {
    /// Starts from a nonzero value, because a zero state would ignore leading zeros.
    fn new() -> WordHasher {
        WordHasher(0xcbf2_9ce4_8422_2325)
    }
}

impl Hasher for WordHasher {
    fn write_u64(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u8(&mut self, word: u8) {
        self.write_u64(u64::from(word));
    }

    fn write_u32(&mut self, word: u32) {
        self.write_u64(u64::from(word));
    }

    fn write_usize(&mut self, word: usize) {
        self.write_u64(word as u64);
    }

    fn finish(&self) -> u64 {
        self.0 ^ self.0 >> 32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_depends_on_content_and_order() {
        let hash = |words: &[u64]| {
            let mut hash = WordHasher::new();
            words.iter().for_each(|word| word.hash(&mut hash));
            hash.finish()
        };
        let all = [hash(&[]), hash(&[1]), hash(&[0, 1]), hash(&[1, 0]), hash(&[1, 1])];
        for (at, one) in all.iter().enumerate() {
            assert!(!all[..at].contains(one), "{all:x?}");
        }
    }
}
