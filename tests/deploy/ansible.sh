#!/usr/bin/env bash
# The soak part `ansible`, which needs root. Arguments select among these parts:
#   lint            ansible-lint
#   mysql, mariadb  --check, zones, a backup schedule and a restart of the servers, on two test hosts with that server
#   upgrade         installs, upgrades and scales out four hosts, under transfers through HikariCP and haproxy
# SHARDWRIGHT_PREVIOUS names a directory with the binaries to upgrade from; the default is the previous release.
set -euo pipefail
cd "$(dirname "$0")/../.."
PATH=$PATH:/usr/sbin
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
tools=$target/ansible
logs=$target/test-logs/ansible
work=$target/tmp/ansible
secrets=$work/secrets
current=${BINARIES:-$target/debug}
mysql=$target/mysql-8.4
# shellcheck source=tests/deploy/hosts.sh
. tests/deploy/hosts.sh

fail() {
  echo "FAILED: $*; the logs are in $logs" >&2
  exit 1
}

# eventually DESCRIPTION COMMAND...
eventually() {
  local deadline=$((SECONDS + 180))
  until "${@:2}" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "timed out waiting until $1"
    sleep 0.5
  done
}

install_ansible() {
  [ ! -x "$tools/bin/ansible-lint" ] || return 0
  python3 -m venv "$tools"
  "$tools/bin/pip" install --quiet 'ansible-core>=2.19,<2.20' 'ansible-lint==26.11.0'
}

lint() (
  cd deploy/ansible
  PATH=$tools/bin:$PATH LC_ALL=C.UTF-8 ansible-lint --offline --strict --profile production </dev/null
)

build_transfers() {
  for jar in com.zaxxer:HikariCP:6.2.1 org.slf4j:slf4j-api:1.7.36 com.mysql:mysql-connector-j:9.1.0; do
    [ -f "$tools/java/$(cut -d: -f2- <<<"$jar" | tr : -).jar" ] ||
      mvn -q dependency:copy -Dartifact=$jar -DoutputDirectory="$tools/java"
  done
  javac -cp "$tools/java/*" -d "$tools/java" tests/deploy/Transfers.java
}

build_previous_package() {
  local previous
  previous=${SHARDWRIGHT_PREVIOUS:-$(tests/previous_release.sh)}
  GZIP_LEVEL=1 BINARIES=$previous DIST=$tools/old deploy/package/build.sh >/dev/null
}

# A package that claims to be from the distant future.
future_package() {
  mkdir -p "$work"/future/{DEBIAN,usr/bin}
  dpkg-deb --field "$new" >"$work/future/DEBIAN/control"
  install /dev/stdin "$work/future/usr/bin/shardwright" <<'END'
#!/bin/sh
echo '{"version": "99.0.0", "build": "99.0.0", "format": 99, "oldest_format": 98}'
END
  dpkg-deb --build "$work/future" "$work/future.deb" >/dev/null
}

write_inventory() {
  cat >"$work/inventory.ini" <<END
[all:vars]
ansible_user=root
ansible_python_interpreter=/usr/bin/python3
ansible_ssh_common_args=$(ssh_options)
shardwright_load_balancer=10.77.0.254
shardwright_proxy_config={"proxy": {"workers": 1, "shutdown_delay_s": 3}}
shardwright_server_config={"innodb_log_file_size": "16M"}

[metadata]
10.77.0.1 shardwright_node_id=1
10.77.0.2 shardwright_node_id=2
10.77.0.3 shardwright_node_id=3

[proxies]
10.77.0.1
10.77.0.2

[shards]
10.77.0.1 shardwright_shard=s1
10.77.0.2 shardwright_shard=s1
10.77.0.3 shardwright_shard=s2
END
}

