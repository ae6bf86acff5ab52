//! Every command's group, notes, examples and exit codes.
//!
//! `help.rs` defines `Entry`, and adds these texts to clap's `--help`. A subcommand has no
//! `summary`, because its parent lists it.

use super::jobs::JOBS;
use super::{Entry, INVALID_OR_TLS, NOT_DONE};

pub(super) const GROUPS: &[(&str, &[Entry])] = &[
    ("Run", RUN),
    ("Inspect", INSPECT),
    ("Admin", ADMIN),
    ("Jobs", JOBS),
    ("Incidents", INCIDENTS),
    ("Agents", AGENTS),
    ("Storage", STORAGE),
    ("Simulation", SIMULATION),
    ("Shell", SHELL),
];

const INVALID: (u8, &str) = (2, "invalid arguments");
const PRINTED: (u8, &str) = (0, "the report was printed");
const NO_EVENTS: (u8, &str) = (2, "invalid arguments, unreadable input, or no matching events");
const NO_SPANS: (u8, &str) = (2, "invalid arguments, unreadable input, or no matching agent spans");
const INTERRUPTED_TWICE: (u8, &str) = (130, "Ctrl-C was pressed twice");
const SCREEN_STUCK: (u8, &str) = (1, "the screen did not close in time after a signal");
const INCIDENT_EXITS: &[(u8, &str)] = &[
    (0, "the report was printed, even if it shows an outage"),
    (2, "invalid arguments, unreadable input, no matching events, or no such incident"),
];

const ALL_MEMBERS: &str = "\
Pass the address of one running member, or the files of all members. Members that gave no journal
are named in the report. A cause is inferred from the records, and can be wrong.

It explains an ongoing outage; else the loss of a voter that went missing in the last 15 minutes;
else the newest fault. A planned change displaces no fault, and the smaller faults in the minute
after an outage do not displace that outage.
To select another incident, use --at or --term, or put its trace ID before the files.";

const RUN: &[Entry] = &[Entry {
    name: "run",
    summary: "Run a member, and run a program only while that member leads",
    notes: "\
The program gets HUSTINGS_FENCE, HUSTINGS_CLUSTER, HUSTINGS_NODE, HUSTINGS_TERM and TRACEPARENT.
It gets the stop signal when leadership ends, and SIGKILL before the lease expires. If it fails,
or does not touch $HUSTINGS_ALIVE_FILE within --work-timeout, the next member runs it. The member
keeps running when the program exits.

With --schedule, the program runs once for each due time, and also gets HUSTINGS_DUE and
HUSTINGS_ATTEMPT. A deploy waits up to --drain-limit for a run. A failed run is retried.

With --data, the member keeps a journal of at most 16 MiB there, which `hustings why HOST:PORT`
reads. --journal-bytes-max off turns it off.",
    examples: &[
        ("run --single --volatile -- python3 worker.py", "a cluster of one, for development"),
        ("run --single --data data --schedule @daily -- ./backup.sh", "at midnight, in UTC"),
        (
            "run --id a --listen 127.0.0.1:7301 --data data/a \\
    --peer b=127.0.0.1:7302 --peer c=127.0.0.1:7303 -- python3 worker.py",
            "one of three members; start b and c in the same way",
        ),
    ],
    exits: &[
        (0, "stopped by SIGTERM, SIGINT or SIGQUIT"),
        (1, "the member stopped unexpectedly"),
        (2, "could not start: invalid settings, program, port or data directory"),
        (3, "another process runs on a copy of this data directory"),
        (4, "this member was removed from the cluster"),
    ],
}];

