#!/bin/sh
# Starts a server, with the arguments and variables of Kafka's script of this name. Kafka's zookeeper-server-stop.sh finds and stops it.

daemon=
if [ "${1:-}" = -daemon ]; then
  daemon=true
  shift
fi
if [ $# -lt 1 ]; then
  echo "USAGE: $0 [-daemon] zookeeper.properties"
  exit 1
fi

# EXTRA_ARGS has options of Kafka's own scripts, and after them flags for Java.
name=zookeeper
flags=
previous=
set -f
for word in ${EXTRA_ARGS:-}; do
  case $previous:$word in
    -name:*) name=$word ;;
    *:-name | *:-loggc) ;;
    *:-daemon) daemon=true ;;
    *) flags="$flags $word" ;;
  esac
  previous=$word
done
set +f
# The server warns that Kafka's default heap limit and the Log4j settings have no effect.
KAFKA_OPTS="${KAFKA_HEAP_OPTS:--Xmx512M} ${KAFKA_JVM_PERFORMANCE_OPTS:-} ${KAFKA_JMX_OPTS:-} ${KAFKA_LOG4J_OPTS:-} ${KAFKA_OPTS:-}$flags"
export KAFKA_OPTS

# Links to this script are followed.
ZOOBINDIR=$(dirname "$(readlink -f "$0")")
# The program itself reads the environment files beside its configuration.
# shellcheck disable=SC2034 # zkEnv.sh reads it.
ZOOCFGDIR=/dev/null
# shellcheck source=/dev/null
. "$ZOOBINDIR/zkEnv.sh"
# shellcheck disable=SC2086,SC2154 # These are several words, from zkEnv.sh.
set -- "$PADDOCK" server "$@" $paddock_marks
[ -n "$daemon" ] || exec "$@"

logs=${LOG_DIR:-$ZOOBINDIR/../logs}
mkdir -p "$logs" && true >>"$logs/$name.out" || exit 1
nohup "$@" >>"$logs/$name.out" 2>&1 </dev/null &
