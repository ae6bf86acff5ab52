"""The cases of examples/http that the drill's load hits only by chance, or never."""

import signal
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest
from clients import Client
from deployment import MEMBERS, PATIENCE, Deployment
from judge import Call, Outcome
from processes import poll


class Stage:
    def __init__(self, deployment: Deployment, pool: ThreadPoolExecutor) -> None:
        self.deployment = deployment
        self.pool = pool
        self.leader = deployment.leader()
        self.follower = next(it for it in MEMBERS if it != self.leader)

    def client(self, member: str) -> Client:
        return Client(self.deployment.web_ports[member])

    def begin_answer(self, member: str, words: int) -> Future[Call]:
        answer = self.pool.submit(self.client(member).ask, "a", "question", words)
        poll(self.texts, "for the question", PATIENCE)
        return answer

    def lose_commit(self, text: str) -> None:
        """The leader will store this text, and never learn that it has."""
        self.deployment.relays[self.leader].doomed = text.encode()

    def wait_for_lost_commit(self) -> None:
        assert self.deployment.relays[self.leader].has_withheld.wait(PATIENCE)

    def texts(self) -> list[str]:
        return [row.text for row in self.deployment.rows()]


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[Stage]:
    with ThreadPoolExecutor() as pool, Deployment(tmp_path) as deployment:
        yield Stage(deployment, pool)


def test_a_forwarded_request_is_not_forwarded_again(stage: Stage) -> None:
    port = stage.deployment.web_ports[stage.follower]
    call = Client(port, headers={"x-forwarded-to-leader": "1"}).write("a", "message")

    assert call.outcome == Outcome.REFUSED
    assert stage.texts() == []


def test_a_write_with_an_unknown_outcome_is_not_repeated(stage: Stage) -> None:
    stage.lose_commit("message")
    call = stage.pool.submit(stage.client(stage.follower).write, "a", "message")
    stage.wait_for_lost_commit()

    stage.deployment.kill(stage.leader)

    assert call.result().error.startswith("502")
    assert stage.client(stage.follower).write("a", "next").turn == 2
    assert stage.texts() == ["message", "next"]


def test_a_last_write_with_an_unknown_outcome_is_repeated_and_stored_once(stage: Stage) -> None:
    stage.lose_commit("an answer of")
    answer = stage.begin_answer(stage.follower, words=1)
    stage.wait_for_lost_commit()

    stage.deployment.kill(stage.leader)

    assert (answer.result().outcome, answer.result().turn) == (Outcome.STORED, 2)
    assert stage.texts() == ["question", "an answer of 1 words"]


def test_a_lost_lease_ends_a_write_that_hangs(stage: Stage) -> None:
    stage.lose_commit("message")
    call = stage.pool.submit(stage.client(stage.leader).write, "a", "message")
    stage.wait_for_lost_commit()

    for member in set(MEMBERS) - {stage.leader}:
        stage.deployment.kill(member)

    assert call.result().error == "500 'the outcome is unknown'"


def test_a_stopping_follower_votes_until_its_answer_is_stored(stage: Stage) -> None:
    answer = stage.begin_answer(stage.follower, words=60)
    stopped = stage.pool.submit(stage.deployment.stop, stage.follower)
    poll(lambda: not stage.deployment.probe(stage.follower, "/ready"), "for the stop", PATIENCE)

    stage.deployment.kill(stage.leader)

    assert answer.result().outcome == Outcome.STORED
    stopped.result()


def test_replicas_that_stop_together_all_exit(stage: Stage) -> None:
    answer = stage.begin_answer(stage.leader, words=25)

    for replica in stage.deployment.replicas.values():
        replica.send_signal(signal.SIGTERM)

    assert [it.wait(PATIENCE) for it in stage.deployment.replicas.values()] == [0, 0, 0]
    assert (answer.result().outcome == Outcome.STORED) == (len(stage.texts()) == 2)