const INSPECT: &[Entry] = &[
    Entry {
        name: "status",
        summary: "Show the leader, each member's health, and any problems",
        notes: "\
One address is enough: the other members are discovered from it. The column `note` shows the
status text set by the application, or why a member did not answer. The second line is the verdict:
HEALTHY, DEGRADED, LEADERLESS or UNKNOWN. Each member rates its conditions as a page or a ticket,
and says which block a rollout. A run that gave up does not, so that its fix can be rolled out.
`spare` counts the voters that can stop before the quorum is lost. With 0, restart none.
Each problem follows the tables once, with its members and its remedy. `job list` has the details
of jobs. If the output is taller than the terminal, the verdict is repeated last.

With --json, each line's `group_verdict` has `verdict`, `severity`, `blocks_rollout` and `problems`.
The line's own `verdict` covers only that member. Besides the members' conditions, a problem can be
no_leader, several_leaders, unreachable, other_leader or unready. These five block a rollout.

Through a forwarded port, the other members are shown as the forwarded member sees them. A leader
sees all members. A follower sees only the leader, so the exit status is 2 if that leaves a member
unchecked, unless you pass --alone.",
        examples: &[
            ("status 127.0.0.1:7300", ""),
            ("status planner-0:7300 --json | jq -r .leader", "the leader according to each member"),
            ("status planner-0:7300 --elections", "recent elections, with each vote and refusal"),
        ],
        exits: &[
            (0, "all members answer, are ready and follow one leader; nothing blocks a rollout"),
            (1, "there is no leader, or a member is unreachable, not ready or blocks a rollout"),
            (2, "invalid arguments, unusable --tls files, or some members' state is unknown"),
        ],
    },
    Entry {
        name: "watch",
        summary: "Print leader and member changes as they happen",
        notes: "\
Polls the members every 250 ms until you press Ctrl-C, also while none answers. Times are in UTC.

A JSON line has `at_unix_ms`, `subject` and `state`, which is null when the subject is gone.
A group's line also has `cluster`, `group`, `leader`, `term`, `fence` and `advertised`.
`verdict of GROUP` has `verdict`, `severity`, `blocks_rollout`, `problems` and `progress_ago_ms`.",
        examples: &[("watch planner-0:7300", ""), ("watch planner-0:7300 --tui", "")],
        exits: &[
            (0, "the --tui screen or the output pipe was closed"),
            SCREEN_STUCK,
            (2, "invalid arguments, unusable --tls files, or --tui without a terminal"),
        ],
    },
];

