-- Sharding keys of every kind: shard pruning, and joins on full keys, partial keys and no key.

CREATE TABLE ids (id BIGINT UNSIGNED NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by hash(id)';
CREATE TABLE ids_too (id BIGINT UNSIGNED NOT NULL, n INT NOT NULL, w INT, PRIMARY KEY (id, n)) COMMENT 'shard by hash(id)';
CREATE TABLE pairs (a INT NOT NULL, b VARCHAR(10) COLLATE utf8mb4_general_ci NOT NULL, v INT, PRIMARY KEY (a, b)) COMMENT 'shard by hash(a, b)';
CREATE TABLE names (name VARCHAR(20) COLLATE utf8mb4_general_ci NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by hash(name)';
CREATE TABLE days (day DATE NOT NULL, n INT NOT NULL, v INT, PRIMARY KEY (day, n))
  COMMENT 'shard by range(day) (partition a values less than (''2026-01-08'') on s1, partition b values less than (''2026-01-16'') on s2, partition c values less than (''2026-01-24'') on s3, partition d values less than (maxvalue) on s4)';
CREATE TABLE steps (n INT NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by range(n) (partition a values less than (10) on s1, partition b values less than (25) on s2, partition c values less than (maxvalue) on s1)';
CREATE TABLE kinds (kind VARCHAR(10) COLLATE utf8mb4_general_ci NOT NULL, n INT NOT NULL, v INT, PRIMARY KEY (kind, n))
  COMMENT 'shard by list(kind) (partition a values in (''red'', ''green'') on s2, partition b default on s3)';
CREATE TABLE small (id INT NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by reference';
CREATE TABLE lone (id INT NOT NULL PRIMARY KEY, v INT) COMMENT 'a single table';
CREATE VIEW big_days AS SELECT day AS d, n, v FROM days WHERE v > 2;
CREATE VIEW id_pairs AS SELECT i.id, t.n, i.v, t.w FROM ids i JOIN ids_too t ON t.id = i.id;

INSERT INTO ids SELECT seq * 3, seq MOD 8 FROM seq_1_to_40;
INSERT INTO ids_too SELECT i.seq * 3, n.seq, (i.seq * n.seq) MOD 11 FROM seq_1_to_45 i, seq_1_to_3 n WHERE n.seq <= i.seq MOD 4;
INSERT INTO pairs SELECT seq MOD 9, CONCAT(ELT(1 + seq MOD 3, 'Ab', 'b', 'c'), seq DIV 9), seq MOD 6 FROM seq_1_to_50;
INSERT INTO names SELECT CONCAT(ELT(1 + seq MOD 4, 'Ann', 'bob', 'CARL', 'dora'), seq), seq MOD 5 FROM seq_1_to_40;
INSERT INTO days SELECT '2026-01-01' + INTERVAL seq MOD 31 DAY, seq, seq MOD 6 FROM seq_1_to_80;
INSERT INTO steps SELECT seq, seq MOD 7 FROM seq_1_to_40;
INSERT INTO kinds SELECT ELT(1 + seq MOD 4, 'red', 'Green', 'blue', 'grey'), seq, seq MOD 5 FROM seq_1_to_50;
INSERT INTO small SELECT seq, seq MOD 3 FROM seq_1_to_12;
INSERT INTO lone SELECT seq, seq MOD 4 FROM seq_1_to_12;

SELECT {{* // v // COUNT(*) // MAX(v)}} FROM ids WHERE id {{= 9 // = '9' // = 9.0 // = -1 // IN (3, 6, 9) // IN (3) // BETWEEN 6 AND 30 // > 100 // <> 9 // = 9 OR id = 12 // = 9 AND v = 3 // IS NULL // + 0 = 9 // = 3 + 6 // < 0}};
SELECT {{* // v // COUNT(*)}} FROM pairs WHERE {{a = 3 // b = 'AB1' // a = 3 AND b = 'ab1' // (a, b) = (4, 'b2') // (a, b) IN ((3, 'ab0'), (4, 'b0')) // a IN (1, 2) AND b = 'c1' // a = 3 OR b = 'c2' // a > 6 AND v < 4}};
SELECT {{* // v // COUNT(*)}} FROM names WHERE name {{= 'ann4' // = 'ANN4' // = 'ann4 ' // IN ('bob1', 'carl2') // LIKE 'dora%' // > 'c' // = 5 // BETWEEN 'b' AND 'd' // = CONCAT('bob', 5)}};
SELECT {{day, n // SUM(v) // COUNT(*) // MIN(day)}} FROM days WHERE day {{= '2026-01-07' // = '2026-01-08' // < '2026-01-08' // <= '2026-01-08' // > '2026-01-23' // BETWEEN '2026-01-05' AND '2026-01-17' // IN ('2026-01-02', '2026-01-30') // = '2026-01-09 00:00:00' // >= '2026-01-16' AND day < '2026-01-20' // = 20260111 // <> '2026-01-11'}};
SELECT {{* // COUNT(*), SUM(v)}} FROM steps WHERE n {{< 10 // = 10 // > 24 // >= 25 // BETWEEN 9 AND 11 // BETWEEN 30 AND 5 // IN (1, 39) // < 9.5 // > '12' // = 1 OR n > 35}};
SELECT {{n, v // COUNT(*), SUM(n)}} FROM kinds WHERE kind {{= 'RED' // = 'green' // IN ('red', 'blue') // <> 'grey' // > 'gr' // LIKE 'gr%' // = 'none'}};
SELECT i.id, t.n, {{i.v // t.w // i.v + t.w}} FROM ids i {{JOIN // LEFT JOIN // RIGHT JOIN // STRAIGHT_JOIN}} ids_too t ON {{t.id = i.id // t.id = i.id AND t.n > 1 // t.w = i.v // t.n = i.v AND t.id = i.id}} {{ // WHERE i.id = 9 // WHERE t.w > 3}} ORDER BY i.id, t.id, t.n;
SELECT COUNT(*), SUM(x.v) FROM {{ids // steps // days // names // kinds // pairs // lone // small}} x {{JOIN // LEFT JOIN}} {{small // lone // steps}} y ON y.{{v // v + 1}} = x.v {{ // WHERE x.v > 2}};
SELECT x.v, COUNT(*) FROM {{ids // days // kinds // lone // big_days // id_pairs}} x WHERE {{x.v IN (SELECT v FROM steps WHERE n < 4) // EXISTS (SELECT 1 FROM small s WHERE s.v = x.v) // x.v > (SELECT MIN(v) FROM names) // NOT EXISTS (SELECT 1 FROM lone l WHERE l.id = x.v) // x.v = ANY (SELECT v FROM pairs WHERE a = 2)}} GROUP BY x.v ORDER BY x.v;
SELECT {{v FROM ids // v FROM days // n FROM steps // v FROM small}} {{UNION // UNION ALL // EXCEPT // INTERSECT}} SELECT {{v FROM names // id FROM lone // v FROM kinds}} {{ // ORDER BY 1 // ORDER BY 1 DESC LIMIT 4}};
SELECT {{d, n // COUNT(*) // SUM(v), MAX(d)}} FROM big_days WHERE d {{= '2026-01-07' // > '2026-01-15' // BETWEEN '2026-01-07' AND '2026-01-08'}};
SELECT {{* // COUNT(*)}} FROM id_pairs WHERE {{id = 9 // id IN (3, 21) // w = 5 // v = 2 AND n = 1 // id > 60}};
SELECT p.v, COUNT(*) FROM id_pairs p JOIN {{ids // ids_too}} i ON i.id = p.id {{ // WHERE p.id = 15}} GROUP BY p.v ORDER BY p.v;
SELECT v, {{COUNT(*) // SUM(v) // MIN(v)}} AS c FROM {{ids // pairs // names // days // steps // kinds // small // lone}} {{ // WHERE v <> 2 // WHERE v IN (1, 4)}} GROUP BY v {{ // HAVING c > 3}} ORDER BY v {{ // DESC LIMIT 3}};
SELECT v, {{ROW_NUMBER() OVER (ORDER BY v, id) // SUM(v) OVER (ORDER BY id) // DENSE_RANK() OVER (ORDER BY v DESC)}} r FROM {{ids // small // lone}} ORDER BY id;
SELECT x.v, y.v, COUNT(*) FROM {{ids // days // kinds // steps // names // pairs}} x, {{small // lone // steps // kinds}} y WHERE x.v = y.v {{ // AND x.v > 1 // AND y.v IN (0, 2)}} GROUP BY x.v, y.v ORDER BY x.v {{ // DESC // LIMIT 2}};
SELECT {{COUNT(*) // SUM(v) // MIN(v), MAX(v) // AVG(v) // COUNT(DISTINCT v) // SUM(v) / COUNT(*) // GROUP_CONCAT(DISTINCT v ORDER BY v) // BIT_OR(v)}} FROM {{ids // pairs // names // days // steps // kinds // big_days // id_pairs}} {{ // WHERE v > 2 // WHERE v = 1 OR v = 4 // WHERE v NOT IN (0, 3) // WHERE v IS NULL}};
SELECT v FROM {{ids // pairs // names // days // steps // kinds // big_days // id_pairs}} {{ // WHERE v BETWEEN 1 AND 3 // WHERE v <> 0}} ORDER BY v {{ // DESC}} {{ // LIMIT 7 // LIMIT 5, 6 // LIMIT 1000 OFFSET 3}};
SELECT t.v, t.c FROM (SELECT v, COUNT(*) AS c FROM {{ids // days // kinds // big_days // small}} GROUP BY v) t {{ // WHERE t.c > 4 // JOIN lone l ON l.id = t.v}} ORDER BY t.v {{ // LIMIT 3}};
