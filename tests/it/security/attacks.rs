//! Privilege escalation attempts through the accounts and connections that the proxies have on the shards.

use crate::harness::cluster::{connect, connect_as, database, error_of, shared};
use crate::harness::configured::verifiers;
use crate::harness::ports::free_port;
use crate::harness::temp_dir::TestDir;
use crate::harness::wait::eventually;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

/// Creates a user with DML and DDL privileges on database `name` and the privileges `others` on `<name>_b`,
/// and connects as that user.
async fn attacker(root: &mut Conn, name: &str, others: &str) -> Conn {
    let statements = [
        format!("CREATE DATABASE {name}"),
        format!("CREATE DATABASE {name}_b"),
        format!("CREATE USER {name} IDENTIFIED BY 'pw'"),
        format!("GRANT ALL ON {name}.* TO {name}"),
        format!("GRANT {others} ON {name}_b.* TO {name}"),
    ];
    for sql in &statements {
        root.query_drop(sql).await.unwrap();
    }
    let mut c = connect_as(shared().port, name, "pw").await;
    c.query_drop(format!("USE {name}")).await.unwrap();
    c
}

#[tokio::test]
async fn client_code_never_runs_as_a_proxy_account() {
    let mut root = connect(shared().port).await;
    let mut c = attacker(&mut root, "mallory", "SELECT").await;
    run(
        &mut c,
        &[
            "CREATE FUNCTION one () RETURNS INT DETERMINISTIC RETURN 1",
            "CREATE EVENT ev ON SCHEDULE AT '2035-01-01' DO SELECT 1",
        ],
    )
    .await;
    for (sql, codes, why) in [
        // A server evaluates a constant call while it creates the view, as the account that creates it.
        (
            "CREATE VIEW v AS SELECT one() AS x",
            [1142, 1227],
            "stored functions",
        ),
        (
            "CREATE VIEW v AS SELECT 'a' LIKE one() AS x",
            [1142, 1227],
            "stored functions",
        ),
        (
            "CREATE EVENT e ON SCHEDULE AT '2035-01-01' + INTERVAL IFNULL('a' LIKE \
             LOAD_FILE('/etc/hostname'), 7) DAY DO SELECT 1",
            [1142, 1227],
            "",
        ),
        (
            "ALTER EVENT ev RENAME TO mallory_b.ev",
            [1044, 1142],
            "mallory_b",
        ),
        (
            "CREATE PROCEDURE p () SQL SECURITY INVOKER SET PASSWORD = PASSWORD('x')",
            [1235; 2],
            "SET PASSWORD",
        ),
        (
            "CREATE PROCEDURE p () SET DEFAULT ROLE shardwright_commit",
            [1235; 2],
            "SET ROLE",
        ),
        (
            "CREATE PROCEDURE p () SQL SECURITY INVOKER SHOW FULL PROCESSLIST",
            [1235; 2],
            "SHOW",
        ),
        (
            "CREATE PROCEDURE p (i INT) SQL SECURITY INVOKER KILL i",
            [1235; 2],
            "KILL",
        ),
        ("CREATE PROCEDURE p () XA RECOVER", [1235; 2], "XA"),
        (
            "CREATE FUNCTION g () RETURNS INT RETURN '1' LIKE GET_LOCK('x', 0)",
            [1235; 2],
            "GET_LOCK",
        ),
        ("SHOW ANALYZE FOR 5", [1235; 2], ""),
        ("EXPLAIN FOR CONNECTION 5", [1235; 2], ""),
        (
            "SELECT * FROM information_schema.USER_VARIABLES",
            [1142, 1227],
            "",
        ),
        (
            "SET STATEMENT optimizer_trace = 'enabled=on' FOR SELECT 'card 9'",
            [1235; 2],
            "",
        ),
    ] {
        let (code, text) = error_of(&mut c, sql).await;
        assert!(
            codes.contains(&code) && text.contains(why),
            "{sql}: {code} {text}"
        );
    }
    // Even superusers have no access to `shardwright_sys`.
    for sql in [
        "CREATE TRIGGER shardwright_sys.t BEFORE INSERT ON shardwright_sys.branch FOR EACH ROW SET \
         NEW.state = 1",
        "SELECT * FROM shardwright_sys.branch",
        "CREATE PROCEDURE mallory.p () INSERT `shardwright_sys` . branch (gid) VALUES (1)",
    ] {
        let (code, _) = error_of(&mut root, sql).await;
        assert!([1049, 1146].contains(&code), "{sql}: {code}");
    }
    run(&mut root, &["DROP USER mallory"]).await;
}

