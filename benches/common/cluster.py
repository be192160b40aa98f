"""The servers and proxies that production_shape.sh has started. Needs ss and pymysql."""
import atexit
import collections
import json
import os
import pathlib
import re
import subprocess
import time

import pymysql

PASSWORD = os.environ["PASSWORD"]
PROXY = int(os.environ["PORT"])
SECOND_PROXY = PROXY + 1
PLAIN = PROXY + 10
WAIT_S = 60
JOB_TIMEOUT_S = 600

Primary = collections.namedtuple("Primary", "shard port pid")


def password_of(port):
    return PASSWORD if port in (PROXY, SECOND_PROXY, PLAIN) else ""


def connect(port, **options):
    options.setdefault("password", password_of(port))
    return pymysql.connect(host="127.0.0.1", port=port, user="root", autocommit=True, ssl_disabled=True,
                           **options).cursor()


def client_command(port, program="mariadb"):
    return [program, "--no-defaults", "-h127.0.0.1", f"-P{port}", "-uroot", f"--password={password_of(port)}"]


def rows(cursor, statement):
    cursor.execute(statement)
    return cursor.fetchall()


def status(cursor, name):
    return int(rows(cursor, f"show global status like '{name}'")[0][1])


def recreate(port, database, **options):
    cursor = connect(port, **options)
    for verb in ("drop database if exists", "create database", "use"):
        cursor.execute(f"{verb} {database}")
    return cursor


def shardctl(*arguments):
    """Returns the command's JSON output, parsed."""
    command = [f"{os.environ['BIN']}/shardctl", *map(str, arguments), "--output=json"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=JOB_TIMEOUT_S)
    if done.returncode:
        raise SystemExit(f"{' '.join(command)} failed:\n{done.stdout}{done.stderr}")
    return json.loads(done.stdout)


def change_setting(name, value):
    shardctl("settings", "set", name, value)
    time.sleep(3)  # for the pools' next health check, and for undo triggers


def wait_until(condition):
    deadline = time.monotonic() + WAIT_S
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"timed out after {WAIT_S} s: {condition.__name__}")
        time.sleep(0.05)


def pid_on(port):
    return re.search(r"pid=(\d+)", subprocess.check_output(["ss", "-ltnp", f"sport = :{port}"], text=True))[1]


def primaries(proxy=PROXY):
    return [Primary(row[0], int(row[2]), pid_on(row[2])) for row in rows(connect(proxy), "show shards")]


def replica_pids():
    replicas = [instance for instance in shardctl("instance", "list") if instance["role"] != "primary"]
    return [pid_on(replica["address"].split(":")[1]) for replica in replicas]


def cpu(pids):
    """The CPU seconds that the processes have used."""
    ticks = (pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13] for pid in pids)
    return sum(int(t) for pair in ticks for t in pair) / os.sysconf("SC_CLK_TCK")


def memory_kib(pid, field):
    return int(re.search(rf"{field}:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1])


def cap(pids, percent=20):
    """Caps each process at a share of a core until this one exits, so that it is the bottleneck. Needs root.

    PERCENT overrides the share; 0 is no cap.
    """
    percent = os.environ.get("PERCENT", str(percent))
    if percent == "0":
        return
    shell = ["bash", "-c", '. "$0"; "$@"', pathlib.Path(__file__).with_name("cpu_cap.sh")]
    for pid in pids:
        subprocess.run([*shell, "cap", pid, pid, percent], check=True)
        atexit.register(subprocess.run, [*shell, "free", pid])
