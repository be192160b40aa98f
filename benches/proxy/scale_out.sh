#!/usr/bin/env bash
# Measures proxy scalability: point selects through one proxy and through two, alternating. Each proxy is capped at
# the same small CPU share, so that a few cores suffice. Results are means over the rounds.
#
#   [BIN=target/release] benches/proxies.sh [-p percent of a CPU for each proxy] [-s seconds] [-r rounds] [-c clients for each proxy]
#
# Needs: root, mariadb-server, sysbench, $BIN/{shardwright,shardctl}. Everything on loopback.
set -euo pipefail
percent=10 seconds=3 rounds=8 clients=24
while getopts p:s:r:c: o; do case $o in
  p) percent=$OPTARG ;; s) seconds=$OPTARG ;; r) rounds=$OPTARG ;; c) clients=$OPTARG ;;
  *) exit 2 ;; esac; done
port=23307 admin=23080
source "$(dirname "$0")/reshard_common.sh"
source benches/cpu_cap.sh
trap 'free p1; free p2; stop' EXIT

quietly quickstart --meta 1 --shards 2 --mysql-port $port --admin-port $admin --no-demo --detach
sql "CREATE DATABASE sbtest; CREATE SHARDING RULE FOR sbtest.sbtest1 HASH (id);
  CREATE USER reader IDENTIFIED BY 'reader'; GRANT SELECT ON sbtest.* TO reader"
table=(--tables=1 --table-size=10000)
quietly "${sysbench[@]}" "${table[@]}" oltp_point_select prepare

is_ready() { mariadb --no-defaults -h127.0.0.1 -P"$1" -ureader -preader -e "DO 1" 2>/dev/null; }
for n in 1 2; do
  cat >"$dir/p$n.toml" <<END
[proxy]
listen = "127.0.0.1:$((port + n))"
workers = 1
[admin]
listen = "127.0.0.1:$((admin + n))"
[meta]
endpoints = ["127.0.0.1:$(cat "$dir/q/meta/n1/port")"]
token_file = "$dir/q/token"
dir = "$dir/p$n"
END
  for shard in s1 s2; do
    printf '[[shards]]\nname = "%s"\nhost = "127.0.0.1"\nport = %s\nmanager_user = "root"\n' $shard "$(port_of $shard)"
  done >>"$dir/p$n.toml"
  "$bin/shardwright" proxy --config "$dir/p$n.toml" 2>"$dir/p$n.log" &
  loads[p$n]=$!
  wait_until is_ready $((port + n))
  cap p$n "${loads[p$n]}" "$percent"
done

reads() { # numbers of the proxies
  for n; do
    sysbench oltp_point_select --mysql-host=127.0.0.1 --mysql-port=$((port + n)) --mysql-user=reader \
      --mysql-password=reader "${table[@]}" --threads="$clients" --time="$seconds" run &
  done | awk '/transactions:/ { gsub(/\(/, "", $3); sum += $3 } END { print sum }'
}
reads 1 2 >/dev/null
for round in $(seq "$rounds"); do echo "$(reads $((1 + round % 2))) $(reads 1 2)"; done |
  awk '{ one += $1; two += $2 }
    END { printf "point selects: one proxy %.0f/s, two proxies %.0f/s, %.2fx\n", one / NR, two / NR, two / one }'
