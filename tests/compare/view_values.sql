-- View column properties beyond the type: temporary tables lack them, so statements that need them are refused.
-- reads: cross-shard
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, g INT, d DECIMAL(10,2), x DOUBLE(8,2)) COMMENT 'shard by hash(id)'
CREATE TABLE u (id INT NOT NULL PRIMARY KEY, w DECIMAL(20,10)) COMMENT 'shard by hash(id)'
INSERT INTO t VALUES (1, 1, 1.37, 1.37), (2, 2, 2.74, 2.74), (3, 1, 4.11, 4.11), (4, 2, 5.48, 5.48)
INSERT INTO u VALUES (1, 0.5), (2, 0.25)
CREATE VIEW parts AS SELECT t.id, d, d / 7 AS part FROM t JOIN u ON t.g = u.id
SELECT id, part FROM parts ORDER BY part DESC
SELECT id, d * 3 FROM parts ORDER BY d * -1
SELECT d FROM parts UNION SELECT w FROM u ORDER BY 1
refused: SELECT part FROM parts UNION SELECT w FROM u
refused: SELECT * FROM parts UNION ALL SELECT id, w, w FROM u
refused: SELECT part INTO @part FROM parts WHERE id = 1
refused: SELECT id FROM parts ORDER BY part * 1000000
refused: SELECT part AS p FROM parts ORDER BY p * 1000000
CREATE VIEW sevenths AS SELECT id, d, d / 7 AS part FROM t
CREATE TEMPORARY TABLE kept (w DECIMAL(20,10))
INSERT INTO kept SELECT d FROM sevenths
SELECT part FROM sevenths JOIN kept ON w = d ORDER BY part
refused: INSERT INTO kept SELECT part FROM sevenths
SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED
refused: INSERT INTO kept SELECT part FROM sevenths
SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ
DROP TEMPORARY TABLE kept
CREATE VIEW squares AS SELECT t.id, x, x * x AS square, ROUND(x * x, 1) AS rounded FROM t JOIN u ON t.g = u.id
SELECT id, x * 1000, rounded * 1000 FROM squares ORDER BY id
refused: SELECT square FROM squares
refused: SELECT id FROM squares WHERE square * 1000 > 1877
refused: SELECT id FROM squares ORDER BY square
CREATE VIEW flags AS SELECT t.id, t.id + 1 AS next_id, t.id = 3 AS is_third, 0x41 AS letter FROM t JOIN u ON t.g = u.id
CREATE VIEW shown_flags AS SELECT id, is_third FROM flags
SELECT id, CONCAT(is_third + 1) AS n FROM flags ORDER BY id
SELECT JSON_ARRAY(id, next_id) AS list FROM flags ORDER BY id
refused: SELECT JSON_ARRAY(is_third) FROM flags
refused: SELECT JSON_ARRAY(is_third) FROM shown_flags
refused: SELECT letter + 0 FROM flags
-- Ids generated later are greater than an id set by an UPDATE.
CREATE TABLE counted (id INT NOT NULL AUTO_INCREMENT PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
refused on postgres: INSERT INTO counted (v) VALUES (1), (2)
refused on postgres: UPDATE counted SET id = 50 WHERE v = 2
refused on postgres: INSERT INTO counted (v) VALUES (3)
SELECT * FROM counted ORDER BY id
