#!/usr/bin/env bash
# Three zones on one machine: six Keepstone processes with two drive folders each, rs(4,2).
#   start.sh up              make the cluster at the first start, and start all six nodes
#   start.sh kill-zone Z     kill -9 both nodes of zone a, b or c
#   start.sh start-zone Z    start them again
#   start.sh down            stop all nodes
# Data, logs and process ids lie in ./three-zones-data, or $KEEPSTONE_DATA. Node n serves S3 on port 9000 + n.
# KEEPSTONE names the binary; by default it is built from this checkout. S3_PORT and RPC_PORT move the ports,
# METRICS_PORT those of the metrics (0: any that is free; the node's log names it).
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)
data=${KEEPSTONE_DATA:-./three-zones-data}
s3_port=${S3_PORT:-9000}
rpc_port=${RPC_PORT:-7100}
metrics_port=${METRICS_PORT:-9180}
command=${1:-}
# Bytes of each node's log that were there before this start of it.
log_from=()

binary() {
  if [ -n "${KEEPSTONE:-}" ]; then echo "$KEEPSTONE"; return; fi
  (cd "$root" && cargo build --quiet --release --package keepstone)
  echo "$root/target/release/keepstone"
}

random_hex() { od -An -N"$1" -tx1 /dev/urandom | tr -d ' \n'; }

make_cluster() {
  mkdir -p "$data"
  (umask 077
   random_hex 32 > "$data/cluster.secret"
   random_hex 32 > "$data/store.secret"
   printf 'access_key = "%s"\nsecret_key = "%s"\n' "KS$(random_hex 8)" "$(random_hex 20)" > "$data/credentials.toml")
  cat > "$data/cluster.toml" <<EOT
# The same file on every node.
id = "$(random_hex 16)"
secret_file = "cluster.secret"
# S3 secret keys and encrypted objects depend on this one: keep a copy, and never change it.
store_secret_file = "store.secret"
encryption = "require"
scheme = "rs(4,2)"
# Over three zones rs(4,2) has no spare drive left while a zone is out: taken knowingly, and shown.
best_effort = true
partitions = 4
# The region that clients sign for. It cannot change after bootstrap.
region = "us-east-1"
EOT
  for node in 1 2 3 4 5 6; do
    cat >> "$data/cluster.toml" <<EOT

[[node]]
id = $node
zone = "$(zone_of "$node")"
address = "127.0.0.1:$((rpc_port + node))"
drives = 2
EOT
  done
  for node in 1 2 3 4 5 6; do
    cat > "$data/node-$node.toml" <<EOT
cluster_file = "cluster.toml"
node = $node
drives = ["node-$node/drive-1", "node-$node/drive-2"]

[s3]
listen = "127.0.0.1:$((s3_port + node))"
credentials_file = "credentials.toml"

[metrics]
listen = "127.0.0.1:$((metrics_port == 0 ? 0 : metrics_port + node))"
EOT
    "$keepstone" bootstrap --config "$data/node-$node.toml"
  done
  touch "$data/made"
}

start_node() {
  local node=$1
  if [ -f "$data/node-$node.pid" ] && runs "$(cat "$data/node-$node.pid")"; then return; fi
  # Logs of earlier starts are kept, so only new lines count.
  if [ -f "$data/node-$node.log" ]; then log_from[node]=$(wc -c < "$data/node-$node.log"); fi
  nohup "$keepstone" node --config "$data/node-$node.toml" --status-file "$data/node-$node.status" \
    >> "$data/node-$node.log" 2>&1 < /dev/null &
  echo $! > "$data/node-$node.pid"
}

# Whether a process runs. Some containers never reap zombies, so where /proc shows threads, one of them must be alive.
runs() { kill -0 "$1" 2>/dev/null && { [ ! -d /proc/self/task ] || grep -qs '^State:.[^ZX]' "/proc/$1"/task/*/status; }; }

# Signal nodes, and wait until they have ended: their drives can be used again then.
stop_nodes() {
  local signal=$1 node pid
  shift
  for node in "$@"; do
    if [ -f "$data/node-$node.pid" ]; then kill "-$signal" "$(cat "$data/node-$node.pid")" 2>/dev/null || true; fi
  done
  for node in "$@"; do
    [ -f "$data/node-$node.pid" ] || continue
    pid=$(cat "$data/node-$node.pid")
    for _ in $(seq 1 900); do
      if ! runs "$pid"; then break; fi
      sleep 0.2
    done
    if runs "$pid"; then echo "node $node, process $pid, has not ended after 3 minutes" >&2; exit 1; fi
    rm -f "$data/node-$node.pid"
  done
}

zone_of() {
  case "$1" in
    1|2) echo a ;;
    3|4) echo b ;;
    *) echo c ;;
  esac
}

nodes_of() {
  case "$1" in
    a) echo 1 2 ;;
    b) echo 3 4 ;;
    c) echo 5 6 ;;
    *) echo "a zone is a, b or c, not '$1'" >&2; exit 2 ;;
  esac
}

wait_for_s3() {
  for _ in $(seq 1 300); do
    if grep -q "serves S3" <(tail -c "+$((${log_from[$1]:-0} + 1))" "$data/node-$1.log" 2>/dev/null); then return; fi
    sleep 0.2
  done
  echo "node $1 does not serve S3 after 60 s; see $data/node-$1.log" >&2
  exit 1
}

case "$command" in
  up)
    keepstone=$(binary)
    [ -f "$data/made" ] || make_cluster
    for node in 1 2 3 4 5 6; do start_node "$node"; done
    for node in 1 2 3 4 5 6; do wait_for_s3 "$node"; done
    echo "six nodes run; S3 at http://127.0.0.1:$((s3_port + 1)) to :$((s3_port + 6))"
    echo "the first root key, which is valid unless you have rotated it:"
    cat "$data/credentials.toml"
    ;;
  kill-zone)
    # shellcheck disable=SC2046
    stop_nodes KILL $(nodes_of "${2:-}")
    ;;
  start-zone)
    keepstone=$(binary)
    for node in $(nodes_of "${2:-}"); do start_node "$node"; done
    for node in $(nodes_of "${2:-}"); do wait_for_s3 "$node"; done
    ;;
  down)
    stop_nodes TERM 1 2 3 4 5 6
    ;;
  *)
    sed -n '2,9p' "$0" | sed 's/^# \{0,1\}//'
    exit 2
    ;;
esac
