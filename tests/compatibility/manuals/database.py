"""Gives each run a database, and reads what it has stored."""

import contextlib
import sqlite3
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import psycopg
from processes import init_postgres, postgres_folder, postgres_programs, running_postgres

ROLE = "postgres"
TABLES = """
    CREATE TABLE orders (number bigint);
    CREATE TABLE audit (note text);
"""


@dataclass(frozen=True)
class Rows:
    """A query of one column, whose result does not depend on the time or the length of a run."""

    query: str
    # A file in the run's folder, or None for PostgreSQL.
    sqlite: str | None = None


@dataclass(frozen=True)
class Databases:
    """The database of a run has the name of its folder."""

    server: Path

    def create(self, folder: Path, rows: Rows | None) -> dict[str, str]:
        """Returns the variables that lead the program to its database."""
        if rows is None or rows.sqlite:
            return {}

        with self._connect("postgres") as db:
            db.execute(f'CREATE DATABASE "{folder.name}"')
        with self._connect(folder.name) as db:
            db.execute(TABLES)

        return {
            "DATABASE_URL": f"postgresql:///{folder.name}",
            "PGDATABASE": folder.name,
            "PGHOST": str(self.server),
            "PGUSER": ROLE,
        }

    def read(self, folder: Path, rows: Rows | None) -> list[str]:
        if rows is None:
            return []

        try:
            if rows.sqlite:
                with contextlib.closing(sqlite3.connect(folder / rows.sqlite)) as file:
                    return [str(value) for (value,) in file.execute(rows.query)]
            with self._connect(folder.name) as db:
                return [str(value) for (value,) in db.execute(rows.query)]
        except (sqlite3.OperationalError, psycopg.errors.UndefinedTable) as error:
            # Some programs create their own table.
            return [f"unreadable: {error}"]

    def _connect(self, name: str) -> psycopg.Connection:
        return psycopg.connect(host=str(self.server), user=ROLE, dbname=name, autocommit=True)


@contextlib.contextmanager
def running_databases() -> Iterator[Databases]:
    programs = postgres_programs()
    with postgres_folder("hustings-releases-") as folder:
        init_postgres(programs, folder, ROLE, "--encoding=UTF8")
        with (folder / "data/postgresql.conf").open("a") as settings:
            settings.write("max_connections = 300\n")

        with running_postgres(programs, folder, ROLE, timeout=120):
            yield Databases(folder)
