#!/usr/bin/env bash
# Runs a command beside a cluster in the production shape, and one plain server to compare it with. Each primary and
# the plain server commit durably and have a semi-synchronous replica. The two proxies have default settings.
#
#   [VARIABLE=VALUE...] benches/production_shape.sh mariadb|mysql COMMAND...
#   benches/production_shape.sh mysql benches/writes/scaling.py
#
#   BIN=target/release  the directory of shardwright and shardctl
#   SHARDS=3
#   REPLICAS=1          of each primary and of the plain server
#   PROXIES=2           1 or 2; variables such as SHARDWRIGHT_PROXY__WORKERS change their settings
#   SPARES=0            empty servers outside the cluster; the command gets their ports in SPARE_PORTS
#   SERVER_OPTIONS=     further options of all servers
#   NETWORK=direct      with `delayed`, the command can delay all traffic to the servers; see common/network.py
#   PORT=24400          the proxies have PORT and PORT + 1, their admin ports the next two, the plain server PORT + 10
#
# All ports are on loopback. The proxies and the plain server take root with the password that the command gets in
# PASSWORD, the other servers without one. Needs mariadb-server, and micromamba for MySQL 8.4.
set -euo pipefail
cd "$(dirname "$0")/.."
case ${1:-} in mariadb | mysql) flavor=$1 ;; *) sed -n '2,/^set/s/^# \?//p' "$0" >&2; exit 2 ;; esac
bin=$(realpath "${BIN:-target/release}")
mysql=${CARGO_TARGET_DIR:-target}/mysql-8.4
shards=${SHARDS:-3}
replicas=${REPLICAS:-1}
port=${PORT:-24400}
plain=$((port + 10))
export PASSWORD=benchmark
dir=$(mktemp -d)
trap 'kill -9 $(cat "$dir"/*.pid) 2>/dev/null || true; sleep 1; rm -rf "$dir"' EXIT

