-- Cross-shard statements that MySQL supports and MariaDB does not.
-- mark: skipped on mariadb
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, g INT, h INT INVISIBLE, v VARCHAR(10), CHECK (g < 50) NOT ENFORCED) COMMENT 'shard by hash(id)'
CREATE TABLE names (name CHAR(6) NOT NULL PRIMARY KEY, n INT) COMMENT 'shard by hash(name)'
CREATE TABLE short (name VARCHAR(3) NOT NULL PRIMARY KEY, n INT) COMMENT 'shard by hash(name)'
CREATE TABLE `groups` (id INT NOT NULL PRIMARY KEY, n INT) COMMENT 'shard by hash(id)'
INSERT INTO t (id, g, h, v) VALUES (1, 1, 10, 'a'), (2, 1, 20, 'b'), (3, 2, 30, 'c'), (4, 2, 40, 'd'), (5, 60, 50, 'e')
INSERT INTO `groups` VALUES (1, 5), (2, 6), (3, 7)
-- Invisible columns and NOT ENFORCED checks are preserved
SELECT * FROM t x JOIN t y ON y.g = x.id ORDER BY x.id, y.id
INSERT INTO t SELECT id + 10, g, v FROM t
UPDATE t SET v = 'z' WHERE id IN (SELECT m FROM (SELECT MAX(id) AS m FROM t) x)
SELECT id, g, h, v FROM t ORDER BY id
-- Column names are preserved
SELECT (SELECT MAX(g) FROM t), (SELECT MIN(g) FROM t) FROM `groups` WHERE id = 1
SELECT COUNT(*) FROM `groups` WHERE n < (SELECT MAX(n) FROM `groups`)
-- Tables created from other tables
CREATE TABLE copied AS TABLE t
CREATE TABLE spread (PRIMARY KEY (id)) COMMENT 'shard by hash(id)' TABLE `groups`
SELECT * FROM spread ORDER BY id
SELECT COUNT(*) FROM copied
-- Trailing spaces in keys
INSERT INTO names VALUES ('zz ', 1), ('a', 2)
error 1062: INSERT INTO names VALUES ('zz', 3)
SELECT * FROM names WHERE name = 'zz'
SELECT * FROM names WHERE name = 'zz '
INSERT INTO names VALUES ('Zoë ', 4)
SELECT * FROM names WHERE name = 'Zoë'
error 1062: INSERT INTO names VALUES ('Zoë', 5)
INSERT INTO short VALUES ('abc  ', 1), ('d ', 2)
SELECT * FROM short WHERE name = 'abc'
SELECT * FROM short WHERE name = 'd'
SELECT * FROM short WHERE name = 'd '
error 1062: INSERT INTO short VALUES ('abc', 3)

-- A CTE referenced several times.
WITH c AS (SELECT id FROM t) SELECT COUNT(*) FROM c JOIN c b ON b.id > c.id
WITH c (n) AS (SELECT id FROM t), d AS (SELECT a.n FROM c a JOIN c b ON b.n = a.n + 1) SELECT n, (SELECT MAX(n) FROM d) FROM d ORDER BY n
WITH RECURSIVE c AS (SELECT MIN(id) n FROM t UNION ALL SELECT id FROM c JOIN t ON id = n + 1) SELECT SUM(a.n * b.n) FROM c a, c b

-- A row alias for the inserted row.
CREATE TABLE ai (id INT AUTO_INCREMENT PRIMARY KEY, k INT NOT NULL, n INT, UNIQUE (k)) COMMENT 'shard by hash(k)'
INSERT INTO ai (k, n) VALUES (1, 1), (2, 2), (3, 3), (4, 4)
INSERT INTO ai SET k = 1, n = 4 AS x ON DUPLICATE KEY UPDATE n = x.n
INSERT INTO ai SET k = 2, n = 7 AS x (p, q) ON DUPLICATE KEY UPDATE n = q + x.p
INSERT INTO ai (k, n) VALUES (3, 5), (4, 6) AS x (p, q) ON DUPLICATE KEY UPDATE k = p, n = q
SELECT k, n FROM ai ORDER BY k
INSERT INTO ai (k, n) VALUES (1, 8), (2, 9), (3, 10) AS x ON DUPLICATE KEY UPDATE k = x.k, n = x.n
SELECT k, n FROM ai ORDER BY k
INSERT INTO `groups` SET n = 1, id = 2 AS x ON DUPLICATE KEY UPDATE n = x.n
INSERT INTO `groups` VALUES (ABS(1), 11), (ABS(9), 12) AS x ON DUPLICATE KEY UPDATE n = x.n + `groups`.n
INSERT INTO `groups` (n, id) VALUES (13, ABS(3)) AS x (id, q) ON DUPLICATE KEY UPDATE n = x.id + q
SELECT * FROM `groups` ORDER BY id
INSERT INTO `groups` VALUES (1, 20), (2, 21), (3, 22) AS x (n, id) ON DUPLICATE KEY UPDATE id = x.id
SELECT * FROM `groups` WHERE id = 20
SELECT * FROM `groups` WHERE id = 21
SELECT * FROM `groups` WHERE id = 22
-- An id omitted by an INSERT without a column list.
CREATE TABLE unseen (id INT AUTO_INCREMENT PRIMARY KEY INVISIBLE, n INT) COMMENT 'shard by hash(id)'
INSERT INTO unseen VALUES (10), (20), (30)
INSERT INTO unseen VALUES (40) AS x (m) ON DUPLICATE KEY UPDATE n = m
SELECT * FROM unseen ORDER BY id
-- MEMBER OF is not a function call.
SELECT COUNT(*) FROM t WHERE id MEMBER OF ('[1, 3]')
SELECT id FROM t WHERE id = 1 AND id MEMBER OF ('[1, 3]')
SELECT id FROM t WHERE id MEMBER OF ('[1, 2, 3]') ORDER BY id DESC
SELECT a.id FROM t a JOIN t b ON b.g = a.id WHERE b.id MEMBER OF ('[1, 3]') ORDER BY 1
