//! Statements that servers tokenize differently than they appear to read: comments, quotes, character sets
//! and names. Each case once returned the rows of only one shard, or ran with privileges that its user does
//! not have.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{Cluster, connect, connect_as, database, error_of, shared};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Row, Value};
use wire::framer::Expect;

async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

/// Creates a database with a sharded table `t` of twenty rows.
async fn table_with_twenty_rows() -> (Conn, String) {
    let (mut c, db) = database().await;
    run(
        &mut c,
        &[
            "CREATE TABLE t (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
            "INSERT INTO t SELECT seq, 0 FROM seq_1_to_20",
        ],
    )
    .await;
    (c, db)
}

#[tokio::test]
async fn comments_hide_nothing_from_routing_or_privilege_checks() {
    let (mut c, db) = table_with_twenty_rows().await;
    let mut elsewhere = connect(shared().port).await;
    elsewhere.query_drop("USE shardwright").await.unwrap();
    let hidden = format!("SELECT COUNT(*) FROM {db}/*+x*/.t");
    let count: Option<u32> = elsewhere.query_first(hidden).await.unwrap();
    assert_eq!(count, Some(20));
    let update = "UPDATE t SET v = v + 1 /*!999990 WHERE id = 1 */";
    c.query_drop(update).await.unwrap();
    assert_eq!(c.affected_rows(), 20);
    let sql = "SELECT @zz/*+x*/ := 5, GET_LOCK/*+x*/('misread', 0)";
    c.query_drop(sql).await.unwrap();
    let free = "SELECT IS_FREE_LOCK('misread'), @zz";
    let (free, zz): (u32, Option<u32>) = elsewhere.query_first(free).await.unwrap().unwrap();
    assert_eq!((free, zz), (0, None));

    run(
        &mut elsewhere,
        &[
            &format!("CREATE USER reads_{db} IDENTIFIED BY 'pw'"),
            &format!("GRANT SELECT ON {db}.* TO reads_{db}"),
        ],
    )
    .await;
    let mut reads = connect_as(shared().port, &format!("reads_{db}"), "pw").await;
    for sql in [
        format!("DELETE FROM {db}/*+x*/.t WHERE id = 1"),
        "SHOW CREATE PROCEDURE mysql/*+x*/.AddGeometryColumn".to_string(),
        "SELECT /*!999990 1 */".to_string(),
    ] {
        let code = error_of(&mut reads, &sql).await.0;
        assert!(
            [1044, 1064, 1142, 1227, 1305, 1370].contains(&code),
            "{sql}: {code}"
        );
    }
    let grants: Vec<String> = reads.query("SHOW/*+x*/ GRANTS").await.unwrap();
    assert!(!grants.concat().contains("shardwright_"), "{grants:?}");
}

