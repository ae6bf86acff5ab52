"""A deploy lets a real server under `--standby` end its requests, however it was started."""

import json
import os
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support import PATIENCE, Member, free_port, http_json, wait_for

# The request's program outlasts the drain limit, and the second that a killed server would get.
APP_PY = """
import asyncio, contextlib, hustings
from fastapi import FastAPI

async def report(lead): pass

@contextlib.asynccontextmanager
async def lifespan(app):
    async with hustings.leading([hustings.Job("report", report, "@yearly")]):
        yield
    print("the pools are closed")

app = FastAPI(lifespan=lifespan)

@app.get("/")
def index(): return True

@app.get("/convert")
async def convert():
    tool = await asyncio.create_subprocess_exec("sleep", "3")
    print("the tool runs")
    return {"status": await tool.wait()}
"""
SERVER_JS = """
const server = require("http").createServer((request, response) => {
  if (request.url === "/") return response.end("true");
  const tool = require("child_process").spawn("sleep", ["3"]);
  tool.on("exit", (status) => response.end(JSON.stringify({ status })));
  console.log("the tool runs");
}).listen(process.env.PORT, "127.0.0.1");
process.once("SIGTERM", () => server.close(() => console.log("the pools are closed")));
"""
UVICORN = "uvicorn app:app --port $PORT"
SCRIPTS = {
    "uvicorn": f"exec {UVICORN}",
    "workers": f"exec {UVICORN} --workers 2 --timeout-worker-healthcheck 60",
    "trap": f"trap 'echo cleaned' TERM; {UVICORN}; echo over",
    "npm": "exec npm start",
}


@pytest.mark.parametrize("form", SCRIPTS)
def test_a_request_and_its_program_outlast_the_drain_limit(
    start_member: Callable[..., Member], folder: Path, form: str
) -> None:
    if form == "npm" and {"node", "npm"} & set(os.environ.get("RUN_WITHOUT", "").split()):
        pytest.skip(".ci/run found no Node")

    (folder / "app.py").write_text(APP_PY)
    (folder / "server.js").write_text(SERVER_JS)
    (folder / "package.json").write_text(json.dumps({"scripts": {"start": "node server.js; :"}}))
    port = free_port()
    env = {"PORT": str(port), "npm_config_update_notifier": "false"}
    flags = ["--drain-limit", "500ms", "--standby"]
    member = start_member(*flags, "--", "bash", "-c", SCRIPTS[form], env=env)
    wait_for("the server", lambda: http_json(port, "/"))

    with ThreadPoolExecutor() as pool:
        answer = pool.submit(http_json, port, "/convert")
        member.wait_for("the tool runs")
        member.child.send_signal(signal.SIGTERM)

        assert answer.result() == {"status": 0}

    assert member.child.wait(PATIENCE) == 0
    assert "the pools are closed" in member.output()
