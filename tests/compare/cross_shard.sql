-- Cross-shard queries; everything the client sees must match a single server.
-- reads: cross-shard
CREATE TABLE u (id INT NOT NULL PRIMARY KEY, name VARCHAR(20), city INT, born DATE, KEY (city)) COMMENT 'shard by hash(id)'
CREATE TABLE o (id INT NOT NULL, u_id INT NOT NULL, total DECIMAL(10,2), at DATETIME(3), note TEXT, PRIMARY KEY (id, u_id), KEY (u_id)) COMMENT 'shard by hash(u_id)'
CREATE TABLE i (o_id INT NOT NULL, n INT NOT NULL, what VARCHAR(30) COLLATE utf8mb4_bin, price DOUBLE, f FLOAT, PRIMARY KEY (o_id, n)) COMMENT 'shard by hash(o_id)'
CREATE TABLE city (id INT NOT NULL PRIMARY KEY, name VARCHAR(20)) COMMENT 'shard by reference'
CREATE TABLE lone (id INT NOT NULL PRIMARY KEY, v INT, u_id INT)
CREATE TABLE `empty` (id INT NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
INSERT INTO u VALUES (1, 'Anna', 1, '1990-01-01'), (2, 'bob', 2, '1985-06-15'), (3, 'Carl', 1, NULL), (4, 'anna', NULL, '2001-12-31'), (5, 'Änne', 2, '1990-01-01'), (6, NULL, 3, '1970-01-01'), (7, 'dora', 9, '1999-09-09')
INSERT INTO o VALUES (1, 1, 10.50, '2026-01-01 10:00:00.123', 'a'), (2, 1, 20.00, '2026-01-02', 'b'), (3, 2, 5.25, '2026-01-01', NULL), (4, 3, 99.99, '2026-02-01', 'c'), (5, 5, 0.01, '2026-01-15', 'd'), (6, 5, 0.02, NULL, 'a'), (7, 8, 7.00, '2025-12-31', 'lost')
INSERT INTO i VALUES (1, 1, 'pen', 1.5, 0.1), (1, 2, 'Pen', 2.25, 1e10), (2, 1, 'ink', 1e-5, -3.25), (3, 1, 'cup', 1.0, 0), (4, 1, 'pen', 1.1, 7.7), (5, 1, 'cup ', 3, 1.17549e-38), (9, 1, 'ghost', 0, 0)
INSERT INTO city VALUES (1, 'Bern'), (2, 'Rom'), (3, 'Oslo')
INSERT INTO lone VALUES (1, 10, 1), (2, 20, 2), (3, 30, 99)
-- ORDER BY, LIMIT
SELECT * FROM u ORDER BY id
SELECT id, name FROM u ORDER BY name, id
SELECT name FROM u ORDER BY name DESC, id DESC LIMIT 3
SELECT id FROM u ORDER BY id LIMIT 2, 3
SELECT id FROM u ORDER BY born IS NULL, born, id
SELECT id, total FROM o ORDER BY total * -1
SELECT id, total AS t FROM o ORDER BY t DESC LIMIT 2 OFFSET 1
SELECT * FROM i ORDER BY f, price, o_id, n
SELECT what FROM i ORDER BY what, o_id, n
SELECT id FROM u ORDER BY id LIMIT 0
SELECT id FROM `empty` ORDER BY id
-- Aggregates and GROUP BY
SELECT COUNT(*) FROM u
SELECT COUNT(*), COUNT(name), COUNT(DISTINCT city) FROM u
SELECT SUM(total), AVG(total), MIN(total), MAX(total) FROM o
SELECT SUM(price), AVG(price), SUM(f), STDDEV(price), VARIANCE(f) FROM i
SELECT COUNT(*), SUM(v), MAX(v), GROUP_CONCAT(v) FROM `empty`
SELECT city, COUNT(*) FROM u GROUP BY city ORDER BY city
SELECT city, COUNT(*) AS n FROM u GROUP BY city HAVING n > 1 ORDER BY n DESC, city
SELECT name, COUNT(*) FROM u GROUP BY name ORDER BY name
SELECT what, SUM(price) FROM i GROUP BY what ORDER BY what
SELECT city, GROUP_CONCAT(name ORDER BY name, id SEPARATOR '|') FROM u GROUP BY city ORDER BY 1
SELECT YEAR(born) AS y, COUNT(*) FROM u GROUP BY y ORDER BY y
SELECT /* any plan */ city, COUNT(*) FROM u GROUP BY city WITH ROLLUP
SELECT BIT_OR(city), BIT_AND(city), BIT_XOR(city) FROM u
skipped on mysql: SELECT JSON_ARRAYAGG(id ORDER BY id) FROM u
SELECT ROUND(AVG(total), 1) + COUNT(*) FROM o
SELECT COUNT(*) FROM o WHERE total > (SELECT AVG(total) FROM o)
-- DISTINCT
SELECT DISTINCT city FROM u ORDER BY city
SELECT DISTINCT name FROM u ORDER BY name
SELECT COUNT(DISTINCT what) FROM i
-- Joins on columns other than the sharding key
SELECT u.name, i.what FROM u JOIN o ON o.u_id = u.id JOIN i ON i.o_id = o.id ORDER BY u.id, i.o_id, i.n
SELECT u.id, o.id FROM u LEFT JOIN o ON o.u_id = u.id AND o.total > 1 ORDER BY 1, 2
SELECT o.id, u.name FROM o LEFT JOIN u ON u.id = o.u_id WHERE u.id IS NULL ORDER BY o.id
SELECT a.id, b.id FROM u a JOIN u b ON a.name = b.name AND a.id < b.id ORDER BY 1, 2
SELECT c.name, COUNT(u.id) FROM city c LEFT JOIN u ON u.city = c.id GROUP BY c.id, c.name ORDER BY c.id
SELECT u.id, c.name FROM u RIGHT JOIN city c ON c.id = u.city ORDER BY c.id, u.id
SELECT l.id, u.name FROM lone l JOIN u ON u.id = l.u_id ORDER BY l.id /* any plan */
SELECT l.id, o.id FROM lone l LEFT JOIN o ON o.u_id = l.u_id ORDER BY 1, 2
SELECT COUNT(*) FROM u CROSS JOIN lone
SELECT * FROM u NATURAL JOIN lone ORDER BY id
SELECT u.id FROM u JOIN o USING (id) ORDER BY u.id
SELECT COUNT(*) FROM u, o WHERE u.id = o.u_id
-- subqueries
SELECT name FROM u WHERE id IN (SELECT u_id FROM o WHERE total > 5) ORDER BY id
SELECT name FROM u WHERE EXISTS (SELECT 1 FROM o WHERE o.u_id = u.id AND o.note = 'a') ORDER BY id
SELECT id FROM u WHERE NOT EXISTS (SELECT 1 FROM o WHERE o.u_id = u.id) ORDER BY id
SELECT id, (SELECT COUNT(*) FROM o WHERE o.u_id = u.id) AS n FROM u ORDER BY id
SELECT id FROM o WHERE total >= ALL (SELECT total FROM o)
SELECT id FROM o WHERE total < ANY (SELECT price FROM i) ORDER BY id
SELECT q.city, q.n FROM (SELECT city, COUNT(*) AS n FROM u GROUP BY city) q WHERE q.n > 1 ORDER BY q.city
SELECT (SELECT MAX(id) FROM u) AS m, (SELECT MIN(id) FROM o) AS n
SELECT v, (SELECT COUNT(*) FROM u) FROM lone ORDER BY id
-- Set operations, CTEs, window functions
SELECT id FROM u UNION SELECT id FROM o ORDER BY 1
SELECT id FROM u UNION ALL SELECT v FROM lone ORDER BY 1 LIMIT 5
SELECT id FROM u INTERSECT SELECT u_id FROM o ORDER BY 1
SELECT id FROM u EXCEPT SELECT u_id FROM o ORDER BY 1
WITH big AS (SELECT u_id, SUM(total) AS s FROM o GROUP BY u_id) SELECT u.name, big.s FROM big JOIN u ON u.id = big.u_id ORDER BY big.s DESC
WITH u AS (SELECT id + 1 AS id FROM u) SELECT x.id, o.total FROM u x JOIN o ON o.u_id = x.id ORDER BY x.id, o.id
SELECT a.id, b.id, c.id FROM u a JOIN u b ON b.id IN (1, 2), u c WHERE a.id = c.id ORDER BY 1, 2
SELECT id FROM u WHERE city < (SELECT MAX(city) FROM u) AND id IN (SELECT u_id FROM o WHERE total < (SELECT AVG(total) FROM o)) ORDER BY id
WITH RECURSIVE n (x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n WHERE x < 5) SELECT n.x, u.name FROM n LEFT JOIN u ON u.id = n.x ORDER BY n.x
SELECT id, ROW_NUMBER() OVER (PARTITION BY city ORDER BY id) AS rn FROM u ORDER BY id
SELECT id, SUM(total) OVER (ORDER BY id) AS running FROM o ORDER BY id
SELECT id, LAG(id) OVER (ORDER BY id DESC) FROM u ORDER BY id
skipped on mysql: SELECT id, PERCENTILE_CONT(0.5) WITHIN GROUP (ORDER BY total) OVER () FROM o ORDER BY id
-- Session state and edge cases
SELECT SQL_CALC_FOUND_ROWS id FROM u ORDER BY id LIMIT 2
SELECT FOUND_ROWS()
SELECT COUNT(*), DATABASE() FROM u
error 1054: SELECT nope FROM u ORDER BY id
error 1054: SELECT id FROM u ORDER BY nope
SELECT COUNT(*) FROM u WHERE name = 'ANNA'
SELECT COUNT(*) FROM u WHERE name LIKE 'an%'
SELECT 1 / 0, COUNT(*) FROM u
SELECT id FROM u WHERE id = 1 ORDER BY id
SELECT MAX(id) FROM u WHERE id IN (1, 2)
SET @x = 2
SELECT COUNT(*) FROM u WHERE id > @x
SET sql_select_limit = 2
SELECT id FROM u ORDER BY id
SET sql_select_limit = DEFAULT
SET time_zone = '+03:00'
SELECT COUNT(*) FROM o WHERE at > '2026-01-01 00:00:00'
SET time_zone = DEFAULT
-- a transaction sees its own changes
BEGIN
UPDATE u SET city = 7 WHERE id = 1
INSERT INTO u VALUES (20, 'new', 7, NULL)
DELETE FROM u WHERE id = 2
SELECT city, COUNT(*) FROM u GROUP BY city ORDER BY city
SELECT id FROM u ORDER BY id
ROLLBACK
SELECT id, city FROM u ORDER BY id
SET autocommit = 0
INSERT INTO u VALUES (30, 'z', 1, NULL)
SELECT COUNT(*) FROM u
ROLLBACK
SET autocommit = 1
SELECT COUNT(*) FROM u
SELECT !(id = 2), id MOD 2, INTERVAL(id, 1, 3, 5) FROM u WHERE id = 1
SELECT id FROM u WHERE !(id = 2) AND id MOD 2 = 1 ORDER BY id
SELECT u.id, o.id FROM (u, o) WHERE u.id = o.u_id ORDER BY o.id
CREATE TABLE hidden (a INT, id INT PRIMARY KEY INVISIBLE DEFAULT 0, h INT INVISIBLE DEFAULT 7) COMMENT 'shard by hash(id)'
INSERT INTO hidden (a, id) VALUES (1, 1), (2, 2), (3, 3)
SELECT (SELECT MAX(h) FROM lone WHERE id = 1) FROM hidden
-- user variables
SELECT MAX(id) INTO @m FROM u
SELECT @m, @m + 1, FOUND_ROWS()
SET @m = (SELECT COUNT(*) FROM u), @n = 1 + (SELECT MIN(total) FROM o), @t = (SELECT name FROM u ORDER BY id LIMIT 1)
SELECT @m, @n, @t
SELECT id, name INTO @a, @b FROM u WHERE city = 2 ORDER BY id LIMIT 1
SELECT @a, @b
error 1172: SELECT id INTO @several FROM u
SELECT id INTO @nothing FROM u WHERE city = 99
SHOW WARNINGS
SELECT @nothing
SET @k = 0
SELECT id, @k := @k + 1 FROM u ORDER BY id
SELECT @k
SELECT id FROM u WHERE id = @m - @k + 1
error 1242: SET @x = (SELECT id FROM u)
error 1054: SET @x = (SELECT nothing FROM u)
-- Locking reads and session row counts
SELECT id FROM u ORDER BY id LIMIT 3 FOR UPDATE
SELECT id FROM u WHERE city = 1 ORDER BY born DESC, id LIMIT 1 FOR UPDATE
SELECT COUNT(*), MAX(id) FROM u FOR UPDATE
SELECT id FROM u ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED
SET sql_select_limit = 2
SELECT id FROM u ORDER BY id
SELECT id FROM u ORDER BY id LIMIT 3
SELECT city, COUNT(*) FROM u GROUP BY city ORDER BY city
SELECT city, COUNT(*) AS n FROM u GROUP BY city HAVING n > 1 ORDER BY n DESC, city
differs on mariadb+repartition: SELECT DISTINCT city FROM u ORDER BY city DESC
SELECT COUNT(DISTINCT id), COALESCE(SUM(city), 0) FROM u
SELECT COUNT(DISTINCT id) FROM u
SELECT COUNT(*) FROM u
SELECT COUNT(*) FROM (SELECT id FROM u) x
SET sql_select_limit = DEFAULT
SELECT COUNT(*) FROM u
SET sql_select_limit = 2
SELECT city, COUNT(*) AS n FROM u GROUP BY city ORDER BY n DESC, city LIMIT 10
SET sql_select_limit = 100
sorted: SELECT CAST(name AS SIGNED) FROM u WHERE name IS NOT NULL
SET sql_select_limit = DEFAULT
SET @a = 1
SET @a = (SELECT COUNT(*) FROM u), @b = @a
SELECT @a, @b
-- UUIDs use a server-specific sort order
skipped on mysql: CREATE TABLE uu (id UUID NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
skipped on mysql: INSERT INTO uu VALUES ('ffffffff-0000-4000-8000-000000000001', 1), ('00000000-0000-4000-8000-000000000009', 2), ('80000000-0000-4000-8000-000000000005', 3), ('6a1f9d1c-8f53-11ee-b9d1-0242ac120002', 4)
skipped on mysql: SELECT v FROM uu WHERE id BETWEEN 'ffffffff-0000-4000-8000-000000000001' AND '00000000-0000-4000-8000-000000000009' ORDER BY v
skipped on mysql: SELECT v FROM uu WHERE id = '6A1F9D1C8F5311EEB9D10242AC120002'
skipped on mysql: SELECT v FROM uu WHERE id IN ('ffffffff-0000-4000-8000-000000000001', '80000000-0000-4000-8000-000000000005') ORDER BY v
skipped on mysql: SELECT id, v FROM uu ORDER BY id
-- Temporary tables combined with rows from other shards
CREATE TEMPORARY TABLE tmp1 (id INT NOT NULL PRIMARY KEY, n VARCHAR(10))
INSERT INTO tmp1 VALUES (1, 'x'), (3, 'it''s'), (99, 'z')
SELECT u.id, tmp1.n FROM u JOIN tmp1 ON tmp1.id = u.id ORDER BY u.id
SELECT COUNT(*) FROM u, tmp1
SELECT id FROM u WHERE id IN (SELECT id FROM tmp1) ORDER BY id
SELECT id FROM u WHERE name IN (SELECT n FROM tmp1) ORDER BY id
SELECT id FROM u WHERE id NOT IN (SELECT id FROM tmp1 WHERE n = 'none') ORDER BY id
SELECT id FROM u WHERE (id, name) IN (SELECT id, n FROM tmp1) ORDER BY id
INSERT INTO tmp1 (id) SELECT id + 100 FROM u WHERE city = 1
SELECT * FROM tmp1 ORDER BY id
UPDATE u SET name = 'of tmp1' WHERE (id) IN (SELECT id FROM tmp1)
DELETE FROM city WHERE id IN (SELECT id FROM tmp1)
SELECT * FROM city ORDER BY id
START TRANSACTION
DELETE FROM u WHERE id IN (SELECT id FROM tmp1)
SELECT id, name FROM u ORDER BY id
ROLLBACK
SELECT id, name FROM u ORDER BY id
differs on mysql+text: error 1137 on mysql: SELECT id FROM u JOIN tmp1 USING (id) WHERE id IN (SELECT id FROM tmp1 WHERE n = 'none')
differs on mysql+text: error 1137 on mysql: SELECT COUNT(*) FROM u WHERE id IN (SELECT id FROM tmp1 WHERE id IN (SELECT id + 1 FROM tmp1))
SELECT COUNT(*) FROM u WHERE '2024-1-1' IN (SELECT CAST('2024-01-01' AS DATE) FROM tmp1)
SELECT id FROM u WHERE id NOT IN (SELECT id FROM tmp1 WHERE tmp1.id = u.id) ORDER BY id
SET sql_select_limit = 1
SELECT COUNT(*) FROM u WHERE id NOT IN (SELECT id FROM tmp1 WHERE id < 3)
SET sql_select_limit = DEFAULT
error 1146: SELECT u.id FROM u JOIN nothing ON nothing.id = u.id
-- MySQL cannot reopen a temporary table in one statement, so nothing may depend on this.
differs on mysql: error 1137 on mysql: INSERT INTO tmp1 (id) SELECT id FROM u WHERE id NOT IN (SELECT id FROM tmp1)
DROP TEMPORARY TABLE tmp1
error 1146: SELECT u.id FROM u JOIN tmp1 ON tmp1.id = u.id
-- JSON_TABLE in single-shard and cross-shard queries.
CREATE TABLE doc (id INT PRIMARY KEY, body JSON, n BIGINT) COMMENT 'shard by hash(id)'
INSERT INTO doc VALUES (1, '[1, 4]', 0), (2, '[]', 0), (4, '[2, 5, 9]', 0), (5, NULL, 0)
SELECT d.id, j.v FROM doc d, JSON_TABLE(d.body, '$[*]' COLUMNS (v INT PATH '$')) j ORDER BY 1, 2
SELECT j.i, j.v FROM doc d, JSON_TABLE(d.body, '$[*]' COLUMNS (i FOR ORDINALITY, v VARCHAR(5) PATH '$')) j WHERE d.id = 4 ORDER BY 1
SELECT COUNT(*), COUNT(d.id) FROM JSON_TABLE('[1, 3, 4]', '$[*]' COLUMNS (id INT PATH '$')) j LEFT JOIN doc d ON d.id = j.id
SELECT COUNT(*), SUM(j.v) FROM doc d JOIN JSON_TABLE(JSON_ARRAY(d.id, 2), '$[*]' COLUMNS (v INT PATH '$')) j
SELECT COUNT(*) FROM doc d, JSON_TABLE(d.body, '$[*]' COLUMNS (v INT PATH '$')) j, doc e WHERE d.id = 4 AND e.id = j.v
-- Session values in cross-shard queries.
UPDATE doc SET n = 1 WHERE id < 5
UPDATE doc SET n = ROW_COUNT() + id
sorted: SELECT id, n, CONNECTION_ID() > 0, CONNECTION_ID() IS NULL, ROW_COUNT() = 4 four FROM doc
SELECT id FROM doc ORDER BY id, CONNECTION_ID()
-- Named locks in cross-shard queries.
sorted: SELECT id, GET_LOCK(CONCAT('doc', id), 0) FROM doc WHERE id > 1
SELECT id, IS_FREE_LOCK(CONCAT('doc', id)), IS_USED_LOCK(CONCAT('doc', id)) = CONNECTION_ID() FROM doc ORDER BY id
SELECT IS_USED_LOCK('doc1') IS NULL, CONNECTION_ID() = IS_USED_LOCK('doc4')
sorted: SELECT RELEASE_LOCK(CONCAT('doc', id)) FROM doc WHERE id = 4
sorted: SELECT RELEASE_ALL_LOCKS()
-- A name resolves to an invisible column of its own query block before a column of the outer query.
CREATE TABLE unseen (k INT PRIMARY KEY, n BIGINT INVISIBLE) COMMENT 'shard by hash(k)'
INSERT INTO unseen (k, n) VALUES (70, 70), (71, 1)
SELECT COUNT(*) FROM doc WHERE EXISTS (SELECT 1 FROM unseen WHERE k = n)
-- Window peers follow primary key order, even if the temporary table has no primary key.
CREATE TABLE tied (a INT, id BIGINT UNSIGNED AUTO_INCREMENT, g INT, t TEXT, PRIMARY KEY (id, a)) COMMENT 'shard by hash(a)'
INSERT INTO tied VALUES (4, 300, 1, 'a'), (-1, 2, 1, 'b'), (5, 2, 0, 'c'), (1, 2, 1, NULL), (2, 1, 0, 'e'), (7, 256, 0, 'f'), (3, 257, 1, 'g'), (6, 9, 1, 'h')
SELECT a, id, t, ROW_NUMBER() OVER (ORDER BY g), LAG(t) OVER (ORDER BY g) FROM tied ORDER BY a
SELECT a, id, ROW_NUMBER() OVER () FROM tied WHERE g = 1 ORDER BY a
SELECT a, RANK() OVER (ORDER BY g) FROM tied FORCE INDEX (PRIMARY) ORDER BY a
-- Substituted session values must not become column positions or merge with adjacent tokens.
sorted: SELECT COUNT(*) FROM tied GROUP BY @@pseudo_thread_id
SELECT a FROM tied WHERE@@`pseudo_thread_id` = CONNECTION_ID() ORDER BY @@pseudo_thread_id, a
SELECT COUNT(*) FROM (SELECT USER() 'me', 1 `current_user`) q WHERE me = USER() AND q.current_user = 1
DO 1 / 0
UPDATE tied SET g = @@warning_count
SELECT SUM(g) FROM tied
-- Filtering rows out of temporary tables neither hides errors nor duplicates rows.
CREATE TABLE dated (id INT PRIMARY KEY, x INT, d DATE NOT NULL) COMMENT 'shard by hash(id)'
skipped on mariadb: SET sql_mode = ''
refused on postgres: INSERT INTO dated VALUES (1, 2, '0000-00-00'), (2, 1, '0000-00-00'), (4, 70, '2026-01-01'), (5, 70, '2026-01-01')
skipped on mariadb: SET sql_mode = DEFAULT
skipped on postgres: error 1242: SELECT COUNT(*) FROM doc WHERE n = (SELECT x FROM dated WHERE id > 2)
SELECT COUNT(*) FROM dated p JOIN dated q ON p.x = q.id WHERE p.d IS NULL
UPDATE IGNORE dated SET id = id + 3 ORDER BY id LIMIT 1
SELECT id, x FROM dated ORDER BY id
-- Bytes that encode no valid character are preserved.
refused on postgres: CREATE TABLE unlettered (id INT, c VARCHAR(9) CHARSET cp1250, t TEXT CHARSET cp1250, PRIMARY KEY (id, c)) COMMENT 'shard by hash(id)'
skipped on postgres: INSERT INTO unlettered VALUES (1, x'81', x'83'), (2, x'83', 'ž'), (4, x'81', NULL), (5, '?', ''), (6, 'Ž', x'88')
skipped on postgres: SELECT COUNT(*) FROM unlettered a JOIN unlettered b ON a.c = b.c WHERE a.id < 2
skipped on postgres: UPDATE unlettered SET id = id + 100
skipped on postgres: INSERT INTO unlettered SELECT id + 100, c, t FROM unlettered
skipped on postgres: SELECT id, HEX(c), HEX(t) FROM unlettered ORDER BY id
FLUSH TABLES unlettered, dated
