-- Statements that can be evaluated per sharding key value, and similar ones that cannot.
-- reads: cross-shard
CREATE TABLE u (id INT NOT NULL PRIMARY KEY, g VARCHAR(10), n INT, up INT) COMMENT 'shard by hash(id)'
CREATE TABLE o (uid INT NOT NULL, id INT NOT NULL, v INT, w DECIMAL(10,2), t VARCHAR(8), PRIMARY KEY (uid, id)) COMMENT 'shard by hash(uid)'
CREATE TABLE nil (uid INT NOT NULL PRIMARY KEY, a INT) COMMENT 'shard by hash(uid)'
CREATE TABLE two (a INT, b VARCHAR(5), c INT, KEY (a)) COMMENT 'shard by hash(a, b)'
CREATE TABLE two2 (a INT, b VARCHAR(5), d INT, KEY (a)) COMMENT 'shard by hash(a, b)'
CREATE TABLE ref (id INT NOT NULL PRIMARY KEY, name VARCHAR(10)) COMMENT 'shard by reference'
INSERT INTO u VALUES (1, 'a', 5, NULL), (2, 'B', 7, 1), (3, 'b', NULL, 1), (4, 'ä', 7, 2), (5, NULL, 0, 2), (6, 'c', -3, 6), (7, 'a', 5, 3), (8, '', 9, 8), (9, 'c', 1, 1)
INSERT INTO o VALUES (1, 1, 3, 1.10, 'x'), (1, 2, NULL, 2.25, 'y'), (1, 3, 3, 7.00, 'X'), (2, 1, 5, -3.50, 'y'), (3, 1, 3, 100.00, NULL), (3, 2, 5, 0.01, 'z'), (4, 1, NULL, NULL, 'q'), (5, 1, 7, 2.25, 'a'), (6, 1, 3, 3.33, 'b'), (7, 1, 5, 4.44, 'c'), (8, 9, 1, 5.55, 'd'), (99, 1, 8, 6.66, 'e'), (100, 1, 3, 7.77, 'f'), (100, 2, 3, 7.77, 'g')
INSERT INTO two VALUES (1, 'x', 1), (1, 'X', 2), (1, 'y', 3), (2, 'x', 4), (2, NULL, 5), (NULL, NULL, 6), (NULL, NULL, 7), (NULL, 'x', 8), (3, 'z', 9)
INSERT INTO two2 VALUES (1, 'x', 10), (1, 'z', 20), (2, 'X', 30), (2, NULL, 40), (NULL, NULL, 50), (3, 'z', 60), (4, 'x', 70)
INSERT INTO ref VALUES (3, 'three'), (5, 'five'), (7, 'seven')
-- Subqueries correlated on the sharding key
sorted: SELECT * FROM u WHERE EXISTS (SELECT 1 FROM o WHERE o.uid = u.id)
SELECT * FROM u WHERE NOT EXISTS (SELECT 1 FROM o WHERE o.uid = u.id AND o.v > u.n) ORDER BY id
sorted: SELECT * FROM u WHERE NOT EXISTS (SELECT 1 FROM o WHERE o.uid = u.id OR o.v = 3)
SELECT * FROM u WHERE EXISTS (SELECT 1 FROM o WHERE o.v = u.n) ORDER BY id
SELECT * FROM u WHERE id IN (SELECT uid FROM o WHERE v = 3) ORDER BY g, id
SELECT * FROM u WHERE id NOT IN (SELECT uid FROM o WHERE v = 3) ORDER BY id
SELECT * FROM u WHERE NOT (id IN (SELECT uid FROM o WHERE v = 3)) ORDER BY id
SELECT id, id IN (SELECT uid FROM o) AS has FROM u ORDER BY id
SELECT * FROM u WHERE id IN (SELECT v FROM o) ORDER BY id
SELECT * FROM u WHERE n IN (SELECT uid FROM o) ORDER BY id
SELECT * FROM u WHERE n IN (SELECT v FROM o WHERE uid = u.id) ORDER BY id
SELECT * FROM u WHERE n NOT IN (SELECT v FROM o WHERE uid = u.id) ORDER BY id
SELECT * FROM u WHERE n > ALL (SELECT v FROM o WHERE uid = u.id AND v IS NOT NULL) ORDER BY id
error 1235: SELECT * FROM u WHERE id IN (SELECT uid FROM o LIMIT 100) ORDER BY id
SELECT * FROM u WHERE id IN (SELECT MAX(uid) FROM o) ORDER BY id
SELECT * FROM u WHERE id IN (SELECT uid FROM o GROUP BY uid HAVING COUNT(*) > 1) ORDER BY id
SELECT * FROM u WHERE id IN (SELECT uid FROM o GROUP BY v, uid) ORDER BY id
SELECT * FROM u WHERE id IN (SELECT o.uid FROM o JOIN ref ON ref.id = o.v) ORDER BY id
SELECT * FROM u WHERE id IN (SELECT o.uid FROM o JOIN u x ON x.n = o.v) ORDER BY id
SELECT u.id, (SELECT COUNT(*) FROM o WHERE o.uid = u.id) AS c FROM u ORDER BY c DESC, u.id
SELECT u.id, (SELECT COUNT(*) FROM o WHERE o.uid = u.id) AS c FROM u ORDER BY c DESC, u.id LIMIT 3
SELECT u.id, (SELECT MAX(w) FROM o WHERE o.uid = u.id) AS c FROM u ORDER BY c, u.id LIMIT 2, 4
SELECT u.id, (SELECT o.t FROM o WHERE o.uid = u.id ORDER BY o.w DESC LIMIT 1) AS c FROM u ORDER BY u.id
SELECT u.id, (SELECT o.t FROM o WHERE o.uid = u.id ORDER BY o.w DESC LIMIT 1) AS c FROM u ORDER BY c, u.id
SELECT u.id, (SELECT GROUP_CONCAT(o.t ORDER BY o.id SEPARATOR '|') FROM o WHERE o.uid = u.id) AS c FROM u ORDER BY u.id
SELECT u.id, (SELECT SUM(o.w) FROM o WHERE o.uid = u.id AND o.v IN (SELECT id FROM ref)) AS c FROM u ORDER BY u.id
SELECT u.id, (SELECT COUNT(*) FROM o) AS c FROM u ORDER BY u.id
SELECT u.id, (SELECT COUNT(*) FROM o WHERE o.uid > u.id) AS c FROM u ORDER BY u.id
SELECT u.id, (SELECT COUNT(*) FROM u x WHERE x.up = u.id) AS c FROM u ORDER BY u.id
SELECT u.id, (SELECT COUNT(*) FROM o JOIN u x ON x.id = o.v WHERE o.uid = u.id) AS c FROM u ORDER BY u.id
SELECT u.id, (SELECT COUNT(*) FROM o JOIN u x ON x.id = o.uid WHERE o.uid = u.id) AS c FROM u ORDER BY u.id
SELECT u.id, (SELECT COUNT(*) FROM ref LEFT JOIN o ON o.uid = u.id AND o.v = ref.id) AS c FROM u ORDER BY u.id
SELECT u.id, (SELECT COUNT(o.v) FROM ref LEFT JOIN o ON o.uid = u.id AND o.v = ref.id) AS c FROM u ORDER BY u.id
SELECT ref.id, (SELECT COUNT(*) FROM o WHERE o.v = ref.id) AS c FROM ref ORDER BY ref.id
SELECT COUNT(*) FROM u WHERE EXISTS (SELECT 1 FROM o WHERE o.uid = u.id)
SELECT COUNT(*), SUM(n), AVG(n) FROM u WHERE id IN (SELECT uid FROM o WHERE w > 2)
SELECT g, COUNT(*) FROM u WHERE EXISTS (SELECT 1 FROM o WHERE o.uid = u.id) GROUP BY g ORDER BY g
SELECT DISTINCT g FROM u WHERE EXISTS (SELECT 1 FROM o WHERE o.uid = u.id) ORDER BY g
SELECT (SELECT SUM(u.n) FROM o WHERE o.uid = 1 LIMIT 1) FROM u
SELECT EXISTS (SELECT 1 FROM o WHERE uid = 1), EXISTS (SELECT 1 FROM o WHERE uid = 77)
error 1242: SELECT * FROM u WHERE id = (SELECT uid FROM o WHERE o.uid = u.id) ORDER BY id
SELECT * FROM u WHERE EXISTS (SELECT 1 FROM o WHERE o.uid = u.id UNION ALL SELECT 1 FROM nil WHERE nil.uid = u.id) ORDER BY id
SELECT * FROM u WHERE EXISTS (SELECT 1 FROM o WHERE o.uid = u.id UNION ALL SELECT 1 FROM nil) ORDER BY id
SELECT * FROM two WHERE EXISTS (SELECT 1 FROM two2 WHERE two2.a = two.a AND two2.b = two.b) ORDER BY c
SELECT * FROM two WHERE EXISTS (SELECT 1 FROM two2 WHERE two2.a = two.a) ORDER BY c
SELECT * FROM two WHERE NOT EXISTS (SELECT 1 FROM two2 WHERE two2.a = two.a AND two2.b = two.b) ORDER BY c
SELECT * FROM two WHERE (a, b) IN (SELECT a, b FROM two2) ORDER BY c
SELECT * FROM two WHERE (a, b) NOT IN (SELECT a, b FROM two2 WHERE a IS NOT NULL AND b IS NOT NULL) ORDER BY c
-- Joins: outer joins compare only the looked-up rows
SELECT COUNT(*) FROM u JOIN o ON o.v = u.n LEFT JOIN nil ON nil.uid = u.id AND nil.uid = o.uid
SELECT u.id, o.id, nil.a FROM u LEFT JOIN nil ON nil.uid = u.id LEFT JOIN o ON o.uid = nil.uid ORDER BY u.id, o.id
SELECT u.id, o.id FROM u LEFT JOIN o ON o.uid = u.id WHERE o.uid IS NULL ORDER BY u.id
SELECT u.id, o.id FROM o RIGHT JOIN u ON o.uid = u.id AND o.v = 3 ORDER BY u.id, o.id
SELECT u.id, x.id FROM u LEFT JOIN u x ON x.id = u.up ORDER BY u.id
SELECT u.id, d.c FROM u LEFT JOIN (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid) d ON d.uid = u.id ORDER BY u.id
SELECT u.id, d.c FROM u LEFT JOIN (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid) d ON d.c = u.id ORDER BY u.id, d.c
SELECT d.uid, d.c, ref.name FROM ref LEFT JOIN (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid) d ON d.c = ref.id ORDER BY ref.id, d.uid
SELECT u.id, d.c FROM u JOIN (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid) d ON d.uid = u.id AND d.c > 1 ORDER BY d.c DESC, u.id
SELECT a.uid, b.uid FROM (SELECT uid FROM o GROUP BY uid) a JOIN (SELECT uid FROM o WHERE v = 3 GROUP BY uid) b USING (uid) ORDER BY a.uid
SELECT a.uid, b.uid FROM (SELECT uid, COUNT(*) c FROM o GROUP BY uid) a JOIN (SELECT uid, COUNT(*) c FROM o GROUP BY uid) b ON a.c = b.c ORDER BY a.uid, b.uid
-- Window functions
SELECT uid, id, ROW_NUMBER() OVER (PARTITION BY uid ORDER BY id) AS rn FROM o ORDER BY uid, id
SELECT uid, id, ROW_NUMBER() OVER (PARTITION BY uid ORDER BY id) AS rn FROM o ORDER BY rn DESC, uid, id
SELECT uid, id, SUM(w) OVER (PARTITION BY uid ORDER BY id ROWS UNBOUNDED PRECEDING) AS s FROM o ORDER BY uid, id LIMIT 5
SELECT uid, id, SUM(v) OVER (PARTITION BY uid) AS s, COUNT(*) OVER (PARTITION BY uid, t) AS c FROM o ORDER BY s, uid, id
SELECT uid, id, SUM(v) OVER (PARTITION BY v) AS s FROM o ORDER BY uid, id
SELECT uid, id, SUM(v) OVER () AS s FROM o ORDER BY uid, id
SELECT uid, id, RANK() OVER (PARTITION BY uid ORDER BY v) AS a, RANK() OVER (ORDER BY v) AS b FROM o ORDER BY uid, id
SELECT uid, id, RANK() OVER x AS a FROM o WINDOW x AS (PARTITION BY uid ORDER BY id) ORDER BY uid, id
SELECT uid, id, RANK() OVER x AS a FROM o WINDOW x AS (PARTITION BY t ORDER BY id) ORDER BY uid, id
SELECT uid, id, LAG(v) OVER (PARTITION BY uid ORDER BY id) AS l FROM o ORDER BY l, uid, id
SELECT * FROM (SELECT uid, id, v, ROW_NUMBER() OVER (PARTITION BY uid ORDER BY w DESC, id) AS rn FROM o) d WHERE rn = 1 ORDER BY uid
SELECT * FROM (SELECT o.*, ROW_NUMBER() OVER (PARTITION BY uid ORDER BY w DESC, id) AS rn FROM o WHERE uid < 100) d WHERE rn <= 2 ORDER BY rn, uid
SELECT a, b, c, COUNT(*) OVER (PARTITION BY a, b) AS n FROM two ORDER BY c
SELECT a, b, c, COUNT(*) OVER (PARTITION BY a) AS n FROM two ORDER BY c
SELECT uid, SUM(COUNT(*)) OVER (PARTITION BY uid) AS s FROM o GROUP BY uid, v ORDER BY uid, s
SELECT uid, COUNT(*) AS c, RANK() OVER (ORDER BY COUNT(*) DESC) AS r FROM o GROUP BY uid ORDER BY r, uid
-- GROUP BY on the sharding key
SELECT uid, GROUP_CONCAT(t ORDER BY id) AS c FROM o GROUP BY uid
SELECT uid, GROUP_CONCAT(t ORDER BY id) AS c FROM o GROUP BY uid ORDER BY uid DESC
SELECT uid, GROUP_CONCAT(t ORDER BY id) AS c FROM o GROUP BY uid LIMIT 3
SELECT uid, STDDEV(v) AS c, COUNT(DISTINCT v), COUNT(DISTINCT t) FROM o GROUP BY uid ORDER BY c, uid
SELECT uid, COUNT(DISTINCT v) AS a, COUNT(DISTINCT t) AS b FROM o GROUP BY uid HAVING a < b ORDER BY uid
SELECT uid, COUNT(*) AS c FROM o GROUP BY uid HAVING STDDEV(v) IS NULL OR c > 1 ORDER BY c DESC, uid
SELECT uid, MAX(t) AS c FROM o GROUP BY uid ORDER BY COUNT(*) DESC, uid LIMIT 4
SELECT uid, v, GROUP_CONCAT(id ORDER BY id) AS c FROM o GROUP BY v, uid ORDER BY uid, v
SELECT uid, GROUP_CONCAT(t ORDER BY id) AS c FROM o GROUP BY uid WITH ROLLUP
SELECT u.id AS k, GROUP_CONCAT(o.t ORDER BY o.id) AS c FROM u LEFT JOIN o ON o.uid = u.id GROUP BY k ORDER BY k
SELECT o.uid AS k, GROUP_CONCAT(u.id ORDER BY u.id) AS c FROM u LEFT JOIN o ON o.uid = u.id GROUP BY o.uid ORDER BY k
SELECT o.uid AS k, COUNT(DISTINCT u.id), COUNT(DISTINCT u.g) FROM u LEFT JOIN o ON o.uid = u.id AND o.v = 3 GROUP BY o.uid ORDER BY k
SELECT a, b, GROUP_CONCAT(c ORDER BY c) AS n FROM two GROUP BY a, b ORDER BY a, b, n
SELECT a, GROUP_CONCAT(c ORDER BY c) AS n FROM two GROUP BY a ORDER BY a
error 1055 on mysql: SELECT v AS uid, GROUP_CONCAT(id ORDER BY uid, id) AS c FROM o GROUP BY uid ORDER BY c
SELECT DISTINCT uid, v FROM o ORDER BY uid, v
SELECT DISTINCT uid, (SELECT COUNT(*) FROM u WHERE u.id = o.uid) AS c FROM o ORDER BY uid
-- Derived tables and CTEs
SELECT AVG(c), MAX(c), COUNT(*) FROM (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid) d
SELECT SUM(s) FROM (SELECT uid, SUM(w) AS s FROM o GROUP BY uid) d
SELECT SUM(s) FROM (SELECT uid, AVG(w) AS s FROM o GROUP BY uid) d
SELECT AVG(s) FROM (SELECT uid, v / 3 AS s FROM o) d
SELECT c, COUNT(*) AS n FROM (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid) d GROUP BY c ORDER BY c
SELECT c, COUNT(*) AS n FROM (SELECT uid, MAX(t) AS c FROM o GROUP BY uid) d GROUP BY c ORDER BY c
SELECT COUNT(*) FROM (SELECT v FROM o GROUP BY v) d
SELECT COUNT(*) FROM (SELECT DISTINCT v FROM o) d
SELECT COUNT(*) FROM (SELECT DISTINCT uid, v FROM o) d
SELECT COUNT(*) FROM (SELECT uid FROM o LIMIT 3) d
SELECT COUNT(*) FROM (SELECT COUNT(*) FROM o) d
SELECT x FROM (SELECT uid AS x, v AS uid FROM o) d WHERE uid = 3 ORDER BY x
SELECT d.x, u.g FROM (SELECT uid AS x, v AS uid FROM o) d JOIN u ON u.id = d.uid ORDER BY d.x, u.g
SELECT d.x, u.g FROM (SELECT uid AS x, v AS uid FROM o) d JOIN u ON u.id = d.x ORDER BY d.x, u.g, d.uid
skipped on mariadb: SELECT d.a, u.g FROM (SELECT uid, v FROM o) d (a, b) JOIN u ON u.id = d.a ORDER BY d.a, u.g, d.b
WITH d AS (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid) SELECT u.g, d.c FROM u JOIN d ON d.uid = u.id ORDER BY d.c, u.id
WITH d AS (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid) SELECT x.uid, y.uid FROM d x JOIN d y ON x.uid = y.uid ORDER BY x.uid
WITH d AS (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid), e AS (SELECT uid, c FROM d WHERE c > 1) SELECT * FROM e ORDER BY uid
WITH d (k, c) AS (SELECT uid, COUNT(*) FROM o GROUP BY uid) SELECT u.g, d.c FROM u JOIN d ON d.k = u.id ORDER BY d.c, u.id
WITH d AS (SELECT COUNT(*) AS c FROM o) SELECT u.id, d.c FROM u, d ORDER BY u.id
WITH RECURSIVE r AS (SELECT id, up FROM u WHERE id = 1 UNION ALL SELECT u.id, u.up FROM u JOIN r ON u.up = r.id WHERE u.id <> u.up) SELECT * FROM r ORDER BY id
sorted: SELECT id FROM u UNION ALL SELECT uid FROM o
sorted: SELECT id FROM u UNION ALL SELECT id FROM ref
SELECT id FROM u UNION ALL SELECT uid FROM o ORDER BY 1
SELECT d.uid, COUNT(*) AS n FROM (SELECT uid FROM o UNION ALL SELECT id FROM u) d GROUP BY d.uid ORDER BY d.uid
SELECT * FROM (SELECT u.id, o.t FROM u JOIN o ON o.uid = u.id WHERE o.id < 3) d WHERE EXISTS (SELECT 1 FROM o WHERE o.uid = d.id AND o.t > d.t) ORDER BY d.id, d.t
SELECT * FROM (SELECT t, uid FROM o WHERE id < 3) d ORDER BY t, uid
SELECT * FROM (SELECT t AS a, uid FROM o) d ORDER BY a DESC, uid LIMIT 6
SELECT * FROM (SELECT CONCAT(t, 'x') AS a, uid, id FROM o) d ORDER BY a, uid, id
SELECT * FROM (SELECT * FROM o) d ORDER BY t, uid LIMIT 4
SELECT n FROM (SELECT id, n FROM u) d ORDER BY n, id
sorted: SELECT uid FROM o WHERE EXISTS (SELECT 1 FROM ref WHERE ref.id = o.v) LIMIT 100
-- Key conditions pass through derived tables and CTEs
sorted: SELECT o.id FROM (SELECT id FROM u WHERE id = 5) p JOIN o ON p.id = o.uid
sorted: SELECT o.id, p.u_id FROM (SELECT u.id AS u_id FROM u WHERE u.id = 5 ORDER BY u.g LIMIT 1) AS p JOIN o ON p.u_id = o.uid
sorted: SELECT o.id FROM (SELECT DISTINCT q.k FROM (SELECT id AS k FROM u WHERE id = 5 LIMIT 2) q) p LEFT JOIN o ON p.k = o.uid
sorted: SELECT COUNT(*) FROM (SELECT * FROM o) d WHERE uid = 5
sorted: SELECT d.id FROM (SELECT o.* FROM o) d WHERE d.uid = 5 OR d.uid = 5
sorted: SELECT d.c FROM u LEFT JOIN (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid) d ON d.uid = u.id WHERE u.id = 5
sorted: SELECT d.id FROM (SELECT id FROM u WHERE id = 5 LIMIT 1) p LEFT JOIN (SELECT x.id, x.uid FROM (SELECT o.id, o.uid, ROW_NUMBER() OVER (PARTITION BY o.uid ORDER BY o.id) AS r FROM o) x WHERE x.r <= 2) d ON p.id = d.uid
sorted: SELECT d.c FROM (SELECT id, 1 AS c FROM u UNION ALL SELECT uid, 2 AS c FROM o) d WHERE d.id = 5
sorted: SELECT u.g FROM (SELECT uid AS id FROM o WHERE uid = 5) d JOIN u USING (id)
sorted: WITH c (k) AS (SELECT id FROM u) SELECT o.id FROM c JOIN o ON o.uid = c.k WHERE c.k = 5
sorted: WITH c AS (SELECT id FROM u WHERE id = 5) SELECT o.id FROM c a JOIN o ON o.uid = a.id CROSS JOIN c b
-- Derived tables and CTEs that key conditions must not pass through
sorted: SELECT d.id FROM (SELECT id FROM u ORDER BY id LIMIT 4) d WHERE d.id = 5
sorted: SELECT d.id FROM ((SELECT id FROM u ORDER BY id LIMIT 4) UNION ALL SELECT uid FROM o) d WHERE d.id = 5
sorted: SELECT d.r FROM (SELECT id, ROW_NUMBER() OVER (ORDER BY id) AS r FROM u) d WHERE d.id = 5
sorted: SELECT d.id FROM (SELECT MAX(id) AS id FROM u) d WHERE d.id = 5
sorted: SELECT d.id FROM (SELECT id + 1 AS id FROM u) d WHERE d.id = 5
sorted: SELECT d.k FROM (SELECT id AS uid, uid AS k FROM o) d WHERE d.uid = 1
sorted: SELECT d.c FROM (SELECT uid, COUNT(*) AS c FROM o GROUP BY uid WITH ROLLUP) d WHERE d.uid IS NULL
sorted: SELECT o.uid, p.id FROM o LEFT JOIN (SELECT id FROM u WHERE id = 5) p ON p.id = o.uid
sorted: SELECT p.id, o.uid FROM (SELECT id FROM u) p LEFT JOIN o ON p.id = o.uid AND p.id = 5
sorted: SELECT o.uid FROM (SELECT id FROM u WHERE id = 5 UNION SELECT 1 UNION SELECT 2) p JOIN o ON p.id = o.uid
sorted: SELECT d.id FROM (SELECT id FROM u UNION ALL SELECT id FROM o) d WHERE d.id = 1
sorted: SELECT c.g FROM (SELECT id FROM u WHERE id = 5) a RIGHT JOIN (SELECT 1 AS id UNION SELECT 2) b USING (id) JOIN u c USING (id)
SELECT COUNT(*) FROM (SELECT id FROM (SELECT * FROM u JOIN (SELECT id FROM u) b USING (id)) d LEFT JOIN (SELECT id FROM u WHERE id = 5) e USING (id)) x JOIN o ON o.uid = x.id
sorted: WITH c AS (SELECT id FROM u) SELECT b.id FROM c a CROSS JOIN c b WHERE a.id = 5
sorted: WITH c (uid, k) AS (SELECT id, uid FROM o) SELECT k FROM c WHERE uid = 1
-- Names, functions and numbers that only appear to refer to a sharding key
WITH o AS (SELECT uid FROM o WHERE v = 3) SELECT COALESCE(SUM(n), 0) FROM u WHERE id IN (SELECT uid FROM o)
WITH o AS (SELECT uid FROM o WHERE v = 3) SELECT g, COUNT(*) FROM u WHERE id IN (SELECT uid FROM o) GROUP BY g HAVING g > 'a' ORDER BY g
WITH c AS (SELECT uid FROM o WHERE v = 3) SELECT COALESCE(SUM(n), 0) FROM u WHERE id IN (SELECT uid FROM c)
SELECT o.uid, o.id, (SELECT COUNT(*) FROM nil, u x JOIN u y ON y.id = x.id AND y.id = uid WHERE x.id = o.uid) AS c FROM o ORDER BY 1, 2
SELECT o.uid, o.id, (SELECT COUNT(*) FROM nil, u JOIN u y ON y.id = u.id AND uid = 3) AS c FROM o ORDER BY 1, 2
error 1140 on mysql: SELECT u.id, (SELECT SUM((SELECT u.n)) FROM o WHERE o.uid = u.id) AS s FROM u
SELECT COUNT(DISTINCT d.b) FROM u JOIN (SELECT UUID() AS b) d
SELECT COUNT(DISTINCT b) FROM (SELECT u.id, d.b FROM u JOIN (SELECT RAND() AS b) d) e
WITH a AS (SELECT v / 11 AS s FROM o), d AS (SELECT s FROM a) SELECT SUM(s) FROM d
SELECT SUM(s) FROM (SELECT s FROM (SELECT uid, v / 7 AS s FROM o) a) d
SELECT u.id AS id, o.v FROM u JOIN o ON o.uid = u.id ORDER BY id, o.id /* any plan */
SELECT uid AS v, COUNT(*) AS c FROM o GROUP BY o.v, o.uid ORDER BY c, v, o.v
error 1055 on mysql: SELECT v AS uid, MAX(id) FROM o GROUP BY o.uid HAVING uid > 3 ORDER BY o.uid
SELECT n AS id, COUNT(*) OVER (PARTITION BY id) AS c FROM u ORDER BY c, u.id
-- DML
UPDATE u SET n = (SELECT COUNT(*) FROM o WHERE o.uid = u.id) WHERE id < 5
SELECT * FROM u ORDER BY id
UPDATE u JOIN o ON o.uid = u.id SET u.g = 'j', o.v = 77 WHERE o.t = 'y'
SELECT * FROM u ORDER BY id
SELECT * FROM o ORDER BY uid, id
UPDATE u JOIN o ON o.v = u.id SET u.g = 'k'
SELECT * FROM u ORDER BY id
UPDATE u JOIN ref ON ref.id = u.id SET u.g = ref.name
SELECT * FROM u ORDER BY id
UPDATE u LEFT JOIN o ON o.uid = u.id SET u.n = -1 WHERE o.uid IS NULL
SELECT * FROM u ORDER BY id
UPDATE u JOIN (SELECT uid, SUM(w) AS s FROM o GROUP BY uid) d ON d.uid = u.id SET u.n = d.s
SELECT * FROM u ORDER BY id
DELETE FROM u WHERE NOT EXISTS (SELECT 1 FROM o WHERE o.uid = u.id)
SELECT * FROM u ORDER BY id
DELETE FROM o WHERE uid NOT IN (SELECT id FROM u)
SELECT * FROM o ORDER BY uid, id
DELETE o FROM o JOIN u ON u.id = o.uid WHERE u.g = 'j'
SELECT * FROM o ORDER BY uid, id
DELETE u, o FROM u JOIN o ON u.id = o.uid WHERE o.v = 5
SELECT * FROM o ORDER BY uid, id
SELECT * FROM u ORDER BY id
UPDATE u JOIN (SELECT UUID() AS b) d SET u.g = LEFT(d.b, 8)
SELECT COUNT(DISTINCT g) FROM u
