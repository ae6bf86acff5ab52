//! A breadth-first search that needs less memory than `stateright`: eight bytes per visited state.
//! It keeps no paths, so use `stateright` to get a counterexample.

use std::collections::{BTreeSet, HashSet};
use std::hash::{BuildHasherDefault, Hasher};

use crate::state::State;
use crate::{Protocol, World};
use stateright::{Expectation, Model};

/// The result of a search.
#[derive(Debug, Clone, Default)]
pub struct Found {
    /// The number of distinct states.
    pub states: usize,
    /// The number of transitions explored.
    pub steps: usize,
    /// The largest distance of a state from the initial one.
    pub depth: usize,
    /// Whether every state was seen.
    pub complete: bool,
    /// Properties that do not hold.
    pub broken: BTreeSet<&'static str>,
    /// The `sometimes` properties that some state satisfies.
    pub reached: BTreeSet<&'static str>,
    /// The `sometimes` properties that no state satisfies.
    pub missing: BTreeSet<&'static str>,
}

/// Visits every state, level by level, until a property breaks. After each level, calls
/// `level_done` with the size of the next.
pub fn search(protocol: &Protocol, mut level_done: impl FnMut(&Found, usize)) -> Found {
    let mut always = Vec::new();
    let mut sometimes = Vec::new();
    for property in protocol.properties() {
        match property.expectation {
            Expectation::Always => always.push((property.name, property.condition)),
            _ => sometimes.push((property.name, property.condition)),
        }
    }

    let mut found =
        Found { missing: sometimes.iter().map(|(name, _)| *name).collect(), ..Found::default() };
    let beginning = protocol.setup.canonical(&protocol.setup.beginning()).pack();
    let mut seen: HashSet<u64, BuildHasherDefault<Identity>> = HashSet::default();
    seen.insert(fingerprint(&beginning));
    let mut level = vec![beginning];
    let mut steps = Vec::new();

    while !level.is_empty() {
        let mut next = Vec::new();
        for state in level.drain(..) {
            found.broken.extend(
                always.iter().filter(|(_, holds)| !holds(protocol, &state)).map(|(name, _)| *name),
            );
            for (name, _) in sometimes.iter().filter(|(_, shows)| shows(protocol, &state)) {
                found.missing.remove(name);
                found.reached.insert(*name);
            }

            let world: World = state.unpack();
            protocol.setup.steps(&world, &mut steps);
            for step in steps.drain(..) {
                let after = protocol.setup.canonical(&protocol.setup.after(&world, step)).pack();
                found.steps += 1;
                if seen.insert(fingerprint(&after)) {
                    next.push(after);
                }
            }
        }

        found.states = seen.len();
        level_done(&found, next.len());
        if !found.broken.is_empty() {
            return found;
        }
        found.depth += usize::from(!next.is_empty());
        level = next;
    }

    found.complete = true;
    found
}

/// Hashes a state to 64 bits. Among n states, a collision has a probability of about n²/2⁶⁵: one in
/// 3,700 for 10⁸.
fn fingerprint(state: &State) -> u64 {
    let mut mixed = 0x9e37_79b9_7f4a_7c15_u64;
    for word in state.words() {
        mixed = (mixed ^ word).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 32)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^= mixed >> 29;
    }
    mixed
}

/// A pass-through hasher, because fingerprints are already hashes.
#[derive(Debug, Default)]
struct Identity(u64);

impl Hasher for Identity {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {}

    fn write_u64(&mut self, value: u64) {
        self.0 = value;
    }
}
