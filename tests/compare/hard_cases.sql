-- Statements that sharding proxies often reject or get wrong. Each succeeds on a single server, and the proxy must return the same result.
-- reads: cross-shard
CREATE TABLE customer (id INT NOT NULL PRIMARY KEY, name VARCHAR(20) NOT NULL, city INT, boss INT, tags JSON) COMMENT 'shard by hash(id)'
CREATE TABLE orders (id INT NOT NULL PRIMARY KEY, buyer INT, total DECIMAL(10,2), qty INT, state ENUM('new', 'paid', 'gone'), day DATE) COMMENT 'shard by hash(id)'
CREATE TABLE lonely (id INT NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'
CREATE TABLE word (w VARCHAR(10) COLLATE utf8mb4_general_ci NOT NULL PRIMARY KEY, n INT) COMMENT 'shard by hash(w)'
CREATE TABLE city (id INT NOT NULL PRIMARY KEY, name VARCHAR(20)) COMMENT 'shard by reference'
CREATE TABLE note (id INT NOT NULL PRIMARY KEY, buyer INT, body VARCHAR(20))
INSERT INTO customer SELECT seq, CONCAT(ELT(1 + seq MOD 4, 'anna', 'Bert', 'Émile', 'zoë'), seq), NULLIF(seq MOD 5, 0), NULLIF(seq DIV 2, 0), JSON_ARRAY(seq, seq MOD 3) FROM seq_1_to_16
INSERT INTO orders SELECT seq, NULLIF(seq * 5 MOD 13, 0), seq * 37 MOD 101 / 4, NULLIF(seq MOD 6, 0), 1 + seq MOD 3, '2026-01-01' + INTERVAL seq * 5 DAY FROM seq_1_to_40
INSERT INTO lonely VALUES (1, 5)
INSERT INTO word VALUES ('a', 1), ('B', 2), ('c', 3), ('D', 4), ('e', 5), ('_', 6)
INSERT INTO city VALUES (1, 'Oslo'), (2, 'Lima'), (3, 'Kyiv'), (7, 'Pune')
INSERT INTO note VALUES (1, 3, 'calls'), (2, 5, 'writes'), (3, 99, 'unknown')
-- Joins on columns other than the sharding key.
SELECT c.name, o.id FROM customer c JOIN orders o ON o.buyer = c.id ORDER BY o.id /* any plan */
SELECT COUNT(*) FROM customer c JOIN orders o ON o.buyer = c.id
SELECT COUNT(*), COUNT(o.id) FROM customer c LEFT JOIN orders o ON o.buyer = c.id
SELECT COUNT(*) FROM customer c RIGHT JOIN orders o ON o.buyer = c.id WHERE c.id IS NULL
SELECT c.city, SUM(o.total), COUNT(DISTINCT c.id) FROM customer c JOIN orders o ON o.buyer = c.id GROUP BY c.city
SELECT COUNT(*), SUM(total) FROM orders NATURAL JOIN note
SELECT COUNT(*), MAX(body) FROM orders JOIN note USING (buyer)
SELECT STRAIGHT_JOIN COUNT(*) FROM orders o STRAIGHT_JOIN customer c ON c.city = o.qty
SELECT COUNT(*) FROM customer a JOIN customer b ON a.city < b.city
SELECT COUNT(*) FROM customer, orders
SELECT c.id, b.name FROM customer c LEFT JOIN customer b ON b.id = c.boss ORDER BY c.id
SELECT y.name, COUNT(c.id) FROM city y LEFT JOIN customer c ON c.city = y.id GROUP BY y.name
SELECT c.id, o.id FROM customer c LEFT JOIN orders o ON o.id = (SELECT MAX(id) FROM orders WHERE buyer = c.id) ORDER BY c.id
SELECT SUM(j.tag) FROM customer, JSON_TABLE(tags, '$[*]' COLUMNS (tag INT PATH '$')) j
-- Subqueries.
SELECT id, (SELECT COUNT(*) FROM orders WHERE buyer = c.id) FROM customer c ORDER BY id
SELECT id FROM orders o WHERE total > (SELECT AVG(total) FROM orders WHERE buyer = o.buyer) ORDER BY id
SELECT id FROM orders WHERE total > (SELECT AVG(total) FROM orders) ORDER BY id
SELECT id FROM customer c WHERE NOT EXISTS (SELECT 1 FROM orders WHERE buyer = c.id) ORDER BY id
SELECT COUNT(*) FROM customer WHERE id NOT IN (SELECT buyer FROM orders)
SELECT COUNT(*) FROM orders WHERE qty >= ALL (SELECT city FROM customer WHERE city IS NOT NULL)
SELECT COUNT(*) FROM orders WHERE qty < ANY (SELECT city FROM customer)
SELECT COUNT(*) FROM orders WHERE buyer = SOME (SELECT boss FROM customer)
SELECT COUNT(*) FROM customer WHERE city = 1 OR id IN (SELECT buyer FROM orders WHERE total > 20)
SELECT COUNT(*) FROM orders WHERE (buyer, qty) IN (SELECT id, city FROM customer)
SELECT id FROM orders WHERE (buyer, qty) = (SELECT boss, city FROM customer WHERE id = 11) ORDER BY id
SELECT COUNT(*) FROM orders GROUP BY (SELECT city FROM customer WHERE id = buyer) ORDER BY 1
SELECT buyer FROM orders GROUP BY buyer HAVING SUM(total) > (SELECT MAX(total) FROM orders)
SELECT id FROM customer c ORDER BY (SELECT SUM(total) FROM orders WHERE buyer = c.id), id
SELECT n, buyer FROM (SELECT buyer, COUNT(*) AS n FROM orders GROUP BY buyer) x WHERE n > 3 ORDER BY buyer
SELECT COUNT(*) FROM (SELECT id FROM orders ORDER BY total, id LIMIT 7) x
SELECT MAX(n), MIN(m) FROM (SELECT COUNT(*) AS n, MIN(v) AS m FROM lonely) x
-- Aggregates.
SELECT COUNT(*), SUM(v), AVG(v), MIN(v), MAX(v) FROM lonely
SELECT COUNT(*), SUM(total), AVG(total) FROM orders WHERE total < 0
SELECT AVG(qty), AVG(total) FROM orders
SELECT COUNT(DISTINCT buyer), COUNT(DISTINCT qty), SUM(DISTINCT qty) FROM orders
SELECT COUNT(DISTINCT buyer, qty) FROM orders
SELECT state, COUNT(DISTINCT qty), AVG(DISTINCT qty), COUNT(*) FROM orders GROUP BY state
SELECT GROUP_CONCAT(DISTINCT qty ORDER BY qty DESC SEPARATOR '-') FROM orders
SELECT state, GROUP_CONCAT(id, ':', qty ORDER BY id) FROM orders GROUP BY state
skipped on mysql: SELECT JSON_ARRAYAGG(id ORDER BY id) FROM customer
SELECT STDDEV_POP(total), VAR_SAMP(qty) FROM orders
SELECT BIT_AND(qty), BIT_OR(qty), BIT_XOR(id) FROM orders
SELECT DATE_FORMAT(MAX(day), '%Y/%m'), ROUND(MAX(total)) FROM orders
SELECT IFNULL(SUM(total), 0) FROM orders WHERE buyer = 99
SELECT SUM(total) / COUNT(*), MAX(total) - MIN(total) FROM orders
error 1140 on mysql: SELECT id, COUNT(*) FROM orders
error 1055 on mysql: SELECT buyer, day, SUM(total) FROM orders GROUP BY buyer
SELECT state, qty, SUM(total) FROM orders GROUP BY state, qty WITH ROLLUP
SELECT buyer FROM orders GROUP BY buyer HAVING COUNT(*) > 2 AND AVG(total) > 12
SELECT MONTH(day), COUNT(*) FROM orders GROUP BY 1 ORDER BY 2 DESC, 1
SELECT buyer, SUM(total) FROM orders GROUP BY buyer ORDER BY SUM(total) DESC, buyer LIMIT 3
SELECT MIN(name), MAX(name) FROM customer
-- Window functions.
SELECT id, ROW_NUMBER() OVER (ORDER BY total, id) FROM orders ORDER BY id
SELECT id, SUM(total) OVER (PARTITION BY buyer ORDER BY id), LAG(qty) OVER (ORDER BY id) FROM orders ORDER BY id
SELECT id, COUNT(*) OVER () FROM orders WHERE id = 3
SELECT buyer, RANK() OVER (ORDER BY SUM(total)) FROM orders GROUP BY buyer ORDER BY buyer
-- CTEs.
WITH big AS (SELECT buyer, SUM(total) AS s FROM orders GROUP BY buyer) SELECT COUNT(*) FROM big a JOIN big b ON a.s < b.s
WITH RECURSIVE up AS (SELECT id, boss FROM customer WHERE id = 15 UNION ALL SELECT c.id, c.boss FROM customer c JOIN up ON c.id = up.boss) SELECT SUM(id) FROM up
WITH orders AS (SELECT city FROM customer) SELECT COUNT(*), SUM(city) FROM orders
-- Set operations.
SELECT buyer FROM orders UNION SELECT boss FROM customer ORDER BY 1
SELECT id FROM orders UNION ALL SELECT id FROM customer ORDER BY id DESC LIMIT 22, 6
SELECT qty FROM orders UNION ALL (SELECT city FROM customer UNION SELECT id FROM city) ORDER BY 1
(SELECT id FROM orders ORDER BY total, id LIMIT 2) UNION (SELECT id FROM customer ORDER BY name LIMIT 2) ORDER BY id
SELECT buyer FROM orders INTERSECT SELECT boss FROM customer ORDER BY 1
SELECT id FROM customer EXCEPT SELECT buyer FROM orders ORDER BY 1
SELECT COUNT(*) FROM orders UNION ALL SELECT COUNT(*) FROM note
-- ORDER BY, LIMIT, and rows per key.
SELECT id FROM orders ORDER BY total * qty DESC, id
SELECT id FROM customer ORDER BY name
SELECT id FROM customer ORDER BY REVERSE(name) LIMIT 5
SELECT id FROM orders ORDER BY state, qty DESC, id LIMIT 30, 5
SELECT DISTINCT qty, state FROM orders ORDER BY 2, 1
SELECT w FROM word ORDER BY w
SELECT n FROM word WHERE w IN ('A', 'b', 'd ') ORDER BY n
SELECT id FROM orders WHERE id IN (1, 2, 3, 4, 5, 6) ORDER BY id
SELECT SQL_CALC_FOUND_ROWS id FROM orders ORDER BY id LIMIT 3
sorted: SELECT FOUND_ROWS()
SELECT id FROM orders WHERE qty = 2 ORDER BY id FOR UPDATE
-- Views.
CREATE VIEW spent AS SELECT c.city, SUM(o.total) AS total FROM customer c JOIN orders o ON o.buyer = c.id GROUP BY c.city
SELECT SUM(total), COUNT(*) FROM spent WHERE city > 1
-- DML.
UPDATE orders SET qty = qty + 1 WHERE total * 2 > 30
UPDATE orders SET state = 'gone' ORDER BY total DESC, id LIMIT 4
UPDATE orders o JOIN customer c ON c.id = o.buyer SET o.qty = c.city WHERE c.boss = 2
UPDATE customer c SET city = (SELECT MAX(qty) FROM orders WHERE buyer = c.id) WHERE id < 6
UPDATE orders SET id = id + 100 WHERE buyer = 5
DELETE FROM orders ORDER BY day LIMIT 3
DELETE FROM orders WHERE buyer IN (SELECT id FROM customer WHERE city = 4)
DELETE FROM orders WHERE buyer IN (WITH noted AS (SELECT buyer FROM note) SELECT buyer FROM noted WHERE buyer < 4)
DELETE o FROM orders o JOIN customer c ON c.id = o.buyer WHERE c.name LIKE 'zo%'
INSERT INTO lonely SELECT buyer + 10, COUNT(*) FROM orders WHERE buyer IS NOT NULL GROUP BY buyer
INSERT IGNORE INTO lonely SELECT id, city FROM customer
INSERT INTO lonely VALUES (50, (SELECT MAX(qty) FROM orders))
REPLACE INTO lonely VALUES (1, 9), (2, 9), (60, 9)
INSERT INTO lonely VALUES (1, 1), (3, 1), (61, 1) ON DUPLICATE KEY UPDATE id = VALUES(id), v = v + VALUES(v)
SELECT * FROM orders ORDER BY id
SELECT * FROM customer ORDER BY id
SELECT * FROM lonely ORDER BY id
