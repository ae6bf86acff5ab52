"""The lease's clock counts suspend, and never follows the wall clock."""

import runpy
import sys
import time

import pytest

from hustings import _system

CLOCKS = {"CLOCK_MONOTONIC": 1, "CLOCK_MONOTONIC_RAW": 2, "CLOCK_BOOTTIME": 3}


@pytest.mark.parametrize(
    ("platform", "missing", "chosen"),
    [
        ("linux", [], "CLOCK_BOOTTIME"),
        ("darwin", ["CLOCK_BOOTTIME"], "CLOCK_MONOTONIC_RAW"),
        ("freebsd14", ["CLOCK_BOOTTIME", "CLOCK_MONOTONIC_RAW"], "CLOCK_MONOTONIC"),
    ],
)
def test_each_system_gets_its_clock(platform, missing, chosen):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "platform", platform)
        patch.setattr(time, "clock_gettime", lambda clock: clock, raising=False)
        for name, number in CLOCKS.items():
            patch.setattr(time, name, number, raising=False)
        for name in missing:
            patch.delattr(time, name)

        read = runpy.run_path(_system.__file__)["now"]()

    assert read == CLOCKS[chosen]
