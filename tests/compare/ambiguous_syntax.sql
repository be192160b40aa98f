-- Ambiguous keywords and identifiers, and values that are not constants.
CREATE TABLE t (id INT PRIMARY KEY, a INT, `returning` INT DEFAULT 0) COMMENT 'shard by hash(id)'
CREATE TABLE o (id INT PRIMARY KEY)
INSERT INTO t (id, a) VALUES (0, 8), (1, 7), (2, 6), (3, 5), (4, 4), (5, 3), (6, 2), (7, 1), (8, 0)
INSERT INTO o VALUES (1), (2), (3)
skipped on mysql: SET STATEMENT max_statement_time = LENGTH(SUBSTRING('999999999' FROM 1 FOR (9))) FOR SELECT COUNT(*) FROM t
SET @n = 1000
skipped on mysql: SET STATEMENT timestamp = @n FOR SELECT UNIX_TIMESTAMP() FROM o LIMIT 1
INSERT INTO t (id, a) VALUES (1, 0), (2, 0), (3, 0) ON DUPLICATE KEY UPDATE a = t.returning, `returning` = 5
SELECT * FROM t ORDER BY id
SELECT id FROM t ORDER BY -(-1) DESC LIMIT 3
SELECT id FROM t ORDER BY - -1 DESC LIMIT 3
SELECT NAME_CONST('a', 1), id FROM t ORDER BY a, id
CREATE TABLE É (id INT PRIMARY KEY) COMMENT 'shard by hash(id)'
INSERT INTO É VALUES (1), (2), (3), (4), (5)
refused on mysql: WITH é AS (SELECT 1 id) SELECT COUNT(*) FROM É
BEGIN
UPDATE t SET a = 1
SAVEPOINT savepoint
UPDATE t SET a = 2
skipped on mysql: ROLLBACK TO savepoint
skipped on mariadb: ROLLBACK TO SAVEPOINT savepoint
SELECT SUM(a) FROM t
COMMIT
refused on postgres: PREPARE s FROM 'SELECT SQL_CALC_FOUND_ROWS * FROM o LIMIT 1'
refused on postgres: EXECUTE s
SELECT FOUND_ROWS()
PREPARE s FROM 'SELECT LAST_INSERT_ID(55)'
EXECUTE s
SELECT LAST_INSERT_ID()
DEALLOCATE PREPARE s
SET @a = 1 /*! + 1 */
SET @b = (SELECT MAX(id) FROM t) /*!50000 + 1 */
SELECT @a, @b
SELECT id FROM t ORDER BY id LIMIT 2 /*!,3*/
SELECT /*!40001 SQL_NO_CACHE */ id, id /*! + 1 */ FROM t /*! ORDER BY id DESC */ LIMIT 2
SELECT id, 1 /*!50000 + id*/ + 2 FROM t ORDER BY id LIMIT 2
SET @u = CURRENT_USER
SELECT @u = CURRENT_USER
skipped on mysql: SET NAMES utf8mb4 COLLATE DEFAULT
CREATE TABLE c (id INT PRIMARY KEY, city VARCHAR(9) CHARSET utf8mb4) COMMENT 'shard by hash(id)'
INSERT INTO c VALUES (1, 'Köln'), (2, 'Köln'), (3, 'Bonn'), (4, 'Köln')
CREATE VIEW vk AS SELECT COUNT(*) n, HEX(MAX('é')) h FROM c WHERE city = 'Köln'
SET CHAR SET latin1
SELECT @@character_set_client
SET NAMES latin1
SELECT n, h FROM vk
