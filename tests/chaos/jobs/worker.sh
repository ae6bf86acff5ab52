# shellcheck shell=bash
# The job of worker.py as a command. It confirms no lease: its member must end it in time.

log() {
    echo "$EPOCHREALTIME $JOBS_HOST $$ command $HUSTINGS_DUE $HUSTINGS_ATTEMPT $1" >>runs.txt
}

log start
IFS=, read -r _ _ _ length_ms _ <<<"$JOBS"
deadline_us=$((${EPOCHREALTIME/./} + length_ms * 1000))
while true; do
    read -r mode <command.mode
    [[ -e $HUSTINGS_NODE.outage ]] && mode=fail
    case $mode in
    fail) log fail && exit 3 ;;
    die) kill -KILL $$ ;;
    "") ((${EPOCHREALTIME/./} >= deadline_us)) && break ;;
    esac
    log step
    sleep 0.05
done
log end
