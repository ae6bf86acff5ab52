"""The application of a random incident. A file NODE.KIND is a fault; work.log gets what it did."""

import os
import signal
import sys
import time
from collections.abc import Callable

TICK = 0.1
DATABASE_TIMEOUT = 3
NODE, WAY, PROGRESS, EPOCH = sys.argv[1:]
REPORTS_PROGRESS = PROGRESS == "True"
LOG = os.open("work.log", os.O_WRONLY | os.O_APPEND)


def log(what: str) -> None:
    # The host's wall clock may be wrong.
    now = float(EPOCH) + time.monotonic()
    os.write(LOG, f"{now:.3f} {NODE} {os.getpid()} {what}\n".encode())


def has(fault: str) -> bool:
    return os.path.exists(f"{NODE}.{fault}")


def take(fault: str) -> bool:
    try:
        os.remove(f"{NODE}.{fault}")
    except FileNotFoundError:
        return False
    return True


def die_if_ordered() -> None:
    if take("app_killed"):
        log("died")
        os.kill(os.getpid(), signal.SIGKILL)
    if has("app_crashes"):
        log("died")
        os._exit(1)


def sleep_until_signal(seconds: float) -> bool:
    # Not `sigtimedwait`: it can invent a signal if its time runs out while the process is frozen.
    deadline = time.monotonic() + seconds
    while signal.SIGTERM not in signal.sigpending():
        if time.monotonic() >= deadline:
            return True
        time.sleep(TICK / 2)
    return False


def work(alive: Callable[[], object], sleep: Callable[[float], bool]) -> None:
    """`sleep` returns False once the work should stop."""
    log("start")
    is_connected = False
    while True:
        die_if_ordered()
        if take("app_frozen"):
            log("frozen")
            os.kill(os.getpid(), signal.SIGSTOP)
            if not sleep(TICK):
                break
        if has("app_hangs"):
            log("hangs")
            while sleep(1):
                pass
            break
        if not query(is_connected, sleep):
            break

        is_connected = True
        log("tick")
        if REPORTS_PROGRESS:
            alive()
        if WAY in ("schedule", "standby_jobs") or not sleep(TICK):
            break
    log("end")


def query(is_connected: bool, sleep: Callable[[float], bool]) -> bool:
    """Returns False if the work was stopped meanwhile."""
    times_out = has("db_times_out")
    if not times_out and not has("db_refuses"):
        return True

    # No record could show when work without reports began to wait. So its open connection is
    # reset at once, and only its later attempts time out.
    if times_out and (REPORTS_PROGRESS or not is_connected):
        log("waits")
        if not sleep(DATABASE_TIMEOUT):
            return False
    log("failed")
    raise ConnectionError("the database timed out" if times_out else "the database refused")


def stand_by() -> None:
    die_if_ordered()
    # Imported late, which keeps crash loops and plain commands cheap.
    from hustings import Job, blocking

    def lead_work(lead: blocking.Leadership) -> None:
        work(lead.alive, lead.sleep)

    def idle_while(is_stopped: bool) -> None:
        while has("app_stopped") == is_stopped:
            die_if_ordered()
            if not sleep_until_signal(TICK):
                sys.exit(0)

    jobs = [Job("report", lead_work, schedule="1s")]
    while True:
        idle_while(is_stopped=True)
        with blocking.start(lead_work if WAY == "standby" else jobs):
            log("up")
            idle_while(is_stopped=False)
            log("down")


signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
if "HUSTINGS_SOCKET" in os.environ:
    stand_by()
else:
    work(lambda: os.utime(os.environ["HUSTINGS_ALIVE_FILE"]), sleep_until_signal)
