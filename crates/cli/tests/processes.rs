//! Members as real processes: failover, replacement, telemetry backends and rolling upgrades.

#![cfg(unix)]

use hustings_test_support as support;

mod processes {
    mod backends;
    mod failover;
    mod haproxy;
    mod kubernetes;
    mod member;
    mod node;
    mod pauses;
    mod replacement;
    mod requests;
    mod run;
    mod run_faults;
    mod scraped;
    mod service;
    mod stalls;
    mod tickets;
    mod trace_audit;
    mod upgrade;
    mod worker;
}
