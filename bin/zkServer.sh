#!/bin/sh
# Starts and stops a server, and tells its state, as ZooKeeper's script of this name does: docs/operating/running.md.

# A server that root starts runs as root, and so do its environment files and the checks before the start.
action=${1:-}
[ "$action" != --config ] || action=${3:-}
case $action in
  start | start-foreground | restart) export PADDOCK_TRUST_CONFIG=true ;;
  stop) export PADDOCK_ENV_STOPS=true ;;
esac

# Links to this script are followed.
ZOOBINDIR=$(dirname "$(readlink -f "$0")")
# shellcheck source=/dev/null
. "$ZOOBINDIR/zkEnv.sh"

case ${2:-} in
  '') [ "$action" = version ] || paddock_check_zoocfg "$@" ;;
  */*) ZOOCFG=$2 ;;
  *) ZOOCFG=$ZOOCFGDIR/$2 ;;
esac
echo "Using config: $ZOOCFG" >&2
beside=${ZOOCFG%/*}
if [ -n "${PADDOCK_ENV_READ:-}" ] && paddock_has_env "$beside" && [ "$(readlink -f "$beside")" != "$(readlink -f "$ZOOCFGDIR")" ]; then
  echo "Warning: the environment files in $beside are ignored, because $ZOOCFGDIR has its own. To use them, pass --config $beside" >&2
fi

data_dir() {
  "$PADDOCK" config "$ZOOCFG" "$1"
}

set_pid_file() {
  [ -n "${ZOOPIDFILE:-}" ] || ZOOPIDFILE=$(data_dir dataDir)/zookeeper_server.pid
}

# Whether the process is a server: after a restart of the machine another one may have the number in an old file.
is_server() {
  case $1 in '' | *[!0-9]*) return 1 ;; esac
  [ -d /proc/self ] || { kill -0 "$1" 2>/dev/null; return; }
  tr '\0' ' ' 2>/dev/null <"/proc/$1/cmdline" |
    grep -q -e 'paddock[^ ]* server ' -e "${PADDOCK##*/} server " -e QuorumPeerMain -e ZooKeeperServerMain
}

pause() {
  sleep 0.1 2>/dev/null || sleep 1
}

# With ZOO_DATADIR_AUTOCREATE_DISABLE a missing directory is an error, e.g. because its disk is not mounted.
check_directories() {
  [ -n "${ZOO_DATADIR_AUTOCREATE_DISABLE:-}" ] || return 0
  for kind in dataDir dataLogDir; do
    dir=$(data_dir "$kind") || continue
    [ ! -d "$dir/version-2" ] || continue
    [ "$kind" = dataDir ] && name=data || name=txnlog
    echo "ZooKeeper $name directory is missing at $dir fix the path or run initialize"
    exit 1
  done
}

# The image's entry point has written the default id, and a command after it has computed the real one.
correct_default_id() {
  [ -n "${PADDOCK_DEFAULT_MYID:-}" ] && [ -n "${ZOO_MY_ID:-}" ] && [ ! -d "${PADDOCK_DEFAULT_MYID%/*}/version-2" ] || return 0
  printf '%s\n' "$ZOO_MY_ID" >"$PADDOCK_DEFAULT_MYID" || exit 1
}

# In the place of a ZooKeeper that was told to write a log file, the server writes that file.
use_log_file() {
  [ -n "${PADDOCK_ZOOBINDIR:-}" ] || return 1
  case ${ZOO_LOG4J_PROP:-} in
    *ROLLINGFILE*) ;;
    *)
      grep -Eqs '^[[:blank:]]*(log4j.rootLogger|zookeeper.root.logger|<appender-ref).*ROLLINGFILE' \
        "$ZOOCFGDIR/log4j.properties" "$ZOOCFGDIR/logback.xml" || return 1
      ;;
  esac
  mkdir -p "$ZOO_LOG_DIR" && true >>"$ZOO_LOG_DIR/zookeeper.log" && out=$ZOO_LOG_DIR/zookeeper.log
}

