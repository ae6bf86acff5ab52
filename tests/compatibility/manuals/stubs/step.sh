#!/bin/sh
# One step of the work.
echo "$HUSTINGS_NODE works with fencing token $HUSTINGS_FENCE"
sleep 1
