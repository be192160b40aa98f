-- Access by an id that is not the sharding key, and updates that keep or change the sharding key.
CREATE TABLE o (id BIGINT AUTO_INCREMENT PRIMARY KEY, u INT NOT NULL, v INT, s VARCHAR(3)) COMMENT 'shard by hash(u)'
CREATE TABLE n (id INT AUTO_INCREMENT PRIMARY KEY, name VARCHAR(9) COLLATE utf8mb4_general_ci, day DATE, v INT, UNIQUE (name, day)) COMMENT 'shard by hash(name, day)'
CREATE TABLE b (k VARBINARY(9) PRIMARY KEY, v INT) COMMENT 'shard by hash(k)'
INSERT INTO o (u) VALUES (1), (2), (3), (4), (5), (6), (1), (1)
INSERT INTO n (name, day) VALUES ('a', '2026-01-01'), ('b', '2026-01-01'), ('ä', '2026-01-02'), (NULL, NULL)
UPDATE o SET v = 1 WHERE id = 1
UPDATE o SET v = 1 WHERE id = '1'
UPDATE o SET v = 2 WHERE id = 99
UPDATE o SET v = 3 WHERE id = 2 AND v = 77
UPDATE o SET v = 4 WHERE id IN (1, 7, 7)
UPDATE o SET v = 5 WHERE id IN (2, 3, 4, 5)
UPDATE o SET v = 6 WHERE id IN (1, 99)
UPDATE o SET v = 7 WHERE id = 6 OR id = 5
UPDATE o SET v = 8 WHERE id IN (1, 7, 8) ORDER BY id DESC LIMIT 2
error 1048: UPDATE o SET u = NULL WHERE id = 2
UPDATE o SET u = 2, v = 9 WHERE id = 2
UPDATE o SET u = '2', v = 10 WHERE id = 2 AND u = 2
UPDATE o SET u = 3, u = u + 1 WHERE id = 3
UPDATE o SET u = 4, u = 5 WHERE id = 4
UPDATE o SET u = 6 WHERE id = 5
UPDATE o SET u = 7 WHERE u = 6 AND id = 6
UPDATE o SET u = 1 WHERE u IN (1, 2) AND id = 2
UPDATE o SET u = 1 WHERE id IN (1, 7, 8, 3)
UPDATE n SET name = 'A', day = '2026-01-01', v = 1 WHERE id = 1
UPDATE n SET name = 'b', day = '2026-01-03', v = 2 WHERE id = 2
UPDATE n SET name = 'Ä', v = 3 WHERE id = 3
UPDATE n SET name = NULL, v = 4 WHERE id = 4
UPDATE n SET name = 'B' WHERE name = 'b' AND day = '2026-01-03'
BEGIN
INSERT INTO o (u) VALUES (9)
UPDATE o SET u = 9, v = 11 WHERE id = 9
SELECT u, v FROM o WHERE id = 9 FOR UPDATE
SELECT COUNT(*), MAX(v) FROM o WHERE id IN (1, 7) FOR UPDATE
error 1054: UPDATE o SET missing = 1 WHERE id = 1
DELETE FROM o WHERE id IN (8)
DELETE FROM o WHERE id IN (8)
COMMIT
START TRANSACTION READ ONLY
error 1792: UPDATE o SET v = 12 WHERE id = 1
COMMIT
SET sql_select_limit = 0
UPDATE o SET v = 13 WHERE id = 7
SET sql_select_limit = DEFAULT
SELECT * FROM o ORDER BY id
SELECT id FROM o WHERE u = 4 ORDER BY id
SELECT id FROM o WHERE u = 5 ORDER BY id
SELECT id FROM o WHERE u = 6 ORDER BY id
SELECT id FROM o WHERE u = 1 ORDER BY id
SELECT * FROM n WHERE name = 'b' AND day = '2026-01-03'
SELECT * FROM n ORDER BY id
-- Listing the id column does not by itself supply an explicit id.
INSERT INTO n (id, name, day, v) VALUES (NULL, 'b', '2026-01-03', 5) ON DUPLICATE KEY UPDATE name = VALUES(name), v = VALUES(v)
INSERT INTO n VALUES (DEFAULT, 'a', '2026-01-01', 6) ON DUPLICATE KEY UPDATE day = VALUES(day), v = VALUES(v)
SELECT * FROM n ORDER BY id
-- Existing ids may be supplied, because ORMs save the rows they have read.
refused on postgres: INSERT INTO o (id, u, v) VALUES (1, 1, 20) ON DUPLICATE KEY UPDATE u = VALUES(u), v = VALUES(v)
refused on postgres: INSERT INTO o (id, u, v) VALUES (1, 1, 20) ON DUPLICATE KEY UPDATE id = VALUES(id), v = VALUES(v)
refused on postgres: INSERT INTO o (id, u, v) VALUES (4, 5, 21), (5, 6, 22), (1, 1, 23), (6, 7, 24) ON DUPLICATE KEY UPDATE u = VALUES(u), v = VALUES(v)
refused on postgres: INSERT INTO o (id, u) VALUES (4, 5), (5, 6) ON DUPLICATE KEY UPDATE id = id
refused on postgres: INSERT INTO o (id, u, v) VALUES (4, 5, 25), (DEFAULT, 2, 26) ON DUPLICATE KEY UPDATE v = VALUES(v)
SET character_set_results = latin1
refused on postgres: INSERT INTO n VALUES (3, 'Ä', '2026-01-02', 7) ON DUPLICATE KEY UPDATE name = VALUES(name), v = 8
SET character_set_results = utf8mb4
SELECT * FROM n ORDER BY id
error 1406: UPDATE o SET s = 'too long' WHERE id = 1
refused on postgres: REPLACE INTO o VALUES (5, 6, 27, 'r')
refused on postgres: INSERT IGNORE INTO o VALUES (6, 7, 28, 'i')
SELECT * FROM o ORDER BY id
-- Characters as the bytes of a key.
INSERT INTO b VALUES ('Päge', 1), ('ö', 2), ('日本', 3), ('😀', 4)
SELECT v FROM b WHERE k = x'C3B6'
SELECT v FROM b WHERE k IN ('Päge', '日本', '😀') ORDER BY v
