"""The services, and the edits that make their releases. Their own sources inject no faults.

A release is a copy of a service's sources. The release "slow" gets a first line that delays its
start, and "bad" gets one that makes it crash. Any other name leaves the sources as they are.
"""

import shutil
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
SLOW_START = 5
FIRST_LINES = {
    ("slow", ".py"): f"import time; time.sleep({SLOW_START})\n",
    ("slow", ".mjs"): f"await new Promise((resolve) => setTimeout(resolve, {SLOW_START}000));\n",
    ("slow", ".sql"): f"SELECT pg_sleep({SLOW_START});\n",
    ("bad", ".py"): "import forgotten_dependency\n",
    ("bad", ".mjs"): 'import "forgotten_dependency";\n',
    ("bad", ".sql"): "SELECT FROM forgotten_dependency;\n",
}


class Service(NamedTuple):
    name: str
    command: str
    workers: int
    # The replacements in its sources that take the fence out of its writes.
    unfenced: dict[str, str]
    embeds_member: bool = False

    def build(self, release: str, folder: Path, is_fenced: bool) -> None:
        shutil.copytree(HERE / f"{self.name}_service", folder)
        [app] = folder.glob("app.*")
        app.write_text(FIRST_LINES.get((release, app.suffix), "") + app.read_text())

        if not is_fenced:
            for old, new in self.unfenced.items():
                [source] = (it for it in folder.glob("*.*") if old in it.read_text())
                source.write_text(source.read_text().replace(old, new))


FASTAPI = Service(
    "fastapi",
    "uvicorn app:app --port {port}",
    workers=1,
    unfenced={
        "hustings.langgraph": "langgraph.checkpoint.postgres",
        "FencedPostgresSaver": "PostgresSaver",
        ', "graph", lead': "",
    },
)
WORKERS = Service("workers", "uvicorn app:app --workers 2 --port {port}", workers=2, unfenced={})
DJANGO = Service(
    "django", "gunicorn app --workers 2 --bind 127.0.0.1:{port}", workers=2, unfenced={}
)
EXPRESS = Service(
    "express",
    "node app.mjs {port}",
    workers=1,
    unfenced={"transaction(pool, job, lead, (client) => client.query": "(pool.query"},
)
AXUM = Service(
    "axum", "hustings-rust-service shop {port}", workers=1, unfenced={}, embeds_member=True
)
