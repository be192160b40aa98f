#!/usr/bin/env bash
# Manages MySQL servers for the tests. They come from conda-forge and are installed in DIR, not system-wide.
#   mysql.sh get DIR VERSION                   installs a version (needs micromamba)
#   mysql.sh install DIR DATA                  creates a data directory
#   mysql.sh start DIR DATA PORT [OPTION...]   starts a server (root without password, loopback), prints its pid
#   mysql.sh client DIR PROGRAM [ARGUMENT...]  runs mysql or mysqldump
set -euo pipefail

get() {
  [ ! -e "$1/complete" ] || return 0
  command -v micromamba >/dev/null || { echo "installing MySQL $2 needs micromamba on the PATH" >&2; exit 1; }
  rm -rf "$1/root"
  micromamba create --yes --quiet --prefix "$(realpath -m "$1/root")" --channel conda-forge \
    "mysql-server=$2" "mysql-client=$2"
  touch "$1/complete"
}

# Also sets `run`, the start of the server's command line.
install() {
  local root data=$2
  root=$(cd "$1" && pwd)/root
  run=("$root/bin/mysqld" --no-defaults --user=root --innodb-redo-log-capacity=16M --secure-file-priv=
    "--tmpdir=$data.tmp")
  mkdir -p "$data.tmp"
  # lower-case-table-names cannot be changed after initialization.
  local option new=$root/../new-server
  for option in "${@:4}"; do
    [[ $option != --lower-case-table-names=* ]] || { run+=("$option"); new+=$option; }
  done
  # Initializing a data directory takes many seconds, so do it once and copy the result.
  [ -d "$data/mysql" ] || (
    flock 9
    if [ ! -d "$new" ]; then
      rm -rf "$new.part"
      "${run[@]}" "--datadir=$new.part" --initialize-insecure >"$data.init.log" 2>&1 || { cat "$data.init.log" >&2; exit 1; }
      # Each server must generate its own UUID.
      rm "$new.part/auto.cnf"
      mv "$new.part" "$new"
    fi
    cp -aT "$new" "$data"
  ) 9>"$new.lock"
}

start() {
  local data=$2 port=$3
  install "$@"
  # The log writer threads poll, which costs an idle server most of its CPU time.
  run+=(--innodb-log-writer-threads=OFF)
  setsid "${run[@]}" "--datadir=$data" "--port=$port" --bind-address=127.0.0.1 "--socket=$data.sock" "--pid-file=$data.pid" \
    --mysqlx=OFF --performance-schema=OFF "--server-id=$port" "${@:4}" >"$data.log" 2>&1 </dev/null &
  for _ in $(seq 600); do [ -s "$data.pid" ] && break; sleep 0.1; done
  cat "$data.pid"
}

client() {
  exec "$1/root/bin/$2" --no-defaults "${@:3}"
}

"$@"
