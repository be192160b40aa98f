-- DML through views of one sharded table.
-- mark: skipped on postgres
CREATE TABLE t (id INT PRIMARY KEY, v INT NOT NULL DEFAULT 7, w VARCHAR(5), hidden INT DEFAULT 3) COMMENT 'shard by hash(id)'
CREATE TABLE a (id INT AUTO_INCREMENT PRIMARY KEY, tenant INT NOT NULL DEFAULT 2, v INT) COMMENT 'shard by hash(tenant)'
CREATE TABLE k (id INT AUTO_INCREMENT PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
CREATE TABLE r (id INT AUTO_INCREMENT PRIMARY KEY, v INT) COMMENT 'shard by reference'
CREATE TABLE d (k INT NOT NULL DEFAULT 1, v INT, PRIMARY KEY (k, v)) COMMENT 'shard by hash(k)'
CREATE VIEW plain AS SELECT id, v, w FROM t
CREATE VIEW swapped (id, v) AS SELECT v, id FROM t
CREATE VIEW small AS SELECT id, v FROM t WHERE v < 50 WITH CHECK OPTION
CREATE VIEW keyless AS SELECT v, v * 2 AS twice FROM t x WHERE x.id > 3
CREATE VIEW grouped AS SELECT id, SUM(v) AS s FROM t GROUP BY id
CREATE VIEW of_a (n, nr, owner) AS SELECT v, id, tenant FROM a
CREATE VIEW of_k (n, nr) AS SELECT v, id FROM k
CREATE VIEW of_r (n, nr) AS SELECT v, id FROM r WHERE v > 0
INSERT INTO plain VALUES (1, 1, 'a'), (2, 2, 'b'), (3, 3, 'c'), (4, 4, 'd')
INSERT INTO plain (id) VALUES (5)
INSERT INTO plain SET w = 'f', id = 6
INSERT INTO swapped VALUES (70, 7), (80, 8), (90, 9), (100, 10)
error 1062: INSERT INTO plain VALUES (11, 1, 'a'), (12, 1, 'a'), (13, 1, 'a'), (1, 1, 'a')
error 1406: INSERT INTO plain VALUES (11, 1, 'a'), (12, 1, 'a'), (13, 1, 'too long')
INSERT IGNORE INTO plain VALUES (11, 1, 'a'), (1, 1, 'a'), (2, 1, 'a'), (14, 1, 'a')
INSERT INTO swapped VALUES (5, 1), (5, 2), (5, 15) ON DUPLICATE KEY UPDATE id = id + VALUES(id)
REPLACE INTO plain VALUES (3, 33, 'r'), (4, 44, 'r'), (16, 1, 'r')
error 1369: INSERT INTO small VALUES (20, 1), (21, 1), (22, 1), (23, 99)
INSERT IGNORE INTO small VALUES (20, 1), (21, 99), (22, 1), (23, 1)
error 1054: INSERT INTO plain (id, hidden) VALUES (30, 1)
skipped on mysql: INSERT INTO plain VALUES (31, 1, 'x'), (32, 2, 'y'), (33, 3, 'z') RETURNING id, w
SELECT * FROM t ORDER BY id
SELECT v FROM t WHERE id = 7
SELECT v FROM t WHERE id = 8
SELECT v FROM t WHERE id = 9
SELECT v FROM t WHERE id = 10
UPDATE plain SET v = v + 1
UPDATE plain SET id = id, w = 'one' WHERE id = 2
UPDATE plain p SET p.v = 0 WHERE p.id = 3 ORDER BY v LIMIT 1
UPDATE swapped SET id = id + 1 WHERE v IN (7, 8, 9)
error 1369: UPDATE small SET v = v + 5
UPDATE small SET v = v + 1 WHERE v < 10
UPDATE keyless SET v = v + 1 WHERE twice > 100
error 1054: UPDATE plain SET hidden = 1
refused: error 1288: UPDATE grouped SET nothing = 1
refused: error 1288: DELETE FROM grouped
SELECT * FROM t ORDER BY id
BEGIN
DELETE FROM small
SELECT * FROM t ORDER BY id
ROLLBACK
DELETE FROM keyless WHERE twice > 150
DELETE FROM swapped WHERE v = 1
skipped on mysql: DELETE FROM plain WHERE id = 2 RETURNING w
SELECT * FROM t ORDER BY id

-- Ids come from the base table.
INSERT INTO a (tenant, v) VALUES (1, 1)
INSERT INTO of_a (owner, n) VALUES (1, 2), (2, 3), (3, 4), (4, 5)
SELECT LAST_INSERT_ID()
INSERT INTO of_a VALUES (6, NULL, 3)
INSERT INTO of_a (n) VALUES (7)
INSERT INTO a (tenant, v) VALUES (1, 8)
UPDATE of_a SET n = n * 2 WHERE nr > 2
SELECT * FROM a ORDER BY id
SELECT id FROM a WHERE tenant = 2 ORDER BY id
-- In a view, the server treats a dotted capital I as i.
CREATE VIEW of_i (tid, v) AS SELECT k, v FROM d
INSERT INTO of_i (`tİd`, v) VALUES (1, 1), (2, 2), (3, 3), (4, 4)
SELECT v FROM d WHERE k = 2
SELECT v FROM d WHERE k = 3
SELECT v FROM d WHERE k = 4
INSERT INTO of_k (n) VALUES (1), (2), (3), (4)
INSERT INTO of_k VALUES (5, 50)
INSERT INTO of_k VALUES (6, DEFAULT)
SELECT LAST_INSERT_ID()
SELECT * FROM k WHERE id IN (1, 2, 3, 4, 50, 51) ORDER BY id
INSERT INTO of_r (n) VALUES (1), (2), (-3)
INSERT INTO r (v) VALUES (4)
UPDATE of_r SET n = n + 10
DELETE FROM of_r WHERE nr = 2
SELECT t.id, r.id, r.v FROM t JOIN r ORDER BY t.id, r.id
