#!/usr/bin/env bash
# Runs the test tiers for the Makefile; docs/testing.md describes them.
#   run.sh build | test [FILTER...] | test-mysql | soak [list | results | PART...]
set -euo pipefail
cd "$(dirname "$0")/.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
logs=$target/test-logs
cores=$(nproc)
# Tests mostly wait, so more run at once than there are cores.
threads=${THREADS:-$((cores > 4 ? 12 : cores * 3))}
# One set of features for all tiers: each other set is another build.
packages=(--workspace --all-features)
# With RELEASE=1, the end-to-end tests use a release build: it takes longer, but long runs end sooner.
end_to_end="${RELEASE:+--release} --test it"
binaries=$target/debug
[ -z "${RELEASE:-}" ] || binaries=$target/release
# For the parts that a debug build is too slow for.
optimized=$target/quickstart
[ -z "${RELEASE:-}" ] || optimized=$target/release
# These need a download.
no_downloads=(--skip mysql:: --skip schemas::benchmarks --skip applications:: --skip backups::external_tools)

# Waits for the processes that the tests started to exit. Kills and reports those that do not.
no_servers_left() {
  local left
  for _ in $(seq 90); do
    left=$(grep -lszxF "SHARDWRIGHT_TEST_RUN=$$" /proc/[0-9]*/environ | cut -d/ -f3 || true)
    [ -n "$left" ] || return 0
    sleep 1
  done
  echo "error: the tests have left these processes running:" >&2
  ps -o pid,args -p "$(paste -sd, <<<"$left")" | cut -c1-200 >&2
  kill -9 $left
  return 1
}

# run NAME CARGO_OPTIONS HARNESS_OPTION...: keeps what the servers log in NAME.log, and test times in NAME.times.
run() {
  local name=$1 status=0
  mkdir -p "$logs"
  # Built first, so that compiler errors are not hidden in the log.
  cargo test "${packages[@]}" $2 --no-run --quiet || return
  # The harness reports times only with its unstable options; the runner enables them for it alone.
  cargo --config "target.'cfg(unix)'.runner='env RUSTC_BOOTSTRAP=1 SHARDWRIGHT_TEST_RUN=$$'" \
    test "${packages[@]}" $2 --no-fail-fast -- \
    -Zunstable-options --report-time --test-threads "$threads" "${@:3}" 2>"$logs/$name.log" |
    tee "$logs/$name.out" || status=$?
  sed -nE 's/^test (\S+) .*<([0-9.]+)s>$/\2 \1/p' "$logs/$name.out" | sort -rn >"$logs/$name.times"
  echo "$name: $(wc -l <"$logs/$name.times") tests; times and logs are in $logs"
  # In a soak, a missing tool is no pass.
  if grep -ho 'NOT TESTED.*' "$logs/$name.log" "$logs/$name.out" && [ -n "${SHARDWRIGHT_SOAK:-}" ]; then
    echo "error: $name lacks a tool" | tee -a "$logs/$name.log"
    status=1
  fi
  if [ "$status" != 0 ]; then
    # Repeated at the end, where a truncated CI log still shows them.
    grep -A8 'panicked at' "$logs/$name.out" | cut -c1-600 | head -100 || true
    grep -hE '^test .* FAILED|^error' "$logs/$name.out" "$logs/$name.log" || true
  elif [ ! -s "$logs/$name.times" ]; then
    echo "$name: no test matches" >&2
    status=1
  fi
  no_servers_left || status=1
  return "$status"
}

build_release() { cargo build --release "${packages[@]}" --bins --test it; }
build_optimized() { [ -n "${RELEASE:-}" ] || cargo build --profile quickstart; }

# run_in_release NAME HARNESS_OPTION...
run_in_release() { build_release && run "$1" "--release --test it" "${@:2}"; }

# on_mysql VERSION FILTER...
on_mysql() {
  # Idle MySQL clusters use so much CPU that more of them at once finish later.
  local threads=${THREADS:-$((threads < cores ? threads : cores))}
  tests/servers/mysql.sh get "$target/mysql-$1" "$1" &&
    SHARDWRIGHT_MYSQL=$target/mysql-$1 run "mysql-$1" "$end_to_end" "${@:2}"
}

# change_stream OPTION...
change_stream() {
  local debezium=(--debezium "$target/applications/debezium")
  make install-stream-tools && tests/applications/install.sh "$target/applications" debezium &&
    tests/change_stream.py "$binaries" "$@" "${debezium[@]}" &&
    tests/change_stream.py "$binaries" "$@" "${debezium[@]}" --only incremental &&
    tests/change_stream.py "$binaries" "$@" --only cases
}

canal() {
  tests/applications/install.sh "$target/applications" canal &&
    tests/change_stream.py "$binaries" --canal "$target/applications/canal" --only canal
}

