//! Tests of the library with deliberate faults, and long seed ranges without any.

mod caught;
mod shrink;
mod splicing;
mod traces;

#[path = "../../build/fault.rs"]
mod fault;
#[path = "../../build/splice.rs"]
mod splice;
#[path = "../../../support/mod.rs"]
mod support;

// The library's own tests, which `caught` runs with one fault switched on.
#[path = "../../.."]
mod suites {
    mod elector {
        mod handle;
        mod leaving;
        mod undisturbed;
    }
    mod protocol {
        mod paper;
        mod rules;
        mod twins;
    }
    mod storage {
        mod lost;
    }
}

/// Multiplies the number of seeds in `long`: this package is optimized.
const DOSES: u64 = 16;

#[path = "../../../sim"]
mod long {
    mod distance;
    mod graph;
    mod idle;
    mod seeds;
}
