"""Enters the fence once, and then bills each tenant with its schema as the search path."""

import os

import psycopg

from hustings import blocking, fence


def bill(lead: blocking.Leadership) -> None:
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        fence.enter(db, "billing", lead)
        for (tenant,) in db.execute("SELECT name FROM tenants ORDER BY name").fetchall():
            db.execute(f"SET search_path = {tenant}")
            with fence.transaction(db, "billing", lead):
                db.execute("INSERT INTO invoices VALUES (1)")


blocking.while_leader(bill)
