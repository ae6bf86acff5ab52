"""Runs each argument, a command as a JSON list, as a worker, and replaces each one that ends."""

import json
import os
import signal
import sys

is_leaving = False


def leave(*_):
    """The workers get the same signal, which is sent to the process group."""
    global is_leaving
    is_leaving = True


def spawn(command):
    return os.posix_spawnp(command[0], command, os.environ)


signal.signal(signal.SIGTERM, leave)
workers = {spawn(command): command for command in map(json.loads, sys.argv[1:])}
while workers:
    command = workers.pop(os.wait()[0])
    if not is_leaving:
        workers[spawn(command)] = command
