-- Side effects of statements: on transactions, on referencing rows, and on failure.
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4)
-- CHECKSUM TABLE sees the transaction, and does not end it.
BEGIN
UPDATE t SET v = 15
refused on postgres: CHECKSUM TABLE t
ROLLBACK
SELECT * FROM t ORDER BY id
-- Each server flavor supports one of these names.
error 1193 on mysql: SET @@tx_read_only = 1
error 1193 on mariadb: SET @@transaction_read_only = 1
BEGIN
error 1792: INSERT INTO t VALUES (5, 5)
error 1568 on mariadb: error 1193 on mysql: SET @@tx_read_only = 0
error 1193 on mariadb: error 1568 on mysql: SET @@transaction_read_only = 0
COMMIT
INSERT INTO t VALUES (6, 6)
SET TRANSACTION READ ONLY
SET TRANSACTION ISOLATION LEVEL READ COMMITTED
BEGIN
error 1792: INSERT INTO t VALUES (7, 7)
COMMIT
SET TRANSACTION READ ONLY
SET SESSION TRANSACTION READ WRITE
INSERT INTO t VALUES (8, 8)
-- Rows that reference deleted rows.
CREATE TABLE tree (id INT NOT NULL PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES tree (id) ON DELETE SET NULL) COMMENT 'shard by reference'
CREATE TABLE leaf (k INT NOT NULL PRIMARY KEY, tree_id INT, FOREIGN KEY (tree_id) REFERENCES tree (id) ON DELETE SET NULL) COMMENT 'shard by hash(k)'
INSERT INTO tree VALUES (1, NULL), (2, 1), (3, 2), (4, NULL)
INSERT INTO leaf VALUES (1, 1), (2, 2), (3, 3), (4, 4)
refused: DELETE FROM tree WHERE up IS NOT NULL AND id IN (SELECT id FROM t)
refused: DELETE FROM tree WHERE (SELECT COUNT(tree_id) FROM leaf WHERE leaf.k >= tree.id - 9) > 3
DELETE FROM tree WHERE EXISTS (SELECT 1 FROM leaf WHERE tree.id = leaf.tree_id AND leaf.k = 4)
SELECT * FROM leaf ORDER BY k
ALTER TABLE tree ADD n INT, ALGORITHM = COPY
-- Rows further down a cascade.
CREATE TABLE buyer (id INT PRIMARY KEY) COMMENT 'shard by hash(id)'
CREATE TABLE cart (buyer_id INT, n INT, PRIMARY KEY (buyer_id, n), FOREIGN KEY (buyer_id) REFERENCES buyer (id) ON DELETE CASCADE) COMMENT 'shard by hash(buyer_id)'
CREATE TABLE item (buyer_id INT, n INT, PRIMARY KEY (buyer_id, n), FOREIGN KEY (buyer_id, n) REFERENCES cart (buyer_id, n) ON DELETE CASCADE) COMMENT 'shard by hash(buyer_id)'
CREATE VIEW items AS SELECT * FROM item
INSERT INTO buyer VALUES (1), (2), (3), (4)
INSERT INTO cart SELECT id, id FROM buyer
INSERT INTO item SELECT * FROM cart
refused: DELETE FROM buyer WHERE (SELECT COUNT(*) FROM item WHERE item.n <> buyer.id) > 2
refused: DELETE FROM buyer WHERE (SELECT COUNT(*) FROM items WHERE items.n <> buyer.id) > 2
DELETE FROM buyer WHERE EXISTS (SELECT 1 FROM item WHERE item.buyer_id = buyer.id) ORDER BY id LIMIT 1
DELETE FROM buyer WHERE EXISTS (SELECT 1 FROM cart c JOIN item i ON i.buyer_id = c.buyer_id AND i.n = c.n WHERE c.buyer_id = buyer.id) ORDER BY id LIMIT 1
SELECT * FROM item ORDER BY n
-- Documents keep their types when passed through triggers.
CREATE TABLE docs (id INT NOT NULL PRIMARY KEY, j JSON, n INT) COMMENT 'shard by hash(id)'
INSERT INTO docs VALUES (1, JSON_OBJECT('a', 12345678901234567890.50, 'd', DATE '2024-01-01'), 0), (2, NULL, 0), (3, NULL, 0)
refused on postgres: CREATE TRIGGER counts BEFORE UPDATE ON docs FOR EACH ROW SET NEW.n = OLD.n + 1
UPDATE docs SET n = 5, j = JSON_SET(j, '$.x', 1) ORDER BY id LIMIT 2
SELECT j, n, JSON_TYPE(JSON_EXTRACT(j, '$.d')) AS kind FROM docs WHERE id = 1
-- A rejected schema change has no effect.
CREATE TABLE ids (id INT NOT NULL AUTO_INCREMENT PRIMARY KEY, k INT NOT NULL) COMMENT 'shard by hash(k)'
ALTER TABLE ids CHANGE id other INT NOT NULL AUTO_INCREMENT
ALTER TABLE ids MODIFY other BIGINT NOT NULL AUTO_INCREMENT, AUTO_INCREMENT = 100
ALTER TABLE ids CHANGE other ID BIGINT NOT NULL AUTO_INCREMENT
INSERT INTO ids (k) VALUES (1)
CREATE TABLE numbered (k INT NOT NULL, n INT, KEY (n)) COMMENT 'shard by hash(k)'
INSERT INTO numbered VALUES (1, NULL), (2, 0), (3, 3), (4, 4)
refused: ALTER TABLE numbered MODIFY n INT NOT NULL AUTO_INCREMENT
UPDATE numbered SET n = 1 WHERE k = 1
refused: ALTER TABLE numbered MODIFY n INT NOT NULL AUTO_INCREMENT
UPDATE numbered SET n = 2 WHERE k = 2
ALTER TABLE numbered MODIFY n INT NOT NULL AUTO_INCREMENT
CREATE TABLE pairs (k INT NOT NULL, a INT, UNIQUE KEY k (k, a)) COMMENT 'shard by hash(k)'
INSERT INTO pairs VALUES (1, 1), (2, 1), (3, 1), (3, 2)
error 1072 on mariadb: error 1062 on mysql: ALTER TABLE pairs DROP a
SELECT * FROM pairs ORDER BY 1, 2
DELETE FROM pairs WHERE k = 3
INSERT INTO pairs VALUES (1, 2)
error 1072 on mariadb: error 1062 on mysql: ALTER TABLE pairs DROP a
SELECT * FROM pairs ORDER BY 1, 2
error 1051: DROP TABLE pairs, nowhere
SHOW TABLES LIKE 'pairs'
error 1451 on mariadb: error 3730 on mysql: DROP TABLE numbered, tree
SHOW TABLES LIKE 'numbered'
error 1451 on mariadb: DROP TABLE tree, leaf
SHOW TABLES LIKE 'tree'
CREATE VIEW shown AS SELECT id FROM t
error 1066: DROP TABLE ids, ids
error 1066: DROP VIEW shown, shown
DROP TABLE IF EXISTS docs, shown
SHOW TABLES LIKE 'docs'
error 4092 on mariadb: error 1051 on mysql: DROP VIEW shown, nowhere
SHOW TABLES LIKE 'shown'
refused: ALTER TABLE ids ENGINE = InnoDB COMMENT = 'shard by hash(id)'
SET sql_mode = ''
refused: ALTER TABLE ids MODIFY id TINYINT NOT NULL AUTO_INCREMENT
SET sql_mode = DEFAULT
BEGIN
DELETE FROM ids
error 1115: CREATE TABLE unread (a CHAR(1) CHARSET nope)
ROLLBACK
SELECT k FROM ids
CREATE TABLE codes (id INT NOT NULL PRIMARY KEY) COMMENT 'shard by reference'
CREATE TABLE coded (a INT, CONSTRAINT coded_a FOREIGN KEY (a) REFERENCES codes (id)) COMMENT 'shard by single on s2'
INSERT INTO codes VALUES (1)
error 1701: TRUNCATE codes
error 1451 on mariadb: error 3730 on mysql: DROP TABLE codes
SELECT id FROM codes
refused on postgres: CREATE TABLE parted (id INT NOT NULL PRIMARY KEY, v INT) PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (100))
skipped on postgres: refused: ALTER TABLE parted EXCHANGE PARTITION p0 WITH TABLE t
CREATE TABLE whole (id INT NOT NULL PRIMARY KEY, v INT)
skipped on postgres: ALTER TABLE parted EXCHANGE PARTITION p0 WITH TABLE whole
-- The result is the same whichever shard holds the violating row.
refused on postgres: CREATE TABLE texts (k INT NOT NULL PRIMARY KEY, a INT, s VARCHAR(9), FULLTEXT (s)) COMMENT 'shard by hash(k)'
skipped on postgres: INSERT INTO texts VALUES (1, NULL, 'a'), (3, 1, 'b')
skipped on postgres: error 1265 on mariadb: error 1846 on mysql: same code: ALTER TABLE texts CHANGE a c INT NOT NULL, ALGORITHM = INPLACE
skipped on postgres: UPDATE texts SET a = IF(k = 1, 1, NULL)
skipped on postgres: error 1265 on mariadb: error 1846 on mysql: same code: ALTER TABLE texts CHANGE a c INT NOT NULL, ALGORITHM = INPLACE
skipped on postgres: SELECT * FROM texts ORDER BY k
-- A temporary table needs at least one visible column.
CREATE TABLE hidden (id INT NOT NULL DEFAULT 1 INVISIBLE PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
SELECT COUNT(*) FROM hidden JOIN t
