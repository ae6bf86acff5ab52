"""Runs a slow command with the example children.py."""

from typing import Any

from children import run_child


async def export(lead: Any) -> None:
    await run_child(lead, "sh", "-c", "sleep 15; echo exported")
