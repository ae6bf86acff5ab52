//! Electors as applications use them, in virtual time unless a test needs real threads or sockets.

mod support;

mod elector {
    mod addresses;
    mod blocked_log;
    mod bootstrap;
    mod cancel;
    mod clocks;
    mod conditions;
    mod contention;
    mod deprecated;
    mod disks;
    mod draining;
    mod elections;
    mod endings;
    mod groups;
    mod handle;
    mod healing;
    mod joining;
    mod leader;
    mod leaving;
    mod maintenance;
    mod membership;
    mod readiness;
    mod rollouts;
    mod settings;
    mod statefulset;
    mod tolerance;
    mod undisturbed;
    mod work;
}
