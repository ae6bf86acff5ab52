"""The programs of the released manual and examples, and the situation that each is run in."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

import situations
from database import Rows
from deployment import Deployment
from manual import Excerpt


@dataclass(frozen=True)
class Example:
    """Names a file in the release's `examples`."""

    path: str


@dataclass(frozen=True)
class Scenario:
    name: str
    situation: Callable[[Deployment], None]
    command: Excerpt | str
    # A plain string is a path in this folder.
    files: Mapping[str, Excerpt | Example | str]
    # Parts of what the program must write on its own release.
    expected: tuple[str, ...]
    rows: Rows | None = None
    uses_package: bool = True
    variables: Mapping[str, str] = field(default_factory=dict)

    def excerpts(self) -> list[Excerpt]:
        return [it for it in (self.command, *self.files.values()) if isinstance(it, Excerpt)]


STANDBY = "hustings run --standby --"
LONG_DRAIN = "hustings run --standby --drain-limit 90s --"
WATCHED_DRAIN = "hustings run --standby --drain-limit 90s --work-timeout 3s --"
PYTEST = "python -m pytest -p no:cacheprovider"
NODE_COMMAND = Excerpt("-- node app.mjs", "clients/node")
WORKER_COMMAND = Excerpt("-- python3 worker.py", "cli.md")

WEB_APP = Excerpt("# app.py", "3-python-service")
JOBS_APP = Excerpt("# app.py", "4-jobs")
JOBS = Excerpt("# jobs.py", "4-jobs")
FENCED_JOBS = Excerpt("# jobs.py", "5-fencing")
SCHEDULER = Excerpt("# scheduler.py")
NODE_ORDER = Excerpt('VALUES ($1)", [1]')
SERVE = {"serve.py": "stubs/serve.py"}
SERVE_NODE = {"serve.mjs": "stubs/serve.mjs"}

TOKEN = ("works with fenc",)
ORDERS = Rows("SELECT number FROM orders")
REPORTS = "SELECT DISTINCT substr(body, 1, 31) FROM reports"
AUDIT = Rows("SELECT note FROM audit")

COMMANDS = [
    Scenario(
        "scheduled-command",
        situations.between_runs,
        Excerpt("--schedule 2s -- sh", "README.md"),
        files={},
        expected=("working with fencing token",),
        uses_package=False,
    ),
    Scenario(
        "nightly-command",
        situations.between_runs,
        Excerpt("./backup.sh", "run.md"),
        files={"member.toml": "stubs/member.toml", "backup.sh": "stubs/backup.sh"},
        expected=(),
        uses_package=False,
    ),
    Scenario(
        "shell-loop",
        situations.whole_life,
        Excerpt("work='while echo", "1-first-election"),
        files={},
        expected=TOKEN,
        uses_package=False,
    ),
    Scenario(
        "configured-command",
        situations.whole_life,
        Excerpt("-- ./worker", "run.md"),
        files={"member.toml": "stubs/member.toml", "worker": "stubs/worker.sh"},
        expected=TOKEN,
        uses_package=False,
    ),
    Scenario(
        "watched-loop",
        situations.whole_life,
        Excerpt("./step.sh", "work.md"),
        files={"member.toml": "stubs/member.toml", "step.sh": "stubs/step.sh"},
        expected=TOKEN,
        uses_package=False,
    ),
    Scenario(
        "command-idle",
        situations.idle,
        WORKER_COMMAND,
        files={"worker.py": "programs/worker.py"},
        expected=("item 29",),
        uses_package=False,
        variables={"WORKER": "idle"},
    ),
    Scenario(
        "command-finishes",
        situations.finishing,
        WORKER_COMMAND,
        files={"worker.py": "programs/worker.py"},
        expected=("imported",),
        uses_package=False,
        variables={"WORKER": "finish"},
    ),
    Scenario(
        "command-final-save",
        situations.slow_to_stop,
        "hustings run --drain-limit 90s --work-timeout 3s -- python3 worker.py",
        files={"worker.py": "programs/worker.py"},
        expected=("saved",),
        uses_package=False,
        variables={"WORKER": "save"},
    ),
    Scenario(
        "scheduled-command-slow",
        situations.slow_to_stop,
        "hustings run --drain-limit 90s --schedule 2s -- python3 worker.py",
        files={"worker.py": "programs/worker.py"},
        expected=("saved",),
        uses_package=False,
        variables={"WORKER": "long_run"},
    ),
]

