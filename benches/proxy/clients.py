#!/usr/bin/env python3
"""Many clients on 32 connections to a shard: the proxy's memory per idle client, then their rate of updates.

For the memory, each round adds as many idle clients, up to half of --clients. Then all clients update their own row
in a loop. Writes never share a connection, so each waits for one. Fails if a client gets an error or no turn.
"""
import collections
import hashlib
import resource
import selectors
import socket
import struct
import time

from common import cluster, rounds
from common.cluster import PROXY

# PROTOCOL_41, SECURE_CONNECTION and PLUGIN_AUTH.
CAPABILITIES = 0x200 | 0x8000 | 0x80000
# These clients pay for what the proxy allocates only once.
FIRST_CLIENTS = 100


def send(client, payload, sequence=0):
    client.sendall(struct.pack("<I", len(payload))[:3] + bytes([sequence]) + payload)


def expect_ok(client):
    response = client.recv(4096)
    assert response[4:5] == b"\0", response


def sha1(data):
    return hashlib.sha1(data).digest()


def scramble(greeting):
    """The response of mysql_native_password."""
    rest = greeting[greeting.index(b"\0", 5) + 5:]
    hashed = sha1(cluster.PASSWORD.encode())
    return bytes(a ^ b for a, b in zip(hashed, sha1(rest[:8] + rest[27:39] + sha1(hashed))))


def log_in():
    client = socket.create_connection(("127.0.0.1", PROXY), timeout=cluster.WAIT_S)
    head = struct.pack("<IIB23x", CAPABILITIES, 1 << 24, 45)
    send(client, head + b"root\0\x14" + scramble(client.recv(4096)) + b"mysql_native_password\0", sequence=1)
    expect_ok(client)
    return client


def idle_client():
    client = log_in()
    send(client, b"\x03SELECT 1")
    assert client.recv(4096)[4] == 1, "expected one column"
    return client


def measure_idle(count, round_count):
    pid = cluster.pid_on(PROXY)
    clients = [idle_client() for _ in range(FIRST_CLIENTS)]
    added = count // round_count
    kib = []
    for _ in range(round_count):
        before = cluster.memory_kib(pid, "VmRSS")
        clients += [idle_client() for _ in range(added)]
        time.sleep(1)
        kib.append((cluster.memory_kib(pid, "VmRSS") - before) / added)
    rounds.report("memory per idle client", kib, " KiB", 1)
    print(f"  mean of all {added * round_count} clients: {sum(kib) / round_count:.1f} KiB")
    for client in clients:
        client.close()


def measure_updates(count, options):
    cursor = cluster.recreate(PROXY, "many")
    cursor.execute("create table t (id int primary key, v int) shard by hash (id)")
    cursor.executemany("insert into t values (%s, %s)", [(row, 0) for row in range(count)])
    selector = selectors.DefaultSelector()
    for row in range(count):
        selector.register(log_in(), selectors.EVENT_READ, f"\x03UPDATE many.t SET v = v + 1 WHERE id = {row}".encode())
    for key in selector.get_map().values():
        send(key.fileobj, key.data)
    done = collections.Counter()
    rates = []
    for _ in range(options.rounds):
        began, before = time.monotonic(), done.total()
        while time.monotonic() < began + options.seconds:
            for key, _ in selector.select(timeout=1):
                expect_ok(key.fileobj)
                done[key.fd] += 1
                send(key.fileobj, key.data)
        rates.append((done.total() - before) / (time.monotonic() - began))
    rounds.report(f"updates of {count} clients", rates, "/s", 0)
    assert len(done) == count, f"{count - len(done)} clients got no response"


def main():
    options = rounds.options(__doc__, seconds=4, clients=10_000)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    cluster.change_setting("pool.connections_per_shard", 32)
    measure_idle(options.clients // 2, options.rounds)
    measure_updates(options.clients, options)


main()
