//! Electors as applications use them, with real threads and real time.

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
    mod elections;
    mod endings;
    mod groups;
    mod handle;
    mod healing;
    mod joining;
    mod leader;
    mod leaving;
    mod membership;
    mod readiness;
    mod rollouts;
    mod tolerance;
    mod undisturbed;
    mod work;
}
