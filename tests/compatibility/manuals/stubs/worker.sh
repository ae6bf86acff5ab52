#!/bin/sh
# Works until it is stopped.
while echo "working with fencing token $HUSTINGS_FENCE"; do sleep 1; done
