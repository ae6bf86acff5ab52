"""V16 on the kernel's TCP, which unlike a simulated socket retransmits and backs off."""

import os
from functools import partial

import pytest
from cluster import Setup, running_cluster
from disturbances import blackout, delay, second_blackout, stops_work

PROGRAMS = [os.environ["HUSTINGS_PROGRAM"]] * 3
CELLS = {
    "near delay": (0.001, partial(delay, 0.8, 3)),
    "far blackout": (0.15, partial(blackout, 1.1)),
    "second near blackout": (0.001, partial(second_blackout, 1.8)),
}


@pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "TLS"])
@pytest.mark.parametrize("cell", CELLS)
def test_a_disturbance_within_the_tolerance_stops_no_work(cell, has_tls):
    round_trip, disturbance = CELLS[cell]
    with running_cluster(PROGRAMS, Setup(round_trip, has_tls)) as cluster:
        # The first trial meets new connections, and the others those that a disturbance has left.
        stops = [stops_work(cluster, disturbance) for _ in range(4)]

    assert not any(stops), f"this machine delayed a packet by {cluster.network.lag:.2f} s at most"


def test_a_blackout_beyond_the_lease_moves_the_work():
    with running_cluster(PROGRAMS, Setup()) as cluster:
        former = cluster.until_working()

        assert stops_work(cluster, partial(blackout, 4))
        assert cluster.until_working().member != former.member