const ADMIN: &[Entry] = &[
    Entry {
        name: "transfer",
        summary: "Hand leadership over to another member",
        notes: "\
Waits until no run is in progress, however long that takes. Each continuous job with a timeout then
gets that time to stop. The jobs are named on standard error. New long runs are held back meanwhile,
and start on the successor. Ctrl-C calls the move off, and `hustings job cancel` ends a run.

The command is refused once no other member can run the work. If the leader stops meanwhile, or
hands over because of a fault, its runs get only their usual deadline. The command then succeeds,
or goes on at the new leader if --to-member names another member.",
        examples: &[
            ("transfer planner-0:7300 --to-member planner-2", ""),
            ("transfer planner-0:7300 --now", "cut off the runs that outlast the drain limit"),
        ],
        exits: &[(0, "leadership was handed over"), NOT_DONE, INVALID_OR_TLS],
    },
    Entry {
        name: "resign",
        summary: "Make the leader step down",
        notes: "\
The runs in progress get only the drain limit. The member can be elected again. To keep work off
it, use `hustings drain`.",
        examples: &[("resign planner-0:7300", "")],
        exits: &[(0, "the leader stepped down"), NOT_DONE, INVALID_OR_TLS],
    },
    Entry {
        name: "campaign",
        summary: "Make a member start an election now",
        notes: "\
Members in contact with a leader refuse to vote. To replace a working leader, use
`hustings transfer`.",
        examples: &[("campaign planner-2:7300", "")],
        exits: &[(0, "the member accepted the command; it may not win"), NOT_DONE, INVALID_OR_TLS],
    },
    Entry {
        name: "add-member",
        summary: "Add a member, or change a member's address",
        notes: "\
Start the new member with --join (the setting `join`), before or after this command.",
        examples: &[(
            "add-member planner-0:7300 planner-3 planner-3:7300",
            "add planner-3, through the existing member planner-0",
        )],
        exits: &[
            (0, "the member was added or its address was changed"),
            (1, "refused, not delivered, nothing to change, or the outcome is unknown"),
            INVALID_OR_TLS,
        ],
    },
    Entry {
        name: "remove-member",
        summary: "Remove a member",
        notes: "A leader hands over before it is removed.",
        examples: &[("remove-member planner-0:7300 planner-1", "")],
        exits: &[
            (0, "the member was removed"),
            (1, "refused, not delivered, no such member, or the outcome is unknown"),
            INVALID_OR_TLS,
        ],
    },
    Entry {
        name: "drain",
        summary: "Keep work off a member, for example during maintenance",
        notes: "\
If the member leads, it waits for the jobs as `hustings transfer` does, and hands over. It still
votes, and stays drained across restarts until `hustings undrain`. It is safe to repeat this.
If it loses leadership during the wait, it is still drained, unless it has crashed.",
        examples: &[
            ("drain planner-1:7300", ""),
            ("drain planner-0:7300 planner-1", "look up the address of planner-1 at planner-0"),
            ("drain planner-1", "look it up at the members in HUSTINGS_PEERS"),
        ],
        exits: &[(0, "the member is drained"), NOT_DONE, INVALID_OR_TLS],
    },
    Entry {
        name: "undrain",
        summary: "Let a drained member run work again",
        notes: "It does not call off a drain that still waits for the jobs: end that command instead.",
        examples: &[
            ("undrain planner-1:7300", ""),
            ("undrain planner-1", "look up its address at the members in HUSTINGS_PEERS"),
        ],
        exits: &[(0, "the member is no longer drained"), NOT_DONE, INVALID_OR_TLS],
    },
    Entry {
        name: "trial",
        summary: "Try a release on one member, and drain it if its work fails",
        notes: "\
Waits until the member can work, and gives it every group at a moment without runs in progress.
Only what happens on that member during the trial counts. Jobs that did not finish are named.

The member fails if a job or the work fails or hangs, or if its application exits.
An application that has not started by the deadline (work_absent) fails.
With Requests, it also fails if two requests panic while they hold a guard, or the only one does.
It fails if its health check makes it hand over, or passes only on other members until the deadline.

A trial does not judge the answers to requests, and passes without traffic. It cannot tell hung
continuous work from idle work, unless that work has a timeout. If a bad release may fail later,
pass a longer --watch. If a job is not due meanwhile, pass --run.
A drained member or a witness cannot be tried. After a trial without a verdict, the work stays
where it is.

After --watch, the trial still waits for runs and periods of at most 10 s. Continuous work that has
a timeout, and reported progress on the former leader, must begin to report it within 30 s.
Failback and balancing leave the work on the member until 10 s after the trial.",
        examples: &[
            ("trial planner-1:7300 --run report", "the first member of a rollout"),
            ("trial planner-2:7300 --ready-only", "each further member"),
        ],
        exits: &[
            (0, "the member passed"),
            (1, "it failed; without --ready-only it is drained, if another member can work"),
            (2, "no verdict, as at the deadline or after Ctrl-C, or invalid arguments; no drain"),
        ],
    },
];

