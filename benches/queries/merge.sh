#!/usr/bin/env bash
# Measures cross-shard queries: a table of 2 x N rows on two shards against the same rows on one server. One client runs
# each statement on both alternately and fetches all rows. Prints both medians and their ratio.
# "alone" sends the same SQL directly to both shards at once, without merging: the speedup this machine gets from two servers.
#
#   [BIN=target/release] benches/merge.sh [rounds, default 7] [rows per shard, default 100000]
set -euo pipefail
rounds=${1:-7} rows=$(( ${2:-100000} * 2 ))
cd "$(dirname "$0")/.."
bin=$(realpath "${BIN:-target/release}")/shardwright
dir=$(mktemp -d)
port=24107 admin=24180
trap 'for q in two one; do "$bin" quickstart --stop --dir "$dir/$q" >/dev/null || true; done; rm -rf "$dir"' EXIT
start() { # name shards port admin
  "$bin" quickstart --shards "$2" --dir "$dir/$1" --mysql-port "$3" --admin-port "$4" --no-demo --detach >/dev/null
}
start two 2 $port $admin
start one 1 $((port + 1)) $((admin + 1))
two() { mariadb --no-defaults -h127.0.0.1 -P$port -uroot "$@"; }
socket=$(find "$dir/one" -name mysqld.sock | head -1)
one() { mariadb --no-defaults -S "$socket" -uroot "$@"; }
mapfile -t sockets < <(find "$dir/two" -name mysqld.sock)
alone() {
  mariadb --no-defaults -S "${sockets[0]}" -uroot "$@" &
  mariadb --no-defaults -S "${sockets[1]}" -uroot "$@"
  wait $!
}
columns="id INT NOT NULL PRIMARY KEY, g INT NOT NULL, v INT NOT NULL, d DECIMAL(10,2) NOT NULL, s VARCHAR(20) NOT NULL"
two -e "CREATE DATABASE b; USE b; CREATE TABLE t ($columns) SHARD BY HASH (id)"
one -e "CREATE DATABASE b; USE b; CREATE TABLE t ($columns)"
awk -v n="$rows" 'BEGIN {
  srand(7)
  for (i = 1; i <= n; i++) {
    if (i % 1000 == 1) printf "%sINSERT INTO t VALUES ", (i > 1 ? ";\n" : "")
    printf "%s(%d,%d,%d,%.2f,\"name %06d\")", i % 1000 == 1 ? "" : ",", i, int(rand() * 35000), \
      int(rand() * 1000000000), rand() * 10000, int(rand() * 1000000)
  }
  print ";"
}' >"$dir/rows.sql"
# The same rows sharded by g: statements that process one key at a time need no other shard.
by_g="${columns/ PRIMARY KEY/}, PRIMARY KEY (g, id)"
two b -e "CREATE TABLE k ($by_g) SHARD BY HASH (g)"
one b -e "CREATE TABLE k ($by_g)"
for side in one two; do
  $side b <"$dir/rows.sql"
  sed 's/INSERT INTO t/INSERT INTO k/' "$dir/rows.sql" | $side b
done
for side in one two; do $side b -e "SELECT COUNT(*), SUM(v) FROM t" -N; done
# Short statements are repeated in one client, because its startup time varies more than their durations differ.
seconds() { # side statement [times]: seconds per execution, excluding client startup
  local times=${3:-1} from to text idle=idle_$1
  text=$(for _ in $(seq "$times"); do echo "$2;"; done)
  from=$EPOCHREALTIME
  $1 b -N --quick -e "$text" >/dev/null
  to=$EPOCHREALTIME
  awk -v a="$from" -v b="$to" -v idle="${!idle:-0}" -v n="$times" 'BEGIN { printf "%.5f\n", (b - a - idle) / n }'
}
median() { sort -n | sed -n "$(((rounds + 1) / 2))p"; }
idle_one=$(for _ in $(seq "$rounds"); do seconds one "SELECT 1"; done | median)
idle_two=$(for _ in $(seq "$rounds"); do seconds two "SELECT 1"; done | median)
idle_alone=$(for _ in $(seq "$rounds"); do seconds alone "SELECT 1"; done | median)
pid=$(cat "$dir"/two/proxy/pid 2>/dev/null || pgrep -f "$dir/two" | head -1)
cpu() { awk '{ print ($14 + $15) / 100 }' "/proc/$pid/stat"; }
peak() { awk '/VmHWM/ { print $2 }' "/proc/$pid/status"; }
before=$(peak)
printf '%-62s %9s %9s %6s %6s %9s\n' statement "one ms" "two ms" ratio alone "proxy CPU"
while read -r statement; do
  a=() b=() both=()
  seconds two "$statement" >/dev/null
  times=$(seconds one "$statement" | awk '{ print int(0.4 / $1) + 1 }')
  start=$(cpu)
  for _ in $(seq "$rounds"); do
    a+=("$(seconds one "$statement" "$times")")
    b+=("$(seconds two "$statement" "$times")")
    both+=("$(seconds alone "$statement" "$times")")
  done
  end=$(cpu)
  x=$(printf '%s\n' "${a[@]}" | median) y=$(printf '%s\n' "${b[@]}" | median)
  z=$(printf '%s\n' "${both[@]}" | median)
  awk -v s="$statement" -v x="$x" -v y="$y" -v z="$z" -v c="$start" -v d="$end" -v n=$((rounds * times)) \
    'BEGIN { printf "%-62s %9.1f %9.1f %6.2f %6.2f %6.1f ms\n", s, x * 1000, y * 1000, y / x, z / x, (d - c) / n * 1000 }'
done <<'SQL'
SELECT COUNT(*), SUM(v) FROM t
SELECT * FROM t ORDER BY v LIMIT 10
SELECT g, COUNT(*), SUM(d) FROM t GROUP BY g
SELECT g, COUNT(*) AS n FROM t GROUP BY g ORDER BY n DESC LIMIT 10
SELECT id, v FROM t ORDER BY v
SELECT id, s FROM t ORDER BY s
SELECT id, v FROM t ORDER BY v LIMIT 100000, 10
SELECT DISTINCT g FROM t
SELECT COUNT(DISTINCT g) FROM t
SELECT COUNT(DISTINCT g) FROM t WHERE v < 10000000
SELECT STD(v) FROM t
SELECT g, GROUP_CONCAT(id ORDER BY v) FROM t GROUP BY g
SELECT COUNT(*) FROM t WHERE v > (SELECT AVG(v) FROM t)
SELECT id, RANK() OVER (ORDER BY v) FROM t
SELECT id, RANK() OVER (PARTITION BY g ORDER BY v) FROM k
SELECT id FROM k WHERE EXISTS (SELECT 1 FROM k o WHERE o.g = k.g AND o.v > k.v)
SELECT g, GROUP_CONCAT(id ORDER BY v) FROM k GROUP BY g
SQL
echo "the proxy's peak memory grew by $(($(peak) - before)) KiB"
