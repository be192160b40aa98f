#!/usr/bin/env bash
# Measures commits per second and deadlocks for transactions that update a row by an id that is not the sharding key,
# on three shards. Alternates between the given binaries.
#
#   benches/by_id.sh BINARY...
#
# Needs: mariadb-server, sysbench. Everything on loopback.
set -euo pipefail
lua=$(dirname "$0")/by_id.lua dir=$(mktemp -d) binaries=("$@")
stop() {
  for n in "${!binaries[@]}"; do "${binaries[n]}" quickstart --stop --dir "$dir/$n" >/dev/null || true; done
  rm -rf "$dir"
}
trap stop EXIT
port() { echo $((24307 + 1000 * $1)); }
for n in "${!binaries[@]}"; do
  "${binaries[n]}" quickstart --shards 3 --dir "$dir/$n" --mysql-port "$(port "$n")" \
    --admin-port $(($(port "$n") + 1)) --no-demo --detach >/dev/null
  mariadb --no-defaults -h127.0.0.1 -P"$(port "$n")" -uroot -e "CREATE DATABASE sbtest; USE sbtest;
    CREATE TABLE o (id BIGINT AUTO_INCREMENT PRIMARY KEY, tenant INT, v INT DEFAULT 0) SHARD BY HASH (tenant);
    INSERT INTO o (tenant) SELECT seq % 100 FROM seq_1_to_20000"
done
for all_columns in off on; do for clients in 1 8; do for n in "${!binaries[@]}"; do
  sysbench "$lua" --mysql-host=127.0.0.1 --mysql-port="$(port "$n")" --mysql-user=root --mysql-db=sbtest \
    --all_columns=$all_columns --threads=$clients --time=4 run |
    awk -v what="all columns $all_columns, $clients clients, ${binaries[n]}" '
      /transactions:/ { rate = substr($3, 2) } /ignored errors:/ { errors = $3 }
      END { printf "%s: %.0f transactions/s, %d deadlocks\n", what, rate, errors }'
done; done; done
