//! A `SET_VAR` hint applies to every step that the proxy runs for its statement, and to nothing else.

use crate::harness::cluster::error_of;
use crate::query::compare::Pair;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const STATEMENTS: &str = "
    SET time_zone = '+00:00'
    CREATE TABLE t (id INT PRIMARY KEY, ts TIMESTAMP NULL) COMMENT 'shard by hash(id)'
    INSERT INTO t VALUES (1, '2024-03-01 01:00'), (2, '2024-03-02 02:00'), (3, '2024-03-03 03:00')
    INSERT INTO t VALUES (4, '2024-03-04 04:00'), (5, NULL), (6, NULL), (7, NULL), (8, NULL)
    SELECT ZONE COUNT(*) + 1 FROM t WHERE ts > '2024-03-02 05:00:00'
    SELECT ZONE id, ts, RANK() OVER (ORDER BY id) FROM t WHERE ts > '2024-03-02 05:00:00' ORDER BY id
    SELECT id FROM t WHERE ts > '2024-03-02 05:00:00' AND id > (SELECT ZONE MIN(id) FROM t) ORDER BY id
    SELECT ZONE ts FROM t WHERE id = 1
    SET @n = (SELECT ZONE COUNT(*) + 1 FROM t WHERE ts > '2024-03-02 05:00:00')
    SELECT @n, @@time_zone
    CREATE TABLE made (PRIMARY KEY (id)) COMMENT 'shard by hash(id)' \
        SELECT ZONE id, CONCAT(ts) c FROM t WHERE ts > '2024-03-02 05:00:00'
    SELECT * FROM made ORDER BY id
    SELECT /*+ SET_VAR(sql_select_limit = 1) */ id FROM t ORDER BY id
    SELECT /*+ SET_VAR(sql_select_limit = 2) MAX_EXECUTION_TIME(60000) */ id % 3 m, COUNT(*) FROM t \
        GROUP BY m ORDER BY m
    SELECT /*+ SET_VAR(div_precision_increment = 1) */ AVG(id), SUM(id) / 7 FROM t
    SELECT /*+ SET_VAR(group_concat_max_len = 2000) */ LENGTH(GROUP_CONCAT(REPEAT(id, 200))) FROM t
    SELECT /*+ SET_VAR(timestamp = 1709400000) */ COUNT(*) + 1, NOW() FROM t WHERE ts < NOW()
    SELECT /*+ SET_VAR(sort_buffer_size = 1M) SET_VAR(optimizer_switch = 'mrr=off') */ SUM(id) FROM t
    DELETE ZONE FROM t WHERE ts > '2024-03-02 05:00:00' ORDER BY id LIMIT 1
    INSERT ZONE INTO t VALUES (ABS(20), '2024-03-02 05:00:00'), (21, '2024-03-02 05:00:00')
    SELECT id, ts, NOW() > '2025-01-01' FROM t ORDER BY id
    CREATE TABLE a (id INT AUTO_INCREMENT PRIMARY KEY) COMMENT 'shard by hash(id)'
    INSERT /*+ SET_VAR(sql_mode = 'NO_AUTO_VALUE_ON_ZERO') */ INTO a VALUES (0)
    INSERT /*+ SET_VAR(auto_increment_increment = 10) */ INTO a VALUES (NULL), (NULL), (NULL)
    SELECT id FROM a ORDER BY id
    CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES t (id)) COMMENT 'shard by hash(id)'
    INSERT /*+ SET_VAR(foreign_key_checks = 0) */ INTO child SELECT id + 100 FROM t
    SELECT COUNT(*), @@foreign_key_checks FROM child
    UPDATE /*+ SET_VAR(unique_checks = 0) */ t SET ts = NULL
    SELECT id, @@foreign_key_checks, @@unique_checks FROM t ORDER BY id
    SET foreign_key_checks = DEFAULT
    SELECT id, @@foreign_key_checks FROM t ORDER BY id
";

/// `c` is a second session on the proxy.
pub(super) async fn apply_to_every_step(mut pair: Pair, mut c: Conn) {
    let zone = "/*+ SET_VAR(time_zone = '+05:00') */";
    pair.corpus(&STATEMENTS.replace("ZONE", zone)).await;
    pair.check(100);
    for rest in [
        "/*+ SET_VAR(time_zone = 'nowhere') */ 1",
        "/*+ SET_VAR(nothing = 1) */ 1",
        "/*+ NO_HINT() SET_VAR(sql_select_limit = 1) */ 1",
        "/*+ SET_VAR(insert_id = 1) */ 1",
        "/*+ SET_VAR(sql_mode = 'ANSI_QUOTES') */ \"id\"",
        // A server ignores hints in these positions.
        &format!("/* first */ {zone} ts"),
        &format!("ts, REPLACE {zone} ('a', 'b', 'c')"),
        &format!("{zone} TIMESTAMP '2024-01-01 00:00:00+01:00'"),
        &format!("{zone} (SELECT /*+ SET_VAR(time_zone = '+06:00') */ 1)"),
    ] {
        let sql = format!("SELECT {rest} FROM hints.t");
        let (code, text) = error_of(&mut c, &sql).await;
        assert!(code == 1235 && text.contains("SET_VAR"), "{sql}: {text}");
        c.query_drop(format!("{sql} WHERE id = 1")).await.unwrap();
    }
    let (_, text) = error_of(&mut c, &format!("SELECT ts FROM hints.t FOR UPDATE {zone}")).await;
    assert!(text.contains("SET_VAR"), "{text}");
}
