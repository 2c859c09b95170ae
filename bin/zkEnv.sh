# shellcheck shell=bash disable=SC2034
# Settings that the scripts beside it share; they source it with ZOOBINDIR set to this folder.
#
# It sets PADDOCK (the program), ZOOCFGDIR, ZOOCFG and ZOO_LOG_DIR where the environment does not, and reads zookeeper-env.sh and java.env
# of the configuration folder with bash, after Debian's files if it has them. Any sh must be able to parse this file. The program has a copy
# of it, for commands that are run without a script: src/commands/manage/env_files.rs.
#
# What `paddock switch` writes sets PADDOCK_ZOOBINDIR to the folder of ZooKeeper's scripts, beside which configuration and logs are sought.
#
# For the program it exports PADDOCK_ENV_READ if it has read a file, and PADDOCK_ENV_FAULT with the first line that has failed.
# PADDOCK_ENV_SCRIPT names the running script, whose owner root trusts.

# Whether the folder has Debian's file `environment`, and not another one of that name, such as /etc/environment.
paddock_is_debians() {
  [ -f "$1/environment" ] && { [ ! -r "$1/environment" ] || grep -Eq '^(export )?ZOOMAIN=' "$1/environment"; }
}

# Whether the file exists and is more than the block that `paddock switch` writes. That block must not hide the files next to zoo.cfg.
paddock_is_env() {
  [ -f "$1" ] || return 1
  [ -r "$1" ] || return 0
  paddock_block=before
  while IFS=' ' read -r paddock_line || [ -n "$paddock_line" ]; do
    case $paddock_block:$paddock_line in
      'before:# Begin of the lines of paddock switch.'*) paddock_block=inside ;;
      'inside:# End of the lines of paddock switch.') paddock_block=after ;;
      inside:* | before: | after:) ;;
      *) return 0 ;;
    esac
  done <"$1"
  [ "$paddock_block" != after ]
}

# Whether the folder has one of the files.
paddock_has_env() {
  [ -f "$1/zookeeper-env.sh" ] || paddock_is_env "$1/java.env" || paddock_is_debians "$1"
}

# Arguments of `paddock server` by which managers recognize ZooKeeper's process.
# shellcheck disable=SC2034 # The scripts that source this file read it.
paddock_marks='--in-place-of java org.apache.zookeeper.server.quorum.QuorumPeerMain'

# Whether the file has only comments and assignments that mean the same to every shell.
paddock_is_plain() {
  set -- "$1" '[A-Za-z_][A-Za-z0-9_]*'
  [ -r "$1" ] && ! grep -Evq "^[[:blank:]]*((export +)?$2=(\"([^\"\`\\\$]|[\$]$2|[\$][{]$2[}])*\"|'[^']*'|[-A-Za-z0-9_.,:/=]*)( +#.*)?|#.*)? *\$" "$1"
}

# systemd reads JAVA_OPTS=-Xms1g -Xmx1g as one value, whereas a shell would run -Xmx1g as a command and drop all flags. If paddock_file has
# such a line, this points paddock_source at a copy with quotes.
paddock_add_quotes() {
  local line number=0 text='' has_changed='' special='"`;&|<>()\#[:space:]'
  local name='[[:blank:]]*(export +)?[A-Z_]*(OPTS|FLAGS)=' end='[[:space:]]*([|][|] *true *)?([[:blank:]]#.*)?'
  local unquoted="^($name)([^'$special]*[[:blank:]]+[-\$@]([[:blank:]]*[^$special])*)$end\$"
  [ -r "$paddock_file" ] || return 0
  while IFS= read -r line || [ -n "$line" ]; do
    number=$((number + 1))
    if [[ $line =~ $unquoted ]]; then
      line=${BASH_REMATCH[1]}\"${BASH_REMATCH[4]}\" has_changed=true
      echo "$paddock_file:$number: warning: the unquoted flags are read as one value, as systemd does; put them in double quotes" >&2
    fi
    text=$text$line$'\n'
  done <"$paddock_file"
  [ -n "$has_changed" ] && line=$(command -p mktemp "$paddock_log.XXXXXX") && printf %s "$text" >"$line" || return 0
  paddock_source=$line
}

# While a file is read, its error output goes to a log. Two traps add a line to it before each command, and after one that has failed.
# The trap ERR alone would miss `export A=$(<missing)`, a bad substitution, and the first command of a pipeline.
paddock_log_position() {
  [ "${1:-$0}" = "$paddock_self" ] || [[ ${FUNCNAME[1]:-} = paddock_* ]] || printf '\n\001at %s\n' "$1:$2" >>"$paddock_log"
}

