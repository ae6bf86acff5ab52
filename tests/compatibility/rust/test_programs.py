"""Healthy Rust programs of earlier releases work on this one. RUST_PROGRAMS is their folder."""

import contextlib
import json
import signal

import pytest
from members import PATIENCE, Members
from processes import poll

FORMS = ["awaited", "select", "spawned", "signal_hook", "ctrlc_before", "ctrlc_after", "local_set"]
# Longer than the 30 s after which a runtime counts as blocked, and the 10 s between two probes.
LONG = 45
# `habits` needs six ports in a row. Linux gives none of these to a caller that names no port.
HABITS_PORT = 19_740


@pytest.fixture
def members(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Members(tmp_path, stack)


@pytest.mark.parametrize(
    "form, threads", [("compute_inline", 0), ("compute_blocking", 0), ("compute_tasks", 2)]
)
def test_a_long_computation_finishes_in_its_first_attempt(members, form, threads):
    members.start("mains", form, THREADS=threads, LONG=LONG)
    members.worker()

    def has_ended():
        assert members.is_live(), members.log()
        return members.output().splitlines()[1:]

    assert poll(has_ended, "for the run", PATIENCE, interval=0.5)[0] == "end", members.log()


@pytest.mark.parametrize("form", ["cleanup", "cleanup_select", "cleanup_spawned", "cleanup_signal"])
def test_a_long_final_save_finishes(members, form):
    members.start("mains", form, THREADS=0, LONG=LONG)

    assert members.stop(members.worker()) == 0, members.log()
    assert "saved" in members.output()


@pytest.mark.parametrize(
    "form, threads", [(it, n) for it in FORMS for n in (0, 2)] + [("actix", 0)]
)
def test_a_deploy_hands_over_and_exits_cleanly(members, form, threads):
    members.start("mains", form, count=3, THREADS=threads)
    old = members.worker()

    assert members.stop(old) == 0
    output = members.output(old)
    assert "saved" in output and "panicked" not in members.log(old)
    assert form == "select" or output.count("begin") == output.count("end")
    members.worker(besides=old)


@pytest.mark.parametrize("form", ["give_up", "give_up_anyhow"])
def test_a_run_that_gives_up_is_not_retried(members, form):
    members.start("mains", form)

    poll(lambda: members.output().count("\n") >= 3, "for three runs", PATIENCE)
    assert "attempt 2" not in members.output()


def test_votes_over_an_own_transport_join_the_election_s_trace(members):
    members.export_spans()
    members.start("sockets", "{name}", count=3)
    old = members.worker()

    members.stop(old, signal.SIGKILL)
    members.worker(besides=old)

    def shared():
        return members.traces_of("raft.election.won") & members.traces_of("raft.vote.grant")

    poll(shared, "for a trace with a vote", PATIENCE)


@pytest.mark.parametrize("host", ["run", "scheduled"])
def test_an_agent_s_request_is_one_trace_that_names_its_election(members, host):
    members.export_spans()
    members.run("traced", host, "wrapped_agent")

    calls = [span for span in members.spans if span["name"] in ("chat", "execute_tool")]
    assert len(calls) == 3 and len(members.traces_of("chat", "execute_tool")) == 1
    assert all("raft.election.id" in str(span) for span in calls)


def test_an_instrumented_function_has_a_small_span(members):
    members.export_spans()
    members.run("instrumented", RUST_LOG="instrumented=info")

    (span,) = (span for span in members.spans if span["name"] == "answer")
    assert len(json.dumps(span)) < 5000


@pytest.mark.parametrize("command", ["three", "by_hand", "sockets contract", "habits"])
def test_a_program_that_checks_itself_succeeds(members, command):
    members.run(*command.split(), RUST_LOG="info", PORT=HABITS_PORT)


@pytest.mark.parametrize("host", ["service", "job", "spawned"])
@pytest.mark.parametrize("load", ["socket", "channel"])
def test_a_consumer_s_polls_spawn_no_tasks(members, host, load):
    figures = json.loads(members.run("chatty", host, load, "2"))

    assert figures["per_second"] > 0 and figures["tasks_per_100"] < 5
