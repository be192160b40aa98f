//! Random statements that leave session state behind: procedures with OUT and INOUT parameters, functions,
//! triggers, views, temporary tables, user variables, locks and settings. They run in consecutive sessions
//! that reuse pooled connections of the proxy, and on a plain server.
//!
//! A soak run has 20,000 statements. The environment variables of the other random tests select more.

use super::{Rng, Tally, seeds_or, statements};
use crate::harness::cluster::{Cluster, connect, plain};
use crate::query::compare::{Seen, see};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Value};

/// The schema of both sides. Only the proxy reads the sharding rules in the comments.
const SCHEMA: [&str; 21] = [
    "CREATE TABLE one (id INT PRIMARY KEY, v INT, w VARCHAR(20))",
    "CREATE TABLE log (id INT AUTO_INCREMENT PRIMARY KEY, what VARCHAR(40))",
    "CREATE TABLE many (id INT PRIMARY KEY, v INT) COMMENT 'shard by hash(id)'",
    "CREATE TABLE everywhere (id INT PRIMARY KEY, v INT) COMMENT 'shard by reference'",
    "INSERT INTO one VALUES (1, 10, 'a'), (2, 20, 'b'), (3, 30, NULL)",
    "INSERT INTO many VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6)",
    "INSERT INTO everywhere VALUES (1, 100), (2, 200)",
    "CREATE VIEW seen AS SELECT id, v * 2 AS twice, w FROM one",
    "CREATE TRIGGER before_one BEFORE INSERT ON one FOR EACH ROW SET NEW.w = COALESCE(NEW.w, @w, 'none')",
    "CREATE TRIGGER after_one AFTER UPDATE ON one FOR EACH ROW \
     INSERT INTO log (what) VALUES (CONCAT(OLD.v, ' to ', NEW.v))",
    "CREATE TRIGGER told AFTER DELETE ON one FOR EACH ROW SET @gone = OLD.id",
    "CREATE FUNCTION twice(x INT) RETURNS INT DETERMINISTIC RETURN x * 2",
    "CREATE FUNCTION noted(x INT) RETURNS INT DETERMINISTIC BEGIN SET @noted = x; RETURN x + 1; END",
    "CREATE FUNCTION total() RETURNS INT READS SQL DATA RETURN (SELECT SUM(v) FROM one)",
    "CREATE PROCEDURE out_of(IN n INT, OUT o INT, INOUT io VARCHAR(20)) \
     BEGIN SET o = n * 3; SET io = CONCAT(COALESCE(io, ''), n); END",
    "CREATE PROCEDURE sets() BEGIN SET @set_inside = 7; SET SESSION group_concat_max_len = 2048; END",
    "CREATE PROCEDURE rows_of(n INT) BEGIN SELECT id, v FROM one WHERE id <= n ORDER BY id; SELECT n; END",
    "CREATE PROCEDURE fails(n INT) BEGIN UPDATE one SET v = v + 1 WHERE id = n; \
     SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'as told', MYSQL_ERRNO = 3333; END",
    "CREATE PROCEDURE makes() BEGIN DROP TEMPORARY TABLE IF EXISTS inner_one; \
     CREATE TEMPORARY TABLE inner_one AS SELECT id FROM one; SELECT COUNT(*) FROM inner_one; END",
    "CREATE PROCEDURE commits(n INT) BEGIN START TRANSACTION; UPDATE one SET v = n WHERE id = 1; COMMIT; END",
    "CREATE PROCEDURE walks() BEGIN DECLARE a, s INT DEFAULT 0; DECLARE done INT DEFAULT 0; \
     DECLARE c CURSOR FOR SELECT v FROM one; DECLARE CONTINUE HANDLER FOR NOT FOUND SET done = 1; OPEN c; \
     WHILE NOT done DO FETCH c INTO a; IF NOT done THEN SET s = s + COALESCE(a, 0); END IF; END WHILE; \
     CLOSE c; SET @walked = s; SELECT s; END",
];

