//! The public test cluster, as applications use it.

use hustings_test_support as support;

mod testing {
    mod advice;
    mod causes;
    mod declarations;
    mod failures;
    mod faults;
    mod fenced;
    mod jobs;
    mod lapses;
    mod lifecycle;
    mod losses;
    mod order_api;
    mod requests;
    mod schedules;
    mod stuck_jobs;
    mod time;
    mod warnings;
    mod workload;
}
