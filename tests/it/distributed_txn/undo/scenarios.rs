//! Transactions to undo, covering every kind of write statement.

/// Setup statements and the statements of a transaction.
pub type Scenario = (&'static [&'static str], &'static [&'static str]);

/// A table with columns of every type, for values that are easily lost when converted to strings.
const TYPES: &str = "CREATE TABLE types (id INT UNSIGNED AUTO_INCREMENT PRIMARY KEY, \
    t TINYINT UNSIGNED, b BIGINT UNSIGNED, m DECIMAL(65,30), f FLOAT, d DOUBLE, bits BIT(64), y YEAR, \
    day DATE, clock TIME(6), at DATETIME(6), \
    changed TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6), \
    c CHAR(5) CHARACTER SET latin1, v VARCHAR(20) COLLATE utf8mb4_general_ci, x VARBINARY(9), z BINARY(3), \
    long_text LONGTEXT CHARACTER SET utf16, bin BLOB, e ENUM('a','B','it''s','c\\\\d') CHARACTER SET latin1, \
    s SET('x','y','z'), j JSON, g POINT, twice INT AS (t * 2) STORED, thrice INT AS (t * 3) VIRTUAL, \
    `odd ``name` INT DEFAULT 3, seq INT DEFAULT (1 + 1))";