sql() { mariadb --no-defaults -h127.0.0.1 -uroot -N -P"$1" -e "$2" "${@:3}"; }
ctl() { "$bin/shardctl" --endpoint "127.0.0.1:$((port + 2))" --token-file "$dir/token" "$@"; }
primary_of() { echo $((plain + (replicas + 1) * $1)); }
replicas_of() { seq $(($(primary_of "$1") + 1)) $(($(primary_of "$1") + replicas)); }
retry() {
  for _ in $(seq 100); do "$@" >/dev/null 2>&1 && return; sleep 0.2; done
  "$@" || { tail -n 2 "$dir"/*.log >&2; exit 1; }
}
are_instances_ready() {
  ctl instance list --output json | python3 -c 'import json, sys; sys.exit(not all(i["ready"] for i in json.load(sys.stdin)))'
}
in_background() { # name, command
  "${@:2}" >"$dir/$1.log" 2>&1 &
  echo $! >"$dir/$1.pid"
  disown
}

options=(--log-bin=binlog --relay-log=relay --binlog-format=ROW --sync-binlog=1
  --character-set-server=utf8mb4 --innodb-buffer-pool-size=256M --max-connections=500)
read -ra more_options <<<"${SERVER_OPTIONS:-}"
options+=("${more_options[@]}")
start_mysql() { # port
  tests/servers/mysql.sh start "$mysql" "$dir/$1" "$1" "${options[@]}" --gtid-mode=ON \
    --enforce-gtid-consistency=ON --innodb-redo-log-capacity=100M --skip-replica-start \
    --plugin-load-add="semisync_source.so;semisync_replica.so;mysql_clone.so" >/dev/null
}
start_mariadb() { # port
  cp -a "$dir/new" "$dir/$1"
  PATH=$PATH:/usr/sbin in_background "$1" mariadbd --no-defaults --user="$(id -un)" --datadir="$dir/$1" --port="$1" \
    --bind-address=127.0.0.1 --socket="$dir/$1.sock" --server-id="$1" --log-slave-updates "${options[@]}"
}
replicate_mysql() { # ports of the primary and the replica
  sql "$2" "SET GLOBAL rpl_semi_sync_replica_enabled = ON; CHANGE REPLICATION SOURCE TO
    SOURCE_HOST = '127.0.0.1', SOURCE_PORT = $1, SOURCE_USER = 'replica', SOURCE_AUTO_POSITION = 1; START REPLICA"
  sql "$1" "SET GLOBAL rpl_semi_sync_source_enabled = ON"
}
replicate_mariadb() { # ports of the primary and the replica
  sql "$2" "SET GLOBAL rpl_semi_sync_slave_enabled = ON; CHANGE MASTER TO
    MASTER_HOST = '127.0.0.1', MASTER_PORT = $1, MASTER_USER = 'replica', MASTER_USE_GTID = slave_pos; START REPLICA"
  sql "$1" "SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC, rpl_semi_sync_master_enabled = ON"
}
start_proxy() { # 0 or 1
  cat >"$dir/p$1.toml" <<END
[proxy]
listen = "127.0.0.1:$((port + $1))"
[admin]
listen = "127.0.0.1:$((port + 2 + $1))"
token_file = "$dir/token"
[meta]
endpoints = ["127.0.0.1:$((port + 4))"]
token_file = "$dir/token"
dir = "$dir/p$1"
[[users]]
name = "root"
$(printf %s "$PASSWORD" | "$bin/shardwright" hash-password)
END
  for n in $(seq "$shards"); do
    printf '[[shards]]\nname = "s%s"\nhost = "127.0.0.1"\nport = %s\nmanager_user = "root"\n' "$n" "$(primary_of "$n")"
  done >>"$dir/p$1.toml"
  in_background "p$1" "$bin/shardwright" proxy --config "$dir/p$1.toml"
  retry sql $((port + $1)) "DO 1" -p$PASSWORD
}
# Processes that start afterwards reach the servers through a forwarder.
delay_network() { # last port
  export DELAY_FILE=$dir/delay
  echo 0 >"$DELAY_FILE"
  in_background network benches/common/network.py "$plain" "$1" "$dir/redirect.so"
  retry test -e "$dir/redirect.so"
  export LD_PRELOAD=$dir/redirect.so
}

if [ "$flavor" = mysql ]; then
  tests/servers/mysql.sh get "$mysql" 8.4
else
  mariadb-install-db --no-defaults --datadir="$dir/new" --skip-test-db \
    --auth-root-authentication-method=normal >/dev/null
fi
first_spare=$(primary_of $((shards + 1)))
last=$((first_spare + ${SPARES:-0} - 1))
servers=$(seq $plain $last)
[ "${NETWORK:-direct}" = direct ] || delay_network $last
for server in $servers; do "start_$flavor" "$server" & done
wait
for server in $servers; do retry sql "$server" "DO 1"; done
for n in $(seq 0 "$shards"); do
  sql "$(primary_of "$n")" "CREATE USER replica@localhost; GRANT REPLICATION SLAVE ON *.* TO replica@localhost"
  for replica in $(replicas_of "$n"); do "replicate_$flavor" "$(primary_of "$n")" "$replica"; done
done
sql $plain "DROP USER IF EXISTS root@'127.0.0.1'; ALTER USER root@localhost IDENTIFIED BY '$PASSWORD'"
(umask 077 && od -An -N16 -tx1 /dev/urandom | tr -d ' ' >"$dir/token")
in_background meta "$bin/shardwright" meta --init --id 1 --dir "$dir/meta" --listen "127.0.0.1:$((port + 4))" \
  --token-file "$dir/token"
for n in $(seq 0 $((${PROXIES:-2} - 1))); do start_proxy "$n"; done
# No replica becomes ready while one that is not added yet acknowledges commits.
for n in $(seq "$shards"); do
  for replica in $(replicas_of "$n"); do ctl instance add "s$n" 127.0.0.1 --port "$replica" --no-wait >/dev/null; done
done
retry are_instances_ready
[ "${NETWORK:-direct}" = direct ] || unset LD_PRELOAD
BIN=$bin PORT=$port SPARE_PORTS=$(seq "$first_spare" $last) PYTHONPATH=$PWD/benches${PYTHONPATH:+:$PYTHONPATH} \
  SHARDWRIGHT_ENDPOINT=127.0.0.1:$((port + 2)) SHARDWRIGHT_TOKEN_FILE=$dir/token "${@:2}"
