"""Clients that never retry, and the load that they make."""

import collections
import contextlib
import itertools
import json
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException, HTTPResponse

from judge import Call, Outcome

TIMEOUT = 60
WRITE_INTERVAL = 0.25
WRITES_PER_STREAM = 8
# The example writes five words a second, so this takes 20 s.
WORDS = 100


class Client:
    """Records each request in `calls`. Threads may share it."""

    def __init__(
        self, port: int, keeps_alive: bool = False, headers: Mapping[str, str] | None = None
    ) -> None:
        self.calls: list[Call] = []
        self._port = port
        self._keeps_alive = keeps_alive
        self._headers = {"content-type": "application/json", **(headers or {})}
        if not keeps_alive:
            self._headers["connection"] = "close"
        self._idle: collections.deque[HTTPConnection] = collections.deque()

    def write(self, chat: str, text: str, after: int | None = None) -> Call:
        call = Call(chat, text, time.time())
        with self._sending(call) as connection:
            response = self._post(connection, call, "/messages", {"after": after})
            if response.status == 200:
                call.turn = int(response.read())
                call.outcome = Outcome.STORED
        return call

    def ask(self, chat: str, text: str, words: int = WORDS) -> Call:
        call = Call(chat, text, time.time(), words)
        with self._sending(call) as connection:
            response = self._post(connection, call, "/answers", {"words": words})
            if response.status == 200:
                call.outcome = Outcome.CUT_OFF
                read_answer(call, response.read().decode())
        return call

    def close(self) -> None:
        for connection in self._idle:
            connection.close()

    @contextlib.contextmanager
    def _sending(self, call: Call) -> Iterator[HTTPConnection]:
        """Yields a connection, and records an error of the block in `call`."""
        self.calls.append(call)
        try:
            connection = self._idle.popleft()
        except IndexError:
            connection = HTTPConnection("127.0.0.1", self._port, timeout=TIMEOUT)

        try:
            yield connection
        except (OSError, HTTPException) as error:
            call.error = repr(error)
        call.ended = time.time()

        if self._keeps_alive and not call.error:
            self._idle.append(connection)
        else:
            connection.close()

    def _post(
        self, connection: HTTPConnection, call: Call, path: str, fields: Mapping[str, object]
    ) -> HTTPResponse:
        body = json.dumps({"chat": call.chat, "text": call.text, **fields})
        connection.request("POST", path, body.encode(), self._headers)
        response = connection.getresponse()
        call.answered = time.time()
        call.replica = response.getheader("x-replica")

        if response.status != 200:
            call.error = f"{response.status} {response.read(80).decode()!r}"
        if response.status == 409:
            call.outcome = Outcome.OUTDATED
        if response.getheader("x-not-admitted"):
            call.outcome = Outcome.REFUSED
        return response


def read_answer(call: Call, events: str) -> None:
    words = "".join(f"data: word {n}\n\n" for n in range(1, call.words + 1))
    match events.removeprefix(words).split():
        case ["event:", "done", "data:", turn] if events.startswith(words):
            call.outcome = Outcome.STORED
            call.turn = int(turn)
        case ["event:", "error", "data:", "409", "Conflict"] if events.startswith(words):
            call.outcome = Outcome.OUTDATED
        case _:
            call.error = f"the stream ended with {events[-60:]!r}"


@contextlib.contextmanager
def under_load(client: Client) -> Iterator[None]:
    """Sends four writes a second, and begins a stream every 2 s. Then waits for the open ones."""
    finished = threading.Event()
    sent: list[Future[Call]] = []

    def send(pool: ThreadPoolExecutor) -> None:
        for n in itertools.count():
            # A long body takes several packets to forward.
            padding = " " * (200_000 if n % 50 == 0 else 0)
            sent.append(pool.submit(client.write, f"shared {n % 5}", f"message {n}{padding}"))

            stream, step = divmod(n, WRITES_PER_STREAM)
            if step == 0:
                sent.append(pool.submit(client.ask, f"chat {stream}", f"question {stream}"))
            # Every fourth answer is outdated by a message, 10 s after it began.
            if step == 0 and stream >= 5 and stream % 4 == 1:
                sent.append(pool.submit(client.write, f"chat {stream - 5}", f"objection {stream}"))

            if finished.wait(WRITE_INTERVAL):
                return

    with contextlib.closing(client), ThreadPoolExecutor(max_workers=500) as pool:
        sending = pool.submit(send, pool)
        try:
            yield
        finally:
            finished.set()
            sending.result()

    for call in sent:
        call.result()
