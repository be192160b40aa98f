-- Rows that a server skips, coerces or updates instead of rejecting.
-- reads: cross-shard
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, n INT NOT NULL, v VARCHAR(9) NOT NULL DEFAULT 'd') COMMENT 'shard by hash(id)'
CREATE TABLE ids (id INT NOT NULL AUTO_INCREMENT PRIMARY KEY, n INT NOT NULL) COMMENT 'shard by hash(id)'
CREATE TABLE s (id INT NOT NULL PRIMARY KEY, m INT NOT NULL, w VARCHAR(9) NOT NULL) COMMENT 'shard by hash(id)'
INSERT INTO t VALUES (1, 1, 'a'), (2, 2, 'b'), (3, 3, 'c'), (4, 4, 'd'), (7, 7, 'e')
-- UPDATE IGNORE
UPDATE IGNORE t SET id = 2 WHERE id = 1
SHOW WARNINGS
UPDATE IGNORE t SET id = 3, n = 0 WHERE id = 1
BEGIN
UPDATE t SET n = 9 WHERE id = 7
UPDATE IGNORE t SET id = id + 3 WHERE id IN (1, 2, 4)
SHOW WARNINGS
COMMIT
SELECT * FROM t ORDER BY id
-- Source query columns in ON DUPLICATE KEY UPDATE
INSERT INTO s VALUES (1, 10, 'x'), (3, 30, 'y'), (6, 60, 'z'), (7, 70, 'w')
INSERT INTO t SELECT id, m, w FROM s ON DUPLICATE KEY UPDATE n = n + m, v = CONCAT(v, s.w)
INSERT INTO t (v, id, n) SELECT q.w, q.id, 0 FROM s q ON DUPLICATE KEY UPDATE n = q.id*2,v=w
SELECT * FROM t ORDER BY id
-- NULL in a NOT NULL column
error 1048: INSERT INTO t VALUES (20, NULL, 'a'), (21, 1, 'a'), (22, 1, 'a')
SET sql_mode = ''
error 1048: INSERT INTO t VALUES (20, NULL, 'a')
INSERT INTO t VALUES (20, NULL, 'a'), (21, NULL, NULL)
SHOW WARNINGS
INSERT INTO t VALUES (22, NULL, 'a'), (23, NULLIF(1, 1), 'a')
INSERT INTO t VALUES (24, NULL, 'a'), (25, NULL, 'a')
INSERT INTO t VALUES (26, NULL, 'a'), (27, NULL, 'a'), (28, NULL, 'a')
REPLACE INTO t VALUES (20, NULL, 'r'), (29, NULL, 'r')
INSERT INTO t VALUES (NULL, 1, 'a'), (30, 1, 'a')
INSERT INTO ids (n) VALUES (NULL), (NULL)
INSERT INTO ids (n) VALUES (NULL), (1), (NULL)
SELECT LAST_INSERT_ID()
SELECT * FROM t ORDER BY id
SELECT * FROM ids ORDER BY id
