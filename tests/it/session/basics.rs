//! Sessions: state on multiplexed connections, KILL, prepared statements and large values.

use crate::harness::cluster::{Cluster, connect, database, error_of, shared};
use crate::harness::wait::{IN_SLEEP, until_statements, within_deadline};
use mysql_async::prelude::Queryable;
use std::time::Duration;

/// Rounds of the test below. 300 rounds check more than 10^6 results and cancel 4,500 statements.
fn rounds() -> u32 {
    crate::harness::tier::count("SHARDWRIGHT_MIX_ROUNDS", 2, 4)
}

#[tokio::test]
async fn many_clients_on_few_connections_never_get_each_others_results() {
    let cluster = Cluster::start("few", 2, &["--connections", "8"]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE d").await.unwrap();
    c.query_drop("CREATE TABLE d.t (id INT PRIMARY KEY, tag VARCHAR(40)) SHARD BY HASH (id)")
        .await
        .unwrap();
    let rows: Vec<_> = (0..500).map(|i| format!("({i}, 'tag-{i}')")).collect();
    c.query_drop(format!("INSERT INTO d.t VALUES {}", rows.join(", ")))
        .await
        .unwrap();
    let port = cluster.port;
    let mut tasks = Vec::new();
    for client in 0..60u32 {
        tasks.push(tokio::spawn(async move {
            let mut n = client;
            let mut checked = 0;
            for round in 0..rounds() {
                let mut c = connect(port).await;
                let settings = format!("SET @who = {client}, time_zone = '+{:02}:00'", client % 12);
                c.query_drop(settings).await.unwrap();
                let statement = c
                    .prep("SELECT id, tag FROM d.t WHERE id = ?")
                    .await
                    .unwrap();
                for i in 0..60 {
                    n = n.wrapping_mul(1_103_515_245).wrapping_add(12_345) % 500;
                    let row: Option<(u32, String)> = match i % 3 {
                        0 => c.exec_first(&statement, (n,)).await.unwrap(),
                        _ => {
                            let sql = format!("SELECT id, tag FROM d.t WHERE id = {n}");
                            c.query_first(sql).await.unwrap()
                        }
                    };
                    assert_eq!(row, Some((n, format!("tag-{n}"))));
                    checked += 1;
                }
                let who: Option<u32> = c.query_first("SELECT @who").await.unwrap();
                assert_eq!(who, Some(client));
                let zone: Option<String> = c.query_first("SELECT @@time_zone").await.unwrap();
                assert_eq!(zone, Some(format!("+{:02}:00", client % 12)));
                if round % 4 == 2 {
                    // Disconnect in the middle of a statement. Its result must not reach another client.
                    let mut late = connect(port).await;
                    let slow = late.query_drop("SELECT 'stray', SLEEP(0.3)");
                    let _ = tokio::time::timeout(Duration::from_millis(20), slow).await;
                }
            }
            checked
        }));
    }
    let mut checked = 0;
    for t in tasks {
        checked += t.await.unwrap();
    }
    assert_eq!(checked, 60 * rounds() * 60);
    let shards: Vec<mysql_async::Row> = c.query("SHOW SHARDS").await.unwrap();
    assert_eq!(shards.len(), 2);
    drop(c);
    cluster.stop();
}

#[tokio::test]
async fn kill_query_interrupts_the_statement_and_kill_closes_the_session() {
    let (mut c, db) = database().await;
    let mut victim = connect(shared().port).await;
    let id: u32 = victim
        .query_first("SELECT CONNECTION_ID()")
        .await
        .unwrap()
        .unwrap();
    victim.query_drop(format!("USE {db}")).await.unwrap();
    let slow = victim.query::<u32, _>("SELECT SLEEP(600)");
    let (slow, ()) = tokio::join!(within_deadline("the killed query", slow), async {
        until_statements(shared(), &db, IN_SLEEP, 1).await;
        c.query_drop(format!("KILL QUERY {id}")).await.unwrap();
    });
    // An interrupted SLEEP returns 1; other statements fail with error 1317.
    if let Ok(rows) = slow {
        assert_eq!(rows, [1]);
    }
    let again: Option<u32> = victim.query_first("SELECT 7").await.unwrap();
    assert_eq!(again, Some(7));
    c.query_drop(format!("KILL {id}")).await.unwrap();
    assert!(victim.query_drop("SELECT 1").await.is_err());
    assert_eq!(error_of(&mut c, "KILL 4000000").await.0, 1094);
}

#[tokio::test]
async fn prepared_statements_of_every_kind() {
    let (mut c, _) = database().await;
    c.query_drop(
        "CREATE TABLE t (id BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY, a INT, b TEXT) \
         SHARD BY HASH (id)",
    )
    .await
    .unwrap();
    let insert = c
        .prep("INSERT INTO t (a, b) VALUES (?, ?), (?, ?), (?, 'x')")
        .await
        .unwrap();
    for round in 0..20 {
        c.exec_drop(&insert, (round, "first", round + 1, "second", round + 2))
            .await
            .unwrap();
        assert_eq!(c.last_insert_id(), Some(round as u64 * 3 + 1));
        assert_eq!(c.affected_rows(), 3);
    }
    let null_id = c.prep("INSERT INTO t VALUES (?, ?, ?)").await.unwrap();
    c.exec_drop(&null_id, (None::<u64>, 5, "null id"))
        .await
        .unwrap();
    let id = c.last_insert_id().unwrap();
    assert_eq!(id, 61);
    let select = c.prep("SELECT a, b FROM t WHERE id = ?").await.unwrap();
    for _ in 0..8 {
        let row: Option<(i32, String)> = c.exec_first(&select, (id,)).await.unwrap();
        assert_eq!(row, Some((5, "null id".to_string())));
        let row: Option<(i32, String)> = c.exec_first(&select, (id.to_string(),)).await.unwrap();
        assert_eq!(row, Some((5, "null id".to_string())));
    }
    let scatter = c.prep("SELECT id FROM t WHERE a >= ?").await.unwrap();
    let mut ids: Vec<u64> = c.exec(&scatter, (0,)).await.unwrap();
    ids.sort_unstable();
    assert_eq!(ids, (1..=61).collect::<Vec<_>>());
    let update = c.prep("UPDATE t SET b = ? WHERE a = ?").await.unwrap();
    c.exec_drop(&update, ("changed", 1)).await.unwrap();
    assert_eq!(c.affected_rows(), 2);
    for sql in ["BEGIN", "COMMIT", "SET @x = 1", "SHOW SHARDS"] {
        let s = c.prep(sql).await.unwrap();
        c.exec_drop(&s, ()).await.unwrap();
    }
    assert!(c.prep("SELECT nope FROM t").await.is_err());
    c.query_drop("ALTER TABLE t ADD COLUMN z INT DEFAULT 9")
        .await
        .unwrap();
    let row: Option<(i32, String)> = c.exec_first(&select, (id,)).await.unwrap();
    assert_eq!(row, Some((5, "null id".to_string())));
}

#[tokio::test]
async fn multi_statement_results_form_one_packet_sequence() {
    let (mut c, _) = database().await;
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO t VALUES (1, 10), (2, 20), (3, 30)")
        .await
        .unwrap();
    for _ in 0..20 {
        let sql = "SELECT v FROM t WHERE id = 1; SELECT v FROM t; SELECT v FROM t WHERE id = 3";
        let mut r = c.query_iter(sql).await.unwrap();
        assert_eq!(r.collect::<u32>().await.unwrap(), [10]);
        assert_eq!(r.collect::<u32>().await.unwrap().len(), 3);
        assert_eq!(r.collect::<u32>().await.unwrap(), [30]);
        drop(r);
        let one: Option<u32> = c.query_first("SELECT v FROM t WHERE id = 1").await.unwrap();
        assert_eq!(one, Some(10));
    }
    // A cross-shard subquery in SET produces no result set of its own.
    for _ in 0..20 {
        let sql = "SET @z = 1; SET @a = (SELECT COUNT(*) FROM t), @b = @z; SELECT @a + @b";
        let mut r = c.query_iter(sql).await.unwrap();
        for _ in 0..2 {
            assert!(r.collect::<u32>().await.unwrap().is_empty());
        }
        assert_eq!(r.collect::<u32>().await.unwrap(), [4]);
        drop(r);
        let one: Option<u32> = c.query_first("SELECT v FROM t WHERE id = 1").await.unwrap();
        assert_eq!(one, Some(10));
    }
    // A value that is too large for the session fails the statement and leaves the session usable.
    let large = "SELECT REPEAT('x', 2000000) INTO @large FROM t ORDER BY id LIMIT 1";
    assert!(c.query_drop(large).await.is_err());
    let one: Option<u32> = c.query_first("SELECT v FROM t WHERE id = 1").await.unwrap();
    assert_eq!(one, Some(10));
}

#[tokio::test]
async fn failed_reference_table_write_does_not_freeze_the_session_timestamp() {
    let (mut c, _) = database().await;
    c.query_drop(
        "CREATE TABLE r (id INT PRIMARY KEY, at DATETIME(6) DEFAULT NOW(6)) SHARD BY REFERENCE",
    )
    .await
    .unwrap();
    c.query_drop("INSERT INTO r (id) VALUES (1)").await.unwrap();
    for _ in 0..8 {
        assert_eq!(
            error_of(&mut c, "INSERT INTO r (id) VALUES (1)").await.0,
            1062
        );
    }
    let clock = "SELECT UNIX_TIMESTAMP(NOW(6)) * 1000000 DIV 1";
    let before: u64 = c.query_first(clock).await.unwrap().unwrap();
    tokio::time::sleep(Duration::from_millis(20)).await;
    let after: u64 = c.query_first(clock).await.unwrap().unwrap();
    assert!(after > before, "{before} {after}");
}

#[tokio::test]
async fn large_values_round_trip() {
    let (cluster, mut c) = crate::harness::cluster::with_large_packets().await;
    c.query_drop("CREATE TABLE t (id INT PRIMARY KEY, v LONGBLOB) SHARD BY HASH (id)")
        .await
        .unwrap();
    let big = "x".repeat(17 << 20);
    c.query_drop(format!("INSERT INTO t VALUES (1, '{big}')"))
        .await
        .unwrap();
    let back: Option<Vec<u8>> = c.query_first("SELECT v FROM t WHERE id = 1").await.unwrap();
    assert!(back.unwrap() == big.as_bytes());
    c.exec_drop("INSERT INTO t VALUES (?, ?)", (2, big.as_bytes()))
        .await
        .unwrap();
    let back: Option<Vec<u8>> = c
        .exec_first("SELECT v FROM t WHERE id = ?", (2,))
        .await
        .unwrap();
    assert!(back.unwrap() == big.as_bytes());
    cluster.stop();
}

#[tokio::test]
async fn session_functions_describe_the_client_session_in_all_statements() {
    let (mut c, _) = database().await;
    let table = "CREATE TABLE t (id INT PRIMARY KEY, who VARCHAR(60), n BIGINT) SHARD BY HASH (id)";
    c.query_drop(table).await.unwrap();
    c.query_drop("CREATE TABLE s (id INT PRIMARY KEY, who VARCHAR(60))")
        .await
        .unwrap();
    let me: Option<String> = c.query_first("SELECT CURRENT_USER()").await.unwrap();
    assert_eq!(me.as_deref(), Some("root@%"));
    let id: u32 = c
        .query_first("SELECT CONNECTION_ID()")
        .await
        .unwrap()
        .unwrap();

    // In prepared statements, with and without parameters, executed repeatedly.
    let select = c
        .prep("SELECT CURRENT_USER() AS who, CONNECTION_ID() AS id, ? AS n")
        .await
        .unwrap();
    for n in [3u64, 4] {
        let row: Option<(String, u32, u64)> = c.exec_first(&select, (n,)).await.unwrap();
        assert_eq!(row, Some(("root@%".to_string(), id, n)));
    }
    c.exec_drop("INSERT INTO s VALUES (?, CURRENT_USER())", (1,))
        .await
        .unwrap();
    let found = c.prep("SELECT FOUND_ROWS() AS n").await.unwrap();
    c.query_drop("SELECT 1 UNION SELECT 2 UNION SELECT 3")
        .await
        .unwrap();
    assert_eq!(c.exec_first(&found, ()).await.unwrap(), Some(3));

    // In an INSERT whose rows go to different shards.
    let insert = "INSERT INTO t VALUES (1, CURRENT_USER(), CONNECTION_ID()), (2, CURRENT_USER(), 0), \
                  (3, 'x', CONNECTION_ID()), (4, CURRENT_USER(), 1)";
    c.query_drop(insert).await.unwrap();
    for (id, who) in [(1, "root@%"), (2, "root@%"), (3, "x"), (4, "root@%")] {
        let sql = format!("SELECT who FROM t WHERE id = {id}");
        let row: Option<String> = c.query_first(sql).await.unwrap();
        assert_eq!(row.as_deref(), Some(who), "{id}");
    }
    let n: Option<u32> = c.query_first("SELECT n FROM t WHERE id = 3").await.unwrap();
    assert_eq!(n, Some(id));
    let prepared = "INSERT INTO t VALUES (?, CURRENT_USER(), 0)";
    c.exec_batch(prepared, [(9,), (10,)]).await.unwrap();
    let own = "SELECT id FROM t WHERE who = CURRENT_USER() AND id > ?";
    assert_eq!(
        c.exec::<u32, _, _>(own, (8,))
            .await
            .unwrap()
            .iter()
            .sum::<u32>(),
        19
    );
}

#[tokio::test]
async fn warnings_are_reported_wherever_the_statement_ran() {
    let (mut c, _) = database().await;
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v TINYINT) SHARD BY HASH (id)";
    c.query_drop(table).await.unwrap();
    c.query_drop("SET sql_mode = ''").await.unwrap();
    // Both shards get rows whose values are out of range and clamped.
    let rows: Vec<_> = (1..=8).map(|id| format!("({id}, 1000)")).collect();
    let insert = format!("INSERT INTO t VALUES {}", rows.join(", "));
    c.query_drop(insert).await.unwrap();
    let warnings: Vec<(String, u16, String)> = c.query("SHOW WARNINGS").await.unwrap();
    assert_eq!(warnings.len(), 8, "{warnings:?}");
    assert!(warnings.iter().all(|w| w.1 == 1264), "{warnings:?}");

    // A read that has proved fast is pipelined on a shared connection, but its warnings are still available.
    for n in 0..12 {
        let bad = if n == 11 { "0" } else { "1" };
        let sql = format!("SELECT v / {bad} FROM t WHERE id = 1");
        let _: Vec<Option<f64>> = c.query(sql).await.unwrap();
    }
    c.query_drop("SET sql_mode = 'ERROR_FOR_DIVISION_BY_ZERO'")
        .await
        .unwrap();
    for _ in 0..12 {
        let _: Vec<Option<f64>> = c.query("SELECT v / 1 FROM t WHERE id = 2").await.unwrap();
    }
    let _: Vec<Option<f64>> = c.query("SELECT v / 0 FROM t WHERE id = 2").await.unwrap();
    let warnings: Vec<(String, u16, String)> = c.query("SHOW WARNINGS").await.unwrap();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert_eq!(warnings[0].1, 1365);
}

