-- Cross-shard writes; everything the client sees, and the resulting rows, must match a single server.
-- reads: cross-shard
CREATE TABLE a (id INT NOT NULL PRIMARY KEY, g INT, v VARCHAR(20), n INT, KEY (g)) COMMENT 'shard by hash(id)'
CREATE TABLE b (id INT NOT NULL PRIMARY KEY, g INT, v VARCHAR(20) COLLATE utf8mb4_bin, at DATETIME(3)) COMMENT 'shard by hash(id)'
CREATE TABLE two (k VARCHAR(10) NOT NULL, n INT NOT NULL, v INT DEFAULT 7, d DATE, PRIMARY KEY (k, n)) COMMENT 'shard by hash(k)'
CREATE TABLE u (id INT NOT NULL, m INT NOT NULL, v INT, PRIMARY KEY (id), UNIQUE KEY um (m, id)) COMMENT 'shard by hash(id)'
CREATE TABLE ref (id INT NOT NULL PRIMARY KEY, r VARCHAR(10), x INT) COMMENT 'shard by reference'
CREATE TABLE lone (id INT NOT NULL AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20), n INT)
CREATE TABLE ids (id BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY, v VARCHAR(20)) COMMENT 'shard by hash(id)'
CREATE TABLE named (id BIGINT NOT NULL AUTO_INCREMENT, name VARCHAR(20) NOT NULL, n INT DEFAULT 0, PRIMARY KEY (id, name), UNIQUE KEY (name)) COMMENT 'shard by hash(name)'
refused on postgres: CREATE TABLE types (id INT NOT NULL PRIMARY KEY, i TINYINT, un BIGINT UNSIGNED, d DECIMAL(40,10), f FLOAT, db DOUBLE, b BIT(12), dt DATE, dtt DATETIME(6), ts TIMESTAMP(2) NULL, ti TIME(3), y YEAR, c CHAR(5) CHARACTER SET latin1, vb VARBINARY(10), tx TEXT, e ENUM('x','y',''), s SET('p','q'), j JSON, ge GEOMETRY, bn BINARY(3), g INT AS (i + 1), gs VARCHAR(20) AS (CONCAT(RTRIM(c), '!')) STORED) COMMENT 'shard by hash(id)'
INSERT INTO a VALUES (1, 1, 'one', 10), (2, 1, 'two', 20), (3, 2, 'three', 30), (4, 2, 'four', NULL), (5, 3, NULL, 50), (6, NULL, 'six', 60), (7, 9, 'Seven', 70)
INSERT INTO ref VALUES (1, 'x', 1), (2, 'y', 2), (3, 'z', NULL)
skipped on postgres: INSERT INTO types VALUES (1, -5, 18446744073709551615, 123456789012345678901234567890.0123456789, 0.1, 1.1, b'101', '2026-01-01', '2026-01-01 10:00:00.123456', '2026-03-29 01:30:00.25', '-838:59:59', 2026, 'äb', x'00ff27', 'it''s\n\\', 'y', 'p,q', '{"a": [1, 2.50]}', POINT(1, 2), 'a', DEFAULT, DEFAULT), (2, NULL, 0, -0.5, -3.25e10, 1e300, b'0', '1000-01-01', '1000-01-01', NULL, '00:00:00.001', 1901, '', '', '', 'x', '', 'null', NULL, x'000000', DEFAULT, DEFAULT), (3, 127, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT)
-- The OK packet reports LAST_INSERT_ID(expr), also if undo triggers run after it
CREATE TABLE counters (k INT NOT NULL PRIMARY KEY, v BIGINT) COMMENT 'shard by hash(k)'
INSERT INTO counters VALUES (1, 10), (2, 20)
UPDATE counters SET v = LAST_INSERT_ID(v + 1) WHERE k = 1
UPDATE counters SET v = LAST_INSERT_ID(v) WHERE k = 1
UPDATE counters SET v = LAST_INSERT_ID(v + 1) WHERE k = 99
SELECT LAST_INSERT_ID()
INSERT INTO counters VALUES (2, 1) ON DUPLICATE KEY UPDATE v = LAST_INSERT_ID(v + 1)
INSERT INTO counters VALUES (3, 1) ON DUPLICATE KEY UPDATE v = LAST_INSERT_ID(v + 1)
SELECT LAST_INSERT_ID()
UPDATE ref SET x = LAST_INSERT_ID(x) WHERE id = 2
SELECT LAST_INSERT_ID()
-- Warnings from schema changes
CREATE TABLE warned (id INT, a INT, CONSTRAINT named_key PRIMARY KEY (id)) COMMENT 'shard by hash(id)'
SHOW WARNINGS
ALTER TABLE warned ADD KEY one (a), ADD KEY two (a)
SHOW WARNINGS
DROP TABLE warned
SHOW WARNINGS
-- CREATE TABLE ... SELECT
CREATE TABLE made (PRIMARY KEY (id)) COMMENT 'shard by hash(id)' SELECT id, g, v FROM a
sorted: SELECT * FROM made
CREATE TABLE near SELECT a.id, r FROM a JOIN ref ON ref.id = a.g
sorted: SELECT * FROM near
CREATE TABLE more (id INT NOT NULL PRIMARY KEY, extra INT DEFAULT 5) COMMENT 'shard by hash(id)' AS (SELECT id, n * 2 AS twice FROM a WHERE n IS NOT NULL)
SHOW FULL COLUMNS FROM more
sorted: SELECT * FROM more
error 1050: CREATE TABLE made SELECT id FROM a
CREATE TABLE IF NOT EXISTS made SELECT id FROM a
error 1062: CREATE TABLE twice (PRIMARY KEY (g)) COMMENT 'shard by hash(g)' SELECT g FROM a WHERE g = 1
error 1146: SELECT * FROM twice
error 1054: CREATE TABLE nothing SELECT nothing FROM a
-- INSERT ... SELECT
INSERT INTO b (id, g, v) SELECT id, g, v FROM a
sorted: SELECT * FROM b
INSERT INTO b (id, g) SELECT id + 100, COUNT(*) FROM a GROUP BY g, id + 100
INSERT INTO b SELECT id + 200, g, v, '2026-01-01' FROM a WHERE g = 1 ORDER BY id DESC LIMIT 1
INSERT INTO b SELECT id + 300, g, v, NULL FROM a WHERE id = 3
INSERT INTO b SELECT id + 400, g, v, NULL FROM a WHERE id = 333
INSERT INTO b (id, g) SELECT id + 500, (SELECT MAX(x) FROM ref) FROM ref
INSERT INTO b (id, v) SELECT a.id + 600, c.v FROM a JOIN a c ON c.g = a.g AND c.id > a.id
error 1062: INSERT INTO b (id) SELECT id FROM a WHERE id = 3
error 1062: INSERT INTO b (id) VALUES (700), (1)
INSERT IGNORE INTO b (id, g) SELECT id, 77 FROM a
sorted: SHOW WARNINGS
INSERT IGNORE INTO b (id, g) SELECT id + 3, 78 FROM a
sorted: SHOW WARNINGS
REPLACE INTO b (id, g) SELECT id + 4, 79 FROM a
INSERT INTO b (id, g) SELECT id, g FROM a ON DUPLICATE KEY UPDATE g = b.g + VALUES(g), v = 'again'
INSERT INTO b (id, g) SELECT id + 5, 5 FROM a ON DUPLICATE KEY UPDATE at = '2026-02-02 01:02:03.004'
sorted: SELECT * FROM b
INSERT INTO a SELECT id + 10, g, v, n FROM a
INSERT INTO a (id, g) SELECT id + 100, g FROM a UNION ALL SELECT id + 200, x FROM ref
sorted: SELECT * FROM a
INSERT INTO two (k, n, d) SELECT LEFT(v, 3), id, '2026-01-01' FROM a WHERE v IS NOT NULL
error 1048: INSERT INTO two (k, n) SELECT 'x', NULL FROM a
error 1406: INSERT INTO two (k, n) SELECT 'a text that is too long', 1 FROM a
error 1364: INSERT INTO two (n) SELECT 1 FROM a
error 1054: INSERT INTO two (k, n, nothing) SELECT 1, 2, 3 FROM a
error 1136: INSERT INTO two (k, n) SELECT 1, 2, 3 FROM a
INSERT INTO two SELECT 'q', g, SUM(n), MIN('2026-03-01') FROM a WHERE g IS NOT NULL GROUP BY g
INSERT INTO two WITH q AS (SELECT id FROM ref) SELECT 'w', id, id, NULL FROM q
skipped on mariadb: INSERT INTO two (n, k, v) TABLE ref
sorted: SELECT * FROM two
INSERT INTO lone (v, n) SELECT v, n FROM a WHERE id < 8 ORDER BY id
SELECT * FROM lone ORDER BY id
SELECT LAST_INSERT_ID()
INSERT INTO lone SELECT id + 50, v, 1 FROM a WHERE id < 4
INSERT INTO ref SELECT id + 10, LEFT(v, 5), n FROM a WHERE id < 5
SELECT * FROM ref ORDER BY id
INSERT INTO ref (id, r) SELECT 40, UUID() FROM ref LIMIT 0
INSERT INTO ids (v) SELECT r FROM ref ORDER BY id
INSERT INTO ids (v) SELECT r FROM ref WHERE id < 3 ORDER BY id
SELECT * FROM ids ORDER BY id
SELECT LAST_INSERT_ID()
INSERT INTO ids SELECT 100 + id, r FROM ref WHERE id < 3 ORDER BY id
SELECT LAST_INSERT_ID()
skipped on postgres: INSERT INTO types (id, i, un, d, f, db, b, dt, dtt, ts, ti, y, c, vb, tx, e, s, j, ge, bn) SELECT id + 10, i, un, d, f, db, b, dt, dtt, ts, ti, y, c, vb, tx, e, s, j, ge, bn FROM types
skipped on postgres: sorted: SELECT * FROM types
skipped on postgres: INSERT INTO types (id, i, c, tx) SELECT id + 20, b, e, b FROM types WHERE id < 3
skipped on postgres: error 1264: INSERT INTO types (id, i) SELECT id + 30, dt FROM types WHERE id = 1
skipped on postgres: error 1265: INSERT INTO types (id, e) SELECT id + 40, 'no such' FROM types
skipped on postgres: INSERT IGNORE INTO types (id, e, i) SELECT id + 40, 'no such', 1000 FROM types WHERE id < 3
sorted: SHOW WARNINGS
skipped on postgres: sorted: SELECT * FROM types
-- RETURNING of inserted rows
skipped on mysql: INSERT INTO a (id, g, v) VALUES (2003, 1, 'c'), (2001, 1, 'a'), (2002, 2, 'b'), (2004, 3, NULL) RETURNING id, UPPER(v) AS up, g + 1
SELECT FOUND_ROWS(), ROW_COUNT()
skipped on mysql: INSERT INTO a (id, g) VALUES (2005, 1) RETURNING *
SELECT ROW_COUNT(), FOUND_ROWS()
SELECT * FROM ref ORDER BY id
skipped on mysql: DELETE FROM a WHERE id = 2004 RETURNING id
SELECT ROW_COUNT(), FOUND_ROWS()
skipped on mysql: INSERT INTO a SET id = 2011, g = 4 RETURNING a.id, g;
skipped on mysql: error 1062: INSERT INTO a (id, g) VALUES (2005, 1), (2006, 1) RETURNING id
skipped on mysql: INSERT IGNORE INTO a (id, g) VALUES (2006, 1), (2005, 1), (2007, 1), (2008, 1) RETURNING id
skipped on mysql: REPLACE INTO a (id, g) VALUES (2005, 9), (2009, 9), (2010, 9) RETURNING id, g
skipped on mysql: INSERT INTO a (id, g) VALUES (2005, 1), (2012, 1), (2013, 1) ON DUPLICATE KEY UPDATE n = 5 RETURNING id, g, n
skipped on mysql: INSERT INTO ids (v) VALUES ('r1'), ('r2'), ('r3'), ('r4') RETURNING id, v
SELECT LAST_INSERT_ID()
skipped on mysql: INSERT INTO ids (v) VALUES ('r5') RETURNING id
SELECT LAST_INSERT_ID()
skipped on mysql: INSERT INTO ids SET v = 'r6' RETURNING *
SELECT LAST_INSERT_ID()
skipped on mysql: INSERT INTO named (name) VALUES ('a'), ('b'), ('c') RETURNING *
skipped on mysql: INSERT INTO named (name) VALUES ('b') ON DUPLICATE KEY UPDATE n = n + 1 RETURNING name, n
SELECT LAST_INSERT_ID()
skipped on mysql: INSERT INTO named (name) VALUES ('e') ON DUPLICATE KEY UPDATE n = n + 1 RETURNING name, n
skipped on mysql: INSERT IGNORE INTO named (name) VALUES ('e') RETURNING name, n
SELECT COUNT(*) FROM named WHERE id = LAST_INSERT_ID() AND name = 'e'
-- Statements as ORMs generate them
INSERT INTO a (id, g) VALUES (2040, 1), (2041, 1) ON DUPLICATE KEY UPDATE id = VALUES(id), g = VALUES(g)
INSERT INTO a (id, g) VALUES (2040, 7), (2042, 7) ON DUPLICATE KEY UPDATE id = VALUES(id), g = VALUES(g)
INSERT INTO a (id, g) VALUES (2040, 8) ON DUPLICATE KEY UPDATE id = id
skipped on mysql: INSERT INTO a (id, g) VALUES (2040, 8) ON DUPLICATE KEY UPDATE `id` = `a`.`id`, g = VALUE(g)
skipped on mysql: INSERT INTO a (id, g) VALUES (2040, 9), (2043, 9) ON DUPLICATE KEY UPDATE a.id = a.id RETURNING id, g
INSERT INTO named (id, name, n) VALUES (1, 'b', 3) ON DUPLICATE KEY UPDATE name = VALUES(name), n = VALUES(n)
INSERT INTO named (name) VALUES ('B') ON DUPLICATE KEY UPDATE name = VALUES(name)
SELECT name, n FROM named ORDER BY name
INSERT INTO ids (v) VALUES ('x') ON DUPLICATE KEY UPDATE id = LAST_INSERT_ID(id), v = 'y'
INSERT INTO a (id, g) SELECT id, 5 FROM a WHERE id > 2039 ON DUPLICATE KEY UPDATE id = VALUES(id), g = VALUES(g)
sorted: SELECT * FROM a WHERE id > 2000
skipped on mysql: INSERT INTO ref (id, r) VALUES (50, 'q'), (51, 'p') RETURNING id, r
skipped on mysql: error 1062: INSERT INTO ref (id, r) VALUES (52, 'q'), (51, 'p') RETURNING id, r
START TRANSACTION
skipped on mysql: INSERT INTO a (id, g) VALUES (2020, 1), (2021, 1), (2022, 1) RETURNING id
skipped on mysql: error 1062: INSERT INTO a (id, g) VALUES (2023, 1), (2024, 1), (2020, 1) RETURNING id
SELECT COUNT(*) FROM a WHERE id > 2019
ROLLBACK
DELETE FROM ref WHERE id >= 50
DELETE FROM a WHERE id > 2000
-- values that only a server can compute
INSERT INTO a (id, g) VALUES (900 + 1, 1)
INSERT INTO a (id, g) VALUES (ABS(-902), 1), (903, (SELECT MAX(x) FROM ref))
INSERT INTO a (id, g) VALUES ((SELECT MAX(id) + 1 FROM b), 1)
INSERT INTO a SET id = 904 + 1, v = CONCAT('a', 'b')
error 1062: INSERT INTO a (id) VALUES (900 + 1)
sorted: SELECT * FROM a WHERE id > 800
-- UPDATE and DELETE with ORDER BY and LIMIT
UPDATE a SET n = 1 ORDER BY id LIMIT 3
UPDATE a SET n = n + 1, v = CONCAT(v, '+') WHERE g = 1 ORDER BY id DESC LIMIT 2
UPDATE a SET n = 1 ORDER BY id LIMIT 3
DELETE FROM a WHERE id > 100 ORDER BY id LIMIT 5
DELETE FROM a ORDER BY id DESC LIMIT 2
DELETE FROM a WHERE id = 12345 ORDER BY id LIMIT 2
sorted: SELECT * FROM a
INSERT INTO a (id, g, v) VALUES (801, 8, 'x'), (802, 8, 'y'), (803, 8, 'z'), (804, 8, 'x')
skipped on mysql: DELETE FROM a WHERE id > 800 ORDER BY v DESC, id LIMIT 2 RETURNING id, UPPER(v), n
skipped on mysql: sorted: DELETE FROM a WHERE g = 8 RETURNING *
skipped on mysql: DELETE FROM a WHERE g = 8 RETURNING id
skipped on mysql: INSERT INTO a (id) VALUES (801)
skipped on mysql: DELETE FROM a WHERE id = 801 AND id NOT IN (SELECT id FROM ref) RETURNING id
CREATE TABLE gone (id INT PRIMARY KEY, n INT, s VARCHAR(5)) COMMENT 'shard by hash(id)'
INSERT INTO gone VALUES (1, 5, '1'), (2, 9, 'x'), (3, 1, '3'), (4, 7, '4'), (5, 3, '5'), (6, 8, '6'), (7, 2, '7'), (8, 6, '8')
skipped on mysql: DELETE FROM gone WHERE n > (SELECT AVG(n) FROM gone) ORDER BY n DESC LIMIT 2 RETURNING id, n + 1
skipped on mysql: DELETE FROM gone WHERE id = (SELECT MIN(id) FROM gone) OR id IN (SELECT n FROM gone WHERE id = 5) RETURNING *
skipped on mysql: DELETE FROM gone /*!50000 WHERE RAND() < 2 AND */ id > '7x' LIMIT 1 RETURNING s
SELECT * FROM gone ORDER BY id
-- with subqueries and joins
UPDATE a SET v = 'sub' WHERE id IN (SELECT id FROM b WHERE g > 5)
UPDATE a SET n = (SELECT COUNT(*) FROM b WHERE b.g = a.g)
UPDATE a JOIN b ON b.g = a.g SET a.v = b.v, b.v = 'joined' WHERE a.id < 4 AND b.id < 4 AND a.id = b.id
UPDATE a LEFT JOIN b ON b.id = a.id + 1000 SET a.n = -1 WHERE b.id IS NULL AND a.id < 5
UPDATE a, ref SET a.v = ref.r WHERE ref.id = a.g
UPDATE a JOIN lone ON lone.id = a.id SET a.n = 5, lone.n = 6
UPDATE lone SET n = 9 WHERE id IN (SELECT id FROM a)
UPDATE ref SET x = (SELECT COUNT(*) FROM a)
UPDATE ref JOIN a ON a.id = ref.id SET ref.r = a.v WHERE a.id < 4
UPDATE lone JOIN ref ON ref.id = lone.id SET lone.n = 7, ref.x = 3
SELECT a.id, ref.r, ref.x FROM a JOIN ref ON ref.id = a.g ORDER BY a.id /* any plan */
UPDATE a JOIN ref ON ref.id = a.g SET ref.x = 4 WHERE a.id = 1
SELECT a.id, ref.r, ref.x FROM a JOIN ref ON ref.id = a.g ORDER BY a.id /* any plan */
UPDATE (SELECT 1 AS id, 8 AS v) d JOIN ref ON ref.id = d.id SET ref.x = d.v
SELECT a.id, ref.r, ref.x FROM a JOIN ref ON ref.id = a.g ORDER BY a.id /* any plan */
UPDATE a SET n = 77, v = RIGHT(NOW(6), 15)
SELECT COUNT(DISTINCT v) FROM a
UPDATE a SET v = CONCAT('v', id)
ALTER TABLE ref ADD made DATETIME(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)
SELECT COUNT(DISTINCT ref.made) FROM a JOIN ref ON ref.id = a.g
ALTER TABLE ref DROP made
CREATE VIEW counted AS SELECT COUNT(*) AS c FROM a
INSERT INTO lone (n) SELECT c FROM counted
INSERT INTO lone (n) VALUES ((SELECT c + 1 FROM counted))
SELECT * FROM ref ORDER BY id
SELECT * FROM lone ORDER BY id
DELETE FROM b WHERE id IN (SELECT id + 100 FROM a)
DELETE b FROM b JOIN a ON a.id = b.id WHERE a.g = 1
DELETE a, b FROM a JOIN b ON a.g = b.g WHERE a.id > 10
DELETE FROM b USING b LEFT JOIN a ON a.id = b.id WHERE a.id IS NULL
INSERT INTO a (id, g, v) VALUES (901, 90, 'first'), (902, 90, 'second'), (903, 91, 'only'), (904, 90, 'third')
DELETE a FROM (SELECT MIN(id) AS k, g FROM a WHERE g >= 90 GROUP BY g) m JOIN a ON a.g = m.g AND a.id > m.k
sorted: SELECT * FROM a
UPDATE ref JOIN (SELECT MAX(id) AS m FROM a) x JOIN a ON a.id = x.m SET a.v = 'last'
UPDATE a SET v = 'least' WHERE id IN (SELECT k FROM (SELECT MIN(id) AS k FROM a GROUP BY g) x) AND g = 90
INSERT INTO a (id, g, v) SELECT id, g, v FROM a WHERE g = 90 ON DUPLICATE KEY UPDATE n = 2, v = 'again'
sorted: SELECT * FROM a
DELETE FROM a WHERE id > 900
DELETE FROM lone WHERE id IN (SELECT id FROM a)
DELETE FROM ref WHERE id NOT IN (SELECT id FROM a) ORDER BY id LIMIT 2
sorted: SELECT * FROM a
sorted: SELECT * FROM b
SELECT * FROM ref ORDER BY id
-- Sharding key updates
INSERT INTO u VALUES (1, 1, 1), (2, 2, 2), (3, 3, 3), (4, 4, 4), (5, 5, 5)
UPDATE u SET id = id + 100 WHERE id = 1
UPDATE u SET id = id + 1 ORDER BY id DESC
error 1062: UPDATE u SET id = 3 WHERE id = 4
UPDATE u SET id = id
UPDATE u SET id = 102, v = 9 WHERE id = 102
UPDATE u SET id = -id, m = m + 1
error 1048: UPDATE u SET id = NULL WHERE id < 0
UPDATE u SET id = 77 WHERE id = 1000
sorted: SELECT * FROM u
UPDATE two SET k = UPPER(k)
error 1406: UPDATE two SET k = 'longer than ten characters' WHERE n = 1
sorted: SELECT * FROM two
skipped on postgres: UPDATE types SET id = id + 1000, i = 3
skipped on postgres: sorted: SELECT * FROM types
skipped on postgres: UPDATE types SET i = 4 ORDER BY id LIMIT 2
skipped on postgres: sorted: SELECT * FROM types
-- in a transaction
START TRANSACTION
INSERT INTO u SELECT id + 5000, 1, 1 FROM u
UPDATE u SET v = 1000 ORDER BY id LIMIT 2
SAVEPOINT one
refused on mysql: error 1093 on mysql: DELETE FROM u WHERE id IN (SELECT id FROM u) ORDER BY id LIMIT 3
DELETE FROM u ORDER BY id LIMIT 3
-- Only one duplicate: with several, which is found first depends on the server's plan
error 1062: INSERT INTO u SELECT IF(id = 4995, id, id + 20000), 1, 1 FROM u
sorted: SELECT * FROM u
ROLLBACK TO one
sorted: SELECT * FROM u
UPDATE u SET id = id + 7
ROLLBACK
sorted: SELECT * FROM u
SET autocommit = 0
INSERT INTO u SELECT id + 6000, 1, 1 FROM u
DELETE FROM u ORDER BY id LIMIT 1
ROLLBACK
sorted: SELECT * FROM u
INSERT INTO u SELECT id + 6000, 1, 1 FROM u
COMMIT
SET autocommit = 1
sorted: SELECT * FROM u
-- Triggers that access only their own row
CREATE TABLE trig (id INT NOT NULL PRIMARY KEY, v VARCHAR(40), n INT, changed INT NOT NULL DEFAULT 0, made DATETIME) COMMENT 'shard by hash(id)'
refused on postgres: CREATE TRIGGER trig_bi BEFORE INSERT ON trig FOR EACH ROW SET NEW.v = UPPER(COALESCE(NEW.v, 'none')), NEW.made = '2026-01-01'
skipped on postgres: error 1359: CREATE TRIGGER trig_bi BEFORE INSERT ON trig FOR EACH ROW SET NEW.v = 'x'
refused on postgres: CREATE TRIGGER trig_second BEFORE INSERT ON trig FOR EACH ROW FOLLOWS trig_bi SET NEW.v = CONCAT(NEW.v, '!')
refused on postgres: CREATE TRIGGER trig_bu BEFORE UPDATE ON trig FOR EACH ROW BEGIN DECLARE step INT DEFAULT 1; IF NEW.n < 0 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'below zero', MYSQL_ERRNO = 1644; END IF; SET NEW.changed = OLD.changed + step; END
refused on postgres: CREATE TRIGGER trig_bd BEFORE DELETE ON trig FOR EACH ROW IF OLD.v LIKE 'KEEP%' THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'kept'; END IF
INSERT INTO trig (id, v, n) VALUES (1, 'a', 1), (2, 'b', 2), (3, NULL, 3), (4, 'keep', 4), (5, 'e', 5)
sorted: SELECT * FROM trig
UPDATE trig SET n = n + 1
UPDATE trig SET n = n WHERE id = 1
skipped on postgres: error 1644: UPDATE trig SET n = n - 4 WHERE id IN (1, 4)
sorted: SELECT * FROM trig
skipped on postgres: error 1644: DELETE FROM trig WHERE id IN (3, 4)
skipped on postgres: error 1644: DELETE FROM trig WHERE v = 'KEEP!'
sorted: SELECT * FROM trig
REPLACE INTO trig (id, v, n) VALUES (1, 'again', 7), (6, 'new', 8)
INSERT INTO trig (id, v, n) VALUES (2, 'twice', 1) ON DUPLICATE KEY UPDATE n = n + 10
INSERT IGNORE INTO trig (id, v, n) VALUES (2, 'twice', 1), (7, 'seven', 7)
sorted: SELECT * FROM trig
refused on postgres: CREATE TRIGGER trig_au AFTER UPDATE ON trig FOR EACH ROW BEGIN IF NEW.v = 'it''s\n"x"' THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = "odd"; END IF; END
skipped on postgres: error 1644: UPDATE trig SET v = 'it''s\n"x"' WHERE id = 5
UPDATE trig SET v = 'its' WHERE id = 5
skipped on postgres: DROP TRIGGER trig_bi
DROP TRIGGER IF EXISTS trig_bi
error 1360: DROP TRIGGER trig_bi
INSERT INTO trig (id, v, n) VALUES (8, 'eight', 8), (9, 'nine', 9)
sorted: SELECT * FROM trig
skipped on postgres: differs on mariadb: SELECT TRIGGER_NAME, EVENT_MANIPULATION, ACTION_TIMING, ACTION_STATEMENT FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = DATABASE() AND EVENT_OBJECT_TABLE = 'trig' ORDER BY TRIGGER_NAME
skipped on mysql: SELECT TRIGGER_NAME, EVENT_MANIPULATION, ACTION_TIMING, CONCAT(ACTION_STATEMENT) AS body FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = DATABASE() AND EVENT_OBJECT_TABLE = 'trig' ORDER BY TRIGGER_NAME
DROP TABLE trig
-- Values for generated columns
refused on postgres: CREATE TABLE computed (id INT NOT NULL PRIMARY KEY, a INT, g INT AS (a * 2) STORED) COMMENT 'shard by hash(id)'
skipped on postgres: INSERT INTO computed (id, a) VALUES (1, 1), (2, 2), (3, 3)
skipped on postgres: UPDATE computed SET g = DEFAULT, a = 5 ORDER BY id LIMIT 1
skipped on postgres: INSERT INTO computed (id, a) SELECT id + 20, a FROM computed
skipped on postgres: sorted: SELECT * FROM computed
-- Effects of a schema change on rows
SET sql_mode = ''
CREATE TABLE cut (id INT NOT NULL PRIMARY KEY, v VARCHAR(10)) COMMENT 'shard by hash(id)'
INSERT INTO cut VALUES (1, 'abcdef'), (2, 'abcdef'), (3, 'abcdef'), (4, 'abcdef'), (5, 'abcdef')
ALTER TABLE cut MODIFY v VARCHAR(3)
SET sql_mode = DEFAULT
sorted: SELECT * FROM cut
skipped on postgres: DROP TABLE cut, computed
-- Dates that were valid when stored
SET sql_mode = 'ALLOW_INVALID_DATES'
CREATE TABLE odd (id INT NOT NULL PRIMARY KEY, dt DATE, v INT) COMMENT 'shard by hash(id)'
refused on postgres: INSERT INTO odd VALUES (1, '2020-02-31', 1), (2, '2020-01-01', 1), (3, '2021-04-31', 1)
SET sql_mode = DEFAULT
UPDATE odd SET v = 2 ORDER BY id LIMIT 2
SELECT id, dt, v FROM odd ORDER BY id
SELECT MAX(dt), COUNT(*) + 1 FROM odd
DROP TABLE odd
-- Composite keys in other character sets: rows that match only bytewise are unaffected
CREATE TABLE lat (a VARCHAR(9) CHARACTER SET latin1, k INT, v INT, PRIMARY KEY (a, k)) COMMENT 'shard by hash(k)'
INSERT INTO lat VALUES ('é', 1, 0), ('é', 2, 0), ('é', 3, 0), ('é', 4, 0), ('Ã©', 1, 1), ('Ã©', 2, 1), ('Ã©', 3, 1), ('Ã©', 4, 1), ('ö', 1, 2), ('x', 1, 3), ('y', 2, 3)
DELETE FROM lat WHERE a = 'é' ORDER BY k LIMIT 2
SELECT * FROM lat ORDER BY k, a, v
UPDATE lat SET a = 'n' WHERE a = 'é' ORDER BY k LIMIT 2
SELECT * FROM lat ORDER BY k, a, v
DELETE FROM lat ORDER BY k, a LIMIT 3
SELECT * FROM lat ORDER BY k, a, v
CREATE TABLE bits (a BIT(9), k INT, PRIMARY KEY (a, k)) COMMENT 'shard by hash(k)'
INSERT INTO bits VALUES (b'1', 1), (b'10', 1), (b'100000000', 2), (b'11', 3)
DELETE FROM bits ORDER BY k, a LIMIT 2
SELECT a + 0, k FROM bits ORDER BY k
-- Double-quoted identifiers
CREATE TABLE aq (a INT NOT NULL PRIMARY KEY, b INT) COMMENT 'shard by hash(a)'
INSERT INTO aq VALUES (1, 5), (2, 5), (3, 6), (4, 6)
SET sql_mode = 'ANSI_QUOTES'
SELECT /* any plan */ x.a, y.a FROM aq x JOIN aq y ON x.b = y.b WHERE x.b = 5 AND y.b = 5 ORDER BY x.a, y.a
SELECT "a" FROM aq WHERE a IN (SELECT b - 3 FROM aq WHERE b = 5) ORDER BY "a"
UPDATE aq SET "a" = "a" + 10 WHERE b = 5
SELECT * FROM aq ORDER BY a
SET sql_mode = DEFAULT
-- Settings for the next transaction apply to the one that starts
SET TRANSACTION READ ONLY
error 1792: UPDATE aq SET b = 1
error 1792: UPDATE aq SET b = 2
SELECT * FROM aq ORDER BY a
INSERT INTO aq VALUES (50, 1), (51, 1)
SET autocommit = 0
CREATE TABLE fromq (id INT PRIMARY KEY) SELECT a AS id FROM aq
ROLLBACK
SELECT * FROM fromq ORDER BY id
SET autocommit = 1
-- MOD as an operator: each shard updates its own rows, so no primary key is needed
CREATE TABLE remainders (k INT, v INT) COMMENT 'shard by hash(k)'
INSERT INTO remainders VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6), (7, 7), (8, 8)
UPDATE remainders SET v = v MOD 3 + MOD(k, 2) WHERE k MOD (1 + 1) = 0
DELETE FROM remainders WHERE k MOD 4 = 3
SELECT k MOD 3 AS m, SUM(v) FROM remainders GROUP BY m ORDER BY m
SELECT k, v FROM remainders WHERE k = 5 MOD 3 OR 12 MOD k = 2 ORDER BY v MOD 2, k
