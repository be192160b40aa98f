-- Statements whose ORDER BY or GROUP BY is rewritten for the shards; a server may still reject the original.
-- reads: cross-shard
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, g INT, v INT, d DOUBLE) COMMENT 'shard by hash(id)'
INSERT INTO t VALUES (1, 1, 10, 0.5), (2, 1, 10, 1.5), (3, 2, 20, 2.5), (4, 2, 20, 3.5), (5, 3, 30, 4.5), (6, 3, 30, 5.5)
SET sql_mode = ''
SELECT COUNT(*) FROM t ORDER BY id
SELECT STD(d) FROM t ORDER BY id
SELECT DISTINCT g FROM t ORDER BY v /* prepared once, under this mode */
error 1052: SELECT g AS x, v AS x, COUNT(*) FROM t GROUP BY g, v ORDER BY x
SELECT COUNT(*) AS x, MAX(v) AS x FROM t ORDER BY x
-- The same plans under a different sql_mode
SET sql_mode = 'ONLY_FULL_GROUP_BY'
error 1140 on mariadb: SELECT COUNT(*) FROM t ORDER BY id
error 1140 on mariadb: SELECT STD(d) FROM t ORDER BY id
error 3065 on mysql: SELECT DISTINCT g FROM t ORDER BY v
SELECT COUNT(*) AS n FROM t ORDER BY n
error 1140 on mariadb: SELECT SUM(v), AVG(v) FROM t ORDER BY g DESC LIMIT 1
error 1140 on mariadb: SELECT COUNT(DISTINCT v) FROM t ORDER BY v
error 1140 on mariadb: SELECT GROUP_CONCAT(id ORDER BY id) FROM t ORDER BY id
error 1055 on mysql: SELECT g, COUNT(DISTINCT v) FROM t GROUP BY g ORDER BY v
error 1055 on mysql: SELECT g, SUM(d) FROM t GROUP BY g ORDER BY v
error 3065 on mysql: SELECT DISTINCT g FROM t ORDER BY v LIMIT 2
-- The same plans with different literals
error 3065 on mysql: SELECT DISTINCT g + 1 FROM t ORDER BY g + 2
SELECT DISTINCT g + 2 FROM t ORDER BY g + 2
error 3065 on mysql: SELECT DISTINCT g + 1 FROM t ORDER BY g + 2
-- Valid, with a table that may not exist on the subquery's first shard
CREATE TABLE one (id INT NOT NULL PRIMARY KEY) COMMENT 'shard by single on s2'
INSERT INTO one VALUES (5), (15)
SELECT id FROM one WHERE id > (SELECT MIN(v) FROM t) ORDER BY id
-- Syntax that the proxy's parser accepts and servers reject
error 1064: SELECT id FROM t ORDER BY id LIMIT ALL
error 1064: SELECT id FROM t ORDER BY id LIMIT (2)
error 1064: SELECT id FROM t ORDER BY id LIMIT 2 OFFSET 1 ROWS
error 1054: SELECT g, COUNT(*) FROM t GROUP BY g ORDER BY T.g
error 1234: SELECT id FROM t WHERE v > (SELECT HIGH_PRIORITY MIN(v) FROM t) ORDER BY id
error 1064: SELECT id FROM t WHERE v > (SELECT MIN(v) FROM t LIMIT ALL) ORDER BY id
-- The error does not affect an open transaction
BEGIN
UPDATE t SET v = v + 1
error 1140 on mariadb: SELECT MIN(v) FROM t ORDER BY id FOR UPDATE
SHOW WARNINGS
COMMIT
SELECT g, SUM(v) FROM t GROUP BY g ORDER BY g DESC
