"""Each client against a real member."""

import signal

import pytest

from harness import (
    LONG_LEASE,
    NODE_CLUSTER,
    SHORT_LEASE,
    SHORT_LEASE_SECONDS,
    TIMEOUT,
    now,
    wait_until,
)


def lead(lab, command, member):
    """Returns a driver whose work has started, and its fence."""
    driver = lab.driver(command, member.socket)
    return driver, driver.started()


def queue(member):
    """Returns a connection that waits for the next leadership."""
    successor = member.connect()
    successor.request("lead")
    return successor


def test_one_of_two_processes_works_and_a_return_hands_over(lab, client):
    member = lab.member(SHORT_LEASE)
    holder, fence = lead(lab, client.command, member)
    standby = lab.driver(client.command, member.socket)
    assert standby.is_silent(0.3)
    assert holder.ask("sleep", 0.01) and holder.ask("confirm") and not holder.ask("stopping")
    status, body = member.get("/leader")
    assert (status, body["fence"], body["work"]) == (200, fence, "running")

    holder.tell("return", "result")
    assert holder.expect("returned")["value"] == "result"
    assert holder.process.wait(TIMEOUT) == 0
    started = standby.expect("started")
    assert started["fence"] > fence
    assert (started["node"], started["traceparent"]) == (body["node"], None)
    assert not member.work()["failures"]


def test_a_failure_is_reported_whatever_its_text_and_the_client_leads_again(lab, client):
    member = lab.member(LONG_LEASE)
    holder, fence = lead(lab, client.command, member)
    holder.tell("fail", 'no "disk"\n\ud83d' + "\U0001f4be\x01" * 3000)
    assert holder.started() > fence
    assert 'no "disk"' in member.work()["last_failure"]["message"]


def test_a_killed_holder_is_replaced_at_once_though_a_child_keeps_its_socket(lab, client):
    member = lab.member(LONG_LEASE)
    holder, fence = lead(lab, client.command, member)
    successor = queue(member)
    holder.ask("child")
    holder.signal(signal.SIGKILL)
    assert successor.receive()["fence"] > fence
    assert "process ended" in member.work()["last_failure"]["message"]


def test_a_forked_child_does_not_lead_and_its_end_costs_the_parent_nothing(lab, client):
    if not client.forks:
        pytest.skip("this runtime does not fork")
    member = lab.member(LONG_LEASE)
    holder, _ = lead(lab, client.command, member)
    successor = queue(member)
    assert holder.ask("fork")
    assert successor.is_silent(0.3) and holder.ask("sleep", 0)
    holder.tell("fail", "shows that the parent's connection works")
    assert successor.receive()["state"] == "leading"


def test_a_holder_that_is_blocked_past_its_lease_keeps_the_leadership(lab, client):
    member = lab.member(SHORT_LEASE)
    holder, _ = lead(lab, client.command, member)
    successor = queue(member)
    holder.ask("block", SHORT_LEASE_SECONDS + 0.4)
    assert holder.ask("confirm") and holder.ask("sleep", 0.6)
    assert not holder.was_cancelled and successor.is_silent(0.01)


def test_a_frozen_holder_is_replaced_and_confirms_nothing_when_it_resumes(lab, client):
    member = lab.member(SHORT_LEASE, "--work-timeout=500ms")
    holder, fence = lead(lab, client.command, member)
    successor = queue(member)
    holder.signal(signal.SIGSTOP)
    assert successor.receive()["fence"] > fence
    holder.tell("confirm")
    holder.signal(signal.SIGCONT)
    assert holder.expect("done")["value"] is False
    assert holder.ask("sleep", 0) is False
    assert holder.was_cancelled == client.cancels


def test_alive_keeps_the_leadership_and_work_without_progress_is_asked_to_stop(lab, client):
    member = lab.member(SHORT_LEASE, f"--work-timeout={SHORT_LEASE_SECONDS}s")
    holder, fence = lead(lab, client.command, member)
    until = now() + 2 * SHORT_LEASE_SECONDS
    while now() < until:
        holder.ask("alive")
        assert holder.ask("sleep", 0.1)
    assert holder.ask("sleep", 3600) is False
    assert holder.ask("confirm") and not holder.was_cancelled
    holder.tell("return")
    assert holder.started() > fence
    assert member.work()["last_failure"]["kind"] == "stalled"


