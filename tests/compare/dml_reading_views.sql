-- UPDATE and DELETE statements that read cross-shard views.
-- reads: cross-shard
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, g INT, v INT) COMMENT 'shard by hash(id)'
CREATE TABLE o (t_id INT NOT NULL, n INT NOT NULL, w INT, PRIMARY KEY (t_id, n)) COMMENT 'shard by hash(t_id)'
CREATE TABLE r (id INT NOT NULL PRIMARY KEY, x INT) COMMENT 'shard by reference'
CREATE TABLE s (id INT NOT NULL PRIMARY KEY, y TINYINT)
INSERT INTO t VALUES (1, 1, 10), (2, 1, 20), (3, 2, 30), (4, 2, 40), (5, 3, 50), (6, 3, 60), (7, NULL, 70), (8, 1, 80)
INSERT INTO o VALUES (1, 1, 2), (1, 2, 3), (2, 1, 4), (3, 1, 1), (5, 1, 8), (5, 2, 300), (8, 1, NULL)
INSERT INTO r VALUES (1, 1), (2, 4), (3, 9)
INSERT INTO s VALUES (1, 1), (2, 2), (5, 5)
CREATE VIEW large AS SELECT t_id, n, w FROM o WHERE w > 2
CREATE VIEW totals AS SELECT t_id, SUM(w) AS total FROM o GROUP BY t_id
CREATE VIEW by_n AS SELECT n, COUNT(*) AS many FROM o GROUP BY n
CREATE VIEW nested AS SELECT t_id FROM large WHERE n = 2
CREATE VIEW squares AS SELECT id, x FROM r WHERE id > 1
CREATE VIEW top_r AS SELECT MAX(x) AS most FROM r
CREATE VIEW mixed AS SELECT r.id, r.x + s.y AS z FROM r JOIN s ON s.id = r.id
CREATE VIEW own AS SELECT id, g, v FROM t WHERE g < 3
CREATE VIEW of_g AS SELECT g, MAX(v) AS most FROM t GROUP BY g
CREATE VIEW thirds AS SELECT t_id, w / 3 AS third FROM o
refused on postgres: CREATE VIEW above AS SELECT t_id FROM thirds WHERE third > 0.66668
CREATE ALGORITHM = TEMPTABLE VIEW kept AS SELECT t_id, w FROM o
UPDATE t SET v = v + 1 WHERE id IN (SELECT t_id FROM large)
UPDATE t SET v = v + 1 WHERE id IN (SELECT w FROM large)
UPDATE t SET v = (SELECT MAX(w) FROM large WHERE t_id = 1) WHERE id = 1
UPDATE t JOIN totals ON totals.t_id = t.id SET v = v + total
UPDATE totals a JOIN t b ON b.id = a.total SET b.v = b.v + a.t_id
UPDATE t, by_n SET t.v = t.v + many WHERE by_n.n = t.g
refused on postgres: UPDATE t LEFT JOIN squares ON squares.id = t.g SET v = v + COALESCE(x, -1)
UPDATE t SET v = v + 1000 WHERE g IN (SELECT t_id FROM nested) ORDER BY v DESC LIMIT 2
UPDATE t SET v = v + (SELECT most FROM top_r) WHERE g IN (SELECT id FROM mixed)
SELECT * FROM t ORDER BY id
-- Unsharded and reference tables
UPDATE IGNORE s JOIN totals ON t_id = id SET y = total
refused on postgres: UPDATE s SET y = y - 1 WHERE id IN (SELECT id FROM squares)
UPDATE r SET x = x + (SELECT COUNT(*) FROM large)
UPDATE r JOIN by_n ON n = id SET x = x + many
SELECT * FROM s ORDER BY id
SELECT * FROM r ORDER BY id
-- Views of the target table
UPDATE t JOIN of_g ON of_g.g = t.g SET t.v = most - t.v
UPDATE t SET v = v + 5 WHERE v = (SELECT MAX(most) FROM of_g)
UPDATE t JOIN own ON own.id = t.id + 1 SET t.v = own.v
refused on mysql+text: error 1443 on mysql: UPDATE t SET v = v + 1 WHERE id IN (SELECT g FROM own)
refused on mysql+text: error 1443 on mysql: DELETE FROM t WHERE id IN (SELECT g + 5 FROM own) AND g IS NULL
refused on text: error 1443: DELETE t FROM t JOIN r ON r.id = t.g WHERE t.id IN (SELECT g FROM own)
UPDATE t SET id = id + 100 WHERE id IN (SELECT many + 2 FROM by_n)
SELECT * FROM t ORDER BY id
-- The transaction's own writes are visible
BEGIN
INSERT INTO o VALUES (6, 1, 5)
DELETE FROM t WHERE id IN (SELECT w + 1 FROM large)
DELETE t FROM t JOIN totals ON total = id
SELECT * FROM t ORDER BY id
ROLLBACK
DELETE FROM t USING t JOIN large ON large.w = t.id
DELETE FROM t WHERE NOT EXISTS (SELECT 1 FROM totals WHERE t_id = t.id) ORDER BY id LIMIT 1
DELETE FROM s WHERE id IN (SELECT t_id FROM nested)
error 1242: UPDATE t SET v = (SELECT w FROM large)
error 1054: UPDATE t SET v = (SELECT nothing FROM large)
refused: UPDATE t SET v = (SELECT MAX(third) * 30000 FROM thirds)
skipped on postgres: UPDATE t SET v = (SELECT COUNT(*) FROM above)
UPDATE t SET v = 0 WHERE id IN (SELECT w FROM kept)
refused: UPDATE t SET v = 30000 * (SELECT third FROM thirds WHERE t_id = 3)
refused: UPDATE t JOIN (SELECT * FROM thirds) d ON d.t_id = t.id + 1 SET v = third * 30000
-- Other statements lose the same precision
CREATE TABLE fine (id INT NOT NULL PRIMARY KEY, d DECIMAL(20, 8)) COMMENT 'shard by hash(id)'
CREATE VIEW means AS SELECT n, AVG(w) AS mean FROM o GROUP BY n
refused: INSERT INTO fine SELECT t_id, third * 3 FROM thirds WHERE t_id = 3
refused: INSERT INTO fine SELECT t_id, third FROM thirds WHERE t_id = 3
refused: INSERT INTO fine SELECT * FROM thirds WHERE t_id = 3
refused: INSERT INTO fine VALUES (9, (SELECT third FROM thirds WHERE t_id = 3))
refused: CREATE TABLE made AS SELECT third * 3 AS one FROM thirds
INSERT INTO fine SELECT n, mean FROM means
INSERT INTO fine SELECT DISTINCT t_id + 10, 1 FROM thirds
INSERT INTO fine SELECT id + 20, 2 FROM r WHERE EXISTS (SELECT * FROM thirds WHERE t_id = x)
SELECT * FROM fine ORDER BY id
-- DML that targets a view
refused: UPDATE t JOIN large ON large.t_id = t.id SET w = 0
refused: UPDATE t JOIN large ON large.t_id = t.id SET t.v = 0, large.w = 0
refused: UPDATE t JOIN squares ON squares.id = t.g SET x = 0 WHERE t.id = 1
refused: DELETE large FROM t JOIN large ON large.t_id = t.id
refused: DELETE FROM a USING t JOIN large a ON a.t_id = t.id
SELECT * FROM t ORDER BY id
SELECT * FROM s ORDER BY id
SELECT * FROM o ORDER BY t_id, n
-- DO cannot read sharded tables
refused: DO (SELECT v FROM t WHERE id = 1)
refused: DO (SELECT COUNT(*) FROM t)
refused: DO(SELECT v FROM t WHERE id = 1), (SELECT MAX(w) FROM o)
-- CHECKSUM TABLE on a nonexistent table
refused on postgres: CHECKSUM TABLE nowhere, t, no_database.t, s
SHOW WARNINGS
CHECKSUM TABLE no_database.t
refused on postgres: CHECKSUM TABLE no_database.t, s, nowhere
SHOW WARNINGS
refused on postgres: CHECKSUM TABLE t, no_database.a, nowhere EXTENDED