const INCIDENTS: &[Entry] = &[
    Entry {
        name: "why",
        summary: "Summarize a group's state and its latest incident",
        notes: ALL_MEMBERS,
        examples: &[
            ("why planner-0:7300", "fetch the journals of all members through this one"),
            ("why planner-0:7300 evidence/planner-2/", "add the files of a member that is down"),
            ("why data", "read all journals in the directory `data`"),
            ("why --jaeger http://jaeger:16686 --cluster planner", "search the last hour"),
        ],
        exits: INCIDENT_EXITS,
    },
    Entry {
        name: "explain",
        summary: "Explain an incident in full: votes, timing, cause and remedy",
        notes: ALL_MEMBERS,
        examples: &[
            ("explain --at 08:18 data", "the incident at that time, in UTC"),
            ("explain 0af7651916cd43dd8448eb211c80319c --jaeger http://jaeger:16686", ""),
        ],
        exits: INCIDENT_EXITS,
    },
    Entry {
        name: "terms",
        summary: "List each term's leader, its duration, and why it ended",
        notes: "",
        examples: &[("terms planner-0:7300", ""), ("terms data", "")],
        exits: &[PRINTED, NO_EVENTS],
    },
    Entry {
        name: "who",
        summary: "Show who won a term, and how each member voted",
        notes: "",
        examples: &[("who data", "the newest election"), ("who --term 7 data", "")],
        exits: &[
            (0, "exactly one member has a quorum of the votes"),
            (1, "more than one member has a quorum: a safety violation"),
            (2, "invalid arguments, unreadable input, or the recorded votes show no quorum"),
        ],
    },
    Entry {
        name: "merge",
        summary: "Print all members' events in one timeline, corrected for clock skew",
        notes: "",
        examples: &[("merge --since 08:18 --until 08:20 data", "")],
        exits: &[PRINTED, NO_EVENTS],
    },
    Entry {
        name: "state",
        summary: "Show members and agents at a given time, with deadlocks and livelocks",
        notes: "\
To see every agent, pass spans. Journals lack the states of worker agents, and the states in their
older, thinned part. Those of release 0.1.1 have no states of agents.",
        examples: &[
            ("state --at 08:18:37 data", ""),
            ("state --at 08:18:37 --diff 08:19 data", "only what differs between two times"),
        ],
        exits: &[(0, "the report was printed, even if it shows a deadlock"), NO_EVENTS],
    },
    Entry {
        name: "stats",
        summary: "Measure failovers, availability and jobs, and check objectives",
        notes: "\
The report ends with a row for each job. `due` is the sum of `succeeded`, `lost` (ended without
success), `missed` (never started), `paused` and `unfinished` (waiting for a retry). `made_up`
counts the successes of `hustings job retry`, whose runs still count as lost, missed or paused.
An attempt counts when it has ended, and missed due times when the next run starts. A line below
the table, or `jobs_caveats` in JSON, says if the figures may be too low.

A file of objectives for --slo:
  [failover]              # any name
  leaderless = \"2.5s\"     # or time_to_election, time_to_leadership, heartbeat_gap
  share = 0.99            # the fraction that must meet it; the default is 1

  [up]
  availability = \"work\"   # or leader, exclusive
  share = 0.999

  [tasks]
  outcome = \"done\"        # how agent tasks end
  share = 0.99

  [price]
  cost = \"0.01 EUR\"       # per task; or tokens = \"2000\", overhead = \"80%\",
  share = 0.95            # task_duration = \"2s\", time_to_resume = \"500ms\"

An objective is undecided if it depends on unobserved time, an ongoing outage, lost work or another
currency. With --strict, or without elections, an objective without data is undecided too.",
        examples: &[("stats data", ""), ("stats --slo objectives.toml data", "")],
        exits: &[
            (0, "no objective was missed or undecided"),
            (1, "an objective was missed"),
            (2, "invalid arguments, unreadable input, no events, or an undecided objective"),
        ],
    },
    Entry {
        name: "check",
        summary: "Verify the safety rules against journals or traces",
        notes: "\
Pass the address of one running member, or the files of all members. Without the records of every
member, some rules cannot be proven.",
        examples: &[
            ("check data", ""),
            ("check --tempo http://tempo:3200 --cluster planner --since 1d", ""),
            ("check --format junit data > rules.xml", ""),
        ],
        exits: &[
            (0, "every rule that this kind of input can prove holds"),
            (1, "a rule was violated"),
            (2, "invalid arguments, unreadable input, or missing evidence"),
        ],
    },
    Entry {
        name: "render",
        summary: "Draw elections as an HTML page, an SVG image or a Mermaid diagram",
        notes: "\
Pass the address of one running member, or the files of all members. The extension of the output
file selects the format:
  .html  a self-contained page with the final state, each incident's cause and remedy, and
         agent tasks beside their leaders
  .svg   an image that is readable on light and dark backgrounds
  .mmd   a Mermaid sequence diagram, which GitHub renders

At most 16 jobs are drawn. Beyond 1,000 runs of a job, narrow the time to see each run.",
        examples: &[
            ("render data -o elections.html", ""),
            ("render data --at 08:18 -o incident.html", "only that minute, in UTC"),
            ("render spans.json --term 7 -o election.svg", ""),
        ],
        exits: &[
            (0, "the file was written"),
            (2, "invalid arguments, unreadable input, nothing to draw, or the write failed"),
        ],
    },
];

