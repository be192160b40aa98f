#!/usr/bin/env python3
"""Records what a release stores, as fixtures for tests/it/stored_formats.rs.

Usage: tests/record_fixtures.py BIN_DIR tests/fixtures/MAJOR.MINOR

The cluster runs in namespaces of its own, so that no name or path of this machine gets into the files, and no
process survives. Needs mariadb-server, PyMySQL, zstd, ip and unshare.
"""
import json
import os
import shutil
import signal
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone
from pathlib import Path

import pymysql

from large_cluster import TIMEOUT_S, connect, query, report, wait_for

ROOT = Path("/mnt")
QUICKSTART = ROOT / "quickstart"
NODE = QUICKSTART / "meta/n1"
NAMESPACES = "unshare --map-root-user --uts --net --pid --kill-child --mount-proc".split()
NAMESPACE_SETUP = f'hostname localhost && ip link set lo up && mount -t tmpfs tmpfs {ROOT} && exec "$@"'
PROXY_PORT = 3307
PASSWORD = "test-password"
TOKEN = "0123456789abcdef" * 4
KEY = "5f" * 32
# The tests must find the same files and events however old the fixtures are.
FOREVER = "36500d"
GRANT_TABLES = "global_priv db tables_priv columns_priv procs_priv roles_mapping".split()

BY_DAY = """SHARD BY RANGE (day)
    (PARTITION early VALUES LESS THAN ('2026-01-01') ON s1, PARTITION late VALUES LESS THAN (MAXVALUE) ON s2)"""
SCHEMA = [
    "CREATE DATABASE shop CHARACTER SET utf8mb4",
    "USE shop",
    "CREATE TABLE kind (id INT PRIMARY KEY, name VARCHAR(9)) SHARD BY REFERENCE",
    """CREATE TABLE member (id BIGINT AUTO_INCREMENT PRIMARY KEY, email VARCHAR(40), balance DECIMAL(9, 2),
        weight FLOAT, photo BLOB, profile JSON, seen TIMESTAMP(6) NULL, level ENUM('low', 'high'),
        UNIQUE (email(20))) SHARD BY HASH (id)""",
    """CREATE TABLE note (member BIGINT, n INT, text VARCHAR(40), PRIMARY KEY (member, n),
        FOREIGN KEY (member) REFERENCES member (id) ON DELETE CASCADE) SHARD BY HASH (member) WITH member""",
    """CREATE TABLE store (region VARCHAR(9), name VARCHAR(40), PRIMARY KEY (region, name)) SHARD BY LIST (region)
        (PARTITION north VALUES IN ('north') ON s1, PARTITION other DEFAULT ON s2)""",
    f"CREATE TABLE visit (day DATE PRIMARY KEY) {BY_DAY}",
    f"CREATE TABLE trail (n INT AUTO_INCREMENT PRIMARY KEY, day DATE NOT NULL) {BY_DAY} WITH visit",
    "CREATE TABLE keyless (v INT) SHARD BY SINGLE ON s2",
    "CREATE VIEW emails AS SELECT id, email FROM member",
    "CREATE TRIGGER visited AFTER INSERT ON visit FOR EACH ROW INSERT INTO trail (day) VALUES (NEW.day)",
    "CREATE PROCEDURE total() SELECT SUM(balance) FROM member",
    "CREATE FUNCTION twice(n INT) RETURNS INT DETERMINISTIC RETURN 2 * n",
    "CREATE SHARDING RULE FOR shop.review HASH (member)",
    "CREATE ROLE reader",
    "GRANT SELECT (id, email) ON shop.member TO reader",
    f"CREATE USER clerk IDENTIFIED BY '{PASSWORD}'",
    "GRANT reader TO clerk",
    "GRANT SELECT ON shop.kind TO clerk",
    "INSERT INTO kind VALUES (1, 'één 😀')",
    *(
        f"""INSERT INTO member VALUES ({n}, 'member{n}', {n}.25, 1.5, x'00ff5c27', '{{"k": "é"}}',
            '2026-10-25 01:30:00.5', 'low')"""
        for n in range(1, 9)
    ),
    "INSERT INTO note SELECT id, 1, email FROM member",
    "INSERT INTO visit VALUES ('2025-12-31')",
    "INSERT INTO visit VALUES ('2026-01-01')",
    "INSERT INTO store VALUES ('north', 'first'), ('south', 'first')",
    "INSERT INTO keyless VALUES (1), (1)",
]
# Those with a sharding key find their rows only on the shard that the release chose.
QUERIES = [
    "SELECT * FROM kind",
    "SELECT id, email, balance, weight, HEX(photo), profile, UNIX_TIMESTAMP(seen), level FROM member ORDER BY id",
    *(f"SELECT text FROM note WHERE member = {n} ORDER BY n" for n in range(1, 9)),
    *(f"SELECT id FROM member WHERE email = 'member{n}'" for n in range(1, 9)),
    *(f"SELECT name FROM store WHERE region = '{region}' ORDER BY name" for region in ("North", "south")),
    *(f"SELECT * FROM visit JOIN trail USING (day) WHERE day = '{day}'" for day in ("2025-12-31", "2026-01-01")),
    "SELECT * FROM keyless ORDER BY v",
    "SELECT * FROM emails ORDER BY id",
    "SELECT twice(21)",
    "CALL total()",
]
ARCHIVED_CHANGES = [
    "UPDATE member SET balance = balance + 100",
    "ALTER TABLE kind ADD since DATE NOT NULL DEFAULT '2026-01-01'",
    "INSERT INTO member (email) VALUES ('archived')",
    "DELETE FROM member WHERE id = 1",
]
# Only the metadata has these. In a running cluster, some would act on their own as time passes.
LAST_STATEMENTS = [
    """CREATE TABLE reading (day DATE PRIMARY KEY) SHARD BY RANGE (day)
        (PARTITION first VALUES LESS THAN ('2027-01-01') ON s1) INTERVAL (1 YEAR) EXPIRE AFTER 50 YEAR""",
    "CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM note WHERE n < 0",
    "SET GLOBAL wait_timeout = 7200",
]
LAST_COMMANDS = [
    "settings set consistent_read_users clerk",
    "traffic limit --user clerk --qps-max 100 --reason test",
    "alert silence --alert BackupOld --minutes 60 --reason test",
    f"admin add operator --role operator --password-file {ROOT}/password",
    "instance verify s1-2",
]


