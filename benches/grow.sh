#!/usr/bin/env bash
# Scales from two shards to four and back under sysbench load, with the two commands that the quickstart prints. Reports
# their duration, cutover pauses and client errors, and checks that the rows are unchanged.
#
#   [BIN=target/release] benches/grow.sh [-r rows in each of two tables] [-c clients]
#
# Needs: mariadb-server, sysbench, $BIN/{shardwright,shardctl}. Everything on loopback.
set -euo pipefail
rows=100000 clients=4
while getopts r:c: o; do case $o in
  r) rows=$OPTARG ;; c) clients=$OPTARG ;;
  *) exit 2 ;; esac; done
port=23407 admin=23480
source "$(dirname "$0")/reshard_common.sh"

quietly quickstart --shards 2 --mysql-port $port --admin-port $admin --detach
sql "CREATE DATABASE sbtest"
for table in sbtest1 sbtest2; do sql "CREATE SHARDING RULE FOR sbtest.$table HASH (id)"; done
# Generated ids of a sharded table have gaps, which the load would fill.
oltp=(oltp_read_write --mysql-db=sbtest --table-size="$rows" --auto_inc=off)
quietly "${sysbench[@]}" "${oltp[@]}" --tables=2 --threads=2 prepare

# The load changes the values of the first table but not its ids; the second table is unchanged.
checksum() {
  sql "SELECT COUNT(*), SUM(CRC32(id)) FROM sbtest.sbtest1;
       SELECT COUNT(*), SUM(CRC32(CONCAT_WS('|', id, k, c, pad))) FROM sbtest.sbtest2"
}
before=$(checksum)

step() { # name, shards afterwards, command
  local began=$EPOCHREALTIME known took pauses counts=
  known=$(ctl reshard history --output json | field job | wc -l)
  "${@:3}" >/dev/null # its notes and progress bars go to the terminal
  took=$(seconds_since "$began")
  wait_until pauses_are_recorded
  # The history is sorted newest first.
  pauses=$(ctl reshard history --output json | field pause_ms | head -n "-$known" | grep -v null | sort -n)
  for n in $(seq "$2"); do counts+=" $(sql "SELECT COUNT(*) FROM sbtest.sbtest2" "$(port_of "s$n")")"; done
  [ "$(ctl shard list --output json | field name | wc -l)" = "$2" ] || { ctl shard list; exit 1; }
  [ "$(checksum)" = "$before" ] || { echo "$1: the rows differ" >&2; exit 1; }
  echo "$1: $took s; $(wc -l <<<"$pauses") cutovers, longest pause $(tail -1 <<<"$pauses") ms;" \
    "checksums match; rows per shard:$counts"
}

start_load oltp_read_write "${oltp[@]}" --tables=1 --threads="$clients"
sleep 2
step "2 -> 4" 4 quickstart --add-shards 2 --spread
step "4 -> 2" 2 ctl shard remove s3 s4 --drain --yes
sleep 2
end_load oltp_read_write