def test_a_transfer_lets_the_job_in_hand_outlast_a_lease(lab, client):
    member = lab.member(SHORT_LEASE, "--drain-limit=60s")
    holder, fence = lead(lab, client.command, member)
    successor = queue(member)
    member.admin("resign")
    assert holder.ask("sleep", 3600) is False and holder.ask("stopping")
    assert successor.is_silent(SHORT_LEASE_SECONDS + 0.2)
    assert holder.ask("confirm") and not holder.was_cancelled
    holder.tell("return")
    assert successor.receive()["fence"] > fence
    successor.request("release")
    assert holder.started() > fence + 1
    assert not member.work()["failures"]


def test_work_that_outlasts_the_drain_limit_loses_before_its_successor_starts(lab, client):
    member = lab.member(SHORT_LEASE, "--drain-limit=100ms")
    holder, fence = lead(lab, client.command, member)
    successor = queue(member)
    member.admin("resign")
    assert successor.receive()["fence"] > fence
    assert holder.ask("confirm") is False
    assert holder.was_cancelled == client.cancels


def test_the_work_is_cancelled_when_the_lease_of_a_frozen_member_ends(lab, client):
    member = lab.member(SHORT_LEASE)
    holder, fence = lead(lab, client.command, member)
    member.signal(signal.SIGSTOP)
    began = now()
    assert holder.ask("sleep", 3600) is False
    assert now() - began < 2 * SHORT_LEASE_SECONDS
    assert holder.ask("confirm") is False
    assert holder.was_cancelled == client.cancels
    member.signal(signal.SIGCONT)
    holder.tell("return")
    assert holder.started() > fence


def test_the_lease_counts_suspend(lab, client):
    member = lab.member(LONG_LEASE)
    holder, _ = lead(lab, client.command, member)
    member.signal(signal.SIGSTOP)
    # Lets the client take the last answer, so that it sends nothing after the suspend.
    holder.ask("wait", 0.2)
    holder.ask("suspend", 3600)
    holder.tell("confirm")
    try:
        event = holder.receive(0.5)
    except TimeoutError:
        return
    assert event != {"event": "done", "value": True}


def test_after_a_crash_of_the_member_the_job_gets_the_rest_of_its_lease(lab, client):
    member = lab.member(LONG_LEASE)
    holder, _ = lead(lab, client.command, member)
    member.signal(signal.SIGKILL)
    assert holder.ask("sleep", 3600) is False
    assert holder.ask("confirm") and not holder.was_cancelled


def test_the_client_loses_a_crashed_member_s_lease_and_reconnects(lab, client):
    member = lab.member(SHORT_LEASE)
    holder, fence = lead(lab, client.command, member)
    member.signal(signal.SIGKILL)
    successor = queue(member.start())
    assert successor.receive()["fence"] > fence
    assert holder.ask("confirm") is False
    assert holder.was_cancelled == client.cancels
    successor.request("release")
    holder.tell("return")
    assert holder.started() > fence + 1


def test_a_client_may_start_before_its_member_and_outlive_it(lab, client):
    driver = lab.driver(client.command, str(lab.directory / "a.sock"))
    assert driver.is_silent(0.1)
    member = lab.member(SHORT_LEASE)
    fence = driver.started()
    member.signal(signal.SIGTERM)
    assert driver.ask("sleep", 3600) is False
    driver.tell("return")
    assert member.process.wait(TIMEOUT) == 0
    member.start()
    assert driver.started() > fence


