-- Statements that batch jobs send: postings, removal of duplicates, rollups, purges and archiving.
-- reads: cross-shard
-- mark: skipped on postgres
CREATE TABLE account (id INT PRIMARY KEY, balance INT, revision INT, changed DATETIME(6) ON UPDATE NOW(6)) COMMENT 'shard by hash(id)'
CREATE TABLE fee (id INT PRIMARY KEY, account INT, amount INT) COMMENT 'shard by hash(id)'
CREATE TABLE audit (account INT, revision INT, before_value INT, after_value INT, PRIMARY KEY (account, revision)) COMMENT 'shard by hash(account)'
CREATE TRIGGER account_bu BEFORE UPDATE ON account FOR EACH ROW SET NEW.revision = OLD.revision + 1
CREATE TRIGGER account_au AFTER UPDATE ON account FOR EACH ROW INSERT INTO audit (account, revision, before_value, after_value) VALUES (NEW.id, NEW.revision, OLD.balance, NEW.balance)
INSERT INTO account (id, balance, revision) VALUES (1, 100, 0), (2, 100, 0), (3, 100, 0), (4, 100, 0), (5, 100, 0)
INSERT INTO fee VALUES (3, 1, 5), (4, 3, 0), (5, 2, 7), (6, 2, 7), (7, 9, 1)
UPDATE account a JOIN fee f ON f.account = a.id SET a.balance = a.balance - f.amount WHERE f.id = 3
-- The triggers fire once for each matched row, even if its values stay.
UPDATE account a JOIN fee f ON f.account = a.id SET a.balance = a.balance - f.amount
UPDATE account a JOIN (SELECT account, SUM(amount) AS s FROM fee GROUP BY account) f ON f.account = a.id SET a.balance = a.balance + f.s
UPDATE account a LEFT JOIN fee f ON f.account = a.id SET a.balance = 0 WHERE f.id IS NULL
-- Whether a change by the trigger alone sets the timestamp depends on the server's plan.
SELECT id, balance, revision, changed IS NULL AND id <> 3 FROM account ORDER BY id
SELECT * FROM audit ORDER BY account, revision

CREATE TABLE t (id INT PRIMARY KEY, mail VARCHAR(20), balance INT) COMMENT 'shard by hash(id)'
INSERT INTO t VALUES (1, 'a', 100), (2, 'b', 100), (3, 'A', 100), (4, NULL, 100), (5, NULL, 100), (6, 'b', 100), (7, 'a', 100)
UPDATE t a, t b SET a.balance = a.balance - 5, b.balance = b.balance + 5 WHERE a.id = 1 AND b.id = 2
UPDATE t a, t b SET a.balance = a.balance - 5, b.balance = b.balance + 5 WHERE a.id = 1 AND b.id = 3
UPDATE t a JOIN t b ON b.id = a.id + 3 SET a.balance = a.balance - 1, b.balance = b.balance + 1 WHERE a.id < 4
refused on mysql: UPDATE t a, t b SET a.balance = 1, b.mail = b.mail WHERE a.id IN (1, 3) AND b.id IN (1, 3)
UPDATE t SET balance = 1 WHERE id IN (1, 3)
UPDATE t a, t b SET b.balance = a.id WHERE a.mail = b.mail AND a.id = 1 AND b.id > 1
SELECT * FROM t ORDER BY id
DELETE a FROM t a JOIN t b ON a.mail = b.mail AND a.id > b.id
DELETE b FROM t a, t b WHERE a.mail <=> b.mail AND a.id < b.id
SELECT * FROM t ORDER BY id

CREATE TABLE sale (id INT PRIMARY KEY, shop INT, amount INT) COMMENT 'shard by hash(id)'
CREATE TABLE shop_total (shop INT PRIMARY KEY, total INT, sales INT) COMMENT 'shard by hash(shop)'
INSERT INTO sale VALUES (1, 3, 10), (3, 3, 20), (4, 1, 5), (5, 2, NULL)
INSERT INTO shop_total SELECT * FROM (SELECT shop, SUM(amount) AS s, COUNT(*) AS n FROM sale GROUP BY shop) AS d ON DUPLICATE KEY UPDATE total = total + d.s, sales = sales + n
INSERT INTO shop_total SELECT * FROM (SELECT shop, SUM(amount) AS s, COUNT(*) AS n FROM sale GROUP BY shop) AS d ON DUPLICATE KEY UPDATE total = total + d.s, sales = sales + n
INSERT INTO shop_total (total, shop) SELECT d.s, d.shop FROM (SELECT shop, SUM(amount) AS s FROM sale GROUP BY shop) AS d ON DUPLICATE KEY UPDATE total = d.s
SELECT * FROM shop_total ORDER BY shop

CREATE TABLE link (a INT NOT NULL, b INT NOT NULL, UNIQUE KEY (a, b)) COMMENT 'shard by hash(a)'
CREATE TABLE log (a INT NOT NULL, day DATE, UNIQUE KEY (a, day)) COMMENT 'shard by hash(a)'
INSERT INTO link VALUES (1, 1), (2, 1), (3, 1), (4, 1), (5, 1), (6, 1), (7, 2)
INSERT INTO log VALUES (1, NULL), (1, NULL), (2, NULL), (3, NULL), (3, NULL), (4, NULL), (5, '2022-01-01')
UPDATE link SET b = 1 WHERE b = 1 LIMIT 5
DELETE FROM link WHERE b = 1 LIMIT 4
DELETE FROM link WHERE b = 1 LIMIT 4
DELETE FROM link WHERE b = 1 LIMIT 4
DELETE FROM log WHERE day IS NULL LIMIT 5
DELETE FROM log WHERE day IS NULL LIMIT 5
SELECT * FROM link, log

CREATE TABLE entry (uid INT NOT NULL, y INT NOT NULL, PRIMARY KEY (uid, y)) COMMENT 'shard by hash(uid)' PARTITION BY RANGE (y) (PARTITION p1 VALUES LESS THAN (2025), PARTITION p2 VALUES LESS THAN (2026))
CREATE TABLE archive (uid INT NOT NULL, y INT NOT NULL, PRIMARY KEY (uid, y)) COMMENT 'shard by hash(uid)'
INSERT INTO entry VALUES (1, 2024), (2, 2024), (3, 2024), (3, 2025), (4, 2025)
INSERT INTO archive SELECT * FROM entry PARTITION (p1)
SELECT * FROM archive ORDER BY uid, y
refused: ALTER TABLE entry EXCHANGE PARTITION p1 WITH TABLE archive
DELETE FROM archive
ALTER TABLE entry EXCHANGE PARTITION p1 WITH TABLE archive
SELECT * FROM archive ORDER BY uid, y
SELECT * FROM entry ORDER BY uid, y
