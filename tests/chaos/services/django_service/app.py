"""A Django site in one file."""

import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path
from psycopg.conninfo import conninfo_to_dict

options = conninfo_to_dict(os.environ["DATABASE_URL"])
database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "OPTIONS": options}
settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"], DATABASES={"default": database}, ROOT_URLCONF=__name__
)

urlpatterns = [path("", lambda request: JsonResponse({"release": os.environ["RELEASE"]}))]
application = get_wsgi_application()
