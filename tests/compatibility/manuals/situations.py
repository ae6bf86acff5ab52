"""The courses that a run can take. A sleep here is part of the situation, and awaits no event."""

import time

from deployment import Deployment

# Longer than the 20 s after which work is silent, and the 30 s after which it is absent.
IDLE_SECONDS = 35
# Longer than a client's lease, and far shorter than the time until a hung holder is killed.
BLOCKED_SECONDS = 8


def whole_life(run: Deployment) -> None:
    """The program works, is left alone, is frozen for a few seconds, and is stopped."""
    run.start()
    live_through_a_freeze(run)
    run.stop()


def beside_a_sidecar(run: Deployment) -> None:
    run.start(application="uvicorn app:app")
    live_through_a_freeze(run)
    run.stop_application()
    run.stop()


def live_through_a_freeze(run: Deployment) -> None:
    run.wait_for_output()
    run.observe("working")

    time.sleep(IDLE_SECONDS)
    run.observe("left alone")

    # A job is overdue after 10 s, which a slow `status` would see. `blocked_in_a_call` has no job.
    with run.frozen():
        time.sleep(BLOCKED_SECONDS)
        run.observe_probes("frozen")

    run.wait_for_output()
    run.observe("thawed")


def blocked_in_a_call(run: Deployment) -> None:
    """The program blocks its event loop while the file `block` exists."""
    run.start()
    run.wait_for_output()
    run.observe("working")

    (run.folder / "block").touch()
    run.wait_for_line("blocked")
    time.sleep(BLOCKED_SECONDS)
    run.observe_briefly("blocked")
    (run.folder / "block").unlink()

    run.wait_for_output()
    run.observe("no longer blocked")
    run.stop()


def between_runs(run: Deployment) -> None:
    """A scheduled command has no process to freeze."""
    run.start()
    time.sleep(IDLE_SECONDS)
    run.observe("between runs")
    run.stop()


def silent(run: Deployment) -> None:
    """The program prints nothing, and is judged by its rows."""
    run.start()
    run.wait_for_work()
    time.sleep(IDLE_SECONDS)
    run.observe("working")
    run.stop()


def idle(run: Deployment) -> None:
    """The program prints `idle` once it has nothing more to do."""
    run.start()
    run.wait_for_line("idle")
    time.sleep(IDLE_SECONDS)
    run.observe("idle")
    run.stop()


def slow_to_stop(run: Deployment) -> None:
    """The member is stopped in the middle of the work, which then takes long to end."""
    run.start()
    run.wait_for_line("tick")
    run.stop()


def finishing(run: Deployment) -> None:
    """The program does its work once, and exits by itself."""
    run.start()
    run.wait_for_exit()
    time.sleep(IDLE_SECONDS)
    run.observe("finished")
    run.stop()


def writing(run: Deployment) -> None:
    """The program prints `ended` after its last write, and keeps leading."""
    run.start()
    run.wait_for_line("ended")
    run.observe("working")
    run.stop()


def without_member(run: Deployment) -> None:
    run.run_without_member()
