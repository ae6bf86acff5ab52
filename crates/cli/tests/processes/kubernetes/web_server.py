#!/usr/bin/python3
"""Stands in for uvicorn: answers each GET with the pod's name, and works while its member leads."""

import json
import os
import socket
import socketserver
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler

POD = os.environ["HOSTNAME"]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(POD.encode())

    def log_message(self, *_):
        pass


def log(line):
    # One write, because all pods share the log.
    os.write(1, f"{line}\n".encode())


def work():
    """Follows the lease protocol until the member closes the connection."""
    connection = socket.socket(socket.AF_UNIX)
    connection.connect(os.environ["HUSTINGS_SOCKET"])
    answers = connection.makefile()

    def ask(op):
        connection.sendall(json.dumps({"v": 1, "op": op}).encode() + b"\n")
        return json.loads(answers.readline() or sys.exit())

    while True:
        answer = ask("lead")
        if answer["state"] == "leading":
            log(f"working on {POD} as user {os.getuid()} with fence {answer['fence']}")
        while answer["state"] == "leading" and not answer["stop"]:
            answer = ask("renew")
        ask("release")
        time.sleep(0.1)


host, port = (sys.argv[sys.argv.index(flag) + 1] for flag in ("--host", "--port"))
socketserver.ThreadingTCPServer.allow_reuse_address = True
server = socketserver.ThreadingTCPServer((host, int(port)), Handler)
threading.Thread(target=work, daemon=True).start()
log(f"serving on {POD}")
server.serve_forever()
