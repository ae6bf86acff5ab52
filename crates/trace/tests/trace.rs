//! Recorded traces: reading, checking, explaining and rendering.

use hustings_test_support as support;

mod trace {
    mod advice;
    mod agent_states;
    mod agents;
    mod brief;
    mod causes;
    mod check;
    mod clock_faults;
    mod clocks;
    mod complete;
    mod explain;
    mod facts;
    mod formats;
    mod impasse;
    mod incidents;
    mod jobs;
    mod lives;
    mod outages;
    mod partial;
    mod readers;
    mod render;
    mod reports;
    mod saved;
    mod slow_disks;
    mod slow_exit;
    mod staged;
    mod thinned;
    mod work;
}
