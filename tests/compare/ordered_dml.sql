-- Staged UPDATE and DELETE where unique and foreign keys require the ORDER BY order.
-- mark: skipped on postgres
CREATE TABLE ranks (k INT NOT NULL, id INT NOT NULL, pos INT, down INT AS (-id) VIRTUAL, PRIMARY KEY (k, id), UNIQUE KEY (k, pos)) COMMENT 'shard by hash(k)'
CREATE TABLE notes (k INT NOT NULL, id INT NOT NULL, of_rank INT, PRIMARY KEY (k, id), FOREIGN KEY (k, of_rank) REFERENCES ranks (k, id)) COMMENT 'shard by hash(k)'
INSERT INTO ranks (k, id, pos) SELECT a.seq, b.seq, b.seq FROM seq_1_to_6 a, seq_1_to_4 b
INSERT INTO notes SELECT k, id, id FROM ranks WHERE id < 3
UPDATE ranks SET pos = pos + 1 ORDER BY pos DESC LIMIT 100
UPDATE ranks r SET pos = pos + 1 WHERE k <= (SELECT MAX(k) FROM notes) ORDER BY r.down, k DESC
UPDATE ranks SET pos = pos - 1 ORDER BY id LIMIT 12
SELECT * FROM ranks ORDER BY k, id
-- Child rows are deleted before their parent rows
DELETE n, r FROM notes n STRAIGHT_JOIN ranks r ON r.k = n.k AND r.id = n.of_rank WHERE n.id = 1 AND n.k < (SELECT MAX(seq) FROM seq_1_to_4)
SELECT * FROM ranks ORDER BY k, id
-- Each row references the previous row
CREATE TABLE tree (k INT NOT NULL, id INT NOT NULL, up INT, PRIMARY KEY (k, id), CONSTRAINT upward FOREIGN KEY (k, up) REFERENCES tree (k, id)) COMMENT 'shard by hash(k)'
INSERT INTO tree SELECT a.seq, b.seq, NULLIF(b.seq - 1, 0) FROM seq_1_to_6 a, seq_1_to_9 b ORDER BY 1, 2
DELETE FROM tree ORDER BY id DESC, k LIMIT 15
DELETE FROM tree WHERE id > (SELECT MAX(id) + 2 FROM notes) ORDER BY id DESC
differs on mysql-8.0: error 1451: DELETE FROM tree ORDER BY id, k LIMIT 100
DELETE FROM tree ORDER BY -id, k LIMIT 1
skipped on mysql: DELETE FROM tree ORDER BY k DESC, id DESC LIMIT 6 RETURNING k, id
SELECT * FROM tree ORDER BY k, id
-- Each row references the next: primary key order would succeed, the statement's order does not
CREATE TABLE chain (k INT NOT NULL, id INT NOT NULL, next INT, PRIMARY KEY (k, id), CONSTRAINT onward FOREIGN KEY (k, next) REFERENCES chain (k, id)) COMMENT 'shard by hash(k)'
INSERT INTO chain VALUES (1, 2, NULL), (1, 1, 2), (2, 2, NULL), (2, 1, 2), (3, 2, NULL), (3, 1, 2)
differs on mysql-8.0: error 1451: DELETE FROM chain ORDER BY id DESC LIMIT 100
SELECT * FROM chain ORDER BY k, id
-- Rows deleted by a cascade do not count as affected. With LIMIT, a server would go on to other rows
CREATE TABLE falls (k INT NOT NULL, id INT NOT NULL, up INT, PRIMARY KEY (k, id), FOREIGN KEY (k, up) REFERENCES falls (k, id) ON DELETE CASCADE) COMMENT 'shard by hash(k)'
INSERT INTO falls SELECT a.seq, b.seq, NULLIF(b.seq - 1, 0) FROM seq_1_to_20 a, seq_1_to_3 b ORDER BY 1, 2
refused: DELETE FROM falls WHERE k > 2 ORDER BY k, id LIMIT 5
SELECT * FROM falls ORDER BY k, id
DELETE FROM falls ORDER BY k DESC, id DESC LIMIT 4
BEGIN
refused: DELETE FROM falls WHERE k > 16 ORDER BY id LIMIT 100
SELECT * FROM falls ORDER BY k, id
ROLLBACK
refused on compensating: DELETE FROM falls WHERE k > (SELECT MAX(k) + 10 FROM tree) ORDER BY id
refused: DELETE FROM falls WHERE k > 2 ORDER BY k DESC, id LIMIT 2
SELECT * FROM falls ORDER BY k, id
