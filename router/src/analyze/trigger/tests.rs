//! Tests of the analysis of trigger bodies.

use super::read;
use catalog::definition::{Trigger, TriggerAnalysis};
use sql::{Flavor, LexMode};

fn trigger(body: &str) -> Trigger {
    under(body, LexMode::default())
}

fn under(body: &str, mode: LexMode) -> Trigger {
    let flavor = Flavor::from_version("10.11.6-MariaDB");
    read("g".into(), "BEFORE INSERT".into(), body, flavor, mode)
}

#[test]
fn bodies_that_only_change_rows_preserve_the_session() {
    for body in [
        "SET NEW.v = UPPER(NEW.v), NEW.w = NOW()",
        "BEGIN SET NEW.v = IF(NEW.w > 1, 2, 3); SET NEW.w = NOW(); END",
        "UPDATE totals SET n = n + 1, m = 2 WHERE id = NEW.id",
        "INSERT INTO log (id, what) VALUES (NEW.id, CONCAT('a', 'b'))",
        "INSERT INTO d.log (id) SELECT COUNT(*) FROM t",
        "BEGIN DECLARE n INT; SET n = NEW.id; SET NEW.v = n; END",
        "IF NEW.v < 0 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'negative'; END IF",
    ] {
        assert!(trigger(body).preserves_session, "{body}");
    }
    for body in [
        "SET @last = NEW.id",
        "SET autocommit = 0",
        "IF (SELECT v FROM t FOR UPDATE) THEN SET time_zone = '+05:00'; END IF",
        "SET NEW.v = 1, time_zone = '+05:00'",
        "SELECT MAX(id) FROM t INTO @z",
        "SELECT MAX(id) INTO n FROM t",
        "CALL p()",
        "SET NEW.v = f(1)",
        "SET NEW.v = `left`(1, 2)",
        "SET SESSION sql_mode = ''",
        "BEGIN CREATE TEMPORARY TABLE x (a INT); END",
        "SET NEW.v = @@autocommit",
        "SET NEW.v = MID (1)",
        "SET NEW.v = 'a\\', autocommit = 0, NEW.w = ''",
    ] {
        assert!(!trigger(body).preserves_session, "{body}");
    }
}

#[test]
fn row_local_bodies_report_assigned_and_read_columns() {
    let of = |sets: &[&str], reads: &[&str]| {
        let list = |names: &[&str]| names.iter().map(|n| n.to_string()).collect();
        let sets = list(sets);
        let reads = list(reads);
        Some(TriggerAnalysis {
            sets,
            reads,
            ..TriggerAnalysis::default()
        })
    };
    for (body, expected) in [
        ("SET NEW.V = upper(NEW.w)", of(&["v"], &["w"])),
        (
            "set new.`a b` := 1, new.c = old.d collate utf8mb4_bin",
            of(&["a b", "c"], &[]),
        ),
        ("SET NEW.v = IF(1, NEW.w = 2, 0)", of(&["v"], &["w"])),
        ("SET NEW.v = UUID()", of(&["v"], &[])),
        (
            "BEGIN DECLARE n, m DECIMAL(10,2) DEFAULT 0; IF NEW.a IN (1, 2) THEN SET n = 5; ELSE SET n = \
             6; END IF; SET NEW.b = n + INTERVAL 1 DAY; END",
            of(&["b"], &["a"]),
        ),
        (
            "IF NEW.v < 0 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'no', MYSQL_ERRNO = 1644; END IF",
            of(&[], &["v"]),
        ),
    ] {
        let read = trigger(body).analysis.map(|analysis| TriggerAnalysis {
            body: String::new(),
            ..analysis
        });
        assert_eq!(read, expected, "{body}");
    }
}

