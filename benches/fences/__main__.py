"""Measures the fence: see benches/README.md."""

import argparse
import asyncio
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "tests/fence/cases"), str(ROOT / "clients/python/src")]

import release
import writes
from database import PROXIED, Proxy, start_database
from writer import DRIVERS


def time_conversations(url: str | None) -> None:
    import conversations

    if url:
        return asyncio.run(conversations.compare(url))

    # The proxy's threads must not compete with the conversations for the interpreter.
    with start_database() as database:
        Proxy(database, conversations.DELAY_SECONDS)
        again = [sys.executable, "-B", __file__, "conversations", database.url(PROXIED)]
        sys.exit(subprocess.call(again))


parser = argparse.ArgumentParser(description=__doc__)
parts = parser.add_subparsers(dest="part", required=True)
single = parts.add_parser("writes", help="single inserts, beside a plain one and a row lock")
single.add_argument("drivers", nargs="*", choices=writes.NAMES, help="all by default")
single.add_argument("--rounds", type=int, default=5)
beside = parts.add_parser("release", help="a write's cost and a takeover, beside the last release")
beside.add_argument("drivers", nargs="*", choices=DRIVERS, help="psycopg and pg by default")
beside.add_argument("--rounds", type=int, default=5)
parts.add_parser("conversations", help="LangGraph's checkpoints").add_argument("url", nargs="?")

arguments = parser.parse_args()
if arguments.part == "writes":
    writes.compare(arguments.drivers or writes.NAMES, arguments.rounds)
elif arguments.part == "release":
    release.compare(arguments.drivers or ["psycopg", "pg"], arguments.rounds)
else:
    time_conversations(arguments.url)
