"""Disturbances of a leader's link. Each function returns when its disturbance has passed."""

import contextlib
import random
import signal
import socket
import time
from collections.abc import Callable

from cluster import MEMBERS, Cluster, kill
from network import Fault, Packet, address, in_background

# Takes the cluster and its leader.
Disturbance = Callable[[Cluster, int], None]

UPLINK_BYTES_PER_SECOND = 125_000
UPLOADS = 4


def stops_work(cluster: Cluster, disturbance: Disturbance) -> bool:
    term = cluster.settled(1)
    disturbance(cluster, term.member)
    time.sleep(cluster.observation)
    return term.has_ended or cluster.terms[-1] is not term


def pause(seconds: float, cluster: Cluster, leader: int) -> None:
    cluster.members[leader].send_signal(signal.SIGSTOP)
    time.sleep(seconds)
    cluster.members[leader].send_signal(signal.SIGCONT)


def delay(by: float, seconds: float, cluster: Cluster, leader: int) -> None:
    cluster.network.disturb(seconds, lambda packet: by if packet.source == leader else 0)


def blackout(seconds: float, cluster: Cluster, leader: int) -> None:
    cluster.network.disturb(seconds, lambda packet: None if packet.touches(leader) else 0)


def second_blackout(seconds: float, cluster: Cluster, leader: int) -> None:
    """A blackout of connections whose handshakes were slow."""
    blackout(1, cluster, leader)
    delay(0.3, 2, cluster, leader)
    time.sleep(2 + random.random())
    blackout(seconds, cluster, leader)


def throttled_blackout(seconds: float, cluster: Cluster, leader: int) -> None:
    """A blackout while the members run for only 10 ms of every 100."""
    in_background(blackout, seconds, cluster, leader)
    for _ in range(round((seconds + 2) * 10)):
        for number, share in (signal.SIGSTOP, 0.09), (signal.SIGCONT, 0.01):
            for member in cluster.members.values():
                member.send_signal(number)
            time.sleep(share)


def loss(share: float, seconds: float, cluster: Cluster, _leader: int) -> None:
    cluster.network.disturb(seconds, lambda _: None if random.random() < share else 0)


def forgetful_nat(cluster: Cluster, _leader: int) -> None:
    """From now on, only the packets of new connections pass."""
    known: set[frozenset[int]] = set()

    def fault(packet: Packet) -> float | None:
        if packet.is_syn():
            known.add(packet.ports())
        return 0 if packet.ports() in known else None

    cluster.network.fault = fault


def proxy_restart(seconds: float, cluster: Cluster, leader: int) -> None:
    kill(cluster.sidecars[leader])
    time.sleep(seconds)
    cluster.start_sidecar(leader)


def uploads(
    queue: float, seconds: float, cluster: Cluster, leader: int, counts_packets: bool = False
) -> None:
    """Other connections of the leader's host fill its uplink, whose queue holds `queue` seconds.

    A full queue that counts bytes, as `tc tbf` does, often has room for a heartbeat. One that counts
    packets has not.
    """
    network = cluster.network
    sink = (leader + 1) % len(MEMBERS)

    with contextlib.ExitStack() as stack:
        stack.enter_context(network.suffering(_uplink(leader, queue, counts_packets)))
        listener = stack.enter_context(network.socket(sink))
        listener.bind((address(sink), 0))
        listener.listen()

        for _ in range(UPLOADS):
            sender = stack.enter_context(network.socket(leader))
            # Unlike BBR, Linux's usual algorithm speeds up until the queue overflows.
            sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"cubic")
            sender.connect(listener.getsockname())
            stack.callback(sender.shutdown, socket.SHUT_WR)
            in_background(_discard, listener.accept()[0])
            in_background(_send, sender, round(seconds * UPLINK_BYTES_PER_SECOND))
        time.sleep(seconds)


def _uplink(host: int, queue: float, counts_packets: bool) -> Fault:
    free_at = 0.0

    def fault(packet: Packet) -> float | None:
        nonlocal free_at
        now = time.monotonic()
        if packet.source != host:
            return 0

        sent_at = max(free_at, now) + len(packet.data) / UPLINK_BYTES_PER_SECOND
        if (free_at if counts_packets else sent_at) - now > queue:
            return None
        free_at = sent_at
        return free_at - now

    return fault


def _send(sender: socket.socket, size: int) -> None:
    with contextlib.suppress(OSError):
        sender.sendall(bytes(size))


def _discard(receiver: socket.socket) -> None:
    with receiver:
        while receiver.recv(65536):
            pass
