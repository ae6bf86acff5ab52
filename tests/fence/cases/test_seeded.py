"""Concurrent writers of both modes and all clients, with freezes, retries and changes of leader.

The seed chooses the clients, the modes and the faults. The interleaving is the machine's.
"""

import random
import threading
import time

import pytest
from writer import DRIVERS, RELEASE

LEVELS = ["read committed", "repeatable read", "serializable"]
THREADS = 4


class Load:
    """Writes for one attempt until it is refused, whatever other errors it gets."""

    def __init__(self, writer, rng):
        self.has_written = threading.Event()
        self.threads = [
            threading.Thread(
                target=self.write, args=(writer, writer.attempt, rng.random()), daemon=True
            )
            for _ in range(THREADS)
        ]
        for thread in self.threads:
            thread.start()

    def write(self, writer, attempt, seed):
        rng = random.Random(seed)
        result = None
        while result != "refused":
            options = {"shared": rng.random() < 0.8}
            if rng.random() < 0.2:
                # The snapshot is then older than the fence.
                options["before"] = "SELECT pg_sleep(0.05)"
            result = writer.write(rng.uniform(0, 0.15), attempt=attempt, **options).result()
            if result == "done":
                self.has_written.set()

    def has_ended(self):
        for thread in self.threads:
            thread.join(20)
        return not any(thread.is_alive() for thread in self.threads)


def enter(writer):
    # Rust cannot repeat its caller's transaction.
    while "could not serialize" in (result := writer.enter().result()):
        pass
    assert result == "done", writer.driver


@pytest.mark.parametrize("seed", range(6))
def test_no_earlier_writer_commits_after_an_entry(db, start, seed):
    rng = random.Random(seed)
    db.query(f"ALTER ROLE app SET default_transaction_isolation = '{LEVELS[seed % 3]}'")
    drivers = rng.sample([*DRIVERS, RELEASE], len(DRIVERS) + 1)
    writer, *successors = [start(driver, token) for token, driver in enumerate(drivers, 1)]
    enter(writer)

    while successors:
        load = Load(writer, rng)
        assert load.has_written.wait(30), writer.driver
        time.sleep(rng.uniform(0, 0.2))

        earlier, fault = writer, rng.choice(["retry", "retry", "freeze", "partition"])
        if fault == "retry":
            writer.retry()
        else:
            writer = successors.pop(0)
        if fault == "freeze":
            earlier.freeze()

        enter(writer)
        at_entry = db.query("SELECT count(*) FROM writes")
        earlier.resume()

        assert load.has_ended()
        assert db.query("SELECT count(*) FROM writes") == at_entry, (
            earlier.driver,
            fault,
            writer.driver,
        )
