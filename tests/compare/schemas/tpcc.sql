-- TPC-C sharded by warehouse: its five transactions, their reads with other values, and its consistency conditions.

CREATE TABLE warehouse (w_id INT NOT NULL PRIMARY KEY, w_name VARCHAR(10), w_tax DECIMAL(4,4), w_ytd DECIMAL(12,2))
  COMMENT 'shard by hash(w_id)';
CREATE TABLE district (d_id INT NOT NULL, d_w_id INT NOT NULL, d_name VARCHAR(10), d_tax DECIMAL(4,4), d_ytd DECIMAL(12,2),
  d_next_o_id INT, PRIMARY KEY (d_w_id, d_id)) COMMENT 'shard by hash(d_w_id)';
CREATE TABLE customer (c_id INT NOT NULL, c_d_id INT NOT NULL, c_w_id INT NOT NULL, c_first VARCHAR(16), c_middle CHAR(2),
  c_last VARCHAR(16), c_credit CHAR(2), c_discount DECIMAL(4,4), c_balance DECIMAL(12,2), c_data TEXT,
  PRIMARY KEY (c_w_id, c_d_id, c_id), KEY (c_w_id, c_d_id, c_last, c_first)) COMMENT 'shard by hash(c_w_id)';
CREATE TABLE orders (o_id INT NOT NULL, o_d_id INT NOT NULL, o_w_id INT NOT NULL, o_c_id INT, o_entry_d DATETIME,
  o_carrier_id INT, o_ol_cnt INT, PRIMARY KEY (o_w_id, o_d_id, o_id)) COMMENT 'shard by hash(o_w_id)';
CREATE TABLE new_order (no_o_id INT NOT NULL, no_d_id INT NOT NULL, no_w_id INT NOT NULL,
  PRIMARY KEY (no_w_id, no_d_id, no_o_id)) COMMENT 'shard by hash(no_w_id)';
CREATE TABLE order_line (ol_o_id INT NOT NULL, ol_d_id INT NOT NULL, ol_w_id INT NOT NULL, ol_number INT NOT NULL, ol_i_id INT,
  ol_supply_w_id INT, ol_delivery_d DATETIME, ol_quantity INT, ol_amount DECIMAL(6,2),
  PRIMARY KEY (ol_w_id, ol_d_id, ol_o_id, ol_number)) COMMENT 'shard by hash(ol_w_id)';
CREATE TABLE stock (s_i_id INT NOT NULL, s_w_id INT NOT NULL, s_quantity INT, s_ytd DECIMAL(8,0), s_data VARCHAR(50),
  PRIMARY KEY (s_w_id, s_i_id)) COMMENT 'shard by hash(s_w_id)';
CREATE TABLE history (h_c_id INT, h_c_d_id INT, h_c_w_id INT, h_d_id INT, h_w_id INT NOT NULL, h_date DATETIME, h_amount DECIMAL(6,2),
  h_data VARCHAR(24)) COMMENT 'shard by hash(h_w_id)';
CREATE TABLE item (i_id INT NOT NULL PRIMARY KEY, i_name VARCHAR(24), i_price DECIMAL(5,2), i_data VARCHAR(50))
  COMMENT 'shard by reference';

INSERT INTO item SELECT seq, CONCAT('item ', seq), 1 + CRC32(CONCAT('i', seq)) MOD 99, IF(seq MOD 10 = 0, 'ORIGINAL', 'data')
  FROM seq_1_to_50;
INSERT INTO warehouse SELECT seq, CONCAT('W', seq), 0.1, 30000 FROM seq_1_to_6;
INSERT INTO district SELECT d.seq, w_id, CONCAT('D', d.seq), 0.05, 10000, 21 FROM warehouse, seq_1_to_3 d;
INSERT INTO customer SELECT c.seq, d_id, d_w_id, CONCAT('first', CRC32(CONCAT(c.seq, d_id, d_w_id)) MOD 50), 'OE',
  ELT(1 + c.seq MOD 5, 'BARBARBAR', 'OUGHTABLE', 'ABLEPRI', 'PRESESE', 'ANTICALLY'), IF(c.seq MOD 10 = 0, 'BC', 'GC'),
  c.seq / 100, -10, REPEAT('x', c.seq) FROM district, seq_1_to_20 c;
INSERT INTO orders SELECT c_id, c_d_id, c_w_id, 21 - c_id, '2026-01-01' + INTERVAL c_id HOUR, IF(c_id < 15, 1 + c_id MOD 10, NULL),
  5 + c_id MOD 3 FROM customer;
INSERT INTO new_order SELECT o_id, o_d_id, o_w_id FROM orders WHERE o_carrier_id IS NULL;
INSERT INTO order_line SELECT o_id, o_d_id, o_w_id, n.seq, 1 + CRC32(CONCAT(o_id, o_d_id, o_w_id, n.seq)) MOD 50, o_w_id,
  IF(o_carrier_id IS NULL, NULL, o_entry_d), 5, (CRC32(CONCAT('a', o_id, o_d_id, o_w_id, n.seq)) MOD 99999) / 100
  FROM orders, seq_1_to_7 n WHERE n.seq <= o_ol_cnt;
