-- Unique keys without the sharding key: global indexes and explicit ids.
-- reads: cross-shard
SET sql_notes = 0
CREATE TABLE bill (no BIGINT PRIMARY KEY, phone VARCHAR(20) NOT NULL) COMMENT 'shard by hash(phone)'
INSERT INTO bill VALUES (1790000000000004096, '100'), (1790000000000008192, '200')
SELECT phone FROM bill WHERE no = 1790000000000008192
error 1062: INSERT INTO bill VALUES (1790000000000004096, '300')
error 1062: INSERT INTO bill VALUES (1790000000000004096, '400')
error 1062: INSERT INTO bill VALUES (7, '1'), (7, '2'), (7, '3'), (7, '4')
SELECT * FROM bill ORDER BY no
CREATE TABLE member (id BIGINT AUTO_INCREMENT PRIMARY KEY, email VARCHAR(60) COLLATE utf8mb4_general_ci NOT NULL, v INT, UNIQUE KEY uq_email (email)) COMMENT 'shard by hash(id)'
INSERT INTO member (email) VALUES ('a@example.com')
INSERT INTO member (email) VALUES ('b@example.com'), ('c@example.com'), ('d@example.com')
skipped on mysql: INSERT INTO member (email) VALUES ('e@example.com') RETURNING id, email
error 1062: INSERT INTO member (id, email) VALUES (11, 'A@example.com ')
error 1062: INSERT INTO member (id, email) VALUES (14, 'ä@example.com')
INSERT IGNORE INTO member (id, email) VALUES (11, 'a@example.com'), (12, 'f@example.com'), (14, 'b@example.com')
INSERT IGNORE INTO member (id, email) VALUES (15, 'a@example.com')
SHOW WARNINGS
INSERT INTO member (id, email) VALUES (16, 'c@example.com') ON DUPLICATE KEY UPDATE v = 1
INSERT INTO member (id, email) VALUES (17, 'd@example.com') ON DUPLICATE KEY UPDATE id = LAST_INSERT_ID(id), v = 2
SELECT LAST_INSERT_ID()
INSERT INTO member (id, email) VALUES (1, 'g@example.com') ON DUPLICATE KEY UPDATE email = VALUES(email)
error 1062: INSERT INTO member (id, email) VALUES (1, 'b@example.com') ON DUPLICATE KEY UPDATE email = VALUES(email)
INSERT INTO member (id, email) VALUES (18, 'a@example.com')
REPLACE INTO member VALUES (21, 'b@example.com', 3)
REPLACE INTO member VALUES (3, 'd@example.com', 4), (22, 'e@example.com', 5)
error 1062: UPDATE member SET email = 'g@example.com' WHERE id = 21
UPDATE member SET email = 'G@example.com' WHERE id = 1
UPDATE member m SET m.email = CONCAT('x', m.email) WHERE m.v > 3
UPDATE member SET v = LAST_INSERT_ID(9), email = 'h@example.com' WHERE id = 12
UPDATE IGNORE member SET email = 'g@example.com' WHERE id = 21
SELECT * FROM member ORDER BY id
BEGIN
DELETE FROM member WHERE email = 'g@example.com'
INSERT INTO member (id, email) VALUES (24, 'g@example.com')
error 1062: INSERT INTO member (id, email) VALUES (25, 'i@example.com'), (26, 'h@example.com')
SAVEPOINT before_i
INSERT INTO member (id, email) VALUES (27, 'i@example.com')
ROLLBACK TO before_i
INSERT INTO member (id, email) VALUES (28, 'i@example.com')
COMMIT
SELECT * FROM member ORDER BY id
-- As a dump restores.
SET unique_checks = 0, foreign_key_checks = 0
refused on postgres: LOCK TABLES member WRITE
INSERT INTO member VALUES (31, 'j@example.com', 0), (32, 'k@example.com', 0), (34, 'l@example.com', 0)
INSERT INTO member VALUES (35, 'm@example.com', 0)
DELETE FROM member WHERE id = 35
UNLOCK TABLES
SET unique_checks = 1, foreign_key_checks = 1
error 1062: INSERT INTO member VALUES (36, 'j@example.com', 0)
error 1062: INSERT INTO member VALUES (37, 'k@example.com', 0)
INSERT INTO member VALUES (38, 'm@example.com', 0)
SELECT * FROM member ORDER BY id
-- Explicit ids.
CREATE TABLE o (id BIGINT AUTO_INCREMENT PRIMARY KEY, uid BIGINT NOT NULL, n INT) COMMENT 'shard by hash(uid)'
CREATE TABLE o_his LIKE o
INSERT INTO o (uid, n) VALUES (1, 1)
refused on postgres: INSERT INTO o_his SELECT * FROM o
UPDATE o SET id = 1, n = 2 WHERE id = 1 AND uid = 1
refused on postgres: INSERT INTO o VALUES (500, 2, 1)
refused on postgres: INSERT INTO o VALUES (501, 2, 1) ON DUPLICATE KEY UPDATE n = VALUES(n)
differs on postgres: INSERT INTO o (uid) VALUES (4)
refused on postgres: error 1062: INSERT INTO o VALUES (1, 3, 0)
refused on postgres: error 1062: INSERT INTO o VALUES (1, 4, 0)
refused on postgres: INSERT INTO o VALUES (-7, 4, 0)
skipped on postgres: error 1062: INSERT INTO o VALUES (-7, 1, 0)
refused on postgres: INSERT INTO o VALUES (1, 4, 7) ON DUPLICATE KEY UPDATE n = VALUES(n)
skipped on postgres: error 1062: INSERT INTO o_his SELECT id, 4, n FROM o WHERE id = 1
refused on postgres: INSERT IGNORE INTO o_his SELECT id, 4, n FROM o WHERE id > 0 ORDER BY id
skipped on postgres: error 1062: UPDATE o SET id = 1 WHERE id = 502
refused on postgres: UPDATE o SET id = 9 WHERE id = 502
refused on postgres: REPLACE INTO o VALUES (1, 5, 8)
differs on postgres: SELECT * FROM o ORDER BY id
SELECT * FROM o_his ORDER BY id
-- Other types, defaults, and values that a server converts.
CREATE TABLE kinds (id INT PRIMARY KEY, e ENUM('red', 'blue') NOT NULL DEFAULT 'red', d DATE, b BINARY(3), n DECIMAL(6,2), c CHAR(4) CHARACTER SET latin1, t TIMESTAMP(2) NULL, UNIQUE ed (e, d), UNIQUE (b), UNIQUE (n), UNIQUE (c), UNIQUE (t)) COMMENT 'shard by hash(id)'
INSERT INTO kinds (id, d, b, n, c) VALUES (1, '2026-01-02', 'a', -0.5, 'é ')
error 1062: INSERT INTO kinds (id, e, d) VALUES (4, 1, 20260102)
INSERT INTO kinds (id, e, d) VALUES (4, 'blue', '2026-1-2')
error 1062: INSERT INTO kinds (id, b) VALUES (5, x'610000')
error 1062: INSERT INTO kinds (id, n) VALUES (5, -0.499)
error 1062: INSERT INTO kinds (id, c) VALUES (5, 'é')
SET time_zone = '+02:00'
INSERT INTO kinds (id, t) VALUES (2, '2026-01-02 12:00:00.25')
SET time_zone = '+00:00'
error 1062: INSERT INTO kinds (id, t) VALUES (6, '2026-01-02 10:00:00.25')
error 1062: UPDATE kinds SET t = '2026-01-02 10:00:00.25' WHERE id = 4
DELETE FROM kinds WHERE id IN (1, 2)
INSERT INTO kinds VALUES (7, 'red', '2026-01-02', 'a', -0.5, 'é', '2026-01-02 10:00:00.25')
SELECT * FROM kinds ORDER BY id
CREATE TABLE pair (id INT PRIMARY KEY, k INT NOT NULL, v INT, UNIQUE (k, v)) COMMENT 'shard by hash(id)'
INSERT INTO pair VALUES (1, 1, 1)
INSERT INTO pair VALUES (1, 9, 2), (2, 1, 2), (3, 3, 3) ON DUPLICATE KEY UPDATE v = VALUES(v)
error 1062: INSERT INTO pair VALUES (4, 1, 5), (1, 9, 5) ON DUPLICATE KEY UPDATE v = VALUES(v)
error 1062: INSERT INTO pair VALUES (5, 1, 6), (1, 9, 6) ON DUPLICATE KEY UPDATE v = VALUES(v)
error 1062: INSERT INTO pair VALUES (6, 1, 7), (1, 9, 7) ON DUPLICATE KEY UPDATE v = VALUES(v)
SELECT * FROM pair ORDER BY id