#[tokio::test]
async fn quotes_end_where_the_server_ends_them() {
    let (mut c, _) = table_with_twenty_rows().await;
    run(&mut c, &["SET sql_mode = 'ANSI_QUOTES'"]).await;
    let (code, text) = error_of(&mut c, r#"SELECT COUNT(*), @"a\", 1 FROM t -- ""#).await;
    assert!(code == 1235 && text.contains(r#"name @"a\" is"#), "{text}");
    run(&mut c, &["SET sql_mode = ''"]).await;
    let sql = r"SELECT COUNT(*), x'41''\'', 1 FROM t -- '";
    let row: Row = c.query_first(sql).await.unwrap().unwrap();
    assert_eq!(row.get::<u32, _>(0), Some(20));
    assert_eq!(error_of(&mut c, "SET NAMES 'gbk\\0'").await.0, 1235);
    let mode = r"SET sql_mode = 'NO_BACKSLASH_ESCAPES'";
    run(&mut c, &[mode]).await;
    let _ = c
        .query_drop(r"SET session_track_system_variables = '\'")
        .await;
    run(&mut c, &["SET sql_mode = ''"]).await;
    let sql = "SELECT @@session_track_system_variables, ', COUNT(*) FROM t -- '";
    let row: Row = c.query_first(sql).await.unwrap().unwrap();
    assert_eq!(row.get::<String, _>(1).unwrap(), ", COUNT(*) FROM t -- ");
}

#[tokio::test]
async fn definitions_are_evaluated_with_the_users_privileges() {
    let (mut root, db) = database().await;
    run(
        &mut root,
        &[
            &format!("CREATE USER makes_{db} IDENTIFIED BY 'pw'"),
            &format!("GRANT ALL ON {db}.* TO makes_{db}"),
        ],
    )
    .await;
    let mut c = connect_as(shared().port, &format!("makes_{db}"), "pw").await;
    let logs = "RETURNS INT DETERMINISTIC SQL SECURITY INVOKER \
                BEGIN INSERT INTO log VALUES (CURRENT_USER); RETURN 1; END";
    run(
        &mut c,
        &[
            &format!("USE {db}"),
            "CREATE TABLE log (who VARCHAR(80))",
            &format!("CREATE FUNCTION f () {logs}"),
        ],
    )
    .await;
    let like_built_in = format!("CREATE FUNCTION `rank`() {logs}");
    assert_eq!(error_of(&mut c, &like_built_in).await.0, 1227);
    run(&mut root, &[&like_built_in]).await;
    assert_eq!(error_of(&mut c, "SET rand_seed1 = f()").await.0, 1235);
    for sql in [
        "CREATE VIEW v AS SELECT 'a' LIKE f/*+x*/() AS x",
        "CREATE VIEW v AS SELECT 'a' LIKE rank () AS x",
        "CREATE VIEW v AS SELECT 'a' LIKE point() AS x",
    ] {
        assert!(error_of(&mut c, sql).await.0 > 0, "{sql}");
    }
    run(&mut root, &["CREATE VIEW v AS SELECT 'a' LIKE f() AS x"]).await;
    let who: Vec<String> = root.query("SELECT who FROM log").await.unwrap();
    assert!(who.iter().all(|w| w.starts_with("shardwright_")), "{who:?}");

    let sql = "CREATE /*!999990 DEFINER = CURRENT_USER */ PROCEDURE p () SELECT CURRENT_USER";
    run(&mut c, &[sql]).await;
    let who: Option<String> = c.query_first("CALL p()").await.unwrap();
    assert!(who.unwrap().starts_with("makes_"));

    run(
        &mut root,
        &[
            "CREATE TABLE secret (id INT PRIMARY KEY)",
            &format!("CREATE DATABASE {db}_b"),
            &format!("CREATE TABLE {db}_b.secret (id INT PRIMARY KEY)"),
        ],
    )
    .await;
    run(
        &mut c,
        &["CREATE TABLE s (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)"],
    )
    .await;
    let sql = format!(
        "ALTER TABLE /*!999990 s MODIFY v INT COMMENT ' */ {db}_b.secret ADD COLUMN taken INT -- ' */"
    );
    assert!(error_of(&mut c, &sql).await.0 > 0);
    let columns: Vec<Row> = root
        .query(format!("SHOW COLUMNS FROM {db}_b.secret"))
        .await
        .unwrap();
    assert_eq!(columns.len(), 1);
    run(&mut root, &[&format!("DROP DATABASE {db}_b")]).await;
}

#[tokio::test]
async fn prepared_statements_keep_their_character_sets() {
    let (mut first, db) = table_with_twenty_rows().await;
    let sql = "SELECT 'ß' = 's', 'ß' = 'ss' FROM t WHERE id = ?";
    for _ in 0..8 {
        let mut german = connect(shared().port).await;
        let names = "SET NAMES utf8mb4 COLLATE utf8mb4_unicode_ci";
        run(&mut german, &[&format!("USE {db}"), names]).await;
        let like: Option<(u8, u8)> = german.exec_first(sql, (3,)).await.unwrap();
        assert_eq!(like, Some((0, 1)));
        let like: Option<(u8, u8)> = first.exec_first(sql, (3,)).await.unwrap();
        assert_eq!(like, Some((1, 0)));
        let mut other = connect(shared().port).await;
        run(&mut other, &[&format!("USE {db}")]).await;
        let like: Option<(u8, u8)> = other.exec_first(sql, (3,)).await.unwrap();
        assert_eq!(like, Some((1, 0)));
    }
}

#[tokio::test]
async fn keys_are_routed_by_their_stored_value() {
    let (mut c, _) = database().await;
    run(
        &mut c,
        &[
            "CREATE TABLE k2 (`ä` INT PRIMARY KEY, v INT) SHARD BY HASH (`ä`)",
            "INSERT INTO k2 (Ä, v) VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5)",
            "UPDATE k2 SET Ä = Ä + 10",
            "CREATE TABLE ks (k VARCHAR(20) CHARACTER SET utf8mb4 PRIMARY KEY, v INT) SHARD BY HASH (k)",
        ],
    )
    .await;
    for id in 11..=15 {
        let sql = format!("SELECT v FROM k2 WHERE ä = {id}");
        assert_eq!(c.query_first(sql).await.unwrap(), Some(id - 10));
    }
    assert_eq!(
        error_of(&mut c, "ALTER TABLE k2 DROP PRIMARY KEY, DROP COLUMN Ä")
            .await
            .0,
        1235
    );
    run(&mut c, &["SET character_set_connection = latin1"]).await;
    let mut stored = Vec::new();
    for n in 0..5 {
        if c.query_drop(format!("INSERT INTO ks VALUES ('я{n}', 2)"))
            .await
            .is_ok()
        {
            stored.push(format!("?{n}"));
        }
    }
    run(&mut c, &["SET NAMES utf8mb4"]).await;
    for key in stored {
        let found: Option<u32> = c
            .exec_first("SELECT v FROM ks WHERE k = ?", (&key,))
            .await
            .unwrap();
        assert_eq!(found, Some(2), "{key}");
    }
}

#[tokio::test]
async fn sql_in_a_user_variable_is_planned_as_it_is_executed() {
    // Once a table has such a name, sessions in other character sets may be limited to fewer characters.
    let cluster = Cluster::start("misread", 2, &[]);
    let mut c = connect(cluster.port).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE d",
            "USE d",
            "CREATE TABLE `日本` (id INT PRIMARY KEY) SHARD BY HASH (id)",
            "INSERT INTO `日本` SELECT seq FROM seq_1_to_20",
            "SET character_set_results = latin1",
            "SET @a = 'SELECT COUNT(*) FROM `日本`'",
        ],
    )
    .await;
    let count: Result<Option<u32>, _> = c.query_first("EXECUTE IMMEDIATE @a").await;
    assert!(count.is_err() || count.unwrap() == Some(20));
    c.query_drop("PREPARE s FROM @a").await.unwrap();
    assert_eq!(c.query_first("EXECUTE s").await.unwrap(), Some(20));
    cluster.stop();
}

#[tokio::test]
async fn variable_name_separated_from_its_scope_reads_the_session_value() {
    let (mut c, _) = database().await;
    run(
        &mut c,
        &["CREATE TABLE i (id INT AUTO_INCREMENT PRIMARY KEY, v INT)"],
    )
    .await;
    for id in 1..=3 {
        run(&mut c, &["INSERT INTO i (v) VALUES (1)"]).await;
        for sql in [
            "SELECT @@session/**/.last_insert_id",
            "SELECT @@session.`last_insert_id`",
        ] {
            let read: Result<Option<Value>, _> = c.exec_first(sql, Params::Empty).await;
            if let Ok(read) = read {
                assert_eq!(read, Some(Value::Int(id)), "{sql}");
            }
        }
    }
}

#[tokio::test]
async fn settings_changed_by_procedures_do_not_leak_to_other_sessions() {
    let cluster = Cluster::start("set-inside", 2, &["--workers", "1"]);
    let mut c = connect(cluster.port).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE d",
            "USE d",
            "CREATE TABLE one (id INT PRIMARY KEY)",
            "CREATE PROCEDURE p () SET @@autocommit = 0, @@foreign_key_checks = 0",
            "CREATE PROCEDURE q () BEGIN DECLARE a INT; SET a = 1, @@autocommit = 0; END",
        ],
    )
    .await;
    for (n, call) in ["CALL p()", "CALL q()"]
        .into_iter()
        .cycle()
        .take(8)
        .enumerate()
    {
        let mut own = connect(cluster.port).await;
        run(&mut own, &["USE d", call]).await;
        own.disconnect().await.unwrap();
        let mut other = connect(cluster.port).await;
        run(
            &mut other,
            &["USE d", &format!("INSERT INTO one VALUES ({n})")],
        )
        .await;
        let set = "SELECT @@autocommit + @@foreign_key_checks";
        assert_eq!(other.query_first(set).await.unwrap(), Some(2), "{call}");
        other.disconnect().await.unwrap();
    }
    let count: Option<u32> = c.query_first("SELECT COUNT(*) FROM one").await.unwrap();
    assert_eq!(count, Some(8));
    cluster.stop();
}