PYTHON = [
    Scenario(
        "readme-fastapi",
        situations.whole_life,
        Excerpt("# app.py: hustings run"),
        files={"app.py": Excerpt("# app.py: hustings run")},
        expected=TOKEN,
    ),
    Scenario(
        "python-readme",
        situations.whole_life,
        Excerpt("-- python main.py"),
        files={"main.py": Excerpt("# main.py", "clients/python")},
        expected=TOKEN,
    ),
    Scenario(
        "web-service",
        situations.whole_life,
        Excerpt("-- uvicorn app:app", "3-python-service"),
        files={"app.py": WEB_APP},
        expected=TOKEN,
    ),
    Scenario(
        "sidecar",
        situations.beside_a_sidecar,
        "hustings run --socket socket --kill-holder",
        files={"app.py": WEB_APP},
        expected=TOKEN,
        variables={"HUSTINGS_SOCKET": "socket"},
    ),
    Scenario(
        "sqlite-job",
        situations.whole_life,
        Excerpt("replica() {", "4-jobs"),
        files={"app.py": JOBS_APP, "jobs.py": FENCED_JOBS},
        expected=("row single works",),
        rows=Rows(REPORTS, sqlite="planner.db"),
    ),
    Scenario(
        "two-jobs",
        situations.whole_life,
        f"{STANDBY} python serve.py more_jobs",
        files={**SERVE, "jobs.py": JOBS, "more_jobs.py": Excerpt("# more_jobs.py")},
        expected=(*TOKEN, "relaying"),
    ),
    Scenario(
        "nightly-job",
        situations.writing,
        f"{STANDBY} python serve.py nightly report",
        files={**SERVE, "nightly.py": Excerpt("of the run due at", "docs/jobs.md")},
        expected=("attempt N of the run due at",),
    ),
    Scenario(
        "blocking",
        situations.whole_life,
        f"{STANDBY} python scheduler.py",
        files={"scheduler.py": SCHEDULER},
        expected=TOKEN,
    ),
    Scenario(
        "gunicorn",
        situations.whole_life,
        f"{STANDBY} gunicorn --bind 127.0.0.1:0 wsgiref.simple_server:demo_app",
        files={"scheduler.py": SCHEDULER, "gunicorn.conf.py": Excerpt("# gunicorn.conf.py")},
        expected=TOKEN,
    ),
    Scenario(
        "django-command",
        situations.whole_life,
        f"{STANDBY} python -m django runjobs --settings site_settings",
        files={
            "scheduler.py": SCHEDULER,
            "planner/management/commands/runjobs.py": Excerpt("# runjobs.py"),
            "site_settings.py": "stubs/django_settings.py",
        },
        expected=TOKEN,
    ),
    Scenario(
        "asyncpg",
        situations.writing,
        f"{STANDBY} python serve.py orders order",
        files={**SERVE, "orders.py": Excerpt("# orders.py")},
        expected=("row True",),
        rows=Rows("SELECT count(*) > 0 FROM orders"),
    ),
    Scenario(
        "sqlalchemy",
        situations.writing,
        f"{STANDBY} python serve.py with_sqlalchemy order",
        files={
            **SERVE,
            "with_sqlalchemy.py": Excerpt("# with_sqlalchemy.py"),
            "models.py": "stubs/sqlalchemy_models.py",
        },
        expected=("row 1",),
        rows=ORDERS,
    ),
    Scenario(
        "django-orm",
        situations.writing,
        f"{STANDBY} python serve.py with_django order",
        files={
            **SERVE,
            "with_django.py": Excerpt("# with_django.py"),
            "models.py": "stubs/django_models.py",
        },
        expected=("row 1",),
        rows=ORDERS,
    ),
    Scenario(
        "langgraph",
        situations.writing,
        f"{STANDBY} python serve.py with_langgraph answer",
        files={
            **SERVE,
            "with_langgraph.py": Excerpt("# with_langgraph.py"),
            "chat.py": "stubs/chat.py",
        },
        expected=("row 1",),
        rows=Rows("SELECT DISTINCT metadata->>'step' FROM checkpoints"),
    ),
    Scenario(
        "review",
        situations.slow_to_stop,
        f"{LONG_DRAIN} python serve.py review review",
        files={**SERVE, "review.py": Excerpt("# review.py")},
        expected=("row 29",),
        rows=Rows("SELECT plan FROM reviews", sqlite="planner.db"),
    ),
    Scenario(
        "python-children",
        situations.slow_to_stop,
        f"{LONG_DRAIN} python serve.py child_job export",
        files={
            **SERVE,
            "children.py": Example("children/children.py"),
            "child_job.py": "stubs/child_job.py",
        },
        expected=("exported", "ended"),
    ),
    Scenario(
        "schedule-test",
        situations.without_member,
        f"{PYTEST} test_app.py",
        files={"app.py": JOBS_APP, "jobs.py": JOBS, "test_app.py": Excerpt("# test_app.py")},
        expected=(),
    ),
    Scenario(
        "refusal-test",
        situations.without_member,
        f"{PYTEST} test_fenced.py",
        files={
            "app.py": JOBS_APP,
            "jobs.py": FENCED_JOBS,
            "test_fenced.py": Excerpt("# test_fenced.py"),
        },
        expected=(),
    ),
]

