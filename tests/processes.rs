//! Members as real processes: failover, replacement, telemetry backends and rolling upgrades.

#![cfg(unix)]

mod support;

mod processes {
    mod backends;
    mod collector;
    mod failover;
    mod member;
    mod node;
    mod pauses;
    mod replacement;
    mod scraped;
    mod stalls;
    mod upgrade;
}
