-- Each line runs on a proxy and on a plain server. A superuser runs "setup:", which must succeed, and "root:".
-- The user of the last "login:" runs the others three times: as text, prepared, and with a forced gather.
setup: CREATE DATABASE cg
setup: USE cg
setup: CREATE TABLE t (id INT PRIMARY KEY, mail INT, v INT, card INT, UNIQUE (mail), UNIQUE (card)) /*!999990 SHARD BY HASH (id) */
setup: CREATE TABLE o (id INT PRIMARY KEY, w INT) /*!999990 SHARD BY HASH (id) */
setup: CREATE TABLE a (id INT AUTO_INCREMENT PRIMARY KEY, v INT, card INT) /*!999990 SHARD BY HASH (id) */
setup: CREATE TABLE r (id INT PRIMARY KEY, v INT, card INT) /*!999990 SHARD BY REFERENCE */
setup: CREATE TABLE s (id INT PRIMARY KEY, v INT, card INT)
setup: INSERT INTO t VALUES (1,11,2,96), (2,12,3,95), (3,13,4,94), (4,14,5,93), (5,15,6,92), (6,16,1,91)
setup: INSERT INTO o SELECT id, v FROM t
setup: INSERT INTO a SELECT id, v, card FROM t
setup: INSERT INTO r SELECT id, v, card FROM t
setup: INSERT INTO s SELECT id, v, card FROM t
setup: CREATE VIEW contents AS SELECT * FROM t UNION ALL SELECT 0, 0, v, card FROM a UNION ALL SELECT 1, id, w, 0 FROM o UNION ALL SELECT 2, r.* FROM r UNION ALL SELECT 3, s.* FROM s
setup: CREATE VIEW merged AS SELECT id, v, card FROM t
setup: CREATE VIEW totals AS SELECT SUM(v) AS v, SUM(card) AS card FROM t
setup: CREATE SQL SECURITY INVOKER VIEW own_cards AS SELECT SUM(card) AS card FROM t
setup: CREATE SQL SECURITY INVOKER VIEW own_values AS SELECT SUM(v) AS v FROM t
setup: CREATE USER cg_clerk IDENTIFIED BY 'p', cg_reader IDENTIFIED BY 'p', cg_tenant IDENTIFIED BY 'p'
setup: GRANT SELECT (id, mail, v), INSERT (id, mail, v), UPDATE (id, mail, v), DELETE ON t TO cg_clerk
setup: GRANT SELECT, INSERT, UPDATE ON o TO cg_clerk
setup: GRANT SELECT (v), INSERT (v), UPDATE (v) ON a TO cg_clerk
setup: GRANT SELECT (id, v), INSERT (id), UPDATE (v) ON r TO cg_clerk
setup: GRANT SELECT (id, v), UPDATE (v) ON s TO cg_clerk
setup: GRANT SELECT (id, v) ON merged TO cg_clerk
setup: GRANT SELECT (v) ON totals TO cg_clerk
setup: GRANT SELECT ON own_cards TO cg_clerk
setup: GRANT SELECT ON own_values TO cg_clerk
setup: GRANT CREATE, INSERT ON cg.copy TO cg_clerk
root: GRANT SELECT (missing) ON t TO cg_clerk
root: GRANT SELECT (id) ON missing TO cg_clerk
root: GRANT SELECT (id) ON cg.* TO cg_clerk
root: REVOKE SELECT (card) ON t FROM cg_clerk
root: SELECT * FROM information_schema.COLUMN_PRIVILEGES WHERE TABLE_SCHEMA = 'cg'
root: SELECT Table_name, Column_name, Column_priv FROM mysql.columns_priv WHERE User = 'cg_clerk'
root: SELECT Table_name, Table_priv, Column_priv FROM mysql.tables_priv WHERE User = 'cg_clerk'

