"""The change stream's cluster, with the statement history on disk as in the packaged configuration."""
import os
import shutil
import subprocess
import time
import urllib.request

import pymysql

from large_cluster import PASSWORD, TIMEOUT_S, connect, wait_for
from stream.cluster import StreamCluster

# The smallest disk budget.
HISTORY_MIB = 16


class EnduranceCluster(StreamCluster):
    def __init__(self, options):
        super().__init__(options)
        flavor = "mysql" if self.is_mysql else "mariadb"
        self.output = options.output or options.bin_dir.resolve().parent / f"test-logs/endurance-{flavor}"
        self.output.mkdir(parents=True, exist_ok=True)
        self.backups = self.directory / "backups"
        self.backups.mkdir()
        self.own_processes = [*self.proxies, "meta"]
        self.http = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def history(self, proxy):
        return self.directory / f"{proxy}-history"

    def spawn(self, name, *command):
        if name in self.proxies:
            directory = f"SHARDWRIGHT_HISTORY__DIR={self.history(name)}"
            command = ["env", directory, f"SHARDWRIGHT_HISTORY__DISK_BYTES={HISTORY_MIB << 20}", *command]
        super().spawn(name, *command)

    def stop(self):
        try:
            for log in self.directory.glob("*.log"):
                shutil.copy(log, self.output)
        finally:
            super().stop()

    def log_in(self, proxy, user="app", password=PASSWORD, database="bank"):
        """Without TLS, for which PyMySQL would load the system's certificates at every login."""
        account = {"user": user, "password": password, "database": database}
        options = {"autocommit": True, "read_timeout": TIMEOUT_S, "ssl_disabled": True}
        return pymysql.connect(host="127.0.0.1", port=self.ports[proxy], **account, **options)

    def connect_directly(self, server, database=None):
        return connect(self.ports[server], database=database, ssl_disabled=True)

    def get(self, name, path):
        headers = {"Authorization": f"Bearer {self.token.read_text()}"}
        request = urllib.request.Request(f"http://{self.address(name)}{path}", headers=headers)
        with self.http.open(request, timeout=TIMEOUT_S) as response:
            return response.read()

    def await_instances(self):
        def are_ready():
            # Each attempt starts a process.
            time.sleep(1)
            try:
                return self.are_instances_ready()
            except subprocess.CalledProcessError:
                return False

        try:
            wait_for("all instances to be ready", are_ready)
        except TimeoutError as error:
            raise TimeoutError(f"{error}\n{self.shardctl('instance', 'list', check=False).stdout}") from None

    def run_until(self, deadline):
        """Fails as soon as a proxy or the metadata node has exited: nothing is left to measure then."""
        while True:
            for name in self.own_processes:
                assert self.processes[name].poll() is None, f"{name} has exited: {self.log_tail(name)}"
            if time.monotonic() >= deadline:
                return
            time.sleep(1)

    def total_cpu_seconds(self):
        """Includes the clients, and the processes that have ended."""
        running = [name for name, process in self.processes.items() if process.poll() is None]
        return sum(map(self.cpu_seconds, running)) + sum(os.times()[:4])
