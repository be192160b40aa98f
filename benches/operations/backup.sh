#!/usr/bin/env bash
# Compares a backup and its restore with mariadb-dump and its reload of the same two shards, both shards at once,
# and the rate of transfers with and without binlog archiving.
#
#   benches/backup.sh [BINARY [ROWS [SECONDS]]]
#
# Needs: mariadb-server, sysbench, zstd. Everything on loopback.
set -euo pipefail
bin=${1:-target/release/shardwright} rows=${2:-600000} seconds=${3:-5} here=$(dirname "$0") dir=$(mktemp -d)
port=25507 half=$((rows / 2))
trap 'for q in source target; do "$bin" quickstart --stop --dir "$dir/$q" >/dev/null || true; done; rm -rf "$dir"' EXIT
start() { "$bin" quickstart --dir "$dir/$1" --mysql-port "$2" --admin-port $(($2 + 1)) --no-demo --detach >/dev/null; }
ctl() { "$(dirname "$bin")/shardctl" --endpoint 127.0.0.1:$((port + 1)) "$@" >/dev/null; }
on() { "$1" --no-defaults -h127.0.0.1 -uroot -P"$(cat "$dir/$2/shards/$3/port")" "${@:4}"; }
ms() { local began=${EPOCHREALTIME/./}; "$@"; echo $(((${EPOCHREALTIME/./} - began) / 1000)); }
both() { "$1" s1 & "$1" s2; wait $!; }
ratio() { awk -v a="$2" -v b="$3" -v text="$1" 'BEGIN { printf "%.2fx  " text "\n", a / b, a, b }'; }
start source $port
mariadb --no-defaults -h127.0.0.1 -P$port -uroot -e "CREATE DATABASE bank; USE bank;
  CREATE TABLE account (id INT PRIMARY KEY, balance BIGINT NOT NULL, owner VARCHAR(128), KEY (balance))
    SHARD BY RANGE (id) (PARTITION a VALUES LESS THAN ($((half + 1))) ON s1, PARTITION b VALUES LESS THAN (MAXVALUE) ON s2)"
fill() { on mariadb source "$1" bank -e "INSERT INTO account SELECT seq, seq % 977, SHA2(seq, 512) FROM seq_$2_to_$3"; }
fill s1 1 $half
fill s2 $((half + 1)) "$rows"

dump() { on mariadb-dump source "$1" --single-transaction --databases bank | zstd -q1 >"$dir/$1.zst"; }
ratio "backup: %d ms, mariadb-dump with zstd %d ms" "$(ms ctl backup create --to "$dir/backups")" "$(ms both dump)"

start target $((port + 2))
clear() { on mariadb target "$1" -e "DROP DATABASE IF EXISTS bank; DROP DATABASE IF EXISTS shardwright_sys"; }
reload() { zstd -dc "$dir/$1.zst" | on mariadb target "$1"; }
# Only the servers are needed.
kill -9 "$(cat "$dir/target/quickstart.pid")"
theirs=$(ms both reload)
both clear
servers=$(for s in s1 s2; do echo "--shard=$s=127.0.0.1:$(cat "$dir/target/shards/$s/port")"; done)
ratio "restore: %d ms, reload %d ms" "$(ms ctl restore --from "$dir/backups" $servers)" "$theirs"
"$bin" quickstart --stop --dir "$dir/target" >/dev/null

transfers() {
  sysbench "$here/transfer.lua" --mysql-host=127.0.0.1 --mysql-port=$port --mysql-user=root --mysql-db=bank \
    --time="$seconds" --mode=xa --threads=6 --left="$(seq -s' ' 1000)" --right="$(seq -s' ' $((half + 1)) $((half + 1000)))" run |
    awk -v s="$seconds" '/total number of events/ { print int($NF / s) }'
}
for _ in 1 2 3; do
  without=$(transfers)
  ctl backup schedule
  sleep 1
  ratio "transfers a second: %d with archiving, %d without" "$(transfers)" "$without"
  ctl backup schedule --off --yes
done | sort -n | sed -n 2p
