"""The two phases of the ledger test: handovers and kills.

Each fault happens while the mock model delays its answer to the second call of an agent's run. The
functions return those calls. `holder` kills the service's process, and `member` its sidecar.
"""

import signal

from deployment import Deployment
from harness import TIMEOUT, wait_until
from judge import Call


def handovers(site: Deployment) -> list[Call]:
    return [hand_over(site, site.jobs[0]), hand_over(site, site.jobs[-1])]


def kills(site: Deployment) -> list[Call]:
    interrupted = [kill(site, job, holder=True) for job in site.jobs]
    if site.embeds_member:
        # Each of these kills has also ended a member.
        return interrupted

    interrupted.append(kill(site, site.jobs[0], member=True))
    interrupted.append(kill(site, site.jobs[-1], holder=True, member=True))
    return interrupted


def hand_over(site: Deployment, job: str | None) -> Call:
    with site.model.hold(job) as call:
        node = site.caller(call)
        site.send_request(node)
        transfer = site.members[node].admin("transfer", "--now")

    assert transfer.wait(TIMEOUT) == 0, f"{node} did not hand over"
    wait_for_successor(site, call)
    site.send_request(node)
    return call


def kill(site: Deployment, job: str | None, holder: bool = False, member: bool = False) -> Call:
    with site.model.hold(job) as call:
        node = site.caller(call)
        site.send_request(node)

        # This call outlives the spans around it, which are still open.
        first = next(it for it in site.model.ledger if it.run == call.run)
        wait_until(lambda: site.jaeger.has_call(first.input_tokens), "the first call is exported")

        if member:
            site.members[node].signal(signal.SIGKILL)
        if holder:
            site.kill_service(node)

        # A thread that has lost only its member gets its answer during the next term.
        wait_for_successor(site, call)

    if member:
        site.members[node].start()
    if holder:
        site.start_service(node)
    site.wait_until_ready()
    return call


def wait_for_successor(site: Deployment, call: Call) -> None:
    def later_jobs() -> set[str | None]:
        return {it.job for it in site.model.ledger if (it.term or 0) > (call.term or 0)}

    wait_until(lambda: later_jobs() == set(site.jobs), "a successor runs all the work")
