"""The fence's tables under migrations, on a first use, and under another role or search path.

`start(driver, token)` starts a writer (writer.py), and `entered` calls the fence's `enter`, which
creates the tables if they are missing. Dropped tables lose their tokens, so an attempt that has
entered must not create them again in a later write.
"""

import contextlib
import os
import re
import runpy
import subprocess
from pathlib import Path

import pytest
from database import PATIENCE, PROXIED, Proxy, start_database
from test_cases import PATIENT, TOKENS, each_mode, entered, results
from writer import HERE, RUST, Writer

TABLES = "SELECT schemaname || '.' || tablename FROM pg_tables WHERE tablename LIKE 'raft_fence%'"
BOTH = ["public.raft_fence", "public.raft_fence_group"]
# Parts of the log line about new tables, and of the warning that they may have been dropped.
CREATED = "have been created for"
WARNED = "If a migration dropped them"
IN_TENANT = "SET LOCAL search_path = tenant"
REQUIRE_TENANT = "DO $$ BEGIN ASSERT current_setting('search_path') = 'tenant'; END $$"
# A stand-in for Alembic's `context`. With no models, `changes` has each table that it would drop.
ALEMBIC = """
import sqlalchemy
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext

class context:
    def configure(connection, target_metadata, **options):
        migration = MigrationContext.configure(connection, opts=options)
        global changes
        changes = compare_metadata(migration, target_metadata)

target_metadata = sqlalchemy.MetaData()
connection = sqlalchemy.create_engine(url).connect()
"""


def documented(language, first_line):
    manual = (HERE.parents[2] / "docs/fences.md").read_text()
    return re.search(f"```{language}\n({first_line}\n.*?)```", manual, re.DOTALL)[1]


def by_connection(db):
    return {"url": db.url() + "&options=-csearch_path%3Dtenant"}


def by_transaction(db):
    return {"before": IN_TENANT}


# The ways to select the tenant's schema.
each_way = pytest.mark.parametrize("way", [by_connection, by_transaction])


def add_tenant(db):
    db.query("CREATE SCHEMA tenant; GRANT ALL ON SCHEMA tenant TO app", "admin")
    db.query("CREATE TABLE tenant.writes (token int, attempt int)")


@each_mode
@pytest.mark.parametrize("dropped", ["raft_fence", "raft_fence_group", ", ".join(BOTH)])
def test_a_former_leader_does_not_rebuild_dropped_tables(db, start, driver, shared, dropped):
    old, new = entered(start(driver, 1)), entered(start(driver, 2))
    db.query(f"DROP TABLE {dropped}")
    left = db.query(TABLES)

    for options in [{}, {"resource": "invoices"}, {"before": "SELECT 1"}]:
        assert old.write(shared=shared, **options).result() == "refused"
    assert old.log().count("raft_fence_group is missing") == 3
    assert db.query(TABLES) == left

    new.retry()
    assert entered(new).write(shared=shared).result() == "done"
    assert old.write(shared=shared).result() == "refused"
    assert db.query(TOKENS) == [2]
    assert CREATED in new.log() and WARNED not in new.log()


@each_mode
@pytest.mark.parametrize("has_created", [False, True])
def test_a_former_leader_does_not_trust_tables_that_were_rebuilt(
    db, start, driver, shared, has_created
):
    if not has_created:
        entered(start(driver, 1))
    old, new = entered(start(driver, 2)), entered(start(driver, 3))
    db.query("DROP TABLE raft_fence, raft_fence_group")

    new.retry()
    assert new.enter(resource="invoices").result() == "done"

    for options in [{}, {"before": "SELECT 1"}]:
        assert old.write(shared=shared, **options).result() == "refused"
    assert new.write(shared=shared).result() == "done"
    assert db.query(TOKENS) == [3]


@each_mode
@pytest.mark.parametrize("loss", ["TRUNCATE raft_fence", "UPDATE raft_fence SET newest = 1"])
def test_an_attempt_that_has_ended_is_refused_although_the_newer_token_is_lost(
    db, start, driver, shared, loss
):
    old, _ = entered(start(driver, 1)), entered(start(driver, 2))
    old.retry()
    db.query(loss)

    assert old.write(attempt=0, shared=shared).result() == "refused"
    assert db.query(TOKENS) == []


@each_mode
def test_tables_that_were_restored_with_their_rows_still_serve(db, start, driver, shared):
    writer = entered(start(driver, 1))
    db.query("""CREATE TABLE copy (LIKE raft_fence INCLUDING ALL); INSERT INTO copy TABLE raft_fence;
        DROP TABLE raft_fence; ALTER TABLE copy RENAME TO raft_fence""")

    assert writer.write(shared=shared).result() == "done"