NODE = [
    Scenario(
        "node-readme",
        situations.whole_life,
        NODE_COMMAND,
        files={"app.mjs": Excerpt("// app.mjs", "clients/node")},
        expected=TOKEN,
    ),
    Scenario(
        "node-loop",
        situations.whole_life,
        NODE_COMMAND,
        files={"app.mjs": Excerpt("// app.mjs", "3-python-service")},
        expected=TOKEN,
    ),
    Scenario(
        "node-pg",
        situations.writing,
        f"{STANDBY} node serve.mjs pg",
        files={**SERVE_NODE, "manual.mjs": NODE_ORDER},
        expected=("row 1",),
        rows=ORDERS,
    ),
    Scenario(
        "node-nested",
        situations.writing,
        f"{STANDBY} node serve.mjs pg",
        files={**SERVE_NODE, "manual.mjs": Excerpt("INSERT INTO audit VALUES (1)")},
        expected=("row 1",),
        rows=Rows("SELECT note FROM audit UNION ALL SELECT 'order ' || number FROM orders"),
    ),
    Scenario(
        "node-orms",
        situations.writing,
        f"{STANDBY} node serve.mjs orms",
        files={**SERVE_NODE, "manual.mjs": Excerpt("export const withDrizzle")},
        expected=("row 1", "row 2"),
        rows=ORDERS,
    ),
    Scenario(
        "node-orm-pool",
        situations.writing,
        f"{STANDBY} node serve.mjs ormPool manual.ts",
        files={**SERVE_NODE, "manual.ts": Excerpt("// orm-pool.ts")},
        expected=("row 1",),
        rows=ORDERS,
    ),
    Scenario(
        "node-typeorm",
        situations.writing,
        f"{STANDBY} node serve.mjs typeorm manual.ts",
        files={**SERVE_NODE, "manual.ts": Excerpt("// orm-typeorm.ts")},
        expected=("row 1",),
        rows=ORDERS,
    ),
    Scenario(
        "node-children",
        situations.slow_to_stop,
        f"{LONG_DRAIN} node serve.mjs child",
        files={**SERVE_NODE, "manual.mjs": Example("children/children.mjs")},
        expected=("exported", "ended"),
    ),
    Scenario(
        "node-test",
        situations.without_member,
        "node test.mjs",
        files={"test.mjs": Excerpt("FakeMember.start", "clients/node")},
        expected=(),
    ),
]


def described(
    name: str,
    situation: Callable[[Deployment], None],
    expected: str,
    member: str = STANDBY,
    rows: Rows | None = None,
) -> Scenario:
    """Returns the scenario LANGUAGE-FUNCTION, which runs that function of programs/described.*."""
    language, function = name.split("-", 1)
    file = {"python": "described.py", "node": "described.mjs"}[language]
    command = f"{member} {language} {file} {function}"
    return Scenario(name, situation, command, {file: f"programs/{file}"}, (expected,), rows)


DESCRIBED = [
    described("python-consumer", situations.idle, "item 29"),
    described("node-consumer", situations.idle, "item 29"),
    described("python-lively-save", situations.slow_to_stop, "saved", WATCHED_DRAIN),
    described("python-blocking-call", situations.blocked_in_a_call, "blocked"),
    described("node-blocking-call", situations.blocked_in_a_call, "blocked"),
    described("python-returns", situations.finishing, "imported"),
    described("node-returns", situations.finishing, "imported"),
    described("node-aborts", situations.finishing, "imported"),
    described("node-awaited", situations.writing, "row nested", rows=AUDIT),
]

EXAMPLES = [
    Scenario(
        "example-worker",
        situations.silent,
        "hustings run -- python3 worker.py reports.db",
        files={"worker.py": Example("worker/worker.py")},
        expected=("row 1",),
        rows=Rows("SELECT count(*) > 1 FROM reports", sqlite="reports.db"),
    ),
    Scenario(
        "example-fastapi",
        situations.silent,
        "hustings run --work-timeout 1m --standby -- "
        "uvicorn app:app --workers 2 --timeout-worker-healthcheck 60",
        files={"app.py": Example("fastapi/app.py")},
        expected=("row 1",),
        rows=Rows("SELECT count(*) > 1 FROM reports", sqlite="jobs.db"),
        variables={"DATABASE": "jobs.db"},
    ),
]

SCENARIOS = [*PYTHON, *NODE, *COMMANDS, *DESCRIBED, *EXAMPLES]

# The blocks that are not run, with the reason.
NOT_RUN = {
    Excerpt("start $old hustings run"): "It repeats the command of `shell-loop`.",
    Excerpt("[settings]", "run.md"): "It has placeholders, which `sidecar` fills in.",
    Excerpt("--fence-floor", "recovery.md"): "It is a step of a recovery, and has no program.",
    Excerpt("# spans.py"): "It sets up OpenTelemetry, and calls nothing of hustings.",
    Excerpt("# env.py, of Alembic"): "It configures Alembic, and calls nothing of hustings.",
    Excerpt("// orm-kysely.ts"): "It gives Kysely the pool of `node-orm-pool`.",
    Excerpt("// orm-prisma7.ts"): "It gives Prisma 7 the pool of `node-orm-pool`.",
    Excerpt("// orm-prisma8.ts"): "It gives Prisma 8 the pool of `node-orm-pool`.",
    Excerpt("// drizzle.config.js"): "It configures Drizzle, and calls nothing of hustings.",
}
