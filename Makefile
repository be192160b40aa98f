# The only entry: make quickstart, make test, make verify, make fix, make bench.

SHELL := /bin/bash
.PHONY: help quickstart install-servers install-test-tools install-reading-tools install-network-tools install-bench-tools build build-tests test test-mysql compare verify fix bench fuzz sim chaos

help:
	@echo "make quickstart   private MariaDB shards, the proxy and a demo database on this machine"
	@echo "make test         all tests (installs MariaDB and the client drivers they need)"
	@echo "make test-mysql   the same comparison over real MySQL servers, which it brings into target/"
	@echo "make compare      tests/compare/schemas, JOB and TPC-DS over 1, 2, 4 and 7 shards, beside one server"
	@echo "make verify       format, lints, docs, house rules and tests; changes nothing"
	@echo "make fix          format, and repair what lints can"
	@echo "make fuzz        packets, logins and statements, SECONDS_EACH=60 each"
	@echo "make sim          commits, recovery and switches over model shards, SEEDS=10000"
	@echo "make chaos        proxies, shards and messages lost at every step of COMMIT, INJECTIONS=100"
	@echo "make bench        the proxy beside the server itself and haproxy"

# Debian packages that are missing; as root, or with sudo.
define install
	@missing=; for pair in $(1); do command -v "$${pair%%:*}" >/dev/null 2>&1 \
	  || [ -x "/usr/sbin/$${pair%%:*}" ] || missing="$$missing $${pair##*:}"; done; \
	if [ -n "$$missing" ]; then \
	  sudo=; [ "$$(id -u)" = 0 ] || sudo=sudo; echo "installing:$$missing"; \
	  $$sudo apt-get update -qq && \
	  $$sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq $$missing >/dev/null; fi
endef

install-servers:
	$(call install,mariadbd:mariadb-server mariadb-install-db:mariadb-server mariadb:mariadb-client cc:gcc)

# A browser, and tools that read what the proxy writes. Tests say what they leave out without them.
install-reading-tools:
	-$(call install,chromium:chromium pt-query-digest:percona-toolkit promtool:prometheus)

# For cuts in a real network; that test says so if it cannot run.
install-network-tools:
	-$(call install,tc:iproute2 nsenter:util-linux)

install-test-tools: install-servers install-reading-tools install-network-tools
	$(call install,python3:python3 pip3:python3-pip node:nodejs npm:npm go:golang-go javac:default-jdk-headless mvn:maven)
	tests/clients/install.sh

install-bench-tools: install-servers
	$(call install,sysbench:sysbench haproxy:haproxy)

build:
	cargo build --release

quickstart: install-servers build
	target/release/shardwright quickstart $(ARGS)

# One set of features for all tests: each other set is another build. SHARDWRIGHT_MYSQL, the folder of a MySQL
# server, adds the tests over such shards.
FEATURES := --workspace --features "shardwright-meta/sled $(if $(SHARDWRIGHT_MYSQL),mysql-server)"

# Tests wait about half of their time, so more run at once than there are cores.
THREADS ?= $(shell n=$$(nproc); echo $$((n > 5 ? 8 : n + (n + 1) / 2)))

# `cargo build` lists the sources of shardctl; without that list the tests would build it once more.
build-tests: install-test-tools
	cargo build $(FEATURES) --bins --tests

# Redistributions must catch up with writers, which a crowded machine may not let them: a core each, and a disk
# that slows the writers down.
test: build-tests
	cargo test $(FEATURES) -- --test-threads $(THREADS) --skip reshard::
	SHARDWRIGHT_TEST_DIR="$${SHARDWRIGHT_TEST_DIR:-$${CARGO_TARGET_DIR:-target}/tmp}" cargo test $(FEATURES) -- reshard::
	$(if $(SHARDWRIGHT_MYSQL),,@echo "not tested here: shards that are MySQL servers (make test-mysql)")

# Shards that are real MySQL servers, from Debian's unstable packages, beside the system.
test-mysql: install-test-tools
	tests/servers/mysql.sh get target/mysql-server
	SHARDWRIGHT_MYSQL=$(CURDIR)/target/mysql-server cargo test --workspace --features mysql-server --test it -- mysql

# An ordinary test run takes a part of these, over two shards, and none of the benchmarks.
compare: install-servers
	$(call install,go:golang-go perl:perl)
	tests/compare/benchmarks.sh target/benchmarks
	for shards in 1 2 4 7; do \
	  SHARDWRIGHT_COMPARE=$$shards SHARDWRIGHT_BENCHMARKS=$(CURDIR)/target/benchmarks \
	    cargo test --workspace --features benchmark-queries --test it -- schemas:: --nocapture || exit 1; \
	done

verify: install-test-tools
	cargo fmt --all --check
	cargo clippy --workspace --all-targets --features mysql-server,benchmark-queries -- -D warnings
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --quiet
	$(MAKE) test

fix:
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

bench: install-bench-tools build
	cargo bench --bench plan
	benches/oltp.sh

# Coverage-guided fuzzing of everything that parses; SECONDS_EACH=60 a target.
fuzz:
	fuzz/run.sh

# Proxies, shards and messages are lost at every step of COMMIT, on real servers: INJECTIONS=100 at each, as a
# table. Then 50 kills under TPC-C in each mode, the time to resolve with default settings, cuts in a real
# network, and ROUNDS=4 of the other workloads. Most of it is waiting, so more tests run at once than there are
# cores. What the proxies log is in target/chaos.log.
CHAOS := cargo test --release --test it
chaos: install-servers install-network-tools
	$(CHAOS) --no-run
	@tests/servers/network.sh check || echo "NOT TESTED: cuts in a real network"
	SHARDWRIGHT_INJECTIONS=$${INJECTIONS:-100} $(CHAOS) -- atomic::steps \
	  --test-threads 4 --show-output 2>target/chaos.log
	SHARDWRIGHT_ATOMIC_ROUNDS=25 $(CHAOS) -- atomic::tpcc atomic::network time_to_resolve \
	  --test-threads 4 --show-output 2>>target/chaos.log
	SHARDWRIGHT_ATOMIC_ROUNDS=$${ROUNDS:-4} $(CHAOS) -- atomic:: --test-threads 4 \
	  --skip atomic::steps --skip atomic::tpcc --skip atomic::network --skip time_to_resolve 2>>target/chaos.log

# Commits and recovery over model shards with seeds; SEEDS=100000 for more.
sim:
	SHARDWRIGHT_SEEDS=$${SEEDS:-10000} cargo test --release -p shardwright-txn -p shardwright-rebalance --test simulation
