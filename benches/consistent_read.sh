#!/usr/bin/env bash
# Measures the CPU time of the proxy and three shards per cross-shard SUM, with and without a consistent snapshot,
# and the rate of transfers beside four such reads a second. Each ratio is the median of three alternating rounds.
#
#   benches/consistent_read.sh [BINARY [SECONDS [ROWS]]]
#
# Needs: mariadb-server, sysbench. Everything on loopback.
set -euo pipefail
bin=${1:-target/release/shardwright} seconds=${2:-2} rows=${3:-3000} here=$(dirname "$0") dir=$(mktemp -d)
port=25407
trap '"$bin" quickstart --stop --dir "$dir" >/dev/null || true; rm -rf "$dir"' EXIT
"$bin" quickstart --shards 3 --dir "$dir" --mysql-port $port --admin-port $((port + 1)) --no-demo --detach >/dev/null
third=$((rows / 3))
mariadb --no-defaults -h127.0.0.1 -P$port -uroot -e "CREATE DATABASE bank; USE bank;
  CREATE TABLE account (id INT PRIMARY KEY, balance BIGINT NOT NULL) SHARD BY RANGE (id) (
    PARTITION a VALUES LESS THAN ($((third + 1))) ON s1, PARTITION b VALUES LESS THAN ($((2 * third + 1))) ON s2,
    PARTITION c VALUES LESS THAN ($((rows + 1))) ON s3);
  INSERT INTO account VALUES $(seq -f '(%.0f,1000)' -s, "$rows")"
ticks() { for pid in $(pgrep -f -- "$dir"); do cat "/proc/$pid/stat"; done | awk '{ n += $14 + $15 } END { print n }'; }
# Runs a sysbench script and prints its number of events.
events() {
  sysbench "$here/$1.lua" --mysql-host=127.0.0.1 --mysql-port=$port --mysql-user=root --mysql-db=bank \
    --time="$seconds" "${@:2}" run | awk '/total number of events/ { print $NF }'
}
# Prints microseconds of CPU per read. One client shares no hold with another.
cpu() {
  local before reads
  before=$(ticks)
  reads=$(events consistent_read --consistent="$1")
  echo $((($(ticks) - before) * 1000000 / $(getconf CLK_TCK) / reads))
}
transfer() { events transfer --mode="$1" --threads="$2" --left="$(seq -s' ' "$third")" --right="$(seq -s' ' $((third + 1)) "$rows")"; }
# Prints transfers per second.
writers() {
  events consistent_read --consistent="$2" --pause=250000 >/dev/null &
  echo $(($(transfer "$1" 6) / seconds))
  wait
}
median() { sort -n | sed -n '2s/ /x  /p'; }
for _ in 1 2 3; do echo "$(cpu AUTO) $(cpu OFF)"; done |
  awk '{ printf "%.2f CPU per read: %d us consistent, %d us plain\n", $1 / $2, $1, $2 }' | median
for mode in xa compensating; do
  # Lets the cluster create its undo triggers.
  seconds=1 transfer $mode 1 >/dev/null
  for _ in 1 2 3; do echo "$(writers $mode AUTO) $(writers $mode OFF)"; done |
    awk -v mode=$mode '{ printf "%.2f %s transfers a second: %d beside consistent reads, %d beside plain ones\n", $1 / $2, mode, $1, $2 }' | median
done
