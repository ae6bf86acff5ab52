"""Measures the CPU time of a holder whose work only sleeps, and of a standby, for each client."""

import argparse
import time
from pathlib import Path

from harness import CLIENTS, Lab, now

WARM_UP = 15


def cpu_seconds(pid):
    tasks = Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(task.read_text().split()[0]) for task in tasks) / 1e9


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=60)
    seconds = parser.parse_args().seconds
    with Lab() as lab:
        drivers = {}
        for name, client in CLIENTS.items():
            # Three members, because their heartbeat sets the pace of the renewals.
            first, second, _ = [member.start() for member in lab.cluster(prefix=name)]
            holder = drivers[name, "holder"] = lab.driver(client.command, first.socket)
            holder.started()
            holder.tell("sleep", 1e6)
            drivers[name, "standby"] = lab.driver(client.command, second.socket)
        time.sleep(WARM_UP)
        began, before = now(), {key: cpu_seconds(it.pid) for key, it in drivers.items()}
        time.sleep(seconds)
        for (name, role), driver in drivers.items():
            share = (cpu_seconds(driver.pid) - before[name, role]) / (now() - began)
            print(f"{name:10}{role:9}{100 * share:.3f} % of a core")
        assert all(it.is_silent(0.001) for it in drivers.values()), "the leadership has moved"


if __name__ == "__main__":
    main()