# payments FLAVOR
payments() { BIN=$binaries SHARDS=2 benches/production_shape.sh "$1" tests/payments.py 24400 24401; }

# stored_programs FLAVOR. MySQL needs performance_schema to show cross-shard deadlocks.
stored_programs() {
  for part in freeradius server_suites faults; do
    BIN=$binaries SHARDS=2 SERVER_OPTIONS=--performance-schema=ON benches/production_shape.sh "$1" \
      env PYTHONPATH=tests python3 -m stored_programs $part || return
  done
}

# large_transactions FLAVOR
large_transactions() {
  BIN=$binaries SHARDS=2 benches/production_shape.sh "$1" tests/large_transactions.py 24400 24401
}

# endurance FLAVOR OPTION...: prints to standard error, so that a pipeline can run two at once.
endurance() {
  tests/endurance.py "$optimized" "${@:2}" 2>&1 | tee "$logs/endurance-$1.out" | sed -u "s/^/$1: /" >&2
}

parts="\
sql            SQL, protocol and administration, with all seeds and repetitions
transactions   workloads under lost messages, kills and freezes, 4 rounds
payments       payments under a row lock beside kills and failovers, on MariaDB and MySQL 8.4 (needs micromamba)
batch          transactions of a million rows beside transfers, on MariaDB and MySQL 8.4 (needs micromamba)
procedures     stored programs of FreeRADIUS and of MariaDB's tests, and under faults, on both servers (needs micromamba)
commit-steps   100 faults at each step of COMMIT, as a table
tpcc           50 kills under TPC-C in each mode, network partitions, time to resolve
reshard        resharding under unpaced load and 20 rounds of faults
failover       100 failovers on MariaDB, lost zones, and the other tests of replicas
failover-mysql 30 failovers on MySQL 8.4 (needs micromamba)
self-healing   46 kinds of fault on MariaDB and on MySQL 8.4, without a command (needs micromamba, root)
large-cluster  32 shards, 4 proxies and 2,000 tables: transfers through a failover and an ALTER
size           every job on 10 million rows, and every pass through kills, on MariaDB and MySQL 8.4 (needs micromamba)
endurance      two hours of mixed load and failovers, on MariaDB and MySQL 8.4 at once (needs micromamba)
upgrade        a rolling upgrade from the previous release, on MariaDB and MySQL 8.4 (needs micromamba)
migration      the migration guide on MySQL 8.4: replay, move, go back; with faults; with 300 tables (needs micromamba)
stream         a plain replica and Debezium follow the change stream through faults; its cases; Canal
stream-mysql   the same on MySQL 8.4, without Canal (needs micromamba)
backup         10 restores to random times in each mode and on MySQL 8.4; S3; physical backups (needs micromamba)
simulation     commits, cutovers and failovers on model shards (10,000 seeds), and the metadata service
postgres       all corpora, random statements and commit faults on PostgreSQL shards (needs micromamba)
compare        whole schemas, JOB and TPC-DS on 1, 2, 4 and 7 shards beside one server
gather         corpora, random SQL and locking tests with forced gather, on MariaDB and MySQL 8.4 (needs micromamba)
repartition    corpora and random SQL with forced repartition, on MariaDB and MySQL 8.4 (needs micromamba)
applications   Gitea, MediaWiki, Django, Spring Batch, Flowable, Keystone, dump and archive tools (needs micromamba)
package        the Debian package, the RPM, the tarball, the image and the Compose file (needs micromamba, root)
ansible        lint; --check, install, upgrade and scale-out on containers (needs micromamba, root)
helm           the chart on a real Kubernetes API server, with pods run from the image (needs micromamba, root)
mysql-8.0      all tests with MySQL shards (needs micromamba)
mysql-8.4      the same
mysql-9        the same"

