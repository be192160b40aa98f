-- CREATE TABLE with a query that does not begin with SELECT, and tables of unusual shapes on copies.
CREATE TABLE t (id INT NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6)
CREATE TABLE twice ((SELECT * FROM t))
SELECT * FROM twice ORDER BY id
CREATE TABLE named (WITH w AS (SELECT * FROM t) SELECT * FROM w)
SELECT * FROM named ORDER BY id
CREATE TABLE hidden (n INT NOT NULL AUTO_INCREMENT INVISIBLE PRIMARY KEY, k INT NOT NULL, e ENUM('a AUTO_INCREMENT', 'b')) COMMENT 'shard by hash(k)'
INSERT INTO hidden (k, e) VALUES (1, 1), (2, 2), (3, 1)
UPDATE hidden SET k = k + 1
SELECT k, e, ROW_NUMBER() OVER (ORDER BY k) FROM hidden ORDER BY k