start() {
  printf 'Starting zookeeper ... '
  if [ -f "$ZOOPIDFILE" ] && pid=$(cat "$ZOOPIDFILE") && is_server "$pid"; then
    echo "already running as process $pid."
    exit 1
  fi
  if ! remarks=$("$PADDOCK" config --no-certificate-trial "$ZOOCFG" 2>&1); then
    echo FAILED TO START
    printf '%s\n' "$remarks" >&2
    exit 1
  fi
  if ! { mkdir -p "$(dirname "$ZOOPIDFILE")" && true >"$ZOOPIDFILE"; }; then
    echo FAILED TO WRITE PID
    exit 1
  fi
  mkdir -p "$ZOO_LOG_DIR" || { echo FAILED TO START; exit 1; }
  # What a crashed server said last is still there after the next start.
  use_log_file || [ ! -s "$out" ] || mv -f "$out" "$out.1"
  # In a session of its own the signals of this terminal do not reach it.
  own_session=$(command -v setsid)
  # The image has no nohup.
  no_hangup=$(command -v nohup)
  # It appends, so that logrotate can truncate the file.
  # shellcheck disable=SC2086,SC2154 # These are several words, from zkEnv.sh.
  PADDOCK_ENV_BACKGROUND=true \
    ${no_hangup:+"$no_hangup"} ${own_session:+"$own_session"} "$PADDOCK" server "$ZOOCFG" $paddock_marks >>"$out" 2>&1 </dev/null &
  pid=$!
  printf %s "$pid" >"$ZOOPIDFILE"
  # Until it serves, but not longer than a second: a member of an ensemble may wait for the others, and much data takes a while to load.
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    pause
    kill -0 "$pid" 2>/dev/null || break
    ! "$PADDOCK" status "$ZOOCFG" >/dev/null 2>&1 || break
  done
  if ! kill -0 "$pid" 2>/dev/null; then
    # Root's file would keep the server's user from starting it.
    rm -f "$ZOOPIDFILE"
    echo FAILED TO START
    tail -n 5 "$out" >&2
    exit 1
  fi
  echo STARTED
  printf '%s\n' "$remarks" | grep '^environment variable ' >&2 || true
}

# Whether root would act on a file or process of user $1 at the direction of another user, who can choose the PID file or its content.
is_misdirected() {
  [ "$(stat -Lc %u /proc/self 2>/dev/null)" = 0 ] && [ "${PADDOCK_TRUST_CONFIG:-}" != true ] || return 1
  # The program decides whom root trusts: src/commands/manage/identity.
  trusted=" 0 $1 $("$PADDOCK" --trusted-users) "
  for director in ${PADDOCK_ENV_USER:+"${PADDOCK_ENV_USER%:*}"} $directors; do
    case $trusted in *" $director "* | *' all '*) ;; *) return 0 ;; esac
  done
  return 1
}

# Whether process $1 was started with this configuration file.
runs_configuration() {
  tr '\0' '\n' <"/proc/$1/cmdline" | while IFS= read -r word; do
    [ "${word##*/}" = "${ZOOCFG##*/}" ] || continue
    [ "${word#/}" != "$word" ] || word=/proc/$1/cwd/$word
    readlink -f "${word%/*}"
  done | grep -qFx "$(readlink -f "$beside")"
}

# Another user may have named one of root's files, so such a file must prove to be the PID file of the stopped process $1.
remove_pid_file() (
  cd "$(dirname "$ZOOPIDFILE")" || exit
  file=./${ZOOPIDFILE##*/}
  if is_misdirected "$(stat -c %u . 2>/dev/null)"; then
    [ -n "$1" ] && [ "$(cat "$file")" = "$1" ] || exit
  fi
  rm -f "$file"
)

# Whether `start` has launched process $1. Older scripts and ZooKeeper's leave no variable, but use the same output file.
is_in_background() {
  case $(readlink "/proc/$1/fd/1" 2>/dev/null) in */zookeeper-*-server-*.out*) return 0 ;; esac
  tr '\0' '\n' 2>/dev/null <"/proc/$1/environ" | grep -qx PADDOCK_ENV_BACKGROUND=true
}