-- Reads
login: cg_clerk
SELECT id, v FROM t WHERE id = {1}
SELECT card FROM t WHERE id = {1}
SELECT * FROM t WHERE id = 1
SELECT id, v FROM t
SELECT * FROM t
SELECT COUNT(*), AVG(v) FROM t
SELECT MAX(card) FROM t
SELECT id FROM t ORDER BY v LIMIT {2}
SELECT id FROM t ORDER BY card LIMIT 2
SELECT card FROM t LIMIT 0
SELECT COUNT(*) FROM t GROUP BY card
SELECT id, v FROM t WHERE mail = {12}
SELECT card FROM t WHERE mail = {12}
SELECT id FROM t WHERE card = {95}
SELECT id FROM t WHERE card = 5
SELECT v FROM a ORDER BY v LIMIT 2
SELECT v FROM a WHERE id = 1
SELECT v FROM a WHERE _rowid = 1
SELECT v FROM a ORDER BY v LIMIT 2 FOR UPDATE
SELECT v FROM t WHERE id = 1 FOR UPDATE
SELECT t.mail, o.w FROM t JOIN o ON t.v = o.id
SELECT t.card FROM o JOIN t ON t.id = o.w
SELECT o.id FROM t JOIN o ON t.card - 90 = o.id
SELECT x.id, y.v FROM t x JOIN t y ON x.v < y.v
SELECT t.id, s.v, r.v FROM t JOIN s ON s.id = t.v JOIN r ON r.id = s.v
SELECT s.card FROM t JOIN s ON s.id = t.v
SELECT id FROM o WHERE w IN (SELECT v FROM t WHERE id > {3})
SELECT id FROM o WHERE w + 90 IN (SELECT card FROM t)
SELECT (SELECT MAX(card) FROM t WHERE t.v = o.id) FROM o
SELECT id FROM (SELECT * FROM t) d
SELECT v FROM t UNION SELECT card FROM a
SELECT id, RANK() OVER (ORDER BY v) FROM t
SELECT id, RANK() OVER (ORDER BY card) FROM t
WITH c AS (SELECT card FROM t) SELECT * FROM c
SELECT v FROM merged
SELECT card FROM merged
SELECT v FROM merged WHERE id = 1
SELECT v FROM totals
SELECT card FROM totals
SELECT * FROM own_values
SELECT * FROM own_cards
SELECT t.id, c.card FROM t, own_cards c
SELECT t.id FROM t, contents
SET @x = (SELECT SUM(v) FROM t)
SET @x = (SELECT SUM(card) FROM t)
SELECT MAX(card) INTO @x FROM t
SELECT CAST(@x AS SIGNED)
EXPLAIN SELECT card FROM t
SHOW TABLES
SHOW COLUMNS FROM a
SELECT COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = 'cg' AND TABLE_NAME = 't'
CREATE TABLE copy SELECT card FROM s
CREATE TABLE copy SELECT card FROM t
may be refused: CHECKSUM TABLE t

-- Writes
UPDATE t SET v = {3} WHERE id = 1
UPDATE t SET card = 1 WHERE id = 1
UPDATE t SET v = card WHERE id = 1
UPDATE t SET v = v % 6 + 1 WHERE id > {0}
UPDATE t SET v = card WHERE id > {0}
UPDATE t SET v = 1 WHERE mail = {12}
UPDATE t SET v = 2 WHERE card = 95
UPDATE t SET mail = mail + 100 WHERE id = 2
UPDATE t SET mail = card WHERE id = 2
UPDATE t SET id = id + 1 WHERE mail = 16
UPDATE t SET v = 5 ORDER BY card LIMIT 1
UPDATE a SET v = v + 10 ORDER BY v LIMIT 1
UPDATE r SET v = 1 WHERE id = 1
UPDATE r SET v = card WHERE id = 1
UPDATE s SET v = 1 WHERE id = 1
UPDATE t JOIN o ON o.w = t.id SET t.v = o.id WHERE o.id > {1}
UPDATE t JOIN o ON o.w = t.id SET t.v = t.card WHERE o.id > {1}
UPDATE t JOIN o ON o.w = t.id SET t.card = o.id WHERE o.id > 1
UPDATE t JOIN o ON o.w = t.id SET o.w = t.card WHERE o.id > 1
UPDATE t JOIN o ON o.id = t.id SET o.w = t.card WHERE o.id > 1
UPDATE t JOIN o ON o.w = t.id SET o.w = t.card WHERE o.id = 1
UPDATE t JOIN o ON o.w = t.id SET o.w = t.card WHERE o.id = 4
UPDATE o SET w = (SELECT MAX(card) FROM t) WHERE id = 1
UPDATE o SET w = (SELECT MAX(card) FROM t) WHERE id = 4
UPDATE o SET w = (SELECT MAX(v) FROM t) WHERE id = 1
UPDATE o, totals SET w = totals.card WHERE id > 0
may be refused: UPDATE o, totals SET w = totals.v WHERE id = 6
INSERT INTO t (id, mail) VALUES ({20}, 20), (21, 21), (24, 24)
INSERT INTO t (id, card) VALUES (30, 30)
INSERT INTO t VALUES (30, 30, 30, 30)
INSERT INTO t (id, mail) VALUES (1, 11) ON DUPLICATE KEY UPDATE v = 4
INSERT INTO t (id, mail) VALUES (1, 11) ON DUPLICATE KEY UPDATE v = card
INSERT INTO t (id, mail) VALUES (1, 11) ON DUPLICATE KEY UPDATE card = 4
INSERT INTO t (id, mail) VALUES (31, 31), (32, (SELECT MAX(card) FROM a))
INSERT INTO a (v) VALUES ({7})
INSERT INTO a (v) VALUES (7), (8), (9)
INSERT INTO a (id, v) VALUES (NULL, 7)
INSERT INTO a (v, card) VALUES (7, 7)
INSERT INTO a SET card = 7
INSERT INTO a (v) SELECT v FROM t WHERE id > {2}
INSERT INTO a (v) SELECT card FROM t
INSERT INTO a (card) SELECT w FROM o WHERE id > {2}
INSERT INTO a (card) SELECT w FROM o WHERE id = 1
INSERT INTO a (card) SELECT w FROM o WHERE id = 4
INSERT INTO a (card) SELECT 1
INSERT INTO a SELECT NULL, w, w FROM o
INSERT INTO t (id) SELECT id FROM o ON DUPLICATE KEY UPDATE v = card
INSERT INTO r (id) VALUES (7)
INSERT INTO r (id, v) VALUES (8, 8)
REPLACE INTO t (id, mail) VALUES (20, 21)
REPLACE INTO t (id, card) VALUES (20, 21)
may be refused: INSERT INTO t (id, mail) VALUES (1, 11) ON DUPLICATE KEY UPDATE v = 4 RETURNING card
may be refused: INSERT INTO a (v) SELECT w FROM o RETURNING id
may be refused: DELETE FROM t WHERE id > 0 RETURNING card
may be refused: DELETE FROM t WHERE id > 0 RETURNING *
DELETE FROM t WHERE card = 95
DELETE FROM t ORDER BY card LIMIT 1
DELETE t FROM t JOIN o ON o.w + 90 = t.card WHERE o.id > 0
DELETE FROM t WHERE mail = {24}

