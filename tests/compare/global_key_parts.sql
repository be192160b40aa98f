-- Global indexes on generated columns and prefixes, and keys with control characters.
-- reads: cross-shard
-- mark: skipped on postgres
SET sql_notes = 0
CREATE TABLE a (id INT PRIMARY KEY, mail VARCHAR(40) NOT NULL, deleted_at DATETIME, live TINYINT AS (IF(deleted_at IS NULL,1,NULL)) VIRTUAL, UNIQUE KEY (mail,live)) COMMENT 'shard by hash(id)'
INSERT INTO a (id, mail) VALUES (1, 'ida'), (2, 'bo')
error 1062: INSERT INTO a (id, mail) VALUES (4, 'IDA')
error 1062: INSERT INTO a VALUES (3, 'IDA', NULL, DEFAULT)
UPDATE a SET deleted_at = '2026-01-01' WHERE id = 1
INSERT INTO a (id, mail, deleted_at) VALUES (4, 'ida', NULL), (5, 'ida', '2026-01-02')
error 1062: UPDATE a SET deleted_at = NULL WHERE id = 1
error 1062: UPDATE a x JOIN a y ON y.id = x.id + 3 SET x.deleted_at = y.deleted_at WHERE x.id = 1
error 1062: INSERT INTO a (id, mail) VALUES (1, 'other') ON DUPLICATE KEY UPDATE deleted_at = NULL
SELECT id FROM a WHERE mail = 'ida' AND live = 1 FOR UPDATE
INSERT IGNORE INTO a (id, mail) VALUES (3, 'ida'), (6, 'bo'), (7, 'cy')
INSERT INTO a (id, mail) VALUES (3, 'ida') ON DUPLICATE KEY UPDATE deleted_at = '2026-01-03'
UPDATE a SET deleted_at = NULL WHERE id = 1
REPLACE INTO a (id, mail) VALUES (6, 'bo')
UPDATE a SET id = 14 WHERE id = 1
error 1062: INSERT INTO a (id, mail) SELECT 1, mail FROM a WHERE id = 14
DELETE FROM a WHERE mail = 'cy'
INSERT INTO a (id, mail) VALUES (1, 'cy')
SELECT * FROM a ORDER BY id
CREATE VIEW deletions AS SELECT id, deleted_at FROM a
refused: UPDATE deletions SET deleted_at = NULL WHERE id = 5
-- A stored column that is computed from another generated one, and then by a new expression.
CREATE TABLE b (id INT AUTO_INCREMENT PRIMARY KEY, doc TEXT, raw VARCHAR(20) AS (JSON_UNQUOTE(JSON_EXTRACT(doc, '$.id'))) VIRTUAL, code VARCHAR(20) AS (REPLACE(raw, '/', '')) STORED) COMMENT 'shard by hash(id)'
INSERT INTO b (doc) VALUES ('{"id": "a/1"}'), ('{"id": "b-2"}'), ('{}')
ALTER TABLE b ADD UNIQUE (code)
INSERT INTO b (doc) VALUES ('{"id": "c"}'), ('{}')
error 1062: UPDATE b SET doc = '{"id": "A1"}' WHERE id = 4
ALTER TABLE b MODIFY code VARCHAR(20) AS (REPLACE(raw, '-', '')) STORED
UPDATE b SET doc = '{"id": "A1"}' WHERE id = 4
error 1062: UPDATE b SET doc = '{"id": "b2"}' WHERE id = 5
SELECT id, code FROM b ORDER BY id
-- Prefixes.
CREATE TABLE c (id INT PRIMARY KEY, url VARCHAR(1000) NOT NULL, UNIQUE KEY (url(191))) COMMENT 'shard by hash(id)'
INSERT INTO c VALUES (1, REPEAT('x', 200)), (2, 'short')
same code: error 1062: INSERT INTO c VALUES (4, REPEAT('x', 191))
INSERT INTO c VALUES (4, REPEAT('x', 190)), (5, 'shorter')
SELECT id FROM c WHERE url = 'short' FOR UPDATE
same code: error 1062: ALTER TABLE c ADD UNIQUE KEY five (url(5))
skipped on mysql: refused on mariadb: CREATE TABLE thai (id INT PRIMARY KEY, t TEXT COLLATE utf8mb4_uca1400_ai_ci, UNIQUE (t(3))) COMMENT 'shard by hash(id)'
CREATE TABLE d (id INT PRIMARY KEY, t TEXT COLLATE utf8mb4_unicode_ci, b BLOB, v INT, UNIQUE (t(3)), UNIQUE (b(2))) COMMENT 'shard by hash(id)'
INSERT INTO d (id, t, b) VALUES (1, 'abc\tx', '%_1'), (2, 'ssaxyz', 'a'), (3, 'x  y', 'a\0b'), (8, 'q\0r😀', '!!!')
error 1062: INSERT INTO d (id, t) VALUES (4, 'ÄBCd')
error 1062: INSERT INTO d (id, t) VALUES (4, 'ßa')
error 1062: INSERT INTO d (id, t) VALUES (4, 'x')
error 1062: INSERT INTO d (id, t) VALUES (4, 'qr')
error 1062: INSERT INTO d (id, b) VALUES (4, '%_2')
error 1062: INSERT INTO d (id, b) VALUES (4, '!!')
INSERT INTO d (id, t, b) VALUES (4, 'ab', 'a '), (5, 'a%', '%%')
-- The lowest or the highest characters follow a prefix that is spelled differently.
INSERT INTO d (id, t) VALUES (10, CONCAT('ssb', REPEAT('\t', 65532))), (11, CONCAT('ssc', REPEAT('😀', 16383)))
error 1062: INSERT INTO d (id, t) VALUES (12, 'ßb')
error 1062: INSERT INTO d (id, t) VALUES (14, 'ßc')
DELETE FROM d WHERE id >= 10
refused: CREATE TABLE huge (id INT PRIMARY KEY, t LONGTEXT COLLATE utf8mb4_unicode_ci, UNIQUE (t(3))) COMMENT 'shard by hash(id)'
UPDATE d SET t = 'abcdef' WHERE id = 1
error 1062: UPDATE d SET t = CONCAT(t, 'cz') WHERE id = 4
INSERT INTO d (id, t) VALUES (6, 'abcxyz') ON DUPLICATE KEY UPDATE v = 1, t = VALUES(t)
REPLACE INTO d (id, t) VALUES (6, 'SSA!')
SELECT id FROM d WHERE t = 'abcxyz' FOR UPDATE
DELETE FROM d WHERE t = 'abc'
ALTER TABLE d RENAME COLUMN t TO title
error 1062: INSERT INTO d (id, title) VALUES (7, 'abc')
SELECT * FROM d ORDER BY id
CREATE TABLE own (n VARCHAR(9) COLLATE utf8mb4_bin PRIMARY KEY) COMMENT 'shard by hash(n)'
INSERT INTO own VALUES ('abc1'), ('a\n')
CREATE UNIQUE INDEX u ON own (n(3))
INSERT IGNORE INTO own VALUES ('abc2'), ('abc4'), ('abc5'), ('a\n x'), ('abd')
SELECT HEX(n) FROM own ORDER BY n
-- Control characters.
CREATE TABLE e (id INT PRIMARY KEY, title VARCHAR(80) NOT NULL, UNIQUE KEY (title)) COMMENT 'shard by hash(id)'
INSERT INTO e VALUES (1,'pasted\t')
INSERT INTO e VALUES (2,'from a file\r')
INSERT IGNORE INTO e VALUES (4, 'PASTED\t'), (5, 'pasted'), (6, 'pästed\t '), (7, 'pas\0ted\t'), (14, '\0'), (3, '')
SELECT id FROM e WHERE title = 'From a file\r' FOR UPDATE
SELECT id, HEX(title) FROM e ORDER BY id
CREATE TABLE h (k VARCHAR(9) COLLATE utf8mb4_unicode_ci PRIMARY KEY) COMMENT 'shard by hash(k)'
INSERT IGNORE INTO h VALUES ('a'), ('a\0'), ('\0A \0'), ('a\t'), ('ä\t '), ('d\Z'), ('d'), ('\n')
SELECT HEX(k) FROM h WHERE k = 'D'
SELECT HEX(k) FROM h ORDER BY k
CREATE TABLE r (k VARCHAR(9) COLLATE utf8mb4_general_ci PRIMARY KEY) /*!999990 SHARD BY RANGE (k) (PARTITION low VALUES LESS THAN ('m') ON s1, PARTITION high VALUES LESS THAN (MAXVALUE) ON s2) */
INSERT INTO r VALUES ('m'), ('m\t'), ('m \n'), ('ma\t'), ('l\t'), ('\t'), ('')
SELECT HEX(k) FROM r WHERE k < 'm' ORDER BY k
SELECT HEX(k) FROM r WHERE k >= 'm\t' ORDER BY k
SELECT HEX(k) FROM r WHERE k BETWEEN 'm\t' AND 'm' ORDER BY k
SELECT HEX(k) FROM r WHERE k LIKE 'm%' ORDER BY k
SELECT HEX(k) FROM r WHERE k = 'M\t'
