"""Rows of every type and size reach the replica."""
from large_cluster import query


def check_types(cluster, client):
    query(client, """CREATE TABLE t (id INT PRIMARY KEY, a DECIMAL(30, 8), b DOUBLE, c BIT(9), d DATETIME(6),
        e TIMESTAMP(3) NULL, f ENUM('x', 'y'), g JSON, h BLOB, i VARCHAR(9) CHARSET latin1, j POINT,
        k BIGINT AS (id * 2) STORED, l BIGINT AS (id * 3) VIRTUAL) SHARD BY HASH (id)""")
    values = """-1.5, 1e300, 257, NOW(6), NOW(3), 'y', '{"a": "😀"}', x'00ff', 'é', POINT(1, 2)"""
    rows = ", ".join(f"({n}, {values})" for n in range(10))
    query(client, f"INSERT INTO t (id, a, b, c, d, e, f, g, h, i, j) VALUES {rows}")
    query(client, "UPDATE t SET g = JSON_SET(g, '$.a', id), h = NULL WHERE id > 2")
    query(client, "DELETE FROM t WHERE id > 6")


def check_transaction_of_many_chunks(cluster, client):
    query(client, "CREATE TABLE t (id INT PRIMARY KEY, body LONGBLOB) SHARD BY HASH (id)")
    query(client, "BEGIN")
    for n in range(8):
        query(client, f"INSERT INTO t VALUES ({n}, REPEAT('{n}', 600000))")
    query(client, "COMMIT")
