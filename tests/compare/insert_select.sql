-- INSERT ... SELECT stores the same values whether its query is an input or runs on gathered tables.
CREATE TABLE src (id INT PRIMARY KEY, g INT, f FLOAT, d DECIMAL(9, 3), e ENUM('x', 'y'), b BIT(9), w VARCHAR(9) CHARACTER SET latin1, at TIMESTAMP(3) NULL) COMMENT 'shard by hash(id)'
INSERT INTO src VALUES (1, 1, 1.2345678, 1.005, 'y', 257, 'é', '2024-01-02 03:04:05.678'), (2, 0, 0.1, 2, 'x', 0, '', NULL), (3, 1, NULL, 3.5, NULL, NULL, 'long one', NULL), (4, 0, 4, 4, 'y', 1, 'd', NULL), (5, 1, 5, 5, 'x', 2, NULL, NULL)
CREATE TABLE same (id INT PRIMARY KEY, g INT, f FLOAT, d DECIMAL(9, 3), e ENUM('x', 'y'), b BIT(9), w VARCHAR(9) CHARACTER SET latin1, at TIMESTAMP(3) NULL) COMMENT 'shard by hash(id)'
SET time_zone = '+02:00', sql_select_limit = 1, character_set_results = NULL
INSERT INTO same SELECT * FROM src
SET time_zone = DEFAULT, sql_select_limit = DEFAULT, character_set_results = utf8mb4
INSERT INTO same (id, g) SELECT id + 10, g FROM same
SELECT id, g, f + 0e0, d, e, b + 0, HEX(w), at FROM same ORDER BY id
CREATE TABLE dst (id INT AUTO_INCREMENT PRIMARY KEY, n INT NOT NULL DEFAULT 7, d DECIMAL(20, 9), w VARCHAR(3), raw VARBINARY(9)) COMMENT 'shard by hash(id)'
INSERT INTO dst (n) SELECT id FROM src
SELECT LAST_INSERT_ID()
SELECT * FROM dst ORDER BY id
INSERT INTO dst (id, n, d) SELECT g + 20, SUM(id), MAX(d) FROM src GROUP BY g
INSERT INTO dst (id, n) SELECT 30, SUM(id) FROM src
INSERT INTO dst (id, n) SELECT 31, COUNT(*) FROM src
INSERT INTO dst (id, n) SELECT 32, COUNT(*) FROM src WHERE g = 9
INSERT INTO dst (id, n) SELECT g + 1, id FROM src ON DUPLICATE KEY UPDATE n = n * 10 + VALUES(n)
INSERT INTO dst (id) VALUES (1) ON DUPLICATE KEY UPDATE dst.n = dst.n + 1, dst.w = 'a'
-- Values that a result set does not carry exactly.
INSERT INTO dst (id, d) SELECT id + 40, id / 7 FROM src
INSERT INTO dst (id, n) SELECT id + 50, e FROM src WHERE e IS NOT NULL
INSERT INTO dst (id, raw) SELECT id + 60, w FROM src
-- Errors and warnings are those of the whole statement.
error 1406: INSERT INTO dst (id, w) SELECT id + 70, w FROM src
error 1136: INSERT INTO dst (id, w) SELECT id FROM src WHERE g = 9
error 1365: INSERT INTO dst (id, d) SELECT id + 70, id DIV g FROM src
BEGIN
INSERT IGNORE INTO dst (id, w) SELECT id + 70, w FROM src
differs on mysql: SHOW WARNINGS
error 1062: INSERT INTO dst (id) SELECT id + 74 FROM src
COMMIT
SELECT * FROM dst ORDER BY id
-- Writes that join temporary tables, in and outside transactions.
CREATE TEMPORARY TABLE pick (id INT PRIMARY KEY, n INT)
CREATE TEMPORARY TABLE more (id INT) ENGINE = MEMORY
INSERT INTO pick VALUES (1, 10), (3, 30), (4, 40)
INSERT INTO more SELECT id FROM src WHERE g = 1
UPDATE dst JOIN pick USING (id) SET dst.n = pick.n
BEGIN
INSERT INTO pick SELECT id, g FROM src WHERE id IN (2, 5)
UPDATE dst JOIN pick USING (id) SET dst.n = dst.n + pick.n
DELETE dst FROM dst JOIN pick USING (id) JOIN more USING (id)
SELECT id, dst.n FROM pick LEFT JOIN dst USING (id) ORDER BY id
ROLLBACK
BEGIN
UPDATE dst, pick SET dst.d = pick.n WHERE dst.id = pick.id
COMMIT
DELETE dst FROM dst JOIN pick USING (id) WHERE pick.n = 30
INSERT INTO dst (id, n) SELECT id + 100, n FROM pick
SELECT * FROM dst ORDER BY id
SELECT * FROM pick ORDER BY id
CREATE TEMPORARY TABLE numbered (id INT AUTO_INCREMENT PRIMARY KEY)
INSERT INTO numbered SELECT id FROM src
SELECT LAST_INSERT_ID()
DROP TEMPORARY TABLE numbered
-- The keys of a temporary table replace its subquery.
CREATE TABLE keyless (id INT, n INT) COMMENT 'shard by hash(id)'
INSERT INTO keyless SELECT id, id FROM src
UPDATE keyless SET n = n + 10 WHERE id NOT IN (SELECT id FROM pick)
DELETE FROM keyless WHERE n IN (SELECT id FROM pick) AND id IN (SELECT id FROM more)
SELECT * FROM keyless ORDER BY id
SELECT COUNT(*) FROM keyless WHERE id NOT IN (SELECT id FROM pick)
refused: UPDATE pick JOIN dst USING (id) SET pick.n = dst.n
DROP TEMPORARY TABLE pick, more
error 1146: INSERT INTO dst (id, n) SELECT id + 100, n FROM pick
-- SHOW CREATE TABLE rounds FLOAT defaults, and information_schema alters the strings of views.
CREATE TABLE floats (id INT PRIMARY KEY, f FLOAT DEFAULT 1234567, g FLOAT NOT NULL DEFAULT -1.0000001) COMMENT 'shard by hash(id)'
INSERT INTO floats (id) SELECT id + 10 FROM src
SELECT id, f + 0e0, g + 0e0 FROM floats ORDER BY id
-- mark: skipped on postgres
CREATE VIEW with_latin1 AS SELECT COUNT(*) + LENGTH(_latin1'a') AS n FROM src
SELECT n FROM with_latin1
CREATE VIEW with_emoji AS SELECT id, COUNT(*) + LENGTH('é😀') AS n FROM src GROUP BY id
CREATE VIEW with_introducer AS SELECT COUNT(*) + (_binary'a' = 'A') AS n FROM src
-- mark: none
skipped on postgres: refused: INSERT INTO floats (id, f) SELECT id + 1000, n FROM with_emoji
skipped on postgres: refused: INSERT INTO floats (id, f) SELECT 1000, n FROM with_introducer
