-- Statements that use temporary tables under LOCK TABLES.
-- mark: skipped on postgres
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, g INT, v INT) COMMENT 'shard by hash(id)'
CREATE TABLE u (id INT NOT NULL PRIMARY KEY, t_id INT, w INT) COMMENT 'shard by hash(id)'
CREATE TABLE ref (id INT NOT NULL PRIMARY KEY, x INT) COMMENT 'shard by reference'
INSERT INTO t SELECT seq, seq MOD 4, seq * 7 MOD 23 FROM seq_1_to_20
INSERT INTO u SELECT seq, seq * 3 MOD 25, seq FROM seq_1_to_12
INSERT INTO ref VALUES (1, 1), (2, 2)
CREATE TABLE lone (id INT NOT NULL PRIMARY KEY, n INT)
INSERT INTO lone VALUES (1, 5), (2, 6)
LOCK TABLES t WRITE, u READ, ref READ, lone WRITE
SELECT t.id, u.w FROM t JOIN u ON u.t_id = t.id ORDER BY u.id /* any plan */
SELECT id, RANK() OVER (ORDER BY v) FROM t ORDER BY id
SELECT COALESCE(SUM(v), 0) FROM t
SELECT COUNT(*) FROM t JOIN lone ON lone.n = t.v JOIN ref ON ref.id = lone.id
SELECT id FROM lone WHERE n > (SELECT MIN(g) FROM t) ORDER BY id
SELECT g FROM t UNION SELECT w FROM u ORDER BY 1
UPDATE t SET v = v + 100 ORDER BY v, id LIMIT 3
UPDATE t SET id = id + 40 WHERE g = 1
INSERT INTO t SELECT id + 200, t_id, w FROM u
error 1062: INSERT INTO t SELECT id + 211, t_id, w FROM u ORDER BY id DESC
INSERT INTO lone SELECT id + 10, w FROM u
DELETE t FROM t JOIN u ON u.t_id = t.id
error 1099: UPDATE u SET w = 0 ORDER BY w LIMIT 2
differs on compensating: error 1099: INSERT INTO u SELECT id + 300, g, v FROM t
SELECT @@autocommit
UNLOCK TABLES
SELECT * FROM t ORDER BY id
SELECT * FROM lone ORDER BY id
SET autocommit = 0
LOCK TABLES t WRITE, t AS other READ
UPDATE t SET v = -1 ORDER BY id LIMIT 4
SELECT COUNT(*) FROM t JOIN t AS other ON other.v = t.v
ROLLBACK
UNLOCK TABLES
SET autocommit = 1
SELECT * FROM t ORDER BY id
-- Tables that are not locked cannot be read.
LOCK TABLES t READ
error 1100: SELECT COUNT(*) FROM t JOIN u ON u.t_id = t.id
SELECT id, RANK() OVER (ORDER BY v) FROM t ORDER BY id
UNLOCK TABLES
-- A duplicate table name causes no implicit commit.
BEGIN
UPDATE t SET v = v + 1000
error 1066: LOCK TABLES t READ, u AS t WRITE
error 1066: LOCK TABLES t READ, t READ
ROLLBACK
SELECT * FROM t ORDER BY id
