#!/usr/bin/env bash
# Compares a backup and its restore with mydumper and myloader on the same two MariaDB shards. Both work on both
# shards at once with four connections each, compress their files, and write the binlog while they load.
#
#   benches/mydumper.sh [BINARY [ROWS]]
#
# Needs: mariadb-server, mydumper. Everything on loopback.
set -euo pipefail
bin=${1:-target/release/shardwright} rows=${2:-3000000} dir=$(mktemp -d)
port=25517 half=$((rows / 2))
trap 'for q in source target; do "$bin" quickstart --stop --dir "$dir/$q" >/dev/null || true; done; rm -rf "$dir"' EXIT
start() { "$bin" quickstart --dir "$dir/$1" --mysql-port "$2" --admin-port $(($2 + 1)) --no-demo --detach >/dev/null; }
ctl() { "$(dirname "$bin")/shardctl" --endpoint 127.0.0.1:$((port + 1)) "$@" >/dev/null; }
port_of() { cat "$dir/$1/shards/$2/port"; }
sql() { mariadb --no-defaults -h127.0.0.1 -uroot -P"$1" -e "$2"; }
ms() { local began=${EPOCHREALTIME/./}; "$@"; echo $(((${EPOCHREALTIME/./} - began) / 1000)); }
both() { "$1" s1 & "$1" s2; wait $!; }
ratio() { awk -v a="$2" -v b="$3" -v text="$1" 'BEGIN { printf "%.2fx  " text "\n", a / b, a, b }'; }

start source $port
sql $port "CREATE DATABASE bank; CREATE TABLE bank.account (id INT PRIMARY KEY, balance BIGINT NOT NULL,
  ref CHAR(16), owner VARCHAR(128), KEY (balance), KEY (ref))
  SHARD BY RANGE (id) (PARTITION a VALUES LESS THAN ($((half + 1))) ON s1, PARTITION b VALUES LESS THAN (MAXVALUE) ON s2)"
fill() {
  local first=$([ "$1" = s1 ] && echo 1 || echo $((half + 1)))
  sql "$(port_of source "$1")" "INSERT INTO bank.account SELECT seq, seq % 977, LEFT(MD5(seq), 16), SHA2(seq, 512)
    FROM bank.seq_${first}_to_$((first + half - 1)); ANALYZE TABLE bank.account" >/dev/null
}
both fill

dump() {
  mydumper --host 127.0.0.1 --port "$(port_of source "$1")" --user root --database bank --threads 4 --rows 100000 \
    --compress --trx-consistency-only --outputdir "$dir/$1"
}
theirs=$(ms both dump)
ratio "backup: %d ms, mydumper %d ms" "$(ms ctl backup create --to "$dir/backups")" "$theirs"
"$bin" quickstart --stop --dir "$dir/source" >/dev/null

start target $((port + 2))
# Only the servers are needed.
kill -9 "$(cat "$dir/target/quickstart.pid")"
load() {
  myloader --host 127.0.0.1 --port "$(port_of target "$1")" --user root --threads 4 --enable-binlog --directory "$dir/$1"
}
clear() { sql "$(port_of target "$1")" "DROP DATABASE bank; DROP DATABASE IF EXISTS shardwright_sys"; }
theirs=$(ms both load)
both clear
servers=$(for s in s1 s2; do echo "--shard=$s=127.0.0.1:$(port_of target $s)"; done)
ratio "restore: %d ms, myloader %d ms" "$(ms ctl restore --from "$dir/backups" $servers)" "$theirs"