def run(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=TIMEOUT_S, **options).stdout


def shardctl(arguments, *more):
    return run("shardctl", "--output=json", *arguments.split(), *more)


def execute(connection, statements):
    for sql in statements:
        query(connection, sql)


def write_secret(path, text):
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    path.chmod(0o600)


def start_quickstart(*options):
    command = ["shardwright", "quickstart", "--no-demo", "--meta=1", f"--dir={QUICKSTART}", *options]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    assert "ready\n" in process.stdout, "the quickstart has failed"
    return process


def kill(quickstart):
    """Kills the proxy, and waits for the metadata node, which exits with it. The servers keep running."""
    quickstart.kill()
    quickstart.wait()
    wait_for("the metadata node's exit", lambda: read_state() is None)


def read_state():
    address = f"http://127.0.0.1:{(NODE / 'port').read_text()}/v1/state"
    request = urllib.request.Request(address, headers={"Authorization": f"Bearer {TOKEN}"})
    try:
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT_S).read()
    except OSError:
        return None


def client(database="shop"):
    """Connects to the proxy. Values stay strings, as the tests read them."""
    return pymysql.connect(
        host="127.0.0.1", port=PROXY_PORT, user="owner", password=PASSWORD, database=database, autocommit=True,
        read_timeout=TIMEOUT_S, conv=pymysql.converters.encoders,
    )


def port_of(shard):
    return int((QUICKSTART / "shards" / shard / "port").read_text())


def results():
    with client() as connection:
        return [(sql, query(connection, sql)) for sql in QUERIES]


def create_cluster():
    shardctl("settings set transaction_mode compensating")
    with connect(PROXY_PORT) as root:
        query(root, f"CREATE USER owner IDENTIFIED BY '{PASSWORD}'")
        query(root, "GRANT ALL ON *.* TO owner WITH GRANT OPTION")
    shardctl(f"stream enable --yes --shard s2 --keep {FOREVER}")
    with client(database=None) as connection:
        execute(connection, SCHEMA)