@each_mode
@each_way
def test_a_new_tenant_uses_the_entered_fence_and_keeps_its_path(db, start, driver, shared, way):
    add_tenant(db)
    old = entered(start(driver, 1))
    in_tenant = {"shared": shared, **way(db)}

    for _ in range(2):
        assert old.write(REQUIRE_TENANT, **in_tenant).result() == "done"
    assert sorted(db.query(TABLES)) == BOTH

    new = entered(start(driver, 2))
    assert old.write(**in_tenant).result() == "refused"
    assert new.write(**in_tenant).result() == "done"
    assert db.query("SELECT token FROM tenant.writes ORDER BY 1") == [1, 1, 2]


@each_way
def test_the_shared_blocks_of_tenants_run_beside_each_other(db, start, driver, way):
    add_tenant(db)
    writer = entered(start(driver, 1))
    in_tenant = {"shared": True, **PATIENT, **way(db)}

    held = writer.write("hold", **in_tenant).inside()
    assert writer.write(**in_tenant).result() == "done"

    writer.go()
    assert held.result() == "done"


@each_mode
@each_way
@pytest.mark.parametrize("dropped", ["raft_fence", "raft_fence_group"])
def test_a_tenant_is_refused_once_the_entered_fence_is_dropped(
    db, start, driver, shared, way, dropped
):
    add_tenant(db)
    writer = entered(start(driver, 1))
    db.query(f"DROP TABLE {dropped}")

    assert writer.write(shared=shared, **way(db)).result() == "refused"
    assert len(db.query(TABLES)) == 1


def test_a_tenant_whose_own_fence_is_dropped_gets_no_other(db, start, driver):
    add_tenant(db)
    writer = entered(start(driver, 1))
    tenant = {"resource": "tenant", **by_connection(db)}
    assert writer.enter(**tenant).result() == "done"
    db.query("DROP TABLE tenant.raft_fence, tenant.raft_fence_group")

    assert writer.write(**tenant).result() == "refused"


def test_a_path_without_a_fence_uses_the_one_that_its_resource_entered(db, start, driver):
    add_tenant(db)
    old, new = entered(start(driver, 1)), start(driver, 2)
    tenant = {"resource": "tenant", **by_connection(db)}
    assert old.enter(**tenant).result() == new.enter(**tenant).result() == "done"

    assert old.write(resource="tenant", before="SET LOCAL search_path = ''").result() == "refused"


@each_mode
@pytest.mark.parametrize(
    ("default_path", "home", "path"),
    [
        ("DEFAULT", "public", "tenant, public"),
        ("DEFAULT", "public", "tenant"),
        ("DEFAULT", "app", "tenant"),
        ('missing, "Other"', '"Other"', "tenant"),
    ],
)
def test_a_fence_on_the_used_or_the_default_path_serves(
    db, start, driver, shared, default_path, home, path
):
    add_tenant(db)
    db.query(f"CREATE SCHEMA IF NOT EXISTS {home} AUTHORIZATION app", "admin")
    db.query(f"ALTER ROLE app SET search_path = {default_path}", "admin")
    writer = entered(start(driver, 1))

    assert writer.write(shared=shared, before=f"SET LOCAL search_path = {path}").result() == "done"
    assert db.query(f"SELECT newest FROM {home}.raft_fence") == [1]


@each_mode
def test_a_path_without_a_fence_leaves_at_most_one_error_in_the_server_s_log(
    db, start, driver, shared
):
    def errors():
        return (db.folder / "postgres.log").read_text().count("ERROR:")

    add_tenant(db)
    writer = entered(start(driver, 1))
    before = errors()

    # Blocks on the default path come in between.
    for options in 5 * [by_connection(db), {}]:
        assert writer.write(shared=shared, **options).result() == "done"
    assert errors() - before <= 1


def test_a_fallback_adds_no_round_trip_to_exclusive_blocks_on_the_default_path(db, driver):
    def count(**options):
        before = proxy.round_trips
        assert writer.write(**options).result() == "done"
        return proxy.round_trips - before

    add_tenant(db)
    with (
        contextlib.closing(Proxy(db, delay=0.02)) as proxy,
        contextlib.closing(Writer(driver, db.url(PROXIED), 1)) as writer,
    ):
        entered(writer)
        for shared in (False, True):
            assert writer.write(shared=shared, **by_connection(db)).result() == "done"

        unfenced = count(resource=None)
        assert count(shared=False) - unfenced <= {"pg": 3, "psycopg": 4, "asyncpg": 4}.get(
            driver, 2
        )


