#!/bin/sh
# Prints nothing, so a run at its nightly due time changes no outcome.
