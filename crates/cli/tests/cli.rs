//! The `hustings` command as users run it.

use hustings_test_support as support;

// The inline module makes Rust look for these files in `crates/cli/tests/cli/`, and links them as one binary.
mod cli {
    mod advice;
    mod agent_search;
    mod agents;
    mod broker;
    mod certificates;
    mod commands;
    mod default_address;
    mod drain;
    mod files;
    mod formats;
    mod forwarded;
    mod help;
    mod jaeger;
    mod job_orders;
    mod job_retry_all;
    mod job_stats;
    mod job_status;
    mod layout;
    mod limits;
    mod live;
    mod losses;
    mod manual;
    mod members;
    mod moves;
    mod output;
    mod panicked_group;
    mod passwords;
    mod recording;
    mod released;
    mod render;
    mod settings;
    #[cfg(target_os = "linux")]
    mod signals;
    mod state;
    mod tempo;
    mod times;
    mod trial;
    mod variables;
    mod verdict;
    mod windows;
}
