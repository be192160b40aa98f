#!/usr/bin/env bash
# Measures the CPU time of the proxy and three shards per INSERT, with and without a global unique index, for
# single rows and batches of 100. Each ratio is the median of three alternating rounds.
#
#   [BIN=target/release] benches/global_index.sh [SECONDS]
#
# Needs: mariadb-server, sysbench. Everything on loopback.
set -euo pipefail
bin=${BIN:-target/release}/shardwright
seconds=${1:-4}
lua=$(dirname "$0")/global_index.lua
dir=$(mktemp -d)
port=25307
trap '"$bin" quickstart --stop --dir "$dir" >/dev/null || true; rm -rf "$dir"' EXIT
"$bin" quickstart --shards 3 --dir "$dir" --mysql-port $port --admin-port $((port + 1)) --no-demo --detach >/dev/null
# Both tables have the same local index, so that only the global one differs.
mariadb --no-defaults -h127.0.0.1 -P$port -uroot -e "CREATE DATABASE sbtest; USE sbtest;
  CREATE TABLE indexed (id BIGINT AUTO_INCREMENT PRIMARY KEY, email VARCHAR(190) NOT NULL UNIQUE) SHARD BY HASH (id);
  CREATE TABLE plain (id BIGINT AUTO_INCREMENT PRIMARY KEY, email VARCHAR(190) NOT NULL UNIQUE)
    SHARD BY HASH (id) TRUST UNIQUE (email)"
ticks() { for pid in $(pgrep -f -- "$dir"); do cat "/proc/$pid/stat"; done | awk '{ n += $14 + $15 } END { print n }'; }
# Prints microseconds of CPU per statement, background work included.
measure() {
  local before statements
  before=$(ticks)
  statements=$(sysbench "$lua" --mysql-host=127.0.0.1 --mysql-port=$port --mysql-user=root --mysql-db=sbtest \
    --table="$1" --batch="$2" --threads=8 --time="$seconds" run | awk '/total number of events/ { print $NF }')
  sleep 0.5
  echo $((($(ticks) - before) * 1000000 / $(getconf CLK_TCK) / statements))
}
for setting in "xa 1" "xa 100" "compensating 1"; do
  read -r mode batch <<<"$setting"
  "$(dirname "$bin")/shardctl" --endpoint 127.0.0.1:$((port + 1)) settings set transaction_mode "$mode" >/dev/null
  # Lets the cluster create its undo triggers.
  sleep 3
  for _ in 1 2 3; do echo "$(measure indexed "$batch") $(measure plain "$batch")"; done |
    awk -v what="$mode, $batch rows" '{ printf "%.2f %s: %d us with the index, %d us without\n", $1 / $2, what, $1, $2 }' |
    sort -n | sed -n '2s/ /x  /p'
done
