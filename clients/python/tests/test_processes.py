"""Programs under `hustings run`: the manual's examples, forks and web servers."""

import os
import re
import signal
import sys

import pytest
from support import Process, copy_blocks, free_port, http_json, wait_for

SERVICE = "docs/guide/3-python-service.md"
JOBS = "docs/guide/4-jobs.md"
FENCING = "docs/guide/5-fencing.md"

WSGI = """
import os, hustings

def work(lead):
    print(f"process {os.getpid()} has fence {lead.fence}.")
    lead.sleep(1e9)
    print(f"fence {lead.fence} finishes its job")

def app(environ, start_response):
    start_response("200 OK", [])
    return [str(os.getpid()).encode()]
"""

FORK = """
import asyncio, os, sys, hustings

def fork(lead):
    if os.fork() == 0:
        print("the child stops:", lead.stopping)
        {child_ends}
    else:
        os.wait()
        return True

def in_thread(lead):
    if fork(lead):
        print("the parent leads:", lead.sleep(3))

async def in_task(lead):
    fork(lead)
    print("the parent leads:", await lead.sleep(3))

{main}
"""


def gunicorn(port, *arguments):
    return [
        "--standby",
        "--",
        "gunicorn",
        "--bind",
        f"127.0.0.1:{port}",
        "--workers",
        2,
        *arguments,
    ]


@pytest.fixture
def start_standby(start_member, folder):
    # gunicorn creates a control socket in the home directory.
    return lambda *it: start_member(*it, env={"HOME": str(folder), "XDG_RUNTIME_DIR": str(folder)})


def assert_clean_exit(member):
    assert member.stop() == 0
    assert not re.search("Traceback|Task was destroyed|RuntimeWarning", member.output())


def test_another_writer_cannot_split_a_line_of_the_log(folder):
    script = (
        "import os; print('one', end=' '); os.write(2, b'other\\n'); print('line'); os._exit(0)"
    )
    with Process([sys.executable, "-c", script], folder / "log") as program:
        assert program.child.wait() == 0
        assert program.output() == "other\none line\n"


@pytest.mark.parametrize(
    ("main", "child_ends"),
    [
        ("asyncio.run(hustings.while_leader(in_task))", "os._exit(0)"),
        ("hustings.blocking.while_leader(in_thread)", "sys.exit()"),
        ("hustings.blocking.while_leader(in_thread)", "return False"),
    ],
)
def test_a_forked_child_does_not_lead_and_does_not_end_the_lease(member, folder, main, child_ends):
    script = FORK.format(main=main, child_ends=child_ends)
    with Process([sys.executable, "-c", script], folder / "fork.log") as program:
        assert program.child.wait() == 0
        assert re.findall(r"the (\w+ \w+: \w+)", program.output()) == [
            "child stops: True",
            "parent leads: True",
        ]
        assert "Traceback" not in program.output()
    assert member.wait_until_idle()["failures"] == 0


def test_under_gunicorn_with_preload_only_the_master_leads(start_standby, folder):
    (folder / "wsgi.py").write_text(WSGI + "hustings.blocking.start(work)")
    port = free_port()
    member = start_standby(*gunicorn(port, "--preload", "--max-requests", 1, "wsgi:app"))
    holder, fence = map(int, member.wait_for(r"process (\d+) has fence (\d+)\.").groups())
    # Each request ends a worker, which runs the exit handlers that it has inherited.
    workers = {wait_for("an answer", lambda: http_json(port, "/")) for _ in range(4)}
    assert len(workers) == 4 and holder not in workers
    assert "finishes" not in member.output()
    assert "the work starts under --preload" in member.output()
    assert_clean_exit(member)
    assert member.output().count("has fence") == 1
    assert f"fence {fence} finishes its job" in member.output()


def test_under_gunicorn_the_work_moves_between_workers(start_standby, folder):
    copy_blocks("docs/python.md", folder)
    (folder / "scheduler.py").write_text(WSGI + "jobs = [hustings.Job('work', work)]")
    member = start_standby(*gunicorn(free_port(), "--preload", "scheduler:app"))

    def holders():
        found = re.findall(r"process (\d+) has fence (\d+)\.", member.output())
        return [(int(pid), int(fence)) for pid, fence in found]

    first = wait_for("a holder", holders)[0]
    os.kill(first[0], signal.SIGTERM)
    second = wait_for("a second holder", lambda: holders()[1:])[0]
    assert member.output().index(f"fence {first[1]} finishes") < member.output().index(
        f"has fence {second[1]}."
    )
    assert member.work()["failures"] == 0
    os.kill(second[0], signal.SIGKILL)
    third = wait_for("a third holder", lambda: holders()[2:])[0]
    assert first[1] < second[1] < third[1]
    assert "the work starts under" not in member.output()
    assert_clean_exit(member)


@pytest.mark.parametrize(
    ("pages", "command"),
    [
        (["README.md"], "uvicorn app:app --port 0"),
        ([SERVICE], "uvicorn app:app --port 0"),
        ([JOBS], "uvicorn app:app --port 0"),
        (["docs/python.md"], "python scheduler.py"),
        ([JOBS, FENCING], "uvicorn app:app --port 0"),
        (["clients/python/README.md"], "python main.py"),
    ],
)
def test_the_documented_program_works(start_standby, folder, pages, command):
    for page in pages:
        copy_blocks(page, folder)
    member = start_standby("--standby", "--", *command.split())
    member.wait_for(r"a works with fenc(e|ing token) \d+")
    assert_clean_exit(member)


@pytest.mark.parametrize("pages", [[JOBS], [JOBS, FENCING]])
def test_the_documented_tests_pass(folder, pages):
    for page in pages:
        copy_blocks(page, folder)
    with Process([sys.executable, "-m", "pytest"], folder / "pytest.log") as pytest_:
        assert pytest_.child.wait() == 0


def test_work_that_starts_while_django_loads_is_warned_of(folder):
    (folder / "shop.py").write_text("import hustings; hustings.blocking.start(print)")
    script = "import django.conf; django.conf.settings.configure(INSTALLED_APPS=['shop']); django.setup()"

    with Process([sys.executable, "-c", script], folder / "log", {"HUSTINGS_LEAD": "never"}) as app:
        app.wait_for("while Django loads its apps")
