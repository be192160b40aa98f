-- FOUND_ROWS(), merged expressions, full-text search with temporary tables, and settings that affect values.
-- reads: cross-shard
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, g INT, v INT) COMMENT 'shard by hash(id)'
CREATE TABLE u (id INT NOT NULL PRIMARY KEY, t_id INT, w INT) COMMENT 'shard by hash(id)'
CREATE TABLE ref (id INT NOT NULL PRIMARY KEY, x INT) COMMENT 'shard by reference'
INSERT INTO t SELECT seq, seq MOD 4, seq * 7 MOD 23 FROM seq_1_to_20
INSERT INTO u SELECT seq, seq * 3 MOD 25, seq FROM seq_1_to_12
INSERT INTO ref VALUES (1, 1), (2, 2)
SELECT id FROM t ORDER BY id LIMIT 2, 3
sorted: SELECT FOUND_ROWS()
SELECT id FROM t ORDER BY id LIMIT 3 OFFSET 19
sorted: SELECT FOUND_ROWS()
SELECT id FROM t ORDER BY id LIMIT 30, 3
differs on gather: sorted: SELECT FOUND_ROWS()
SELECT id FROM t ORDER BY id LIMIT 5, 0
differs on mysql: sorted: SELECT FOUND_ROWS()
SELECT g, COUNT(*) FROM t GROUP BY g ORDER BY g LIMIT 1, 2
sorted: SELECT FOUND_ROWS()
SELECT g, SUM(v) AS s FROM t GROUP BY g ORDER BY s LIMIT 1, 2
sorted: SELECT FOUND_ROWS()
SELECT g, COALESCE(SUM(v), 0) FROM t GROUP BY g ORDER BY g LIMIT 1, 2
sorted: SELECT FOUND_ROWS()
SELECT id, RANK() OVER (ORDER BY v) FROM t ORDER BY id LIMIT 4, 2
sorted: SELECT FOUND_ROWS()
SELECT id FROM ref ORDER BY id LIMIT 1, 5
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS id FROM t ORDER BY id LIMIT 3
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS id FROM t WHERE v > 5 ORDER BY v DESC, id LIMIT 4, 2
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS id FROM t ORDER BY id LIMIT 0
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS id FROM t ORDER BY id LIMIT 50, 2
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS id FROM t ORDER BY id
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS id FROM t WHERE v < 0 LIMIT 2
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS id FROM t LIMIT 2
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS g, COUNT(*) FROM t GROUP BY g ORDER BY g LIMIT 2
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS g, SUM(v) AS s FROM t GROUP BY g HAVING s > 50 ORDER BY s LIMIT 1
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS DISTINCT g FROM t ORDER BY g LIMIT 1, 1
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS COUNT(*) FROM t LIMIT 1
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS t.id, COUNT(*) FROM t JOIN ref ON ref.id <= t.g GROUP BY t.id ORDER BY t.id DESC LIMIT 3 /* any plan */
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS id FROM t WHERE EXISTS (SELECT 1 FROM u WHERE u.id = t.id) ORDER BY id LIMIT 2
sorted: SELECT FOUND_ROWS()
sorted: SELECT SQL_CALC_FOUND_ROWS id FROM t WHERE v > 5
sorted: SELECT FOUND_ROWS()
SET sql_select_limit = 3
SELECT SQL_CALC_FOUND_ROWS id FROM t ORDER BY id
sorted: SELECT FOUND_ROWS()
SELECT SQL_CALC_FOUND_ROWS g FROM t GROUP BY g
sorted: SELECT FOUND_ROWS()
SET sql_select_limit = DEFAULT
-- ORDER BY expressions.
CREATE TABLE e (id INT NOT NULL PRIMARY KEY, a INT, b INT, f DOUBLE(9,2), s VARCHAR(9), d DATETIME, ts TIMESTAMP NULL) COMMENT 'shard by hash(id)'
INSERT INTO e SELECT seq, 100000 - seq MOD 7, 300000 + seq MOD 3, (40 - seq) / 100, ELT(1 + seq MOD 4, 'new', 'Paid', 'old'), '2025-11-20' + INTERVAL seq * 200 HOUR, IF(seq MOD 9 = 0, NULL, '2025-12-30' + INTERVAL seq * 5 HOUR) FROM seq_1_to_30
SELECT id FROM t WHERE g > 0 ORDER BY v / g, id LIMIT 5
SELECT id FROM t ORDER BY v / g DESC, id LIMIT 5
SELECT id FROM e ORDER BY a / b, id LIMIT 9
SELECT id FROM e ORDER BY f / 100000000, id LIMIT 9
SELECT id FROM e ORDER BY FIELD(s, 'old', 'paid') DESC, id LIMIT 9
SELECT id FROM e ORDER BY CASE s WHEN 'new' THEN 1 WHEN 'old' THEN 2.5 END, id DESC LIMIT 3, 12
SELECT id FROM e ORDER BY IF(s LIKE 'p%', a, -id), COALESCE(b, 0), id LIMIT 12
SELECT id FROM e ORDER BY CASE WHEN id > 9 THEN d ELSE a END, id LIMIT 12
SELECT id FROM e ORDER BY s = 'old' DESC, id LIMIT 4
SELECT DATE_FORMAT(d, '%Y-%m') AS m, COUNT(*), SUM(a) FROM e GROUP BY m
SELECT DATE_FORMAT(d, '%Y-%m'), COUNT(*) FROM e GROUP BY DATE_FORMAT(d, '%Y-%m') ORDER BY DATE_FORMAT(d, '%Y-%m') DESC LIMIT 3
error 1055 on mysql: SELECT DATE_FORMAT(d, '%Y'), COUNT(*) FROM e GROUP BY DATE_FORMAT(d, '%Y-%m') ORDER BY DATE_FORMAT(d, '%Y-%m') DESC LIMIT 3
SELECT DATE_FORMAT(d, '%M') AS m, COUNT(*), SUM(a) FROM e GROUP BY m
SELECT DATE_FORMAT(d, '%c/%Y') AS m, COUNT(*), SUM(a) FROM e GROUP BY m
SELECT COUNT(*) FROM e GROUP BY DATE_FORMAT(ts, '%d.%m.')
SELECT COUNT(DISTINCT DATE_FORMAT(ts, '%Y%m%d')), MAX(DATE_FORMAT(d, '%m')) FROM e
SELECT id FROM e ORDER BY DATE_FORMAT(ts, '%H:%i'), id LIMIT 7
-- Sums that exceed the maximum DECIMAL precision.
CREATE TABLE nines (id INT NOT NULL PRIMARY KEY, g INT, d DECIMAL(65,0), e DECIMAL(65,30)) COMMENT 'shard by hash(id)'
INSERT INTO nines SELECT seq, 1, 99999999999999999999999999999999999999999999999999999999999999999, 44444444444444444444444444444444444.5 FROM seq_1_to_8
SELECT SUM(d) FROM nines
SELECT AVG(d) FROM nines
SELECT SUM(e) FROM nines WHERE id < 5
SELECT g, SUM(e) FROM nines WHERE id < 5 GROUP BY g
-- Full-text searches.
refused on postgres: CREATE TABLE doc (id INT NOT NULL PRIMARY KEY, t_id INT, b TEXT, FULLTEXT (b)) COMMENT 'shard by hash(id)'
skipped on postgres: INSERT INTO doc SELECT seq, seq * 5 MOD 21, ELT(1 + seq MOD 4, 'apple pear', 'pear plum', 'plum', 'apple') FROM seq_1_to_24
skipped on postgres: SELECT d.id, t.v FROM doc d JOIN t ON t.id = d.t_id WHERE MATCH (d.b) AGAINST ('+apple -pear' IN BOOLEAN MODE) ORDER BY d.id /* any plan */
skipped on postgres: SELECT id, ROW_NUMBER() OVER (ORDER BY t_id, id) FROM doc WHERE MATCH (b) AGAINST ('plum' IN BOOLEAN MODE) AND id > 3 ORDER BY id
skipped on postgres: SELECT id, COUNT(*) OVER () FROM doc WHERE NOT MATCH (b) AGAINST ('pear' IN BOOLEAN MODE) OR id = 4 ORDER BY id
skipped on postgres: SELECT id, (SELECT COUNT(*) FROM doc WHERE MATCH (b) AGAINST ('pear' IN BOOLEAN MODE) AND t_id = t.id) FROM t ORDER BY id
skipped on postgres: UPDATE t JOIN doc d ON t.id = d.t_id SET t.v = -1 WHERE MATCH (d.b) AGAINST ('+plum +pear' IN BOOLEAN MODE)
SELECT * FROM t ORDER BY id
-- An unsharded table knows the relevance of its rows.
refused on postgres: CREATE TABLE words (t_id INT NOT NULL UNIQUE, b TEXT, FULLTEXT (b))
skipped on postgres: INSERT INTO words SELECT seq, CONCAT(REPEAT('apple ', seq * 3 MOD 7), 'pear') FROM seq_1_to_14
skipped on postgres: SELECT id, v FROM t, words WHERE id = t_id AND MATCH (b) AGAINST ('+apple' IN BOOLEAN MODE) ORDER BY MATCH (b) AGAINST ('+apple' IN NATURAL LANGUAGE MODE) DESC, id LIMIT 5 /* any plan */
skipped on postgres: SELECT w.*, t.id FROM words w LEFT JOIN t ON t.v = w.t_id ORDER BY MATCH (w.b) AGAINST ('apple'), w.t_id, t.id /* any plan */
-- An id or key assigned to itself.
CREATE TABLE orm (id BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY, tenant INT NOT NULL, v INT) COMMENT 'shard by hash(tenant)'
INSERT INTO orm (tenant, v) VALUES (1, 1), (2, 2), (3, 3), (4, 4)
UPDATE orm SET id = id, v = 5 WHERE tenant = 2
UPDATE orm SET orm.id = id, tenant = orm.tenant, v = v + 1
UPDATE orm SET id = id, v = 0 ORDER BY id LIMIT 2
SELECT * FROM orm ORDER BY id
-- Settings.
SET div_precision_increment = 9
SELECT AVG(v), AVG(v / 7), SUM(v) / COUNT(*) FROM t
SELECT g, AVG(v) FROM t GROUP BY g ORDER BY g
skipped on mysql+prepared: SELECT id FROM e ORDER BY a / b, id LIMIT 9
SET div_precision_increment = 0
SELECT g, AVG(v), SUM(v) / 7 FROM t GROUP BY g ORDER BY g
SET div_precision_increment = DEFAULT, group_concat_max_len = 12
SELECT GROUP_CONCAT(id ORDER BY id) FROM t
SELECT g, GROUP_CONCAT(DISTINCT v ORDER BY v DESC SEPARATOR ' - ') FROM t GROUP BY g ORDER BY g
SET group_concat_max_len = DEFAULT
-- Geometry.
refused on postgres: CREATE TABLE places (id INT NOT NULL PRIMARY KEY, p POINT NOT NULL, area GEOMETRY, SPATIAL KEY (p)) COMMENT 'shard by hash(id)'
skipped on postgres: INSERT INTO places SELECT seq, POINT(seq MOD 4, seq MOD 3), IF(seq MOD 3 = 0, ST_GeomFromText('POLYGON((0 0, 3 0, 3 3, 0 0))', 4326), NULL) FROM seq_1_to_14
skipped on postgres: SELECT id, p, area, ST_SRID(area) FROM places ORDER BY id
skipped on postgres: SELECT id FROM places ORDER BY ST_Distance(p, POINT(1, 1)), id LIMIT 5
skipped on postgres: SELECT ST_AsText(p) AS x, COUNT(*) FROM places GROUP BY x ORDER BY x
skipped on postgres: SELECT COUNT(DISTINCT p), COUNT(area) FROM places
skipped on postgres: error 3033 on mysql: SELECT a.id, b.id, ST_AsText(a.area), ST_SRID(a.area) FROM places a JOIN places b ON ST_Contains(a.area, b.p) ORDER BY a.id, b.id /* any plan */
