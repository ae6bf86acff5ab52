//! Electors as applications use them, in virtual time unless a test needs real threads or sockets.

mod support;

mod elector {
    mod addresses;
    mod blocked_log;
    mod bootstrap;
    #[cfg(all(feature = "sim", feature = "grpc"))]
    mod broken_links;
    mod cancel;
    mod carrier;
    #[cfg(all(feature = "sim", feature = "grpc"))]
    mod checkpoints;
    mod clocks;
    mod conditions;
    mod contention;
    mod disks;
    mod draining;
    mod elections;
    mod endings;
    #[cfg(all(feature = "sim", feature = "grpc"))]
    mod every_call;
    mod failed_starts;
    #[cfg(all(feature = "sim", feature = "grpc"))]
    mod faulty_links;
    mod gate;
    mod groups;
    #[cfg(all(feature = "agent", feature = "jobs", feature = "testing"))]
    mod habits;
    mod handle;
    mod healing;
    #[cfg(all(feature = "sim", feature = "grpc", feature = "jobs"))]
    mod job_stalls;
    mod joining;
    mod leader;
    mod leaving;
    mod maintenance;
    mod membership;
    mod moves;
    mod overlapping_work;
    mod readiness;
    #[cfg(all(feature = "sim", feature = "grpc"))]
    mod refusals;
    mod rollouts;
    mod settings;
    mod short_work;
    #[cfg(all(feature = "sim", feature = "grpc"))]
    mod slow_disks;
    mod spread;
    #[cfg(all(feature = "sim", feature = "grpc"))]
    mod stalled_commits;
    mod statefulset;
    #[cfg(all(feature = "sim", feature = "grpc"))]
    mod stopping_together;
    mod tolerance;
    mod undisturbed;
    mod work;
}
