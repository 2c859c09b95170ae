# shellcheck shell=bash
# Profile-guided optimization, for the scripts that build the program: an instrumented one serves some loads, and the compiler uses its counts.
#
# The servers listen on loopback, on nine ports from FIRST_PORT (21810) on. Source tools/cache.sh first.

# shellcheck source=tools/llvm.sh
. tools/llvm.sh

# Pipelined loads, and those that ensembles have every day. The servers start anew for each line, so that the recovery has counts too.
training_loads=(
  "fill --tree /tree -k 100000;get;set;create;set -c 30 -o 1 --rate 2000;mixed:90 -c 300 -o 1 --rate 10000;set -c 9 -o 1;set -c 1 -o 1"
  "exists;children;children:1000 -c 9 -o 1 -k 5;delete;mixed -c 200 -o 1;multi;multi -c 9 -o 1;watch -c 500;sessions -c 500 -o 50"
  "get -c 1 -o 1;set -c 9 -o 1 -s 100000 -k 100;get -c 9 -o 1 -s 100000 -k 100"
)

# train PROGRAM FOLDER COUNT [LINE]: runs the loads on so many servers, with a further line in zoo.cfg.
train() (
  local program=$1 work=$2/$3 ids servers='' pids=() id other port loads
  trap '[ ${#pids[@]} -eq 0 ] || kill "${pids[@]}"' EXIT
  ids=$(seq "$3")
  for id in $ids; do
    port=$((${FIRST_PORT:-21810} + 3 * (id - 1))) servers=${servers:+$servers,}127.0.0.1:$port
    mkdir -p "$work-$id"
    echo "$id" >"$work-$id/myid"
    {
      printf '%s\n' "dataDir=$work-$id" "clientPort=$port" clientPortAddress=127.0.0.1 maxClientCnxns=0 admin.enableServer=false
      printf '%s\n' tickTime=2000 initLimit=10 syncLimit=5 "${4:-}"
      for other in $ids; do
        port=$((${FIRST_PORT:-21810} + 3 * (other - 1)))
        [ "$3" -eq 1 ] || echo "server.$other=127.0.0.1:$((port + 1)):$((port + 2))"
      done
    } >"$work-$id/zoo.cfg"
  done
  for loads in "${training_loads[@]}"; do
    for id in $ids; do
      "$program" server "$work-$id/zoo.cfg" >>"$work-$id/log" 2>&1 &
      pids+=($!)
    done
    sleep 3
    # Another server on these ports must get no load.
    for id in "${pids[@]}"; do
      kill -0 "$id" 2>/dev/null || { tail -n 3 "$work"-*/log >&2 && exit 1; }
    done
    # The generator's counts would mix with the server's.
    tr ';' '\n' <<<"$loads" | LLVM_PROFILE_FILE=/dev/null xargs -L 1 "$program" bench --server "$servers" -d 1s -w 0s >/dev/null
    kill "${pids[@]}"
    wait
    pids=()
  done
)

# make_profile memory|disk: builds and trains an instrumented program in target/pgo, with `disk` also the one with the disk store. The counts
# are then in the file $profile. They fit a build with the profile `dist` and this machine as the --target.
make_profile() {
  local host out=$PWD/target/pgo work=$PWD/target/pgo/training build program
  host=$(rustc --print host-tuple)
  program=$out/counting/$host/dist/paddock
  # Zig cannot link an instrumented program. With --target, the flag does not apply to build scripts and macros.
  build=(env "RUSTFLAGS=${RUSTFLAGS:-} -Cprofile-generate=$work" "${CARGO:-cargo}" build --profile dist --locked)
  build+=(--target "$host" --target-dir "$out/counting")
  "${build[@]}"
  rm -rf "$work"
  train "$program" "$work/plain" 1
  train "$program" "$work/plain" 3
  if [ "$1" = disk ]; then
    tools/with-rocksdb "${build[@]}" --features disk-store
    local -x LD_LIBRARY_PATH
    LD_LIBRARY_PATH=$(tools/with-rocksdb printenv ROCKSDB_LIB_DIR)
    train "$program" "$work/memory" 3
    train "$program" "$work/disk" 1 paddock.store=disk
  fi
  # Cargo builds again only if the flag differs.
  profile=$work/$(date +%s).profdata
  llvm-profdata merge -o "$profile" "$work"/*.profraw
  rm -r "${work:?}"/*/ "$work"/*.profraw
}

# use_profile: makes later builds use the counts in $profile.
use_profile() {
  export RUSTFLAGS="${RUSTFLAGS:-} -Cprofile-use=$profile"
}

# check_profile FOLDER: fails unless the build in this folder has any of the profile's busy functions. The compiler ignores other names.
check_profile() {
  local names
  names=$(llvm-profdata show --topn=200 "$profile" | sed -n 's/.*[ ;]\(_R[^,]*_7paddock[^,]*\),.*/\1/p')
  [ -n "$names" ] && grep -qaF "$names" "$1"/build/paddock/*/out/libpaddock-*.rlib && return
  echo "the profile does not fit the program in $1: its functions have other names" >&2
  return 1
}
