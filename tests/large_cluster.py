#!/usr/bin/env python3
"""Runs a large cluster of small MariaDB servers, and prints the figures of docs/guides/capacity.md.

Fails unless transfers through every proxy continue through a failover and an ALTER TABLE, their total stays
constant, and no acknowledged transfer is lost. Needs mariadb-server and PyMySQL.
"""
import argparse
import getpass
import itertools
import os
import random
import resource
import secrets
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import urllib.request
from pathlib import Path

import pymysql

PASSWORD = "large-cluster"
ACCOUNTS = 1_000
BALANCE = 1_000
REPLICATED_SHARDS = 2
CLIENTS_PER_PROXY = 2
TIMEOUT_S = 180
PAGES = "/ /topology /partitions /statements /running /locks /transactions /jobs /alerts /metrics".split()
SMALL_SERVER = """--innodb-buffer-pool-size=32M --innodb-log-file-size=8M --innodb-log-buffer-size=2M
    --innodb-use-native-aio=0 --key-buffer-size=1M --aria-pagecache-buffer-size=2M""".split()
DURABLE_SERVER = """--log-bin=binlog --relay-log=relay --binlog-format=ROW --sync-binlog=1 --log-slave-updates
    --character-set-server=utf8mb4 --bind-address=127.0.0.1""".split()
STARTED = time.monotonic()


def report(text):
    print(f"[{time.monotonic() - STARTED:4.0f} s] {text}", flush=True)


def connect(port, user="root", **options):
    return pymysql.connect(
        host="127.0.0.1", port=port, user=user, autocommit=True, read_timeout=TIMEOUT_S, **options
    )


def query(connection, sql):
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchall()


def milliseconds(action, *arguments):
    began = time.monotonic()
    action(*arguments)
    return (time.monotonic() - began) * 1_000


def wait_for(what, attempt):
    """Returns the first true result of `attempt`."""
    deadline = time.monotonic() + TIMEOUT_S
    error = None
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except pymysql.MySQLError as failure:
            error = failure
        time.sleep(0.1)
    raise TimeoutError(f"waited {TIMEOUT_S} s for {what}; last error: {error}")


def spread(values):
    values = list(values) or [0]
    return f"median {statistics.median(values):.1f}, max {max(values):.1f}"


