-- SQL-level PREPARE and EXECUTE of statements that cannot be prepared on a single shard.
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, v INT, name VARCHAR(20), raw VARBINARY(9)) COMMENT 'shard by hash(id)'
PREPARE fill FROM 'INSERT INTO t VALUES (?, ?, ?, ?), (?, 0, NULL, NULL)'
SET @id = 1, @v = -5, @name = 'it''s \\ é', @raw = x'ff275c00', @other = CAST(2 AS UNSIGNED)
EXECUTE fill USING @id, @v, @name, @raw, @other
SET @id = 3, @v = 2.5e0, @name = CONVERT('Ärger' USING latin1), @other = 4
EXECUTE FILL USING @id, @v, @name, @never, @other;
error 1210: same code: EXECUTE fill USING @id
error 1062: same code: EXECUTE fill USING @id, @v, @name, @never, @other
SELECT * FROM t ORDER BY id
PREPARE page FROM 'SELECT id, name FROM t WHERE name = ? OR v BETWEEN ? AND ? ORDER BY id LIMIT ?, ?'
SET @name = 'ARGER', @low = -5.5, @high = '0', @skip = 1, @take = 3
refused on mysql: EXECUTE page USING @name, @low, @high, @skip, @take
SET @high = 0, @text = '1', @decimal = 2.0
EXECUTE page USING @name, @low, @high, @skip, @take
refused on mysql: EXECUTE page USING @name, @low, @high, @text, @decimal
DEALLOCATE PREPARE page
error 1243: same code: EXECUTE page USING @name, @low, @high, @skip, @take
-- Errors are reported by PREPARE, which leaves the statement name unallocated.
error 1054: same code: PREPARE fill FROM 'SELECT nothing FROM t'
error 1243: same code: EXECUTE fill
-- The migration script idiom for adding a column if it does not exist.
SET @ddl = IF((SELECT COUNT(*) FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 't' AND column_name = 'w') = 0, 'ALTER TABLE t ADD w INT DEFAULT 7', 'DO 0')
PREPARE step FROM @ddl
EXECUTE step
DROP PREPARE step
SELECT * FROM t ORDER BY id
-- EXECUTE takes part in the current transaction.
PREPARE bump FROM 'UPDATE t SET v = v + 1 WHERE id > ?'
BEGIN
EXECUTE bump USING @skip
ROLLBACK
EXECUTE bump USING @take
-- The statement is parsed with the settings and default database in effect at PREPARE.
PREPARE sums FROM 'SELECT SUM(v), MAX("name") FROM t'
SET @mode = @@sql_mode
SET sql_mode = 'ANSI_QUOTES'
EXECUTE sums
SET sql_mode = @mode
PREPARE setting FROM 'SET @copy = ?'
EXECUTE setting USING @name
SELECT CONCAT(@copy) = 'ARGER'
-- Binary strings are preserved.
SET @bytes = x'c3a9'
PREPARE bytes FROM 'UPDATE t SET raw = ?'
EXECUTE bytes USING @bytes
-- A variable keeps its characters in a session with a different character set.
SET NAMES latin1
SET @letter = _utf8mb4 x'C3A9'
SET @query = CONVERT('UPDATE t SET name = ''x'' WHERE id > 2' USING utf16)
PREPARE letters FROM 'UPDATE t SET name = ? WHERE id <= 2'
EXECUTE letters USING @letter
PREPARE letters FROM @query
EXECUTE letters
SET NAMES utf8mb4 COLLATE utf8mb4_general_ci
SELECT id, HEX(name) FROM t ORDER BY id