#[tokio::test]
async fn set_statement_applies_to_one_statement() {
    let (mut c, _) = database().await;
    let table = "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)";
    c.query_drop(table).await.unwrap();
    c.query_drop("INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)")
        .await
        .unwrap();
    let sql = "SET STATEMENT max_statement_time = 5 FOR SELECT v FROM t WHERE id = 2";
    assert_eq!(c.query_first(sql).await.unwrap(), Some(2));
    let sql = "SET STATEMENT lock_wait_timeout = 77 FOR SELECT @@lock_wait_timeout";
    assert_eq!(c.query_first(sql).await.unwrap(), Some(77));
    let after: Option<u64> = c.query_first("SELECT @@lock_wait_timeout").await.unwrap();
    assert_ne!(after, Some(77));
    for mode in ["sql_mode", "`SQL_Mode`"] {
        let read = format!("SET STATEMENT {mode} = 'ANSI_QUOTES' FOR SELECT v FROM t WHERE id = 1");
        assert_eq!(
            crate::harness::cluster::error_of(&mut c, &read).await.0,
            1235
        );
    }
    // For cross-shard statements and routed INSERTs, the variables are set on the session for the duration of
    // the statement.
    for _ in 0..2 {
        let several = "SET STATEMENT max_statement_time = 5 FOR SELECT v FROM t";
        let all: Vec<i32> = c.query(several).await.unwrap();
        assert_eq!(all.len(), 3);
        let limited = "SET STATEMENT SQL_SELECT_LIMIT=2 FOR SELECT id FROM t";
        let some: Vec<i32> = c.query(limited).await.unwrap();
        assert_eq!(some.len(), 2);
        let add = "SET STATEMENT max_statement_time = 5, lock_wait_timeout = 77 FOR \
                   INSERT INTO t VALUES (?, 1), (?, @@lock_wait_timeout)";
        c.exec_drop(add, (11, 12)).await.unwrap();
        let sum: Option<i32> = c
            .query_first("SELECT SUM(v) FROM t WHERE id > 10")
            .await
            .unwrap();
        assert_eq!(sum, Some(78));
        c.query_drop("SET STATEMENT max_statement_time = 5 FOR DELETE FROM t WHERE id > 10")
            .await
            .unwrap();
    }
    let all: Vec<i32> = c.query("SELECT id FROM t").await.unwrap();
    assert_eq!(all.len(), 3);
    let left: Option<(f64, u64)> = c
        .query_first("SELECT @@max_statement_time, @@lock_wait_timeout <> 77")
        .await
        .unwrap();
    assert_eq!(left, Some((0.0, 1)));
    for refused in [
        "SET STATEMENT autocommit = 0 FOR SELECT v FROM t",
        "SET STATEMENT nothing = 0 FOR SELECT v FROM t",
    ] {
        let (code, text) = crate::harness::cluster::error_of(&mut c, refused).await;
        assert!([1193, 1971].contains(&code), "{code} {text}");
    }
    let slow = "SET STATEMENT max_statement_time = 0.1 FOR SELECT SLEEP(5) FROM t";
    assert_eq!(
        crate::harness::cluster::error_of(&mut c, slow).await.0,
        1969
    );
    let update = "SET STATEMENT lock_wait_timeout = 5 FOR UPDATE t SET v = 9 WHERE id = 1";
    c.query_drop(update).await.unwrap();
    let v: Option<i32> = c.query_first("SELECT v FROM t WHERE id = 1").await.unwrap();
    assert_eq!(v, Some(9));
}

