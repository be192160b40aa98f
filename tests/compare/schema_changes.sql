-- Schema changes that affect the session's own connections.
CREATE TABLE one (id INT PRIMARY KEY, n INT)
CREATE TABLE many (id INT PRIMARY KEY, n INT) COMMENT 'shard by hash(id)'
CREATE TABLE other (id INT PRIMARY KEY) COMMENT 'shard by hash(id)'
CREATE TABLE same (id INT PRIMARY KEY, n INT) COMMENT 'shard by reference'
INSERT INTO many VALUES (1, 1), (2, 2), (3, 3), (4, 4)
differs on postgres: ANALYZE TABLE many, same
differs on postgres: CHECK TABLE many, same
differs on postgres: OPTIMIZE TABLE many
-- Tables of all placements in one statement, and nonexistent tables.
INSERT INTO one VALUES (1, 1)
INSERT INTO same VALUES (1, 2)
CREATE VIEW seen AS SELECT id FROM many
refused on postgres: CHECKSUM TABLE one, many, same
refused on postgres: CHECKSUM TABLE many /*!50000 , one */
refused on postgres: CHECKSUM TABLE many, nowhere, schema_changes.one, seen, `other` EXTENDED;
SHOW WARNINGS
refused on postgres: CHECKSUM TABLE nowhere, many QUICK
refused on postgres: error 1066: CHECKSUM TABLE many, one, many
differs on postgres: CHECK TABLE many, nowhere, one, seen, same FAST QUICK
differs on postgres: ANALYZE LOCAL TABLE nowhere, many, one
differs on postgres: OPTIMIZE TABLES one, many, nowhere
differs on postgres: REPAIR TABLE many, one
DROP VIEW seen

-- Mode `compensating` refuses DDL under LOCK TABLES, with error 1192.
skipped on compensating: refused on postgres: LOCK TABLES one WRITE, many WRITE, same WRITE
ALTER TABLE one ADD m INT NOT NULL DEFAULT 3, MODIFY n BIGINT
ALTER TABLE many ADD m INT DEFAULT 7
skipped on postgres, compensating: error 1100: ALTER TABLE other ADD m INT
CREATE INDEX by_m ON many (m)
INSERT INTO many VALUES (5, 5, 5), (6, 6, 6), (7, 7, 7)
SELECT * FROM many ORDER BY id
refused on postgres: CHECKSUM TABLE many
DROP INDEX by_m ON many
TRUNCATE TABLE many
DROP TABLE same
CREATE TEMPORARY TABLE mine (id INT PRIMARY KEY, w VARCHAR(9))
UNLOCK TABLES
-- The session keeps the connection that held the locks.
INSERT INTO many VALUES (1, 1, 1), (2, 2, 2), (3, 3, 3), (4, 4, 4)
SELECT * FROM many ORDER BY id
SHOW CREATE TABLE one
DROP TEMPORARY TABLE mine

skipped on mysql: SET STATEMENT max_statement_time = 60 FOR CREATE PROCEDURE two() BEGIN DO 1; SELECT @@lock_wait_timeout = 7; END
skipped on mysql: SET STATEMENT lock_wait_timeout = 7 FOR CALL two()
skipped on mysql: CALL two()
skipped on mysql: SET STATEMENT foreign_key_checks = 0 FOR CREATE TABLE child (id INT PRIMARY KEY REFERENCES later (id))
skipped on mysql: SET STATEMENT max_statement_time = 60 FOR SHOW TABLES
skipped on mysql: SET STATEMENT max_statement_time = 60 FOR BEGIN
skipped on mysql: SET STATEMENT max_statement_time = 60 FOR COMMIT

skipped on mysql: CREATE SEQUENCE numbers
skipped on mysql: RENAME TABLE numbers TO figures
skipped on mysql: DO NEXTVAL(figures)
skipped on mysql: DROP TABLE figures

-- Per-row counters and generators continue across all shards.
skipped on mysql: SELECT id, ROWNUM() FROM many
SELECT id, RAND(7) FROM many
skipped on mysql: UPDATE many SET n = ROWNUM()
skipped on mysql: DELETE FROM many WHERE ROWNUM() <= 1
SELECT * FROM many ORDER BY id

SELECT SQL_CALC_FOUND_ROWS id INTO @first FROM many ORDER BY id LIMIT 1
SET @counted = FOUND_ROWS()
skipped on mysql: SELECT id FROM many ORDER BY id OFFSET 1 ROWS FETCH FIRST 1 ROWS ONLY
SET @skipped = FOUND_ROWS()
SELECT @counted, @skipped
