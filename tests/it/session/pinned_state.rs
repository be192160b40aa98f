//! Session state that exists on only one shard connection. A statement that needs it on another shard either
//! gets it or is refused.

use crate::harness::cluster::{connect, database, error_of, shared};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

async fn numbers(c: &mut Conn, sql: &str) -> Vec<u32> {
    c.query(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"))
}

/// Creates a database with a sharded table `sh` that holds rows 1 to 6.
async fn six_rows() -> (Conn, String) {
    let (mut c, db) = database().await;
    let table = [
        "CREATE TABLE sh (id INT PRIMARY KEY, a INT) SHARD BY HASH (id)",
        "INSERT INTO sh SELECT seq, seq FROM seq_1_to_6",
    ];
    run(&mut c, &table).await;
    (c, db)
}

/// Returns why the session holds shard connections.
async fn pins(c: &mut Conn) -> String {
    let sessions: Vec<Row> = c.query("SHOW PROXY SESSIONS").await.unwrap();
    let own = sessions.iter().find(|row| row.get("Id") == Some(c.id()));
    own.unwrap().get("Pinned").unwrap()
}

#[tokio::test]
async fn a_limit_on_a_lock_wait_pins_no_connection() {
    let (mut c, _) = six_rows().await;
    let write = "UPDATE sh SET a = a + 1 WHERE id = 1";
    for sql in [
        "SELECT id FROM sh WHERE id = 1 FOR UPDATE WAIT 20",
        "SET STATEMENT max_statement_time = 60 FOR SELECT id FROM sh WHERE id = 1 FOR UPDATE",
        "SELECT COUNT(*) FROM sh FOR UPDATE WAIT 20",
        "SELECT id FROM sh ORDER BY id LIMIT 1 FOR UPDATE WAIT 20",
        "SELECT RANK() OVER (ORDER BY a) FROM sh FOR UPDATE WAIT 20",
    ] {
        run(&mut c, &[sql, "BEGIN", sql, "COMMIT"]).await;
        c.exec_drop(sql, ()).await.unwrap();
        // The server reports the limit again with the next write that runs an undo trigger.
        run(&mut c, &["BEGIN", write, sql, write, "COMMIT"]).await;
        assert_eq!(pins(&mut c).await, "", "{sql}");
    }
}

/// After an undo trigger, the server cannot switch back to a database that was dropped.
#[tokio::test]
async fn staged_write_leaves_the_dropped_database_of_a_pooled_connection() {
    let (mut c, db) = six_rows().await;
    let statements = [
        "CREATE DATABASE left_in_pool",
        "USE left_in_pool",
        &format!("UPDATE {db}.sh SET a = 0"),
        &format!("USE {db}"),
        "DROP DATABASE left_in_pool",
        "INSERT INTO sh SELECT seq, seq FROM seq_11_to_18",
    ];
    run(&mut c, &statements).await;
    assert_eq!(pins(&mut c).await, "");
}

#[tokio::test]
async fn large_user_variables_are_refused_on_other_shards() {
    let (mut c, _) = six_rows().await;
    run(&mut c, &["SELECT REPEAT('7,', 300000) INTO @ids"]).await;
    for sql in [
        "DELETE FROM sh WHERE FIND_IN_SET(7, @ids) IS NULL",
        "SELECT COUNT(*) FROM sh WHERE FIND_IN_SET(7, @ids)",
        "SELECT id, RANK() OVER (ORDER BY a) FROM sh WHERE FIND_IN_SET(7, @ids)",
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(
            code == 1235 && text.contains("user variables"),
            "{sql}: {text}"
        );
    }
    assert_eq!(numbers(&mut c, "SELECT COUNT(*) FROM sh").await, [6]);
    let here = "SELECT LENGTH(@ids)";
    assert_eq!(numbers(&mut c, here).await, [600_000]);
}

#[tokio::test]
async fn temporary_tables_hide_permanent_ones_in_cross_shard_queries() {
    let (mut c, _) = six_rows().await;
    let tables = [
        "CREATE TABLE tt (a INT PRIMARY KEY)",
        "INSERT INTO tt VALUES (1)",
        "CREATE PROCEDURE makes() CREATE TEMPORARY TABLE made AS SELECT 5 a",
        "CREATE TABLE made (a INT PRIMARY KEY)",
        "CREATE TEMPORARY TABLE tt (a INT)",
        "INSERT INTO tt VALUES (5)",
        "CREATE TEMPORARY TABLE own (a INT)",
    ];
    run(&mut c, &tables).await;
    run(&mut c, &["CALL makes()"]).await;
    for table in ["tt", "made"] {
        for sql in [
            format!("SELECT sh.id FROM sh JOIN {table} ON sh.a = {table}.a"),
            format!("SELECT id FROM sh WHERE a NOT IN (SELECT a FROM {table})"),
            format!("SELECT sh.id FROM sh JOIN {table} USING (a) JOIN own USING (a)"),
        ] {
            // An application can handle a refusal; returning the permanent table's rows would be wrong.
            assert_eq!(error_of(&mut c, &sql).await.0, 1235, "{sql}");
        }
        let alone = format!("SELECT a FROM {table}");
        assert_eq!(numbers(&mut c, &alone).await, [5]);
    }
}

#[tokio::test]
async fn temporary_tables_join_an_unsharded_table_of_any_shard() {
    let (mut c, _) = six_rows().await;
    run(&mut c, &["CREATE TEMPORARY TABLE tt AS SELECT 2 a"]).await;
    for shard in ["s1", "s2"] {
        let create = format!("CREATE TABLE {shard} (a INT PRIMARY KEY) SHARD BY SINGLE ON {shard}");
        run(
            &mut c,
            &[&create, &format!("INSERT INTO {shard} VALUES (1), (2)")],
        )
        .await;
        let join = format!("SELECT a FROM {shard} JOIN tt USING (a)");
        assert_eq!(numbers(&mut c, &join).await, [2]);
        assert_eq!(
            error_of(&mut c, &join.replace("tt", "absent")).await.0,
            1146
        );
        run(
            &mut c,
            &[&format!(
                "DELETE FROM {shard} WHERE a IN (SELECT a FROM tt)"
            )],
        )
        .await;
        assert_eq!(
            numbers(&mut c, &format!("SELECT a FROM {shard}")).await,
            [1]
        );
    }
}

#[tokio::test]
async fn temporary_tables_can_be_created_from_sharded_tables() {
    let (mut c, _) = six_rows().await;
    let tables = [
        "CREATE TEMPORARY TABLE sums AS SELECT a % 2 odd, SUM(a) total FROM sh GROUP BY a % 2",
        "CREATE TEMPORARY TABLE alike LIKE sh",
        "INSERT INTO alike VALUES (9, 9)",
    ];
    run(&mut c, &tables).await;
    let totals = "SELECT CAST(total AS INT) FROM sums ORDER BY odd";
    assert_eq!(numbers(&mut c, totals).await, [12, 9]);
    assert_eq!(numbers(&mut c, "SELECT a FROM alike").await, [9]);
    let twice = "CREATE TEMPORARY TABLE twice (id INT PRIMARY KEY) SELECT 1 id FROM sh";
    assert_eq!(error_of(&mut c, twice).await.0, 1062);
    assert_eq!(error_of(&mut c, "SELECT * FROM twice").await.0, 1146);
}

#[tokio::test]
async fn variables_set_by_stored_programs_apply_on_every_shard() {
    let (mut c, _) = six_rows().await;
    let code = [
        "CREATE PROCEDURE clock() SET timestamp = UNIX_TIMESTAMP('2001-01-01')",
        "CREATE PROCEDURE odd() BEGIN SET @u = 1.50; SET profiling = 1; END",
        "CALL clock()",
    ];
    run(&mut c, &code).await;
    let years = numbers(&mut c, "SELECT YEAR(NOW()) FROM sh").await;
    assert_eq!(years, [2001; 6]);
    run(&mut c, &["SET timestamp = DEFAULT"]).await;
    // When the proxy reverts a setting, the session loses no other state.
    assert_eq!(numbers(&mut c, "SELECT GET_LOCK('apart', 0)").await, [1]);
    run(&mut c, &["CALL odd()"]).await;
    let value: Option<String> = c.query_first("SELECT @u").await.unwrap();
    assert_eq!(value.as_deref(), Some("1.50"));
    let mut other = connect(shared().port).await;
    let lock = "SELECT GET_LOCK('apart', 0)";
    assert_eq!(numbers(&mut other, lock).await, [0]);
    run(&mut c, &["BEGIN"]).await;
    let open = "SELECT MAX(@@in_transaction) FROM sh";
    assert_eq!(numbers(&mut c, open).await, [1]);
}

#[tokio::test]
async fn database_character_set_does_not_leak_to_other_sessions() {
    let (_, db) = database().await;
    let mut c = connect(shared().port).await;
    let ascii = format!("{db}_ascii");
    run(
        &mut c,
        &[&format!("CREATE DATABASE {ascii} CHARACTER SET ascii")],
    )
    .await;
    for _ in 0..4 {
        let mut other = connect(shared().port).await;
        let there = [&format!("USE {ascii}"), "SET CHARACTER SET utf8mb3"];
        run(&mut other, &there).await;
        let mut here = connect(shared().port).await;
        run(
            &mut here,
            &[&format!("USE {db}"), "SET CHARACTER SET utf8mb3"],
        )
        .await;
        let sql = "SELECT @@collation_connection <> 'ascii_general_ci'";
        assert_eq!(numbers(&mut here, sql).await, [1]);
    }
    run(&mut c, &[&format!("DROP DATABASE {ascii}")]).await;
}