#[tokio::test]
async fn routine_headers_are_parsed_as_the_server_parses_them() {
    let (mut root, db) = table_with_twenty_rows().await;
    let user = format!("heads_{db}");
    run(
        &mut root,
        &[
            &format!("CREATE DATABASE {db}_own"),
            &format!("CREATE USER {user} IDENTIFIED BY 'pw'"),
            &format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {db}.* TO {user}"),
            &format!("GRANT ALL ON {db}_own.* TO {user}"),
            "CREATE PROCEDURE rp () SELECT 1",
        ],
    )
    .await;
    let mut c = connect_as(shared().port, &user, "pw").await;
    run(&mut c, &[&format!("USE {db}_own")]).await;
    let hidden = "/*!999990 SHARD x. */ SHOW FULL PROCESSLIST";
    for sql in [
        format!("CREATE OR REPLACE DEFINER = server PROCEDURE {db}.rp () SELECT 2"),
        format!("CREATE PROCEDURE {db}_own.table () SQL SECURITY INVOKER {hidden}"),
        "CREATE PROCEDURE q (a TYPE OF o.update) SET PASSWORD = PASSWORD('x')".to_string(),
    ] {
        let code = error_of(&mut c, &sql).await.0;
        assert!([1044, 1142, 1235].contains(&code), "{sql}: {code}");
    }
    run(&mut c, &["SET sql_mode = ORACLE"]).await;
    let body = format!(
        "CREATE OR REPLACE PACKAGE BODY {db}.pk SQL SECURITY INVOKER AS \
         PROCEDURE a AS BEGIN SELECT 1; END; END;"
    );
    let code = error_of(&mut c, &body).await.0;
    assert!([1044, 1142, 1235].contains(&code), "{code}");
    run(&mut root, &[&format!("DROP DATABASE {db}_own")]).await;
}

