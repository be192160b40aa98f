-- Every column type, sharded by a surrogate id: cross-shard comparison, sorting, grouping and aggregation.

CREATE TABLE numbers (id INT NOT NULL PRIMARY KEY, t TINYINT, tu TINYINT UNSIGNED, i INT, big BIGINT, bu BIGINT UNSIGNED, z INT(6) UNSIGNED ZEROFILL,
  d DECIMAL(12,4), wide DECIMAL(40,10), f FLOAT, dbl DOUBLE, b BIT(5), y YEAR) COMMENT 'shard by hash(id)';
CREATE TABLE words (id INT NOT NULL PRIMARY KEY, c CHAR(8), v VARCHAR(20) COLLATE utf8mb4_general_ci, u VARCHAR(20) COLLATE utf8mb4_unicode_ci,
  bin VARCHAR(20) COLLATE utf8mb4_bin, nopad VARCHAR(20) COLLATE utf8mb4_nopad_bin, l VARCHAR(20) CHARACTER SET latin1, raw VARBINARY(20), txt TEXT,
  e ENUM('small', 'big', 'Middle'), s SET('x', 'y', 'z'), j JSON) COMMENT 'shard by hash(id)';
CREATE TABLE moments (id INT NOT NULL PRIMARY KEY, d DATE, dt DATETIME, dt6 DATETIME(6), ts TIMESTAMP NULL, t TIME, t3 TIME(3)) COMMENT 'shard by hash(id)';

INSERT INTO numbers SELECT seq, CAST(CRC32(CONCAT('t', seq)) MOD 255 AS SIGNED) - 127, CRC32(CONCAT('tu', seq)) MOD 9, NULLIF(CAST(CRC32(CONCAT('i', seq)) MOD 12 AS SIGNED) - 6, 3),
  (CAST(CRC32(CONCAT('b', seq)) MOD 3 AS SIGNED) - 1) * 9223372036854775807, IF(seq MOD 4 = 0, 18446744073709551615, seq MOD 5), seq MOD 7,
  (CRC32(CONCAT('d', seq)) MOD 9000) / 16 - 200, POW(10, seq MOD 25) + 0.5, (seq MOD 10) / 4, NULLIF(seq MOD 9, 4) / 8, seq MOD 32, 1990 + seq MOD 6 FROM seq_1_to_60;
INSERT INTO words SELECT seq, ELT(1 + seq MOD 4, 'ab', 'b', 'abc', ''), CONCAT(ELT(1 + seq MOD 5, 'ant', 'bee', 'cat', 'dog', 'elk'), seq MOD 3),
  ELT(1 + seq MOD 6, 'zebra', 'äpfel', 'apple', 'straße', 'öl', 'ola'), ELT(1 + seq MOD 5, 'A', 'a', 'B', 'b', NULL), ELT(1 + seq MOD 3, 'a', 'a ', 'b'), ELT(1 + seq MOD 3, 'x', 'é', 'z'),
  UNHEX(LPAD(HEX(seq MOD 11 * 23), 2, '0')), REPEAT(CHAR(97 + seq MOD 5), seq MOD 4 + 1), 1 + seq MOD 3, seq MOD 8, JSON_OBJECT('a', seq MOD 3) FROM seq_1_to_60;
INSERT INTO moments SELECT seq, NULLIF('2026-01-28' + INTERVAL seq MOD 9 DAY, '2026-02-01'), '2026-01-01' + INTERVAL CRC32(CONCAT('d', seq)) MOD 40 HOUR,
  '2026-01-01 00:00:00.5' + INTERVAL seq MOD 13 * 77777 MICROSECOND, '2026-03-29 00:30:00' + INTERVAL seq MOD 7 HOUR, SEC_TO_TIME(CAST(CRC32(CONCAT('t', seq)) MOD 900000 AS SIGNED) - 400000),
  SEC_TO_TIME((seq MOD 17) / 8 - 1) FROM seq_1_to_60;

