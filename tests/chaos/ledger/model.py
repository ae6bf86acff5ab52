"""A mock of OpenAI's chat completions, which keeps a ledger and can hold an answer back.

A run makes two calls: the first is answered with a tool call, and the second with a text. The
prompt names the caller, so the ledger does not depend on any trace context.
"""

import contextlib
import json
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from harness import wait_until
from judge import MODEL, TOOL, Call

# Long enough for the calls of two jobs to overlap at times.
LATENCY = 0.05


class Model(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.ledger: list[Call] = []
        self._lock = threading.Lock()
        self._wanted: dict[str | None, threading.Event] = {}
        self._held: list[Call] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    @contextlib.contextmanager
    def hold(self, job: str | None) -> Iterator[Call]:
        """Yields the second call of a leader's run. It is billed, and answered after the block."""
        release = self._wanted[job] = threading.Event()
        try:
            wait_until(lambda: self._held, "the leader is in the middle of a run")
            yield self._held.pop()
        finally:
            release.set()

    def bill(self, caller: dict[str, Any], is_first: bool) -> Call:
        release = None
        with self._lock:
            # The input tokens identify a call. No sum, with outputs or other calls, equals them.
            number = len(self.ledger)
            call = Call(1_000_000 + 100 * number, 1 + number % 99, is_first, **caller)
            self.ledger.append(call)
            if call.term is not None and not is_first:
                release = self._wanted.pop(call.job, None)

        if release:
            self._held.append(call)
            release.wait()
        time.sleep(LATENCY)
        return call


class Handler(BaseHTTPRequestHandler):
    server: Model

    def do_POST(self) -> None:
        text = self.rfile.read(int(self.headers["Content-Length"]))
        if not text:
            # The caller was killed between its headers and its body.
            return

        messages = json.loads(text)["messages"]
        call = self.server.bill(json.loads(messages[0]["content"]), is_first=len(messages) == 1)
        body = json.dumps(completion(call)).encode()

        with contextlib.suppress(ConnectionError):
            self.send_response_only(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)


def completion(call: Call) -> dict[str, Any]:
    message: dict[str, Any] = {"role": "assistant", "content": "done"}
    if call.is_first:
        function = {"name": TOOL, "arguments": '{"topic": "votes"}'}
        tool_call = {"id": f"call-{call.input_tokens}", "type": "function", "function": function}
        message.update(content=None, tool_calls=[tool_call])

    reason = "tool_calls" if call.is_first else "stop"
    return {
        "id": f"chatcmpl-{call.input_tokens}",
        "object": "chat.completion",
        "created": int(time.time()),
        "model": MODEL,
        "choices": [{"index": 0, "message": message, "finish_reason": reason}],
        "usage": {
            "prompt_tokens": call.input_tokens,
            "completion_tokens": call.output_tokens,
            "total_tokens": call.input_tokens + call.output_tokens,
        },
    }