/// Statement templates: `{n}` is a small number, `{x}` a variable name and `{e}` an expression.
const STATEMENTS: [&str; 72] = [
    "CALL out_of({n}, @{x}, @{x})",
    "CALL out_of({n}, @a, @b)",
    "CALL out_of(@a, @b, @c)",
    "CALL sets()",
    "CALL rows_of({n})",
    "CALL fails({n})",
    "CALL makes()",
    "CALL commits({n})",
    "CALL walks()",
    "CALL nothing_of_that_name()",
    "SELECT COUNT(*) FROM inner_one",
    "DROP TEMPORARY TABLE IF EXISTS inner_one",
    // A statement does not see a variable that its function sets, unless the variable already existed.
    "SELECT twice({n}), noted({n})",
    "SELECT noted(v) FROM one ORDER BY id",
    "SELECT total()",
    "SELECT id, twice(v) FROM many WHERE id = {n}",
    "SET @{x} = {e}",
    "SET @{x} = {e}, @{x} = {e}",
    "SET @{x} = noted({n})",
    "SET @{x} = (SELECT MAX(v) FROM one)",
    "SELECT @{x} := {e}",
    "SELECT @{x} := @{x} + 1 FROM one",
    "SELECT v, w INTO @{x}, @w FROM one WHERE id = {n}",
    "SELECT v INTO @{x} FROM many WHERE id = {n}",
    "SELECT {e} INTO @{x}",
    "SELECT @a, @b, @c, @w",
    "SELECT @a, @b, @c, @w",
    "SELECT @noted, @gone, @walked, @set_inside",
    "UPDATE one SET v = @{x} WHERE id = {n}",
    "UPDATE many SET v = @{x} WHERE id = {n}",
    "UPDATE one SET v = (@{x} := v + 1) WHERE id = {n}",
    "INSERT INTO one (id, v) VALUES ({n}, {n})",
    "REPLACE INTO one (id, v, w) VALUES ({n}, {n}, @{x})",
    "INSERT INTO many VALUES ({n}, @{x}) ON DUPLICATE KEY UPDATE v = VALUES(v)",
    "INSERT INTO log (what) VALUES (@{x})",
    "SELECT LAST_INSERT_ID()",
    "SELECT ROW_COUNT()",
    "SELECT SQL_CALC_FOUND_ROWS id FROM one ORDER BY id LIMIT 1",
    "DELETE FROM one WHERE id = {n}",
    "SELECT * FROM one ORDER BY id",
    "SELECT * FROM seen ORDER BY id",
    "SELECT * FROM log ORDER BY id",
    "SELECT id, v FROM many WHERE v = @{x} ORDER BY id",
    "UPDATE seen SET w = 'x' WHERE id = {n}",
    "CREATE TEMPORARY TABLE IF NOT EXISTS mine (id INT PRIMARY KEY, v INT)",
    "CREATE TEMPORARY TABLE one (id INT, v INT, w VARCHAR(20))",
    "DROP TEMPORARY TABLE IF EXISTS one",
    "INSERT INTO mine VALUES ({n}, {n})",
    "SELECT * FROM mine ORDER BY id",
    "DROP TEMPORARY TABLE IF EXISTS mine",
    "TRUNCATE TABLE mine",
    "SELECT GET_LOCK('random{n}', 0)",
    "SELECT RELEASE_LOCK('random{n}')",
    "SELECT IS_FREE_LOCK('random{n}')",
    "SELECT RELEASE_ALL_LOCKS()",
    "SET SESSION group_concat_max_len = {n}00",
    "SET sql_mode = ''",
    "SET sql_mode = DEFAULT",
    "SET sql_mode = 'ANSI_QUOTES'",
    "SET time_zone = '+0{n}:00'",
    "SELECT @@group_concat_max_len, @@sql_mode, @@time_zone, @@autocommit",
    "SET @@session.max_statement_time = {n}0",
    "BEGIN",
    "COMMIT",
    "ROLLBACK",
    "SET autocommit = 0",
    "SET autocommit = 1",
    "PREPARE p FROM 'SELECT v, @{x} FROM one WHERE id = ?'",
    "EXECUTE p USING @{x}",
    "DEALLOCATE PREPARE p",
    "EXECUTE IMMEDIATE 'SELECT @{x}, {n}'",
    "SELECT 1 / 0, CAST('x' AS SIGNED)",
];

/// Values of every type for user variables.
const EXPRESSIONS: [&str; 16] = [
    "5",
    "NULL",
    "-3",
    "10 / 3",
    "1.50",
    "1e3",
    "'text'",
    "'t\u{e9}xt'",
    "_latin1 x'E9'",
    "x'414243'",
    "NOW() > 0",
    "DATE '2026-01-05'",
    "CONCAT('a', 5)",
    "@a",
    "@b + 1",
    "18446744073709551615",
];

/// The maximum number of statements per session.
const SESSION_MAX: usize = 30;

struct Statements(Rng);

impl Statements {
    fn next(&mut self) -> String {
        let mut sql = self.0.pick::<&str>(&STATEMENTS).to_string();
        for mark in ["{e}", "{x}", "{n}"] {
            while let Some(at) = sql.find(mark) {
                let with = match mark {
                    "{e}" => self.0.pick::<&str>(&EXPRESSIONS).to_string(),
                    "{x}" => self.0.pick(&["a", "b", "c", "w"]).to_string(),
                    _ => (1 + self.0.below(7)).to_string(),
                };
                sql.replace_range(at..at + mark.len(), &with);
            }
        }
        sql
    }
}

async fn fresh(port: u16, database: &str) -> Conn {
    let mut c = connect(port).await;
    c.query_drop(format!("USE {database}")).await.unwrap();
    c
}