#[test]
fn unsupported_bodies_are_not_analyzed() {
    for body in [
        "INSERT INTO log VALUES (NEW.id)",
        "UPDATE totals SET n = n + 1",
        "DELETE FROM d.t WHERE id = OLD.id",
        "DELETE t FROM t, u WHERE id = OLD.id",
        "DELETE FROM t WHERE id = OLD.id LIMIT 1",
        "UPDATE t, u SET v = 1 WHERE id = OLD.id",
        "INSERT INTO t (id) VALUES (NEW.id), (2)",
        "INSERT INTO t (id) SELECT id FROM u",
        "INSERT INTO t (id, v) VALUES (NEW.id, f(1))",
        "INSERT INTO t (id, v) VALUES (NEW.id, NEXT VALUE FOR s)",
        "SET NEW.v = (SELECT MAX(v) FROM t, u)",
        "SET NEW.v = (SELECT v FROM t WHERE id = NEW.id UNION SELECT v FROM u)",
        "SELECT v INTO sql_mode FROM t",
        "SELECT v FROM t WHERE id = 1 INTO OUTFILE 'a'",
        "INSERT",
        "INSERT INTO t (",
        "UPDATE t SET WHERE",
        "SET NEW.v = (SELECT(MAX(v))FROM(date))",
        "SET NEW.v = EXISTS (TABLE date)",
        "SET NEW.v = f(1)",
        "SET NEW.v = d.f(1)",
        "SET NEW.v = CURRENT_USER",
        "SET NEW.v = LAST_INSERT_ID()",
        "SET NEW.v = NEXT VALUE FOR s",
        "SET NEW.v = s.nextval",
        "SET @n = NEW.v",
        "SET sql_mode = ''",
        "BEGIN DECLARE CONTINUE HANDLER FOR SQLEXCEPTION SET @a = 1; END",
        "BEGIN DECLARE c CURSOR FOR SELECT 1; OPEN c; END",
        "CALL p(NEW.v)",
        "SET NEW.v = MID (1)",
        "SET NEW.Ä = 1",
        "BEGIN BEGIN DECLARE timestamp INT; END; SET timestamp = 5; END",
    ] {
        assert_eq!(trigger(body).analysis, None, "{body}");
    }
}

#[test]
fn sql_mode_affects_the_analysis() {
    let oracle = LexMode {
        oracle_grammar: true,
        ..LexMode::default()
    };
    let read = under("BEGIN NEW.id := 7; END", oracle);
    assert!(read.analysis.is_none() && !read.preserves_session);
    let quotes = LexMode {
        ansi_quotes: true,
        ..LexMode::default()
    };
    let body = "SET NEW.v = \"f\"(1)";
    assert!(under(body, quotes).analysis.is_none());
    let plain = LexMode {
        no_backslash_escapes: true,
        ..LexMode::default()
    };
    let body = "SET NEW.v = 'a\\', NEW.id = '7'";
    assert!(under(body, plain).analysis.is_none());
    assert!(
        trigger("SET NEW.v = 'it\\'s\\n', NEW.w = \"b\"")
            .analysis
            .is_some()
    );
}

#[test]
fn only_top_level_equalities_prove_colocation() {
    let is_placed = |body: &str| {
        let others = trigger(body).analysis.expect(body).statements;
        let key = ("k".to_string(), "id".to_string());
        others.iter().all(|o| o.equal.contains(&key))
    };
    for body in [
        "INSERT INTO t (v, k) VALUES (REPLACE(NEW.v, 'a', 'b'), NEW.id)",
        "INSERT INTO t SET k = NEW.id, n = 1 ON DUPLICATE KEY UPDATE n = n + VALUES(n)",
        "UPDATE t SET n = n + 1, m = 2 WHERE (n < 1 OR n > 2) AND NEW.id = `k`",
        "IF EXISTS (SELECT 1 FROM t WHERE k = OLD.id) THEN DELETE FROM u WHERE k = OLD.id; END IF",
    ] {
        assert!(is_placed(body), "{body}");
    }
    for body in [
        "INSERT INTO t (k) VALUES (NEW.id + 1)",
        "DELETE FROM t",
        "DELETE FROM t WHERE k = OLD.id + 1",
        "DELETE FROM t WHERE NOT k = OLD.id",
        "DELETE FROM t WHERE n = 1 OR n = 2 AND k = OLD.id",
        "DELETE FROM t WHERE n = 1 || n = 2 AND k = OLD.id",
        "DELETE FROM t WHERE n BETWEEN 1 AND k = OLD.id",
        "DELETE FROM t WHERE CASE WHEN n AND k = OLD.id AND n THEN 0 ELSE 1 END",
        "UPDATE t SET n = (SELECT MAX(n) FROM u) WHERE k = NEW.id",
        "BEGIN DECLARE k INT; DELETE FROM t WHERE k = OLD.id; END",
    ] {
        assert!(!is_placed(body), "{body}");
    }
}
