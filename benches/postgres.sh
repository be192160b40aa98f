#!/usr/bin/env bash
# Compares a sysbench test on a PostgreSQL shard with the same on a MariaDB shard, through one proxy, in
# alternating runs.
#
#   benches/postgres.sh [BINARY] [TEST] [CLIENTS]
#
# Needs: mariadb-server, postgresql, sysbench, python3. Everything on loopback.
set -euo pipefail
binary=${1:-target/release/shardwright} test=${2:-oltp_point_select} clients=${3:-16} dir=$(mktemp -d)
trap '"$binary" quickstart --stop --dir "$dir" >/dev/null || true; rm -rf "$dir"' EXIT
"$binary" quickstart --shards 1 --postgres 1 --dir "$dir" --mysql-port 24307 --admin-port 24308 --no-demo \
  --detach >/dev/null
run() { # shard mode clients command
  sysbench "$test" --mysql-host=127.0.0.1 --mysql-port=24307 --mysql-user=root --mysql-db="on_$1" --tables=4 \
    --table-size=20000 --rand-type=uniform --db-ps-mode="$2" --threads="$3" --time=3 "$4"
}
for shard in s1 pg1; do
  mariadb --no-defaults -h127.0.0.1 -P24307 -uroot -e "CREATE DATABASE on_$shard DEFAULT SHARD $shard"
  run "$shard" disable 1 prepare >/dev/null
done
ticks() { sed 's/.*) //' "/proc/$(cat "$dir/quickstart.pid")/stat" | awk '{print $12 + $13}'; }
for mode in disable auto; do for _ in 1 2 3 4 5; do for shard in s1 pg1; do
  before=$(ticks)
  queries=$(run "$shard" "$mode" "$clients" run | awk '/queries:/ {print $2, substr($3, 2); exit}')
  echo "$mode $shard $((($(ticks) - before) * 1000000 / $(getconf CLK_TCK))) $queries"
done; done; done | python3 -c "
import statistics, sys
seen = {}
for line in sys.stdin:
    mode, shard, us, queries, rate = line.split()
    for measure, value in (('proxy CPU in us per query', int(us) / int(queries)), ('QPS', float(rate))):
        seen.setdefault((mode, measure), {}).setdefault(shard, []).append(value)
for (mode, measure), by in seen.items():
    ratio = statistics.median(b / a for a, b in zip(by['s1'], by['pg1']))
    mariadb, postgres = (statistics.median(by[shard]) for shard in ('s1', 'pg1'))
    print('%s, %s: MariaDB %.1f, PostgreSQL %.1f, ratio %.2f' % (mode, measure, mariadb, postgres, ratio))
"
