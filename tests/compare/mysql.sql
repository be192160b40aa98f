-- What MySQL knows and MariaDB does not, over several shards.
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, g INT, h INT INVISIBLE, v VARCHAR(10), CHECK (g < 50) NOT ENFORCED) COMMENT 'shard by hash(id)'
CREATE TABLE names (name CHAR(6) NOT NULL PRIMARY KEY, n INT) COMMENT 'shard by hash(name)'
CREATE TABLE short (name VARCHAR(3) NOT NULL PRIMARY KEY, n INT) COMMENT 'shard by hash(name)'
CREATE TABLE `groups` (id INT NOT NULL PRIMARY KEY, n INT) COMMENT 'shard by hash(id)'
INSERT INTO t (id, g, h, v) VALUES (1, 1, 10, 'a'), (2, 1, 20, 'b'), (3, 2, 30, 'c'), (4, 2, 40, 'd'), (5, 60, 50, 'e')
INSERT INTO `groups` VALUES (1, 5), (2, 6), (3, 7)
-- invisible columns and checks that are not enforced stay what they are
SELECT * FROM t x JOIN t y ON y.g = x.id ORDER BY x.id, y.id
INSERT INTO t SELECT id + 10, g, v FROM t
UPDATE t SET v = 'z' WHERE id IN (SELECT m FROM (SELECT MAX(id) AS m FROM t) x)
SELECT id, g, h, v FROM t ORDER BY id
-- columns are called what they were
SELECT (SELECT MAX(g) FROM t), (SELECT MIN(g) FROM t) FROM `groups` WHERE id = 1
SELECT COUNT(*) FROM `groups` WHERE n < (SELECT MAX(n) FROM `groups`)
-- tables made of others
CREATE TABLE copied AS TABLE t
CREATE TABLE spread (PRIMARY KEY (id)) COMMENT 'shard by hash(id)' TABLE `groups`
SELECT * FROM spread ORDER BY id
SELECT COUNT(*) FROM copied
-- spaces at the end of keys
INSERT INTO names VALUES ('zz ', 1), ('a', 2)
INSERT INTO names VALUES ('zz', 3)
SELECT * FROM names WHERE name = 'zz'
SELECT * FROM names WHERE name = 'zz '
INSERT INTO names VALUES ('Zoë ', 4)
SELECT * FROM names WHERE name = 'Zoë'
INSERT INTO names VALUES ('Zoë', 5)
INSERT INTO short VALUES ('abc  ', 1), ('d ', 2)
SELECT * FROM short WHERE name = 'abc'
SELECT * FROM short WHERE name = 'd'
SELECT * FROM short WHERE name = 'd '
INSERT INTO short VALUES ('abc', 3)

-- A query of WITH that is used several times.
WITH c AS (SELECT id FROM t) SELECT COUNT(*) FROM c JOIN c b ON b.id > c.id
WITH c (n) AS (SELECT id FROM t), d AS (SELECT a.n FROM c a JOIN c b ON b.n = a.n + 1) SELECT n, (SELECT MAX(n) FROM d) FROM d ORDER BY n
WITH RECURSIVE c AS (SELECT MIN(id) n FROM t UNION ALL SELECT id FROM c JOIN t ON id = n + 1) SELECT SUM(a.n * b.n) FROM c a, c b
