-- Cross-shard UPDATE of tables with triggers runs by primary key, and is refused if it must be staged.
-- mark: skipped on postgres
-- reads: cross-shard
CREATE TABLE t (k INT NOT NULL, id INT NOT NULL, v INT NOT NULL, name VARCHAR(9), runs INT NOT NULL DEFAULT 0, at TIMESTAMP NULL, touched TIMESTAMP NULL ON UPDATE CURRENT_TIMESTAMP, twice INT AS (v * 2) VIRTUAL, PRIMARY KEY (k, id), UNIQUE KEY (k, name)) COMMENT 'shard by hash(k)'
CREATE TABLE log (k INT NOT NULL, n INT NOT NULL, what VARCHAR(80), PRIMARY KEY (k, n)) COMMENT 'shard by hash(k)'
CREATE TABLE o (id INT NOT NULL PRIMARY KEY, g INT, w INT) COMMENT 'shard by hash(id)'
CREATE TABLE s (id INT NOT NULL PRIMARY KEY, y INT, was INT)
CREATE VIEW logged AS SELECT k, n FROM log
INSERT INTO t (k, id, v, name) VALUES (1, 1, 5, 'a'), (1, 2, 3, 'b'), (1, 3, 9, 'c'), (2, 1, 4, 'a'), (3, 1, 8, 'a'), (4, 1, 1, NULL), (5, 1, 7, 'e'), (6, 1, 2, 'f')
INSERT INTO o VALUES (1, 2, 10), (2, 2, 10), (3, 5, 30), (4, 6, 2), (5, 9, 50)
INSERT INTO s VALUES (1, 1, NULL), (2, 2, NULL), (3, 3, NULL)
CREATE TRIGGER logs AFTER UPDATE ON t FOR EACH ROW BEGIN DECLARE had INT; SELECT COUNT(*) INTO had FROM log WHERE k = NEW.k; INSERT INTO log SET k = NEW.k, n = had + 1, what = CONCAT_WS(' ', OLD.id, NEW.id, OLD.v, NEW.v, NEW.twice, NEW.name, NEW.at); END
CREATE TRIGGER fresh BEFORE INSERT ON t FOR EACH ROW SET NEW.runs = -1
SET time_zone = '+05:00'
SET timestamp = 1800000000
UPDATE t SET v = v + 10 ORDER BY v LIMIT 3
-- Unchanged rows also fire the triggers, and keep their timestamp
SET timestamp = 1800000100
UPDATE t SET v = GREATEST(v, 8) ORDER BY v DESC LIMIT 6
UPDATE t SET v = v ORDER BY k, id LIMIT 2
UPDATE t SET v = 0 WHERE v < 0 ORDER BY k LIMIT 2
-- ORDER BY an expression
UPDATE t SET at = '2026-03-04 05:06:07', v = v + 1 ORDER BY -id, k LIMIT 4
-- Each row is updated once, however many rows it joins with
UPDATE t JOIN o ON o.g = t.k SET t.v = t.v + 10
UPDATE t JOIN o ON o.g = t.k SET t.v = o.w
UPDATE o, t AS `x y` SET `x y`.v = `x y`.v + 1, at = NOW() WHERE o.g = `x y`.k AND w = 10
UPDATE o LEFT JOIN t ON t.k = o.g SET v = v + 1
UPDATE t SET v = 101, k = k WHERE k IN (SELECT g FROM o WHERE w > 20)
UPDATE t SET v = (SELECT SUM(w) FROM o), k = k WHERE k IN (SELECT g FROM o WHERE w > 20)
-- Other keys are updated in place
UPDATE t SET id = id + 1 ORDER BY id DESC, k LIMIT 3
error 1062: UPDATE t SET name = 'b' ORDER BY k, id LIMIT 1
error 1048: UPDATE t SET v = NULL ORDER BY k, id LIMIT 1
SELECT * FROM t ORDER BY k, id
SELECT * FROM log ORDER BY k, n
CREATE TRIGGER counts BEFORE UPDATE ON t FOR EACH ROW BEGIN IF NEW.v > 1000 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = NEW.name; END IF; IF NEW.v = 77 THEN SET NEW.v = OLD.v; ELSE SET NEW.runs = OLD.runs + 1, NEW.v = COALESCE(NEW.v, 0); END IF; END
SET timestamp = 1800000200
UPDATE t SET v = v ORDER BY v, k, id LIMIT 3
UPDATE t SET v = 77 ORDER BY k DESC, id LIMIT 3
UPDATE t SET runs = 50, name = CONCAT(name, 'x') WHERE k IN (SELECT w FROM o)
UPDATE t SET v = '12.6' ORDER BY k, id LIMIT 2
error 1406: UPDATE t SET name = 'far too long a name' ORDER BY k, id LIMIT 2
-- A rejected row rolls back the statement. The shards run in parallel, so it may not be the first such row
BEGIN
UPDATE t SET v = 6 ORDER BY k, id LIMIT 1
error 1644: same code: UPDATE t SET v = IF(k = 1, 0, 2000) WHERE name IS NOT NULL ORDER BY k = 1 DESC, k DESC, id LIMIT 9
error 1644: same code: UPDATE t SET v = IF(k = 1, 0, 2000) WHERE name IS NOT NULL ORDER BY k, id LIMIT 9
refused: UPDATE t SET v = IF(k = 1, 0, (SELECT MAX(w) * 40 FROM o)) WHERE name IS NOT NULL ORDER BY k = 1 DESC, k DESC, id LIMIT 9
COMMIT
SET sql_select_limit = 1
UPDATE t SET v = v + 1 ORDER BY k, id LIMIT 5
SET sql_select_limit = DEFAULT
SET sql_mode = ''
UPDATE t SET name = CONCAT(id, 'far too long a name') ORDER BY k, id LIMIT 2
SHOW WARNINGS
UPDATE t SET v = NULL ORDER BY k, id LIMIT 2
SET sql_mode = DEFAULT
UPDATE t SET v = NULL ORDER BY k, id LIMIT 2
refused: UPDATE t SET k = k + 10 WHERE id = 1
refused: UPDATE IGNORE t SET v = 1 ORDER BY k, id LIMIT 2
refused: UPDATE t JOIN o ON o.g = t.k SET t.v = 1, o.w = 1
refused: UPDATE t SET v = 1 WHERE id IN (SELECT n FROM log)
refused: UPDATE t SET v = 1 WHERE id IN (SELECT n FROM logged)
SELECT * FROM t ORDER BY k, id
SELECT * FROM log ORDER BY k, n
-- An unsharded table, and a table with triggers for other events
CREATE TRIGGER keeps BEFORE UPDATE ON s FOR EACH ROW SET NEW.was = OLD.y
UPDATE s JOIN o ON o.id = s.id SET y = y + 1
UPDATE s JOIN o ON o.id = s.id SET y = g
CREATE TRIGGER never BEFORE INSERT ON o FOR EACH ROW SIGNAL SQLSTATE '45000'
UPDATE o SET w = w + 1 ORDER BY w DESC LIMIT 2
SELECT * FROM s ORDER BY id
SELECT * FROM o ORDER BY id
SET timestamp = DEFAULT
-- An ORM's save assigns the sharding key, and often the id, without changing them
CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, user_id INT NOT NULL, total INT, saves INT DEFAULT 0) COMMENT 'shard by hash(user_id)'
CREATE TRIGGER orders_new BEFORE INSERT ON orders FOR EACH ROW SET NEW.total = NEW.total + 1000
INSERT INTO orders (id, user_id, total) VALUES (1, 7, 10), (2, 7, 10), (3, 8, 10), (4, 9, 10)
UPDATE orders SET user_id = 7, total = 20 WHERE id = 1
UPDATE orders SET user_id = 7, total = 30 WHERE id = 1 AND user_id = 7
SELECT * FROM orders ORDER BY id
CREATE TRIGGER orders_saved BEFORE UPDATE ON orders FOR EACH ROW SET NEW.saves = OLD.saves + 1
UPDATE orders SET user_id = '7', total = 40 WHERE id = 1
UPDATE orders SET id = 3, user_id = 8, total = 50 WHERE id = 3
UPDATE orders SET user_id = 7, total = 60 WHERE id = 99
UPDATE orders SET id = 99, user_id = 7, total = 60 WHERE id = 99
UPDATE orders SET user_id = 8, total = 60 WHERE id = 1 AND saves = 99
-- A trigger that changes the session matters only to the statements that can fire it
CREATE TRIGGER notes BEFORE DELETE ON s FOR EACH ROW SET @deleted = OLD.id
UPDATE IGNORE orders SET user_id = 9, total = 65 WHERE id = 4
DROP TRIGGER notes
BEGIN
UPDATE orders SET user_id = 7, total = total + 1 WHERE id IN (1, 2, 99)
UPDATE orders SET user_id = 8, total = 70 WHERE total = 50
refused: UPDATE orders SET user_id = 7, total = 0 WHERE id IN (1, 3, 4)
refused: UPDATE orders SET user_id = 8, total = 0 WHERE id = 1 AND user_id = 7
refused: UPDATE IGNORE orders SET user_id = 8, total = 0 WHERE id = 1
COMMIT
INSERT INTO orders (id, user_id, total) VALUES (1, 7, 5) ON DUPLICATE KEY UPDATE user_id = VALUES(user_id), total = VALUES(total)
SELECT * FROM orders ORDER BY id
-- A staged UPDATE fires neither DELETE nor AFTER INSERT triggers, unless it moves a row
CREATE TABLE kept (k INT PRIMARY KEY, v INT) COMMENT 'shard by hash(k)'
INSERT INTO kept VALUES (1, 0), (2, 0), (3, 0), (4, 0)
CREATE TRIGGER no_insert AFTER INSERT ON kept FOR EACH ROW SIGNAL SQLSTATE '45000'
CREATE TRIGGER no_delete BEFORE DELETE ON kept FOR EACH ROW SIGNAL SQLSTATE '45000'
UPDATE kept SET k = k + 0, v = (SELECT SUM(w) FROM o)
refused: UPDATE kept SET k = k + 10
SELECT * FROM kept ORDER BY k
