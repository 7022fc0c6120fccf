# shellcheck shell=bash
# What the suites in bash share: their options, a temporary folder, and servers that end with the script. tests/support/harness.py is the same for
# Python. Ports are fixed, because `cargo xtask test` gives each suite its own network namespace.

# read_options "$@": sets `ours`, `references` (folders by version), `full` (true or false), and `words` to the other arguments.
# shellcheck disable=SC2034 # The suites use them.
read_options() {
  declare -gA references=()
  ours='' full=false words=()
  while [ "$#" -gt 0 ]; do
    case $1 in
      --ours) ours=$(realpath "${2:?--ours needs a folder}") && shift ;;
      --reference) references[${2%%=*}]=$(realpath "${2#*=}") && shift ;;
      --full) full=true ;;
      -*) echo "unknown option $1; the head of $0 describes the options" && exit 2 ;;
      *) words+=("$1") ;;
    esac
    shift
  done
  [ -x "$ours/etcd" ] || { echo "--ours must name a folder with etcd, etcdctl and etcdutl"; exit 2; }
}

# Sets `scratch` to a new folder. When the script ends, its jobs are stopped, and the folder is removed unless the script has failed.
make_scratch() {
  scratch=$(mktemp -d)
  trap clean_up EXIT
}

clean_up() {
  local status=$? job
  for job in $(jobs -p); do stop "$job"; done
  if [ "$status" = 0 ]; then rm -rf "$scratch"; fi
}

# stop PID: ignores the exit status, which is that of the signal.
stop() {
  kill "$1" 2>/dev/null || true
  wait "$1" 2>/dev/null || true
}

# await PID LOG COMMAND...: repeats the command until it succeeds. Fails if the process ends first, or after two minutes.
await() {
  local pid=$1 log=$2 deadline=$((SECONDS + 120))
  shift 2
  until "$@" >/dev/null 2>&1; do
    if ! kill -0 "$pid" 2>/dev/null || [ "$SECONDS" -gt "$deadline" ]; then
      echo "waited in vain for: $*"
      tail -20 "$log"
      exit 1
    fi
    sleep 0.05
  done
}

# start_server PROGRAM DATA_DIR CLIENT_URL PEER_URL [FLAG...]: starts a single member, waits until it is healthy, and sets `server` to its
# process ID. The log is DATA_DIR.log. If a flag is repeated, the last value applies.
start_server() {
  local program=$1 data=$2 client=$3 peer=$4
  shift 4
  "$program" --data-dir "$data" --listen-client-urls "$client" --advertise-client-urls "$client" --listen-peer-urls "$peer" \
    --initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" "$@" >"$data.log" 2>&1 &
  server=$!
  await "$server" "$data.log" curl -fk --max-time 10 "$client/health"
}
