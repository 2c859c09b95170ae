#!/bin/sh
# Removes old snapshots and logs: zkCleanup.sh -n COUNT.
# Links to this script are followed.
ZOOBINDIR=$(dirname "$(readlink -f "$0")")
# shellcheck source=/dev/null
. "$ZOOBINDIR/zkEnv.sh"
# Directories in the arguments take precedence over the configuration.
case ${1:-} in '' | -*) paddock_check_zoocfg "$@" ;; esac
[ ! -f "$ZOOCFG" ] || set -- --config "$ZOOCFG" "$@"
"$PADDOCK" purge "$@" || exit 1
