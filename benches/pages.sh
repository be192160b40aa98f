#!/usr/bin/env bash
# Measures size and render time of the dashboard pages for a large cluster: 1,000 shards (on two servers) and 10,000
# distinct digests. Prints each page's size and the slowest of five requests; the budget is 500 KiB and 500 ms.
#
#   benches/pages.sh [-n shards] [-d digests]
#
# Needs: mariadb-server, curl, target/release/shardwright. Everything on loopback.
set -euo pipefail
shards=1000 digests=10000
while getopts n:d: o; do case $o in n) shards=$OPTARG ;; d) digests=$OPTARG ;; *) exit 2 ;; esac; done
cd "$(dirname "$0")/.."
bin=$PWD/target/release/shardwright
dir=$(mktemp -d)
pid=
stop() {
  [ -z "$pid" ] || kill "$pid" 2>/dev/null || true
  "$bin" quickstart --stop --dir "$dir/q" >/dev/null || true
  rm -rf "$dir"
}
trap stop EXIT
"$bin" quickstart --shards 2 --dir "$dir/q" --mysql-port 24307 --admin-port 24080 --no-demo --detach >/dev/null
(umask 077; od -An -N24 -tx1 /dev/urandom | tr -d ' \n' >"$dir/token")
{
  cat <<TOML
[proxy]
listen = "127.0.0.1:24308"
[meta]
dir = "$dir/meta"
[admin]
listen = "127.0.0.1:24081"
token_file = "$dir/token"
[[users]]
name = "bench"
$(printf %s bench | "$bin" hash-password)
TOML
  for n in $(seq "$shards"); do
    printf '[[shards]]\nname = "s%s"\nhost = "127.0.0.1"\nport = %s\nuser = "root"\npassword = ""\n' \
      "$n" "$(cat "$dir/q/shards/s$((n % 2 + 1))/port")"
  done
} >"$dir/proxy.toml"
"$bin" proxy --config "$dir/proxy.toml" 2>"$dir/log" &
pid=$!
url=http://127.0.0.1:24081
curl -sf --retry 50 --retry-connrefused --retry-delay 1 -o /dev/null $url/healthz
sql() { mariadb --no-defaults -h127.0.0.1 -P24308 -ubench -pbench "$@"; }
for n in $(seq "$digests"); do echo "SELECT 1 AS \`number $n\`;"; done | sql >/dev/null
curl -sf -c "$dir/jar" -o /dev/null -H "Origin: $url" --data "token=$(cat "$dir/token")" $url/login
echo "| page | KiB | ms |"
echo "|---|---|---|"
for page in / /statements /slow /compare /running /topology /partitions /jobs /transactions /settings /alerts /audit; do
  for _ in 1 2 3 4 5; do
    curl -sf -b "$dir/jar" -o /dev/null -w '%{size_download} %{time_total}\n' $url$page
  done | awk -v p="$page" '{ b = $1; if ($2 > t) t = $2 } END { printf "| %s | %.0f | %.0f |\n", p, b / 1024, t * 1000 }'
done