SELECT id, {{t // tu // i // big // bu // z // d // wide // f // dbl // b // y}} AS x FROM numbers {{ // WHERE id < 25 // WHERE i > 0 AND id <> 7}} ORDER BY x {{ // DESC}}, id {{ // LIMIT 9 // LIMIT 20, 5}};
SELECT {{t // tu // i // big // bu // z // d // wide // f // dbl // y}} AS x, {{COUNT(*) // SUM(i) // SUM(d) // AVG(tu) // MAX(id) // MIN(d), MAX(d)}} AS a FROM numbers GROUP BY x ORDER BY x;
SELECT {{SUM // AVG // MIN // MAX // COUNT // BIT_AND // BIT_OR // BIT_XOR // STD // VAR_SAMP}}({{t // tu // i // big // bu // z // d // wide // y}}) FROM numbers {{ // WHERE id MOD 3 = 1 // WHERE id > 1000}};
SELECT {{SUM // AVG // MIN // MAX}}({{CAST(tu AS SIGNED) + i // d * 2 // -d // d / 3 // tu * d // ABS(i) // i + 0.5 // d * d * d // tu MOD 4}}) FROM numbers {{ // WHERE id < 30 // GROUP BY y ORDER BY y}};
error 1690: SELECT {{SUM // AVG // MIN // MAX}}(tu + i) FROM numbers {{ // GROUP BY y ORDER BY y}};
SELECT DISTINCT {{t // tu // i, y // big // bu // z, tu // d // f // dbl // b // y}} FROM numbers;
SELECT COUNT(*) FROM numbers WHERE {{t // tu // i // big // bu // z // d // wide // dbl // b // y}} {{= 3 // > 2 // <= 1 // <> 0 // IN (1, 2, 5) // BETWEEN 1 AND 4 // IS NULL // = '3' // < 2.5 // >= 3}};
SELECT a.id, b.id FROM numbers a JOIN numbers b ON a.{{i // tu // y // dbl // d}} = b.{{id // tu // i}} WHERE a.id < 20 ORDER BY a.id, b.id;
SELECT id, {{c // v // u // bin // nopad // l // raw // txt // e // s}} AS x FROM words {{ // WHERE id BETWEEN 10 AND 40}} ORDER BY x {{ // DESC}}, id {{ // LIMIT 11}};
SELECT {{bin // l // raw // txt // e // s // c // v // u}} AS x, {{COUNT(*) // MIN(id) // COUNT(DISTINCT v) // SUM(id)}} AS a FROM words {{ // WHERE id > 12}} GROUP BY x ORDER BY x;
SELECT {{MIN // MAX}}({{c // v // u // bin // l // raw // txt // e // s}}) FROM words {{ // WHERE id MOD 2 = 0 // WHERE id = 0}};
SELECT DISTINCT {{c // v // u // bin // l // raw // txt // e // s // e, s // c, e // j}} FROM words;
SELECT id FROM words WHERE {{c // v // u // bin // l // txt // e}} {{= 'a' // LIKE 'a%' // > 'b' // IN ('b', 'ab', 'ant1') // <> '' // IS NULL // = 'B'}} ORDER BY id;
SELECT {{UPPER(v) // LEFT(v, 1) // CONCAT(c, '-', e) // LENGTH(txt) // REVERSE(c) // e + 0 // JSON_VALUE(j, '$.a') // HEX(raw) // IFNULL(bin, 'none')}} AS x, COUNT(*) FROM words GROUP BY x ORDER BY x;
SELECT id, {{d // dt // dt6 // ts // t // t3}} AS x FROM moments {{ // WHERE id > 30}} ORDER BY x {{ // DESC}}, id {{ // LIMIT 8}};
SELECT {{d // dt // dt6 // ts // t // t3}} AS x, {{COUNT(*) // MIN(id), MAX(id)}} FROM moments GROUP BY x ORDER BY x;
SELECT {{MIN // MAX // COUNT}}({{d // dt // dt6 // ts // t // t3}}) FROM moments {{ // WHERE id < 9 // WHERE id < 0}};
SELECT {{YEAR(d) // MONTH(d) // DATE(dt) // HOUR(ts) // DATE_FORMAT(dt, '%H') // dt + INTERVAL 1 DAY // DATEDIFF(d, '2026-01-01') // TIME_TO_SEC(t) // LAST_DAY(d)}} AS x, COUNT(*) FROM moments GROUP BY x ORDER BY x;
SELECT COUNT(*) FROM moments WHERE {{d // dt // ts}} {{= '2026-01-30' // > '2026-01-01 12:00:00' // < '2026-03-29 03:00:00' // BETWEEN '2026-01-01' AND '2026-02-02' // IS NOT NULL // >= 20260130}};
SELECT {{t, tu // i, y // tu, y}}, SUM(d), COUNT(*) FROM numbers GROUP BY 1, 2 ORDER BY 1, 2 {{ // LIMIT 10}};
