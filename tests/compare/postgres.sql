-- Where PostgreSQL's own behavior differs from MariaDB's: types, collations, counts and generated ids.
CREATE TABLE n (id INT PRIMARY KEY, a TINYINT, b SMALLINT UNSIGNED, c MEDIUMINT, d BIGINT, e BIGINT UNSIGNED, f DECIMAL(12,3), g FLOAT, h DOUBLE, y YEAR, z BOOL)
INSERT INTO n VALUES (1, -128, 65535, -8388608, -9223372036854775808, 18446744073709551615, -1.5, 1.1, 1e308, 2026, TRUE), (2, 127, 0, 0, 9223372036854775807, 0, 0, -0.5, 1e-7, 1901, 0)
INSERT INTO n (id) VALUES (3)
INSERT INTO n (id, f, g, h) VALUES (4, 1.23456, 16777217, 0.1), (5, '7', '1e3', 123456789012345678)
error 1264: INSERT INTO n (id, a) VALUES (6, 128)
error 1264: INSERT INTO n (id, b) VALUES (6, -1)
INSERT INTO n (id, a) VALUES (6, 1.5)
SELECT * FROM n ORDER BY id
SELECT id FROM n ORDER BY a, id
SELECT id FROM n ORDER BY e DESC, id
SELECT SUM(a), SUM(e), SUM(f), AVG(f), MIN(h), MAX(g), COUNT(y), COUNT(DISTINCT z) FROM n
SELECT id, a * a, f * 2, f / 3, a DIV 2, a % 5, -a, h + 1 FROM n ORDER BY id
error 1690: SELECT d + 1 FROM n WHERE id = 2
error 1690: SELECT b - 1 FROM n WHERE id = 2
SELECT id, a % 0 FROM n WHERE id = 1
SELECT id FROM n WHERE a = '127' OR f = -1.50 OR e = 18446744073709551615 OR id = 4.0 ORDER BY id
SELECT id FROM n WHERE id = '3abc'
SELECT id, a <=> NULL, a IN (127, NULL), a NOT BETWEEN 0 AND 9, IF(z, 'y', 'n'), COALESCE(f, 0), GREATEST(a, b) FROM n ORDER BY id
error 1264: UPDATE n SET a = a + 1 WHERE id = 2
UPDATE n SET a = 127
UPDATE n SET a = a - 1, c = a WHERE id = 1
UPDATE n SET f = f * 1.0001 WHERE id < 5
error 1062: UPDATE n SET id = id + 1
UPDATE n SET id = id + 1 ORDER BY id DESC
DELETE FROM n ORDER BY e DESC LIMIT 1
SELECT * FROM n ORDER BY id
CREATE TABLE s (k VARCHAR(10) PRIMARY KEY, c CHAR(4), b VARCHAR(10) COLLATE utf8mb4_bin, u VARCHAR(10) COLLATE utf8mb4_unicode_ci, l VARCHAR(10) CHARACTER SET latin1, t TEXT, x VARBINARY(8), f BINARY(3), o BLOB, e ENUM('z','a','m'), j JSON, w SET('p','q')) CHARACTER SET utf8mb4
INSERT INTO s VALUES ('b ', 'x ', 'B', 'ß', 'é', 'a''b\\c', x'00ff', 'a', x'00', 'a', '{"a": [1,  2]}', 'q,p'), ('Ä', '', 'b', 'ss', 'E', '😀', '', '', '', 'Z', '[]', '')
INSERT INTO s (k, e) VALUES ('a\t', 3), ('_', NULL), ('Z', 'm'), ('', 'a')
error 1062 on mariadb: INSERT INTO s (k) VALUES ('B')
error 1062: INSERT INTO s (k) VALUES ('a')
error 1406: INSERT INTO s (k) VALUES ('12345678901')
error 1265: INSERT INTO s (k, e) VALUES ('q', 'no')
error 4025 on mariadb: error 3140 on mysql: INSERT INTO s (k, j) VALUES ('q', '{')
SELECT * FROM s ORDER BY k
SELECT k FROM s ORDER BY e, k DESC
SELECT k FROM s WHERE k = 'B' OR k IN ('a', 'z ') ORDER BY k
SELECT k FROM s WHERE k > 'a' AND k < 'c' ORDER BY k
SELECT k FROM s WHERE k LIKE 'a%' OR k LIKE '\_' OR k LIKE 'b' ORDER BY k
SELECT k FROM s WHERE b = 'b' OR c = 'X' ORDER BY k
SELECT k FROM s WHERE u = 'SS' AND l = 'e' ORDER BY k
SELECT e, COUNT(*), MIN(k), MAX(b) FROM s GROUP BY e ORDER BY e
SELECT HEX(k), HEX(x), HEX(f), CHAR_LENGTH(t), LENGTH(t), CONCAT(k, c), UPPER(k), JSON_EXTRACT(j, '$.a[1]'), e + 0 FROM s ORDER BY k
UPDATE s SET c = 'X' WHERE k = 'b'
UPDATE s SET c = 'X' WHERE k = 'b'
UPDATE s SET k = 'B' WHERE k = 'b'
SELECT * FROM s ORDER BY k
CREATE TABLE d (id INT PRIMARY KEY, a DATE, b DATETIME, c DATETIME(6), t TIME(1), s TIMESTAMP(2) NULL, u TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP)
SET timestamp = 1800000000, time_zone = '+02:00'
INSERT INTO d (id, a, b, c, t, s) VALUES (1, '2026-02-28', '2026-01-01 23:59:59.7', '0001-01-01 00:00:00.000001', '-838:59:59', '2026-06-01 12:00:00.129'), (2, 20260301, NOW(), '9999-12-31', '1:2:3.4', NULL)
error 1292: INSERT INTO d (id, a) VALUES (3, '2026-02-30')
SET timestamp = 1800000100, time_zone = '+00:00'
UPDATE d SET a = '2026-02-28'
SELECT * FROM d ORDER BY id
SELECT id, DATE(b), YEAR(c), a + INTERVAL 1 DAY, UNIX_TIMESTAMP(s), DATE_FORMAT(b, '%e.%c.') FROM d WHERE a >= '2026-02-28' AND b < '2028-01-01' ORDER BY t
SELECT id FROM d WHERE a = '2026-02-28 00:00:01' OR s = '2026-06-01 10:00:00.12'
SET timestamp = DEFAULT, time_zone = DEFAULT
CREATE TABLE a (id INT AUTO_INCREMENT PRIMARY KEY, k INT, v INT NOT NULL DEFAULT 7, UNIQUE (k), CHECK (v < 100))
INSERT INTO a (k) VALUES (1), (2)
SELECT LAST_INSERT_ID()
INSERT INTO a VALUES (10, 3, 1)
INSERT INTO a VALUES (NULL, NULL, 1), (0, NULL, 2)
refused on postgres+mysql: INSERT INTO a SELECT NULL, k + 50, v FROM a WHERE k = 1
INSERT INTO a (id, k) VALUES (20, 1) ON DUPLICATE KEY UPDATE v = v + VALUES(k)
INSERT INTO a (id, k) VALUES (20, 1) ON DUPLICATE KEY UPDATE v = v
INSERT IGNORE INTO a (id, k) VALUES (21, 2), (22, 4)
REPLACE INTO a VALUES (10, 2, 5)
error 1048: INSERT INTO a VALUES (30, 9, NULL)
error 4025 on mariadb: error 3819 on mysql: INSERT INTO a VALUES (30, 9, 100)
error 4025 on mariadb: error 3819 on mysql: UPDATE a SET v = v * 20
SELECT * FROM a ORDER BY id
CREATE TABLE child (id INT PRIMARY KEY, a INT, FOREIGN KEY (a) REFERENCES a (id) ON DELETE CASCADE)
INSERT INTO child VALUES (1, 1), (2, 10)
-- MySQL 8.0 shards give generic error codes here, but PostgreSQL shards beside them do not.
skipped on mysql-8.0: error 1452: INSERT INTO child VALUES (3, 999)
skipped on mysql-8.0: error 1451: UPDATE a SET id = 77 WHERE id = 1
BEGIN
DELETE FROM a WHERE id = 1
SAVEPOINT p
INSERT INTO child VALUES (4, 22)
error 1062: INSERT INTO child VALUES (5, 22), (2, 22)
SELECT * FROM child ORDER BY id
ROLLBACK TO p
COMMIT
SELECT a.id, COUNT(c.id) FROM a LEFT JOIN child c ON c.a = a.id GROUP BY a.id HAVING COUNT(c.id) < 5 ORDER BY 2 DESC, 1 LIMIT 1, 3
CREATE TABLE other (id INT PRIMARY KEY, k VARCHAR(10)) COMMENT 'shard by single'
CREATE TABLE native (id INT PRIMARY KEY, k VARCHAR(10)) CHARACTER SET utf8mb4 COMMENT 'shard by single ON s1'
INSERT INTO native VALUES (1, 'b'), (10, 'A')
INSERT INTO other SELECT * FROM native
SELECT native.id, s.k, a.v FROM native JOIN s USING (k) LEFT JOIN a ON a.id = native.id ORDER BY 1
UPDATE other JOIN native USING (id) SET other.k = CONCAT(native.k, '!')
CREATE VIEW v AS SELECT id, k FROM other WHERE id > 1
SELECT * FROM v
SET autocommit = 0
SAVEPOINT first
UPDATE other SET k = LOWER(k) WHERE id = 10
ROLLBACK TO first
UPDATE native SET k = 'undone'
DELETE FROM other WHERE id = 1
ROLLBACK
INSERT INTO other VALUES (2, 'kept')
SET autocommit = 1
ROLLBACK
SELECT * FROM other LEFT JOIN native USING (id) ORDER BY id
-- Conditions that fail in PostgreSQL, and aliases that hide a column
CREATE TABLE tree (id INT PRIMARY KEY, z INT, big BIGINT UNSIGNED, up INT, FOREIGN KEY (up) REFERENCES tree (id))
INSERT INTO tree VALUES (1, 0, 0, NULL), (2, 2, 5, 1), (3, 2, 9, 2)
SELECT -id AS 'id' FROM tree ORDER BY id LIMIT 2
error 1690: SELECT id FROM tree WHERE big - 1 > 3 ORDER BY id
BEGIN
refused on postgres+mysql: error 1242: SELECT id FROM tree WHERE id = (SELECT id FROM tree) FOR UPDATE
SELECT id FROM tree WHERE id NOT IN (SELECT NULL FROM DUAL WHERE FALSE) ORDER BY id
error 1365 on mysql: DELETE FROM other WHERE id % (id - 2) = 2
COMMIT
differs on mysql-8.0: refused on postgres: error 1451: DELETE FROM tree ORDER BY id
SELECT id FROM tree ORDER BY id
-- REPLACE counts an equal row once, unless the table is referenced
refused on postgres+mysql: REPLACE INTO other SELECT * FROM other
REPLACE INTO other VALUES (2, 'kept'), (10, 'changed')
SELECT * FROM other ORDER BY id
refused on postgres: REPLACE INTO a SELECT * FROM a WHERE id = 10
SELECT * FROM child ORDER BY id
-- Date arithmetic
CREATE TABLE due (id INT PRIMARY KEY, d DATE, t DATETIME(3), n INT)
INSERT INTO due VALUES (1, '2024-01-31', '2024-02-29 23:59:59.5', 1), (2, '1000-01-01', '2000-01-01', -13), (3, NULL, NOW(), NULL)
SELECT id, d + INTERVAL 1 MONTH, d - INTERVAL n WEEK, d + INTERVAL 25 HOUR, t + INTERVAL n YEAR, DATE_SUB(t, INTERVAL -1 SECOND) FROM due WHERE id < 3 ORDER BY id
SELECT id FROM due WHERE t > NOW() - INTERVAL 1 DAY AND t < DATE_ADD(CURDATE(), INTERVAL 2 DAY)
SELECT id, d + INTERVAL 8000 YEAR, d - INTERVAL 1100 YEAR FROM due ORDER BY id
SELECT id, d + INTERVAL 1.5 DAY, d + INTERVAL '1' DAY, d + INTERVAL 99999999999 SECOND, d + INTERVAL n + 1 DAY FROM due ORDER BY id
DELETE FROM due WHERE t < NOW() - INTERVAL 30 MINUTE
SELECT id FROM due
-- A temporary table is on another shard than the unsharded table
CREATE TEMPORARY TABLE wanted (id INT)
INSERT INTO wanted VALUES (3), (4)
SELECT due.id FROM due JOIN wanted USING (id)
DELETE FROM due WHERE id IN (SELECT id FROM wanted)
SELECT id FROM due