#[tokio::test]
async fn characters_in_other_character_sets_are_preserved_or_refused() {
    let (mut c, db) = table_with_twenty_rows().await;
    run(
        &mut c,
        &[
            "CREATE TABLE one (id INT, x INT, g INT)",
            "INSERT INTO one VALUES (1, 2, 3)",
        ],
    )
    .await;
    let sql = "SELECT one.x'g', 1 FROM one -- ', COUNT(*) FROM t one";
    let row: Row = c.query_first(sql).await.unwrap().unwrap();
    assert_eq!(row.get::<u32, _>(0), Some(2));
    run(&mut c, &["SET NAMES latin1"]).await;
    let text = b"\xe9t\xe9";
    let mut other = connect(shared().port).await;
    let sql = format!("CREATE TABLE {db}.f (a INT PRIMARY KEY) COMMENT 'été' SHARD BY HASH (a)");
    run(&mut other, &[&sql]).await;
    let shown: Option<(Vec<u8>, Vec<u8>)> = c.query_first("SHOW CREATE TABLE f").await.unwrap();
    let shown = shown.unwrap().1;
    assert!(shown.windows(text.len()).any(|w| w == text), "{shown:?}");
    let sql =
        b"CREATE TABLE l (a INT PRIMARY KEY, b VARCHAR(9) CHARACTER SET utf8mb4 DEFAULT '\xe9')";
    let refused = c.query_drop(&sql[..]).await.unwrap_err();
    assert!(
        refused.to_string().contains("SET NAMES utf8mb4"),
        "{refused}"
    );
}

