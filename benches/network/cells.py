"""The cells of the benchmark: a cluster's setup, and one trial in it."""

import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

import disturbances as link
from cluster import Cluster, Setup, Term, kill
from processes import poll

NEAR = Setup()
NEAR_TLS = Setup(has_tls=True)
FAR = Setup(round_trip=0.15)
FAR_TLS = Setup(round_trip=0.15, has_tls=True)
FAR_TLS_BBR = Setup(round_trip=0.15, has_tls=True, congestion_control="bbr")
PROXIED_TLS = Setup(has_tls=True, has_sidecar=True)


class Cell(NamedTuple):
    setup: Setup
    # Returns whether the work stopped, or else a figure.
    trial: Callable[[Cluster], float]
    has_etcd: bool = True


def stops(setup: Setup, disturbance: Callable[..., None], *arguments: float) -> Cell:
    trial = partial(link.stops_work, disturbance=partial(disturbance, *arguments))
    return Cell(setup, trial, has_etcd=not setup.has_sidecar)


def failover(cluster: Cluster, before: link.Disturbance | None = None) -> float:
    """Returns the seconds from the leader's crash to its successor's work."""
    term = cluster.settled(4)
    if before:
        before(cluster, term.member)

    began = time.monotonic()
    kill(cluster.members[term.member])
    return _successor(cluster, term).began - began


def deafness(cluster: Cluster) -> float:
    """The leader sends, but receives nothing. Returns the seconds until its successor's work."""
    term = cluster.settled(4)

    began = time.monotonic()
    cluster.network.fault = lambda packet: None if packet.target == term.member else 0
    return _successor(cluster, term).began - began


def healing(cluster: Cluster) -> float:
    """Cuts all links for 8 s. Returns the seconds from their repair to the work."""
    term = cluster.settled(1)
    cluster.network.disturb(8, lambda _: None)

    began = time.monotonic()
    return _successor(cluster, term).began - began


def idle_cpu(cluster: Cluster) -> float:
    """Returns the CPU time of all members, in percent of a core."""

    def seconds() -> float:
        tasks = [Path(f"/proc/{member.pid}/task") for member in cluster.members.values()]
        files = [file for folder in tasks for file in folder.glob("*/schedstat")]
        return sum(int(file.read_text().split()[0]) for file in files) / 1e9

    before = seconds()
    time.sleep(10)
    return (seconds() - before) * 10


def _successor(cluster: Cluster, term: Term) -> Term:
    poll(lambda: cluster.terms[-1] is not term, "for a successor", 120, 0.1)
    return cluster.terms[-1]


CELLS = {
    "near-delay-0.8": stops(NEAR, link.delay, 0.8, 5),
    "near-delay-1": stops(NEAR, link.delay, 1, 5),
    "near-delay-1.5": stops(NEAR, link.delay, 1.5, 5),
    "far-delay-1": stops(FAR_TLS, link.delay, 1, 5),
    "long-delay-3": stops(Setup(tolerance=10), link.delay, 3, 15),
    "near-pause-2": stops(NEAR, link.pause, 2),
    "far-pause-1.8": stops(FAR_TLS, link.pause, 1.8),
    "near-blackout-1.9": stops(NEAR, link.blackout, 1.9),
    "second-blackout-1.9": stops(NEAR, link.second_blackout, 1.9),
    "far-blackout-1": stops(FAR, link.blackout, 1),
    "far-blackout-1.4": stops(FAR, link.blackout, 1.4),
    "far-tls-blackout-1": stops(FAR_TLS, link.blackout, 1),
    "far-tls-blackout-1.25": stops(FAR_TLS, link.blackout, 1.25),
    "far-tls-blackout-1.9": stops(FAR_TLS, link.blackout, 1.9),
    "far-tls-bbr-blackout-1.9": stops(FAR_TLS_BBR, link.blackout, 1.9),
    "throttled-blackout-1.5": stops(NEAR_TLS, link.throttled_blackout, 1.5),
    "uploads": stops(NEAR, link.uploads, 1, 10),
    "uploads-packet-queue": stops(NEAR, partial(link.uploads, counts_packets=True), 1, 10),
    "far-loss-20": stops(FAR_TLS, link.loss, 0.2, 10),
    "nat": stops(NEAR, link.forgetful_nat)._replace(has_etcd=False),
    "proxy-restart": stops(PROXIED_TLS, link.proxy_restart, 1),
    "proxy-blackout-1.9": stops(PROXIED_TLS, link.blackout, 1.9),
    "near-failover": Cell(NEAR, failover),
    "far-failover": Cell(FAR, failover),
    "nat-failover": Cell(NEAR, partial(failover, before=link.forgetful_nat), has_etcd=False),
    "deaf-failover": Cell(NEAR, deafness),
    "healing": Cell(NEAR, healing),
    "proxy-healing": Cell(PROXIED_TLS, healing, has_etcd=False),
    "idle-cpu": Cell(NEAR, idle_cpu),
}