pub(super) const AGENTS: &[Entry] = &[
    Entry {
        name: "request",
        summary: "Follow one request through a group of agents",
        notes: "To select a request, put its trace ID or task name before the files.",
        examples: &[
            ("request 0af7651916cd43dd8448eb211c80319c --jaeger http://jaeger:16686", ""),
            ("request trip-44 spans.jsonl", ""),
            ("request spans.jsonl", "the latest request resumed by a new leader, else the latest"),
        ],
        exits: &[(0, "the report was printed, even if the request failed"), NO_SPANS],
    },
    Entry {
        name: "costs",
        summary: "Total tokens, cost and time by agent, model or leader",
        notes: "",
        examples: &[("costs --by agent spans.jsonl", "")],
        exits: &[PRINTED, (2, "invalid arguments, unreadable input, or no model or tool calls")],
    },
    Entry {
        name: "graph",
        summary: "Show the calls between leaders, workers, models and tools",
        notes: "It also names the agents in which errors and slowdowns began.",
        examples: &[("graph spans.jsonl", ""), ("graph --format svg spans.jsonl > calls.svg", "")],
        exits: &[(0, "the graph was printed"), NO_SPANS],
    },
];

const STORAGE: &[Entry] = &[
    Entry {
        name: "disk",
        summary: "Show a member's stored state, or recover from lost disks (show, recover)",
        notes: "",
        examples: &[("disk show /var/lib/planner", "")],
        exits: &[(0, "success"), (1, "the state was not read or not changed"), INVALID],
    },
    Entry {
        name: "disk show",
        summary: "",
        notes: "This command only reads, so it is safe while the member runs.",
        examples: &[("disk show /var/lib/planner", "")],
        exits: &[
            (0, "the state was printed"),
            (1, "the directory is unreadable, damaged, or holds no state"),
            INVALID,
        ],
    },
    Entry {
        name: "disk recover",
        summary: "",
        notes: "\
Use this when a cluster cannot elect a leader because a majority of its disks is permanently lost.
The surviving member becomes a cluster of one, to which you add new members. The state of the
scheduled jobs is discarded, so each job begins again at its next due time.

Run this on ONE member only. Each recovered member becomes a separate cluster, and their leaders
work at the same time. The same happens if the other members return with their old disks.
The full procedure is in docs/recovery.md.

Groups that were never bootstrapped on this disk, or from which this member was removed, are
skipped and listed.",
        examples: &[
            ("disk recover /var/lib/planner", "a dry run: print what would change"),
            ("disk recover /var/lib/planner --fence-floor 4711 --yes", "new fences exceed 4711"),
            ("disk recover /var/lib/planner --group billing --yes", "recover only this group"),
        ],
        exits: &[
            (0, "the change was written"),
            (1, "a dry run (no --yes), the member is running, or the recovery failed"),
            INVALID,
        ],
    },
];