/// In non-strict mode the server stores 0 for a NULL in a multi-row INSERT. Routed as NULL, the row would be
/// on a shard where no query for 0 finds it.
#[tokio::test]
async fn null_key_that_the_server_converts_is_not_routed_as_null() {
    let (mut c, _db) = database().await;
    let sql = "CREATE TABLE t (id INT NOT NULL, v INT, KEY (id)) SHARD BY RANGE (id) \
               (PARTITION a VALUES LESS THAN (0) ON s1, PARTITION b VALUES LESS THAN (MAXVALUE) ON s2)";
    c.query_drop(sql).await.unwrap();
    c.query_drop("SET sql_mode = ''").await.unwrap();
    let (code, text) = error_of(&mut c, "INSERT IGNORE INTO t VALUES (NULL, 1)").await;
    assert!(code == 1235 && text.contains("NOT NULL"), "{code} {text}");
    c.query_drop("INSERT INTO t VALUES (-1, 1), (NULL, 2)")
        .await
        .unwrap();
    let found = c.query_first("SELECT * FROM t WHERE id = 0").await;
    assert_eq!(
        found.unwrap(),
        Some((0, 2)),
        "the row must be on the shard of its stored key"
    );
    for mode in ["''", "DEFAULT", "'TRADITIONAL'"] {
        c.query_drop(format!("SET sql_mode = {mode}"))
            .await
            .unwrap();
        let (code, _) = error_of(&mut c, "INSERT INTO t VALUES (NULL, 1)").await;
        assert_eq!(code, 1048, "{mode}");
    }
    let (code, _) = error_of(&mut c, "INSERT INTO t VALUES (NULL, 1), (NULL, 2)").await;
    assert_eq!(
        code, 1048,
        "strict mode must reject NULL instead of converting it"
    );
}

