-- Daylight saving time ends in Berlin on 2026-10-25 at 01:00 UTC: 02:00 to 03:00 occurs twice.
SET time_zone = '+00:00'
CREATE TABLE a (id INT PRIMARY KEY, n INT, at TIMESTAMP NULL) COMMENT 'shard by hash(id)'
CREATE TABLE b (id INT PRIMARY KEY) COMMENT 'shard by hash(id)'
INSERT INTO a SELECT seq, 13 - seq, '2026-10-24 23:15:00' + INTERVAL seq * 15 MINUTE FROM seq_1_to_12
INSERT INTO b SELECT seq FROM seq_1_to_12
SET time_zone = 'Europe/Berlin', timestamp = 1792891200
SELECT a.id, at, UNIX_TIMESTAMP(at) FROM a JOIN b ON b.id = a.n WHERE at = '2026-10-25 02:30:00' ORDER BY a.id /* any plan */
SELECT a.id, at, UNIX_TIMESTAMP(at) FROM a JOIN b ON b.id = a.n WHERE at > '2026-10-25 02:20:00' ORDER BY a.id /* any plan */
SELECT a.id, at, UNIX_TIMESTAMP(at) FROM a JOIN b ON b.id = a.n WHERE at < NOW() ORDER BY a.id /* any plan */
SELECT a.id, at, UNIX_TIMESTAMP(at) FROM a JOIN b ON b.id = a.n WHERE at > NOW() - INTERVAL 30 MINUTE ORDER BY a.id /* any plan */
SELECT a.id, at, UNIX_TIMESTAMP(at) FROM a JOIN b ON b.id = a.n WHERE UNIX_TIMESTAMP(at) > UNIX_TIMESTAMP() - 1800 ORDER BY a.id /* any plan */
SELECT a.id, UNIX_TIMESTAMP(at) FROM a LEFT JOIN b ON b.id = a.n WHERE HOUR(at) = 2 ORDER BY at DESC LIMIT 5 FOR UPDATE
UPDATE a JOIN b ON b.id = a.n SET n = 0 WHERE HOUR(at) = 2 AND MINUTE(at) = 30
DELETE FROM a WHERE HOUR(at) = 2 ORDER BY at LIMIT 5
SELECT id, n, UNIX_TIMESTAMP(at) FROM a ORDER BY id
-- Shards match rows by local time that the temporary table's index excludes.
SET time_zone = '+00:00'
CREATE TABLE c (id INT PRIMARY KEY, n INT, at TIMESTAMP NULL, KEY (at)) COMMENT 'shard by hash(id)'
INSERT INTO c SELECT seq, 1 + seq % 12, '2026-10-24 23:15:00' + INTERVAL seq MINUTE FROM seq_1_to_299
SET time_zone = 'Europe/Berlin'
SELECT c.id FROM c FORCE INDEX (at) LEFT JOIN b ON b.id = c.n WHERE at < '2026-10-25 02:20:00' ORDER BY c.id DESC LIMIT 3
SELECT c.id FROM c FORCE INDEX (at) LEFT JOIN b ON b.id = c.n WHERE at < '2026-10-25 02:20:00' ORDER BY c.id DESC LIMIT 3 FOR UPDATE
SELECT c.id FROM c LEFT JOIN b ON b.id = c.n WHERE at > NOW() ORDER BY c.id LIMIT 3
SELECT id FROM b WHERE EXISTS (SELECT 1 FROM c WHERE at > NOW() AND c.id > 70) ORDER BY id
SELECT (SELECT COUNT(*) FROM b), EXISTS (SELECT 1 FROM c WHERE at > NOW() AND c.id > 70)
SELECT n FROM c WHERE at > NOW() AND c.id > 70 UNION SELECT 0 FROM b ORDER BY 1