INSERT INTO stock SELECT i_id, w_id, 10 + CRC32(CONCAT('s', i_id, w_id)) MOD 91, 0, i_data FROM warehouse, item;

SELECT c_discount, c_last, c_credit, w_tax FROM customer, warehouse
  WHERE w_id = {{1 // 2 // 5}} AND c_w_id = w_id AND c_d_id = 2 AND c_id = 7;
SELECT d_next_o_id, d_tax FROM district WHERE d_id = {{1 // 3}} AND d_w_id = {{1 // 4}} {{ // FOR UPDATE}};
SELECT i_price, i_name, i_data FROM item WHERE i_id = {{7 // 50 // 51}};
SELECT s_quantity, s_data FROM stock WHERE s_i_id = 9 AND s_w_id = {{1 // 3}} {{ // FOR UPDATE}};
SELECT COUNT(c_id) FROM customer WHERE c_w_id = {{1 // 6}} AND c_d_id = 1 AND c_last = 'PRESESE';
SELECT c_first, c_middle, c_last, c_balance, c_credit FROM customer
  WHERE c_w_id = {{1 // 2}} AND c_d_id = 1 AND c_last = 'BARBARBAR' ORDER BY c_first, c_id {{ // FOR UPDATE}};
SELECT o_id, o_carrier_id, o_entry_d FROM orders WHERE o_w_id = {{1 // 3}} AND o_d_id = 2 AND o_c_id = 4 ORDER BY o_id DESC LIMIT 1;
SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d FROM order_line WHERE ol_w_id = 2 AND ol_d_id = 1 AND ol_o_id = {{3 // 18}};
SELECT MIN(no_o_id) FROM new_order WHERE no_d_id = 1 AND no_w_id = {{1 // 5}};
SELECT SUM(ol_amount) FROM order_line WHERE ol_o_id = 5 AND ol_d_id = 2 AND ol_w_id = {{1 // 2}};
SELECT COUNT(DISTINCT s_i_id) FROM order_line, stock WHERE ol_w_id = {{1 // 2 // 6}} AND ol_d_id = 1 AND ol_o_id < 21 AND ol_o_id >= 1
  AND s_w_id = ol_w_id AND s_i_id = ol_i_id AND s_quantity < {{20 // 50}};
-- The consistency conditions, over all warehouses.
SELECT w_id, w_ytd, SUM(d_ytd) FROM warehouse JOIN district ON d_w_id = w_id GROUP BY w_id, w_ytd HAVING w_ytd <> SUM(d_ytd) {{ // OR 1 = 1}};
SELECT d_w_id, d_id, d_next_o_id - 1, (SELECT MAX(o_id) FROM orders WHERE o_w_id = d_w_id AND o_d_id = d_id) m,
  (SELECT MAX(no_o_id) FROM new_order WHERE no_w_id = d_w_id AND no_d_id = d_id) n FROM district ORDER BY d_w_id, d_id;
SELECT no_w_id, no_d_id, MAX(no_o_id) - MIN(no_o_id) + 1 - COUNT(*) FROM new_order GROUP BY no_w_id, no_d_id ORDER BY 1, 2;
SELECT o_w_id, o_d_id, SUM(o_ol_cnt), (SELECT COUNT(*) FROM order_line WHERE ol_w_id = o_w_id AND ol_d_id = o_d_id) c
  FROM orders GROUP BY o_w_id, o_d_id ORDER BY o_w_id, o_d_id;
SELECT COUNT(*) FROM orders LEFT JOIN new_order ON no_w_id = o_w_id AND no_d_id = o_d_id AND no_o_id = o_id
  WHERE (o_carrier_id IS NULL) <> (no_o_id IS NOT NULL);
SELECT SUM(c_balance), SUM(w.total) FROM customer, (SELECT SUM(w_ytd) total FROM warehouse) w;
SELECT i_name, SUM(ol_quantity), ROUND(AVG(ol_amount), 2) FROM order_line JOIN item ON i_id = ol_i_id
  GROUP BY i_name ORDER BY SUM(ol_quantity) DESC, i_name LIMIT {{5 // 10}};

-- EDITS
-- New-Order, with a line that another warehouse supplies.
BEGIN;
SELECT c_discount, c_last, c_credit, w_tax FROM customer, warehouse WHERE w_id = $n AND c_w_id = w_id AND c_d_id = 2 AND c_id = 7;
SELECT d_next_o_id, d_tax FROM district WHERE d_id = 2 AND d_w_id = $n FOR UPDATE;
UPDATE district SET d_next_o_id = d_next_o_id + 1 WHERE d_id = 2 AND d_w_id = $n;
INSERT INTO orders VALUES (21, 2, $n, 7, '2026-02-01 10:00:00', NULL, 2);
INSERT INTO new_order VALUES (21, 2, $n);
SELECT i_id, i_price, i_name, i_data FROM item WHERE i_id IN (9, 3$n) ORDER BY i_id;
SELECT s_w_id, s_quantity, s_data FROM stock WHERE (s_w_id, s_i_id) IN (($n, 9), ($m, 3$n)) ORDER BY s_w_id FOR UPDATE;
UPDATE stock SET s_quantity = IF(s_quantity >= 15, s_quantity - 5, s_quantity + 86), s_ytd = s_ytd + 5 WHERE s_w_id = $n AND s_i_id = 9;
UPDATE stock SET s_quantity = IF(s_quantity >= 13, s_quantity - 3, s_quantity + 88), s_ytd = s_ytd + 3 WHERE s_w_id = $m AND s_i_id = 3$n;
INSERT INTO order_line VALUES (21, 2, $n, 1, 9, $n, NULL, 5, 120.50), (21, 2, $n, 2, 3$n, $m, NULL, 3, 33.03);
COMMIT;
-- New-Order with an item that does not exist.
BEGIN;
UPDATE district SET d_next_o_id = d_next_o_id + 1 WHERE d_id = 1 AND d_w_id = $n;
INSERT INTO orders VALUES (21, 1, $n, 3, '2026-02-01 10:00:01', NULL, 2);
INSERT INTO new_order VALUES (21, 1, $n);
UPDATE stock SET s_quantity = s_quantity - 1, s_ytd = s_ytd + 1 WHERE s_w_id = $m AND s_i_id = 4;
SELECT i_price, i_name, i_data FROM item WHERE i_id = 51;
ROLLBACK;
-- Payment, by a customer of another warehouse.
BEGIN;
UPDATE warehouse SET w_ytd = w_ytd + 12.34 WHERE w_id = $n;
SELECT w_name FROM warehouse WHERE w_id = $n;
UPDATE district SET d_ytd = d_ytd + 12.34 WHERE d_w_id = $n AND d_id = 3;
SELECT d_name FROM district WHERE d_w_id = $n AND d_id = 3;
SELECT c_id FROM customer WHERE c_w_id = $m AND c_d_id = 1 AND c_last = 'BARBARBAR' ORDER BY c_first, c_id;
SELECT c_first, c_credit, c_balance, c_data FROM customer WHERE c_w_id = $m AND c_d_id = 1 AND c_id = 10 FOR UPDATE;
UPDATE customer SET c_balance = c_balance - 12.34, c_data = LEFT(CONCAT('10 1 $m 3 $n 12.34|', c_data), 500)
  WHERE c_w_id = $m AND c_d_id = 1 AND c_id = 10;
INSERT INTO history VALUES (10, 1, $m, 3, $n, '2026-02-01 10:00:02', 12.34, 'W$n    D3');
COMMIT;
-- Order-Status.
START TRANSACTION READ ONLY;
SELECT c_balance, c_first, c_middle, c_last FROM customer WHERE c_w_id = $n AND c_d_id = 2 AND c_id = 7;
SELECT o_id, o_carrier_id, o_entry_d FROM orders WHERE o_w_id = $n AND o_d_id = 2 AND o_c_id = 7 ORDER BY o_id DESC LIMIT 1;
SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d FROM order_line WHERE ol_w_id = $n AND ol_d_id = 2 AND ol_o_id = 21;
COMMIT;
-- Delivery.
BEGIN;
SELECT no_o_id FROM new_order WHERE no_d_id = 2 AND no_w_id = $n ORDER BY no_o_id LIMIT 1 FOR UPDATE;
DELETE FROM new_order WHERE no_o_id = 15 AND no_d_id = 2 AND no_w_id = $n;
SELECT o_c_id FROM orders WHERE o_id = 15 AND o_d_id = 2 AND o_w_id = $n;
UPDATE orders SET o_carrier_id = 4 WHERE o_id = 15 AND o_d_id = 2 AND o_w_id = $n;
UPDATE order_line SET ol_delivery_d = '2026-02-01 10:00:03' WHERE ol_o_id = 15 AND ol_d_id = 2 AND ol_w_id = $n;
SELECT SUM(ol_amount) INTO @total FROM order_line WHERE ol_o_id = 15 AND ol_d_id = 2 AND ol_w_id = $n;
UPDATE customer SET c_balance = c_balance + @total WHERE c_id = 6 AND c_d_id = 2 AND c_w_id = $n;
COMMIT;
-- Stock-Level.
BEGIN;
SELECT d_next_o_id FROM district WHERE d_id = 2 AND d_w_id = $n;
SELECT COUNT(DISTINCT s_i_id) FROM order_line, stock WHERE ol_w_id = $n AND ol_d_id = 2 AND ol_o_id < 22 AND ol_o_id >= 2
  AND s_w_id = $n AND s_i_id = ol_i_id AND s_quantity < 40;
COMMIT;
SELECT w_id, w_ytd, SUM(d_ytd) FROM warehouse JOIN district ON d_w_id = w_id GROUP BY w_id, w_ytd ORDER BY w_id;