# The arguments are the status and the command. A question that is answered with no has not failed, nor has a file that ends with one.
paddock_log_status() {
  case $1:$2 in
    1:*'[ '* | 1:*'(('* | 1:*'grep '* | 1:*'which '* | 1:*'command -v '* | 1:'test '* | 1:'let '* | 1:'read '* | 1:'type '*) set -- no ;;
    1:'source '* | 1:'. '* | 1:return* | 1:'ulimit '*) set -- no ;;
    1:* | *'> /dev/null'*) set -- weak ;;
    *) set -- failed ;;
  esac
  printf '\n\001%s\n' "$1" >>"$paddock_log"
}

# Whether the line at FILE:NUMBER provides for a failure.
paddock_is_guarded() {
  local text number=0 guard='[|][|]|^[[:space:]]*(if|elif|while|until|!) '
  while [ "$number" -lt "${1##*:}" ]; do
    IFS= read -r text
    number=$((number + 1))
  done <"${1%:*}"
  [[ $text =~ $guard ]]
}

# Keeps the first failure. The argument is FILE:NUMBER.
paddock_fail() {
  local start='' remedy='put quotes around a value with spaces, correct the command, or end it with "|| true" if it may fail'
  [ ! -r "${1%:*}" ] || IFS= read -r start <"${1%:*}"
  case $start in
    $'\357\273\277'* | $'\377\376'* | $'\376\377'*) remedy='save the file as UTF-8 without a byte order mark' ;;
    *$'\r'*) remedy='save the file with Unix line ends' ;;
  esac
  [ -r "${1%:*}" ] || remedy='let this user read the file'
  : "${PADDOCK_ENV_FAULT:=${1%:0}: has failed, so settings may be missing: $remedy}"
}

# Passes the error output on, and finds the failures in the log.
paddock_judge_log() {
  local IFS=' ' line position=$paddock_file:0 has_output='' has_error='' warned='' of_bash='^(.+): [^ :]+ ([0-9]+): '
  while IFS= read -r line || [ -n "$line" ]; do
    [ "$paddock_source" = "$paddock_file" ] || line=${line//"$paddock_source"/"$paddock_file"}
    case $line in
      '' | $'\001'"at $position") ;;
      $'\001at '*) position=${line#* } has_output='' has_error='' ;;
      $'\001no') [ -z "$has_error" ] || paddock_fail "$position" ;;
      $'\001failed') paddock_fail "$position" ;;
      $'\001weak')
        if [ -n "$has_output" ]; then
          paddock_fail "$position"
        elif [ "$warned" != "$position" ]; then
          echo "$position: warning: a command has failed without a message; end it with \"|| true\" if it may fail" >&2
          warned=$position
        fi
        ;;
      +* | *': ulimit: '* | *': warning: '*) printf '%s\n' "$line" >&2 ;;
      *)
        printf '%s\n' "$line" >&2
        has_output=true
        if [[ $line =~ $of_bash ]] && [ -f "${BASH_REMATCH[1]}" ]; then
          [ "${BASH_REMATCH[1]}" = "$paddock_self" ] || position=${BASH_REMATCH[1]}:${BASH_REMATCH[2]}
        elif [[ $line != *'No such file or directory'* && $line != *'Permission denied'* ]]; then
          continue
        fi
        has_error=true
        paddock_is_guarded "$position" 2>/dev/null || paddock_fail "$position"
        ;;
    esac
  done <"$paddock_log"
  # With carriage returns alone, the whole file may be one comment.
  [ ! -r "$paddock_file" ] || IFS= read -r line <"$paddock_file"
  [[ $line != *$'\r'?* ]] || paddock_fail "$paddock_file:1"
  command -p rm -f "$paddock_log"
  [ "$paddock_source" = "$paddock_file" ] || command -p rm -f "$paddock_source"
}

# For `exit` in a file, and for the errors that end a shell.
paddock_ended() {
  trap - DEBUG ERR
  set +eu
  { true >&9; } 2>/dev/null && exec 2>&9
  paddock_judge_log
  echo "Error: $paddock_file exited the shell: correct it; to skip the rest of the file, use \"return\"" >&2
  exit 1
}