/// A user who knows the names of the proxy's locks must not be able to block a REVOKE by holding them.
#[tokio::test]
async fn revoke_takes_effect_regardless_of_user_locks() {
    let mut root = connect(shared().port).await;
    let mut c = attacker(&mut root, "trudy", "SELECT, INSERT, UPDATE, DELETE").await;
    run(
        &mut root,
        &[
            "CREATE TABLE trudy_b.secret (a INT)",
            "INSERT INTO trudy_b.secret VALUES (1)",
        ],
    )
    .await;
    run(
        &mut c,
        &["CREATE VIEW later AS SELECT * FROM trudy_b.secret"],
    )
    .await;
    let mut holder = connect_as(shared().port, "trudy", "pw").await;
    for lock in ["definers", "accounts_1", "undo"] {
        let sql = format!("SELECT GET_LOCK('shardwright_{lock}', 0)");
        assert_eq!(holder.query_first(sql).await.unwrap(), Some(1));
    }
    run(
        &mut root,
        &["REVOKE SELECT, INSERT, UPDATE, DELETE ON trudy_b.* FROM trudy"],
    )
    .await;
    eventually("the view loses its privileges", async || {
        c.query_drop("SELECT * FROM later").await.is_err()
    })
    .await;
    drop(holder);
    run(&mut root, &["DROP USER trudy"]).await;
}

/// The meaning of quotes and backslashes can change between two statements of one packet.
#[tokio::test]
async fn statements_of_a_packet_are_tokenized_one_at_a_time() {
    let mut c = connect(shared().port).await;
    let sql = r"SET sql_mode = 'NO_BACKSLASH_ESCAPES'; SELECT 'a\' AS x; SELECT 'b', 2 /* ' */";
    let mut results = c.query_iter(sql).await.unwrap();
    let none: Vec<Row> = results.collect().await.unwrap();
    assert!(none.is_empty());
    let first: Vec<String> = results.collect().await.unwrap();
    assert_eq!(first, [r"a\"]);
    let second: Vec<(String, u8)> = results.collect().await.unwrap();
    assert_eq!(second, [("b".to_string(), 2)]);
}

/// Two clusters that manage accounts on the same server would drop each other's accounts.
#[test]
fn a_server_belongs_to_one_cluster() {
    let dir = TestDir::new("second-cluster");
    let [native, _] = verifiers("pw");
    let at = dir.display();
    let text = format!(
        "[proxy]\nlisten = \"127.0.0.1:{}\"\n[meta]\ndir = \"{at}/meta\"\n\
         [admin]\nlisten = \"127.0.0.1:{}\"\n\
         [[shards]]\nname = \"s1\"\nhost = \"127.0.0.1\"\nport = {}\nmanager_user = \"root\"\n\
         [[users]]\nname = \"app\"\npassword = [\"{native}\"]\n",
        free_port(),
        free_port(),
        shared().shard_port,
    );
    let file = dir.join("shardwright.toml");
    std::fs::write(&file, text).unwrap();
    let ended = std::process::Command::new(crate::harness::binaries::SHARDWRIGHT)
        .args(["proxy", "--config", file.to_str().unwrap()])
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&ended.stderr) + String::from_utf8_lossy(&ended.stdout);
    let why = "s1 belongs to another Shardwright cluster";
    assert!(!ended.status.success() && output.contains(why), "{output}");
}

/// A temporary table hides a permanent table of the same name, even one that is created later.
#[tokio::test]
async fn temporary_table_is_not_confused_with_a_later_permanent_table() {
    let (mut c, name) = database().await;
    let mut other = connect(shared().port).await;
    run(
        &mut c,
        &[
            "CREATE TEMPORARY TABLE f (id INT PRIMARY KEY)",
            "INSERT INTO f VALUES (1)",
        ],
    )
    .await;
    let make = format!("CREATE TABLE {name}.f (id INT PRIMARY KEY) SHARD BY HASH (id)");
    let fill = format!("INSERT INTO {name}.f VALUES (5), (6), (7)");
    run(&mut other, &[&make, &fill]).await;
    for sql in [
        "SELECT * FROM f",
        "DELETE FROM f WHERE id > 0",
        "INSERT INTO f VALUES (8)",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 1235, "{sql}");
    }
    run(&mut c, &["DROP TEMPORARY TABLE f"]).await;
    let rows: Option<u8> = c.query_first("SELECT COUNT(*) FROM f").await.unwrap();
    assert_eq!(rows, Some(3));
}