/// Compares two responses, ignoring the type of an all-NULL column (a variable's type depends on its earlier
/// assignments) and the row number in an error message.
fn agree(ours: &Seen, theirs: &Seen) -> bool {
    let plain = |seen: &Seen| {
        let mut out = seen.normalized();
        if let Seen::Success { columns, rows, .. } = &mut out {
            for (i, column) in columns.iter_mut().enumerate() {
                if rows.iter().all(|row| row[i] == Value::NULL) {
                    (column.2, column.3, column.4, column.5) = Default::default();
                }
            }
        }
        out
    };
    match (ours, theirs) {
        (Seen::Error(a, ..), Seen::Error(b, ..)) => a == b,
        _ => plain(ours) == plain(theirs),
    }
}

/// Runs one seed.
async fn compare(seed: u64, ours: u16, theirs: u16) -> Tally {
    let database = format!("sessions{seed}");
    for port in [ours, theirs] {
        let mut c = connect(port).await;
        c.query_drop(format!("CREATE DATABASE {database}"))
            .await
            .unwrap();
        c.query_drop(format!("USE {database}")).await.unwrap();
        for sql in SCHEMA {
            let done = c.query_drop(sql).await;
            done.unwrap_or_else(|e| panic!("{port}: {sql}: {e}"));
        }
        c.disconnect().await.unwrap();
    }
    let mut next = Statements(Rng::new(seed));
    let mut proxy = fresh(ours, &database).await;
    let mut server = fresh(theirs, &database).await;
    let mut tally = Tally::default();
    let mut left = SESSION_MAX;
    let mut session_log: Vec<String> = Vec::new();
    for _ in 0..statements() {
        if left == 0 {
            left = 1 + next.0.below(SESSION_MAX);
            // A server ends a session asynchronously, so its locks are released slightly after the
            // disconnect.
            proxy.disconnect().await.unwrap();
            server.disconnect().await.unwrap();
            (proxy, server) = (fresh(ours, &database).await, fresh(theirs, &database).await);
            free_locks(&mut proxy, &mut server).await;
            session_log.push("-- again".to_string());
        }
        left -= 1;
        let sql = next.next();
        let prepared = sql.starts_with("SELECT") && next.0.chance(30);
        let mut seen = see(&mut proxy, &sql, prepared, Params::Empty, false).await;
        // Error 1399: a procedure may not end a transaction that has branches on other shards.
        if matches!(seen, Seen::Error(1235 | 1399, ..)) {
            tally.refused += 1;
            session_log.push(format!("{sql}; -- {}", seen.shown()));
            // Only the proxy session has recorded the error, so reset both sessions.
            for c in [&mut proxy, &mut server] {
                c.query_drop("DO 0").await.unwrap();
            }
            continue;
        }
        let mut expected = see(&mut server, &sql, prepared, Params::Empty, false).await;
        // The count of a CALL that writes includes the statements of the undo triggers. So would ROW_COUNT().
        if sql.starts_with("CALL commits") {
            seen = seen.without_count();
            expected = expected.without_count();
            for c in [&mut proxy, &mut server] {
                c.query_drop("DO 0").await.unwrap();
            }
        }
        tally.compared += 1;
        session_log.push(format!("{sql}; -- {}", seen.shown()));
        assert!(
            agree(&seen, &expected),
            "seed {seed}, {sql} (prepared: {prepared}) after\n  {}\n  ours:   {}\n  theirs: {}",
            session_log[session_log.len().saturating_sub(40)..].join("\n  "),
            seen.shown(),
            expected.shown()
        );
    }
    proxy.disconnect().await.unwrap();
    server.disconnect().await.unwrap();
    let mut proxy = connect(ours).await;
    let mut server = connect(theirs).await;
    free_locks(&mut proxy, &mut server).await;
    for c in [&mut proxy, &mut server] {
        c.query_drop(format!("DROP DATABASE {database}"))
            .await
            .unwrap();
    }
    tally
}

/// Waits until the named locks of the previous sessions are free on both sides.
async fn free_locks(proxy: &mut Conn, server: &mut Conn) {
    for c in [proxy, server] {
        for n in 1..=7 {
            let sql = format!("DO GET_LOCK('random{n}', 10)");
            c.query_drop(sql).await.unwrap();
        }
        c.query_drop("DO RELEASE_ALL_LOCKS()").await.unwrap();
    }
}

#[tokio::test]
async fn consecutive_sessions_agree() {
    // One worker, so that consecutive sessions reuse its few connections.
    let config = ["--workers", "1", "--connections", "16"];
    let cluster = Cluster::start("sessions", 2, &config);
    cluster.set("transaction_mode", "compensating");
    let mut tally = Tally::default();
    for seed in seeds_or(1..81) {
        tally += compare(seed, cluster.port, plain().shard_port).await;
    }
    tally.check_refusals(3);
    cluster.stop();
}
