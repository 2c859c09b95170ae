#!/bin/sh
# Makes the data directories of a new server: zkServer-initialize.sh --help.
# Links to this script are followed.
ZOOBINDIR=$(dirname "$(readlink -f "$0")")
# shellcheck source=/dev/null
. "$ZOOBINDIR/zkEnv.sh"

usage() {
  cat <<TEXT
usage: $0 <parameters>
  --configfile=FILE   zoo.cfg of the server ($ZOOCFG)
  --myid=N            id of the server, for its file myid
  --force             delete all data that is there
  -h, --help          print this text
TEXT
  exit 1
}

case " $*" in
  *' --configfile'* | *' -h'* | *' --help'*) ;;
  *) paddock_check_zoocfg "$@" ;;
esac

force=
myid=
while [ $# -gt 0 ]; do
  case $1 in
    --configfile=?* | --myid=?*)
      option=${1%%=*}
      value=${1#*=}
      shift
      set -- "$option" "$value" "$@"
      ;;
    --configfile)
      [ $# -gt 1 ] || usage
      ZOOCFG=$2
      shift 2
      ;;
    --myid)
      [ $# -gt 1 ] || usage
      myid=--myid=$2
      shift 2
      ;;
    --force)
      force=--force
      shift
      ;;
    -h | --help)
      usage
      ;;
    *)
      echo "Unknown option: $1"
      usage
      ;;
  esac
done

if [ ! -e "$ZOOCFG" ]; then
  echo "Unable to find config file at $ZOOCFG"
  exit 1
fi
"$PADDOCK" initialize ${force:+"$force"} ${myid:+"$myid"} "$ZOOCFG" || exit 1
