#!/usr/bin/env python3
"""The proxy's overhead on one shard. Each round runs a sysbench test directly, through HAProxy and through the proxy.

Needs haproxy.
"""
import collections
import contextlib
import itertools
import re
import subprocess
import tempfile

from common import cluster, rounds, sysbench
from common.cluster import PROXY

HAPROXY = PROXY + 5
HAPROXY_CONFIG = """global
  maxconn 4000
defaults
  mode tcp
  timeout connect 5s
  timeout client 1h
  timeout server 1h
listen mysql
  bind 127.0.0.1:{port}
  server s 127.0.0.1:{server}
"""
PROTOCOLS = {"text": "--db-ps-mode=disable", "prepared": "--db-ps-mode=auto"}

# Each field of a Series has one value per round. `cpu_us` is the proxy's or HAProxy's, per query.
Series = collections.namedtuple("Series", "qps p50_us p99_us cpu_us")


@contextlib.contextmanager
def haproxy(server):
    with tempfile.NamedTemporaryFile("w") as config:
        config.write(HAPROXY_CONFIG.format(port=HAPROXY, server=server))
        config.flush()
        subprocess.run(["haproxy", "-D", "-f", config.name], check=True)
    pid = cluster.pid_on(HAPROXY)
    try:
        yield pid
    finally:
        subprocess.run(["kill", pid])


def percentile_us(output, fraction):
    histogram = [(float(ms), int(count)) for ms, count in re.findall(r"([\d.]+) \|\** *(\d+)", output)]
    totals = list(itertools.accumulate(count for _, count in histogram))
    return next(ms * 1000 for (ms, _), total in zip(histogram, totals) if total >= fraction * totals[-1])


def measure(port, pids, workload):
    before = cluster.cpu(pids)
    output = sysbench.run(port, *workload, "--histogram=on", "--range_selects=off")
    queries, qps = sysbench.count_and_rate(output, "queries")
    return qps, percentile_us(output, 0.5), percentile_us(output, 0.99), (cluster.cpu(pids) - before) * 1e6 / queries


def report(direct, forwarded, ours):
    rounds.report("  direct QPS", direct.qps, digits=0)
    for name, series in (("HAProxy", forwarded), ("proxy", ours)):
        added_us = (through - without for through, without in zip(series.p50_us, direct.p50_us))
        rounds.report(f"  {name}: throughput relative to direct", rounds.ratios(series.qps, direct.qps), "x")
        rounds.report(f"  {name}: p99 relative to direct", rounds.ratios(series.p99_us, direct.p99_us), "x")
        rounds.report(f"  {name}: added median latency", added_us, " µs", 0)
        rounds.report(f"  {name}: CPU per query", series.cpu_us, " µs", 1)
    rounds.report("  proxy: CPU relative to HAProxy", rounds.ratios(ours.cpu_us, forwarded.cpu_us), "x")


def main():
    options = rounds.options(__doc__, seconds=3, test="oltp_point_select", clients=[1, 16, 64, 256])
    [server] = cluster.primaries()
    cluster.connect(server.port).execute("set global max_connections = 1000")
    cluster.change_setting("pool.connections_per_shard", 300)
    tables = sysbench.prepare(PROXY, "overhead", 20_000, tables=4)
    with haproxy(server.port) as pid:
        targets = {server.port: [], HAPROXY: [pid], PROXY: [cluster.pid_on(PROXY)]}
        for protocol, clients in itertools.product(PROTOCOLS, options.clients):
            print(f"{options.test}, {protocol}, {clients} clients")
            workload = [options.test, *tables, PROTOCOLS[protocol], f"--threads={clients}", f"--time={options.seconds}"]
            results = [[measure(*target, workload) for target in targets.items()] for _ in range(options.rounds)]
            report(*(Series(*zip(*of_target)) for of_target in zip(*results)))


main()
