"""Fenced programs of releases 0.1.3 and 0.1.4 work with this release's packages."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from database import PATIENCE, start_database

HERE = Path(__file__).parent


@pytest.fixture
def db():
    with start_database() as database:
        database.query("GRANT CREATE ON DATABASE postgres TO app", "admin")
        yield database


def run(db, interpreter, program):
    variables = {"DATABASE_URL": db.url(), "HUSTINGS_LEAD": "always"}
    variables["PYTHONPATH"] = str(HERE.parents[2] / "clients/python/src")
    command = [interpreter, HERE / program]
    subprocess.run(command, env=os.environ | variables, check=True, timeout=PATIENCE)


def test_a_new_tenant_is_billed_beside_those_that_have_a_fence_of_their_own(db):
    db.query("CREATE TABLE tenants AS SELECT unnest(ARRAY['new', 'old']) || '_tenant' AS name")
    db.query("CREATE SCHEMA new_tenant CREATE TABLE invoices (number int)")
    # Release 0.1.3 created these in each schema.
    db.query("""CREATE SCHEMA old_tenant CREATE TABLE invoices (number int)
        CREATE TABLE raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL)
        CREATE TABLE raft_fence_group (resource TEXT PRIMARY KEY, group_key BIGINT NOT NULL)""")

    run(db, sys.executable, "tenants.py")

    assert db.query("TABLE new_tenant.invoices") == db.query("TABLE old_tenant.invoices") == [1]


def test_an_awaited_helper_rolls_back_with_its_block(db):
    db.query("CREATE TABLE accounts (id int, balance int CHECK (balance >= 0))")
    db.query("INSERT INTO accounts VALUES (1, 100), (2, 0)")

    run(db, "node", "transfers.mjs")

    assert db.query("SELECT balance FROM accounts ORDER BY id") == [0, 100]


def test_a_pause_costs_no_later_audit_that_its_block_does_not_await(db):
    db.query("CREATE TABLE audit (id int)")

    run(db, "node", "audits.mjs")

    assert db.query("SELECT id FROM audit ORDER BY id") == list(range(10))
