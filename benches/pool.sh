#!/usr/bin/env bash
# Many clients that start at once, on a pool of 64 connections. Prints sysbench results through Shardwright as ratios to
# direct connections. Each run alternates two-second slices, because a machine's speed changes within seconds.
#
#   benches/pool.sh [-c "64 200"] [-m "disable auto"] [-s seconds] [-r runs] [-t sharded|single] [-b]
#
# -b also runs a niced busy loop on each core.
# Needs: mariadb-server, sysbench, python3, target/release/shardwright (or BIN=directory). Everything on loopback.
set -euo pipefail
threads="64 200" modes="disable auto" seconds=6 runs=10 tables=sharded busy=
while getopts c:m:s:r:t:b o; do case $o in
  c) threads=$OPTARG ;; m) modes=$OPTARG ;; s) seconds=$OPTARG ;; r) runs=$OPTARG ;; t) tables=$OPTARG ;; b) busy=1 ;;
  *) exit 2 ;; esac; done
cd "$(dirname "$0")/.."
bin=${BIN:-$PWD/target/release}/shardwright
dir=$(mktemp -d)
port=23307
stop() {
  # shellcheck disable=SC2046 # one word per job
  kill $(jobs -p) 2>/dev/null || true
  "$bin" quickstart --stop --dir "$dir/q" >/dev/null || true
  rm -rf "$dir"
}
trap stop EXIT
"$bin" quickstart --shards 1 --dir "$dir/q" --mysql-port $port --admin-port 23080 --no-demo --detach \
  --shard-option max-connections=1000 --connections 64 >/dev/null
sport=$(cat "$dir/q/shards/s1/port")
sql() { mariadb --no-defaults -h127.0.0.1 -P"$port" -uroot -e "$1"; }
run() { # port mode threads command
  sysbench oltp_point_select --mysql-host=127.0.0.1 --mysql-port="$1" --mysql-user=root --mysql-db=sbtest \
    --tables=4 --table-size=20000 --db-ps-mode="$2" --threads="$3" --time=2 --percentile=99 "$4"
}
sql "CREATE DATABASE sbtest"
[ "$tables" = single ] || for i in 1 2 3 4; do sql "CREATE SHARDING RULE FOR sbtest.sbtest$i HASH (id)"; done
run $port disable 1 prepare >/dev/null
[ -z "$busy" ] || for _ in $(seq "$(nproc)"); do nice -n 19 sh -c 'while :; do :; done' & done
for c in $threads; do for m in $modes; do for r in $(seq "$runs"); do for _ in $(seq $((seconds / 2))); do
  for p in "$sport" "$port"; do
    run "$p" "$m" "$c" run >"$dir/out"
    awk -v k="$c $m $r $p" '/queries:/ {q = $2} /99th/ {p = $3} END {print k, q, p}' "$dir/out"
  done
done; done; done; done | python3 -c "
import statistics, sys
seen = {}
for line in sys.stdin:
    clients, mode, run, port, queries, p99 = line.split()
    runs = seen.setdefault((clients, mode), {}).setdefault(run, {})
    runs.setdefault(port, []).append((int(queries), float(p99)))
for (clients, mode), runs in seen.items():
    total = lambda r, port: sum(q for q, _ in r[port])
    rate = [total(r, '$port') / total(r, '$sport') for r in runs.values()]
    late = [b[1] / a[1] for r in runs.values() for a, b in zip(r['$sport'], r['$port'])]
    good = sum(r >= 0.95 for r in rate)
    each = ' '.join('%.2f' % r for r in rate)
    print('%s clients, %s: %.2f of direct (%s; %d of %d at 0.95), p99 %.2f'
          % (clients, mode, statistics.median(rate), each, good, len(rate), statistics.median(late)))
"
