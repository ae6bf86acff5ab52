//! The library with switchable bugs: a copy of `src` with the faults of `faults/`, each
//! behind a switch of [`mutant`]. `build/` generates it.

#![allow(warnings, clippy::all, reason = "the sources are held to all lints where they live")]

pub mod mutant;

include!(concat!(env!("OUT_DIR"), "/src/lib.rs"));
