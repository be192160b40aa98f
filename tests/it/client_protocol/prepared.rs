//! A prepared statement keeps the meaning it had when it was prepared, whatever its own or other sessions
//! have set or created since.

use crate::harness::cluster::{connect, database, shared};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

#[tokio::test]
async fn statements_are_parsed_with_the_sql_mode_at_prepare_time() {
    let (mut c, _) = database().await;
    let table = [
        "CREATE TABLE d (id INT PRIMARY KEY, s VARCHAR(9)) SHARD BY HASH (id)",
        "INSERT INTO d VALUES (1, 's'), (2, 'x'), (3, 'x')",
    ];
    run(&mut c, &table).await;
    let delete = c.prep("DELETE FROM d WHERE s = \"s\"").await.unwrap();
    let count = c.prep("SELECT COUNT(*), '\\' , 1 FROM d -- '").await;
    let count = count.unwrap();
    let mode = c.prep("SELECT @@sql_mode").await.unwrap();
    run(
        &mut c,
        &["SET sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES'"],
    )
    .await;
    c.exec_drop(&delete, ()).await.unwrap();
    assert_eq!(c.affected_rows(), 1, "the string, not the column");
    // The rest of the statement was parsed as one string, so nothing is read from the table.
    let row: Row = c.exec_first(&count, ()).await.unwrap().unwrap();
    assert_eq!(row.len(), 2);
    let now: Option<String> = c.exec_first(&mode, ()).await.unwrap();
    assert_eq!(now.as_deref(), Some("ANSI_QUOTES,NO_BACKSLASH_ESCAPES"));
    let after: Option<String> = c.query_first("SELECT @@sql_mode").await.unwrap();
    assert_eq!(after, now);
    // Execution follows the current `sql_mode`.
    let insert = c.prep("INSERT INTO d VALUES (?, \"0123456789\")").await;
    assert!(insert.is_err(), "the quoted text is a column name now");
    run(&mut c, &["SET sql_mode = ''"]).await;
    let insert = "INSERT INTO d VALUES (?, \"0123456789\")";
    let insert = c.prep(insert).await.unwrap();
    run(&mut c, &["SET sql_mode = 'ANSI_QUOTES,STRICT_ALL_TABLES'"]).await;
    let refused = c.exec_drop(&insert, (4,)).await.unwrap_err();
    assert!(refused.to_string().contains("too long"), "{refused}");
    run(&mut c, &["SET sql_mode = 'ANSI_QUOTES'"]).await;
    c.exec_drop(&insert, (4,)).await.unwrap();
}

#[tokio::test]
async fn failed_prepare_deallocates_the_previous_statement() {
    let (mut c, _) = database().await;
    run(&mut c, &["PREPARE p FROM 'SELECT 1'", "EXECUTE p"]).await;
    for refused in ["PREPARE p FROM 'SELEC'", "EXECUTE p"] {
        assert!(c.query_drop(refused).await.is_err(), "{refused}");
    }
}

#[tokio::test]
async fn system_versioning_asof_applies_per_session() {
    let (mut c, db) = database().await;
    let table = [
        "CREATE TABLE v (id INT PRIMARY KEY, v INT) WITH SYSTEM VERSIONING",
        "INSERT INTO v VALUES (1, 1)",
        "DO SLEEP(0.01)",
        "SET @then = NOW(6)",
        "DO SLEEP(0.01)",
        "UPDATE v SET v = 2",
    ];
    run(&mut c, &table).await;
    let then: Option<String> = c.query_first("SELECT @then").await.unwrap();
    let set = format!("SET system_versioning_asof = '{}'", then.unwrap());
    let select = format!("SELECT v FROM {db}.v WHERE id = ?");
    let mut now: Option<u32> = c.exec_first(&select, (1,)).await.unwrap();
    assert_eq!(now, Some(2));
    for _ in 0..6 {
        let mut old = connect(shared().port).await;
        old.query_drop(&set).await.unwrap();
        now = old.exec_first(&select, (1,)).await.unwrap();
        assert_eq!(now, Some(1));
        drop(old);
        let mut other = connect(shared().port).await;
        now = other.exec_first(&select, (1,)).await.unwrap();
        assert_eq!(now, Some(2));
    }
}

#[tokio::test]
async fn temporary_table_columns_do_not_leak_to_other_sessions() {
    let (mut c, db) = database().await;
    run(&mut c, &["CREATE TEMPORARY TABLE tt (a INT)"]).await;
    assert_eq!(c.prep("SELECT * FROM tt").await.unwrap().num_columns(), 1);
    // Use several sessions so that one lands on the same worker.
    for _ in 0..6 {
        let mut other = connect(shared().port).await;
        other.query_drop(format!("USE {db}")).await.unwrap();
        let missing = other.prep("SELECT * FROM tt").await.map(drop).unwrap_err();
        assert!(missing.to_string().contains("1146"), "{missing}");
        let make = "CREATE TEMPORARY TABLE tt (a INT, b INT, c INT)";
        run(&mut other, &[make]).await;
        let own = other.prep("SELECT * FROM tt").await.unwrap();
        assert_eq!(own.num_columns(), 3);
    }
}

#[tokio::test]
async fn statements_on_unsharded_tables_of_different_shards_can_be_prepared() {
    let (mut c, _) = database().await;
    let made = [
        "CREATE TABLE a (id INT PRIMARY KEY, v INT) SHARD BY SINGLE ON s1",
        "CREATE TABLE b (id INT PRIMARY KEY, v INT) SHARD BY SINGLE ON s2",
        "INSERT INTO a VALUES (1, 10), (2, 20)",
    ];
    run(&mut c, &made).await;
    let insert = "INSERT INTO b SELECT id, v + ? FROM a";
    c.exec_drop(insert, (1,)).await.unwrap();
    c.query_drop("BEGIN").await.unwrap();
    let update = "UPDATE a JOIN b USING (id) SET a.v = b.v + ?";
    c.exec_drop(update, (1,)).await.unwrap();
    let join = "SELECT a.v, b.v FROM a JOIN b USING (id) WHERE a.v > ?";
    let join = c.prep(join).await.unwrap();
    assert_eq!((join.num_params(), join.num_columns()), (1, 2));
    let rows: Vec<(i32, i32)> = c.exec(&join, (20,)).await.unwrap();
    assert_eq!(rows, [(22, 21)]);
    let wrong = c.prep("SELECT nothing FROM a JOIN b USING (id)").await;
    assert!(wrong.unwrap_err().to_string().contains("1054"));
    c.query_drop("COMMIT").await.unwrap();
}
