#!/usr/bin/env bash
# Measures the cost of per-privilege shard accounts and of the stored code check, as ratios of alternating runs:
# - point selects and updates by 64 clients as 64 users with different privileges, against the same as one user;
# - the number of shard logins for these updates, which is independent of machine load;
# - INSERT into a table with a harmless trigger against one without, through the proxy and directly on the server.
#
#   benches/privileges.sh [-s seconds] [-r rounds] [-p connections to the shard] [-t]
#
# With -t, the privileges are granted on tables instead of databases.
#
# Needs: mariadb-server, sysbench, python3, target/release/shardwright (or BIN=directory). Everything on loopback.
set -euo pipefail
seconds=3 rounds=5 pool=64 users=64 object='*'
while getopts s:r:p:t o; do case $o in
  s) seconds=$OPTARG ;; r) rounds=$OPTARG ;; p) pool=$OPTARG ;; t) object=sbtest1 ;;
  *) exit 2 ;; esac; done
cd "$(dirname "$0")/.."
bin=${BIN:-$PWD/target/release}/shardwright
dir=$(mktemp -d)
port=23507
trap '"$bin" quickstart --stop --dir "$dir/q" >/dev/null || true; rm -rf "$dir"' EXIT
"$bin" quickstart --shards 1 --dir "$dir/q" --mysql-port $port --admin-port 23580 --no-demo --detach \
  --shard-option max-connections=1000 \
  --connections "$pool" >/dev/null
server=$(cat "$dir/q/shards/s1/port")
sql() { mariadb --no-defaults -h127.0.0.1 -P$port -uroot "$@"; }
bench() { # test database port more...
  sysbench "$1" --mysql-host=127.0.0.1 --mysql-db="$2" --mysql-port="$3" --tables=1 --table-size=20000 \
    --db-ps-mode=disable --time="$seconds" "${@:4}"
}
queries() { awk '/queries:/ { n += $2 } END { print n }'; }
for database in plain fired; do
  sql -e "CREATE DATABASE $database"
  bench oltp_insert $database $port --mysql-user=root prepare >/dev/null
done
sql fired -e "CREATE TRIGGER harmless BEFORE INSERT ON sbtest1 FOR EACH ROW SET NEW.k = NEW.k + 1"
for i in $(seq $users); do
  echo "CREATE DATABASE own$i; CREATE USER u$i IDENTIFIED BY 'p';"
  [ "$object" = '*' ] || echo "CREATE TABLE own$i.$object (id INT PRIMARY KEY);"
  echo "GRANT SELECT, INSERT, UPDATE, DELETE ON plain.$object TO u$i; GRANT SELECT ON own$i.$object TO u$i;"
done | sql
clients() { # test one|many: a process for each client in either case
  for i in $(seq $users); do
    [ "$2" = many ] || i=1
    bench "$1" plain $port --mysql-user="u$i" --mysql-password=p run &
  done | queries
}
reads() { clients oltp_point_select "$1"; }
updates() { clients oltp_update_non_index "$1"; }
inserts() { bench oltp_insert "$1" "$2" --mysql-user=root --threads=16 run | queries; }
logins() {
  mariadb --no-defaults -h127.0.0.1 -P"$server" -uroot -Ne "SELECT SUM(VARIABLE_VALUE) \
    FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME IN ('COM_ADMIN_COMMANDS', 'CONNECTIONS')"
}
reads many >/dev/null
updates many >/dev/null
before=$(logins) written=$(updates many)
echo "$users users: $(($(logins) - before)) logins for $written updates"
for _ in $(seq "$rounds"); do
  echo "$(reads many) $(reads one) $(inserts fired $port) $(inserts plain $port)" \
    "$(inserts fired "$server") $(inserts plain "$server") $(updates many) $(updates one)"
done | python3 -c "
import statistics, sys
rounds = [[int(n) for n in line.split()] for line in sys.stdin]
ratio = lambda at: statistics.median(r[at] / r[at + 1] for r in rounds)
print('$users users vs. one: reads %.2f, updates %.2f' % (ratio(0), ratio(6)))
print('INSERT with vs. without a trigger: %.2f through the proxy, %.2f on the server' % (ratio(2), ratio(4)))
"