soak_part() {
  local threads=${THREADS:-$((cores * 2))} shards previous
  case $1 in
    sql) run "$1" "$end_to_end" "${no_downloads[@]}" --skip atomic:: --skip reshard:: --skip ha:: --skip backups:: --skip postgres:: ;;
    transactions)
      run_in_release "$1" atomic:: ordinary_schemas:: \
        --skip atomic::steps --skip atomic::tpcc --skip atomic::network --skip time_to_resolve ;;
    payments) payments mariadb && payments mysql ;;
    batch) large_transactions mariadb && large_transactions mysql ;;
    procedures) stored_programs mariadb && stored_programs mysql ;;
    commit-steps) run_in_release "$1" atomic::steps --show-output ;;
    tpcc) SHARDWRIGHT_ATOMIC_ROUNDS=25 run_in_release "$1" atomic::tpcc atomic::network time_to_resolve --show-output ;;
    # A core each, and a disk that slows the writers down, so that resharding catches up with them.
    reshard) threads=${THREADS:-$cores} SHARDWRIGHT_TEST_DIR=$target/tmp run "$1" "$end_to_end" reshard:: ;;
    failover) threads=${THREADS:-1} run "$1" "$end_to_end" ha:: --skip random_faults --show-output ;;
    failover-mysql) THREADS=${THREADS:-1} SHARDWRIGHT_FAILOVERS=${SHARDWRIGHT_FAILOVERS:-30} on_mysql 8.4 mysql::failover --show-output ;;
    self-healing) on_mysql 8.4 ha::faults::random_faults mysql::faults --show-output ;;
    large-cluster) make install-test-tools && build_optimized && tests/large_cluster.py "$optimized" ;;
    size)
      make install-test-tools && tests/servers/mysql.sh get "$target/mysql-8.4" 8.4 && build_optimized &&
        tests/size.py "$optimized" interruptions &&
        tests/size.py "$optimized" jobs --rows 10000000 &&
        tests/size.py "$optimized" jobs --rows 10000000 --mysql "$target/mysql-8.4" ;;
    endurance)
      make install-test-tools && tests/servers/mysql.sh get "$target/mysql-8.4" 8.4 && build_optimized &&
        mkdir -p "$logs" &&
        endurance mariadb --port 26400 | endurance mysql --port 26500 --mysql "$target/mysql-8.4" ;;
    upgrade)
      tests/servers/mysql.sh get "$target/mysql-8.4" 8.4 && previous=$(tests/previous_release.sh) &&
        tests/upgrade.py "$previous" "$binaries" &&
        tests/upgrade.py "$previous" "$binaries" --mysql "$target/mysql-8.4" ;;
    migration)
      tests/servers/mysql.sh get "$target/mysql-8.4" 8.4 &&
        tests/migration.py "$binaries" "$target/mysql-8.4" &&
        tests/migration_faults.py "$binaries" "$target/mysql-8.4" &&
        tests/cutover_outcomes.py "$binaries" "$target/mysql-8.4" &&
        tests/migration_large.py "$binaries" "$target/mysql-8.4" ;;
    stream) change_stream && canal ;;
    stream-mysql) tests/servers/mysql.sh get "$target/mysql-8.4" 8.4 && change_stream --mysql "$target/mysql-8.4" ;;
    backup)
      make install-backup-tools || return
      [ -x "$target/minio/bin/minio" ] ||
        micromamba create --yes --quiet --prefix "$target/minio" --channel conda-forge minio-server || return
      threads=${THREADS:-1}
      SHARDWRIGHT_MINIO=$target/minio/bin/minio run backup "$end_to_end" backups:: --skip mysql:: &&
        SHARDWRIGHT_TRANSACTION_MODE=xa SHARDWRIGHT_TRANSACTIONS__XA_WITH_REPLICAS=true \
          run backup-xa "$end_to_end" backups::point_in_time &&
        on_mysql 8.4 mysql::backups ;;
    simulation)
      SHARDWRIGHT_SEEDS=${SHARDWRIGHT_SEEDS:-10000} run "$1" "--test simulation" && run metadata "$end_to_end" sim:: ;;
    postgres)
      run "$1" "$end_to_end" postgres:: --skip mysql:: --show-output && on_mysql 8.4 mysql::postgres --show-output ;;
    compare)
      tests/compare/benchmarks.sh "$target/benchmarks" || return
      for shards in 1 2 4 7; do
        SHARDWRIGHT_COMPARE=$shards SHARDWRIGHT_BENCHMARKS=$target/benchmarks \
          run "compare-$shards" "$end_to_end" schemas:: --show-output || return
      done ;;
    gather | repartition) (
      # These are never pipelined, so repeating each read would show nothing new.
      unset SHARDWRIGHT_SOAK
      export SHARDWRIGHT_FORCE_PLAN=$1
      [ "$1" = gather ] || export SHARDWRIGHT_RANDOM_SEEDS=1..4 SHARDWRIGHT_RANDOM_STATEMENTS=2000
      # A repartition locks all rows that it reads, and is meant for statements that need most of them.
      [ "$1" != gather ] || local locking=locking:: mysql_locking=mysql::locks
      run "$1" "$end_to_end" ${locking:-} $(grep '^[a-z]' tests/forced_plan.txt) &&
        THREADS=1 on_mysql 8.4 ${mysql_locking:-} mysql::corpora || exit
      # Its random statements run under every plan anyway.
      unset SHARDWRIGHT_FORCE_PLAN
      [ "$1" = gather ] || on_mysql 8.4 mysql::mysql_join_operators ) ;;
    applications)
      make install-application-tools && tests/applications/install.sh "$target/applications" || return
      tests/servers/mysql.sh get "$target/mysql-8.4" 8.4 || return
      export SHARDWRIGHT_APPLICATIONS=$target/applications
      # In compensating, MediaWiki cannot write its MyISAM table, and Gitea's many schema changes take too long.
      SHARDWRIGHT_MYSQL=$target/mysql-8.4 run applications "$end_to_end" applications:: &&
        SHARDWRIGHT_TRANSACTION_MODE=compensating \
          run applications-compensating "$end_to_end" applications::django applications::dump ;;
    package) make install-package-test-tools && tests/deploy/package.sh ;;
    ansible) make install-package-test-tools && BINARIES=${BINARIES:-$binaries} tests/deploy/ansible.sh ;;
    helm) make install-image-tools && BINARIES=${BINARIES:-$binaries} tests/deploy/helm/run.sh ;;
    mysql-*) on_mysql "${1#mysql-}" mysql:: --skip mysql::faults ;;
  esac
}

