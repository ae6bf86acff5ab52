"""Stages one incident on real processes, and leaves its evidence and truth.json in a directory.

kinds.py lists the incidents. Each of their steps is a method of `Stage`, and names members by the
role letters that kinds.py defines. `way` is how the work runs: under `hustings run`, embedded, or
with a socket client. A line of work.log has a time, a member, the id of the run, and an event.
"""

import contextlib
import gzip
import itertools
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from processes import open_url, poll, start_logged

HERE = Path(__file__).resolve().parent
PROGRAM = os.path.abspath(
    shutil.which(os.environ.get("HUSTINGS_PROGRAM", "hustings")) or "hustings"
)
EMBEDDED = os.environ.get("HUSTINGS_EMBEDDED", Path(PROGRAM).parent / "examples/embedded")
# Each run has a loopback address of its own, so the port of a dead member stays closed.
HOST = f"127.{1 + (os.getpid() >> 16)}.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"
PORTS = itertools.count(21000)
ENV = {"PATH": os.environ["PATH"]}
WATCH = 8  # seconds from the last step to the readings
VALID = 25  # seconds until certificates expire


def cli(*arguments, check=False):
    command = [PROGRAM, *map(str, arguments)]
    done = subprocess.run(command, env=ENV, capture_output=True, text=True, timeout=60, check=False)
    if check and done.returncode:
        raise RuntimeError(f"{command[1:]}: {done.stderr}")
    return done


def read(*source):
    """Returns what `why` and `stats` say."""
    answers = [cli(command, "--json", *source) for command in ("why", "stats")]
    return [json.loads(done.stdout) if done.stdout else {"error": done.stderr} for done in answers]


def until(condition, what):
    return poll(condition, f"for {what}", timeout=40, interval=0.2)


