-- Aggregates that only appear computable in the proxy, or turn out to need a server.
-- mark: skipped on postgres
-- reads: cross-shard
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, g INT, d DOUBLE, m DOUBLE(8,2), s VARCHAR(20) COLLATE utf8mb4_general_ci, u VARCHAR(20) CHARACTER SET utf16, l VARCHAR(20) CHARACTER SET latin1, tx TEXT, bi BIT(9)) COMMENT 'shard by hash(id)'
CREATE TABLE heap (k INT NOT NULL, d DOUBLE) COMMENT 'shard by hash(k)'
INSERT INTO t VALUES (1, 1, 1.7e308, 0.3, 'a', 'ä', 'ä', 'a longer text than fits', b'1'), (2, 1, 1.7e308, 0.1, 'A', 'b', 'b', 'é', b'100000001'), (3, 2, -0e0, 0.2, 'b', 'c', 'c', 'ééééééé', b'11'), (4, 3, 1e200, 1, 'B ', 'd', 'd', '', NULL), (5, 3, -1e200, 2, '1x', 'e', 'e', NULL, b'0'), (6, 4, 1e-40, 3, 'a', 'f', 'f', 'x', b'1'), (7, 4, 3e-40, 3.01, '2', 'g', 'g', 'y', b'1'), (8, 4, -9e-40, 7, 'c', 'h', 'h', 'z', b'1')
CREATE TABLE nulls (id INT NOT NULL PRIMARY KEY, n INT) COMMENT 'shard by hash(id)'
INSERT INTO nulls VALUES (1, 1), (2, NULL), (3, -1), (4, 0), (5, NULL)
INSERT INTO heap VALUES (1, 0.5), (2, 0.25), (3, 4), (4, 8)
SELECT SUM(d), AVG(d) FROM t WHERE g = 1
SELECT g, SUM(d) FROM t WHERE g IN (2, 3) GROUP BY g ORDER BY g
error 1690 on mysql: SELECT VARIANCE(d), STD(d) FROM t WHERE g = 3
SELECT g FROM t WHERE g = 4 GROUP BY g HAVING AVG(d) < 0
SELECT ROUND(SUM(m), 30), ROUND(SUM(m), -1) FROM t
SELECT ROUND(SUM(m), 25) FROM t
SELECT ROUND(SUM(m), 1) FROM t
SELECT COALESCE(SUM(m), 'none') FROM t
SELECT SUM(m) / COUNT(*), STD(m) + 1 FROM t
SELECT SUM(DISTINCT m), AVG(DISTINCT m) FROM t
SELECT SUM(s), STD(s) FROM t
SELECT SUM(d > 0), SUM(IF(d > 0, 1, 0)) FROM t
SELECT SUM(d), STD(d) FROM heap
SELECT s, SUM(m), MIN(s) FROM t GROUP BY s ORDER BY s
SELECT MIN(s), GROUP_CONCAT(id ORDER BY m DESC) FROM t WHERE id <> 5 AND id <> 7
SELECT GROUP_CONCAT(DISTINCT s) FROM t
SELECT GROUP_CONCAT(DISTINCT g, s) FROM t
SELECT GROUP_CONCAT(id ORDER BY s), GROUP_CONCAT(id ORDER BY m), SUM(m) FROM t
SELECT GROUP_CONCAT(g ORDER BY 1 DESC) FROM t
SELECT GROUP_CONCAT(id ORDER BY tx) FROM t
SELECT GROUP_CONCAT(bi) FROM t
SELECT GROUP_CONCAT(id ORDER BY n) FROM nulls
SELECT GROUP_CONCAT(bi ORDER BY m, id) FROM t
SELECT GROUP_CONCAT(u) FROM t
SELECT GROUP_CONCAT(l SEPARATOR '€🙂') FROM t
SELECT COUNT(DISTINCT g), STD(m) FROM t
SELECT g, AVG(m), GROUP_CONCAT(id ORDER BY id) FROM t GROUP BY g ORDER BY COUNT(*), g
error 1054: SELECT g, SUM(m) FROM t GROUP BY g ORDER BY 3
error 1054: SELECT STD(nope) FROM t
SELECT IFNULL(GROUP_CONCAT(bi ORDER BY id), '') FROM t
CREATE TABLE odd (id INT NOT NULL PRIMARY KEY, g INT, z INT(5) ZEROFILL, d DOUBLE, at DATETIME(6)) COMMENT 'shard by hash(id)'
INSERT INTO odd VALUES (1, 1, 8, 0.5, '2020-01-01 10:00:01.000001'), (2, 1, 9, 1, '2020-01-01 10:00:02'), (3, 2, 70, 2, '2020-01-01 10:00:04'), (4, 2, 6, 4, NULL)
SELECT g, MIN(z), MAX(z), SUM(d) FROM odd GROUP BY g ORDER BY g
SELECT AVG(DISTINCT at) FROM odd
CREATE TABLE eighths (id INT NOT NULL PRIMARY KEY, m DOUBLE(12,3)) COMMENT 'shard by hash(id)'
INSERT INTO eighths VALUES (1, -5.375), (2, 0.001), (3, 0.002), (4, 2.125)
SELECT m * 0.1 AS x, STD(id) FROM eighths GROUP BY x ORDER BY x
SELECT m * 0.1, COUNT(DISTINCT id) FROM eighths GROUP BY m * 0.1
SELECT m, m * 0.1, STD(id) FROM eighths GROUP BY m ORDER BY m
SELECT m, MIN(m * 0.1), STD(id) FROM eighths GROUP BY m ORDER BY m
SELECT g + 1, COUNT(*) FROM odd GROUP BY g + 1 ORDER BY g + 1
SELECT g * 1, COUNT(*) FROM odd GROUP BY g * 1 ORDER BY g * 1 DESC
error 1055 on mysql: SELECT g * 1, COUNT(*) FROM odd GROUP BY g * 1 ORDER BY g * 0 DESC, 1
error 1055 on mysql: SELECT g * 0, COUNT(*) FROM odd GROUP BY g * 1 ORDER BY g * 1
SET group_concat_max_len = 9
SELECT GROUP_CONCAT(tx) FROM t
SHOW WARNINGS
SELECT GROUP_CONCAT(tx ORDER BY id) FROM t
SHOW WARNINGS
SELECT GROUP_CONCAT(u) AS cut FROM t
SHOW WARNINGS
SET NAMES latin1
SELECT GROUP_CONCAT(l), SUM(m) FROM t
SELECT STD(m) FROM t
SET NAMES utf8mb4
SET sql_select_limit = 2
SELECT g, SUM(m) FROM t GROUP BY g ORDER BY g
