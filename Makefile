# The only entry point; `make help` lists the targets.

SHELL := /bin/bash
TARGET := $(or $(CARGO_TARGET_DIR),target)
# The compiler then spends less time in page faults.
HUGE_PAGES := MALLOC_CONF=thp:always,metadata_thp:always
# For `--version`. Test builds omit it, so that a new commit recompiles nothing.
WITH_COMMIT := SHARDWRIGHT_COMMIT="$$(deploy/package/commit.sh)"
.PHONY: help quickstart install-servers install-test-tools install-reading-tools install-network-tools install-application-tools install-backup-tools install-bench-tools build build-tests test test-mysql soak lint verify fix bench fuzz docs
.PHONY: install-stream-tools install-postgres install-image-tools install-package-tools install-package-test-tools portable package image
.PHONY: audit check-oldest-rust

help:
	@echo "make quickstart   start local MariaDB shards, the proxy and a demo database"
	@echo "make build        build optimized binaries in target/release"
	@echo "make package      build a Debian package, an RPM and a tarball in target/dist (needs micromamba)"
	@echo "make image        build an OCI image archive in target/dist (needs micromamba)"
	@echo "make test         run the functional and fault tests on MariaDB; ONLY=reshard:: selects tests"
	@echo "make test-mysql   run tests on MySQL 8.4 with replicas, and a smoke test on 8.0 (needs micromamba)"
	@echo "make soak         run long tests and all server versions; PARTS=list lists the parts"
	@echo "make lint         check formatting, clippy and rustdoc without changing files"
	@echo "make verify       lint and test"
	@echo "make audit        check the licences, sources and advisories of dependencies (needs micromamba)"
	@echo "make check-oldest-rust  check the build with the oldest supported Rust (needs micromamba)"
	@echo "make fix          format and apply clippy's fixes"
	@echo "make fuzz         fuzz packets, handshakes and statements; SECONDS_EACH=60 per target"
	@echo "make bench        measure the figures of docs/performance.md (needs root, micromamba); ONLY=list lists them"
	@echo "make docs         build the manual in target/book (needs mdbook)"

# Installs missing Debian packages, given as program:package or package:package pairs; needs root or sudo.
define install
	@missing=; for pair in $(1); do command -v "$${pair%%:*}" >/dev/null 2>&1 \
	  || [ -x "/usr/sbin/$${pair%%:*}" ] || [ -f "/var/lib/dpkg/info/$${pair%%:*}.md5sums" ] \
	  || missing="$$missing $${pair##*:}"; done; \
	if [ -n "$$missing" ]; then \
	  sudo=; [ "$$(id -u)" = 0 ] || sudo=sudo; echo "installing:$$missing"; \
	  $$sudo apt-get update -qq && \
	  $$sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq $$missing >/dev/null; fi
endef

install-servers:
	$(call install,mariadbd:mariadb-server mariadb-install-db:mariadb-server mariadb:mariadb-client cc:gcc)

install-postgres:
	$(call install,postgresql:postgresql)

# A browser and tools that parse the proxy's output. Without them, tests report what they skip.
install-reading-tools:
	-$(call install,chromium:chromium pt-query-digest:percona-toolkit promtool:prometheus)
	-$(call install,prometheus-mysqld-exporter:prometheus-mysqld-exporter)

# For the network partition test, which reports if it cannot run.
install-network-tools:
	-$(call install,tc:iproute2 nsenter:util-linux)

install-test-tools: install-servers install-postgres install-reading-tools install-network-tools
	$(call install,python3:python3 pip3:python3-pip node:nodejs npm:npm go:golang-go javac:default-jdk-headless mvn:maven)
	tests/clients/install.sh

# For the soak part `applications`.
install-application-tools:
	$(call install,php:php-cli mydumper:mydumper pt-archiver:percona-toolkit git:git)
	$(call install,$(foreach p,php-intl php-mbstring php-mysql php-xml,$(p):$(p)))

# For the soak parts `stream` and `stream-mysql`.
install-stream-tools:
	$(call install,faketime:faketime)

# For the soak part `backup`.
install-backup-tools:
	$(call install,mariadb-backup:mariadb-backup)

install-package-tools:
	$(call install,rpmbuild:rpm python3:python3)

install-image-tools:
	$(call install,umoci:umoci ca-certificates:ca-certificates python3:python3)

# For the soak parts `package` and `ansible`.
install-package-test-tools: install-image-tools install-package-tools
	$(call install,sshd:openssh-server ssh:openssh-client haproxy:haproxy ip:iproute2 pgrep:procps)
	$(call install,systemd-nspawn:systemd-container python3-venv:python3-venv python3-yaml:python3-yaml)

install-bench-tools: install-servers
	$(call install,sysbench:sysbench haproxy:haproxy ss:iproute2 zstd:zstd pt-online-schema-change:percona-toolkit)
	$(call install,python3:python3 pip3:python3-pip)
	[ -d $(TARGET)/bench-tools ] || python3 -m pip install --quiet --target $(TARGET)/bench-tools pymysql tpchgen-cli==4.0.0

build:
	$(HUGE_PAGES) $(WITH_COMMIT) cargo build --release

# With BINARIES=DIRECTORY, `package` and `image` use those binaries instead.
portable:
	$(if $(BINARIES),,$(HUGE_PAGES) deploy/package/compile.sh)

package: install-package-tools portable
	deploy/package/build.sh

image: install-image-tools portable
	deploy/image/build.sh

quickstart: $(if $(filter --server --server=%,$(ARGS)),,install-servers) \
  $(if $(findstring --postgres,$(ARGS)),install-postgres)
	$(HUGE_PAGES) $(WITH_COMMIT) cargo build --profile quickstart
	$(TARGET)/quickstart/shardwright quickstart $(ARGS)

build-tests: install-test-tools
	tests/run.sh build

test: build-tests
	tests/run.sh test $(ONLY)

test-mysql: build-tests
	tests/run.sh test-mysql

soak: $(if $(filter list results,$(PARTS)),,build-tests)
	@tests/run.sh soak $(PARTS)

lint:
	cargo fmt --all --check
	cargo clippy --workspace --all-targets --all-features -- -D warnings
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --all-features --no-deps --quiet

verify: lint test

# With ADVISORIES=required, it fails if the advisory database cannot be fetched.
audit:
	tests/audit.sh

check-oldest-rust:
	tests/oldest_rust.sh

fix:
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

bench: $(if $(filter list,$(ONLY)),,install-bench-tools build)
	@benches/run.sh $(ONLY)

# Coverage-guided fuzzing of all parsers; SECONDS_EACH=60 per target.
fuzz:
	tests/fuzz/run.sh

docs:
	@command -v mdbook >/dev/null || { echo "mdbook is missing; install it with: cargo install mdbook" >&2; exit 1; }
	mdbook build docs --dest-dir $(abspath $(TARGET))/book
