"""Copies rows with their ids: mariadb-dump, mydumper with myloader, and pt-archiver."""
import os

import pymysql

from application import HOST, PASSWORD, PORT, USER, WORK, run

LOGIN = ("--host", HOST, "--port", str(PORT), "--user", USER, f"--password={PASSWORD}")
cursor = pymysql.connect(host=HOST, port=PORT, user=USER, password=PASSWORD, autocommit=True).cursor()


def query(sql):
    cursor.execute(sql)
    return cursor.fetchall()


def error_of(sql):
    try:
        query(sql)
    except pymysql.IntegrityError as error:
        return error.args[0]


def create():
    query("USE tools")
    query("CREATE TABLE customer (id INT AUTO_INCREMENT PRIMARY KEY, email VARCHAR(50) UNIQUE)")
    query(
        "CREATE TABLE purchase (id BIGINT AUTO_INCREMENT PRIMARY KEY, customer_id INT NOT NULL,"
        " receipt CHAR(10) NOT NULL UNIQUE, FOREIGN KEY (customer_id) REFERENCES customer (id))"
    )
    query("CREATE TABLE archive LIKE purchase")
    emails = [f"zoë{n}@example.com" for n in range(200)] + [None, None]
    cursor.executemany("INSERT INTO customer (email) VALUES (%s)", emails)
    purchases = [(id, f"{id}-{n}") for n in range(10) for (id,) in query("SELECT id FROM customer")]
    cursor.executemany("INSERT INTO purchase (customer_id, receipt) VALUES (%s, %s)", purchases)


def contents(database):
    return [query(f"SELECT * FROM {database}.{table} ORDER BY id") for table in ("customer", "purchase")]


def check_copy(database):
    """The copy has the same rows, enforces the same keys, and generates new ids."""
    customers, purchases = contents(database)
    assert [customers, purchases] == contents("tools"), database
    query(f"USE {database}")
    id, owner, receipt = purchases[0]
    assert error_of(f"INSERT INTO customer (email) VALUES ('{customers[0][1].upper()}')") == 1062
    for other, _ in customers[:6]:
        assert error_of(f"INSERT INTO purchase VALUES (NULL, {other}, '{receipt}')") == 1062
        assert error_of(f"INSERT INTO purchase VALUES ({id}, {other}, 'new')") == 1062
    query(f"INSERT INTO purchase VALUES (NULL, {owner}, 'new')")
    assert cursor.lastrowid > purchases[-1][0]


def dump_and_restore():
    dump = WORK / "dump.sql"
    query("CREATE DATABASE restored")
    run("mariadb-dump", "--no-defaults", *LOGIN, "--single-transaction", f"--result-file={dump}", "tools")
    # The second time replaces the tables.
    for _ in range(2):
        run("mariadb", "--no-defaults", *LOGIN, "restored", input=dump.read_text())
        check_copy("restored")


def dump_and_load_in_parallel():
    dump = WORK / "mydumper"
    options = ("--lock-all-tables", "--triggers", "--routines", "--events")
    run("mydumper", *LOGIN, *options, "--rows", "300", "--database", "tools", "--outputdir", dump)
    # See docs/guides/backup.md: in this mode, loading a parent and its child at once can deadlock.
    threads = "1" if os.environ.get("SHARDWRIGHT_TRANSACTION_MODE") == "compensating" else "4"
    run("myloader", *LOGIN, "--threads", threads, "--database", "loaded", "--directory", dump)
    check_copy("loaded")


def archive():
    before = contents("tools")[1]
    source = f"h={HOST},P={PORT},u={USER},p={PASSWORD},D=tools,t=purchase,A=utf8mb4"
    for moved, options in (50, ()), (600, ("--bulk-insert", "--bulk-delete", "--commit-each")):
        condition = f"id <= {before[moved - 1][0]}"
        tables = ("--source", source + ",L=1", "--dest", "t=archive")
        run("pt-archiver", "--no-version-check", *tables, "--where", condition, "--limit", "100", *options)
        assert query("SELECT * FROM tools.archive ORDER BY id") == before[:moved]
        assert contents("tools")[1] == before[moved:]


for step in create, dump_and_restore, dump_and_load_in_parallel, archive:
    step()
print("all fine")
