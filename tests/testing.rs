//! The public test cluster, as applications use it.

mod support;

mod testing {
    #[cfg(feature = "trace")]
    mod advice;
    #[cfg(feature = "jobs")]
    mod causes;
    #[cfg(feature = "jobs")]
    mod declarations;
    mod failures;
    mod faults;
    #[cfg(all(feature = "jobs", feature = "_sqlite"))]
    mod fenced;
    mod jobs;
    #[cfg(feature = "jobs")]
    mod lapses;
    mod lifecycle;
    #[cfg(all(feature = "jobs", feature = "trace"))]
    mod losses;
    #[cfg(feature = "jobs")]
    mod order_api;
    #[cfg(all(feature = "agent", feature = "jobs"))]
    mod requests;
    #[cfg(feature = "jobs")]
    mod schedules;
    #[cfg(feature = "jobs")]
    mod stuck_jobs;
    mod time;
    #[cfg(all(feature = "agent", feature = "jobs"))]
    mod warnings;
    #[cfg(feature = "jobs")]
    mod workload;
}
