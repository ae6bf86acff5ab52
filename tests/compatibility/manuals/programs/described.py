"""Python work that the manuals describe in prose. The argument names it."""

import asyncio
import sys
import time
from pathlib import Path

import hustings

# Longer than the work timeout, the tolerance, and the 12 s that a hung holder then has.
SAVE_SECONDS = 25


async def consumer(lead: hustings.Leadership) -> None:
    """Shows progress after each item, and then polls an empty queue."""
    for number in range(30):
        await asyncio.sleep(0.1)
        print("item", number)
        lead.alive()

    print("idle")
    while await lead.sleep(1):
        pass


async def lively_save(lead: hustings.Leadership) -> None:
    """Shows progress while it stores its results."""
    while await lead.sleep(0.5):
        print("tick")
        lead.alive()

    for _ in range(SAVE_SECONDS):
        await asyncio.sleep(1)
        lead.alive()
    print("saved")


async def blocking_call(lead: hustings.Leadership) -> None:
    """Calls a synchronous client, which answers when the file `block` is gone."""
    while await lead.sleep(0.5):
        print("tick")
        if Path("block").exists():
            print("blocked")
            wait_for_answer()


async def returns(lead: hustings.Leadership) -> None:
    await lead.sleep(0.3)
    print("imported")


def wait_for_answer() -> None:
    while Path("block").exists():
        time.sleep(0.1)


if __name__ == "__main__":
    asyncio.run(hustings.while_leader(globals()[sys.argv[1].replace("-", "_")]))
