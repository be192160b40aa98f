#!/usr/bin/env bash
# Compares the insert rate of ordered ids with that of AUTO_INCREMENT PER PROXY. 32 clients are spread over
# two proxies. The target is 0.85x.
#
#   [BIN=target/release] benches/ordered_ids.sh [rounds, default 5] [seconds per run, default 5]
set -euo pipefail
rounds=${1:-5} seconds=${2:-5}
cd "$(dirname "$0")/.."
bin=$(realpath "${BIN:-target/release}")/shardwright
dir=$(mktemp -d)
first=23907 second=23908 pid=
stop() {
  [ -z "$pid" ] || { kill "$pid" && wait "$pid"; } || true
  "$bin" quickstart --stop --dir "$dir/q" >/dev/null || true
  rm -rf "$dir"
}
trap stop EXIT
"$bin" quickstart --meta 1 --shards 2 --dir "$dir/q" --mysql-port $first --admin-port 23980 --no-demo \
  --detach >/dev/null
sql() { mariadb --no-defaults -h127.0.0.1 -P"${2:-$first}" -uroot -Ne "$1"; }
sql "CREATE USER bench IDENTIFIED BY 'bench'; GRANT ALL ON *.* TO bench"

cat >"$dir/second.toml" <<END
[proxy]
listen = "127.0.0.1:$second"
[admin]
listen = "127.0.0.1:23981"
[meta]
endpoints = ["127.0.0.1:$(cat "$dir/q/meta/n1/port")"]
token_file = "$dir/q/token"
dir = "$dir/second"
END
for shard in s1 s2; do
  port=$(cat "$dir/q/shards/$shard/port")
  printf '[[shards]]\nname = "%s"\nhost = "127.0.0.1"\nport = %s\nmanager_user = "root"\n' "$shard" "$port"
  # Waiting for the disk would hide the cost of the ids.
  sql "SET GLOBAL innodb_flush_log_at_trx_commit = 2, sync_binlog = 0" "$port"
done >>"$dir/second.toml"
"$bin" proxy --config "$dir/second.toml" 2>"$dir/second.log" & pid=$!
until mariadb --no-defaults -h127.0.0.1 -P$second -ubench -pbench -e "DO 1" 2>/dev/null; do
  kill -0 $pid 2>/dev/null || { cat "$dir/second.log"; exit 1; }
  sleep 0.2
done

bench() { # database seconds command
  sysbench oltp_insert --mysql-host=127.0.0.1 --mysql-port=$first,$second --mysql-user=bench \
    --mysql-password=bench --mysql-db="$1" --tables=1 --table-size=1000 --threads=32 --time="$2" "$3"
}
rate() {
  bench "$1" "$2" run | awk '/FATAL/ { print >"/dev/stderr" } /queries:/ { gsub(/[()]/, ""); print $3 }'
}
sql "CREATE DATABASE ordered; CREATE SHARDING RULE FOR ordered.sbtest1 HASH (id);
     CREATE DATABASE blocks; CREATE SHARDING RULE FOR blocks.sbtest1 HASH (id) AUTO_INCREMENT PER PROXY"
for database in ordered blocks; do
  bench $database 1 prepare >/dev/null
  rate $database 1 >/dev/null
done
ratios=
for round in $(seq "$rounds"); do
  # Alternating the order cancels out drift in the machine's speed.
  if ((round % 2)); then
    ordered=$(rate ordered "$seconds") blocks=$(rate blocks "$seconds")
  else
    blocks=$(rate blocks "$seconds") ordered=$(rate ordered "$seconds")
  fi
  ratio=$(awk -v o="$ordered" -v b="$blocks" 'BEGIN { printf "%.3f", o / b }')
  echo "inserts per second: ordered $ordered, per proxy $blocks: ${ratio}x"
  ratios+="$ratio"$'\n'
done
echo "median $(grep . <<<"$ratios" | sort -n | sed -n "$(((rounds + 1) / 2))p")x (target 0.85x)"