# play NAME PLAYBOOK PACKAGE [OPTION...]
play() {
  echo "$SECONDS s: $1"
  log=$logs/${1// /-}.log
  ANSIBLE_CONFIG=deploy/ansible/ansible.cfg ANSIBLE_HOME=$work/ansible LC_ALL=C.UTF-8 \
    timeout 1800 "$tools/bin/ansible-playbook" -i "${inventory:-$work/inventory.ini}" \
    "deploy/ansible/$2.yml" -e "shardwright_package=$3" "${@:4}" </dev/null >"$log" 2>&1
}

succeeds() {
  play "$@" || { tail -40 "$log"; fail "$1"; }
}

changes_nothing() {
  succeeds "$@"
  ! grep 'changed=[1-9]' "$log" || fail "$1 changed something"
}

# said TEXT: the last playbook has printed this.
said() {
  tr -s ' \n' ' ' <"$log" | grep -F "$1" >/dev/null || { tail -40 "$log"; fail "$log does not say: $1"; }
}

# stops REASON PLAY_ARGUMENT...
stops() {
  ! play "${@:2}" || fail "$2 was accepted"
  said "$1"
  [ -z "${transfers:-}" ] || is_serving
}

# refuses REASON PLAY_ARGUMENT...: stops before it changes anything.
refuses() {
  stops "$@"
  ! grep 'changed=[1-9]' "$log" || fail "$2 changed something"
}

ctl() {
  timeout 600 "$current/shardctl" --endpoint 10.77.0.1:8080,10.77.0.2:8080 --tls-ca "$secrets/ca.pem" \
    --token-file "$secrets/admin.token" "$@"
}

# sql ADDRESS STATEMENTS
sql() {
  MYSQL_PWD=$(cat "$secrets/dba.password") timeout 120 mariadb --no-defaults --host "$1" --port 3307 \
    --user dba --ssl-ca "$secrets/ca.pem" --ssl-verify-server-cert --skip-column-names --execute "$2"
}

start_transfers() {
  # The example in the manual, with the addresses of the test hosts.
  # shellcheck disable=SC2016
  sed -n '/^```haproxy/,/^```$/{/```/d;p}' docs/guides/install.md |
    sed "s/10\.0\.0\./10.77.0./; s|/etc/haproxy/shardwright-ca.pem|$secrets/ca.pem|" \
      >"$work/haproxy.cfg"
  echo "  server proxy4 10.77.0.4:3307" >>"$work/haproxy.cfg"
  haproxy -db -f "$work/haproxy.cfg" >"$logs/haproxy.log" 2>&1 &
  eventually "haproxy finds a proxy" sql 10.77.0.254 "SELECT 1"
  sql 10.77.0.254 "CREATE DATABASE bank; USE bank;
    CREATE TABLE accounts (id INT PRIMARY KEY, balance INT, debits INT) SHARD BY HASH (id);
    CREATE TABLE currencies (code CHAR(3) PRIMARY KEY) SHARD BY REFERENCE; INSERT INTO currencies VALUES ('EUR')"
  touch "$work/slow"
  java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$tools/java:$tools/java/*" Transfers \
    "jdbc:mysql://10.77.0.254:3307/bank?sslMode=REQUIRED" dba "$(cat "$secrets/dba.password")" "$work" \
    >"$logs/transfers.log" 2>&1 &
  transfers=$!
  is_serving
}

commits() { grep -c '^committed' "$logs/transfers.log" || true; }
has_commits() { [ "$(commits)" -ge "$1" ]; }

is_serving() {
  eventually "transfers commit" has_commits $(($(commits) + 5))
  ! grep -m5 BROKEN "$logs/transfers.log" || fail "a transaction broke"
}

# runs N SERVICE PACKAGE
runs() {
  local wanted
  wanted=$(dpkg-deb --ctrl-tarfile "$3" | tar -xO ./md5sums | grep bin/shardwright | cut -c1-32)
  on "$1" "md5sum /proc/\$(systemctl show -p MainPID --value shardwright-$2)/exe" | grep -q "$wanted" ||
    fail "shardwright-$2 on host $1 does not run $3"
}

start_hosts() {
  start_network
  create_data_directory
  for n in $hosts; do start_host "$n"; done
  for n in $hosts; do eventually "host $n has booted" on "$n" true; done
}

check_install() {
  succeeds "install" install "$old"
  [ "$(ctl --output json instance list | grep -c '"ready": *true')" = 3 ] || fail "an instance is not ready"
  eventually "the proxy has created its history" on 1 "test -d /var/lib/shardwright/proxy/history"
  start_transfers
  changes_nothing "second install" install "$old"
}

check_bad_input() {
  sed 's/node_id=3/node_id=2/' "$work/inventory.ini" >"$work/wrong.ini"
  inventory=$work/wrong.ini refuses "needs a shardwright_node_id of its own" "duplicate id" install "$old"
  sed 's/node_id=3/node_id=4/' "$work/inventory.ini" >"$work/wrong.ini"
  inventory=$work/wrong.ini refuses "cannot become 4=" "changed id" install "$old"
  sed '$a 10.77.0.9 shardwright_shard=s9' "$work/inventory.ini" >"$work/wrong.ini"
  inventory=$work/wrong.ini refuses "UNREACHABLE" "unreachable host" upgrade "$new"
  refuses "another cluster's CA" "lost secrets" install "$old" -e "shardwright_secrets=$work/other"
  refuses "Run upgrade.yml first" "install of another build" install "$new"
  future_package
  refuses "Upgrade to a version in between" "skipped version" upgrade "$work/future.deb"
}

check_upgrade() {
  # The first proxy will not start again.
  local override=/etc/systemd/system/shardwright-proxy.service.d
  on 1 "mkdir $override && printf '[Service]\nEnvironment=SHARDWRIGHT_POOL__TYPO=1\n' >$override/typo.conf &&
    systemctl daemon-reload"
  stops "remaining hosts were not restarted" "failing upgrade" upgrade "$new" -e shardwright_ready_timeout_s=30
  grep -q typo "$log" || fail "the proxy's log was not shown"
  for n in 1 2 3; do runs $n meta "$new"; done
  runs 2 proxy "$old"

  on 1 "rm -r $override && systemctl stop shardwright-proxy && systemctl daemon-reload"
  succeeds "repeated upgrade" upgrade "$new"
  for n in 1 2; do runs $n proxy "$new"; done
  is_serving
  changes_nothing "second upgrade" upgrade "$new"
  refuses "Shard s2 has no replica" "restart of a lone server" upgrade "$new" -e shardwright_servers=restart
}

check_scale_out() {
  printf '10.77.0.4 shardwright_shard=s3\n[proxies]\n10.77.0.4\n' >>"$work/inventory.ini"
  # A cutover needs a moment without open transactions.
  rm "$work/slow"
  succeeds "scale-out" install "$new"
  ctl reshard start --spread --auto >"$logs/reshard.log" 2>&1 || fail "resharding"
  ctl --output json table show bank.accounts | grep '"s3"' >/dev/null || fail "the new shard has no rows"
  [ "$(sql 10.77.0.4 'SELECT COUNT(*) FROM bank.accounts')" = 64 ] || fail "the new proxy does not serve"
  is_serving
}

# Also shows that a server that the playbook does not manage is not contacted.
check_reconfiguration() {
  local before
  before=$(cat "$secrets/host-10.77.0.1.pem")
  touch "$work/slow"
  sed -i 's/"workers": 1/&, "max_connections": 500/; $a [shards]\nelsewhere shardwright_shard=s2' \
    "$work/inventory.ini"
  sed -i '/^10.77.0.3 shardwright_shard/d
    /^elsewhere/s/$/ shardwright_address=10.77.0.3 shardwright_install_server=false/' "$work/inventory.ini"
  succeeds "new settings and certificates" install "$new" -e shardwright_renew_certificates=true
  [ "$(on 1 cat /etc/shardwright/host.pem)" != "$before" ] || fail "the certificate was not renewed"
  [ "$(grep -A1 'Restart shardwright-proxy' "$log" | grep -c ^changed)" = 3 ] || fail "no rolling restart"
  is_serving
}

save_journals() {
  for n in $hosts; do on "$n" journalctl --no-pager >"$logs/host$n.log" 2>&1 || true; done
}

write_zoned_inventory() {
  local options='{"innodb_log_file_size": "16M"}'
  [ "$server" != mysql ] || options='{"innodb_redo_log_capacity": "16M", "innodb_log_writer_threads": "OFF"}'
  openssl rand -hex 32 >"$work/backup.key"
  echo AWS_REGION=test >"$work/backup.env"
  local files="\"key_file\": \"$work/backup.key\", \"environment_file\": \"$work/backup.env\""
  cat >"$work/inventory.ini" <<END
[all:vars]
ansible_user=root
ansible_python_interpreter=/usr/bin/python3
ansible_ssh_common_args=$(ssh_options)
shardwright_proxy_config={"proxy": {"workers": 1, "shutdown_delay_s": 0}}
shardwright_server=$server
shardwright_server_config=$options
shardwright_backup={"to": "/mnt/shared/backups", "every": "24h", "keep": "14d", $files}

[metadata]
10.77.0.1 shardwright_node_id=1

[proxies]
10.77.0.1
10.77.0.2

[shards]
10.77.0.1 shardwright_shard=s1 shardwright_zone=east
10.77.0.2 shardwright_shard=s1 shardwright_zone=west
END
}

# shows PATTERN SHARDCTL_ARGUMENT...
shows() { ctl "${@:2}" | grep -E "$1" >/dev/null; }

# Prints what a playbook could change on the hosts and in the secrets.
snapshot() {
  for n in $hosts; do
    on "$n" "find /etc /usr/bin -type f -printf '%p %T@\n' | sort; pidof shardwright ${server}d || true"
  done
  [ ! -d "$secrets" ] || find "$secrets" -name .package -prune -o -type f -printf '%p %T@\n' | sort
}

# previews PLAY_ARGUMENT...: --check succeeds, and changes nothing.
previews() {
  snapshot >"$work/before"
  succeeds "$@" --check --diff
  snapshot | diff "$work/before" - || fail "$1 changed something"
}

check_zoned_install() {
  sed 's/ shardwright_zone=west//; s/"keep"/"kepe"/' "$work/inventory.ini" >"$work/wrong.ini"
  inventory=$work/wrong.ini refuses "needs a shardwright_zone" "missing zone" install "$new"
  said 'has no key "kepe"'
  previews "check of fresh hosts" install "$new"
  said "Would add 10.77.0.2 to shard s1"

  succeeds "install" install "$new"
  eventually "the replica acknowledges" shows 'west.*acknowledging' instance list
  shows 's1-1.*east' instance list || fail "the primary has no zone"
  eventually "there is a backup" shows 'backup-2' backup list
  shows '\(encrypted' backup list || fail "the backup is not encrypted"
  sql 10.77.0.1 "CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY); INSERT INTO d.t VALUES (7)"
  ctl shard switchover s1 --yes >/dev/null
  [ "$(sql 10.77.0.2 'SELECT id FROM d.t')" = 7 ] || fail "the new primary does not serve"
  changes_nothing "check of installed hosts" install "$new" --check
  changes_nothing "check of an upgrade" upgrade "$new" --check
}

check_zone_and_schedule_changes() {
  local renew=(-e shardwright_renew_certificates=true)
  sed -i 's/zone=east/zone=north/; s/"14d"/"3d"/' "$work/inventory.ini"
  previews "check of changes" install "$new" "${renew[@]}"
  [ "$(grep -c 'Would start or restart' "$log")" = 1 ] || fail "not exactly one proxy would restart"
  shows east instance list || fail "--check changed the zone"
  shows 14days backup list || fail "--check changed the schedule"
  succeeds "changes" install "$new" "${renew[@]}"
  shows north instance list || fail "the zone has not changed"
  shows 3days backup list || fail "the schedule has not changed"
}

# Prints when each server was started, in the order of the hosts.
server_starts() {
  for n in $hosts; do on "$n" "systemctl show -p ActiveEnterTimestampMonotonic --value $server"; done
}

# The primary is on host 2.
check_server_restart() {
  local before after
  sed -i 's/^shardwright_server_config={/&"table_open_cache": 777, /' "$work/inventory.ini"
  succeeds "new server options" install "$new"
  previews "check of a server restart" upgrade "$new" -e shardwright_servers=restart
  mapfile -t before < <(server_starts)
  succeeds "server restart" upgrade "$new" -e shardwright_servers=restart
  mapfile -t after < <(server_starts)
  [ "${after[0]}" -gt "${before[0]}" ] && [ "${after[1]}" -gt "${after[0]}" ] || fail "not the replica first"
  shows 's1-1.*primary' instance list || fail "there was no switchover"
  ! shows 'automatic failover' audit || fail "a primary was stopped"
  [ "$(sql 10.77.0.2 'SELECT id, @@table_open_cache FROM d.t')" = $'7\t777' ] || fail "the option is not set"
}

zoned_scenario() {
  server=$1 hosts="1 2"
  start_hosts
  write_zoned_inventory
  check_zoned_install
  check_zone_and_schedule_changes
  check_server_restart
  echo "ansible: $server passed in $SECONDS s"
}

upgrade_scenario() {
  server=mariadb hosts="1 2 3 4"
  old=$(echo "$tools"/old/*.deb)
  start_hosts
  write_inventory
  check_install
  check_bad_input
  check_upgrade
  check_scale_out
  check_reconfiguration
  touch "$work/stop"
  timeout 120 tail --pid $transfers -f /dev/null || fail "the transfers did not stop"
  tail -1 "$logs/transfers.log"
  wait $transfers || fail "the transfers are wrong"
  on 4 "dpkg --remove shardwright && ! pgrep -x shardwright" >/dev/null || fail "removing the package"
  echo "ansible: passed in $SECONDS s; $(grep -c ^reconnect "$logs/transfers.log") reconnects between transactions"
}

# scenario PART: runs in namespaces of its own.
scenario() {
  new=$(echo "$tools"/new/*.deb)
  logs=$logs/$1
  mkdir -p "$logs"
  mount -t tmpfs -o mode=755 tmpfs "$work"
  trap save_journals EXIT
  if [ "$1" = upgrade ]; then upgrade_scenario; else zoned_scenario "$1"; fi
}

run_part() {
  case $1 in
    lint) lint; return ;;
    mysql) tests/servers/mysql.sh get "$mysql" 8.4 ;;
    mariadb) ;;
    upgrade) build_transfers; build_previous_package ;;
    *) fail "there is no part $1" ;;
  esac
  GZIP_LEVEL=1 BINARIES=$current DIST=$tools/new deploy/package/build.sh >/dev/null
  isolate tests/deploy/ansible.sh scenario "$1"
}

if [ "${1:-}" = scenario ]; then
  scenario "$2"
elif [ "$(id -u)" != 0 ]; then
  fail "the test hosts are containers, which need root"
else
  rm -rf "$logs" "$tools"/{old,new}
  mkdir -p "$logs" "$work"
  install_ansible
  [ $# -gt 0 ] || set -- lint upgrade mysql mariadb
  for part in "$@"; do run_part "$part"; done
fi
