"""Serves the jobs of a module from the manual. Usage: serve.py MODULE [FUNCTION]

A function that is due rarely, or that no job declares, is also called once at the start.
"""

import asyncio
import importlib
import inspect
import sys
from collections.abc import Callable
from typing import Any

import hustings

PERIOD = "2s"
has_ended = False


def main(module_name: str, function_name: str = "") -> None:
    module = importlib.import_module(module_name)
    declared = [module.job] if hasattr(module, "job") else getattr(module, "jobs", [])
    function = getattr(module, function_name) if function_name else None

    if function is None or inspect.iscoroutinefunction(function):
        job = hustings.Job("once", once(function), schedule=PERIOD)
        asyncio.run(hustings.while_leader([*declared, job]))
    else:
        blocking_job = hustings.Job("once", once_blocking(function), schedule=PERIOD)
        hustings.blocking.while_leader([*declared, blocking_job])


def once(function: Callable[[Any], Any] | None) -> Callable[[Any], Any]:
    async def work(lead: hustings.Leadership) -> None:
        print("tick")
        if function and not has_ended:
            await function(lead)
            end()

    return work


def once_blocking(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    def work(lead: hustings.blocking.Leadership) -> None:
        print("tick")
        if not has_ended:
            function(lead)
            end()

    return work


def end() -> None:
    global has_ended
    has_ended = True
    print("ended")


if __name__ == "__main__":
    main(*sys.argv[1:])