pub const SCENARIOS: &[Scenario] = &[
    // Every type.
    (
        &[
            TYPES,
            "INSERT INTO types (t, b, m, f, d, bits, y, day, clock, at, changed, c, v, x, z, long_text, bin, \
             e, s, j, g) VALUES (255, 18446744073709551615, 1.000000000000000000000000000001, 1.1, 0.1e-300, \
             0xffffffffffffffff, 1901, '0000-00-00', '-838:59:59', '2026-02-31 01:02:03.000001', \
             '2025-10-26 00:30:00.5', 'a  ', 'A ', 0x00ff00, 0x01, 'ж𝄞', 0x0027005c, 'c\\\\d', 'x,z', \
             '{\"b\": 1.0, \"a\": [null]}', POINT(1.1, -2))",
            "INSERT INTO types (id, e, d) VALUES (9, 'none of these', -0e0), \
             (10, '', 1.7976931348623157e308)",
            "SET SESSION sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'",
            "INSERT INTO types (id, day) VALUES (0, '2026-00-31')",
            "SET SESSION timestamp = 1770000000.25",
        ],
        &[
            "UPDATE types SET t = t - 1, v = 'a ', c = 'a', f = f * 3, d = 0, bits = bits - 1",
            "UPDATE types SET e = 'B', s = NULL, j = '{\"a\": 1}', day = NULL, clock = '1', x = 0x00ff",
            "UPDATE types SET changed = changed + INTERVAL 1 HOUR, m = 0, y = 0, at = NOW(), g = NULL",
            "UPDATE types SET long_text = 'ж', bin = REPEAT('x', 60000), z = 0x0001, b = 0, seq = 5",
            "DELETE FROM types WHERE id < 10",
            "INSERT INTO types (id, t) VALUES (0, 3)",
            "INSERT INTO types (t) VALUES (4), (5)",
        ],
    ),
    // Values that the server displays as `?` in table definitions.
    (
        &[
            "SET NAMES utf8mb4",
            "CREATE TABLE t (e ENUM('😀', '?', '😁'), s SET('😀', '😁'), n ENUM('😀', '😁'), PRIMARY KEY (e)) \
             COLLATE utf8mb4_bin",
            "INSERT INTO t VALUES ('😀', '😀,😁', '😁'), ('😁', '😁', '😀')",
        ],
        &[
            "UPDATE t SET s = '😀', n = '😀' WHERE e = '😀'",
            "DELETE FROM t WHERE e = '😁'",
            "INSERT INTO t VALUES ('?', '', NULL)",
        ],
    ),
    // Repeated changes to one row; primary key updates; rows that are inserted, deleted and reinserted.
    (
        &[
            "CREATE TABLE t (a VARCHAR(9) COLLATE utf8mb4_general_ci, b INT, v INT, w VARCHAR(9), \
             PRIMARY KEY (a, b))",
            "INSERT INTO t VALUES ('x', 1, 1, 'one'), ('x', 2, 2, 'two'), ('y', 1, 3, NULL), \
             ('Z', 9, 9, 'é')",
        ],
        &[
            "UPDATE t SET v = v + 1",
            "UPDATE t SET v = v + 1, w = 'w' WHERE b = 1",
            "UPDATE t SET w = NULL",
            "UPDATE t SET b = b + 1 WHERE a = 'x' ORDER BY b DESC",
            "UPDATE t SET a = 'z' WHERE a = 'Z'",
            "DELETE FROM t WHERE a = 'y'",
            "INSERT INTO t VALUES ('Y', 1, 0, 'again')",
            "UPDATE t SET v = 7 WHERE a = 'y'",
            "DELETE FROM t WHERE a = 'y'",
            "INSERT INTO t VALUES ('y', 1, 0, 'last'), ('new', 1, 1, '')",
            "UPDATE t SET v = v + 1 ORDER BY v LIMIT 2",
            "INSERT INTO t VALUES ('x', 2, 2, 'there')",
            "INSERT IGNORE INTO t VALUES ('x', 2, 2, 'there'), ('other', 1, 2, 'too long for it')",
            "UPDATE t SET v = v",
        ],
    ),
    // Swapped unique key values; REPLACE and upserts that hit several unique keys.
    (
        &[
            "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, u INT, s VARCHAR(20), n INT DEFAULT 0, \
             UNIQUE KEY (u), UNIQUE KEY start (s(3)))",
            "INSERT INTO t (u, s) VALUES (1, 'abc'), (2, 'bcd'), (3, 'cde'), (4, NULL), (NULL, 'def')",
        ],
        &[
            "UPDATE t SET u = -1 WHERE u = 1",
            "UPDATE t SET u = 1 WHERE u = 2",
            "UPDATE t SET u = 2 WHERE u = -1",
            "UPDATE t SET u = u + 10 ORDER BY u DESC",
            "REPLACE INTO t (u, s) VALUES (11, 'cdefg'), (20, 'x'), (12, 'new')",
            "INSERT INTO t (u, s) VALUES (20, 'y'), (21, 'z') \
             ON DUPLICATE KEY UPDATE n = n + 1, s = 'upserted'",
            "INSERT INTO t (u, s) VALUES (21, 'y') \
             ON DUPLICATE KEY UPDATE id = LAST_INSERT_ID(id), n = n + 1",
            "INSERT INTO t (u, s) SELECT u + 100, CONCAT(id, s) FROM t",
            "DELETE FROM t ORDER BY id DESC LIMIT 3",
            "UPDATE t SET id = id + 1000",
        ],
    ),
    // Foreign keys within one table and between two; multi-table statements.
    (
        &[
            "CREATE TABLE tree (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES tree (id))",
            "CREATE TABLE leaf (id INT PRIMARY KEY, tree INT, v INT, \
             FOREIGN KEY (tree) REFERENCES tree (id))",
            "INSERT INTO tree VALUES (1, NULL), (2, 1), (3, 2), (4, 4)",
            "INSERT INTO leaf VALUES (1, 3, 0), (2, 1, 0)",
        ],
        &[
            "INSERT INTO tree VALUES (10, 1), (11, 10), (9, 11), (12, 9)",
            "INSERT INTO leaf VALUES (9, 9, 9), (10, 12, 9)",
            "UPDATE leaf JOIN tree ON tree.id = leaf.tree SET leaf.v = tree.id, tree.up = 1 \
             WHERE tree.id > 2",
            "DELETE leaf FROM leaf JOIN tree ON tree.id = leaf.tree WHERE tree.id IN (3, 12)",
            "DELETE FROM tree WHERE id IN (3, 12)",
            "DELETE FROM leaf WHERE v = (SELECT * FROM (SELECT MAX(v) FROM leaf) AS most)",
            "DELETE FROM tree WHERE id = 9",
            "DELETE FROM tree WHERE id = 1",
        ],
    ),
    // Changes rolled back to a savepoint are not undone again.
    (
        &[
            "CREATE TABLE t (id INT PRIMARY KEY, v INT)",
            "INSERT INTO t VALUES (1, 1), (2, 2)",
        ],
        &[
            "UPDATE t SET v = 10 WHERE id = 1",
            "SAVEPOINT a",
            "UPDATE t SET v = v + 1",
            "INSERT INTO t VALUES (3, 3)",
            "ROLLBACK TO a",
            "UPDATE t SET v = v * 2",
            "INSERT INTO t VALUES (4, 4), (5, 5), (1, 1)",
            "DELETE FROM t WHERE id = 2",
        ],
    ),
    // Triggers that assign columns of every type, including the primary key.
    (
        &[
            TYPES,
            "INSERT INTO types (t, b, m, f, d, bits, y, day, clock, at, c, v, x, z, long_text, bin, e, s, \
             j, g) VALUES (255, 18446744073709551615, 1.000000000000000000000000000001, 1.1, 0.1e-300, \
             0xffffffffffffffff, 1901, '0000-00-00', '-838:59:59', '2026-02-31 01:02:03.000001', 'é  ', \
             'A ', 0x00ff00, 0x01, 'ж𝄞', 0x0027005c, 'c\\\\d', 'x,z', '{\"b\": 1.0}', POINT(1.1, -2))",
            "INSERT INTO types (d, y, bits, e, s) VALUES (-0e0, 0, 0x31, 'B', ''), \
             (NULL, NULL, 1, NULL, 'y')",
            "CREATE TRIGGER later BEFORE UPDATE ON types FOR EACH ROW SET NEW.seq = OLD.seq + 1",
            "CREATE TRIGGER earlier BEFORE UPDATE ON types FOR EACH ROW PRECEDES later SET NEW.t = 1, \
             NEW.b = 2, NEW.m = 3, NEW.f = 4, NEW.d = 5, NEW.bits = 6, NEW.y = 2007, NEW.day = NOW(), \
             NEW.clock = '8:00', NEW.at = NOW(), NEW.changed = '2020-01-01', NEW.c = 'c', NEW.v = 'v', \
             NEW.x = 'x', NEW.z = 'z', NEW.long_text = 'l', NEW.bin = 'b', NEW.e = 'a', NEW.s = 'x', \
             NEW.j = '1', NEW.g = NULL",
            "CREATE TRIGGER moves BEFORE INSERT ON types FOR EACH ROW SET NEW.id = NEW.id + 100, \
             NEW.v = CONCAT(NEW.v, '!')",
        ],
        &[
            "UPDATE types SET `odd ``name` = id",
            "UPDATE types SET v = 'w' WHERE id = 1",
            "INSERT INTO types (id, v) VALUES (7, 'a'), (8, 'b')",
            "DELETE FROM types WHERE id IN (2, 3, 107)",
        ],
    ),
    // No key, with identical rows of every type; a key on a prefix; skipped updates without a key.
    (
        &[
            TYPES,
            "INSERT INTO types (f, d, bits, day, at, c, x, e, s, g) VALUES \
             (1.1, -0e0, 0x31, '0000-00-00', '2026-02-31', 'é ', 0x00ff, 'none', 'x,z', POINT(1, 2))",
            "INSERT INTO types () VALUES ()",
            "CREATE TABLE bare SELECT a.* FROM types AS a, types AS b",
            "CREATE TABLE part (s TEXT, n INT, PRIMARY KEY (s(2))) SELECT 'abc' AS s",
            "CREATE TABLE stamped (v INT, at DATETIME ON UPDATE NOW())",
            "INSERT INTO stamped VALUES (1, '2020-01-01'), (2, '2020-01-01')",
            "CREATE TABLE loose (u INT UNIQUE, s VARCHAR(9), KEY (s))",
            "INSERT INTO loose VALUES (1, 'a'), (2, 'A'), (NULL, 'a'), (NULL, 'A'), (NULL, 'a ')",
        ],
        &[
            "INSERT INTO bare SELECT * FROM bare",
            "UPDATE bare SET t = 1, e = 'a' LIMIT 3",
            "DELETE FROM bare LIMIT 5",
            "UPDATE stamped SET v = v",
            "UPDATE stamped SET at = NOW() WHERE v = 2",
            "UPDATE part SET s = 'abd', n = 1",
            "REPLACE INTO part (s) VALUES ('abe'), ('b')",
            "UPDATE IGNORE loose SET u = u + 1 ORDER BY u",
            "INSERT INTO loose VALUES (NULL, 'A')",
            "UPDATE loose SET s = 'a'",
        ],
    ),
    // SET NULL that DELETE IGNORE skips, within a table, and back into the row that is being deleted.
    (
        &[
            "CREATE TABLE p (id INT PRIMARY KEY, up INT REFERENCES p (id) ON DELETE SET NULL, main INT)",
            "CREATE TABLE c (id INT PRIMARY KEY, p INT REFERENCES p (id) ON DELETE CASCADE)",
            "CREATE TABLE stays (p INT REFERENCES p (id))",
            "INSERT INTO p VALUES (1, 1, NULL), (2, 1, 2), (3, 2, 2), (4, 3, NULL), (5, 4, NULL)",
            "INSERT INTO c VALUES (2, 2)",
            "INSERT INTO stays VALUES (4)",
            "ALTER TABLE p ADD FOREIGN KEY (main) REFERENCES c (id) ON DELETE SET NULL",
        ],
        &["DELETE IGNORE FROM p WHERE id < 5"],
    ),
    // Prepared statements; more rows than fit in one undo batch.
    (
        &[
            "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(40), n INT, KEY (n))",
            "CREATE TABLE digits (d INT PRIMARY KEY)",
            "INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9)",
            "INSERT INTO t SELECT 1000 * a.d + 100 * b.d + 10 * c.d + d.d, 'v', 1 FROM digits AS a, \
             digits AS b, digits AS c, digits AS d WHERE a.d < 3",
        ],
        &[
            "UPDATE t SET v = CONCAT('row ', id), n = n + 1",
            "PREPARE p FROM 'UPDATE t SET n = n + ? WHERE id < ?'",
            "SET @n = 5, @id = 1500",
            "EXECUTE p USING @n, @id",
            "DELETE FROM t WHERE id % 3 = 0",
            "INSERT INTO t SELECT id + 5000, v, n FROM t",
            "DEALLOCATE PREPARE p",
        ],
    ),
];