/// A user with only write privileges can change rows but not read them. A user with only SELECT cannot change
/// rows, even through a function, and cannot block writers.
#[tokio::test]
async fn read_and_write_privileges_do_not_imply_each_other() {
    let mut root = connect(shared().port).await;
    let make = [
        "CREATE DATABASE vault",
        "CREATE TABLE vault.t (id INT PRIMARY KEY, v INT)",
        "CREATE TABLE vault.h (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)",
        "INSERT INTO vault.t VALUES (1, 42), (2, 43)",
        "INSERT INTO vault.h VALUES (1, 42), (2, 43)",
        "CREATE FUNCTION vault.bump () RETURNS INT DETERMINISTIC MODIFIES SQL DATA \
         BEGIN UPDATE vault.t SET v = v + 1; RETURN 1; END",
        "CREATE USER vreader IDENTIFIED BY 'pw'",
        "GRANT SELECT ON vault.* TO vreader",
        "CREATE USER vwriter IDENTIFIED BY 'pw'",
        "GRANT INSERT, UPDATE, DELETE ON vault.* TO vwriter",
    ];
    run(&mut root, &make).await;
    let mut reader = connect_as(shared().port, "vreader", "pw").await;
    for sql in [
        "SELECT vault.bump()",
        "DO vault.bump()",
        "SET @a = vault.bump()",
        "LOCK TABLES vault.t READ",
        "SELECT INFO FROM information_schema.processl\u{130}st",
    ] {
        let (code, text) = error_of(&mut reader, sql).await;
        assert!(
            [1044, 1142, 1227, 1370].contains(&code),
            "{sql}: {code} {text}"
        );
    }
    let mut writer = connect_as(shared().port, "vwriter", "pw").await;
    for sql in [
        "SELECT * FROM vault.t FOR UPDATE",
        "SELECT * FROM vault.h LOCK IN SHARE MODE",
        "DELETE FROM vault.t RETURNING *",
        "DELETE FROM vault.h RETURNING *",
        "UPDATE vault.t SET v = v + 1",
        "UPDATE vault.h SET v = 1 WHERE id = 1",
    ] {
        assert_eq!(error_of(&mut writer, sql).await.0, 1142, "{sql}");
    }
    run(&mut writer, &["UPDATE vault.t SET v = 44"]).await;
    let rows: Vec<(u32, u32)> = root
        .query("SELECT * FROM vault.t ORDER BY id")
        .await
        .unwrap();
    assert_eq!(rows, [(1, 44), (2, 44)]);

    // A session keeps its current database after a REVOKE, and can run statements that need no privilege.
    run(&mut reader, &["USE vault"]).await;
    run(&mut root, &["REVOKE SELECT ON vault.* FROM vreader"]).await;
    let one: Option<u32> = reader.query_first("SELECT 1").await.unwrap();
    assert_eq!(one, Some(1));
    assert_eq!(error_of(&mut reader, "SELECT * FROM t").await.0, 1142);

    // A grant on `*` applies to all databases, so no database may have that name.
    assert_eq!(error_of(&mut root, "CREATE DATABASE `*`").await.0, 1102);
    let drop = [
        "DROP DATABASE vault",
        "DROP USER vreader",
        "DROP USER vwriter",
    ];
    run(&mut root, &drop).await;
}

/// Views and prepared statements run on a shard connection whose user is the proxy's account, not the
/// client's.
#[tokio::test]
async fn user_function_never_returns_the_proxy_account() {
    let (mut c, db) = database().await;
    run(
        &mut c,
        &["CREATE TABLE own (id INT PRIMARY KEY, owner VARCHAR(40))"],
    )
    .await;
    let view = "CREATE VIEW mine AS SELECT * FROM own WHERE owner = USER()";
    assert_eq!(error_of(&mut c, view).await.0, 1235);
    c.query_drop("PREPARE q FROM 'SELECT USER()'")
        .await
        .unwrap();
    for text in ["EXECUTE q", "EXECUTE IMMEDIATE 'SELECT USER()'"] {
        let user: Option<String> = c.query_first(text).await.unwrap();
        assert!(user.unwrap().starts_with("root@"), "{text}");
    }
    c.query_drop(format!("DROP DATABASE {db}")).await.unwrap();
}

/// The DDL account can read rows in every database where its user may alter tables.
#[tokio::test]
async fn create_table_select_does_not_read_with_the_ddl_account() {
    let mut root = connect(shared().port).await;
    let mut c = attacker(&mut root, "builder", "CREATE, ALTER, DROP").await;
    let objects = [
        "CREATE TABLE builder_b.secrets (id INT PRIMARY KEY)",
        "INSERT INTO builder_b.secrets VALUES (1)",
        "CREATE SQL SECURITY INVOKER VIEW builder.shown AS SELECT id FROM builder_b.secrets",
        "CREATE FUNCTION builder.counted () RETURNS INT READS SQL DATA SQL SECURITY INVOKER \
         RETURN (SELECT COUNT(*) FROM builder_b.secrets)",
    ];
    run(&mut root, &objects).await;
    for query in ["SELECT * FROM shown", "SELECT counted() AS n"] {
        for head in ["CREATE TABLE", "CREATE TABLE IF NOT EXISTS"] {
            error_of(&mut c, &format!("{head} taken AS {query}")).await;
            assert_eq!(error_of(&mut c, "SELECT * FROM taken").await.0, 1146);
        }
    }
    run(&mut c, &["CREATE TABLE plain AS SELECT 1 AS n"]).await;
}

#[tokio::test]
async fn reader_can_checksum_but_cannot_set_internal_variables() {
    let mut root = connect(shared().port).await;
    let mut c = attacker(&mut root, "summer", "SELECT").await;
    let table = "CREATE TABLE summer_b.t (id INT PRIMARY KEY) SHARD BY HASH (id)";
    run(&mut root, &[table]).await;
    run(&mut c, &["CHECKSUM TABLE summer_b.t"]).await;
    assert_eq!(error_of(&mut c, "OPTIMIZE TABLE summer_b.t").await.0, 1142);
    let (own, _) = error_of(&mut c, "SET @shardwright_gid = 7").await;
    for spelled in ["@sh\u{e1}rdwright_gid", "@`shardwright_gid `"] {
        assert_eq!(error_of(&mut c, &format!("SET {spelled} = 7")).await.0, own);
    }
}
