"""A Django site with one app, which has the manual's management command."""

INSTALLED_APPS = ["planner"]