def served_events():
    with client() as connection:
        ((file, *_),) = query(connection, "SHOW BINARY LOGS")
    login = ["--host=127.0.0.1", f"--port={PROXY_PORT}", "--user=owner", f"--password={PASSWORD}"]
    run("mariadb-binlog", "--no-defaults", "--read-from-remote-server", "--raw", *login, file, cwd=ROOT)
    return (ROOT / file).read_bytes()


def begin_transactions(participant):
    """Returns a transaction to be undone and one to be kept. Both write to s1 first, their coordinator shard."""
    first, second, third, *_ = (row[0] for row in query(participant, "SELECT id FROM shop.member ORDER BY id"))
    undone = client()
    execute(undone, [
        "BEGIN",
        "INSERT INTO store VALUES ('north', 'undone-on-s1')",
        "INSERT INTO store VALUES ('south', 'undone-on-s2')",
        f"UPDATE member SET balance = balance + 5 WHERE id = {first}",
        f"""UPDATE member SET email = 'undone-email', weight = 2, photo = '', profile = NULL, seen = NULL,
            level = 'high' WHERE id = {second}""",
        f"DELETE FROM member WHERE id = {third}",
    ])
    kept = client()
    execute(kept, [
        "BEGIN",
        "INSERT INTO store VALUES ('north', 'kept-on-s1')",
        "INSERT INTO store VALUES ('south', 'kept-on-s2')",
    ])
    return undone, kept


def crash_during_commits(quickstart, coordinator, participant):
    """Kills the proxy with two provisional commits on s2, of which s1 has decided one."""

    def blocked():
        sql = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE LIKE '%backup lock' AND INFO LIKE 'COMMIT%'"
        return query(coordinator, sql)

    def is_held():
        ((head,),) = query(participant, "SELECT head FROM shardwright_sys.stream_head")
        return sum(len(shard["held"]) for shard in json.loads(head)["checkpoint"].values()) == 2

    undone, kept = begin_transactions(participant)
    execute(coordinator, ["BACKUP STAGE START", "BACKUP STAGE BLOCK_COMMIT"])
    commits = ThreadPoolExecutor()
    commits.submit(query, undone, "COMMIT")
    ((undecided,),) = wait_for("the first decision", blocked)
    commits.submit(query, kept, "COMMIT")
    wait_for("the second decision", lambda: len(blocked()) == 2)
    wait_for("a checkpoint with both branches", is_held)
    # The server would cancel both commits if their connections closed.
    quickstart.send_signal(signal.SIGSTOP)
    query(coordinator, f"KILL {undecided}")
    wait_for("the rollback", lambda: len(blocked()) == 1)
    query(coordinator, "BACKUP STAGE END")
    decided = "SELECT 1 FROM shardwright_sys.branch WHERE state = 'committed' AND gid IN %s"
    in_doubt = coordinator.escape([row[0] for row in query(participant, "SELECT gid FROM shardwright_sys.provisional")])
    wait_for("the commit", lambda: len(query(coordinator, decided % in_doubt)) == 1)
    kill(quickstart)


def save_shard(shard, connection, directory):
    """Saves a server's tables and accounts as SQL, and its current binlog file as it is."""
    (directory / shard).mkdir()
    ((file, *_),) = query(connection, "SHOW MASTER STATUS")
    query(connection, "FLUSH BINARY LOGS")
    shutil.copy(QUICKSTART / "shards" / shard / "data" / file, directory / shard)
    (directory / shard / "binlog.index").write_text(f"./{file}\n")
    dump = ["mariadb-dump", "--no-defaults", "--host=127.0.0.1", f"--port={port_of(shard)}", "--user=root"]
    dump += ["--skip-comments", "--hex-blob"]
    accounts = run(*dump, "--no-create-info", "--replace", "mysql", *GRANT_TABLES)
    tables = run(*dump, "--routines", "--databases", "shardwright_sys", "shop")
    (directory / f"{shard}.sql").write_bytes(b"SET sql_log_bin = 0;\n" + accounts + b"FLUSH PRIVILEGES;\n" + tables)


