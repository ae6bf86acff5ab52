//! The notes, examples and exit codes of `hustings job`, in the form of `table.rs`.

use super::{Entry, INVALID_OR_TLS, NOT_DONE};

const COMMITTED: (u8, &str) = (0, "the order was committed");
const RUN_EXITS: &[(u8, &str)] = &[
    (0, "the order was committed; with --wait, the run succeeded"),
    (1, "refused, not delivered, or the outcome is unknown; with --wait, the run did not succeed"),
    INVALID_OR_TLS,
];

pub(super) const JOBS: &[Entry] = &[
    Entry {
        name: "job",
        summary: "List jobs, or run, retry, pause, resume or cancel one",
        notes: "\
Pass the address of any member. All but `list` are admin commands, which give an order to the
leader. An order is committed before the command returns, survives a failover, and takes effect
once. While leaders change, the command keeps trying for about 30 s.",
        examples: &[("job list planner-0:7300", ""), ("job retry planner-0:7300 report", "")],
        exits: &[(0, "the command was carried out"), NOT_DONE, INVALID_OR_TLS],
    },
    Entry {
        name: "job list",
        summary: "",
        notes: "Times are in UTC. `last success` is the due time of that run.",
        examples: &[
            ("job list planner-0:7300", ""),
            ("job list planner-0:7300 report --json | jq -r .last_success.at", ""),
        ],
        exits: &[
            (0, "the list was printed, even if it shows lost runs"),
            (1, "the member did not answer, or there is no such job"),
            INVALID_OR_TLS,
        ],
    },
    Entry {
        name: "job run",
        summary: "",
        notes: "\
The run is due at the time of the order. It overlaps no other run of the job, and also starts while
the job is paused. Ctrl-C ends only the wait: to end the run, use `hustings job cancel`.
--wait lasts through failovers, and gives up if no member reports the order for a minute.",
        examples: &[("job run planner-0:7300 report --wait", "")],
        exits: RUN_EXITS,
    },
    Entry {
        name: "job retry",
        summary: "",
        notes: "\
`hustings job list` shows the lost runs. A run that has succeeded is refused. One whose outcome is
unknown, as after a crash, needs --force: first check whether it did its work.

--all repeats the losses that the job table holds when the command starts, one after the other.
That includes cancelled runs, and each due time that was missed or fell within a pause. Resume a
paused job first, because the table can lack the latest due times of a pause that still lasts.

--all first waits for a run from an earlier `job run` or `job retry`. It goes on after a run that
fails. If the leader does not accept one retry, it skips that job's remaining lost runs. Without
--force, it also skips each run that may have done its work. Each skipped loss gets a line with the
reason, and its result in JSON is `not_repeated`.

--all exits with 0 only if every run has succeeded, or none was lost. After Ctrl-C, the current run
goes on, and no other is ordered. It is safe to run the command again.",
        examples: &[
            ("job retry planner-0:7300 report --wait", "the latest lost run"),
            ("job retry planner-0:7300 report --due 2026-03-01T02:30:00Z", ""),
            ("job retry planner-0:7300 report --all", "each lost run of this job"),
            ("job retry planner-0:7300 --all", "each lost run of every job"),
        ],
        exits: RUN_EXITS,
    },
    Entry {
        name: "job pause",
        summary: "",
        notes: "\
A scheduled job finishes its attempt, and its retries wait. A continuous job is stopped. Due times
within the pause are not made up.",
        examples: &[("job pause planner-0:7300 report", "")],
        exits: &[COMMITTED, NOT_DONE, INVALID_OR_TLS],
    },
    Entry {
        name: "job resume",
        summary: "",
        notes: "To make up a due time that fell within the pause, use `hustings job retry`.",
        examples: &[("job resume planner-0:7300 report", "")],
        exits: &[COMMITTED, NOT_DONE, INVALID_OR_TLS],
    },
    Entry {
        name: "job cancel",
        summary: "",
        notes: "Later runs start as scheduled. To stop a continuous job, use `hustings job pause`.",
        examples: &[("job cancel planner-0:7300 report --wait", "")],
        exits: &[
            (0, "the order was committed; with --wait, the run has ended as cancelled"),
            (
                1,
                "refused, not delivered, or the outcome is unknown; with --wait, it ended otherwise",
            ),
            INVALID_OR_TLS,
        ],
    },
];
