# shellcheck shell=bash
# The first job of worker.py as a scheduled command. In any mode but `wait`, it ignores SIGTERM.

IFS=, read -r job mode _ <<<"$PLAN"
note() {
    echo "$EPOCHREALTIME $HUSTINGS_NODE ${2:-$$} $job $1" >>notes
}

note start
if [[ $mode != wait ]]; then
    trap '' TERM
    setsid sleep 600 &
    note child $!
fi
until [[ -e $job.done ]]; do
    note step
    sleep 0.2
done
note end