#[tokio::test]
async fn a_space_can_make_an_aggregate_a_stored_function() {
    let (mut c, _) = table_with_twenty_rows().await;
    let function = "CREATE FUNCTION `max`(a INT) RETURNS INT DETERMINISTIC RETURN -a";
    run(&mut c, &["UPDATE t SET v = id", function]).await;
    let built_in: Vec<i32> = c.query("SELECT max(v) FROM t").await.unwrap();
    assert_eq!(built_in, [20]);
    let stored = "SELECT max (v) m FROM t";
    assert_eq!(error_of(&mut c, stored).await.0, 1235);
    let of_one: Vec<i32> = c.query(format!("{stored} WHERE id = 3")).await.unwrap();
    assert_eq!(of_one, [-3]);
    run(&mut c, &["SET sql_mode = 'IGNORE_SPACE'"]).await;
    let built_in: Vec<i32> = c.query("SELECT max (v) FROM t").await.unwrap();
    assert_eq!(built_in, [20]);
}

#[tokio::test]
async fn sequence_is_a_table_and_its_last_value_does_not_leak() {
    let (mut c, _) = database().await;
    run(
        &mut c,
        &[
            "CREATE SEQUENCE s",
            "SET sql_mode = ORACLE",
            "SELECT s.nextval",
        ],
    )
    .await;
    for sql in [
        "SELECT s.currval",
        "SELECT s . `CurrVal`",
        "SET @v = s.currval",
        "CREATE TABLE t (a INT DEFAULT LASTVAL(s))",
        "CREATE VIEW v AS SELECT s.currval",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 1235, "{sql}");
    }
    run(
        &mut c,
        &["SET sql_mode = DEFAULT", "DROP TABLE IF EXISTS s"],
    )
    .await;
    assert_eq!(error_of(&mut c, "SELECT NEXTVAL(s)").await.0, 4091);
    assert_eq!(error_of(&mut c, "DROP TABLE s").await.0, 1051);
}

#[tokio::test]
async fn variable_assignments_are_read_back_or_refused() {
    let (mut c, _) = table_with_twenty_rows().await;
    for sql in [
        &br"SELECT 1 INTO @'\x'"[..],
        b"SET @`a``b` = 1",
        b"SELECT 1 INTO @\xe9",
        b"SHOW TABLES WHERE @leak := 1",
        b"SET autocommit = (@leak := 1)",
        b"SET session_track_schema = (@leak := 1)",
        b"SET STATEMENT max_join_size = (@leak := 9) FOR SELECT 1",
        b"SET GLOBAL max_connections = (@leak := 999)",
    ] {
        let done = c.query_drop(sql).await;
        let is_refused = matches!(&done, Err(mysql_async::Error::Server(e)) if e.code == 1235);
        assert!(is_refused, "{}: {done:?}", String::from_utf8_lossy(sql));
    }
    let utf16 = [
        "SET character_set_results = utf16",
        "SET @x = 5, @y = 1.5",
        "SET NAMES utf8mb4",
    ];
    run(&mut c, &utf16).await;
    let sum: Vec<f64> = c.query("SELECT @x + @y FROM t").await.unwrap();
    assert_eq!(sum, [6.5; 20]);
    // The value is larger than the size limit for results of the proxy's internal queries.
    run(
        &mut c,
        &["SET @b = 'old'", "SELECT REPEAT('x', 6000000) INTO @b"],
    )
    .await;
    assert_eq!(
        c.query_first("SELECT LENGTH(@b)").await.unwrap(),
        Some(6_000_000)
    );
}

#[test]
fn decimal_parameters_cannot_inject_sql_and_errors_keep_their_charset() {
    let mut r = Raw::log_in_at(shared().port);
    let mut request = |command: &[u8], expect| {
        r.send(0, command);
        r.read_response(expect, 0).remove(0).1
    };
    let id = request(b"\x16SET @a = ?", Expect::Prepare)[1..5].to_vec();
    for (digits, first) in [(&b"-1.5"[..], 0), (b"1, @b = 7", 0xff)] {
        let head = [0, 1, 0, 0, 0, 0, 1, 246, 0, digits.len() as u8];
        assert_eq!(
            request(&[&[0x17][..], &id, &head, digits].concat(), Expect::Result)[0],
            first
        );
    }
    request(b"\x03SET NAMES latin1", Expect::Result);
    let error = request(b"\x03SET time_zone = '\xe9'", Expect::Result);
    assert!(error.ends_with(b"'\xe9'"), "{error:?}");
}
