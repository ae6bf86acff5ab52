#!/bin/sh
# Runs a program, and notes its exit code: a member reports none for a program that it has stopped.
# The stop signal goes to the process group, so the program gets it too.
trap : TERM
echo $$ >>pids
"$@"
code=$?
echo $code >>exits
exit $code
