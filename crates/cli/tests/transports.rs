//! The same cluster on every transport, operated through the command.
//!
//! It is a suite of its own, because it and `cli` together would need more than 1,024 open files.

use hustings_test_support as support;

mod transports {
    mod behaviour;
}
