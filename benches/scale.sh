#!/usr/bin/env bash
# Measures write scalability. Each shard's server is capped at the same small CPU share, so that a few cores suffice.
# Runs oltp_insert on 1, 2 and 3 shards (grown by resharding) and on the same servers without a proxy, both with
# dedicated clients and with client-side routing. Also runs two-insert transactions, which are mostly distributed.
# Each round alternates between all cases, because a machine's speed drifts by more than the effect being measured.
# Results are means over the rounds.
#
#   [BIN=target/release] benches/scale.sh [-p percent of a CPU for each server] [-s seconds] [-r rounds] [-c clients for each shard]
#                                         [-R replicas of each shard, capped like their primary]
#
# Needs: root, mariadb-server, sysbench, $BIN/{shardwright,shardctl}. Everything on loopback.
set -euo pipefail
percent=15 seconds=2 rounds=24 clients=24 replicas=0
while getopts p:s:r:c:R: o; do case $o in
  p) percent=$OPTARG ;; s) seconds=$OPTARG ;; r) rounds=$OPTARG ;; c) clients=$OPTARG ;; R) replicas=$OPTARG ;;
  *) exit 2 ;; esac; done
port=23307 admin=23080
source "$(dirname "$0")/reshard_common.sh"
source benches/cpu_cap.sh
servers() { for server in "$dir"/q/{shards,replicas}/s*; do [ ! -d "$server" ] || echo "$server"; done; }
trap 'for server in $(servers); do free "${server##*/}"; done; stop' EXIT

quietly quickstart --shards 1 --replicas "$replicas" --mysql-port $port --admin-port $admin --no-demo --detach
bench() { # test, port, database, clients, command
  sysbench "$1" --mysql-host=127.0.0.1 --mysql-port="$2" --mysql-user=root --mysql-db="$3" --tables=1 \
    --table-size=1000 --threads="$4" --time="$seconds" "$5"
}
rate() { awk '/transactions:/ { gsub(/\(/, "", $3); sum += $3 } END { print sum }'; }

quietly "$bin/shardwright" quickstart --add-shards 2 --dir "$dir/q" --admin-port $admin
# Create each table on the first shard only after the others have moved: tables with the same placement move together.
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
done
for server in $(servers); do cap "${server##*/}" "$(cat "$server/pid")" "$percent"; done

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
# These run last, because the servers must purge their rows afterwards.
for round in $(seq $(((rounds + 5) / 6))); do
  for n in 1 2 3; do echo "$round pairs $n $(pairs $n)"; done
done >>"$dir/rates"

# "error" is the standard error of the mean ratio over the rounds.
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
