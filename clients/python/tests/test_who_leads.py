"""What is particular to Python. ../../conformance/test_who_leads.py asks real members."""

import sys

from support import Process

import hustings
from hustings import blocking
from hustings.testing import FakeMember

FORK = """
import os, hustings

def work(lead):
    hustings.blocking.leader()
    if os.fork() == 0:
        print("child", hustings.is_leader(), hustings.blocking.leader().name)
        os._exit(0)
    os.wait()
    print("parent", hustings.is_leader())

hustings.blocking.while_leader(work)
print("afterwards", hustings.is_leader())
"""


def test_a_forked_child_knows_the_leader_and_does_not_lead(member, folder):
    with Process([sys.executable, "-c", FORK], folder / "fork.log") as program:
        program.wait_for("(?s)child False a.*parent True.*afterwards False")


def test_a_fake_member_answers_and_wins_over_the_variable(monkeypatch):
    monkeypatch.setenv("HUSTINGS_LEAD", "always")
    with FakeMember() as member, blocking.start(lambda lead: lead.sleep(3600)):
        assert (hustings.is_leader(), blocking.leader()) == (False, None)
        member.grant()
        assert (hustings.is_leader(), blocking.leader()) == (True, hustings.Leader("test", None))
        member.revoke()
        assert (hustings.is_leader(), blocking.leader()) == (False, None)
