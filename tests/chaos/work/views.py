"""Asks `hustings why` and `hustings status`."""

import json
from typing import Any

from stage import cli


def ask_why(*source: object) -> Any:
    done = cli("why", "--json", *source)
    return json.loads(done.stdout) if done.stdout else {"error": done.stderr}


def ask_status(address: str) -> dict[str, Any]:
    done = cli("status", address)
    return {"exit": done.returncode, "text": done.stdout + done.stderr}