class Cluster:
    """The processes, named p0.. (proxies), s0.. (first primaries), r0.. (their replicas) and meta."""

    manager = 'manager_user = "root"'
    nodes = ["meta"]

    def __init__(self, options, directory=None):
        self.options = options
        is_roomy = shutil.disk_usage("/dev/shm").free > 8 << 30
        parent = os.environ.get("SHARDWRIGHT_TEST_DIR", "/dev/shm" if is_roomy else None)
        self.directory = directory or Path(tempfile.mkdtemp(prefix="large-cluster-", dir=parent))
        self.token = self.directory / "token"
        self.proxies = [f"p{n}" for n in range(options.proxies)]
        self.shards = [f"s{n}" for n in range(options.shards)]
        self.replicas = {f"s{n}": f"r{n}" for n in range(REPLICATED_SHARDS)}
        self.servers = [*self.shards, *self.replicas.values()]
        names = [*self.proxies, *(f"{proxy}-admin" for proxy in self.proxies), *self.nodes, *self.servers]
        self.ports = dict(zip(names, itertools.count(options.port)))
        self.processes = {}
        self.direct = {}

    def address(self, name):
        return f"127.0.0.1:{self.ports[name]}"

    def spawn(self, name, *command):
        with open(self.directory / f"{name}.log", "a") as log:
            self.processes[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def await_login(self, name, **options):
        def log_in():
            assert self.processes[name].poll() is None, f"{name} has exited: {self.log_tail(name)}"
            return connect(self.ports[name], **options)

        return wait_for(f"a login to {name}", log_in)

    def log_tail(self, name):
        return "\n".join((self.directory / f"{name}.log").read_text(errors="replace").splitlines()[-8:])

    def client(self, proxy="p0", database="bank"):
        return connect(self.ports[proxy], password=PASSWORD, database=database)

    def shardctl(self, *arguments, check=True):
        endpoints = ",".join(self.address(f"{proxy}-admin") for proxy in self.proxies)
        command = [self.options.bin_dir / "shardctl", "--endpoint", endpoints]
        command += ["--token-file", self.token, *arguments]
        return subprocess.run(command, check=check, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_S)

    def mariadb_template(self):
        """Returns a new server's data directory, to be copied."""
        template = self.directory / "template"
        install = ["mariadb-install-db", "--no-defaults", f"--datadir={template}", "--skip-test-db"]
        install += ["--auth-root-authentication-method=normal", *SMALL_SERVER]
        if not template.exists():
            subprocess.run(install, check=True, stdout=subprocess.DEVNULL)
        return template

    def start_servers(self):
        for name in self.servers:
            data = shutil.copytree(self.mariadb_template(), self.directory / name)
            own = [f"--user={getpass.getuser()}", f"--datadir={data}", f"--socket={data}.sock"]
            own += [f"--port={self.ports[name]}", f"--server-id={self.ports[name]}"]
            self.spawn(name, "mariadbd", "--no-defaults", *own, *SMALL_SERVER, *DURABLE_SERVER)
        self.direct = {name: self.await_login(name) for name in self.servers}
        for primary, replica in self.replicas.items():
            source = f"MASTER_HOST = '127.0.0.1', MASTER_PORT = {self.ports[primary]}, MASTER_USER = 'root'"
            query(self.direct[replica], "SET GLOBAL rpl_semi_sync_slave_enabled = ON")
            query(self.direct[replica], f"CHANGE MASTER TO {source}, MASTER_USE_GTID = slave_pos")
            query(self.direct[replica], "START REPLICA")
            query(self.direct[primary], "SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC")
            query(self.direct[primary], "SET GLOBAL rpl_semi_sync_master_enabled = ON")

    def start_proxy(self, name):
        binary = self.options.bin_dir / "shardwright"
        lines = [
            f'[proxy]\nlisten = "{self.address(name)}"',
            f'[admin]\nlisten = "{self.address(name + "-admin")}"\ntoken_file = "{self.token}"',
            f'[meta]\nendpoints = {[self.address(node) for node in self.nodes]}\ntoken_file = "{self.token}"',
            f'dir = "{self.directory / name}"',
            '[[users]]\nname = "root"',
            subprocess.check_output([binary, "hash-password"], input=PASSWORD, text=True),
        ]
        lines += ['[new_shards]\nname = "new"\nhost = "127.0.0.1"', self.manager]
        for shard in self.shards:
            lines.append(f'[[shards]]\nname = "{shard}"\nhost = "127.0.0.1"\nport = {self.ports[shard]}')
            lines.append(self.manager)
        config = self.directory / f"{name}.toml"
        config.touch(mode=0o600)
        config.write_text("\n".join(lines))
        began = time.monotonic()
        self.spawn(name, binary, "proxy", "--config", config)
        with self.await_login(name, password=PASSWORD) as client:
            wait_for(f"a statement on {name}", lambda: query(client, "SELECT 1"))
        report(f"start-up of {name}: {time.monotonic() - began:.1f} s")

    def start_meta(self, *options):
        node = ["meta", *options, "--id", "1", "--dir", self.directory / "meta"]
        node += ["--listen", self.address("meta"), "--token-file", self.token]
        self.spawn("meta", self.options.bin_dir / "shardwright", *node)

    def start(self):
        self.start_servers()
        report(f"started {len(self.servers)} servers in {self.directory}")
        self.token.touch(mode=0o600)
        self.token.write_text(secrets.token_hex(16))
        self.start_meta("--init")
        for proxy in self.proxies:
            self.start_proxy(proxy)
        for shard, replica in self.replicas.items():
            self.shardctl("instance", "add", shard, "127.0.0.1", "--port", str(self.ports[replica]), "--yes")

    def stop(self):
        for process in self.processes.values():
            process.kill()
        for process in self.processes.values():
            process.wait()
        shutil.rmtree(self.directory)

    def status(self, variable):
        """Returns a status variable by shard."""
        sql = f"SHOW GLOBAL STATUS LIKE '{variable}'"
        return {shard: int(query(self.direct[shard], sql)[0][1]) for shard in self.shards}

    def cpu_seconds(self, name):
        fields = Path(f"/proc/{self.processes[name].pid}/stat").read_text().split()
        return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

    def resident_mib(self, name):
        pages = Path(f"/proc/{self.processes[name].pid}/statm").read_text().split()[1]
        return int(pages) * resource.getpagesize() / 2**20


class Transfers(threading.Thread):
    """One throttled client. Each transfer also inserts a row, so that a lost or partial one shows."""

    ids = itertools.count(1)

    def __init__(self, cluster, proxy):
        super().__init__(daemon=True)
        self.cluster = cluster
        self.proxy = proxy
        self.acknowledged = []
        self.errors = []
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(0.1):
            try:
                with self.cluster.client(self.proxy) as client:
                    while not self.stopping.wait(0.1):
                        self.transfer(client)
            except pymysql.MySQLError as error:
                self.errors.append(error)

    def transfer(self, client):
        number = next(self.ids)
        payer, payee = sorted(random.sample(range(ACCOUNTS), 2))
        query(client, "BEGIN")
        query(client, f"UPDATE accounts SET balance = balance - 1 WHERE id = {payer}")
        query(client, f"UPDATE accounts SET balance = balance + 1 WHERE id = {payee}")
        query(client, f"INSERT INTO transfers VALUES ({number}, {payer}, {payee})")
        query(client, "COMMIT")
        self.acknowledged.append(number)


def create_tables(cluster):
    options = cluster.options
    with cluster.client(database=None) as client:
        # A replica would double the cost of creating the unsharded tables.
        query(client, f"CREATE DATABASE bank DEFAULT SHARD {cluster.shards[-1]}")
        query(client, "USE bank")
        sharded = "SHARD BY HASH (id)"
        query(client, f"CREATE TABLE accounts (id INT PRIMARY KEY, balance INT, probes INT) {sharded}")
        query(client, f"CREATE TABLE transfers (id INT PRIMARY KEY, payer INT, payee INT) {sharded}")
        rows = ",".join(f"({n}, {BALANCE}, 0)" for n in range(ACCOUNTS))
        query(client, f"INSERT INTO accounts VALUES {rows}")
        # The kinds alternate, so that both are timed with an empty and with a full catalog.
        single = "SHARD BY SINGLE"
        times = {sharded: [], single: []}
        count = options.tables - 2
        for n in range(count):
            kind = sharded if len(times[sharded]) * count < (n + 1) * (options.sharded - 2) else single
            sql = f"CREATE TABLE t{n} (id BIGINT PRIMARY KEY, name VARCHAR(40), amount INT) {kind}"
            times[kind].append(milliseconds(query, client, sql))
            if n % 100 == 99:
                latest = "; ".join(f"{kind}: {spread(taken[-9:])}" for kind, taken in times.items())
                report(f"{n + 1} tables, ms each: {latest}")
    for kind, taken in times.items():
        report(f"CREATE TABLE {kind}, ms: first nine {spread(taken[:9])}; last nine {spread(taken[-9:])}")


def report_connections(cluster, when):
    others = (count - 1 for count in cluster.status("Threads_connected").values())
    report(f"connections per primary {when}: {spread(others)}")


def measure_idle(cluster):
    seconds = cluster.options.idle_seconds
    # Lets the work that follows DDL and a restart finish.
    time.sleep(seconds / 3)
    before = cluster.status("Questions")
    cpu = {name: cluster.cpu_seconds(name) for name in cluster.processes}
    time.sleep(seconds)
    after = cluster.status("Questions")
    groups = {
        "primaries with a replica": cluster.shards[:REPLICATED_SHARDS],
        "primaries without a replica": cluster.shards[REPLICATED_SHARDS:],
    }
    for group, names in groups.items():
        rates = ((after[name] - before[name] - 1) / seconds for name in names)
        report(f"idle statements/s, {group}: {spread(rates)}")
    for group, names in {**groups, "proxies": cluster.proxies, "metadata node": ["meta"]}.items():
        percent = spread((cluster.cpu_seconds(name) - cpu[name]) / seconds * 100 for name in names)
        report(f"idle {group}: % of a core {percent}; RSS MiB {spread(map(cluster.resident_mib, names))}")
    report_connections(cluster, "when idle")


def measure_administration(cluster):
    site = f"http://{cluster.address('p0-admin')}"
    token = cluster.token.read_text()
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor)
    browser.addheaders = [("Origin", site), ("Authorization", f"Bearer {token}")]
    browser.open(f"{site}/login", f"token={token}".encode(), TIMEOUT_S).close()
    for page in PAGES:
        began = time.monotonic()
        with browser.open(site + page, timeout=TIMEOUT_S) as response:
            assert response.url == site + page, f"{page} redirects to {response.url}"
            size = len(response.read())
        report(f"page {page}: {(time.monotonic() - began) * 1_000:.0f} ms, {size / 1_024:.0f} KiB")
    began = time.monotonic()
    inspection = cluster.shardctl("inspect", check=False)
    report(f"shardctl inspect: {time.monotonic() - began:.1f} s, exit code {inspection.returncode}")
    (cluster.directory / "inspection.txt").write_text(inspection.stdout)
    return inspection


