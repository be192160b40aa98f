-- BINARY and ! bind only their operand: adjacent expressions are still used for routing, pushed down and merged.
CREATE TABLE t (id INT PRIMARY KEY, s VARCHAR(9) COLLATE utf8mb4_general_ci, n INT) COMMENT 'shard by hash(id)'
CREATE TABLE u (id INT PRIMARY KEY, s VARCHAR(9) CHARACTER SET latin1, t_id INT) COMMENT 'shard by hash(id)'
CREATE TABLE w (s VARCHAR(9) COLLATE utf8mb4_general_ci PRIMARY KEY, n INT) COMMENT 'shard by hash(s)'
INSERT INTO t VALUES (0, 'a', 0), (1, 'A', 1), (2, 'a ', NULL), (3, 'ä', 0), (4, 'B', 2), (5, NULL, 1), (6, 'ab', 0), (7, '1', 3), (8, '', 0)
INSERT INTO u VALUES (1, 'a', 8), (2, 'A', 7), (3, 'ä', 6), (4, 'b', 0), (5, NULL, NULL), (6, 'ab', 1), (7, '1', 1)
INSERT INTO w VALUES ('a', 1), ('B', 2), ('1', 3), ('01', 4), ('c', 5)
SELECT id FROM t WHERE s LIKE BINARY 'a%' AND id = 6
SELECT id FROM t WHERE s LIKE BINARY 'a%' OR id = 4 ORDER BY id
SELECT id FROM t WHERE BINARY s = 'a' AND id = 1
SELECT id FROM t WHERE BINARY s = 'A' OR n = 0 AND id = 3 ORDER BY id
SELECT id FROM t WHERE BINARY id = '01' ORDER BY id
SELECT id FROM t WHERE id = BINARY '01' ORDER BY id
SELECT id FROM t WHERE BINARY id IN (1, 4) ORDER BY id
SELECT id FROM t WHERE BINARY id BETWEEN '1' AND '30' ORDER BY id
SELECT n FROM w WHERE s = BINARY 'b' ORDER BY n
SELECT n FROM w WHERE BINARY s = 1 ORDER BY n
SELECT id FROM t WHERE !id = 1 ORDER BY id
SELECT id FROM t WHERE !id = 0 ORDER BY id
SELECT id FROM t WHERE !id IN (0) AND !n ORDER BY id
SELECT id FROM t WHERE id = !0 ORDER BY id
SELECT id FROM t WHERE !(id = 1) AND !(id <> 2 AND id <> 4) ORDER BY id
SELECT id FROM t WHERE !n IS NULL ORDER BY id
SELECT id FROM t WHERE !EXISTS (SELECT 1 FROM u WHERE u.t_id = t.id) ORDER BY id
SELECT id FROM t WHERE !(id IN (SELECT t_id FROM u WHERE t_id IS NOT NULL)) ORDER BY id
SELECT id, BINARY s, !n, !n + 1, - !n FROM t ORDER BY BINARY s DESC, id
SELECT id FROM t ORDER BY !n, BINARY UPPER(s), id LIMIT 2, 5
SELECT id FROM t ORDER BY BINARY 1, !1, id DESC LIMIT 3
SELECT id FROM t ORDER BY CAST(s AS BINARY(1)), CONVERT(s, BINARY), id
SELECT BINARY s AS b, COUNT(*) FROM t GROUP BY b ORDER BY b
SELECT COUNT(*), SUM(!n), COUNT(DISTINCT BINARY s), MIN(BINARY s), MAX(BINARY s) FROM t
SELECT !COUNT(*), BINARY MAX(id), !SUM(n) + 1 FROM t
SELECT n, COUNT(*) FROM t GROUP BY n HAVING !COUNT(*) = 0 ORDER BY n
SELECT n, COUNT(*) FROM t GROUP BY n HAVING !(COUNT(*) > 1) ORDER BY n
SELECT DISTINCT BINARY s FROM t ORDER BY 1
SELECT GROUP_CONCAT(s ORDER BY BINARY s) FROM t
SELECT t.id, u.id FROM t JOIN u ON BINARY t.s = BINARY u.s ORDER BY 1, 2 /* any plan */
SELECT t.id, u.id FROM t JOIN u ON !t.id = u.id ORDER BY 1, 2 /* any plan */
SELECT t.id, u.id FROM t LEFT JOIN u ON u.t_id = t.id AND u.s LIKE BINARY 'a%' WHERE !(t.n > 1) ORDER BY 1, 2 /* any plan */
SELECT t.id FROM t LEFT JOIN u ON u.t_id = t.id WHERE !(u.id IS NOT NULL) ORDER BY 1 /* any plan */
SELECT t.id, u.id FROM t JOIN u ON u.t_id = t.id WHERE t.s LIKE BINARY 'a%' ORDER BY 1, 2 FOR UPDATE /* any plan */
SELECT t.id, u.id FROM t JOIN u ON u.t_id = t.id WHERE !t.n ORDER BY t.id LIMIT 2 /* any plan */
CREATE VIEW v AS SELECT id, NOT n AS flag FROM t WHERE NOT EXISTS (SELECT 1 FROM u WHERE u.id = t.id AND u.t_id > 6)
differs on postgres, mariadb+gather: SELECT id, flag + 0 FROM v WHERE id IN (1, 3, 8) ORDER BY id
UPDATE t SET n = !n WHERE s LIKE BINARY 'a%' ORDER BY BINARY s LIMIT 2
DELETE FROM t WHERE !id = 1 OR BINARY s = 'B'
SELECT * FROM t ORDER BY id
