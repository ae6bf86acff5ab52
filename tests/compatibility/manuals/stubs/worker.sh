#!/bin/sh
# Works until it is stopped.
while echo "$HUSTINGS_NODE works with fencing token $HUSTINGS_FENCE"; do sleep 1; done