paddock_set_zoocfg() {
  # Where the image's entry point puts the file: into ZOO_CONF_DIR, or into the volume when the root file system is read-only.
  if [ -z "${ZOOCFG:-}" ] && [ ! -e "$ZOOCFGDIR/zoo.cfg" ]; then
    if [ -n "$paddock_conf_dir" ] && [ -f "$paddock_conf_dir/zoo.cfg" ]; then
      ZOOCFG=$paddock_conf_dir/zoo.cfg
    elif [ -n "${ZOO_DATA_DIR:-}" ] && [ -f "$ZOO_DATA_DIR/conf/zoo.cfg" ]; then
      ZOOCFG=$ZOO_DATA_DIR/conf/zoo.cfg
    fi
  fi
  case ${ZOOCFG:=zoo.cfg} in
    */*) ;;
    *) ZOOCFG=$ZOOCFGDIR/$ZOOCFG ;;
  esac
}

# Root must not source files that another user controls. The program runs all of them as that user, and prints the resulting settings:
# src/commands/manage/foreign_env.rs. Returns 1 if this shell may source paddock_file.
paddock_read_as_owner() {
  [ "${EUID:-0}" = 0 ] && [ "${PADDOCK_TRUST_CONFIG:-}" != true ] || return 1
  paddock_value=$(
    export PADDOCK ZOOBINDIR ZOOCFGDIR ZOOCFG
    "$PADDOCK" --env-files "$paddock_file"
  ) || exit 1
  case $paddock_value in
    'export PADDOCK_ENV_USER='*) eval "$paddock_value" ;;
    *) return 1 ;;
  esac
  paddock_set_zoocfg
}

# Prints a space and a quoted word for each argument.
paddock_quote() {
  for paddock_value; do
    printf " '"
    while [ "${paddock_value#*\'}" != "$paddock_value" ]; do
      printf "%s'\\\\''" "${paddock_value%%\'*}"
      paddock_value=${paddock_value#*\'}
    done
    printf "%s'" "$paddock_value"
  done
}

# A script calls this with its arguments before it uses ZOOCFG. It fails if another user's files have selected a file that root refused.
paddock_check_zoocfg() {
  if [ -z "$paddock_wanted" ] || [ "$paddock_wanted" = "$ZOOCFG" ] || [ "$paddock_wanted" -ef "$ZOOCFG" ]; then
    return 0
  fi
  printf '%s\n' "Error: the environment files of user ${PADDOCK_ENV_USER%:*} select $paddock_wanted, but root lets them select only a \
.cfg or .properties file in $ZOOCFGDIR. If that is the server's configuration, run this as root:" \
    "  env$(paddock_quote "ZOOCFGDIR=$ZOOCFGDIR" "ZOOCFG=$paddock_wanted" "$0" "$@")" >&2
  exit 1
}

if [ "$0" != "${PADDOCK:-}" ] && paddock_value=$(readlink -f "$0" 2>/dev/null) && [ "${paddock_value%/*}" = "$ZOOBINDIR" ]; then
  export PADDOCK_ENV_SCRIPT="$paddock_value"
fi
if [ -z "${PADDOCK:-}" ]; then
  for PADDOCK in "$ZOOBINDIR/paddock" "$ZOOBINDIR/../target/release/paddock" "$(command -v paddock)"; do
    [ ! -x "$PADDOCK" ] || [ -d "$PADDOCK" ] || break
    PADDOCK=
  done
fi
if [ -z "$PADDOCK" ]; then
  echo "Error: no paddock binary next to this script, in $ZOOBINDIR/../target/release or on the PATH; set PADDOCK to it" >&2
  exit 1
fi
ZOOBINDIR=${PADDOCK_ZOOBINDIR:-$ZOOBINDIR}
: "${ZOOKEEPER_PREFIX:=$ZOOBINDIR/..}"

paddock_shift=0
paddock_conf_dir=${ZOO_CONF_DIR:-}
if [ "${1:-}" = --config ] && [ $# -gt 1 ]; then
  ZOOCFGDIR=$2
  paddock_shift=2
  paddock_conf_dir=
fi
if [ -z "${ZOOCFGDIR:-}" ]; then
  ZOOCFGDIR=$ZOOBINDIR/../conf
  [ -e "$ZOOCFGDIR" ] || ZOOCFGDIR=$ZOOBINDIR/../etc/zookeeper
fi
# The image sets both variables, and its users change one of them.
if [ -n "$paddock_conf_dir" ] && [ ! -e "$ZOOCFGDIR/${ZOOCFG:-zoo.cfg}" ] && ! paddock_has_env "$ZOOCFGDIR"; then
  ZOOCFGDIR=$paddock_conf_dir
  # Containers that were written for Bitnami's and Confluent's images have the file where those have it.
  for paddock_file in /opt/bitnami/zookeeper/conf/zoo.cfg /etc/kafka/zookeeper.properties; do
    if [ -z "${ZOOCFG:-}" ] && [ ! -e "$ZOOCFGDIR/zoo.cfg" ] && [ -f "$paddock_file" ]; then
      ZOOCFGDIR=${paddock_file%/*}
      ZOOCFG=$paddock_file
    fi
  done
fi
if [ -z "${BASH_VERSION:-}" ] && paddock_has_env "$ZOOCFGDIR" && [ -f "$0" ] && command -v bash >/dev/null; then
  exec bash "$0" "$@"
fi
# A file that is sourced has the arguments of its script, and takes these away from it.
shift "$paddock_shift"

# The files are sourced outside of any function and condition: `declare` would make local variables, and the trap ERR would be off.
unset PADDOCK_ENV_READ PADDOCK_ENV_FAULT
paddock_folder=$ZOOCFGDIR
paddock_config=${ZOOCFG:-}
paddock_wanted=
paddock_debian=
! paddock_is_debians "$ZOOCFGDIR" || paddock_debian=true
for paddock_file in environment default zookeeper-env.sh java.env; do
  case $paddock_debian:$paddock_file in
    :environment | :default) continue ;;
    *:default) [ "$paddock_folder" -ef /etc/zookeeper/conf ] || continue ;;
    # Debian's file names /etc/zookeeper/conf, also in a copy of that folder.
    true:zookeeper-env.sh) ZOOCFGDIR=$paddock_folder ZOOCFG=$paddock_config ;;
    *:java.env) paddock_set_zoocfg ;;
  esac
  case $paddock_file in
    default) paddock_file=/etc/default/zookeeper ;;
    *) paddock_file=$ZOOCFGDIR/$paddock_file ;;
  esac
  paddock_is_env "$paddock_file" || continue
  PADDOCK_ENV_READ=true
  if paddock_read_as_owner; then
    paddock_debian=
    break
  fi
  if [ -z "${BASH_VERSION:-}" ]; then
    if paddock_is_plain "$paddock_file"; then
      # shellcheck source=/dev/null
      . "$paddock_file"
    else
      : "${PADDOCK_ENV_FAULT:=$paddock_file: needs bash, which is not on the PATH: install it, or keep only lines like NAME=\"VALUE\"}"
    fi
    continue
  fi
  if ! paddock_log=$(command -p mktemp 2>/dev/null || TMPDIR=/dev/shm command -p mktemp); then
    : "${PADDOCK_ENV_FAULT:=$paddock_file: cannot be read without a temporary file: set TMPDIR to a writable directory}"
    continue
  fi
  paddock_source=$paddock_file
  case $paddock_file in
    */environment | /etc/default/zookeeper) paddock_add_quotes ;;
  esac
  eval 'paddock_arguments=("$@")'
  paddock_self=${BASH_SOURCE:-$0}
  paddock_options=${-//[!eETu]/}
  paddock_traps=$(trap -p DEBUG ERR EXIT)
  paddock_ifs=$IFS
  set +eu +o posix -ET
  trap paddock_ended EXIT
  trap '{ paddock_log_status $? "$BASH_COMMAND"; } 2>/dev/null' ERR
  trap '{ paddock_log_position "${BASH_SOURCE:-}" $LINENO; } 2>/dev/null' DEBUG
  # shellcheck source=/dev/null
  . "$paddock_source" 9>&2 2>>"$paddock_log"
  trap - DEBUG ERR EXIT
  set +eETu
  IFS=$paddock_ifs
  paddock_judge_log
  eval "$paddock_traps"
  eval 'set -- "${paddock_arguments[@]}"'
  [ -z "$paddock_options" ] || set "-$paddock_options"
done
: "${ZOO_LOG_DIR:=$ZOOBINDIR/../logs}"

# ZooKeeper's scripts use these without `export`. Of an array they take the first element, and an array cannot be exported.
for paddock_name in SERVER_JVMFLAGS CLIENT_JVMFLAGS JVMFLAGS; do
  eval "paddock_value=\${$paddock_name:-}; ! unset $paddock_name 2>/dev/null || $paddock_name=\$paddock_value"
done
[ -z "$paddock_debian" ] || SERVER_JVMFLAGS="${JAVA_OPTS:-} ${SERVER_JVMFLAGS:-}"
[ -z "${ZOO_DATADIR_AUTOCREATE_DISABLE:-}" ] || SERVER_JVMFLAGS="-Dzookeeper.datadir.autocreate=false $SERVER_JVMFLAGS"
export SERVER_JVMFLAGS CLIENT_JVMFLAGS JVMFLAGS PADDOCK_ENV_READ PADDOCK_ENV_FAULT
# The server warns that these have no effect. Since version 3.5, ZooKeeper's zkEnv.sh limits the heap by default.
[ -z "${PADDOCK_ZOOBINDIR:-}" ] || ! grep -qs ZK_SERVER_HEAP "$PADDOCK_ZOOBINDIR/zkEnv.sh" || : "${ZK_SERVER_HEAP:=1000}"
export JMXPORT JAVA_OPTS JVM_OPTS ZK_SERVER_HEAP
