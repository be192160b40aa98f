-- Tables created from objects that exist on only one connection.
SET @i = 0
refused on postgres: CREATE TABLE counted AS SELECT @i := @i + 1 AS i FROM (SELECT 1 UNION SELECT 2) two
skipped on postgres: SELECT @i, i FROM counted
CREATE TEMPORARY TABLE own (id INT PRIMARY KEY, w VARCHAR(9))
INSERT INTO own VALUES (1, 'a'), (2, 'b'), (3, 'b')
refused on postgres: CREATE TABLE kept (n INT AUTO_INCREMENT PRIMARY KEY, twice INT AS (id * 2)) SELECT * FROM own
SELECT LAST_INSERT_ID()
skipped on postgres: SELECT * FROM kept
refused on postgres: error 1062: CREATE TABLE failed (UNIQUE (w)) SELECT * FROM own
error 1146: SELECT * FROM failed
SET autocommit = 0
refused on postgres: CREATE TABLE IF NOT EXISTS fewer (UNIQUE (w)) IGNORE SELECT * FROM temporary.own
differs on mysql: SHOW WARNINGS
ROLLBACK
-- The default collation of the MySQL 9 build is not that of its character set.
skipped on postgres: differs on mysql-9: SHOW CREATE TABLE fewer
skipped on postgres: SELECT * FROM fewer
