-- Server behavior that is not apparent from the statement text.
CREATE TABLE t (id INT PRIMARY KEY, a INT) COMMENT 'shard by hash(id)'
CREATE TABLE r (id INT PRIMARY KEY) COMMENT 'shard by reference'
INSERT INTO t VALUES (0, 0), (1, 1), (2, 0), (3, 1), (4, 0), (5, NULL), (6, 2), (7, 2), (8, 3)
INSERT INTO r VALUES (1)
-- An aggregate that belongs to the outer query
SELECT (SELECT SUM(a)) FROM t
SELECT (SELECT MAX(a) FROM r LIMIT 1) FROM t
SELECT (SELECT COUNT(t.id) FROM r) FROM t ORDER BY 1
-- Synonyms for DISTINCT
skipped on mysql: sorted: SELECT UNIQUE a FROM t
skipped on mysql: sorted: SELECT SQL_NO_CACHE UNIQUE a FROM t
sorted: SELECT DISTINCTROW a FROM t
skipped on mysql: SELECT COUNT(*) FROM (SELECT UNIQUE a FROM t) x
-- Ambiguous names
SELECT -id AS ` a` FROM t ORDER BY a, id LIMIT 3
SELECT -id ' a' FROM t ORDER BY a, id LIMIT 3
CREATE TABLE k (`utc_date` INT PRIMARY KEY) COMMENT 'shard by hash(`utc_date`)'
INSERT INTO k VALUES (1), (2), (3), (4), (5)
SET timestamp = 1000000000
SELECT COUNT(*) FROM k WHERE utc_date = 20010909
SELECT COUNT(*) FROM k WHERE k.utc_date = 2
-- Virtual generated columns. Daylight saving time ended between the second and third rows.
CREATE TABLE ev (id INT PRIMARY KEY, ts TIMESTAMP(3) NULL)
refused on postgres: CREATE TABLE sv (id INT PRIMARY KEY, n INT, ts TIMESTAMP NULL, h INT AS (HOUR(ts)) VIRTUAL) COMMENT 'shard by hash(id)'
CREATE TABLE got (id INT PRIMARY KEY, h INT) COMMENT 'shard by hash(id)'
SET time_zone = '+00:00'
skipped on mariadb: SET sql_mode = ''
refused on postgres: INSERT INTO ev VALUES (1, '2020-01-01 23:00:00.125'), (2, '2020-10-25 00:30:00'), (3, '2020-10-25 01:30:00'), (4, 0), (5, NULL)
skipped on postgres: INSERT INTO sv (id, n, ts) SELECT id, 6 - id, ts FROM ev
skipped on mariadb: SET sql_mode = DEFAULT
CREATE VIEW ve AS SELECT id, ts, HOUR(ts) h, DAYNAME(ts) d, id / 3 q, NOW() at FROM ev
SET time_zone = 'Europe/Berlin', lc_time_names = 'de_DE', div_precision_increment = 8
refused on mysql: sorted: SELECT /* any plan */ ve.ts, h, d, q, YEAR(at) FROM ve JOIN t USING (id)
skipped on mariadb: SET lc_time_names = DEFAULT, div_precision_increment = DEFAULT
sorted: SELECT /* any plan */ UNIX_TIMESTAMP(ve.ts) FROM ve JOIN t USING (id) WHERE id < 4
sorted: SELECT /* any plan */ t.a FROM ve JOIN t USING (id) WHERE h = 2
skipped on postgres: sorted: SELECT /* any plan */ sv.ts, UNIX_TIMESTAMP(sv.ts), h FROM sv JOIN t ON t.id = sv.n
INSERT INTO got SELECT id, h FROM ve
sorted: SELECT * FROM got
START TRANSACTION
skipped on postgres: UPDATE got JOIN sv ON sv.n = got.id SET got.h = sv.h + 100
differs on mysql: sorted: SELECT /* any plan */ ve.h, got.h FROM ve JOIN got USING (id)
ROLLBACK
SET sql_mode = 'TRADITIONAL'
differs on mysql: sorted: SELECT /* any plan */ ve.id, ve.ts FROM ve JOIN t USING (id)
SET sql_mode = DEFAULT
-- Variables assigned during execution
CREATE FUNCTION assigns(x TEXT) RETURNS INT DETERMINISTIC BEGIN SELECT x INTO @assigned; RETURN 1; END
SET @assigned = 'before'
error 1298: SET @a = (@assigned := 'by a value'), time_zone = 'nowhere'
SELECT @assigned
error 1298: SET @a = assigns('by a function'), time_zone = 'nowhere'
SELECT @assigned
refused on postgres: CREATE TABLE filled SELECT assigns('by a query') AS a
SELECT @assigned
SET @old = 0
INSERT INTO t VALUES (1, 0), (1, 0) ON DUPLICATE KEY UPDATE a = (@old := a) + 1
SELECT @old
INSERT INTO t VALUES (3, 0) ON DUPLICATE KEY UPDATE a = (@old := 13)
SET @old = 0
SELECT @old
refused on postgres: error 1062: INSERT INTO t VALUES (3, @old := 14)
SELECT @old
refused on postgres: error 1062: INSERT INTO t VALUES (1, @old := 15)
SELECT @old
-- View properties that SHOW COLUMNS does not report
CREATE TABLE doc (id INT PRIMARY KEY, j JSON, s TEXT) COMMENT 'shard by hash(id)'
INSERT INTO doc VALUES (1, '{"a": 1}', '[1]'), (2, '[1]', 'x'), (3, '2', NULL)
CREATE VIEW vd AS SELECT id, j, s, JSON_OBJECT('id', id) o FROM doc
skipped on mysql: SELECT JSON_ARRAYAGG(j ORDER BY id), JSON_ARRAYAGG(s ORDER BY id), JSON_ARRAYAGG(o ORDER BY id) FROM vd
CREATE VIEW vt AS SELECT id, a FROM t
SET sql_select_limit = 1
skipped on postgres: SELECT /* any plan */ vt.a, sv.n FROM vt JOIN sv ON sv.n = vt.id WHERE sv.id = 1
-- Responses that do not report LAST_INSERT_ID()
DO LAST_INSERT_ID(7)
SELECT LAST_INSERT_ID()
DELETE FROM t WHERE id = 8 AND LAST_INSERT_ID(a)
SELECT LAST_INSERT_ID()
SELECT LAST_INSERT_ID(9) INTO @id
SELECT LAST_INSERT_ID()
UPDATE t SET a = LAST_INSERT_ID(0) WHERE id = 7
SELECT LAST_INSERT_ID()
-- The trailing spaces of a CHAR affect sorting, even under a NO PAD collation
skipped on mysql: refused on postgres: CREATE TABLE nn (k CHAR(5) COLLATE utf8mb4_nopad_bin, g INT, PRIMARY KEY (k, g)) COMMENT 'shard by hash(g)'
skipped on mariadb: CREATE TABLE nn (k CHAR(5) COLLATE utf8mb4_0900_bin, g INT, PRIMARY KEY (k, g)) COMMENT 'shard by hash(g)'
skipped on postgres: INSERT INTO nn VALUES ('a', 1), ('a\t', 2), ('a', 3), ('a\t', 4), ('a', 5), ('a\t', 6)
skipped on postgres: SELECT g FROM nn ORDER BY k, g LIMIT 3
skipped on postgres: DELETE FROM nn ORDER BY k, g LIMIT 3
skipped on postgres: SELECT g FROM nn ORDER BY g
