"""The driver of `hustings.blocking.while_leader`, or with `--background` of `start`."""

import json
import signal
import sys
import time

import hustings.blocking
from python_common import COMMANDS, TICK, control, emit, emit_started, emit_write, log, reporting

lines = control.makefile()


def obey(lead, command, argument):
    if command == "sleep":
        return lead.sleep(argument)
    if command == "confirm":
        try:
            lead.confirm()
        except hustings.LeadershipLost:
            return False
        return True
    if command == "wait":
        return time.sleep(argument)
    if command == "steps":
        for _ in range(argument):
            # Nothing cancels a thread.
            lead.confirm()
            log(lead, "step")
            lead.alive()
            time.sleep(TICK)
        return None
    return COMMANDS[command](lead, argument)


def jobs(lead):
    while True:
        emit_write(lead)
        command, argument = json.loads(lines.readline())
        if command == "return" or not lead.sleep(TICK):
            return
        obey(lead, "steps", 2)
        lead.confirm()
        obey(lead, command, argument)


def work(lead):
    emit_started(lead)
    while True:
        command, argument = json.loads(lines.readline())
        if command == "return":
            return argument
        if command == "jobs":
            return jobs(lead)
        emit("done", value=obey(lead, command, argument))


if "--background" in sys.argv:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    with reporting():
        with hustings.blocking.start(work):
            signal.sigwait([signal.SIGTERM])
        emit("returned", value=None)
else:
    with reporting():
        emit("returned", value=hustings.blocking.while_leader(work))
