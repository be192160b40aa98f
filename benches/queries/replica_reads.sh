#!/usr/bin/env bash
# Measures read scalability and the switchover pause on one shard with two replicas.
# Reads: point selects on the primary alone and on all three instances, alternating. Each server is capped at the same
# small CPU share, so that a few cores suffice. Results are means over the rounds.
# Switchover: the longest autocommit update during each switchover, without the caps. The load is paced, because a
# switchover waits for a replica that keeps up.
#
#   [BIN=target/release] benches/replicas.sh [-p percent of a CPU for each server] [-s seconds] [-r rounds] [-c clients]
#
# Needs: root, mariadb-server, sysbench, $BIN/{shardwright,shardctl}. Everything on loopback.
set -euo pipefail
percent=15 seconds=3 rounds=8 clients=48
while getopts p:s:r:c: o; do case $o in
  p) percent=$OPTARG ;; s) seconds=$OPTARG ;; r) rounds=$OPTARG ;; c) clients=$OPTARG ;;
  *) exit 2 ;; esac; done
port=23307 admin=23080
source "$(dirname "$0")/reshard_common.sh"
source benches/cpu_cap.sh
servers=(shards/s1 replicas/s1-2 replicas/s1-3)
uncap() { for server in "${servers[@]}"; do free "${server#*/}"; done; }
trap 'uncap; stop' EXIT

quietly quickstart --shards 1 --replicas 2 --mysql-port $port --admin-port $admin --no-demo --detach
sql "CREATE DATABASE sbtest; CREATE SHARDING RULE FOR sbtest.sbtest1 HASH (id) ON (s1);
  CREATE USER reader IDENTIFIED BY 'reader'; GRANT SELECT ON sbtest.* TO reader"
table=(--tables=1 --table-size=10000)
quietly "${sysbench[@]}" "${table[@]}" oltp_point_select prepare
reads() { # read preference
  quietly ctl user set reader --reads "$1"
  # Replicas serve nothing until they have applied what preceded a catalog change.
  sleep 1
  "${sysbench[@]}" "${table[@]}" --mysql-user=reader --mysql-password=reader --threads="$clients" --time="$seconds" \
    oltp_point_select run | awk '/transactions:/ { gsub(/\(/, "", $3); print $3 }'
}

reads any >/dev/null
for server in "${servers[@]}"; do cap "${server#*/}" "$(cat "$dir/q/$server/pid")" "$percent"; done
for _ in $(seq "$rounds"); do echo "$(reads primary) $(reads any)"; done |
  awk '{ alone += $1; all += $2 }
    END { printf "point selects: primary %.0f/s, primary and two replicas %.0f/s, %.2fx\n", alone / NR, all / NR, all / alone }'
uncap

is_protected() { [ "$(ctl instance list --output json | field confirmed | grep -c true)" = 2 ]; }
for _ in $(seq "$rounds"); do
  wait_until is_protected
  start_load switchover "${table[@]}" --threads=4 --rate=200 --mysql-ignore-errors=off oltp_update_non_index
  sleep 1
  quietly ctl shard switchover s1 --yes
  sleep 2
  end_load switchover
done
