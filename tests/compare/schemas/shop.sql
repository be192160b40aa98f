-- A shop schema sharded by customer, plus tables of every other placement, and views.

CREATE TABLE customers (id INT NOT NULL PRIMARY KEY, name VARCHAR(30) NOT NULL, city VARCHAR(20), credit DECIMAL(10,2),
  since DATE, KEY (city)) COMMENT 'shard by hash(id)';
CREATE TABLE orders (id INT NOT NULL, customer_id INT NOT NULL, total DECIMAL(10,2) NOT NULL, state ENUM('new','paid','sent') NOT NULL,
  placed DATETIME NOT NULL, note VARCHAR(40), PRIMARY KEY (customer_id, id)) COMMENT 'shard by hash(customer_id)';
CREATE TABLE visits (day DATE NOT NULL, customer_id INT NOT NULL, pages INT, PRIMARY KEY (day, customer_id))
  COMMENT 'shard by range(day) (partition a values less than (''2026-02-01'') on s1, partition b values less than (''2026-03-01'') on s2, partition c values less than (maxvalue) on s3)';
CREATE TABLE stores (region VARCHAR(10) COLLATE utf8mb4_general_ci NOT NULL, nr INT NOT NULL, area DOUBLE, PRIMARY KEY (region, nr))
  COMMENT 'shard by list(region) (partition a values in (''north'', ''east'') on s2, partition b default on s4)';
CREATE TABLE cities (name VARCHAR(20) NOT NULL PRIMARY KEY, country CHAR(2) NOT NULL) COMMENT 'shard by reference';
CREATE TABLE settings (name VARCHAR(20) NOT NULL PRIMARY KEY, value INT) COMMENT 'a single table';
CREATE TABLE empty_one (id INT NOT NULL PRIMARY KEY, v INT) COMMENT 'shard by hash(id)';

CREATE VIEW good AS SELECT id, name, city, credit FROM customers WHERE credit > 20;
CREATE VIEW good_named (nr, who, place) AS SELECT c.id, UPPER(c.name), t.country FROM customers c JOIN cities t ON t.name = c.city;
CREATE VIEW spent AS SELECT c.id, c.name, o.total, o.placed FROM customers c JOIN orders o ON o.customer_id = c.id;
CREATE VIEW towns AS SELECT name, country FROM cities WHERE country <> 'XX';
CREATE VIEW names_only AS SELECT name, city FROM customers;
CREATE VIEW by_city AS SELECT city, COUNT(*) AS people, SUM(credit) AS credit FROM customers GROUP BY city;
CREATE VIEW top AS SELECT id, credit FROM customers ORDER BY credit DESC, id LIMIT 7;
CREATE VIEW rich_towns AS SELECT b.city, b.people, t.country FROM by_city b JOIN towns t ON t.name = b.city WHERE b.people > 5;
CREATE VIEW with_setting AS SELECT c.id, s.value FROM customers c JOIN settings s ON s.value = c.id MOD 5;

INSERT INTO customers SELECT seq, CONCAT('name ', CRC32(CONCAT('n', seq)) MOD 40), ELT(1 + CRC32(CONCAT('c', seq)) MOD 6, 'Berlin', 'Bergen', 'Paris', 'Rome', 'Oslo', NULL),
  IF(seq MOD 11 = 0, NULL, (CRC32(CONCAT('r', seq)) MOD 10000) / 100), '2020-01-01' + INTERVAL CRC32(CONCAT('s', seq)) MOD 900 DAY FROM seq_1_to_90;
INSERT INTO orders SELECT o.seq, c.id, (CRC32(CONCAT('t', o.seq, c.id)) MOD 50000) / 100, ELT(1 + CRC32(CONCAT('s', o.seq, c.id)) MOD 3, 'new', 'paid', 'sent'),
  '2026-01-01' + INTERVAL CRC32(CONCAT('p', o.seq, c.id)) MOD 7000000 SECOND, IF(o.seq MOD 2 = 0, NULL, CONCAT('note ', c.id MOD 7))
  FROM customers c, seq_1_to_5 o WHERE o.seq <= c.id MOD 6;
INSERT INTO visits SELECT '2026-01-20' + INTERVAL d.seq DAY, c.id, NULLIF(CRC32(CONCAT('v', d.seq, c.id)) MOD 30, 5) FROM customers c, seq_0_to_60 d
  WHERE CRC32(CONCAT('x', d.seq, c.id)) MOD 12 = 0;
INSERT INTO stores SELECT ELT(1 + seq MOD 4, 'north', 'East', 'south', 'west'), seq, seq / 3 FROM seq_1_to_30;
INSERT INTO cities VALUES ('Berlin', 'DE'), ('Paris', 'FR'), ('Rome', 'IT'), ('Bonn', 'DE');
INSERT INTO settings VALUES ('a', 1), ('b', 2), ('c', NULL);

