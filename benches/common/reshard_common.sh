# Helpers for benches/reshard.sh, grow.sh, proxies.sh and replicas.sh, which set $port and $admin and source this file.
cd "$(dirname "$0")/.."
bin=$(realpath "${BIN:-target/release}")
dir=$(mktemp -d)
declare -A loads=()
stop() {
  [ ${#loads[@]} = 0 ] || kill "${loads[@]}" 2>/dev/null || true
  "$bin/shardwright" quickstart --stop --dir "$dir/q" >/dev/null || true
  rm -rf "$dir"
}
trap stop EXIT

quickstart() {
  "$bin/shardwright" quickstart --dir "$dir/q" --shard-option innodb-buffer-pool-size=512M \
    --shard-option max-connections=1000 --connections 64 "$@"
}
ctl() { "$bin/shardctl" --endpoint "127.0.0.1:$admin" "$@"; }
sql() { mariadb --no-defaults -h127.0.0.1 -uroot -P"${2:-$port}" -N -e "$1"; }
port_of() { cat "$dir/q/shards/$1/port"; }
seconds_since() { awk -v began="$1" -v now="$EPOCHREALTIME" 'BEGIN { printf "%.2f", now - began }'; }
# Runs a command and prints its output only if it fails.
quietly() { "$@" >"$dir/output" 2>&1 || { cat "$dir/output" >&2; return 1; }; }
# Prints the values of a field in shardctl's JSON output, one per line.
field() { sed -n "s/^ *\"$1\": \([^,]*\),\?\$/\1/p"; }
wait_until() {
  local until=$((SECONDS + 60))
  until "$@"; do
    [ $SECONDS -lt $until ] || { echo "timed out after 60 s: $*" >&2; ctl reshard status >&2; exit 1; }
    sleep 0.05
  done
}
pauses_are_recorded() { ! ctl reshard status --output json | field pause_ms | grep null >/dev/null; }

# Retryable errors are counted; any other error stops sysbench.
sysbench=(sysbench --db-driver=mysql --mysql-host=127.0.0.1 --mysql-port="$port" --mysql-user=root
  --mysql-ignore-errors=1205,1213,1412 --rand-type=uniform)

start_load() { # name, arguments of sysbench
  "${sysbench[@]}" "${@:2}" --time=0 --report-interval=1 --percentile=100 run >"$dir/$1.load" 2>&1 &
  loads[$1]=$!
}

# Stops a load and prints its throughput, maximum latency and error count.
end_load() { # name
  kill "${loads[$1]}" 2>/dev/null || { echo "$1 failed:" >&2; grep FATAL "$dir/$1.load" >&2; exit 1; }
  wait "${loads[$1]}" 2>/dev/null || true
  unset "loads[$1]"
  awk -v name="$1" '
    /^\[ [0-9]+s \]/ {
      n++
      for (i = 1; i < NF; i++) {
        if ($i == "tps:") done += $(i + 1)
        if ($i == "(ms,100%):" && $(i + 1) > longest) longest = $(i + 1)
        if ($i ~ /^err\/s/) errors += $(i + 1)
      }
    }
    END { printf "%s: %.0f transactions/s, max latency %.0f ms; %.0f retried (1205, 1213, 1412), no other error\n",
      name, done / n, longest, errors }' "$dir/$1.load"
}
