#!/bin/sh
# One step of the work.
echo "working with fencing token $HUSTINGS_FENCE"
sleep 1
