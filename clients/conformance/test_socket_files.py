"""The member's socket and its record of leases, when their directory is emptied, replaced or full."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from harness import LONG_LEASE, PROGRAM, SHORT_LEASE, TIMEOUT, Member, now, wait_until
from test_member import IDLE, lead

FORMATS = Path(__file__).parents[2] / "tests/storage/formats"


def sidecar(lab, *arguments):
    """Returns a single member that is not started yet, and the directory of its socket."""
    directory = lab.directory / "run"
    directory.mkdir(mode=0o750)
    member = Member(lab, "a", lab.port(), ["--single", *arguments], None)
    member.socket = str(directory / "socket")
    return member, directory


def is_work_absent(member):
    return any(it["kind"] == "work_absent" for it in member.get("/status")[1]["conditions"])


@pytest.mark.parametrize("has_data", [True, False])
def test_a_crash_and_a_new_directory_never_give_two_holders(lab, has_data):
    member, directory = sidecar(lab)
    if not has_data:
        member.arguments[:2] = ["--volatile"]
    holder, _ = lead(member.start())
    lease_end = holder.lease_end(holder.ask("renew"))

    member.signal(signal.SIGKILL)
    shutil.rmtree(directory)
    directory.mkdir()

    assert member.start().connect().ask("lead")["state"] == "leading"
    assert now() > lease_end


def test_a_shutdown_and_a_new_directory_cause_no_wait(lab):
    member, directory = sidecar(lab)
    holder, _ = lead(member.start())
    assert holder.ask("release") == IDLE

    member.signal(signal.SIGTERM)
    assert member.process.wait(TIMEOUT) == 0
    shutil.rmtree(directory)
    directory.mkdir()

    assert member.start().connect().ask("lead")["state"] == "leading"
    assert "lease may run" not in lab.logs() and "no client leads for" not in lab.logs()


def test_the_lease_in_a_stored_data_directory_is_waited_out(lab):
    shutil.copytree(FORMATS / "client-lease-v1", lab.directory / "a")
    lease_end = now() + int((lab.directory / "a/client-lease.ms").read_text()) / 1000

    assert lab.member().connect().ask("lead")["state"] == "leading"
    assert now() > lease_end


def test_a_removed_directory_comes_back_with_its_mode_lock_and_lease(lab):
    member, directory = sidecar(lab, LONG_LEASE)
    holder, _ = lead(member.start())

    directory.rename(lab.directory / "removed")

    assert member.connect().ask("renew") == IDLE
    assert directory.stat().st_mode & 0o777 == 0o750
    assert int((directory / "socket.lock").read_text()) > 60_000
    assert holder.ask("renew")["stop"] is False

    run = [PROGRAM, "run", "--single", "--volatile", "--socket", member.socket]
    rival = lab.spawn("rival", run)
    assert rival.wait(TIMEOUT) == 2 and "another member serves it" in lab.logs()


def test_a_socket_that_cannot_be_made_again_is_reported(lab):
    member, directory = sidecar(lab, LONG_LEASE)
    assert member.start().connect().ask("renew") == IDLE

    (directory / "other").write_text("another program's")
    (directory / "other").replace(member.socket)
    wait_until(lambda: is_work_absent(member), "the member reports it")
    assert Path(member.socket).read_text() == "another program's"

    os.remove(member.socket)
    assert member.connect().ask("renew") == IDLE
    wait_until(lambda: not is_work_absent(member), "the condition has ended")


def test_a_full_disk_does_not_prevent_a_grant(lab):
    if subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
        pytest.skip("this user cannot make a mount namespace")
    member, directory = sidecar(lab)
    script = 'mount -t tmpfs -o size=64k none "$0" && exec "$@"'
    run = [PROGRAM, "run", "--single", "--volatile", SHORT_LEASE, "--socket", member.socket]
    process = lab.spawn("a", ["unshare", "--mount", "sh", "-c", script, str(directory), *run])

    inside = Path(f"/proc/{process.pid}/root{directory}")
    member.socket = str(inside / "socket")
    client = member.connect()
    assert client.ask("renew") == IDLE
    with pytest.raises(OSError, match="No space"):
        (inside / "filler").write_bytes(bytes(1 << 20))

    assert client.ask("lead")["state"] == "leading"
