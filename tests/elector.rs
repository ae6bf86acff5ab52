//! Electors as applications use them, with real threads and real time.

mod support;

mod elector {
    mod blocked_log;
    mod cancel;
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
    mod undisturbed;
    mod work;
}
