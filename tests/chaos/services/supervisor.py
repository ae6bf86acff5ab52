"""The platform of a service that embeds its member: restarts it if it exits or fails its probe.

It never sends SIGKILL, so a service that does not exit after SIGTERM fails the scenario.
"""

import argparse
import signal
import subprocess
import sys
import time
from urllib.error import HTTPError
from urllib.request import urlopen

PROBE_PERIOD = 0.25
# Longer than the scenario's freeze, which also stops this process.
PROBE_TIMEOUT = 30
BACKOFF_MIN = 1
BACKOFF_MAX = 5
# A service that has run this long has started, so its backoff begins anew.
STABLE_AFTER = 5


class Supervisor:
    def __init__(self, command: list[str], liveness: str | None) -> None:
        self.command = command
        self.liveness = liveness
        self.is_stopping = False

    def run(self) -> int:
        """Returns the service's exit code after `stop`, or 0 if it was not running."""
        backoff = BACKOFF_MIN
        while not self.is_stopping:
            began = time.monotonic()
            code = self._run_service()
            if self.is_stopping:
                return code

            if time.monotonic() - began > STABLE_AFTER:
                backoff = BACKOFF_MIN
            print(f"platform: exit code {code}, starts again in {backoff}s", flush=True)
            time.sleep(backoff)
            backoff = min(2 * backoff, BACKOFF_MAX)
        return 0

    def stop(self) -> None:
        self.is_stopping = True

    def _run_service(self) -> int:
        service = subprocess.Popen(self.command)
        while service.poll() is None and not self.is_stopping and not self._fails_probe():
            time.sleep(PROBE_PERIOD)

        service.terminate()
        return service.wait()

    def _fails_probe(self) -> bool:
        if self.liveness is None:
            return False

        try:
            urlopen(self.liveness, timeout=PROBE_TIMEOUT).close()
        except (HTTPError, TimeoutError) as error:
            print(f"platform: the liveness probe failed: {error}", flush=True)
            return True
        except OSError:
            # The port is closed while the service starts or exits.
            pass
        return False


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--liveness", help="the URL to probe (default: none)")
    parser.add_argument("command", nargs="+")
    options = parser.parse_args()

    supervisor = Supervisor(options.command, options.liveness)
    signal.signal(signal.SIGTERM, lambda *_: supervisor.stop())
    return supervisor.run()


if __name__ == "__main__":
    sys.exit(main())
