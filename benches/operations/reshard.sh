#!/usr/bin/env bash
# Resharding: backfill speed compared with `mariadb-dump | mariadb` between the same two servers, the effect of a
# throttled backfill on applications, and the pause of many cutovers under oltp_read_write and cross-shard transfers.
#
#   [BIN=target/release] benches/reshard.sh [-n cutovers] [-r rows] [-c clients] [-p work percent] [-s seconds]
#
# Needs: mariadb-server, sysbench, $BIN/{shardwright,shardctl}. Everything on loopback.
set -euo pipefail
cutovers=50 rows=200000 clients=4 percent=10 seconds=8
while getopts n:r:c:p:s: o; do case $o in
  n) cutovers=$OPTARG ;; r) rows=$OPTARG ;; c) clients=$OPTARG ;; p) percent=$OPTARG ;; s) seconds=$OPTARG ;;
  *) exit 2 ;; esac; done
port=23307 admin=23080
source "$(dirname "$0")/reshard_common.sh"
quietly quickstart --shards 3 --mysql-port $port --admin-port $admin --no-demo --detach

prepare() { # database, rows, shards
  sql "CREATE DATABASE $1; CREATE SHARDING RULE FOR $1.sbtest1 HASH (id) ON ($3)"
  quietly "${sysbench[@]}" oltp_read_write --mysql-db="$1" --table-size="$2" prepare
}
now() { ctl reshard status --output json | field "$1"; }
cancel() {
  quietly ctl reshard cancel "$(now job)"
}

# Without load: the backfill, compared with dump and load.
prepare large "$rows" "s1, s2"
to_s3=(reshard start --rule large.sbtest1 'HASH (id) ON (s3)')
sql "CREATE DATABASE by_hand" "$(port_of s3)"
began=$EPOCHREALTIME
mariadb-dump --no-defaults -h127.0.0.1 -uroot -P"$(port_of s1)" --single-transaction large sbtest1 |
  mariadb --no-defaults -h127.0.0.1 -uroot -P"$(port_of s3)" by_hand
by_hand=$(seconds_since "$began")
half=$(sql "SELECT COUNT(*) FROM by_hand.sbtest1; DROP DATABASE by_hand" "$(port_of s3)")
began=$EPOCHREALTIME
quietly ctl "${to_s3[@]}"
awk "BEGIN { by_hand = $half / $by_hand; ours = $rows / $(seconds_since "$began")
  printf \"dump and load: %d rows/s; backfill and verification from two shards: %d rows/s, ratio %.2f\n\",
    by_hand, ours, ours / by_hand }"
cancel

# A throttled backfill, between two baseline runs without a job.
p99() {
  "${sysbench[@]}" oltp_read_write --mysql-db=large --table-size="$rows" --threads="$clients" --time="$seconds" \
    --percentile=99 run | awk '/99th/ { print $3 }'
}
first=$(p99)
quietly ctl "${to_s3[@]}" --work-percent-max "$percent" --no-wait
beside=$(p99) copied=$(now copied) stage=$(now stage)
cancel
last=$(p99)
awk -v stage="$stage" "BEGIN { printf \"p99 without a job: $first and $last ms; with --work-percent-max $percent: $beside ms, \" \
  \"%.2f of their mean ($copied rows copied, stage at the end %s)\n\", 2 * $beside / ($first + $last), stage }"
sql "DROP DATABASE large"

# Repeated cutovers and rollbacks of small tables, while another table on the same servers is not moved.
small=4000
prepare small $small "s1, s2"
prepare stays $small "s1, s2, s3"
sql "CREATE DATABASE bank; CREATE TABLE bank.account (id INT PRIMARY KEY, balance BIGINT NOT NULL) SHARD BY HASH (id) ON (s1, s2);
     INSERT INTO bank.account VALUES $(seq 1000 | sed 's/.*/(&,1000)/' | paste -sd,)"
ids_on() { sql "SELECT id FROM bank.account" "$(port_of "$1")" | paste -sd' '; }
start_load oltp_read_write oltp_read_write --mysql-db=small --table-size=$small --threads="$clients"
start_load transfers benches/transfer.lua --mysql-db=bank --db-ps-mode=disable --threads=2 \
  --left="$(ids_on s1)" --right="$(ids_on s2)"
start_load "updates of an unmoved table" oltp_update_non_index --mysql-db=stays --table-size=$small
# Direct clients show the latency caused by the servers and their disk rather than by the proxy.
for shard in s1 s2 s3; do
  sql "CREATE DATABASE direct" "$(port_of $shard)"
  quietly "${sysbench[@]}" oltp_read_write --mysql-port="$(port_of $shard)" --mysql-db=direct --table-size=$small prepare
done
start_load "direct updates on the servers" oltp_update_non_index --mysql-db=direct --table-size=$small \
  --mysql-port="$(port_of s1),$(port_of s2),$(port_of s3)" --threads=3 --rate=300
on='HASH (id) ON (s2, s3)'
for _ in $(seq $(((cutovers + 1) / 2))); do
  quietly ctl reshard start --rule small.sbtest1 "$on" --rule bank.account "$on" --auto
  wait_until pauses_are_recorded
  now pause_ms
  quietly ctl reshard rollback "$(now job)"
  ctl reshard history --output json | field pause_ms | sed -n 1p
done >"$dir/pauses"
aborted=$(ctl audit --limit 10000 | grep -c 'aborted a cutover attempt' || true)
sort -n "$dir/pauses" | awk -v aborted="$aborted" '{ ms[NR] = $1 } END {
  printf "%d cutovers: pause p50 %d ms, p99 %d ms; %d attempts aborted\n",
    NR, ms[int(NR * 0.5) + 1], ms[int(NR * 0.99) + 1], aborted }'
for load in oltp_read_write transfers "updates of an unmoved table" "direct updates on the servers"; do
  end_load "$load"
done
total=$(sql "SELECT SUM(balance) FROM bank.account") count=$(sql "SELECT COUNT(*) FROM small.sbtest1")
[ "$total $count" = "1000000 $small" ] || { echo "wrong total balance or row count: $total, $count"; exit 1; }
echo "total balance and row count are unchanged"
