//! The examples and the manual's programs, each as three processes.
#![cfg(unix)]

use hustings_test_support as support;

mod examples {
    mod services;
    mod shards;
}
