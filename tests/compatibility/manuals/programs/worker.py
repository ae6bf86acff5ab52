"""The `worker.py` of plain `hustings run`, as the manuals describe it. WORKER names its work."""

import os
import signal
import time
from pathlib import Path

SAVE_SECONDS = 25


def idle() -> None:
    """Shows progress after each item, until its queue is empty."""
    for number in range(30):
        time.sleep(0.1)
        print("item", number)
        alive()

    print("idle")
    signal.sigwait([signal.SIGTERM])


def finish() -> None:
    print("imported")


def save() -> None:
    """Stores its results in one long call when it is asked to stop."""
    while signal.sigtimedwait([signal.SIGTERM], 0.5) is None:
        print("tick")
        alive()

    time.sleep(SAVE_SECONDS)
    print("saved")


def long_run() -> None:
    print("tick")
    time.sleep(SAVE_SECONDS)
    print("saved")


def alive() -> None:
    Path(os.environ["HUSTINGS_ALIVE_FILE"]).touch()


if __name__ == "__main__":
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    globals()[os.environ["WORKER"]]()