def check_total(client):
    total = query(client, "SELECT SUM(balance) FROM accounts")[0][0]
    assert total == ACCOUNTS * BALANCE, f"the total is {total}"
    return True


def measure_sum(client, when):
    report(f"consistent SUM {when}, ms: {spread(milliseconds(check_total, client) for _ in range(20))}")


def await_transfers(cluster, writers, when):
    goals = {writer: len(writer.acknowledged) + 30 for writer in writers}
    try:
        wait_for(f"transfers {when}", lambda: all(len(w.acknowledged) >= goals[w] for w in writers))
    finally:
        errors = [error for writer in writers for error in writer.errors]
        count = sum(len(writer.acknowledged) for writer in writers)
        report(f"{when}: {count} transfers and {len(errors)} errors so far")
        for example in {error.args[0]: error for error in errors}.values():
            report(f"  such as {example}")
    for proxy in cluster.proxies:
        with cluster.client(proxy) as client:
            wait_for(f"the total on {proxy}", lambda: check_total(client))


def fail_over(cluster):
    """Kills the first primary, and waits until every proxy writes to its shard again."""
    account = query(cluster.direct["s0"], "SELECT MIN(id) FROM bank.accounts")[0][0]

    def write(proxy):
        with cluster.client(proxy) as client:
            query(client, f"UPDATE accounts SET probes = probes + 1 WHERE id = {account}")
        return True

    began = time.monotonic()
    cluster.processes["s0"].kill()
    cluster.processes["s0"].wait()
    for proxy in cluster.proxies:
        wait_for(f"a write to s0 through {proxy}", lambda: write(proxy))
    report(f"failover, from kill -9 to a write through every proxy: {time.monotonic() - began:.1f} s")


