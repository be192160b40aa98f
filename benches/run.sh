#!/usr/bin/env bash
# Runs the benchmarks behind docs/performance.md for `make bench`, each beside a new cluster of production_shape.sh.
#   run.sh [list | NAME... | NAME-SERVER...]
# The output of each is kept in target/bench/NAME-SERVER.txt. ARGS is passed to each, as in ARGS="--rounds 9".
set -euo pipefail
cd "$(dirname "$0")/.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export BIN=${BIN:-$target/release} PATH=$target/bench-tools/bin:$PATH PYTHONPATH=$target/bench-tools

columns="name, servers, shards, replicas of each, proxies, and the command with further variables"
benchmarks="\
writes           | mysql mariadb |  3 | 1 | 2 | writes/scaling.py
hot-row          | mysql mariadb |  3 | 1 | 2 | PERCENT=0 writes/scaling.py --cases hot
tpcc             | mysql mariadb |  3 | 1 | 2 | writes/tpcc.py
global-index     | mariadb       |  3 | 0 | 1 | writes/global_index.py
batch            | mysql mariadb |  2 | 1 | 2 | writes/batch.py
merge            | mariadb       |  2 | 0 | 1 | queries/merge.py
everyday         | mariadb       |  2 | 1 | 1 | queries/everyday.py
everyday         | mysql         |  2 | 1 | 2 | queries/everyday.py
tpch             | mariadb       |  2 | 1 | 1 | queries/tpch.py
tpch             | mysql         |  2 | 1 | 2 | queries/tpch.py
replica-reads    | mariadb       |  1 | 2 | 1 | queries/replica_reads.py
proxy-reads      | mariadb       |  1 | 0 | 1 | proxy/overhead.py
proxy-writes     | mariadb       |  1 | 0 | 1 | proxy/overhead.py --test oltp_write_only --clients 16
clients          | mariadb       |  1 | 0 | 1 | proxy/clients.py
two-proxies      | mariadb       |  2 | 0 | 2 | SHARDWRIGHT_PROXY__WORKERS=1 proxy/scale_out.py
round-trips      | mariadb       |  2 | 1 | 1 | NETWORK=delayed SHARDWRIGHT_PROXY__WORKERS=1 proxy/round_trips.py
round-trips-16   | mariadb       | 16 | 1 | 1 | NETWORK=delayed SHARDWRIGHT_PROXY__WORKERS=1 proxy/round_trips.py
background       | mysql mariadb |  3 | 1 | 2 | operations/background.py
monitoring       | mysql mariadb |  2 | 1 | 2 | operations/monitoring.py
switchover       | mariadb       |  1 | 2 | 1 | operations/switchover.py
reshard          | mariadb       |  3 | 0 | 1 | operations/reshard.py
online-ddl       | mariadb       |  2 | 0 | 1 | operations/online_ddl.py
schema-migration | mysql mariadb |  2 | 1 | 2 | operations/schema_migration.py
open-tables      | mariadb       |  2 | 1 | 2 | operations/open_tables.py
stream           | mysql mariadb |  3 | 1 | 2 | operations/change_stream.py
backup           | mariadb       |  2 | 0 | 1 | SPARES=2 operations/backup.py"

# One line for each benchmark and server: NAME-SERVER, then the command line.
runs() {
  local name servers shards replicas proxies command server
  while IFS='|' read -r name servers shards replicas proxies command; do
    for server in $servers; do
      echo "$name-$server SHARDS=$shards REPLICAS=$replicas PROXIES=$proxies" \
        "$(sed -E "s#\S+\.py#benches/production_shape.sh $server benches/&#" <<<"$command")"
    done
  done < <(sed 's/ *| */|/g' <<<"$benchmarks")
}
runs_named() { runs | grep -E "^$1(-mysql|-mariadb)? "; }

# measure NAME COMMAND_LINE
measure() {
  local began=$SECONDS status=0
  echo "== $1, $("$BIN/shardwright" --version): $2"
  env $2 </dev/null || status=$?
  echo "== $1: exit code $status after $((SECONDS - began)) s"
  return $status
}

[ "${1:-}" != list ] || exec printf 'Columns: %s\n%s\n' "$columns" "$benchmarks"
for name; do
  runs_named "$name" >/dev/null || { printf 'There is no benchmark %s:\n%s\n' "$name" "$benchmarks" >&2; exit 2; }
done
mkdir -p "$target/bench"
failed=
while read -r name command; do
  measure "$name" "$command${ARGS:+ $ARGS}" 2>&1 | tee "$target/bench/$name.txt" || failed+=" $name"
done < <(for name in "${@:-.*}"; do runs_named "$name"; done)
[ -z "$failed" ] || { echo "Failed benchmarks:$failed" >&2; exit 1; }
