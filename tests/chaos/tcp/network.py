"""Hosts with the kernel's own TCP, on a network that delays and drops packets.

Each host is a nameless network namespace whose only link is a TUN device. One thread carries the
packets between those devices. No packet can leave, and the namespaces vanish with the process.
"""

import contextlib
import ctypes
import fcntl
import heapq
import itertools
import os
import select
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001
IPV4_WITHOUT_OPTIONS = 0x45
SYN = 0x02
SUBNET = "10.77.0.0/24"
LIBC = ctypes.CDLL(None, use_errno=True)


class Packet(NamedTuple):
    source: int
    target: int
    data: bytes

    def touches(self, host: int) -> bool:
        return host in (self.source, self.target)

    def is_syn(self) -> bool:
        return self.data[33] == SYN

    def ports(self) -> frozenset[int]:
        return frozenset(struct.unpack_from("!HH", self.data, 20))


# Returns a packet's further delay in seconds, or None to drop it.
Fault = Callable[[Packet], float | None]


def address(host: int) -> str:
    return f"10.77.0.{host + 1}"


def in_background(function: Callable[..., object], *arguments: object) -> None:
    threading.Thread(target=function, args=arguments, daemon=True).start()


class Network:
    def __init__(self, hosts: int, round_trip: float, congestion_control: str = "cubic") -> None:
        self.fault: Fault | None = None
        # The most by which this machine was too busy to deliver a packet on time.
        self.lag = 0.0
        self._round_trip = round_trip
        self._namespaces: list[int] = []
        self._devices: list[int] = []

        for host in range(hosts):
            _in_new_thread(self._add_host)
            script = f"link set lo up\naddr add {address(host)}/24 dev wire\nlink set wire up\n"
            # A namespace would inherit this machine's algorithm, which changes the results.
            script += f"route replace {SUBNET} dev wire congctl {congestion_control}\n"
            command = [*self.enter(host), "ip", "-batch", "-"]
            subprocess.run(command, input=script, text=True, check=True)
        in_background(self._carry)

    def enter(self, host: int) -> list[str]:
        """Returns the prefix that runs a command on the host."""
        return ["nsenter", f"--net=/proc/{os.getpid()}/fd/{self._namespaces[host]}"]

    def socket(self, host: int) -> socket.socket:
        def create() -> socket.socket:
            _check(LIBC.setns(self._namespaces[host], CLONE_NEWNET))
            return socket.socket()

        return _in_new_thread(create)

    @contextlib.contextmanager
    def suffering(self, fault: Fault) -> Iterator[None]:
        self.fault = fault
        try:
            yield
        finally:
            self.fault = None

    def disturb(self, seconds: float, fault: Fault) -> None:
        # The fault ends on time even if this thread wakes late.
        end = time.monotonic() + seconds
        with self.suffering(lambda packet: fault(packet) if time.monotonic() < end else 0):
            time.sleep(seconds)

    def _add_host(self) -> None:
        _check(LIBC.unshare(CLONE_NEWNET))
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wire", TUN_WITHOUT_HEADER))
        self._devices.append(device)
        self._namespaces.append(os.open("/proc/thread-self/ns/net", os.O_RDONLY))

    def _carry(self) -> None:
        queue: list[tuple[float, int, Packet]] = []
        numbers = itertools.count()
        last_due: dict[tuple[int, int], float] = {}

        while True:
            for packet in self._receive(max(0, queue[0][0] - time.monotonic()) if queue else None):
                fault = self.fault
                delay = fault(packet) if fault else 0
                if delay is not None:
                    # As in a router's queue, no packet overtakes another.
                    path = packet.source, packet.target
                    due = time.monotonic() + self._round_trip / 2 + delay
                    last_due[path] = max(last_due.get(path, 0), due)
                    heapq.heappush(queue, (last_due[path], next(numbers), packet))

            while queue and queue[0][0] <= time.monotonic():
                due, _, packet = heapq.heappop(queue)
                self.lag = max(self.lag, time.monotonic() - due)
                os.write(self._devices[packet.target], packet.data)

    def _receive(self, timeout: float | None) -> Iterator[Packet]:
        for device in select.select(self._devices, [], [], timeout)[0]:
            data = os.read(device, 2048)
            is_tcp = data[0] == IPV4_WITHOUT_OPTIONS and data[9] == socket.IPPROTO_TCP
            if is_tcp and 1 <= data[19] <= len(self._devices):
                yield Packet(self._devices.index(device), data[19] - 1, data)


def _in_new_thread[T](function: Callable[[], T]) -> T:
    """A namespace belongs to a thread, so this keeps a change of it from the caller."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()


def _check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), "cannot use a network namespace: run this as root")
