"""The kinds of incident: what the harness does, and the causes that `why` must then name.

A step is a method of `Stage` with its arguments. L is the member that works first, F and G are the
others (G is the witness, if there is one), W works at the last `mark`, N is a new member, and * is
L, F and G. The first cause is the headline; `why` may leave out a `planned` that follows it.
"""

from typing import NamedTuple


class Kind(NamedTuple):
    name: str
    steps: str
    causes: str
    state: str = "running"  # of the work, at the end
    ways: str = "run embedded"
    setup: str = ""  # settings as KEY=VALUE, `witness`, `failback`, `certificates` or `always`


ALL = "run embedded socket"
STALL, LIMIT = "WORK_TIMEOUT=2s", "DRAIN_LIMIT=2s"
ROLL = "stop F; start F; settle; stop G; start G; settle; stop L; start L; settle"
REPLACE = "start N; add N; settle"

# fmt: off
KINDS = [
    Kind("clean_start", "", "cold_start", ways=ALL),
    Kind("short_pause", "freeze L 1", "cold_start"),
    Kind("fails_once", "order L fail_once", "work_failed L", ways=ALL),
    Kind("fails_twice", "order L fail_once; moved; cast W; wait 2; order W fail_once; wait 12", "work_failed L W"),
    Kind("fails_on_one", "order L fail; moved; wait 2; transfer L", "work_failed L"),  # the transfer is refused
    Kind("fixed_on_one", "order * fail; wait 3; order G work; wait 16", "work_failed *"),
    Kind("fails_everywhere", "order * fail", "work_failed *", "failing", ALL),
    Kind("fails_every_3s", "order * fail_late; wait 6", "work_failed *", "failing"),
    Kind("rolled_back", "order * fail; wait 6; order * work; wait 8", "work_failed *"),
    Kind("panics", "order L panic", "work_failed L; planned L", ways="embedded"),
    Kind("gives_up", "order L give_up", "work_failed L; planned L", ways="embedded"),
    Kind("command_killed", "kill_command", "work_failed L", ways="run socket"),
    Kind("program_deleted", "delete_program; kill_command", "work_failed *", "failing", "run"),
    Kind("exits_0", "order L finish", "work_finished L", "none", "run"),
    Kind("exits_0_then_moved", "order L finish; wait 7; transfer F", "work_finished L; planned L", ways="run"),
    Kind("exits_0_restarted", "order L finish", "cold_start", ways="run", setup="always"),
    Kind("returns_ok", "order L finish", "planned L", ways="embedded"),
    Kind("stalls", "order L hang; moved", "work_stalled L", ways=ALL, setup=STALL),
    Kind("stalls_everywhere", "order * hang; wait 9", "work_stalled *", "failing", setup=STALL),
    Kind("killed_at_transfer", "order L deaf; wait 1; transfer F", "planned L; dropped L", setup=LIMIT),
    Kind("killed_at_shutdown", "order L deaf; wait 1; stop L; start L", "planned L; dropped L", setup=LIMIT),
    Kind("leader_frozen", "freeze L 7", "paused L", ways=ALL),
    Kind("leader_killed", "kill L", "crash L"),
    Kind("leader_killed_restarted", "kill L; wait 4; start L", "crash L", ways=ALL),
    Kind("follower_killed_restarted", "kill F; wait 4; start F", "crash F"),
    Kind("quorum_lost_and_back", "kill F G; wait 9; start F G; moved", "no_quorum F G; crash F G"),
    Kind("all_killed_restarted", "kill *; wait 3; start *; moved", "crash *"),
    Kind("failure_then_crash", "order L fail_once; moved; wait 3; mark; kill W; wait 4; start W", "crash W; work_failed L"),
    Kind("leader_stopped", "stop L", "planned L"),
    Kind("all_stopped", "stop F G L", "planned *", "none"),
    Kind("rolling_restart", ROLL, "planned *", ways=ALL),
    Kind("transfer", "transfer F", "planned L", ways=ALL),
    Kind("resign", "resign", "planned L"),
    Kind("leader_drained", "drain L", "planned L"),
    Kind("follower_drained", "drain F", "cold_start"),
    Kind("all_drained", "drain F G L", "drained *; planned *", "none"),
    Kind("all_drained_undrained", "drain F G L; wait 7; undrain F", "drained *; planned *"),
    Kind("witness_replica_killed", "kill L; wait 5; start L", "crash L; planned G", setup="witness"),
    Kind("witness_forgotten_drain", "drain F; wait 1; kill L; wait 3", "drained F; crash L; planned F G", "none", setup="witness"),
    Kind("failback", "stop L; moved; mark; start L; moved", "planned W; planned *", setup="failback"),
    Kind("follower_replaced", f"{REPLACE}; remove F; stop F", "planned F|cold_start"),
    Kind("leader_replaced", f"{REPLACE}; transfer F; remove L; stop L", "planned L"),
    Kind("certificates_expire", "expire; wait 3", "certificate_expired *", "none", setup="certificates"),
]
# fmt: on