def test_each_tenant_s_schema_can_have_its_own_fence(db, start, driver):
    add_tenant(db)
    writer = entered(start(driver, 1))
    tenant = {"resource": "tenant", **by_connection(db)}

    assert writer.enter(**tenant).result() == writer.write(**tenant).result() == "done"
    assert len(db.query(TABLES)) == 4


def test_a_repeated_enter_that_rebuilds_the_tables_is_refused_or_warned_of(db, start, driver):
    writer = entered(start(driver, 1))
    db.query("DROP TABLE raft_fence, raft_fence_group")

    if driver in RUST:
        assert writer.enter().result() == "refused"
    else:
        assert WARNED in entered(writer).log()


@each_mode
def test_a_first_use_without_enter_creates_the_tables(db, start, driver, shared):
    writer = start(driver, 1)

    assert results(writer.write(shared=shared, **PATIENT) for _ in range(10)) == {"done"}
    assert CREATED in writer.log()
    assert (WARNED in writer.log()) == (driver not in RUST)


def test_a_first_use_that_was_rolled_back_is_no_loss(db, start, driver):
    writer = start(driver, 1)
    assert "division by zero" in writer.write("SELECT 1 / 0").result()

    assert writer.write().result() == "done"


@each_mode
@pytest.mark.parametrize("place", ["database", "server"])
def test_another_database_gets_its_tables_with_a_warning(db, start, driver, shared, place):
    with contextlib.ExitStack() as stack:
        if place == "server":
            url = stack.enter_context(start_database()).url()
        else:
            db.query("CREATE DATABASE second OWNER app", "admin")
            stack.callback(db.query, "DROP DATABASE second WITH (FORCE)", "admin")
            url = db.url().replace("/postgres?", "/second?")
        writer = entered(start(driver, 1))

        create = "CREATE TABLE writes (token int, attempt int)"
        assert writer.write(resource=None, before=create, url=url).result() == "done"
        assert writer.write(shared=shared, url=url).result() == "done"
        assert WARNED in writer.log()


@each_mode
@pytest.mark.parametrize("before", [{}, {"before": "SELECT 1"}], ids=["new", "joined"])
def test_a_block_commits_under_another_role_or_search_path(db, start, driver, shared, before):
    add_tenant(db)
    db.query("GRANT INSERT ON writes TO guest", "admin")
    writer = entered(start(driver, 1))

    # A deferred trigger runs at the commit, and must see the block's settings.
    db.query("""CREATE OR REPLACE FUNCTION public.require_scope() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN ASSERT current_setting('role') = 'guest' OR current_schema = 'tenant'; RETURN NULL; END $$;
        CREATE CONSTRAINT TRIGGER scope AFTER INSERT ON writes INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION public.require_scope()""")

    for change in ["SET LOCAL ROLE guest", IN_TENANT]:
        assert writer.write(change, shared=shared, **before).result() == "done"
    assert db.query(TOKENS) == [1, 1]


def test_the_documented_lines_keep_alembic_away_from_the_tables(db, start, tmp_path):
    def dropped(lines):
        (tmp_path / "env.py").write_text(ALEMBIC + lines)
        url = db.url().replace("postgresql:", "postgresql+psycopg:")
        names = runpy.run_path(str(tmp_path / "env.py"), {"url": url})
        names["connection"].close()
        return {table.name for _, table in names["changes"]}

    entered(start("psycopg", 1))

    assert "raft_fence" in dropped("context.configure(connection, target_metadata)")
    configure = "context.configure(connection, target_metadata, include_name=include_name)"
    assert dropped(documented("python", "# env.py, of Alembic") + configure) == {
        "writes",
        "counter",
    }


def test_the_documented_lines_keep_drizzle_kit_away_from_the_tables(db, start, tmp_path):
    def push(configuration):
        (tmp_path / "drizzle.config.js").write_text(configuration)
        command = [tmp_path / "node_modules/.bin/drizzle-kit", "push", "--force"]
        variables = {**os.environ, "DATABASE_URL": db.url()}
        subprocess.run(command, cwd=tmp_path, env=variables, check=True, timeout=PATIENCE)

    (tmp_path / "node_modules").symlink_to(Path(os.environ["MIGRATION_TOOLS"], "node_modules"))
    (tmp_path / "schema.js").write_text("")
    configuration = documented("js", "// drizzle.config.js")
    entered(start("pg", 1))

    push(configuration)
    assert sorted(db.query(TABLES)) == BOTH

    push(re.sub(".*tablesFilter.*", "", configuration))
    assert db.query(TABLES) == []
