-- Stored functions that depend only on their arguments, in cross-shard queries.
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, g INT, v INT) COMMENT 'shard by hash(id)'
CREATE TABLE u (id INT NOT NULL PRIMARY KEY, t_id INT, w INT) COMMENT 'shard by hash(id)'
CREATE TABLE ref (id INT NOT NULL PRIMARY KEY, x INT) COMMENT 'shard by reference'
INSERT INTO t SELECT seq, seq MOD 4, seq * 7 MOD 23 FROM seq_1_to_20
INSERT INTO u SELECT seq, seq * 3 MOD 25, seq FROM seq_1_to_12
INSERT INTO ref VALUES (1, 1), (2, 2)
CREATE FUNCTION f(x INT) RETURNS INT DETERMINISTIC RETURN x * 2 + 1
CREATE FUNCTION label(x INT) RETURNS VARCHAR(20) CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci DETERMINISTIC BEGIN DECLARE n INT DEFAULT 0; SET n = f(x); IF (n > 20) THEN RETURN 'large'; END IF; RETURN CONCAT('n', n); END
CREATE FUNCTION checked(x INT) RETURNS INT DETERMINISTIC BEGIN IF x > 15 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'too large'; END IF; RETURN x; END
skipped on mysql: CREATE AGGREGATE FUNCTION squares(x INT) RETURNS BIGINT DETERMINISTIC BEGIN DECLARE s BIGINT DEFAULT 0; DECLARE CONTINUE HANDLER FOR NOT FOUND RETURN s; LOOP FETCH GROUP NEXT ROW; SET s = s + x * x; END LOOP; END
sorted: SELECT id, f(v), label(v) FROM t
sorted: SELECT id FROM t WHERE stored_functions.f(v) > 20
SELECT id, f(v) FROM t ORDER BY id LIMIT 2, 4
SELECT id FROM t ORDER BY f(v), id LIMIT 4
SELECT SUM(f(v)), MAX(f(g)) FROM t
SELECT label(v) AS l, COUNT(*) FROM t GROUP BY l ORDER BY l
SELECT t.id, f(w) FROM t JOIN u ON u.t_id = t.id ORDER BY t.id, u.id /* any plan */
skipped on mysql: SELECT squares(v) FROM t
skipped on mysql: SELECT squares(v) FROM t LIMIT 1
skipped on mysql: SELECT g, squares(f(v)) FROM t WHERE id > 3 GROUP BY g ORDER BY g
skipped on mysql: SELECT id FROM u WHERE w < (SELECT squares(g) FROM t WHERE t.id < u.t_id) ORDER BY id
error 1318: SELECT f(v, 1) FROM t
UPDATE t SET v = f(v)
error 1644: UPDATE t SET v = checked(id)
UPDATE t SET v = f(v) ORDER BY id LIMIT 3
UPDATE t SET id = f(id) + 100 WHERE g = 3
DELETE FROM t WHERE label(v) = 'n3'
UPDATE ref SET x = f(x)
INSERT INTO u SELECT id + 500, f(id), f(v) FROM t
skipped on mysql: INSERT INTO u SELECT 900 + g, g, squares(v) FROM t GROUP BY g
SELECT * FROM t ORDER BY id
SELECT * FROM u ORDER BY id
SELECT * FROM ref ORDER BY id
-- Procedures that use no tables can be called by functions on any shard.
CREATE PROCEDURE doubled(IN x INT, OUT y INT, INOUT n INT) BEGIN SET y = x * 2, n = n + 1; END
CREATE FUNCTION calls(x INT) RETURNS INT DETERMINISTIC BEGIN DECLARE y, n INT DEFAULT 1; CALL doubled(f(x), y, n); RETURN y + n; END
SELECT calls(v) FROM t WHERE id = 1
SELECT calls(v) FROM t WHERE id = 4
SELECT id, calls(v) FROM t ORDER BY id
UPDATE t SET v = calls(g)
skipped on mariadb: DROP PROCEDURE doubled
skipped on mariadb: CREATE PROCEDURE doubled(IN x INT, OUT y INT, INOUT n INT) SET y = x * 3
skipped on mysql: CREATE OR REPLACE PROCEDURE doubled(IN x INT, OUT y INT, INOUT n INT) SET y = x * 3
SELECT SUM(v), SUM(calls(v)) FROM t
DROP PROCEDURE doubled
error 1305: SELECT calls(v) FROM t WHERE id = 1
error 1305: SELECT calls(v) FROM t WHERE id = 4
-- Each execution uses the current definition.
sorted: SELECT f(v) FROM t
DROP FUNCTION f
skipped on mysql: CREATE AGGREGATE FUNCTION f(x INT) RETURNS INT DETERMINISTIC BEGIN DECLARE s INT DEFAULT 0; DECLARE CONTINUE HANDLER FOR NOT FOUND RETURN s; LOOP FETCH GROUP NEXT ROW; SET s = s + x; END LOOP; END
skipped on mysql: sorted: SELECT f(v) FROM t