def test_a_client_that_shuts_down_finishes_its_job_and_releases(lab, client):
    member = lab.member(SHORT_LEASE, "--drain-limit=60s")
    holder, fence = lead(lab, client.stoppable, member)
    standby = lab.driver(client.stoppable, member.socket)
    successor = queue(member)
    holder.signal(signal.SIGTERM)
    assert holder.ask("sleep", 3600) is False
    standby.signal(signal.SIGTERM)
    assert standby.process.wait(TIMEOUT) == 0
    assert successor.is_silent(0.2)
    assert holder.ask("confirm") and not holder.was_cancelled
    holder.tell("return")
    assert successor.receive()["fence"] > fence
    # The successor never renews, so its lease could lapse while the holder exits.
    successor.request("release")
    assert holder.process.wait(TIMEOUT) == 0
    assert not member.work()["failures"]


def test_under_standby_sigterm_lets_the_job_finish_before_the_command_ends(lab, client):
    member = lab.member(LONG_LEASE, "--drain-limit=60s", "--standby", "--", *client.stoppable)
    holder = lab.accept()
    holder.started()
    member.signal(signal.SIGTERM)
    assert holder.ask("sleep", 3600) is False
    holder.ask("wait", 0.2)
    assert holder.ask("confirm") and member.process.poll() is None
    holder.tell("return")
    holder.expect("returned")
    assert member.process.wait(TIMEOUT) == 0


def test_a_client_waits_while_the_member_has_too_many(lab, client):
    member = lab.member(LONG_LEASE)
    crowd = [member.connect() for _ in range(128)]
    assert crowd[-1].ask("renew")["state"] == "idle"
    driver = lab.driver(client.command, member.socket)
    assert driver.is_silent(0.3)
    crowd[0].socket.close()
    driver.started()


def test_without_a_socket_the_error_says_what_to_run(lab, client):
    raised = lab.driver(client.command, None).expect("raised")
    assert raised["kind"] == "NO_SOCKET" and "hustings run" in raised["message"]


@pytest.mark.long
def test_a_socket_on_which_nothing_listens_is_an_error(lab, client):
    path = str(lab.directory / "none")
    raised = lab.driver(client.command, path).expect("raised")
    assert raised["kind"] == "NO_SOCKET"
    assert path in raised["message"] and "hustings run" in raised["message"]


def test_a_span_links_to_the_election(lab, client):
    # The member exports to a port of this test's, on which nothing listens.
    exports = {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{lab.port()}"}
    member = lab.member(LONG_LEASE, "--cluster=jobs", "--group=mail", environment=exports)
    holder = lab.driver(client.command, member.socket)
    started = holder.expect("started")
    fence, (_, trace_id, span_id, _) = started["fence"], started["traceparent"].split("-")
    election = {"raft.election.id": f"jobs/mail/{fence}"}
    leader = {"raft.node.id": "single", "raft.fence": fence, **election}
    relation = {"raft.link.type": "authorized_by", "raft.term": fence, **election}
    assert holder.ask("span", "job") == {
        "name": "job",
        "attributes": {"raft.link.authorized_by": trace_id, **leader},
        "links": [[trace_id, span_id, relation]],
    }


def test_one_worker_of_node_cluster_works_and_its_death_hands_over(lab):
    lab.member(LONG_LEASE, "--standby", "--", *NODE_CLUSTER)
    workers = [lab.accept(), lab.accept()]
    holder = wait_until(lambda: [it for it in workers if not it.is_silent(0.05)], "one leads")[0]
    standby = workers[1 - workers.index(holder)]
    assert holder.ask("confirm") and standby.is_silent(0.3)
    holder.signal(signal.SIGKILL)
    standby.started()


@pytest.mark.long
def test_kill_holder_spares_work_that_ends_after_its_loss_and_kills_hung_work(lab, client):
    member = lab.member(SHORT_LEASE, "--drain-limit=100ms", "--kill-holder", "--work-timeout=5s")
    holder, _ = lead(lab, client.command, member)
    member.admin("resign")
    wait_until(lambda: not holder.ask("confirm"), "the leadership is lost")
    holder.tell("return")
    holder.started()
    assert holder.ask("sleep", 3)

    member.admin("resign")
    assert holder.process.wait(TIMEOUT) == -signal.SIGKILL