-- Simple queries, ORDER BY and LIMIT.
SELECT {{* // id, credit // name AS n, id // id + 1, UPPER(name)}} FROM customers {{ // WHERE credit > 50 // WHERE city = 'berlin' // WHERE id IN (3, 4, 70) // WHERE since < '2021-01-01' AND credit IS NOT NULL}} ORDER BY {{id // city, id // credit DESC, id // since, id DESC // name DESC, id}} {{ // LIMIT 5 // LIMIT 3, 4 // LIMIT 0}};
SELECT {{ // DISTINCT }} {{city // state, city // credit > 50}} FROM customers c JOIN orders o ON o.customer_id = c.id {{ // WHERE total > 200}};
SELECT c.name, o.total, o.state FROM customers c {{JOIN // LEFT JOIN}} orders o ON o.customer_id = c.id {{ // AND o.state = 'new'}} ORDER BY {{o.state, o.total, c.id // c.city, c.id, o.id // o.placed DESC, c.id, o.id}} {{ // LIMIT 10}};
SELECT SQL_CALC_FOUND_ROWS id FROM customers {{ // WHERE credit > 30}} ORDER BY id LIMIT {{3 // 10, 5}};
SELECT COUNT(*) FROM {{customers // orders // visits // stores // cities // empty_one // good // by_city // top // spent}} {{ // WHERE 1 = 0 // WHERE 1 = 1}};

-- GROUP BY and aggregates, alone and in expressions.
-- STD reads a column outside KEY (city): MariaDB 10.11 loses every group of STD ... HAVING a IS NOT NULL when it scans that index.
SELECT {{city // IFNULL(city, '-') // LOWER(city) // credit > 40 // YEAR(since)}} AS g, {{COUNT(*) // COUNT(credit) // SUM(credit) // AVG(credit) // MIN(name) // MAX(since) // COUNT(DISTINCT name) // BIT_XOR(id) // ROUND(AVG(credit), 2) // SUM(credit) / COUNT(*) // SUM(id) * 2 + 1 // IFNULL(SUM(credit), 0) // STD(id + LENGTH(name)) // VAR_POP(credit) // GROUP_CONCAT(id ORDER BY id) // MAX(credit) - MIN(credit) // CONCAT(COUNT(*), ' people') // COUNT(*) > 12 // SUM(credit > 50)}} AS a FROM customers {{ // WHERE id > 20 // WHERE id < 0}} GROUP BY g {{ORDER BY g // ORDER BY a, g // HAVING a IS NOT NULL ORDER BY g DESC}};
skipped on mysql: SELECT {{city // IFNULL(city, '-') // LOWER(city) // credit > 40 // YEAR(since)}} AS g, JSON_ARRAYAGG(id ORDER BY id) AS a FROM customers {{ // WHERE id > 20 // WHERE id < 0}} GROUP BY g {{ORDER BY g // ORDER BY a, g // HAVING a IS NOT NULL ORDER BY g DESC}};
SELECT {{COUNT(*) // SUM(total) // AVG(total) // MIN(placed), MAX(placed) // COUNT(DISTINCT customer_id) // COUNT(DISTINCT state, note) // SUM(total) / COUNT(*) // ROUND(SUM(total) * 1.19, 1) // MIN(state) // MAX(state) // MAX(note) // STDDEV_SAMP(total) // GROUP_CONCAT(DISTINCT state ORDER BY state SEPARATOR '/') // SUM(DISTINCT total) // AVG(DISTINCT customer_id) // COALESCE(MAX(total), 0) // SUM(IF(state = 'new', total, 0)) / SUM(total) // COUNT(*) + COUNT(note) // FLOOR(AVG(total)) // MIN(total) * MAX(total)}} FROM orders {{ // WHERE total > 100 // WHERE customer_id = 5 // WHERE customer_id IN (5, 11, 17) // WHERE state = 'none' // WHERE placed >= '2026-02-01'}};
SELECT state, COUNT(*) n, SUM(total) s FROM orders GROUP BY state {{ // HAVING n > 60 // HAVING SUM(total) / COUNT(*) > 240 // HAVING s > 1000 AND n < 90 // HAVING AVG(total) > 245 // HAVING MAX(total) > 499 // HAVING state <> 'new'}} ORDER BY {{state // n, state // SUM(total) / COUNT(*) // SUM(total) DESC // AVG(total), state}} {{ // LIMIT 2}};
error 1247 on mariadb: SELECT state, COUNT(*) n, SUM(total) s FROM orders GROUP BY state ORDER BY s / n;
SELECT customer_id, {{SUM(total) // COUNT(*), MAX(total) // ROUND(AVG(total))}} FROM orders GROUP BY customer_id {{ // HAVING COUNT(*) > 3}} ORDER BY {{customer_id // 2 DESC, customer_id}} {{ // LIMIT 6}};
SELECT city, credit > 50 AS rich, COUNT(*) FROM customers GROUP BY city, rich WITH ROLLUP;

-- Window functions, subqueries, CTEs, set operations, joins on columns other than the sharding key.
SELECT id, credit, {{RANK() OVER (ORDER BY credit) // ROW_NUMBER() OVER (ORDER BY credit, id) // SUM(credit) OVER (PARTITION BY city ORDER BY id) // LAG(id) OVER (ORDER BY id) // COUNT(*) OVER () // NTILE(4) OVER (ORDER BY id) // FIRST_VALUE(name) OVER (PARTITION BY city ORDER BY id)}} w FROM customers {{ // WHERE city = 'Paris'}} ORDER BY id;
SELECT id FROM customers c WHERE {{EXISTS (SELECT 1 FROM orders o WHERE o.customer_id = c.id AND total > 300) // id IN (SELECT customer_id FROM visits WHERE pages > 25) // credit > (SELECT AVG(credit) FROM customers) // credit >= ALL (SELECT credit FROM customers x WHERE x.city = c.city AND credit IS NOT NULL) // NOT EXISTS (SELECT 1 FROM visits v WHERE v.customer_id = c.id) // city IN (SELECT name FROM cities WHERE country = 'DE') // id = (SELECT MAX(customer_id) FROM orders)}} ORDER BY id;
SELECT id, (SELECT {{COUNT(*) // SUM(total) // MAX(placed)}} FROM orders o WHERE o.customer_id = c.id) x FROM customers c {{ // WHERE c.id < 10}} ORDER BY id;
SELECT c.name, v.day, v.pages FROM customers c JOIN visits v ON v.customer_id = c.id WHERE v.day {{= '2026-02-10' // > '2026-03-15' // BETWEEN '2026-01-30' AND '2026-02-02'}} ORDER BY v.day, c.id;
SELECT {{city FROM customers // name FROM cities // note FROM orders}} {{UNION // UNION ALL // EXCEPT // INTERSECT}} SELECT {{name FROM cities // region FROM stores // city FROM good}};
WITH t AS (SELECT customer_id, SUM(total) s FROM orders GROUP BY customer_id) SELECT {{COUNT(*) // MAX(s) // AVG(s)}} FROM t {{ // WHERE s > 300 // JOIN customers c ON c.id = t.customer_id AND c.city = 'Rome'}};
WITH RECURSIVE n AS (SELECT 1 AS i UNION ALL SELECT i + 1 FROM n WHERE i < 5) SELECT i, COUNT(c.id) FROM n LEFT JOIN customers c ON c.id MOD 5 = i GROUP BY i ORDER BY i;
SELECT s.name, s.value, c.name FROM settings s {{JOIN // LEFT JOIN}} customers c ON c.id = s.value ORDER BY s.name;
SELECT region, COUNT(*), ROUND(SUM(area), 3) FROM stores {{ // WHERE region = 'NORTH' // WHERE region IN ('east', 'west')}} GROUP BY region ORDER BY region;

-- Views.
SELECT {{* // id, name // COUNT(*) // MAX(credit), MIN(city)}} FROM good {{ // WHERE id = 7 // WHERE city = 'Paris' // WHERE credit > 60}};
SELECT {{nr, who // place, nr}} FROM good_named {{ // WHERE nr = 12 // WHERE place = 'DE'}} ORDER BY nr {{ // LIMIT 3}};
SELECT {{name, SUM(total) AS s FROM spent // id, COUNT(*) AS s FROM spent WHERE total > 50}} GROUP BY 1 ORDER BY s, 1;
SELECT g.id, o.total FROM good g JOIN orders o ON o.customer_id = g.id {{ // WHERE g.id = 5 // WHERE o.total > 400}} ORDER BY g.id, o.id;
SELECT t.name, t.country, COUNT(c.id) FROM towns t LEFT JOIN customers c ON c.city = t.name GROUP BY t.name, t.country ORDER BY t.name;
SELECT DISTINCT city FROM names_only ORDER BY city;
SELECT {{* // city, people // SUM(people)}} FROM by_city {{ // WHERE city = 'Paris' // WHERE people > 10}};
SELECT * FROM {{top // rich_towns}} {{ // LIMIT 100}};
SELECT id + 0, value + 0 FROM with_setting;
SELECT COUNT(*) FROM orders WHERE placed < {{NOW() // CURRENT_TIMESTAMP // CURDATE() + INTERVAL 9 YEAR}};
CHECKSUM TABLE {{customers // orders // customers, cities // customers, nowhere}};
SELECT c.name, t.credit FROM top t JOIN customers c ON c.id = t.id ORDER BY t.credit DESC, c.id;
SELECT a.city, a.people, b.id FROM by_city a, top b WHERE a.credit > b.credit * {{5 // 9}} ORDER BY a.city, b.id;
SELECT id, RANK() OVER (ORDER BY credit DESC) r FROM good ORDER BY r, id;
