"""The models that the manual's Django job imports."""

import os

import django
from django.conf import settings
from django.db import models

DATABASE = {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}
settings.configure(DATABASES={"default": DATABASE})
django.setup()


class Order(models.Model):  # type: ignore[misc]
    number = models.BigIntegerField(primary_key=True)

    class Meta:
        app_label = "planner"
        db_table = "orders"