part_names() { cut -d' ' -f1 <<<"$parts"; }

# One line per run of a part: its name, the commit, the result, and the duration in seconds.
results=$target/soak-results.tsv
last_result() { [ ! -f "$results" ] || awk -v part="$1" '$1 == part { last = $0 } END { print last }' "$results"; }

# Runs a part, and records the result.
record() {
  local began=$SECONDS result=passed
  (soak_part "$1") || result=FAILED
  mkdir -p "$target"
  printf '%s\t%s\t%s\t%s\n' "$1" "$commit" $result $((SECONDS - began)) >>"$results"
  [ $result = passed ]
}

# True if the part has passed on exactly this code.
has_passed() { [[ $commit != *-dirty && $commit != unknown && $(last_result "$1") == *$'\t'"$commit"$'\t'passed* ]]; }

print_results() {
  local part on result seconds
  printf '| Part | Commit | Result | Minutes |\n|---|---|---|---|\n'
  for part in $(part_names); do
    read -r _ on result seconds <<<"$(last_result "$part")"
    echo "| \`$part\` | $on | ${result:-not run} | ${seconds:+$(((seconds + 59) / 60))} |"
  done
}

case $1 in
  # `cargo build` lists the sources of shardctl; without that list the tests would build it once more.
  build) cargo build "${packages[@]}" --bins --tests ;;
  test)
    # A filter also selects the tests that are otherwise left to `make soak`.
    if [ $# -gt 1 ]; then
      run test --tests "${no_downloads[@]}" "${@:2}"
      exit
    fi
    selection=($(sed -n 's/^[a-z]/--skip &/p' tests/soak_only.txt))
    # These have clusters of their own. They run apart, because the idle shared cluster takes a third of a core.
    apart=(backups:: ha:: postgres:: reshard:: distributed_txn::{atomic,coordinator_abort,lost_locks,undo}::)
    status=0
    run test-apart --tests "${no_downloads[@]}" "${selection[@]}" "${apart[@]}" || status=1
    run test --tests "${no_downloads[@]}" "${selection[@]}" "${apart[@]/#/--skip=}" || status=1
    SHARDWRIGHT_DDL_STATEMENTS=24 tests/change_stream.py "$target/debug" --only random_ddl \
      atomic_ddl.{rebuild_proves_its_keys_first,rebuild_keeps_the_replicas_indexes} \
      commit_order.{kinds_of_commit,transaction_counts_from_its_commit} watermarks.chunk_has_no_undone_change \
      serving.binlog_events || status=1
    exit "$status" ;;
  test-mysql)
    # Alone: beside another cluster with replicas, calls to the metadata service time out.
    on_mysql 8.4 mysql::corpora
    on_mysql 8.4 $(grep '^[a-z]' tests/mysql_in_ci.txt)
    on_mysql 8.0 mysql::smoke mysql::recovery::in_doubt ;;
  soak)
    [ "${2:-}" != list ] || exec echo "$parts"
    [ "${2:-}" != results ] || { print_results; exit; }
    export SHARDWRIGHT_SOAK=1
    commit=$(git describe --always --abbrev=8 --dirty --exclude='*' 2>/dev/null || echo unknown)
    chosen=${*:2} failed=
    for part in $chosen; do
      part_names | grep -qxF -- "$part" || { printf 'There is no part %s. The parts are:\n%s\n' "$part" "$parts" >&2; exit 2; }
    done
    [ -z "${RELEASE:-}" ] || build_release
    for part in ${chosen:-$(part_names)}; do
      if [ -z "$chosen" ] && has_passed "$part"; then
        echo "$part: has passed on $commit"
      else
        record "$part" || failed+=" $part"
      fi
    done
    [ -z "$failed" ] || { echo "Failed parts:$failed" >&2; exit 1; } ;;
  *) sed -n 2,3p "$0" >&2; exit 2 ;;
esac
