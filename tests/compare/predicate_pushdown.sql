-- Predicate pushdown: shards use the session's settings and timestamp; warnings and errors must match a single server.
-- reads: cross-shard
SET time_zone = '+00:00', timestamp = 1780000000, sql_mode = ''
CREATE TABLE a (id INT PRIMARY KEY, n INT, z INT, big BIGINT UNSIGNED, s VARCHAR(9), at TIMESTAMP(3) NULL, d DATETIME, doc TEXT) COMMENT 'shard by hash(id)'
CREATE TABLE b (id INT PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
INSERT INTO b VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6), (7, 7), (8, 8)
INSERT INTO a VALUES (1, 8, 1, 5, '1', '2026-05-28 20:00:00.5', '2026-05-28 20:00:00', '{"k": 1}'), (2, 7, 2, 4, '2x', '2026-05-27 23:30:00', '2026-05-28 08:30:00', '{"k": "x"}'), (3, 6, 0, 0, 'Äb', '2026-05-27 20:26:40', '2026-05-27 20:26:40', '{"k": 3}'), (4, 5, 3, 9, NULL, NULL, NULL, NULL)
INSERT INTO a VALUES (5, 4, 1, 1, '5', '2026-05-28 00:30:00', '2026-05-01 00:00:00', '[]'), (6, 3, 2, 7, 'ab', '2001-01-01 00:00:00', '2001-01-01 00:00:00', '{"k": 1}'), (7, 2, 1, 2, '7', '2026-05-28 15:00:00', '2026-05-29 00:00:00', '{}'), (8, 1, 4, 3, '8', '2026-05-28 20:26:40', '9999-12-31 00:00:00', '{"k": 8}')
SET sql_mode = DEFAULT
SET time_zone = '+00:00'
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE at > NOW() - INTERVAL 1 DAY ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE DATE(at) = CURDATE() ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE at >= d ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE at BETWEEN '2026-05-28 00:00:00' AND '2026-05-28 15:00:00' ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a LEFT JOIN b ON b.id = a.n WHERE d < NOW() AND HOUR(at) < 12 ORDER BY a.id LIMIT 2
SELECT a.at, UNIX_TIMESTAMP(a.at), b.v FROM a JOIN b ON b.id = a.n WHERE TIMESTAMPDIFF(HOUR, at, NOW()) < 24 ORDER BY a.id /* any plan */
SET time_zone = '+09:00'
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE at > NOW() - INTERVAL 1 DAY ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE DATE(at) = CURDATE() ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE at >= d ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE at BETWEEN '2026-05-28 00:00:00' AND '2026-05-28 15:00:00' ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a LEFT JOIN b ON b.id = a.n WHERE d < NOW() AND HOUR(at) < 12 ORDER BY a.id LIMIT 2
SELECT a.at, UNIX_TIMESTAMP(a.at), b.v FROM a JOIN b ON b.id = a.n WHERE TIMESTAMPDIFF(HOUR, at, NOW()) < 24 ORDER BY a.id /* any plan */
SET time_zone = '-05:30'
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE at > NOW() - INTERVAL 1 DAY ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE DATE(at) = CURDATE() ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE at >= d ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE at BETWEEN '2026-05-28 00:00:00' AND '2026-05-28 15:00:00' ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a LEFT JOIN b ON b.id = a.n WHERE d < NOW() AND HOUR(at) < 12 ORDER BY a.id LIMIT 2
SELECT a.at, UNIX_TIMESTAMP(a.at), b.v FROM a JOIN b ON b.id = a.n WHERE TIMESTAMPDIFF(HOUR, at, NOW()) < 24 ORDER BY a.id /* any plan */
-- Non-default settings
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE n + z > 6 ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE a.id % 3 = 1 ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE JSON_EXTRACT(doc, '$.k') = 1 ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE n = '7' ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE CONCAT(s, z) LIKE 'ä%' ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE CASE WHEN z > 1 AND n > 3 THEN 1 END ORDER BY a.id /* any plan */
SET div_precision_increment = 0, lc_time_names = 'de_DE', default_week_format = 3
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE CONCAT(n / 3) = '2' ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE MONTHNAME(d) = 'Mai' ORDER BY a.id /* any plan */
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE WEEK(d) = 22 ORDER BY a.id /* any plan */
SET NAMES utf8mb4 COLLATE utf8mb4_bin
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE MONTHNAME(d) <> 'mai' ORDER BY a.id /* any plan */
SET NAMES latin1 COLLATE latin1_bin
SELECT a.id, b.id FROM a LEFT JOIN b ON b.id = a.n WHERE MONTHNAME(d) <> 'mai' ORDER BY a.id LIMIT 2
SELECT a.s FROM a JOIN b ON b.id = a.n WHERE z + 1 = 1 /* any plan */
SET NAMES utf8mb4 COLLATE utf8mb4_general_ci, div_precision_increment = DEFAULT
-- warnings and errors
SELECT a.id, b.id FROM a LEFT JOIN b ON b.id = a.n WHERE n / z > 2 ORDER BY a.id
SHOW WARNINGS
SELECT a.id, b.id FROM a LEFT JOIN b ON b.id = a.n WHERE s + 0 > 4 ORDER BY a.id
SHOW WARNINGS
SELECT a.id, b.id FROM a LEFT JOIN b ON b.id = a.n WHERE d + INTERVAL 1 DAY > NOW() ORDER BY a.id
SHOW WARNINGS
SELECT a.id, b.id FROM a LEFT JOIN b ON b.id = a.n WHERE n / z > 2 ORDER BY a.id LIMIT 2
SELECT a.id, b.id FROM a LEFT JOIN b ON b.id = a.n WHERE n DIV z < 3 ORDER BY a.id LIMIT 2
SHOW WARNINGS
error 1690: SELECT a.id FROM a LEFT JOIN b ON b.id = a.n WHERE big - 1 > 3 ORDER BY a.id
-- A shard fails on a row that the statement never reaches.
skipped on mysql: SELECT a.id, b.v FROM a LEFT JOIN b ON b.id = a.n WHERE big - 1 > 3 ORDER BY a.id LIMIT 1
BEGIN
UPDATE b SET v = 0 WHERE id IN (7, 8)
skipped on mysql: SELECT a.id, b.v FROM a LEFT JOIN b ON b.id = a.n WHERE big - 1 > 3 ORDER BY a.id LIMIT 1 FOR UPDATE
COMMIT
SET sql_mode = 'NO_UNSIGNED_SUBTRACTION'
SELECT a.id, b.id FROM a JOIN b ON b.id = a.n WHERE big - 1 < 0 ORDER BY a.id /* any plan */
SET sql_mode = 'STRICT_ALL_TABLES,ERROR_FOR_DIVISION_BY_ZERO'
BEGIN
error 1365 on mysql: UPDATE a SET n = n + 10 WHERE n / z < 3 ORDER BY id LIMIT 1
SHOW WARNINGS
error 1292 on mysql: UPDATE a SET n = n + 10 WHERE s + 0 > 4 ORDER BY id LIMIT 1
SHOW WARNINGS
error 1365 on mysql: DELETE FROM a WHERE n % z = 0 ORDER BY id DESC LIMIT 9
SHOW WARNINGS
UPDATE a JOIN b ON b.id = a.n SET z = 9 WHERE at > NOW() - INTERVAL 1 DAY
SELECT id, n, z FROM a ORDER BY id
ROLLBACK
SET sql_mode = 'ERROR_FOR_DIVISION_BY_ZERO'
BEGIN
UPDATE a SET n = n + 10 WHERE n / z < 3 ORDER BY id LIMIT 1
SHOW WARNINGS
UPDATE a SET n = n + 10 WHERE s + 0 > 4 ORDER BY id LIMIT 1
SHOW WARNINGS
DELETE FROM a WHERE n % z = 0 ORDER BY id DESC LIMIT 9
SHOW WARNINGS
UPDATE a JOIN b ON b.id = a.n SET z = 9 WHERE at > NOW() - INTERVAL 1 DAY
SELECT id, n, z FROM a ORDER BY id
ROLLBACK
SET sql_mode = ''
BEGIN
UPDATE a SET n = n + 10 WHERE n / z < 3 ORDER BY id LIMIT 1
SHOW WARNINGS
UPDATE a SET n = n + 10 WHERE s + 0 > 4 ORDER BY id LIMIT 1
SHOW WARNINGS
DELETE FROM a WHERE n % z = 0 ORDER BY id DESC LIMIT 9
SHOW WARNINGS
UPDATE a JOIN b ON b.id = a.n SET z = 9 WHERE at > NOW() - INTERVAL 1 DAY
SELECT id, n, z FROM a ORDER BY id
ROLLBACK
SET sql_mode = DEFAULT
-- Limit pushdown in joins
CREATE TABLE x (id INT PRIMARY KEY, n INT, g INT) COMMENT 'shard by hash(id)'
CREATE TABLE y (id INT PRIMARY KEY, n INT, g INT, KEY (g)) COMMENT 'shard by hash(id)'
INSERT INTO x VALUES ROWS
INSERT INTO y VALUES ROWS
SELECT x.id, y.id FROM x JOIN y ON y.id = x.n ORDER BY x.id DESC LIMIT 3, 4 /* any plan */
sorted: SELECT x.id, y.id FROM x JOIN y ON y.id = x.n ORDER BY x.id DESC LIMIT 3, 4 FOR UPDATE /* any plan */
SELECT x.id, y.id FROM x JOIN y ON y.id = x.n AND y.n > x.g + 200 ORDER BY x.id LIMIT 3 /* any plan */
sorted: SELECT x.id, y.id FROM x JOIN y ON y.id = x.n AND y.n > x.g + 200 ORDER BY x.id LIMIT 3 FOR UPDATE /* any plan */
SELECT x.id, y.id FROM x JOIN y ON y.id = x.n AND y.n > x.g + 296 ORDER BY x.id LIMIT 30 /* any plan */
sorted: SELECT x.id, y.id FROM x JOIN y ON y.id = x.n AND y.n > x.g + 296 ORDER BY x.id LIMIT 30 FOR UPDATE /* any plan */
SELECT x.id FROM y JOIN x ON y.g = x.id ORDER BY x.id LIMIT 40, 5 /* any plan */
sorted: SELECT x.id FROM y JOIN x ON y.g = x.id ORDER BY x.id LIMIT 40, 5 FOR UPDATE /* any plan */
SELECT x.g FROM x JOIN y ON y.id = x.n AND y.g > x.g ORDER BY x.g DESC LIMIT 50 /* any plan */
sorted: SELECT x.g FROM x JOIN y ON y.id = x.n AND y.g > x.g ORDER BY x.g DESC LIMIT 50 FOR UPDATE /* any plan */
SELECT x.id AS k FROM x, y WHERE y.id = x.n AND y.g = 3 ORDER BY k LIMIT 12 /* any plan */
sorted: SELECT x.id AS k FROM x, y WHERE y.id = x.n AND y.g = 3 ORDER BY k LIMIT 12 FOR UPDATE /* any plan */
SELECT x.id FROM x LEFT JOIN y ON y.id = x.n + 100 WHERE y.id IS NOT NULL ORDER BY x.id LIMIT 2 /* any plan */
sorted: SELECT x.id FROM x LEFT JOIN y ON y.id = x.n + 100 WHERE y.id IS NOT NULL ORDER BY x.id LIMIT 2 FOR UPDATE /* any plan */
SELECT x.id FROM x LEFT JOIN y ON y.id = x.n AND y.id > 150 WHERE y.id IS NULL ORDER BY x.id LIMIT 2 /* any plan */
sorted: SELECT x.id FROM x LEFT JOIN y ON y.id = x.n AND y.id > 150 WHERE y.id IS NULL ORDER BY x.id LIMIT 2 FOR UPDATE /* any plan */
SELECT id FROM x WHERE NOT EXISTS (SELECT 1 FROM y WHERE y.id = x.n AND y.n < 100) ORDER BY id LIMIT 2 /* any plan */
sorted: SELECT id FROM x WHERE NOT EXISTS (SELECT 1 FROM y WHERE y.id = x.n AND y.n < 100) ORDER BY id LIMIT 2 FOR UPDATE /* any plan */
DELETE FROM x WHERE n IN (SELECT id FROM y WHERE n % 50 = 0) ORDER BY id LIMIT 3
INSERT INTO b SELECT x.id, y.id FROM x JOIN y ON y.id = x.n WHERE y.n > 99 ORDER BY x.id LIMIT 3
SELECT * FROM b ORDER BY id
SELECT SUM(id) FROM x
-- MariaDB compares a number with an ENUM or SET differently in SELECT and in DML.
CREATE TABLE states (id INT PRIMARY KEY, n INT, g INT, e ENUM('7', '8', '9'), s SET('7', '8')) COMMENT 'shard by hash(id)'
CREATE TABLE codes (id INT PRIMARY KEY, n INT) COMMENT 'shard by hash(id)'
CREATE TABLE taken (id INT PRIMARY KEY) COMMENT 'shard by hash(id)'
INSERT INTO states (id, n, g) VALUES ROWS
UPDATE states SET e = IF(g = 0, 3, 2), s = IF(g = 0, 3, 2)
INSERT INTO codes VALUES (1, 2), (2, 2), (3, 2), (4, 1)
INSERT INTO taken SELECT id FROM states WHERE NOT EXISTS (SELECT 1 FROM codes WHERE codes.n = e) ORDER BY id LIMIT 40
DELETE FROM states WHERE NOT EXISTS (SELECT 1 FROM codes WHERE codes.n = s) ORDER BY id LIMIT 30
SELECT COUNT(*), SUM(id) FROM taken
SELECT COUNT(*), SUM(id) FROM states
-- The session sorts by a longer string prefix than the server default.
CREATE TABLE l (id INT PRIMARY KEY, n INT, s VARCHAR(1200)) COMMENT 'shard by hash(id)'
INSERT INTO l SELECT id, n, CONCAT(REPEAT('a', 1100), 900 - id) FROM y
SET max_sort_length = 9000
SELECT l.id FROM l JOIN y ON y.id = l.n ORDER BY s, l.id LIMIT 3 /* any plan */
SELECT l.id FROM l LEFT JOIN y ON y.id = l.n ORDER BY s, l.id LIMIT 3
DELETE FROM l ORDER BY s, id LIMIT 3
SELECT MAX(id) FROM l
SET max_sort_length = DEFAULT
-- PARTITION
refused on postgres: CREATE TABLE p (id INT PRIMARY KEY, n INT) COMMENT 'shard by hash(id)' PARTITION BY RANGE (id) (PARTITION low VALUES LESS THAN (4), PARTITION mid VALUES LESS THAN (7), PARTITION high VALUES LESS THAN MAXVALUE)
skipped on postgres: INSERT INTO p VALUES (1, 8), (2, 7), (3, 6), (4, 5), (5, 4), (6, 3), (7, 2), (8, 1)
skipped on postgres: SELECT id, n FROM p PARTITION (low) WHERE id = 2
refused on gather: skipped on postgres: SELECT id, n FROM p PARTITION (mid, high) ORDER BY id
skipped on postgres: SELECT * FROM p ORDER BY id
-- A full-text search keeps its own index.
refused on postgres: CREATE TABLE f (id INT PRIMARY KEY, n INT, body TEXT, FULLTEXT (body)) COMMENT 'shard by hash(id)'
skipped on postgres: INSERT INTO f VALUES (1, 1, 'apple'), (2, 2, 'cherry'), (3, 3, 'apple pie'), (4, 4, 'apple'), (5, 5, 'apple')
skipped on postgres: sorted: SELECT f.id + 0 FROM f JOIN b ON b.v = f.id WHERE b.id < 4 AND MATCH (body) AGAINST ('apple' IN BOOLEAN MODE) FOR UPDATE
skipped on postgres: sorted: SELECT f.id + 0 FROM f LEFT JOIN b ON b.id = f.n WHERE MATCH (body) AGAINST ('apple' IN BOOLEAN MODE) ORDER BY f.id LIMIT 2 FOR UPDATE
