#!/usr/bin/env bash
# Measures the cost of an atomic commit on two shards. Alternates transfers (two updates and COMMIT) between two shards in
# each transaction mode, on one shard, and with client-side XA directly on both servers. Prints transactions per second,
# transaction and COMMIT latency, and the proxy's CPU per transaction.
#
#   benches/transfer.sh [rounds, default 5] [seconds each, default 5] [clients, default 16]
#
# FLUSH=2 lets the servers commit without waiting for the disk (innodb_flush_log_at_trx_commit=2, sync_binlog=0).
set -euo pipefail
rounds=${1:-5} seconds=${2:-5} clients=${3:-16}
cd "$(dirname "$0")/.."
bin=$PWD/target/release/shardwright
dir=$(mktemp -d)
port=24207 admin=24280
trap '"$bin" quickstart --stop --dir "$dir/q" >/dev/null || true; rm -rf "$dir"' EXIT
flush=${FLUSH:-1}
"$bin" quickstart --shards 2 --dir "$dir/q" --mysql-port $port --admin-port $admin --no-demo --detach \
  --shard-option "innodb-flush-log-at-trx-commit=$flush" --shard-option "sync-binlog=$((flush == 1))" >/dev/null
sql() { mariadb --no-defaults -h127.0.0.1 -P$port -uroot -N "$@"; }
sql -e "CREATE DATABASE bank"
# Compensating mode has its own table, because its triggers persist and would slow down the other modes.
for table in account guarded; do
  sql bank -e "CREATE TABLE $table (id INT PRIMARY KEY, balance BIGINT NOT NULL) SHARD BY HASH (id)"
  { echo -n "INSERT INTO $table VALUES "; seq 1 20000 | sed 's/.*/(&,1000)/' | paste -sd,; } | sql bank
done
of() { mariadb --no-defaults -S "$(find "$dir/q/shards/$1" -name '*.sock' | head -1)" -uroot -N bank \
  -e "SELECT id FROM account LIMIT 8000" | paste -sd' '; }
left=$(of s1) right=$(of s2)
port_of() { mariadb --no-defaults -S "$(find "$dir/q/shards/$1" -name '*.sock' | head -1)" -uroot -N -e "SELECT @@port"; }
shards=$(port_of s1),$(port_of s2)
pid=$(cat "$dir"/q/proxy/pid 2>/dev/null || pgrep -f "$dir/q" | head -1)
cpu() { awk '{ print ($14 + $15) * 10000 }' "/proc/$pid/stat"; }
transfer() { # name mode apart [table]
  local before after out port=$port
  [ "$2" != by_hand ] || port=$shards
  before=$(cpu)
  out=$(sysbench benches/transfer.lua --db-driver=mysql --mysql-host=127.0.0.1 --mysql-port="$port" --mysql-user=root \
    --mysql-db=bank --db-ps-mode=disable --threads="$clients" --time="$seconds" --percentile=99 \
    --mysql-ignore-errors=1213,1205 --mode="$2" --apart="$3" --table="${4:-account}" \
    --left="$left" --right="$right" run)
  after=$(cpu)
  awk -v name="$1" -v cpu=$((after - before)) '
    /transactions:/ { n = $2; gsub(/[(]/, "", $3); rate = $3 }
    /avg:/ { avg = $2 } /99th/ { p99 = $3 } /^commit/ { commit += $2; clients++ }
    END { printf "%s %.0f %.2f %.2f %.0f %.2f\n", name, rate, avg, p99, cpu / n, commit / clients / 1000 }' <<<"$out"
}
# A transaction left open on a participant disables the lock-check bypass, as a steady stream of them would.
with_lock_record() {
  { echo "SET shardwright_transaction_mode = compensating; BEGIN;"
    echo "UPDATE guarded SET balance = balance + 1 WHERE id = ${left%% *};"
    echo "UPDATE guarded SET balance = balance - 1 WHERE id = ${right%% *};"
    left=${right#* } right=${right#* } transfer with_row_locks auto off guarded >&3
  } 3>&4 | sql bank
} 4>&1
for _ in $(seq "$rounds"); do
  transfer best_effort best_effort on
  transfer xa xa on
  transfer compensating compensating on guarded
  transfer by_hand by_hand on
  # The second shard now has the compensating mode's triggers; the first, always the coordinator, has none.
  left=$right transfer with_triggers auto off guarded
  left=$right transfer one_shard auto off
  with_lock_record
done >"$dir/results"
median() { sort -n | sed -n "$(((rounds + 1) / 2))p"; }
all() { awk -v n="$1" -v c="$2" '$1 == n { print $c }' "$dir/results"; }
# Median of the per-round ratios, because a machine's speed changes between rounds.
to() { paste <(all "$name" 2) <(all "$1" 2) | awk '{ printf "%.2f\n", $1 / $2 }' | median; }
of() { all "$name" "$1" | median; }
row() { printf '%-14s %8s %12s %8s %10s %8s %8s %13s %13s\n' "$@"; }
row transfers "per s" "vs one shard" "vs b.e." "vs by hand" "avg ms" "p99 ms" "COMMIT p50 ms" "proxy CPU us"
for name in one_shard with_triggers with_row_locks best_effort xa compensating by_hand; do
  row "$name" "$(of 2)" "$(to one_shard)" "$(to best_effort)" "$(to by_hand)" "$(of 3)" "$(of 4)" "$(of 6)" \
    "$([ $name = by_hand ] && echo - || of 5)"
done
total=$(sql bank -e "SELECT (SELECT SUM(balance) FROM account) + (SELECT SUM(balance) FROM guarded)")
[ "$total" = 40000000 ] || { echo "wrong total balance: $total"; exit 1; }
