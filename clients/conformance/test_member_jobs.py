"""The member's side of jobs: refusals, deferred stops, and why it thinks that an attempt ended."""

import json
import signal
import subprocess
import time
from typing import Any

import pytest

from harness import HERE, PROGRAM, TIMEOUT, Connection, Lab, Member, wait_until
from test_kill_holder import connect_from_process
from test_member import IDLE


class Holder:
    """A client that leads, with a continuous job and a scheduled run in progress."""

    def __init__(self, lab: Lab, *arguments: str) -> None:
        self.member: Member = lab.member("--drain-limit=10m", *arguments)
        self.member.connect()
        self.connection, self.process = connect_from_process(lab, self.member)
        assert self.connection.ask("job", name="relay") == IDLE
        assert self.connection.ask("job", name="report", schedule="1s") == IDLE
        self.grant = self.connection.ask("lead")

        self.ids: dict[str, int] = {}
        while len(self.ids) < 2:
            self.ids |= {it["job"]: it["id"] for it in self.await_field("start")}

    def await_field(self, name: str, **renewal: object) -> Any:
        """Renews until an answer has that field, and returns its value."""
        return wait_until(lambda: self.connection.ask("renew", **renewal).get(name), name)

    def order(self, action: str, job: str) -> None:
        address = f"127.0.0.1:{self.member.port}"
        subprocess.run([PROGRAM, "job", action, address, job], check=True, timeout=TIMEOUT)


def first_run(lab: Lab) -> dict[str, Any]:
    """Waits for the journal's report of the first scheduled attempt."""

    def find() -> dict[str, Any] | None:
        lines = (lab.directory / "a/hustings.journal").read_text().split("\n")[:-1]
        reports = map(json.loads, lines)
        return next((it for it in reports if it.get("job") == "report"), None)

    return wait_until(find, "an attempt ends")


@pytest.mark.parametrize("variables", [{}, {"TZ": "Asia/Tokyo"}], ids=str)
def test_the_member_refuses_the_schedules_that_the_test_doubles_refuse(
    lab: Lab, variables: dict[str, str]
) -> None:
    client: Connection = lab.member(environment=variables).connect()
    cases = json.loads((HERE / "schedules.json").read_text())
    for number, case in enumerate(it for it in cases if it.get("variables", {}) == variables):
        answer = client.ask("job", name=f"job{number}", schedule=case["schedule"])
        if "refusal" in case:
            assert answer["error"] == "invalid_job" and case["refusal"] in answer["message"], case
        else:
            assert answer == IDLE, case


@pytest.mark.parametrize("who", ["client", "sidecar", "standby"])
def test_the_stop_waits_for_the_run(lab: Lab, who: str) -> None:
    standby = ["--standby", f"--socket={lab.directory}/a.sock", "--", "sleep", "600"]
    holder = Holder(lab, *(standby if who == "standby" else []))
    if who != "client":
        holder.member.signal(signal.SIGTERM)

    def is_draining() -> bool:
        answer = holder.connection.ask("renew", stop=who == "client")
        assert not answer["stop"] and "stop_attempts" not in answer
        return holder.member.work()["state"] == "stopping"

    for _ in range(5):
        wait_until(is_draining, "the handover begins")
    assert "the command stopped" not in lab.logs()

    holder.await_field("stop", ended=[{"id": holder.ids["report"]}])
    holder.await_field("done", ended=[{"id": holder.ids["relay"], "interrupted": True}])
    assert first_run(lab)["outcome"] == "succeeded"
    assert "deferred_stop" in holder.grant["features"]


@pytest.mark.parametrize("before", ["nothing", "release", "stop", "SIGTERM"])
def test_a_holder_that_ends_has_crashed_unless_a_stop_had_begun(lab: Lab, before: str) -> None:
    holder = Holder(lab)
    if before == "release":
        holder.connection.request("release")
    elif before == "stop":
        holder.connection.request("renew", stop=True)
    elif before == "SIGTERM":
        holder.member.signal(signal.SIGTERM)

    holder.process.terminate()

    assert first_run(lab)["reason"] == ("crashed" if before == "nothing" else "planned_stop")


def test_a_late_return_is_no_success_even_if_the_member_cancelled_nothing(lab: Lab) -> None:
    holder = Holder(lab)

    ended = {"id": holder.ids["report"], "interrupted": True, "late": True}
    assert holder.connection.ask("renew", ended=[ended])["state"] == "leading"

    assert first_run(lab)["outcome"] == "interrupted" and first_run(lab)["late"]


def test_an_order_reaches_only_the_attempt_that_it_names(lab: Lab) -> None:
    holder = Holder(lab)

    holder.order("pause", "relay")
    assert holder.await_field("stop_attempts") == [holder.ids["relay"]]

    holder.order("cancel", "report")
    assert holder.await_field("cancel") == [holder.ids["report"]]


@pytest.mark.long
@pytest.mark.parametrize("trial", range(4))
def test_a_frozen_leader_does_not_blame_its_job(lab: Lab, trial: int) -> None:
    """On resuming, the loss of the lease and the timeout are both due, in either order."""
    leader, *others = members = lab.cluster()
    for member in members:
        member.start()
    client = leader.connect()
    client.ask("job", name="report", schedule="1s", timeout_ms=2000)
    client.ask("lead")
    wait_until(lambda: client.ask("renew").get("start"), "a run starts")

    leader.signal(signal.SIGSTOP)
    wait_until(lambda: others[0].get("/status")[1]["leader"] in ("b", "c"), "another leads")
    time.sleep(1)  # past the old lease
    leader.signal(signal.SIGCONT)

    wait_until(lambda: client.ask("renew") == IDLE, "the client has lost")
    leader.signal(signal.SIGTERM)
    leader.process.wait(TIMEOUT)
    assert "timed out" not in lab.logs()
