-- Shard-local triggers, and staged writes on their tables.
-- mark: skipped on postgres
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, c INT, v VARCHAR(20), at DATETIME) COMMENT 'shard by hash(id)'
CREATE TABLE log (of_id INT NOT NULL, n INT NOT NULL, what VARCHAR(40), PRIMARY KEY (of_id, n)) COMMENT 'shard by hash(of_id)'
CREATE TABLE sums (id INT NOT NULL PRIMARY KEY, n INT) COMMENT 'shard by hash(id)'
CREATE TABLE city (id INT NOT NULL PRIMARY KEY, name VARCHAR(20)) COMMENT 'shard by reference'
CREATE TABLE source (id INT NOT NULL PRIMARY KEY, c INT) COMMENT 'shard by hash(id)'
INSERT INTO city VALUES (1, 'Oslo'), (2, 'Rome')
INSERT INTO source VALUES (1, 2), (2, 2), (3, 1), (4, 1), (5, NULL), (6, 2)
CREATE TRIGGER named BEFORE INSERT ON t FOR EACH ROW SET NEW.v = (SELECT name FROM city WHERE id = NEW.c), NEW.at = FROM_UNIXTIME(86400)
CREATE TRIGGER counted AFTER INSERT ON t FOR EACH ROW INSERT INTO sums (id, n) VALUES (NEW.id, 1) ON DUPLICATE KEY UPDATE n = n + VALUES(n)
CREATE TRIGGER logged AFTER UPDATE ON t FOR EACH ROW BEGIN DECLARE had INT; SELECT COUNT(*) INTO had FROM log WHERE of_id = NEW.id; INSERT INTO log SET of_id = NEW.id, n = had + 1, what = CONCAT(OLD.c, '>', NEW.c); UPDATE sums SET n = n + 10 WHERE id = OLD.id; END
CREATE TRIGGER gone AFTER DELETE ON t FOR EACH ROW DELETE FROM log WHERE of_id = OLD.id AND n > 1
SET time_zone = '+05:00'
INSERT INTO t (id, c) VALUES (1, 1), (2, 2), (3, 3), (4, 1)
UPDATE t SET c = c + 1
UPDATE t SET c = 1 WHERE id = 2
INSERT INTO t (id, c) SELECT id + 10, c FROM source
INSERT INTO t (id, c) SELECT id, c FROM source ON DUPLICATE KEY UPDATE c = VALUES(c)
SELECT * FROM log ORDER BY of_id, n
REPLACE INTO t (id, c) SELECT id, 1 FROM source WHERE id < 3
INSERT IGNORE INTO t (id, c) SELECT id + 2, c FROM source
BEGIN
DELETE FROM t
ROLLBACK
DELETE FROM t WHERE c = 1
SELECT * FROM t ORDER BY id
SELECT * FROM log ORDER BY of_id, n
SELECT * FROM sums ORDER BY id
ALTER TABLE t ADD COLUMN more INT
ALTER TABLE log ADD COLUMN more INT
CREATE TRIGGER kept BEFORE DELETE ON source FOR EACH ROW IF OLD.id = 3 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'kept'; END IF
error 1644: DELETE FROM source ORDER BY id LIMIT 3
DELETE FROM source ORDER BY id LIMIT 2
SELECT * FROM source ORDER BY id
DROP TABLE log, sums, t
