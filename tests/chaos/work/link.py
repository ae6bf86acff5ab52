"""A loopback proxy for one member's connections to another."""

import contextlib
import socket
import time

from stage import HOST, PORTS, reset, spawn


class Link:
    def __init__(self, target: int) -> None:
        self.target = target
        self.port = next(PORTS)
        self.cuts: list[str] = []
        self.server: socket.socket | None = None

    def open(self) -> None:
        self.server = socket.create_server((HOST, self.port))
        spawn(self.accept, self.server)

    def close(self) -> None:
        """Refuses connections, as the port of a dead member does."""
        if self.server:
            reset(self.server)
            self.server.close()

    def accept(self, server: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                spawn(self.forward, server.accept()[0])

    def forward(self, near: socket.socket) -> None:
        self.wait_until_whole()
        address = (HOST, self.target)
        with contextlib.suppress(OSError), near, socket.create_connection(address) as far:
            spawn(self.pump, far, near)
            self.pump(near, far)

    def pump(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                self.wait_until_whole()
                sink.sendall(data)
        self.wait_until_whole()
        reset(sink)

    def wait_until_whole(self) -> None:
        while self.cuts:
            time.sleep(0.1)