def record_crash(quickstart, directory):
    """Records a cluster whose proxy has died. Returns the restarted quickstart."""
    shards = {shard: connect(port_of(shard)) for shard in ("s1", "s2")}
    for connection in shards.values():
        query(connection, "FLUSH BINARY LOGS")
    query(client(), "INSERT INTO store VALUES ('north', 'streamed-on-s1'), ('south', 'streamed-on-s2')")
    wait_for("the stream", lambda: b"streamed-on-s2" in served_events())
    (directory / "events").write_bytes(served_events())
    before = results()
    crash_during_commits(quickstart, shards["s1"], shards["s2"])
    for shard, connection in shards.items():
        save_shard(shard, connection, directory)
    (directory / "node").mkdir()
    shutil.copy(NODE / "meta.redb", directory / "node")

    quickstart = start_quickstart("--replicas=1")
    wait_for("recovery", lambda: not query(shards["s2"], "SELECT 1 FROM shardwright_sys.provisional"))
    after = results()
    changes = [set(old) ^ set(new) for (_, old), (_, new) in zip(before, after) if old != new]
    assert changes == [{("kept-on-s1",)}, {("kept-on-s2",)}], changes
    (directory / "results.json").write_text(json.dumps(after))
    return quickstart


def archived_now():
    """Waits until the archive covers the present, and returns the time of its end."""

    def window_end():
        ends = [window["to_ms"] / 1000 for window in json.loads(shardctl("backup list"))["windows"]]
        return ends and ends[-1] > now and ends[-1]

    now = datetime.now().timestamp()
    end = datetime.fromtimestamp(wait_for("a restore point", window_end), timezone.utc)
    return end.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def record_backup(directory):
    write_secret(directory / "key", KEY)
    destination = f"--to {ROOT}/repository --key-file {directory}/key"
    shardctl(f"backup schedule {destination} --keep {FOREVER} --point-interval 2s")
    archived_now()
    with client() as connection:
        execute(connection, ARCHIVED_CHANGES)
        (directory / "results.json").write_text(json.dumps(results()))
        (directory / "time").write_text(archived_now())
        execute(connection, ["DROP TABLE keyless", "DELETE FROM note"])
    archived_now()
    shutil.copytree(ROOT / "repository", directory / "repository")


def record_metadata(quickstart, directory):
    write_secret(ROOT / "password", PASSWORD)
    execute(client(), LAST_STATEMENTS)
    for command in LAST_COMMANDS:
        shardctl(command)
    # Without --auto, the job stays unfinished.
    shardctl("reshard start --yes --rule shop.store", "HASH (region)")
    kill(quickstart)
    (directory / "node").mkdir()
    shutil.copy(NODE / "meta.redb", directory / "node")
    shutil.copy(QUICKSTART / "meta/catalog.cache", directory)
    address = f"127.0.0.1:{(NODE / 'port').read_text()}"
    subprocess.Popen(["shardwright", "meta", "--id=1", f"--dir={NODE}", f"--listen={address}",
                      f"--token-file={QUICKSTART}/token"])
    (directory / "state.json").write_bytes(wait_for("the metadata node", read_state))


def record(target):
    report(run("shardwright", "--version").decode().strip())
    crash, backup, metadata = directories = [ROOT / name for name in ("crash", "backup", "metadata")]
    for directory in directories:
        directory.mkdir()
    write_secret(QUICKSTART / "token", TOKEN)
    quickstart = start_quickstart()
    create_cluster()
    quickstart = record_crash(quickstart, crash)
    record_backup(backup)
    record_metadata(quickstart, metadata)
    target.mkdir(parents=True)
    for directory in directories:
        archive = run("tar", "--create", "--numeric-owner", "--sort=name", ".", cwd=directory)
        (target / f"{directory.name}.tar.zst").write_bytes(run("zstd", "-19", input=archive))
    report(f"recorded {target}")


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    bin_dir, target = (Path(argument).resolve() for argument in sys.argv[1:])
    if target.exists():
        sys.exit(f"{target} exists; fixtures are never recorded again")
    if os.getpid() == 1:
        return record(target)
    environment = os.environ | {"PATH": f"{bin_dir}:{os.environ['PATH']}:/usr/sbin", "USER": "dba", "TZ": "UTC"}
    os.execvpe("unshare", [*NAMESPACES, "sh", "-c", NAMESPACE_SETUP, "sh", sys.executable, *sys.argv], environment)


if __name__ == "__main__":
    main()
