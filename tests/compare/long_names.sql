-- Maximum-length names that differ only in their last character or their database.
CREATE DATABASE long_names_too
CREATE TABLE ttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttta (id INT PRIMARY KEY, cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc INT) COMMENT 'shard by hash(id)'
INSERT INTO ttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttta VALUES (1, 2), (2, 3), (3, 4), (4, 1), (5, 9)
CREATE TABLE tttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttb (id INT PRIMARY KEY, cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc INT) COMMENT 'shard by hash(id)'
INSERT INTO tttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttb VALUES (1, 2), (2, 3), (3, 4), (4, 1), (5, 9)
UPDATE ttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttta x JOIN tttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttb y ON y.id = x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc SET x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc = 3, y.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc = 4 WHERE x.id < 3
SELECT x.id, y.id FROM ttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttta x JOIN tttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttb y ON y.id = x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc ORDER BY 1, 2 /* any plan */
SELECT COALESCE(SUM(cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc), 0) FROM ttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttta UNION ALL SELECT COALESCE(SUM(cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc), 0) FROM tttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttb
DELETE x, y FROM ttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttta x JOIN tttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttb y ON y.id = x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc WHERE x.id = 1
skipped on mysql: DELETE FROM ttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttta ORDER BY cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc, id LIMIT 1 RETURNING id
SELECT * FROM ttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttta ORDER BY cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc, id
SELECT * FROM tttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttttb ORDER BY cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc, id
CREATE TABLE éééééééééééééééééééééééééééééééééééééééa (id INT PRIMARY KEY, cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc INT) COMMENT 'shard by hash(id)'
INSERT INTO éééééééééééééééééééééééééééééééééééééééa VALUES (1, 2), (2, 3), (3, 4), (4, 1), (5, 9)
CREATE TABLE éééééééééééééééééééééééééééééééééééééééb (id INT PRIMARY KEY, cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc INT) COMMENT 'shard by hash(id)'
INSERT INTO éééééééééééééééééééééééééééééééééééééééb VALUES (1, 2), (2, 3), (3, 4), (4, 1), (5, 9)
UPDATE éééééééééééééééééééééééééééééééééééééééa x JOIN éééééééééééééééééééééééééééééééééééééééb y ON y.id = x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc SET x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc = 3, y.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc = 4 WHERE x.id < 3
SELECT x.id, y.id FROM éééééééééééééééééééééééééééééééééééééééa x JOIN éééééééééééééééééééééééééééééééééééééééb y ON y.id = x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc ORDER BY 1, 2 /* any plan */
SELECT COALESCE(SUM(cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc), 0) FROM éééééééééééééééééééééééééééééééééééééééa UNION ALL SELECT COALESCE(SUM(cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc), 0) FROM éééééééééééééééééééééééééééééééééééééééb
DELETE x, y FROM éééééééééééééééééééééééééééééééééééééééa x JOIN éééééééééééééééééééééééééééééééééééééééb y ON y.id = x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc WHERE x.id = 1
skipped on mysql: DELETE FROM éééééééééééééééééééééééééééééééééééééééa ORDER BY cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc, id LIMIT 1 RETURNING id
SELECT * FROM éééééééééééééééééééééééééééééééééééééééa ORDER BY cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc, id
SELECT * FROM éééééééééééééééééééééééééééééééééééééééb ORDER BY cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc, id
CREATE TABLE same (id INT PRIMARY KEY, cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc INT) COMMENT 'shard by hash(id)'
INSERT INTO same VALUES (1, 2), (2, 3), (3, 4), (4, 1), (5, 9)
CREATE TABLE long_names_too.same (id INT PRIMARY KEY, cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc INT) COMMENT 'shard by hash(id)'
INSERT INTO long_names_too.same VALUES (1, 2), (2, 3), (3, 4), (4, 1), (5, 9)
UPDATE same x JOIN long_names_too.same y ON y.id = x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc SET x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc = 3, y.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc = 4 WHERE x.id < 3
SELECT x.id, y.id FROM same x JOIN long_names_too.same y ON y.id = x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc ORDER BY 1, 2 /* any plan */
SELECT COALESCE(SUM(cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc), 0) FROM same UNION ALL SELECT COALESCE(SUM(cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc), 0) FROM long_names_too.same
DELETE x, y FROM same x JOIN long_names_too.same y ON y.id = x.cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc WHERE x.id = 1
skipped on mysql: DELETE FROM same ORDER BY cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc, id LIMIT 1 RETURNING id
SELECT * FROM same ORDER BY cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc, id
SELECT * FROM long_names_too.same ORDER BY cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc, id
