-- ON DUPLICATE KEY UPDATE that changes the sharding key, which moves the row.
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, v INT, n TINYINT NOT NULL DEFAULT 0) COMMENT 'shard by hash(id)'
CREATE TABLE s (id INT NOT NULL PRIMARY KEY, a INT DEFAULT 5) COMMENT 'shard by hash(id)'
INSERT INTO t (id, v) SELECT seq, seq FROM seq_1_to_8
INSERT INTO s VALUES (2, 200), (4, 400), (70, 700)
INSERT INTO t (id, v) VALUES (1, 0) ON DUPLICATE KEY UPDATE id = id + 100
INSERT INTO t (id, v) VALUES (1, 0) ON DUPLICATE KEY UPDATE id = id + 100
error 1062: INSERT INTO t (id, v) VALUES (1, 0) ON DUPLICATE KEY UPDATE id = id + 100
SELECT LAST_INSERT_ID()
INSERT INTO t SET id = 3, v = 9 ON DUPLICATE KEY UPDATE id = 3, v = VALUES(v)
INSERT INTO t SET id = 3, v = 9 ON DUPLICATE KEY UPDATE id = 3, v = VALUES(v)
SELECT * FROM t ORDER BY id
-- Inserted rows conflict with each other and with moved rows
INSERT INTO t (id, v) VALUES (5, 1), (5, 2), (25, 3), (-30, 4), (-30, 5), (6, 6) ON DUPLICATE KEY UPDATE id = id + 20, n = n + 1
error 1062: INSERT INTO t (id, v) VALUES (60, 1), (7, 2) ON DUPLICATE KEY UPDATE id = id + 1
error 1264: INSERT INTO t (id, v) VALUES (60, 1), (7, 2) ON DUPLICATE KEY UPDATE id = 61, n = 999
SELECT * FROM t ORDER BY id
-- Values that are converted when stored
INSERT INTO t (id, v) VALUES (6.6, 1), ('8', 2), (1 + 0, 3) ON DUPLICATE KEY UPDATE id = id + 300
INSERT INTO t (id, v) SELECT id, 0 FROM s ORDER BY id ON DUPLICATE KEY UPDATE t.id = s.a, v = DEFAULT(a)
BEGIN
INSERT INTO t (id) VALUES (3) ON DUPLICATE KEY UPDATE id = (SELECT MAX(a) + 1 FROM s)
SELECT * FROM t ORDER BY id
ROLLBACK
SELECT * FROM t ORDER BY id
SELECT v FROM t WHERE id = 101
SELECT v FROM t WHERE id = 307
SELECT v FROM t WHERE id = 400
-- A second unique key, and strings that are equal under a collation
CREATE TABLE u (k VARCHAR(9) NOT NULL, id INT NOT NULL, m INT, PRIMARY KEY (k, id), UNIQUE KEY (m, k)) COMMENT 'shard by hash(k)'
INSERT INTO u VALUES ('a', 1, 1), ('a', 2, 2), ('b', 1, 1), ('é', 1, 1), ('7', 1, 1)
INSERT INTO u VALUES ('A ', 9, 2), ('b', 9, 2) ON DUPLICATE KEY UPDATE k = CONCAT(k, 'x')
INSERT INTO u VALUES ('E', 1, 5) ON DUPLICATE KEY UPDATE k = 'ü'
INSERT INTO u VALUES ('Ü', 1, 5) ON DUPLICATE KEY UPDATE k = 'c'
INSERT INTO u VALUES (7, 1, 5) ON DUPLICATE KEY UPDATE k = 'd'
SELECT * FROM u ORDER BY k, id
