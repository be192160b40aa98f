#!/usr/bin/python3
"""Runs the services of the Compose file without a container engine, and a cross-shard query through them.

Usage: compose.py COMPOSE_FILE IMAGE_ROOT. Shardwright runs from the unpacked image, and local MariaDB servers
replace the MariaDB image.
"""

import os
import subprocess
import sys
import tempfile
import time

import yaml

if os.getpid() != 1:
    # Private ports and mounts; all processes end with this one.
    os.execvp("unshare", ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", *sys.argv])

os.environ["PATH"] += ":/usr/sbin"
with open(sys.argv[1], encoding="utf-8") as file:
    services = yaml.safe_load(file)["services"]
root = sys.argv[2]


def run(*command, **options):
    return subprocess.run(command, check=True, timeout=120, text=True, **options)


def eventually(*command):
    deadline = time.monotonic() + 120
    while (result := subprocess.run(command, capture_output=True, timeout=120, check=False)).returncode:
        if time.monotonic() > deadline:
            sys.exit(f"{command} still fails: {result.stderr}")
        time.sleep(0.5)


def in_image(service):
    program = service.get("entrypoint", ["/usr/bin/shardwright"])
    return ["chroot", "--userspec=65532:65532", root, *program, *service["command"]]


def start_shard(name, address):
    data = tempfile.mkdtemp(dir=f"{root}/..")
    options = ["--no-defaults", "--user=root", f"--datadir={data}", f"--tmpdir={data}"]
    run("mariadb-install-db", *options, "--skip-test-db", capture_output=True)
    password = services[name]["environment"]["MARIADB_ROOT_PASSWORD"]
    with open(f"{data}/init.sql", "w", encoding="utf-8") as init:
        init.write(f"GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '{password}' WITH GRANT OPTION;\n")
    options += [f"--bind-address={address}", "--socket=socket", f"--init-file={data}/init.sql"]
    subprocess.Popen(["mariadbd", *options, *services[name]["command"]], stderr=subprocess.DEVNULL)
    eventually("mariadb", "--no-defaults", f"--socket={data}/socket", "--execute=SELECT 1")
    with open(f"{root}/etc/hosts", "a", encoding="utf-8") as hosts:
        hosts.write(f"{address} {name}\n")


run("ip", "link", "set", "lo", "up")
for directory in ["dev", "proc"]:
    os.makedirs(f"{root}/{directory}", exist_ok=True)
    run("mount", "--rbind", f"/{directory}", f"{root}/{directory}")
for number, shard in enumerate(["s1", "s2"]):
    run("ip", "address", "add", f"10.77.1.{number + 1}/32", "dev", "lo")
    start_shard(shard, f"10.77.1.{number + 1}")
run(*in_image(services["certificates"]))
subprocess.Popen(in_image(services["proxy"]), stderr=subprocess.DEVNULL)

client = ["mariadb", "--no-defaults", "--host=127.0.0.1", "--port=3307", "--user=root", "--password=secret"]
eventually(*client, "--execute=SELECT 1")
STATEMENTS = """CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY) SHARD BY HASH (id);
INSERT INTO shop.t VALUES (1), (2), (3), (4); SELECT SUM(id) FROM shop.t"""
total = run(*client, "--skip-column-names", f"--execute={STATEMENTS}", stdout=subprocess.PIPE).stdout
assert total == "10\n", total
eventually("test", "-d", f"{root}/var/lib/shardwright/history")
shardctl = {"entrypoint": ["/usr/bin/shardctl"], "command": ["shard", "list"]}
run(*in_image(shardctl), env={**os.environ, **services["proxy"]["environment"]})
