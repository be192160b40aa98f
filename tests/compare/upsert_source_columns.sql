-- Source query columns in ON DUPLICATE KEY UPDATE.
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, v INT DEFAULT 3) COMMENT 'shard by hash(id)'
CREATE TABLE s (id INT NOT NULL PRIMARY KEY, a INT DEFAULT 5) COMMENT 'shard by hash(id)'
INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4)
INSERT INTO s VALUES (1, 10), (2, 20), (3, 30), (5, 50)
INSERT INTO t SELECT id, a FROM s AS t ON DUPLICATE KEY UPDATE v = t.v + t.a
SELECT * FROM t ORDER BY id
error 1052: INSERT INTO t SELECT id, a FROM s AS t ON DUPLICATE KEY UPDATE v = t.id
error 1054: INSERT INTO t SELECT id, a FROM s AS t ON DUPLICATE KEY UPDATE v = t.nope
refused: error 1054: INSERT INTO t SELECT id, a FROM s ON DUPLICATE KEY UPDATE v = t.a
INSERT INTO t SELECT id, a FROM s ON DUPLICATE KEY UPDATE v = DEFAULT(v) + a
SELECT * FROM t ORDER BY id
CREATE DATABASE of_query_too
CREATE TABLE of_query_too.t (id INT NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
INSERT INTO of_query_too.t VALUES (1, 100), (2, 200), (9, 900)
INSERT INTO t SELECT id, v FROM of_query_too.t ON DUPLICATE KEY UPDATE v = upsert_source_columns.t.v + of_query_too.t.v
SELECT * FROM t ORDER BY id
