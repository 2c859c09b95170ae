#!/bin/sh
# The health check of the image: the server answers. It needs no quorum, since Swarm publishes the name of a container only when it is
# healthy, and the members would wait for each other.
ZOOBINDIR=/opt/paddock/bin
# shellcheck source=/dev/null
. "$ZOOBINDIR/zkEnv.sh"
"$PADDOCK" status --live "$ZOOCFG" || exit 1
