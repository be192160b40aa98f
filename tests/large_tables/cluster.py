"""A quickstart with a replica on each shard, a metadata node of its own, and a second proxy."""
import json
import os
import signal
import subprocess
import time
from pathlib import Path

import pymysql
from large_cluster import query, wait_for

BUFFER_POOL = "innodb-buffer-pool-size=128M"


def connect(port):
    return pymysql.connect(host="127.0.0.1", port=port, user="root", autocommit=True, ssl_disabled=True)


def run_on(port, *statements):
    """Returns the rows of the last statement."""
    with connect(port) as connection:
        return [query(connection, statement) for statement in statements][-1]


class QuickstartCluster:
    def __init__(self, options, directory):
        self.bin = options.bin.resolve()
        self.directory = directory
        self.server = ["--server", options.mysql.resolve() / "root/bin/mysqld"] if options.mysql else []
        self.first_ports = {"first": options.port, "second": options.port + 2, "restored": options.port + 100}
        self.second_proxy = None
        self.proxies = [self.first_ports["first"], self.first_ports["second"]]

    def command(self, name, *more):
        port = self.first_ports[name]
        command = [self.bin / "shardwright", "quickstart", "--dir", self.directory / name]
        command += ["--mysql-port", port, "--admin-port", port + 1, "--server-ports-from", port + 10, *more]
        return list(map(str, command))

    def quickstart(self, name, *more):
        subprocess.run(self.command(name, "--detach", *more), check=True, stdout=subprocess.DEVNULL)

    def start(self):
        shape = ["--shards", 2, "--replicas", 1, "--meta", 1, "--shard-option", BUFFER_POOL]
        self.quickstart("first", "--no-demo", *shape, *self.server)
        (self.directory / "second").mkdir(exist_ok=True)
        command = self.command("second", "--no-demo", "--until-stdin-closes", "--join", self.directory / "first")
        with open(self.directory / "second.log", "a") as log:
            self.second_proxy = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        assert b"ready\n" in self.second_proxy.stdout, "the second proxy has not started"

    def restore(self, location):
        """Returns the port of the new cluster."""
        self.quickstart("restored", "--restore", location, "--shard-option", BUFFER_POOL, *self.server)
        return self.first_ports["restored"]

    def stop(self, *names):
        if self.second_proxy and not names:
            self.second_proxy.kill()
        for name in names or ["restored", "first"]:
            command = [self.bin / "shardwright", "quickstart", "--dir", self.directory / name, "--stop"]
            subprocess.run(command, capture_output=True)

    def proxy_pids(self):
        return [int((self.directory / "first/quickstart.pid").read_text()), self.second_proxy.pid]

    def kill_and_start_proxies(self, pause_s=0):
        for pid in self.proxy_pids():
            os.kill(pid, signal.SIGKILL)
            wait_for("the end of a proxy", lambda: not is_running(pid))
        time.sleep(pause_s)
        self.start()

    def peak_proxy_mib(self):
        statuses = [Path(f"/proc/{pid}/status").read_text() for pid in self.proxy_pids()]
        return max(int(status.split("VmHWM:")[1].split()[0]) for status in statuses) // 1024

    def try_ctl(self, *arguments):
        endpoint = f"127.0.0.1:{self.proxies[0] + 1}"
        command = [self.bin / "shardctl", "--endpoint", endpoint, "--output", "json", *map(str, arguments)]
        return subprocess.run(command, capture_output=True, text=True)

    def ctl(self, *arguments):
        result = self.try_ctl(*arguments)
        assert result.returncode == 0, f"{arguments}: {result.stdout}{result.stderr}"
        return json.loads(result.stdout)

    def sql(self, *statements):
        return run_on(self.proxies[0], *statements)

    def instances(self, role):
        """Returns the name and port of each instance with this role, in the order of the shards."""
        listed = [instance for instance in self.ctl("instance", "list") if instance["role"] == role]
        return {instance["name"]: int(instance["address"].split(":")[1]) for instance in listed}

    def primaries(self):
        return list(self.instances("primary").values())


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rsplit(") ", 1)[1][0] != "Z"
    except OSError:
        return False