# For a PID file that names no server. Units call `stop` beside `start-foreground` from ExecStop=, so only `start` makes this an error.
check_other_servers() {
  # shellcheck disable=SC2013 # These paths have no spaces.
  for process in $(grep -lsF -e "${ZOOCFG##*/}" /proc/[0-9]*/cmdline); do
    process=${process%/*}
    other=${process##*/}
    { is_server "$other" && runs_configuration "$other"; } 2>/dev/null || continue
    # A container may have another file at the same path.
    # shellcheck disable=SC3013 # dash, bash and BusyBox have -ef.
    [ ! -e "$process/root/." ] || [ "$process/root$(readlink -f "$ZOOCFG")" -ef "$ZOOCFG" ] || continue
    if is_in_background "$other"; then
      echo "FAILED TO STOP"
      echo "Process $other still runs with $ZOOCFG, but $ZOOPIDFILE does not name it. To stop it, run: kill $other" >&2
      exit 1
    fi
    warning="Warning: process $other still runs with $ZOOCFG. It has no PID file, so stop it through the service or program that started it."
  done
}

stop() {
  warning=
  printf 'Stopping zookeeper ... '
  if [ ! -f "$ZOOPIDFILE" ]; then
    check_other_servers
    echo "no zookeeper to stop (could not find file $ZOOPIDFILE)"
    [ -z "$warning" ] || echo "$warning" >&2
    return
  fi
  pid=$(cat "$ZOOPIDFILE")
  directors=$(stat -c %u "$ZOOPIDFILE" "$(dirname "$ZOOPIDFILE")" "$ZOOCFG" 2>/dev/null && stat -Lc %u "$ZOOCFG")
  stopped=
  if is_server "$pid"; then
    if is_misdirected "$(stat -c %u "/proc/$pid" 2>/dev/null)" && ! runs_configuration "$pid"; then
      echo "FAILED TO STOP"
      echo "$ZOOPIDFILE names process $pid, which neither runs with $ZOOCFG nor belongs to user $director, who controls that file." \
        "If this is the right server, set PADDOCK_TRUST_CONFIG=true." >&2
      exit 1
    fi
    stopped=$pid
    kill "$pid" || exit 1
    while is_server "$pid"; do
      pause
    done
  else
    check_other_servers
  fi
  remove_pid_file "$stopped"
  echo STOPPED
  [ -z "$warning" ] || echo "$warning" >&2
}

out=$ZOO_LOG_DIR/zookeeper-${USER:-}-server-$(uname -n).out
case ${1:-} in
  start)
    set_pid_file
    check_directories
    correct_default_id
    start
    ;;
  start-foreground)
    check_directories
    correct_default_id
    # shellcheck disable=SC2086 # These are several words.
    set -- "$PADDOCK" server "$ZOOCFG" $paddock_marks
    ! use_log_file || exec 2>>"$out"
    [ -n "${ZOO_NOEXEC:-}" ] || exec "$@"
    "$@"
    ;;
  stop)
    if ! set_pid_file; then
      echo "FAILED TO STOP"
      echo "The PID file cannot be found, because $ZOOCFG cannot be read or has no dataDir. Give the server's configuration file." >&2
      exit 1
    fi
    stop
    ;;
  restart)
    set_pid_file
    check_directories
    if ! remarks=$("$PADDOCK" config --no-certificate-trial "$ZOOCFG" 2>&1); then
      printf '%s\n' "$remarks" "The server was not stopped, because it would fail to start with this configuration." >&2
      exit 1
    fi
    stop
    start
    ;;
  status)
    exec "$PADDOCK" status --no-version "$ZOOCFG"
    ;;
  version)
    exec "$PADDOCK" version
    ;;
  print-cmd)
    echo "\"$PADDOCK\" server \"$ZOOCFG\" > \"$out\" 2>&1 < /dev/null"
    ;;
  *)
    echo "Usage: $0 [--config <conf-dir>] {start|start-foreground|stop|version|restart|status|print-cmd}" >&2
    exit 2
    ;;
esac
