-- UPDATE and DELETE whose rows a locking read finds, and that are then written by primary key.
-- mark: skipped on postgres
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, v INT, n TINYINT, name VARCHAR(9), KEY (v)) COMMENT 'shard by hash(id)'
CREATE TABLE o (id INT NOT NULL PRIMARY KEY, g INT) COMMENT 'shard by hash(id)'
CREATE TABLE s (id INT NOT NULL PRIMARY KEY, y INT)
INSERT INTO t VALUES (1, 9, 0, '1'), (2, 8, 0, '2'), (3, 7, 0, 'x'), (4, 6, 0, '4'), (5, 5, 0, '5'), (6, 4, 0, '6'), (7, 3, 0, '7'), (8, 2, 0, '8'), (9, 1, 0, '9')
INSERT INTO o VALUES (1, 2), (2, 2), (3, 5), (4, NULL), (5, 77), (6, 8)
INSERT INTO s VALUES (1, 1), (2, 2), (5, 5)
UPDATE t SET n = 1 LIMIT 2
UPDATE t x SET x.n = 1, v = v * n ORDER BY x.v DESC LIMIT 4
UPDATE LOW_PRIORITY t FORCE INDEX (v) SET n = DEFAULT WHERE v < 3 ORDER BY v LIMIT 1
-- Without rows
UPDATE t SET n = 2 WHERE n = 99 ORDER BY id LIMIT 4
UPDATE t JOIN o ON o.g = t.id SET n = 2 WHERE o.id > 99
DELETE FROM t ORDER BY id LIMIT 0
error 1054: UPDATE t SET n = missing WHERE n = 99 LIMIT 1
START TRANSACTION READ ONLY
error 1792: DELETE FROM t WHERE n = 99 LIMIT 1
COMMIT
-- Repeated and missing partners
SET sql_select_limit = 1
UPDATE t JOIN o ON o.g = t.id SET n = n + 1 WHERE o.id < 6
UPDATE o LEFT JOIN t ON t.id = o.g SET n = n + 1 WHERE o.id > 2
UPDATE t SET n = n + 1 WHERE id IN (SELECT g FROM o WHERE id < 4)
UPDATE t SET n = n + 1 WHERE v > 4 AND NOT EXISTS (SELECT 1 FROM o WHERE o.g = t.id)
UPDATE t SET n = n + 1 WHERE v NOT IN (SELECT g FROM o)
UPDATE t SET n = n + 1 WHERE v > (SELECT MIN(g) FROM o)
UPDATE s, o SET y = y + 1 WHERE o.g = s.id AND o.id < 4
SET sql_select_limit = DEFAULT
SELECT * FROM t ORDER BY id
SELECT * FROM s ORDER BY id
-- A failed statement changes nothing, and a warning of a SELECT may be an error here
BEGIN
DELETE x FROM t x JOIN o ON o.g = x.id WHERE o.id > 5
error 1264: UPDATE t SET n = id * 30 ORDER BY id LIMIT 7
error 1292 on mysql: UPDATE t SET n = 9 WHERE name + 0 > 1 ORDER BY id LIMIT 3
DELETE FROM t USING t, s WHERE s.y = t.id AND s.id = 5
COMMIT
SELECT * FROM t ORDER BY id
-- Values that the row's shard computes
CREATE TABLE r (id INT NOT NULL PRIMARY KEY, y INT) COMMENT 'shard by reference'
INSERT INTO r VALUES (1, 10), (2, 20), (3, 30)
UPDATE t SET v = LENGTH(UUID()) + FLOOR(RAND()) + id ORDER BY id LIMIT 3
UPDATE t SET n = ROW_COUNT() ORDER BY id DESC LIMIT 4
UPDATE t SET name = FLOOR(RAND(7) * 1000) ORDER BY id LIMIT 5
UPDATE t JOIN o ON o.g = t.id SET n = NOW() > '2020-01-01' WHERE o.id = 1 AND o.g < YEAR(NOW())
SELECT * FROM t ORDER BY id
UPDATE t SET v = (SELECT y FROM r WHERE r.id = t.id), n = (SELECT MAX(y) FROM r) + (SELECT 1) ORDER BY id LIMIT 4
UPDATE t x SET name = (SELECT g FROM o WHERE o.id = x.id) ORDER BY id LIMIT 5
error 1242: UPDATE t SET v = (SELECT y FROM r) ORDER BY id LIMIT 4
SELECT * FROM t ORDER BY id
UPDATE t SET v = (SELECT COUNT(*) FROM o WHERE o.g = t.id) ORDER BY id LIMIT 5
UPDATE t SET n = (SELECT SUM(y) FROM s) ORDER BY id LIMIT 5
-- Keys from a derived table, and conditions that only resemble that
UPDATE t SET n = n + 1 WHERE t.id IN (SELECT id FROM (SELECT DISTINCT a.id FROM t a WHERE a.id > 1 ORDER BY id DESC LIMIT 3) x)
UPDATE t SET n = n + 2 WHERE id NOT IN (SELECT id FROM (SELECT id FROM t ORDER BY id LIMIT 3) x)
UPDATE t SET n = n + 4 WHERE id IN (SELECT id FROM (SELECT id FROM t ORDER BY id LIMIT 1, 3) x)
UPDATE t SET n = n + 8 WHERE id IN (SELECT id FROM (SELECT id FROM t ORDER BY id LIMIT 3) x WHERE id > 1)
UPDATE t SET n = n + 16 WHERE id IN (SELECT id FROM (SELECT v AS id FROM t ORDER BY v DESC LIMIT 3) x)
UPDATE t SET n = n + 32 WHERE id IN (SELECT t.id FROM (SELECT id FROM t ORDER BY id LIMIT 1) x)
SELECT * FROM t ORDER BY id
DELETE FROM t WHERE id IN (SELECT id FROM (SELECT id FROM t ORDER BY n, id LIMIT 2) x)
SELECT * FROM t ORDER BY id
-- Keys of several types, and a client in another character set
CREATE TABLE k (a VARCHAR(9) CHARSET latin1 NOT NULL, b VARBINARY(4) NOT NULL, c DATETIME(3) NOT NULL, d DECIMAL(30, 2) NOT NULL, e BIGINT UNSIGNED NOT NULL, v INT, PRIMARY KEY (a, b, c, d, e)) COMMENT 'shard by hash(e)'
INSERT INTO k VALUES ('é''', x'00ff', '2026-01-02 03:04:05.678', -1234567890123456789012.01, 18446744073709551615, 1), ('', '', '2026-01-02', 0, 1, 2), ('ü,\\', x'27', '2026-01-02', 1, 2, 3), ('z', x'20', '2026-01-02', 1, 3, 4)
SET character_set_results = ascii
UPDATE k SET v = v - 10 ORDER BY v LIMIT 3
DELETE FROM k ORDER BY v LIMIT 2
SET character_set_results = utf8mb4
SELECT * FROM k ORDER BY v
-- Several batches, and a global key, about whose index the proxy warns
differs on mariadb: CREATE TABLE m (id INT NOT NULL PRIMARY KEY, code INT, UNIQUE KEY (code)) COMMENT 'shard by hash(id)'
INSERT INTO m WITH RECURSIVE c (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 600) SELECT n, n FROM c
UPDATE m SET code = code + 1 ORDER BY code DESC LIMIT 550
error 1062: UPDATE m SET code = 300 ORDER BY id LIMIT 1
error 1062: INSERT INTO m VALUES (1000, 601)
DELETE FROM m ORDER BY id LIMIT 597
INSERT INTO m VALUES (1000, 300)
SELECT * FROM m ORDER BY id
-- A global key stays unique when the primary key changes by itself
differs on mariadb: CREATE TABLE u (id INT NOT NULL, changed DATETIME NOT NULL DEFAULT '2020-01-01' ON UPDATE CURRENT_TIMESTAMP, code INT, PRIMARY KEY (id, changed), UNIQUE KEY (code)) COMMENT 'shard by hash(id)'
INSERT INTO u (id, code) VALUES (1, 1), (2, 2), (3, 3), (4, 4)
error 1062: UPDATE u SET code = 4 ORDER BY id LIMIT 1
error 1062: UPDATE u SET code = 4 WHERE id = 1
SELECT id, code FROM u ORDER BY id