const SIMULATION: &[Entry] = &[
    Entry {
        name: "sim",
        summary: "Simulate clusters and faults in virtual time (run, hunt, graph, watch)",
        notes: "",
        examples: &[("sim watch", ""), ("sim hunt --seeds 10000000000..10000001000", "")],
        exits: &[
            (0, "success"),
            (1, "a scenario, seed or case failed"),
            (2, "invalid arguments or unreadable input"),
        ],
    },
    Entry {
        name: "sim run",
        summary: "",
        notes: "\
A scenario is a script for a simulated cluster, with one command per line:

  nodes a b c
  settings
  start a b c
  run until leader
  expect changes = 1

`settings` selects the default timing of `hustings run`. Without it, no pause is tolerated.

The output shows each command, then the nodes' events on lines that begin with `|`. If the file
contains such lines, the run must reproduce them; --rewrite writes them for you. Faults include
`crash a`, `restart a`, `pause a 500ms`, `cut a - b`, `delay a -> b 20ms` and `fail disk a`.
All commands are listed in src/sim/story.rs.",
        examples: &[
            ("sim run failover.txt", ""),
            ("sim run --quiet failover.txt partition.txt", ""),
            ("sim run --rewrite failover.txt", ""),
        ],
        exits: &[
            (0, "every expectation was met"),
            (1, "an expectation failed, or the output differs from the file"),
            (2, "invalid arguments, or a scenario cannot be read, parsed or rewritten"),
        ],
    },
    Entry {
        name: "sim hunt",
        summary: "",
        notes: "\
Each seed determines one cluster and its faults, the same on every machine. The protocol's
properties are checked after every step, for example S1 (at most one leader per term) and E1 (at
most one exclusive leader at any time).

Seeds from 10000000000 run the default timing of `hustings run`. Lower ones tolerate no pause.

A failing run is reduced to a short script that still fails, which is printed and written to
seed_NUMBER_PROPERTY.txt. Ctrl-C stops the search and prints the totals so far.",
        examples: &[
            ("sim hunt --seeds 10000000000..10000020000", ""),
            ("sim hunt --seeds 10000000000..10000002000 --net operator --jobs 2", ""),
            ("sim hunt --seeds 10000004711", "repeat one seed"),
        ],
        exits: &[
            (0, "every seed that was run passed"),
            (1, "a seed failed"),
            INVALID,
            INTERRUPTED_TWICE,
        ],
    },
    Entry {
        name: "sim graph",
        summary: "",
        notes: "\
Each case starts with a healthy cluster, then permanently cuts the links that one graph lacks.
A node is quorum-connected if it has two-way links to a majority, counting itself. If there is such
a node, a stable exclusive leader must emerge within 10 election timeouts. Otherwise terms must not
grow. Cases vary the graph, the previous leader, and which nodes have a stale membership record.

The nodes tolerate no pause. This command cannot use the default timing of `hustings run`.",
        examples: &[
            ("sim graph", "every graph of 5 nodes: 81,920 cases"),
            ("sim graph --nodes 4 --directed", "include one-way links"),
            ("sim graph --sample 2000", "a fixed sample of 2,000 cases"),
            ("sim graph --nodes 5 --case 123", "print every event of one case"),
        ],
        exits: &[
            (0, "every case that was run passed"),
            (1, "a case failed"),
            INVALID,
            INTERRUPTED_TWICE,
        ],
    },
    Entry {
        name: "sim watch",
        summary: "",
        notes: "\
The members run the real protocol on simulated disks, clocks and links. Kill the leader or
partition the network, and see which member takes over and why. Press ? for the keys.

The members tolerate no pause, so they fail over much sooner than those of `hustings run`.
This command cannot use that default timing.",
        examples: &[("sim watch", ""), ("sim watch --nodes 5 --speed 0.02", "")],
        exits: &[
            (0, "the screen was closed"),
            SCREEN_STUCK,
            (2, "invalid arguments, or no terminal"),
        ],
    },
];

const SHELL: &[Entry] = &[Entry {
    name: "completions",
    summary: "Print a completion script for bash, zsh, fish, elvish or PowerShell",
    notes: "To enable completion in the current bash session: source <(hustings completions bash)",
    examples: &[
        ("completions bash > ~/.local/share/bash-completion/completions/hustings", ""),
        ("completions zsh > ~/.zfunc/_hustings", "the directory must be in $fpath"),
        ("completions fish > ~/.config/fish/completions/hustings.fish", ""),
    ],
    exits: &[(0, "the script was printed"), INVALID],
}];
