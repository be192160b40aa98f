#!/usr/bin/env python3
"""Kills proxies, and cuts the connections of shardctl, at each step of a migration's cutover and rollback.

Fails unless exit code 0 means that the other side serves, and 1 that the job stays where it is.
"""
import argparse
import socket
import subprocess
import threading
import time
from contextlib import contextmanager, suppress
from pathlib import Path

from large_cluster import TIMEOUT_S, query, report, run_on_cluster, wait_for
from migration import Ledger, MySqlCluster
from migration_faults import await_job, check, kill, register, restart, start_job, status


class Relay(threading.Thread):
    """Passes requests to an admin port, but cuts the connection at the first one that contains `text`."""

    def __init__(self, port, text, is_delivered):
        super().__init__(daemon=True)
        self.port = port
        self.text = text
        self.is_delivered = is_delivered
        self.has_cut = False
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"

    def run(self):
        while True:
            client, _ = self.listener.accept()
            threading.Thread(target=self.pass_requests, args=(client,), daemon=True).start()

    def pass_requests(self, client):
        with client, socket.create_connection(("127.0.0.1", self.port)) as server, suppress(OSError):
            threading.Thread(target=self.pass_responses, args=(server, client), daemon=True).start()
            while request := client.recv(65536):
                if self.text in request and not self.has_cut:
                    self.has_cut = True
                    client.shutdown(socket.SHUT_RDWR)
                    if self.is_delivered:
                        server.sendall(request)
                        time.sleep(10)
                    return
                server.sendall(request)

    @staticmethod
    def pass_responses(server, client):
        with suppress(OSError):
            while response := server.recv(65536):
                client.sendall(response)


@contextmanager
def switching(cluster, ledgers, verb, endpoints):
    """Runs `reshard VERB` during a fault, checks its exit code, and leaves the job on the other side."""
    before, after = ("db1", "p1") if verb == "cutover" else ("p1", "db1")
    arguments = ["--endpoint", endpoints, "--token-file", cluster.token, "reshard", verb, cluster.job]
    command = subprocess.Popen([cluster.options.bin_dir / "shardctl", *arguments])
    yield command
    code = command.wait(TIMEOUT_S)
    report(f"{verb} has exited with {code}")
    assert code in (0, 1), "a proxy was reachable"
    if code == 1:
        check(cluster, ledgers, before)
        job = status(cluster)
        assert (job["goal"], job["phase"]) in [("ready", "copying"), ("cut_over", "cut_over")], job
        cluster.shardctl("reshard", verb, cluster.job)
    else:
        assert has_tables(cluster, "db1") == (after == "db1")
    check(cluster, ledgers, after)


def has_tables(cluster, name):
    with cluster.await_login(name) as server:
        return bool(query(server, "SHOW TABLES FROM bank LIKE 'accounts'"))


def steps(cluster, source, target):
    """Returns a test for each step of a cutover having begun."""
    return {
        "preparing": lambda: status(cluster).get("stage") == "cutting over",
        "buffering": lambda: status(cluster).get("phase", "").endswith("buffering"),
        "renamed away": lambda: not has_tables(cluster, source),
        "renamed in": lambda: has_tables(cluster, target),
    }


def kill_driver(cluster, ledgers, verb, step):
    has_begun = steps(cluster, *(("db1", "s0") if verb == "cutover" else ("s0", "db1")))[step]
    await_job(cluster, "a driver", lambda job: job["driver"])
    address = status(cluster)["driver"]
    proxies = sorted(cluster.proxies, key=lambda proxy: cluster.address(proxy) != address)
    driver = proxies[0]
    with switching(cluster, ledgers, verb, ",".join(cluster.address(f"{proxy}-admin") for proxy in proxies)) as command:
        while command.poll() is None and not has_begun():
            pass
        kill(cluster, driver)
        restart(cluster, driver)


def cut_connection(cluster, ledgers, verb, fault):
    relay = Relay(cluster.ports["p0-admin"], *fault)
    relay.start()
    with switching(cluster, ledgers, verb, relay.address):
        wait_for("the cut", lambda: relay.has_cut)


def run(cluster):
    cluster.start()
    ledgers = [Ledger(cluster, proxy) for proxy in cluster.proxies]
    for ledger in ledgers:
        ledger.start()
    register(cluster, ledgers)
    cuts = [(b'"goal"', False), (b'"goal"', True), (b"/v1/reshards", True)]
    faults = [(cut_connection, cut) for cut in cuts] + [(kill_driver, step) for step in steps(cluster, "", "")]
    for inject, fault in faults:
        report(f"{inject.__name__}: {fault}")
        start_job(cluster, "bank --rules bank.sql")
        inject(cluster, ledgers, "cutover", fault)
        inject(cluster, ledgers, "rollback", fault)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin_dir", type=Path, help="directory with shardwright and shardctl")
    parser.add_argument("mysql_dir", type=Path, help="directory of `tests/servers/mysql.sh get`")
    parser.set_defaults(shards=2, proxies=2)
    run_on_cluster(parser, MySqlCluster, run)


if __name__ == "__main__":
    main()
