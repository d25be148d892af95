#!/bin/sh
# Usage: supervise.sh coordinator|member COMMAND...
# Runs one process of a run, and exits with 0 if the run is over. Compose restarts a container after any other status,
# and cannot be told that 3, of a run that the sentinel has stopped, is final.
set -u
role=$1
shift
over=${QUORUM_STATE_DIR:-/run/quorum}/over
[ "$role" != coordinator ] || rm -f "$over"

"$@" &
process=$!
trap 'kill -s TERM "$process" 2>/dev/null' TERM INT
# A trapped signal ends `wait` before the process has ended.
while wait "$process"; status=$?; kill -0 "$process" 2>/dev/null; do :; done

if [ "$role" = coordinator ] && { [ "$status" = 0 ] || [ "$status" = 3 ]; }; then
    touch "$over"
    [ "$status" = 0 ] || echo "the sentinel has stopped the run (status 3), so it is not started again" >&2
    exit 0
fi
# A learner or a worker fails once its coordinator has gone.
[ ! -e "$over" ] || exit 0
exit "$status"
