//! Recorded traces: reading, checking, explaining and rendering.

mod support;

mod trace {
    #[cfg(feature = "testing")]
    mod agent_states;
    mod agents;
    mod brief;
    #[cfg(feature = "sim")]
    mod causes;
    mod check;
    mod clock_faults;
    mod clocks;
    mod complete;
    mod explain;
    mod facts;
    mod impasse;
    mod incidents;
    #[cfg(all(feature = "jobs", feature = "testing", feature = "otel-sdk"))]
    mod jobs;
    mod lives;
    mod outages;
    mod partial;
    mod readers;
    mod render;
    mod reports;
    mod saved;
    mod slow_exit;
    mod staged;
    #[cfg(feature = "testing")]
    mod thinned;
    mod work;
}