-- REVOKE applies to open transactions, prepared statements and definers.
setup: GRANT SELECT (id, card) ON s TO cg_reader
setup: GRANT SELECT (card) ON t TO cg_reader WITH GRANT OPTION
setup: CREATE DEFINER = cg_reader VIEW defined AS SELECT card FROM s
setup: SELECT * FROM defined
login: cg_reader
GRANT SELECT (v) ON t TO cg_tenant
GRANT SELECT ON t TO cg_tenant
GRANT SELECT (card) ON t TO cg_tenant
SET autocommit = 0
SELECT card FROM t
SELECT card FROM s
root: REVOKE SELECT (card) ON s FROM cg_reader
SELECT card FROM s
may be refused: SELECT id FROM s
SET autocommit = 1
SELECT id FROM s
SELECT card FROM s
root: SELECT * FROM defined
root: SHOW GRANTS FOR cg_reader
root: REVOKE ALL ON t FROM cg_reader
SELECT card FROM t
root: SHOW GRANTS FOR cg_reader

-- A grant outlives its column.
setup: GRANT SELECT (v) ON s TO cg_reader
setup: ALTER TABLE s RENAME COLUMN v TO renamed
SELECT renamed FROM s
setup: ALTER TABLE s RENAME COLUMN renamed TO v
SELECT v FROM s

-- Patterns cover later databases, and the most specific grant decides.
setup: GRANT ALL ON `cg\_%`.* TO cg_tenant
setup: GRANT SELECT ON `cg\_read%`.* TO cg_tenant
root: SHOW GRANTS FOR cg_tenant
root: SELECT Db, Select_priv, Insert_priv FROM mysql.db WHERE User = 'cg_tenant'
login: cg_tenant
CREATE DATABASE cg_own
CREATE DATABASE cgxown
CREATE TABLE cg_own.t (id INT PRIMARY KEY) /*!999990 SHARD BY HASH (id) */
INSERT INTO cg_own.t VALUES (1), (4)
setup: CREATE DATABASE cg_readonly
setup: CREATE TABLE cg_readonly.t (id INT PRIMARY KEY)
SELECT * FROM cg_readonly.t
INSERT INTO cg_readonly.t VALUES (1)
SHOW DATABASES LIKE 'cg%'
setup: GRANT INSERT ON `cg\_own`.* TO cg_tenant
SELECT * FROM cg_own.t
root: REVOKE SELECT ON `cg\_read%`.* FROM cg_tenant
INSERT INTO cg_readonly.t VALUES (1)
-- A server would return other rows, or not have the table.
setup: GRANT SELECT ON `%s%`.* TO cg_tenant
may be refused: SELECT * FROM mysql.user
may be refused: SELECT @@port, variable FROM sys.sys_config
may be refused: SELECT * FROM shardwright.shards
setup: DROP USER cg_tenant
