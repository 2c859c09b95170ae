# shellcheck shell=sh disable=SC2034
# Settings that the scripts beside it share; they source it with ZOOBINDIR set to this folder.
#
# It sets PADDOCK (the program), ZOOCFGDIR, ZOOCFG and ZOO_LOG_DIR where the environment does not, and reads zookeeper-env.sh and java.env
# of the configuration folder, as plain sh.

if [ -z "${PADDOCK:-}" ]; then
  for PADDOCK in "$ZOOBINDIR/paddock" "$ZOOBINDIR/../target/release/paddock" "$(command -v paddock)"; do
    [ ! -x "$PADDOCK" ] || [ -d "$PADDOCK" ] || break
    PADDOCK=
  done
fi
if [ -z "$PADDOCK" ]; then
  echo "Error: no program paddock beside this script, in $ZOOBINDIR/../target/release or on the PATH; set PADDOCK to it" >&2
  exit 1
fi

# A file that is sourced has the arguments of its script, and takes these two away from it.
if [ "${1:-}" = --config ] && [ $# -gt 1 ]; then
  ZOOCFGDIR=$2
  shift 2
fi
if [ -z "${ZOOCFGDIR:-}" ]; then
  ZOOCFGDIR=$ZOOBINDIR/../conf
  [ -e "$ZOOCFGDIR" ] || ZOOCFGDIR=$ZOOBINDIR/../etc/zookeeper
fi
if [ -f "$ZOOCFGDIR/zookeeper-env.sh" ]; then
  # shellcheck source=/dev/null
  . "$ZOOCFGDIR/zookeeper-env.sh"
fi
# Where the image's entry point puts the file when the root file system is read-only.
if [ -n "${ZOO_DATA_DIR:-}" ] && [ ! -e "$ZOOCFGDIR/zoo.cfg" ] && [ -f "$ZOO_DATA_DIR/conf/zoo.cfg" ]; then
  : "${ZOOCFG:=$ZOO_DATA_DIR/conf/zoo.cfg}"
fi
case ${ZOOCFG:=zoo.cfg} in
  */*) ;;
  *) ZOOCFG=$ZOOCFGDIR/$ZOOCFG ;;
esac
if [ -f "$ZOOCFGDIR/java.env" ]; then
  # shellcheck source=/dev/null
  . "$ZOOCFGDIR/java.env"
fi
: "${ZOO_LOG_DIR:=$ZOOBINDIR/../logs}"

# Paddock reads the properties (-D) in them.
export SERVER_JVMFLAGS="${SERVER_JVMFLAGS:-}" CLIENT_JVMFLAGS="${CLIENT_JVMFLAGS:-}" JVMFLAGS="${JVMFLAGS:-}"
