#!/usr/bin/env bash
# Measures the overhead of observability. Each round runs sysbench point selects through two proxies on the same server:
# one with digest statistics, history, sampling, a slow log and a metrics request, and one without.
# Prints the throughput of each round and the median ratio, which must be at least 0.98.
#
#   benches/observability.sh [-c "16 64"] [-s seconds] [-r rounds] [-o other binary for the baseline]
#
# Needs: mariadb-server, sysbench, curl, target/release/shardwright. Everything on loopback.
set -euo pipefail
threads="16 64" seconds=5 rounds=5 other=
while getopts c:s:r:o: o; do case $o in
  c) threads=$OPTARG ;; s) seconds=$OPTARG ;; r) rounds=$OPTARG ;; o) other=$OPTARG ;;
  *) exit 2 ;; esac; done
cd "$(dirname "$0")/.."
bin=$PWD/target/release/shardwright
dir=$(mktemp -d)
pids=()
stop() {
  for p in "${pids[@]}"; do kill "$p" 2>/dev/null || true; done
  "$bin" quickstart --stop --dir "$dir/q" >/dev/null || true
  rm -rf "$dir"
}
trap stop EXIT
"$bin" quickstart --shards 1 --dir "$dir/q" --mysql-port 24307 --admin-port 24080 --no-demo --detach \
  --shard-option max-connections=1000 --connections 64 >/dev/null
shard=$(cat "$dir/q/shards/s1/port")
password=$(printf %s bench | "$bin" hash-password 2>/dev/null)
proxy() { # name binary port admin more
  cat >"$dir/$1.toml" <<TOML
[proxy]
listen = "127.0.0.1:$3"
[meta]
dir = "$dir/$1"
[admin]
listen = "127.0.0.1:$4"
$5
[[shards]]
name = "s1"
host = "127.0.0.1"
port = $shard
user = "root"
password = ""
[[users]]
name = "bench"
$password
TOML
  "$2" proxy --config "$dir/$1.toml" 2>"$dir/$1.log" &
  pids+=($!)
}
proxy on "$bin" 24308 24081 "[slow_log]
file = \"$dir/slow.log\"
[history]
dir = \"$dir/history\""
if [ -n "$other" ]; then proxy off "$other" 24309 24082 ""; else
  proxy off "$bin" 24309 24082 "[statistics]
digests = false
[slow_log]
samples_per_second_max = 0"
fi
sleep 2
run() { # port command threads
  sysbench oltp_point_select --mysql-host=127.0.0.1 --mysql-port="$1" --mysql-user=bench --mysql-password=bench \
    --mysql-db=sbtest --tables=2 --table-size=20000 --db-ps-mode=disable --threads="$3" --time="$seconds" "$2"
}
mariadb --no-defaults -h127.0.0.1 -P24308 -ubench -pbench -e "CREATE DATABASE sbtest"
mariadb --no-defaults -h127.0.0.1 -P24309 -ubench -pbench -e "CREATE DATABASE IF NOT EXISTS sbtest"
run 24308 prepare 1 >/dev/null
# Scrape the metrics, as a monitoring system would.
curl -sN http://127.0.0.1:24081/metrics >/dev/null
rate() { run "$1" run "$2" | awk '/^ *queries:/ { gsub(/[()]/, "", $3); print $3 }'; }
for c in $threads; do
  ratios=()
  for r in $(seq "$rounds"); do
    if [ $((r % 2)) = 0 ]; then on=$(rate 24308 "$c") off=$(rate 24309 "$c"); else off=$(rate 24309 "$c") on=$(rate 24308 "$c"); fi
    ratios+=("$(awk -v a="$on" -v b="$off" 'BEGIN { printf "%.3f", a / b }')")
    echo "$c clients: on $on, off $off, ratio ${ratios[-1]}"
  done
  printf '%s\n' "${ratios[@]}" | sort -n | awk -v c="$c" '{ a[NR] = $1 } END { print c " clients: median ratio " a[int((NR + 1) / 2)] }'
done
