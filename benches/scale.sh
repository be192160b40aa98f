#!/usr/bin/env bash
# Do writes grow with the shards? Each shard's server gets the same small part of a CPU, so that few cores show it:
# oltp_insert on 1, 2 and 3 shards, grown by redistribution, beside the same servers without a proxy (each with clients
# of its own, and with clients that choose a server for each row); and transactions of two inserts, which mostly cross
# shards. All take turns in each round, since a machine's speed drifts by more than what is to be measured;
# figures are means of the rounds.
#
#   [BIN=target/release] benches/scale.sh [-p percent of a CPU for each server] [-s seconds] [-r rounds] [-c clients for each shard]
#
# Needs: root, mariadb-server, sysbench, $BIN/{shardwright,shardctl}. Everything on loopback.
set -euo pipefail
percent=15 seconds=2 rounds=24 clients=24
while getopts p:s:r:c: o; do case $o in
  p) percent=$OPTARG ;; s) seconds=$OPTARG ;; r) rounds=$OPTARG ;; c) clients=$OPTARG ;;
  *) exit 2 ;; esac; done
port=23307 admin=23080
source "$(dirname "$0")/moving.sh"
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then cgroups=/sys/fs/cgroup; else cgroups=/sys/fs/cgroup/cpu; fi
# Gives a process so many percent of one CPU, in short periods, so that its pauses are short.
cap() {
  local group=$cgroups/shardwright_scale_$1 quota=$((200 * $3))
  mkdir -p "$group"
  if [ -e "$cgroups/cgroup.controllers" ]; then
    echo +cpu >"$cgroups/cgroup.subtree_control" 2>/dev/null || true
    echo "$quota 20000" >"$group/cpu.max"
  else
    echo -1 >"$group/cpu.cfs_quota_us"
    echo 20000 >"$group/cpu.cfs_period_us"
    [ "$3" = 0 ] || echo $quota >"$group/cpu.cfs_quota_us"
  fi
  echo "$2" >"$group/cgroup.procs"
}
free() {
  local group=$cgroups/shardwright_scale_$1
  [ -d "$group" ] || return 0
  while read -r p; do echo "$p" >"$cgroups/cgroup.procs" || true; done <"$group/cgroup.procs"
  rmdir "$group" || true
}
trap 'for n in 1 2 3; do free s$n; done; stop' EXIT

quietly quickstart --shards 1 --mysql-port $port --admin-port $admin --no-demo --detach
bench() { # test, port, database, clients, command
  sysbench "$1" --mysql-host=127.0.0.1 --mysql-port="$2" --mysql-user=root --mysql-db="$3" --tables=1 \
    --table-size=1000 --threads="$4" --time="$seconds" "$5"
}
rate() { awk '/transactions:/ { gsub(/\(/, "", $3); sum += $3 } END { print sum }'; }

quietly "$bin/shardwright" quickstart --add-shards 2 --dir "$dir/q" --admin-port $admin
# Each table begins on the first shard, when the others have left it: tables that are placed alike move together.
for n in 3 2 1; do
  for db in inserts$n pairs$n; do
    sql "CREATE DATABASE $db; CREATE SHARDING RULE FOR $db.sbtest1 HASH (id) ON (s1)"
    quietly bench oltp_insert $port "$db" 1 prepare
  done
  [ $n -gt 1 ] || break
  quietly ctl reshard start --rule inserts$n.sbtest1 "HASH (id) ON ($(seq -s, -f 's%g' $n))" --auto --wait
  quietly ctl reshard finish "$(ctl reshard status --output json | field job)" --yes
  wait_until is_over
done
for n in 1 2 3; do
  for i in $(seq $n); do
    sql "CREATE DATABASE alone$n" "$(port_of "s$i")"
    quietly bench oltp_insert "$(port_of "s$i")" alone$n 1 prepare
  done
  cap s$n "$(cat "$dir/q/shards/s$n/pid")" "$percent"
done

inserts() { bench oltp_insert $port "inserts$1" $((clients * $1)) run | rate; }
pairs() { bench benches/two_inserts.lua $port "pairs$1" $((clients * $1)) run | rate; }
routed() {
  bench benches/routed_insert.lua "$(for i in $(seq "$1"); do port_of "s$i"; echo; done | xargs | tr ' ' ,)" "alone$1" \
    $((clients * $1)) run | rate
}
alone() {
  for i in $(seq "$1"); do bench oltp_insert "$(port_of "s$i")" "alone$1" "$clients" run >"$dir/alone$i" & done
  wait
  for i in $(seq "$1"); do cat "$dir/alone$i"; done | rate
}
for round in $(seq "$rounds"); do
  for n in 1 2 3; do
    [ $((round % 2)) = 0 ] && order="inserts alone routed" || order="routed alone inserts"
    for kind in $order; do echo "$round $kind $n $($kind $n)"; done
  done
done >"$dir/rates"
# Last: a server has their rows to clear away afterwards.
for round in $(seq $(((rounds + 5) / 6))); do
  for n in 1 2 3; do echo "$round pairs $n $(pairs $n)"; done
done >>"$dir/rates"

# The error is that of the ratio's mean, from how the rounds differ.
awk '{ rate[$1, $2, $3] = $4; sum[$2, $3] += $4; rounds[$2] = $1 }
  function mean(kind, n) { return sum[kind, n] / rounds[kind] }
  function factor(kind, n) { return mean(kind, n) / mean(kind, 1) }
  function share(round, n) { return rate[round, "inserts", n] / rate[round, "alone", n] }
  END {
    printf "%-6s %18s %7s %14s %7s %6s %6s %18s %7s %14s %7s\n", "shards", "through the proxy", "factor", "servers alone", "factor",
      "ratio", "error", "routed by clients", "factor", "two inserts", "factor"
    for (n = 1; n <= 3; n++) {
      ratio = factor("inserts", n) / factor("alone", n)
      squares = 0
      for (round = 1; round <= rounds["alone"]; round++) squares += (share(round, n) / share(round, 1) - ratio) ^ 2
      printf "%-6s %16.0f/s %7.2f %12.0f/s %7.2f %6.2f %6.2f %16.0f/s %7.2f %12.0f/s %7.2f\n", n, mean("inserts", n), factor("inserts", n),
        mean("alone", n), factor("alone", n), ratio, sqrt(squares) / rounds["alone"], mean("routed", n), factor("routed", n),
        mean("pairs", n), factor("pairs", n)
    }
  }' "$dir/rates"