def check_transfers(client, writers):
    query(client, "START TRANSACTION WITH CONSISTENT SNAPSHOT")
    rows = query(client, "SELECT id, payer, payee FROM transfers")
    balances = dict(query(client, "SELECT id, balance FROM accounts"))
    query(client, "COMMIT")
    lost = {number for writer in writers for number in writer.acknowledged} - {row[0] for row in rows}
    assert not lost, f"acknowledged transfers are lost: {lost}"
    for _, payer, payee in rows:
        balances[payer] += 1
        balances[payee] -= 1
    wrong = [account for account in range(ACCOUNTS) if balances[account] != BALANCE]
    assert not wrong, f"these accounts do not match their transfers: {wrong}"
    report(f"all balances match the {len(rows)} transfers, and no acknowledged transfer is lost")


def run_transfers(cluster):
    client = cluster.client()
    measure_sum(client, "when idle")
    writers = [Transfers(cluster, proxy) for proxy in cluster.proxies * CLIENTS_PER_PROXY]
    for writer in writers:
        writer.start()
    try:
        await_transfers(cluster, writers, "before the failover")
        measure_sum(client, "under transfers")
        report_connections(cluster, "under transfers")
        fail_over(cluster)
        await_transfers(cluster, writers, "after the failover")
        taken = milliseconds(query, client, "ALTER TABLE accounts ADD COLUMN note VARCHAR(20)")
        report(f"ALTER TABLE under transfers: {taken:.0f} ms")
        await_transfers(cluster, writers, "after ALTER TABLE")
    finally:
        for writer in writers:
            writer.stopping.set()
    for writer in writers:
        writer.join()
    check_transfers(client, writers)


def run(cluster):
    cluster.start()
    create_tables(cluster)
    last = cluster.proxies[-1]
    report(f"restarting {last} with the full catalog")
    cluster.processes[last].terminate()
    cluster.processes[last].wait(TIMEOUT_S)
    cluster.start_proxy(last)
    measure_idle(cluster)
    inspection = measure_administration(cluster)
    run_transfers(cluster)
    # Checked last, so that the other figures are still printed. Code 10 stands for warnings.
    assert inspection.returncode in (0, 10), f"the inspection has failed:\n{inspection.stdout}"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin_dir", type=Path, help="directory with shardwright and shardctl")
    parser.add_argument("--shards", type=int, default=32, help="at least 2; the first two get a replica")
    parser.add_argument("--proxies", type=int, default=4)
    parser.add_argument("--tables", type=int, default=2_000)
    parser.add_argument("--sharded", type=int, default=100, help="how many of the tables are sharded")
    parser.add_argument("--idle-seconds", type=int, default=30, help="duration of the idle measurement")
    run_on_cluster(parser, Cluster, run)


def run_on_cluster(parser, cluster_class, test):
    """Runs `test` on a new cluster, cleans up, and exits."""
    parser.add_argument("--port", type=int, default=26_000, help="the first port, which is a proxy's")
    parser.add_argument("--keep", action="store_true", help="wait for Ctrl-C or SIGTERM before cleaning up")
    options = parser.parse_args()
    os.environ["PATH"] += ":/usr/sbin"
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(1))
    cluster = cluster_class(options)
    status = 0
    try:
        try:
            test(cluster)
            report("passed")
        except Exception:
            status = 1
            for name in sorted(cluster.processes.keys() - cluster.servers):
                print(f"{name}.log:\n{cluster.log_tail(name)}", file=sys.stderr)
            traceback.print_exc()
        if options.keep:
            report(f"password {PASSWORD}, ports {cluster.ports}; end with `kill {os.getpid()}`")
            signal.pause()
    finally:
        cluster.stop()
    # A normal exit frees OpenSSL under the client threads that still reconnect, which crashes Python.
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(status)


if __name__ == "__main__":
    main()
