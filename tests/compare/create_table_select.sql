-- CREATE TABLE with a query that does not start with SELECT, and gathering tables with unusual definitions.
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6)
CREATE TABLE twice ((SELECT * FROM t))
SELECT * FROM twice ORDER BY id
CREATE TABLE named (WITH w AS (SELECT * FROM t) SELECT * FROM w)
SELECT * FROM named ORDER BY id
CREATE TABLE hidden (n INT NOT NULL AUTO_INCREMENT INVISIBLE PRIMARY KEY, k INT NOT NULL, e ENUM('a AUTO_INCREMENT', 'b')) COMMENT 'shard by hash(k)'
INSERT INTO hidden (k, e) VALUES (1, 1), (2, 2), (3, 1)
UPDATE hidden SET k = k + 1
SELECT k, e, ROW_NUMBER() OVER (ORDER BY k) FROM hidden ORDER BY k
refused: ALTER TABLE t ADD n INT DEFAULT NEXTVAL(numbers)
-- A sharding key column may be widened.
CREATE TABLE wide (id INT NOT NULL AUTO_INCREMENT PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
INSERT INTO wide (v) VALUES (1), (2), (3), (4)
ALTER TABLE wide MODIFY id BIGINT NOT NULL AUTO_INCREMENT COMMENT 'was INT'
INSERT INTO wide VALUES (-3000000002, 7), (3000000000, 5), (3000000001, 6)
SELECT * FROM wide WHERE id IN (1, 2, 3000000001, -3000000002) ORDER BY id
ALTER TABLE wide CHANGE id other BIGINT NOT NULL AUTO_INCREMENT
SELECT * FROM wide WHERE other = 3000000001
CREATE TABLE words (n INT, k VARCHAR(3) COLLATE utf8mb4_bin DEFAULT 'x') CHARSET utf8mb4 COMMENT 'shard by hash(k)'
INSERT INTO words VALUES (1, 'a'), (2, 'A'), (3, NULL)
refused: ALTER TABLE words MODIFY k VARCHAR(9) DEFAULT 'x'
ALTER TABLE words MODIFY k VARCHAR(9) COLLATE utf8mb4_bin DEFAULT 'y'
INSERT INTO words (n) VALUES (9)
SELECT n FROM words WHERE k = 'y'
ALTER TABLE words MODIFY k VARCHAR(9) COLLATE utf8mb4_bin DEFAULT 'x', DEFAULT CHARSET latin1
refused: ALTER TABLE words CONVERT TO CHARACTER SET latin1
skipped on mysql: refused: ALTER IGNORE TABLE words ADD PRIMARY KEY (k)
ALTER TABLE words CHANGE k k VARCHAR(9) COLLATE utf8mb4_bin DEFAULT 'x' AFTER n, ADD note TEXT COLLATE latin1_bin
INSERT INTO words (n, k) VALUES (4, 'longer'), (5, DEFAULT)
SELECT n, k FROM words WHERE k IN ('A', 'longer', 'x') ORDER BY n
-- A default may reference a column that the statement does not.
CREATE TABLE follows (id INT NOT NULL PRIMARY KEY, a INT, b INT DEFAULT (a + 1)) COMMENT 'shard by hash(id)'
INSERT INTO follows (id, a) VALUES (1, 1), (2, 2), (3, 3)
SELECT b, ROW_NUMBER() OVER (ORDER BY b) FROM follows ORDER BY b
-- View columns have the defaults of their base tables; a new table inherits them if the view is not merged.
CREATE TABLE preset (id INT NOT NULL PRIMARY KEY, n INT DEFAULT -7, s VARCHAR(9) DEFAULT 'it''s (x)', word VARCHAR(9) DEFAULT 'NULL', d DATE NOT NULL DEFAULT '2020-02-02') COMMENT 'shard by hash(id)'
INSERT INTO preset VALUES (1, 1, 'a', 'a', '2021-01-01'), (2, 2, 'b', 'b', '2021-01-02'), (3, 3, 'c', 'c', '2021-01-03')
CREATE VIEW presets AS SELECT * FROM preset
CREATE VIEW first_presets AS SELECT * FROM preset ORDER BY id LIMIT 2
CREATE TABLE of_view SELECT * FROM presets
CREATE TABLE of_first SELECT * FROM first_presets
error 1364: INSERT INTO of_view (id) VALUES (9)
INSERT INTO of_first (id) VALUES (9)
SELECT * FROM of_view ORDER BY id
SELECT * FROM of_first ORDER BY id
SELECT CONCAT_WS('/', DEFAULT(n), DEFAULT(s), DEFAULT(word), DEFAULT(d)) AS defaults, RANK() OVER (ORDER BY id) FROM presets ORDER BY id
CREATE VIEW crossed AS SELECT id, id AS a, b FROM follows LIMIT 2
refused: CREATE TABLE of_crossed SELECT * FROM crossed