def spawn(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def reset(*links):
    for link in links:
        with contextlib.suppress(OSError):
            link.shutdown(socket.SHUT_RDWR)


class Disturbed(RuntimeError):
    """The machine caused a fault that the truth lacks."""


class Collector(BaseHTTPRequestHandler):
    """Appends OTLP JSON to a file, and passes it on to Jaeger."""

    def do_POST(self):
        stage, body = self.server.stage, self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        with stage.lock, open(stage.dir / "collected", "ab") as file:
            file.write(body.replace(b"\n", b"") + b"\n")
        if stage.jaeger:
            headers = {"Content-Type": "application/json"}
            open_url(urllib.request.Request(stage.jaeger, body, headers))
        with contextlib.suppress(OSError):  # the member may be dead
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")


class Stage:
    def __init__(self, kind, way, directory, jitter, jaeger):
        self.kind, self.way, self.dir, self.jitter = kind, way, directory, jitter
        self.jaeger, self.lock, self.setup = jaeger, threading.Lock(), kind.setup.split()
        self.listen = {node: f"{HOST}:{next(PORTS)}" for node in "abcd"}
        self.address, self.tls = dict(self.listen), []
        self.processes, self.roles, self.links, self.killed = {}, {"N": "d"}, [], []

    def play(self):
        self.prepare()
        try:
            if "certificates" in self.setup:
                self.issue_certificates()
            self.start("a", "b", "c")
            until(self.worker, "the first work")
            if "failback" in self.setup:
                until(lambda: (self.worker() or "  ")[1] == "a", "work on a")
            self.settle()
            self.wait(7 if self.jaeger else 3)  # a window needs a sign of life
            self.mark()
            self.roles.update(
                zip("LFG", sorted("abc", key=lambda node: node != self.roles["W"]), strict=True)
            )
            calm = time.time()
            for step in filter(None, self.kind.steps.split("; ")):
                name, *words = step.split()
                self.wait(self.jitter())
                getattr(self, name)(*self.cast_all(words) if name != "cast" else words)
            self.wait(WATCH + self.jitter())
            self.collect(calm)
        finally:
            self.kill(*self.running())
            self.collector.shutdown()
            self.collector.server_close()

    def prepare(self):
        self.dir.mkdir(parents=True)
        (self.dir / "work.log").touch()
        (self.dir / "job").symlink_to(sys.executable)
        self.collector = ThreadingHTTPServer((HOST, 0), Collector)
        self.collector.stage = self
        # Closing then waits for the handlers, which would write into a directory being removed.
        self.collector.daemon_threads = False
        spawn(self.collector.serve_forever)

    def collect(self, calm):
        running, end = self.running(), time.time()
        for node, process in self.processes.items():
            if (process.returncode or 0) < 0 and process not in self.killed:
                raise Disturbed(f"{node} got signal {-process.returncode} from elsewhere")
        for node in self.processes:
            shutil.copy(self.dir / node / "hustings.journal", self.dir / f"{node}.journal")
        live = running and read(self.address[running[0]], *self.tls, "--timeout", 8000)
        self.wait(1)  # the exporters' batches
        with self.lock:
            shutil.copy(self.dir / "collected", self.dir / "spans.jsonl")
        causes = [
            [self.cast_all(cause.split()) for cause in either.split("|")]
            for either in self.kind.causes.split("; ")
        ]
        truth = {"causes": causes, "state": self.kind.state, "steps": self.kind.steps}
        truth.update(calm=calm, mark=self.marked, end=end, running=running, live=live)
        (self.dir / "truth.json").write_text(json.dumps(truth))

    def cast_all(self, words):
        """Replaces each role letter with the name of its member."""
        words = " ".join(words).replace("*", "L F G").split()
        return [self.roles.get(word, word) for word in words]

    def running(self):
        return [node for node, process in self.processes.items() if process.poll() is None]

    def worker(self):
        """Returns the work's newest line, if that is a recent tick."""
        last = (self.dir / "work.log").read_text()[-200:].split("\n")[-2:][0].split()
        return last if last and last[3] == "tick" and float(last[0]) > time.time() - 0.4 else None

    def admin(self, command, *words):
        through = next(node for node in self.running() if node != "d")
        cli(command, self.address[through], *words, *self.tls, "--timeout", 8000, check=True)

    def issue_certificates(self):
        """Also puts a relay before each member: only new connections check certificates."""
        self.expiry = time.time() + VALID
        end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(self.expiry))
        config = "[ca]\ndefault_ca=c\n[c]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\n"
        config += "default_md=sha256\ncopy_extensions=copy\npolicy=p\n[p]\ncommonName=supplied\n"
        (self.dir / "ca.cnf").write_text(config)
        new = "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        script = f"""touch index; {new} -x509 -subj /CN=ca -keyout ca.key -out ca.crt
            for n in a b c; do mkdir tls-$n; cp ca.crt tls-$n
              {new} -subj /CN=$n -addext subjectAltName=DNS:$n -keyout tls-$n/tls.key -out csr
              openssl ca -batch -notext -config ca.cnf -cert ca.crt -keyfile ca.key -in csr \
                -enddate {end} -out tls-$n/tls.crt
            done"""
        subprocess.run(["sh", "-ec", script], cwd=self.dir, check=True, capture_output=True)
        self.tls = ["--tls", self.dir / "tls-a"]
        for node in "abc":
            self.address[node] = f"{HOST}:{next(PORTS)}"
            spawn(self.relay, node)

    def relay(self, node):
        def pump(source, sink):
            with contextlib.suppress(OSError):
                source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while data := source.recv(65536):
                    sink.sendall(data)
            reset(sink)
            source.close()

        front, back = ((HOST, int(it[node].split(":")[1])) for it in (self.address, self.listen))
        until(lambda: socket.socket().connect_ex(back) == 0, "the member's port")
        with socket.create_server(front) as server, contextlib.suppress(OSError):
            while True:
                near, far = server.accept()[0], socket.create_connection(back)
                self.links += [near, far]
                spawn(pump, near, far)
                spawn(pump, far, near)

    # The steps.

    def start(self, *nodes):
        for node in nodes:
            peers = ",".join(f"{peer}={self.address[peer]}" for peer in "abc" if peer != node)
            settings = dict(word.split("=") for word in self.setup if "=" in word)
            settings.update(CLUSTER=self.dir.name, ID=node, DATA=node, PEERS=peers)
            settings.update(LISTEN=self.listen[node], JOIN=str(node == "d").lower())
            if self.tls:
                settings.update(TLS=f"tls-{node}", PEERS=f"{peers},{node}={self.address[node]}")
            if "witness" in self.setup and node == "c":
                settings["WITNESS"] = "true"
            if "failback" in self.setup:
                settings.update(FAILBACK_AFTER="4s", PRIORITY="200" if node == "a" else "100")
            command = [PROGRAM, "run", *["--standby"] * (self.way == "socket")]
            command += ["--restart", "always"] * ("always" in self.setup)
            command += ["--", "./job", "-BS", HERE / "worker.py"] * ("WITNESS" not in settings)
            if self.way == "embedded":
                (self.dir / node).mkdir(exist_ok=True)
                command, settings["JOURNAL"] = [EMBEDDED], f"{node}/hustings.journal"
            env = {f"HUSTINGS_{key}": value for key, value in settings.items()} | ENV
            env.update(
                OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=f"http://{HOST}:{self.collector.server_port}/",
                OTEL_EXPORTER_OTLP_PROTOCOL="http/json",
                OTEL_METRICS_EXPORTER="none",
                PYTHONPATH=str(HERE.parents[2] / "clients/python/src"),
            )
            self.launch(node, command, env)

    def launch(self, node, command, env, **options):
        log = self.dir / f"{node}.log"
        self.processes[node] = start_logged(command, log, cwd=self.dir, env=env, **options)

    def stop(self, *nodes):
        for node in nodes:
            self.processes[node].terminate()
            self.processes[node].wait(40)

    def kill(self, *nodes):
        for node in nodes:
            self.killed.append(self.processes[node])
            self.processes[node].kill()
        for node in nodes:
            self.processes[node].wait()

    def freeze(self, node, seconds):
        self.processes[node].send_signal(signal.SIGSTOP)
        self.wait(seconds)
        self.processes[node].send_signal(signal.SIGCONT)

    def order(self, *words):
        """Gives the work on these members a mode, the last word (see worker.py). L is last."""
        *nodes, mode = words
        for node in sorted(nodes, key=lambda node: node == self.roles["L"]):
            (self.dir / "order").write_text(mode)
            (self.dir / "order").rename(self.dir / f"{node}.order")

    def kill_command(self):
        _, node, run, _ = until(self.worker, "work")
        os.kill(int(run.split(":")[0]), signal.SIGKILL)
        with open(self.dir / "work.log", "a") as log:
            log.write(f"{time.time()} {node} {run} failed\n")

    def delete_program(self):
        (self.dir / "job").unlink()

    def expire(self):
        self.wait(max(0, self.expiry + 1.5 - time.time()))
        reset(*self.links)

    def wait(self, seconds):
        deadline = time.time() + float(seconds)
        while (now := time.time()) < deadline:
            time.sleep(min(0.1, deadline - now))
            if time.time() > now + 0.7:
                raise Disturbed(f"the harness stalled for {time.time() - now:.1f} s")

    def cast(self, role):
        """Gives this role to the member that works now."""
        _, self.roles[role], self.run, _ = until(self.worker, "work")

    def mark(self):
        """The incident that `why` must explain begins here."""
        self.cast("W")
        self.marked = time.time()

    def moved(self):
        """Waits until another run of the work has replaced the one at the last `cast`."""
        until(lambda: (self.worker() or [self.run] * 3)[2] != self.run, "the work to move")

    def settle(self):
        status = ["status", self.address["a"], *self.tls]
        until(lambda: cli(*status).returncode == 0 or self.wait(0.5), "a healthy cluster")

    def transfer(self, node):
        """Its outcome is in the work's log: a successor that fails at once can look refused."""
        cli("transfer", self.address[node], "--to-member", node)

    def resign(self):
        self.admin("resign")

    def drain(self, *nodes):
        for node in nodes:
            self.admin("drain", node, "--force")

    def undrain(self, node):
        self.admin("undrain", node)

    def add(self, node):
        until(lambda: cli("status", self.address[node]).stdout, "the new member")
        self.admin("add-member", node, self.address[node])

    def remove(self, node):
        self.admin("remove-member", node)
