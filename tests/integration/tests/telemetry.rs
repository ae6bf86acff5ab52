//! Spans, metrics and log lines, from events to the OTLP exporter.

use hustings_test_support as support;

mod telemetry {
    mod agent;
    mod application;
    mod audit;
    mod budget;
    mod clocks;
    mod collective;
    mod disabled;
    mod downtime;
    mod dropped;
    mod elections;
    mod evidence;
    mod export;
    mod heartbeats;
    mod incidents;
    mod jobs;
    mod late;
    mod leaderships;
    mod linking;
    mod live;
    mod logs;
    mod metrics;
    mod outcomes;
    mod plays;
    mod provider;
    mod registry;
    mod rollout;
    mod sampling;
    mod setup;
    mod silent_collector;
    mod stage;
    mod stamps;
    mod stderr;
    mod stops;
    mod traps;
    mod uncounted;
    mod versions;
    mod voters;
    mod waiting;
    mod waits;
}
