#!/usr/bin/env bash
# Large tables on four shards. Compares a 100-row join on a non-key column with a single server, and ORDER BY and
# GROUP BY over all rows with the slowest shard (all four running their part at once). Also reports the proxy's memory.
#
#   benches/large.sh [rows per shard and per joined table; default 1000000]
set -euo pipefail
rows=${1:-1000000}
cd "$(dirname "$0")/.."
bin=$PWD/target/release/shardwright
dir=$(mktemp -d)
port=24307
trap '"$bin" quickstart --stop --dir "$dir/q" >/dev/null || true; rm -rf "$dir"' EXIT
"$bin" quickstart --shards 4 --dir "$dir/q" --mysql-port $port --admin-port 24380 --no-demo --detach \
  --shard-option innodb-buffer-pool-size=512M --shard-option skip-log-bin >/dev/null
at() { mariadb --no-defaults -h127.0.0.1 -uroot -N --quick -P"$1" "${@:2}"; }
mapfile -t shards < <(awk 1 "$dir"/q/shards/s[1-4]/port)
columns="id INT PRIMARY KEY, g INT NOT NULL, v INT NOT NULL"
# Builds an INSERT to run directly on a server. Arguments: table, last id, row filter.
fill() { echo "INSERT INTO $1 SELECT seq, seq % $rows, CRC32(-seq) >> 1 FROM seq_1_to_$2 WHERE $3;"; }
at $port -e "CREATE DATABASE b; USE b; CREATE TABLE t ($columns) SHARD BY HASH (id);
  CREATE TABLE x ($columns, KEY (g)) SHARD BY HASH (id); CREATE TABLE y LIKE x"
for n in 0 1 2 3; do
  own="CRC32(seq) % 16384 DIV 4096 = $n"
  at "${shards[n]}" b -e "$(fill t $((4 * rows)) "$own") $(fill x "$rows" "$own") $(fill y "$rows" "$own")" &
done
at "${shards[0]}" -e "CREATE DATABASE alone; USE alone; CREATE TABLE x LIKE b.x; CREATE TABLE y LIKE x;
  $(fill x "$rows" 1) $(fill y "$rows" 1)"
wait
now_us() { echo "${EPOCHREALTIME/[.,]/}"; }

join="SELECT x.id, y.v FROM y JOIN x ON y.g = x.g WHERE x.g BETWEEN 5001 AND 5100 ORDER BY 1;"
[ "$(at $port b -e "$join")" = "$(at "${shards[0]}" alone -e "$join")" ] || { echo "the joins differ"; exit 1; }
each_us() { # port database
  local from; from=$(now_us)
  for _ in $(seq 200); do echo "$join"; done | at "$1" "$2" >/dev/null
  echo $((($(now_us) - from) / 200))
}
echo "join of 100 rows: one server $(each_us "${shards[0]}" alone) us, four shards $(each_us $port b) us"

pid=$(pgrep -f "quickstart.*$dir/q" | head -1)
memory_kib() { awk -v of="$1:" '$1 == of { print $2 }' "/proc/$pid/status"; }
idle=$(memory_kib VmRSS)
first_and_last_ms() { # port statement
  local from; from=$(now_us)
  at "$1" b -e "$2" | {
    read -r _; first=$(now_us); cat >/dev/null
    echo $(((first - from) / 1000)) $((($(now_us) - from) / 1000))
  }
}
for statement in "SELECT id, v FROM t ORDER BY v" "SELECT g, COUNT(*), SUM(v) FROM t GROUP BY g"; do
  read -r a b < <(for p in "${shards[@]}"; do first_and_last_ms "$p" "$statement" & done |
    awk '$1 > a { a = $1 } $2 > b { b = $2 } END { print a, b }')
  read -r c d < <(first_and_last_ms $port "$statement")
  echo "$statement: first and last row after $c and $d ms; the slowest shard $a and $b ms"
done
echo "the proxy's peak memory is $(($(memory_kib VmHWM) - idle)) KiB above idle"
