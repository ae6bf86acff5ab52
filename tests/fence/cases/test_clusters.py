"""Tests the fence with two clusters of one name on one database, as in a blue/green deploy.

`start(driver, token)` starts a writer that is a cluster of its own: see writer.py. The fence tells
clusters apart by a stored *stamp*, which packs the token and the low 32 bits of the hash of the
cluster's bootstrap. A volatile member has no data directory and no such hash, and the SQL recipe
stores no stamp.
"""

import functools

import pytest
from test_cases import TOKENS, each_mode, entered
from writer import RECIPE, RELEASE, RUST

STAMP = "SELECT group_key FROM raft_fence_group WHERE resource = 'hustings.bootstrap/orders'"
# What a single member of 0.1.8 has stored for the token 5. It wrote no stamp.
ROWS_OF_0_1_8 = """
CREATE TABLE raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL);
CREATE TABLE raft_fence_group (resource TEXT PRIMARY KEY, group_key BIGINT NOT NULL);
INSERT INTO raft_fence VALUES ('orders', 5);
INSERT INTO raft_fence_group VALUES ('orders', 4287676800676651889)"""


@pytest.fixture
def start(start):
    return functools.partial(start, is_volatile=False)


@each_mode
def test_only_one_cluster_writes_with_a_token(db, start, driver, shared):
    blue, green = entered(start(driver, 5)), start(driver, 5)

    assert green.enter().result() == green.write(shared=shared).result() == "refused"
    assert green.log().count("another cluster of the same name") == 2

    blue.retry()
    assert blue.write(shared=shared).result() == "done"
    assert db.query(TOKENS) == [5]


@each_mode
def test_a_higher_token_of_another_cluster_takes_the_resource(db, start, driver, shared):
    blue, green = entered(start(driver, 5)), entered(start(driver, 6))

    assert green.write(shared=shared).result() == "done"
    assert blue.write(shared=shared).result() == start(driver, 6).enter().result() == "refused"


@each_mode
def test_a_reset_gives_the_token_to_the_cluster_that_enters_next(db, start, driver, shared):
    blue = entered(start(driver, 5))
    db.query("DELETE FROM raft_fence")

    assert entered(start(driver, 5)).write(shared=shared).result() == "done"
    assert blue.write(shared=shared).result() == "refused"


def test_a_volatile_member_is_never_refused_for_its_cluster(db, start, driver):
    for is_volatile in (True, True, False, True):
        writer = start(driver, 5, is_volatile=is_volatile)
        assert entered(writer).write(shared=True).result() == "done"


def test_a_token_that_the_recipe_has_stored_belongs_to_no_cluster(db, start, driver):
    entered(start(driver, 5))
    entered(start(RECIPE, 6))

    assert entered(start(driver, 6)).write().result() == "done"
    assert entered(start(RECIPE, 6)).write().result() == "done"


def test_a_released_client_and_this_one_refuse_each_other_s_cluster(db, start, driver):
    entered(start(RELEASE, 5))
    assert start(driver, 5).enter().result() == "refused"

    entered(start(driver, 6))
    assert start(RELEASE, 6).enter().result() == "refused"


@pytest.mark.parametrize("token", [5, 6], ids=["same-token", "next-token"])
def test_a_database_that_a_single_member_of_0_1_8_has_fenced_keeps_working(
    db, start, driver, token
):
    db.query(ROWS_OF_0_1_8)
    assert start(driver, 4).enter().result() == "refused"

    assert entered(start(driver, token)).write().result() == "done"
    assert start(driver, token).enter().result() == "refused"
    assert db.query(TOKENS) == [token]


def test_all_languages_store_the_same_stamp(db, start):
    # A stamp has the token modulo 2^31 - 1, so this token wraps around.
    token = 2**31
    entered(start(RUST[0], token))
    (stamp,) = db.query(STAMP)

    # Rust draws its own hash, so take the part that counts from its stamp. A writer with that part
    # is the same cluster, and one with a random hash is refused.
    for driver in ("psycopg", "pg"):
        entered(start(driver, token, bootstrap=f"01234567{stamp % 2**32:08x}"))
        assert start(driver, token).enter().result() == "refused"
    assert db.query(STAMP) == [stamp]