#[tokio::test]
async fn tools_can_connect_to_the_mysql_database() {
    let opts = mysql_async::OptsBuilder::default()
        .ip_or_hostname("127.0.0.1")
        .tcp_port(crate::harness::cluster::shared().port)
        .user(Some("root"))
        .db_name(Some("mysql"))
        .prefer_socket(false);
    let mut c = mysql_async::Conn::new(opts).await.unwrap();
    let current: Option<String> = c.query_first("SELECT DATABASE()").await.unwrap();
    assert_eq!(current.as_deref(), Some("mysql"));
    // The name is as long as those of Prisma's shadow databases.
    let name = "a_migrate_shadow_db_28502b95-b44b-4e7b-90f6-798e1f362921_0123456";
    c.query_drop(format!("CREATE DATABASE `{name}`"))
        .await
        .unwrap();
    c.query_drop(format!("CREATE TABLE `{name}`.t (id INT PRIMARY KEY)"))
        .await
        .unwrap();
    c.query_drop(format!("DROP DATABASE `{name}`"))
        .await
        .unwrap();
}

/// The server does not report that a stored program has created a temporary table.
#[tokio::test]
async fn temporary_tables_of_procedures_stay_in_their_session() {
    let cluster = Cluster::start("made-inside", 2, &["--workers", "1"]);
    let mut c = connect(cluster.port).await;
    for sql in [
        "CREATE DATABASE d",
        "USE d",
        "CREATE TABLE one (id INT PRIMARY KEY)",
        "INSERT INTO one VALUES (1), (2)",
        "CREATE TABLE many (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "INSERT INTO many VALUES (1, 1), (2, 2), (3, 3), (4, 4)",
        "CREATE PROCEDURE makes () BEGIN CREATE TEMPORARY TABLE inside AS SELECT * FROM one; SELECT 1; END",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    for _ in 0..3 {
        let mut own = connect(cluster.port).await;
        own.query_drop("USE d").await.unwrap();
        own.query_drop("CALL makes()").await.unwrap();
        let count = "SELECT COUNT(*) FROM inside";
        assert_eq!(own.query_first(count).await.unwrap(), Some(2));
        assert_eq!(error_of(&mut c, count).await.0, 1146);
        for id in 1..=4 {
            let sql = format!("UPDATE many SET v = @v WHERE id = {id}");
            own.query_drop(sql).await.unwrap();
        }
        own.query_drop("DROP TEMPORARY TABLE inside").await.unwrap();
        own.query_drop("CALL makes()").await.unwrap();
        own.disconnect().await.unwrap();
        assert_eq!(error_of(&mut c, count).await.0, 1146);
    }
    cluster.stop();
}

/// After another session drops the current database, statements with qualified table names still work.
#[tokio::test]
async fn a_session_outlives_its_database() {
    let (mut c, db) = crate::harness::cluster::database().await;
    let mut other = connect(crate::harness::cluster::shared().port).await;
    for sql in [
        "CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id)".to_string(),
        format!("CREATE DATABASE {db}_gone"),
        format!("USE {db}_gone"),
        format!("INSERT INTO {db}.t VALUES (1)"),
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let drop = format!("DROP DATABASE {db}_gone");
    other.query_drop(drop).await.unwrap();
    let insert = format!("INSERT INTO {db}.t VALUES (2)");
    c.query_drop(insert).await.unwrap();
    let count = format!("SELECT COUNT(*) FROM {db}.t");
    assert_eq!(c.query_first(count).await.unwrap(), Some(2));
    let here: Option<String> = c.query_first("SELECT DATABASE()").await.unwrap();
    assert_eq!(here, Some(format!("{db}_gone")));
    assert!([1046, 1049, 1146].contains(&error_of(&mut c, "SELECT * FROM t").await.0));
}
