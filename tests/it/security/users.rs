//! Cluster users: logins, and what each privilege allows.

use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::wait::{eventually, processlist};
use crate::operation::shardctl::{ctl_cluster, ctl_ok, json, refused};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, Row};

/// Creates a user with a password through shardctl.
pub fn add(ctl: &Cluster, name: &str, password: &str) {
    let file = ctl.dir.join(format!("{name}.password"));
    std::fs::write(&file, format!("{password}\n")).unwrap();
    let file = file.to_str().unwrap();
    ctl_ok(ctl, &["user", "add", name, "--password-file", file]);
}

/// Creates databases, each with a hash-sharded table `h` and an unsharded table `s`. Returns a root
/// connection.
pub async fn databases(names: &[&str]) -> Conn {
    let mut root = connect(ctl_cluster().port).await;
    for db in names {
        for sql in [
            format!("CREATE DATABASE {db}"),
            format!("CREATE TABLE {db}.h (id INT PRIMARY KEY, v INT) SHARD BY HASH (id)"),
            format!("CREATE TABLE {db}.s (id INT PRIMARY KEY, v INT)"),
        ] {
            root.query_drop(sql).await.unwrap();
        }
    }
    root
}

pub async fn log_in(user: &str, password: &str, database: &str) -> Result<Conn, u16> {
    let opts = OptsBuilder::default()
        .ip_or_hostname("127.0.0.1")
        .tcp_port(ctl_cluster().port)
        .user(Some(user))
        .pass(Some(password))
        .db_name(Some(database))
        .prefer_socket(false);
    match Conn::new(opts).await {
        Ok(c) => Ok(c),
        Err(mysql_async::Error::Server(e)) => Err(e.code),
        Err(e) => panic!("{e}"),
    }
}

pub async fn column(c: &mut Conn, sql: &str, n: usize) -> Vec<String> {
    let get = |r: Row| r.get(n).unwrap();
    c.query_map(sql, get).await.unwrap()
}

#[tokio::test]
async fn each_privilege_allows_only_its_statements() {
    let ctl = ctl_cluster();
    let mut root = databases(&["u_shop", "u_bank"]).await;
    add(ctl, "clerk", "one");
    assert_eq!(log_in("clerk", "two", "u_shop").await.err(), Some(1045));
    assert_eq!(log_in("clerk", "one", "u_shop").await.err(), Some(1044));
    assert_eq!(log_in("clerk", "one", "no_such").await.err(), Some(1044));
    let mut c = connect_as(ctl.port, "clerk", "one").await;
    let (code, text) = error_of(&mut c, "SELECT * FROM u_shop.h").await;
    assert_eq!(code, 1142);
    assert!(
        text.contains("SELECT command denied to user 'clerk'"),
        "{text}"
    );
    assert_eq!(c.query_first("SELECT 1 + 1").await.unwrap(), Some(2));

    // Privileges apply from the next statement.
    ctl_ok(ctl, &["user", "grant", "clerk", "u_shop", "read"]);
    c.query_drop("USE u_shop").await.unwrap();
    c.query_drop("SELECT * FROM h WHERE id = 1").await.unwrap();
    c.exec_drop("SELECT * FROM h WHERE id = ?", (1,))
        .await
        .unwrap();
    for write in [
        "INSERT INTO h VALUES (1, 1)",
        "UPDATE s SET v = 1",
        "DELETE FROM h WHERE id = 1",
        "PREPARE p FROM 'DELETE FROM s'",
        "EXECUTE IMMEDIATE 'DELETE FROM s'",
        "CREATE TABLE n (id INT)",
        "SELECT * FROM u_bank.s",
        "SELECT * FROM mysql.user",
        "SELECT * FROM h, u_bank.h b WHERE h.id = b.id AND h.id = 1",
    ] {
        assert_eq!(error_of(&mut c, write).await.0, 1142, "{write}");
        assert!(c.exec_drop(write, ()).await.is_err(), "{write}");
    }
    assert_eq!(error_of(&mut c, "USE u_bank").await.0, 1044);
    assert_eq!(error_of(&mut c, "DROP DATABASE u_shop").await.0, 1044);
    for server in ["SET GLOBAL max_connections = 9", "SHOW SHARDS"] {
        assert_eq!(error_of(&mut c, server).await.0, 1227, "{server}");
    }

    ctl_ok(ctl, &["user", "grant", "clerk", "u_shop", "write,ddl"]);
    c.query_drop("INSERT INTO h VALUES (1, 1), (2, 2)")
        .await
        .unwrap();
    let create = "CREATE TABLE n (id INT PRIMARY KEY) SHARD BY HASH (id)";
    c.query_drop(create).await.unwrap();
    ctl_ok(ctl, &["user", "revoke", "clerk", "u_shop", "write"]);
    let update = "UPDATE h SET v = 2 WHERE id = 1";
    assert_eq!(error_of(&mut c, update).await.0, 1142);
    let v = "SELECT v FROM u_shop.h WHERE id = 1";
    assert_eq!(root.query_first(v).await.unwrap(), Some(1));

    ctl_ok(ctl, &["user", "drop", "clerk", "--yes"]);
    assert_eq!(error_of(&mut c, "SELECT 1 FROM h").await.0, 1045);
    assert_eq!(log_in("clerk", "one", "u_shop").await.err(), Some(1045));
}

#[tokio::test]
async fn users_cannot_see_other_databases_sessions_or_grants() {
    let ctl = ctl_cluster();
    let mut root = databases(&["v_mine", "v_theirs"]).await;
    add(ctl, "viewer", "p");
    ctl_ok(ctl, &["user", "grant", "viewer", "v_mine", "read"]);
    let mut c = log_in("viewer", "p", "v_mine").await.unwrap();
    let seen = column(&mut c, "SHOW DATABASES", 0).await;
    assert_eq!(seen, ["information_schema", "v_mine"]);
    let seen = column(&mut c, "SHOW DATABASES LIKE 'v%'", 0).await;
    assert_eq!(seen, ["v_mine"]);
    let seen = column(&mut c, "SHOW DATABASES WHERE (`Database` LIKE 'v%');", 0).await;
    assert_eq!(seen, ["v_mine"]);
    for injection in ["WHERE 1) OR (1", "LIKE 'x' OR 1 = 1"] {
        let sql = format!("SHOW DATABASES {injection}");
        assert_eq!(error_of(&mut c, &sql).await.0, 1064, "{sql}");
    }
    let all = column(&mut root, r"SHOW DATABASES LIKE 'v\_%'", 0).await;
    assert_eq!(all, ["v_mine", "v_theirs"]);
    let seen = column(&mut c, "SHOW SHARDED TABLES", 0).await;
    assert!(
        !seen.is_empty() && seen.iter().all(|d| d == "v_mine"),
        "{seen:?}"
    );
    let seen = column(&mut c, "SHOW PROCESSLIST", 1).await;
    assert!(seen.iter().all(|u| u == "viewer"), "{seen:?}");
    let grants = column(&mut c, "SHOW GRANTS", 0).await;
    let expected = [
        "GRANT USAGE ON *.* TO `viewer`@`%`",
        "GRANT SELECT, SHOW VIEW ON `v_mine`.* TO `viewer`@`%`",
    ];
    assert_eq!(grants, expected);
    assert_eq!(error_of(&mut c, "SHOW GRANTS FOR root").await.0, 1044);
    let of_viewer = column(&mut root, "SHOW GRANTS FOR viewer@'%'", 0).await;
    assert_eq!(of_viewer, expected);

    let id: Option<u32> = root.query_first("SELECT CONNECTION_ID()").await.unwrap();
    let kill = format!("KILL {}", id.unwrap());
    assert_eq!(error_of(&mut c, &kill).await.0, 1095);
    root.query_drop("SELECT 1").await.unwrap();

    ctl_ok(ctl, &["user", "grant", "viewer", "*", "admin"]);
    c.query_drop("SHOW SHARDS").await.unwrap();
    c.query_drop("SELECT * FROM v_theirs.h").await.unwrap();
}

#[test]
fn shardctl_user_commands_and_their_errors() {
    let ctl = ctl_cluster();
    add(ctl, "teller", "p");
    for (args, why) in [
        (&["add", "teller", "--generate"][..], "already exists"),
        (&["add", "other"], "--password-file or --generate"),
        (
            &["grant", "teller", "shop", "process"],
            "does not exist at this level",
        ),
        (
            &["grant", "nobody", "*", "read"],
            "user nobody does not exist",
        ),
        (&["revoke", "teller", "shop", "read"], "does not exist"),
        (&["drop", "teller"], "--yes"),
        (&["show", "nobody"], "no user nobody"),
    ] {
        refused(ctl, &[&["user"], args].concat(), why);
    }
    let grant = ["user", "grant", "teller", "*", "read,drop"];
    ctl_ok(ctl, &[&grant[..], &["--dry-run"]].concat());
    let none = serde_json::json!([]);
    assert_eq!(json(ctl, &["user", "show", "teller"])[0]["grants"], none);
    ctl_ok(ctl, &grant);
    let shown = json(ctl, &["user", "show", "teller"]);
    assert_eq!(
        shown[0]["grants"][0]["privileges"],
        "SELECT, DROP, SHOW VIEW"
    );
    assert!(ctl_ok(ctl, &["user", "list"]).contains("teller"));
    let output = ctl_ok(ctl, &["user", "password", "teller", "--generate"]);
    assert!(output.contains("Generated password: "));
    let audit = ctl_ok(ctl, &["audit", "--limit", "100"]);
    assert!(
        audit.contains("changed the password of user teller"),
        "{audit}"
    );
    assert!(!audit.contains("$A$"), "{audit}");
}

#[tokio::test]
async fn new_password_invalidates_the_old_one() {
    let ctl = ctl_cluster();
    databases(&["p_one"]).await;
    add(ctl, "rotated", "old");
    ctl_ok(ctl, &["user", "grant", "rotated", "p_one", "read"]);
    log_in("rotated", "old", "p_one").await.unwrap();
    let file = ctl.dir.join("new.password");
    std::fs::write(&file, "new").unwrap();
    let file = file.to_str().unwrap();
    ctl_ok(
        ctl,
        &["user", "password", "rotated", "--password-file", file],
    );
    assert_eq!(log_in("rotated", "old", "p_one").await.err(), Some(1045));
    log_in("rotated", "new", "p_one").await.unwrap();
}

#[tokio::test]
async fn execute_immediate_is_routed_like_any_statement() {
    let mut c = databases(&["i_one"]).await;
    c.query_drop("USE i_one").await.unwrap();
    c.query_drop("INSERT INTO h VALUES (1, 1), (2, 2), (3, 3), (4, 4)")
        .await
        .unwrap();
    let all = column(&mut c, "EXECUTE IMMEDIATE 'SELECT id FROM h'", 0).await;
    assert_eq!(all.len(), 4);
    let count = "EXECUTE IMMEDIATE 'SELECT COUNT(*) FROM h'";
    assert_eq!(column(&mut c, count, 0).await, ["4"]);
    let nested = "EXECUTE IMMEDIATE 'PREPARE p FROM @x'";
    assert_eq!(error_of(&mut c, nested).await.0, 1295);
    assert_eq!(error_of(&mut c, "EXECUTE IMMEDIATE @x").await.0, 1064);
    c.query_drop("SET @x = 'SELECT id FROM h'").await.unwrap();
    let all = column(&mut c, "EXECUTE IMMEDIATE @x", 0).await;
    assert_eq!(all.len(), 4);
    let using = "EXECUTE IMMEDIATE 'SELECT id FROM h WHERE id = ?' USING @x";
    assert!(column(&mut c, using, 0).await.is_empty());
    c.query_drop("INSERT INTO s VALUES (7, 8)").await.unwrap();
    c.query_drop("SET @y = 'SELECT v FROM s WHERE id = ?', @z = 7")
        .await
        .unwrap();
    c.query_drop("PREPARE p FROM @y").await.unwrap();
    assert_eq!(c.query_first("EXECUTE p USING @z").await.unwrap(), Some(8));
    c.query_drop("SET @y = 'SELECT v FROM h'").await.unwrap();
    c.query_drop("PREPARE q FROM @y").await.unwrap();
    assert_eq!(column(&mut c, "EXECUTE q", 0).await.len(), 4);
}

#[tokio::test]
async fn users_and_privileges_are_managed_with_sql() {
    let ctl = ctl_cluster();
    let mut root = databases(&["q_shop", "q_other"]).await;
    for sql in [
        "CREATE USER 'sq1'@'%' IDENTIFIED BY 'it''s', sq2 IDENTIFIED BY 'two'",
        "GRANT SELECT ON q_shop.* TO sq1, sq2",
        "GRANT INSERT, UPDATE, DELETE ON `q\\_shop`.* TO 'sq1'@'%'",
    ] {
        root.query_drop(sql).await.unwrap();
    }
    let mut c = log_in("sq1", "it's", "q_shop").await.unwrap();
    c.query_drop("INSERT INTO h VALUES (1, 1)").await.unwrap();
    assert_eq!(error_of(&mut c, "CREATE TABLE n (id INT)").await.0, 1142);
    let expected = [
        "GRANT USAGE ON *.* TO `sq1`@`%`",
        "GRANT SELECT, INSERT, UPDATE, DELETE ON `q_shop`.* TO `sq1`@`%`",
    ];
    assert_eq!(column(&mut c, "SHOW GRANTS", 0).await, expected);
    assert_eq!(error_of(&mut c, "GRANT ALL ON *.* TO sq1").await.0, 1045);
    for sql in [
        "CREATE USER sq3 IDENTIFIED BY 'x'",
        "SET PASSWORD FOR sq2 = PASSWORD('x')",
        "DROP USER sq2",
    ] {
        assert_eq!(error_of(&mut c, sql).await.0, 1227, "{sql}");
    }
    c.query_drop("SET PASSWORD = PASSWORD('new')")
        .await
        .unwrap();
    assert_eq!(log_in("sq1", "it's", "q_shop").await.err(), Some(1045));
    log_in("sq1", "new", "q_shop").await.unwrap();

    for (sql, code) in [
        ("CREATE USER sq1 IDENTIFIED BY 'x'", 1396),
        ("DROP USER nobody_there", 1396),
        ("ALTER USER nobody_there IDENTIFIED BY 'x'", 1396),
        ("ALTER USER root IDENTIFIED BY 'x'", 1396),
        ("GRANT SELECT ON q_shop.* TO nobody_there", 1133),
        ("REVOKE SELECT ON q_other.* FROM sq1", 1141),
        ("GRANT SELECT ON q_shop.missing TO sq1", 1146),
        ("GRANT EXECUTE ON PROCEDURE q_shop.missing TO sq1", 1305),
        ("GRANT FILE ON q_shop.* TO sq1", 1221),
        ("GRANT SELECT (missing) ON q_shop.h TO sq1", 1054),
    ] {
        let (got, text) = error_of(&mut root, sql).await;
        assert_eq!(got, code, "{sql}: {text}");
    }
    root.query_drop("CREATE USER IF NOT EXISTS sq1, sq3 IDENTIFIED BY 'x'")
        .await
        .unwrap();
    let notes = column(&mut root, "SHOW WARNINGS", 1).await;
    assert_eq!(notes, ["1973"]);

    root.query_drop("REVOKE INSERT, UPDATE, DELETE ON q_shop.* FROM sq1")
        .await
        .unwrap();
    assert_eq!(
        error_of(&mut c, "INSERT INTO h VALUES (2, 2)").await.0,
        1142
    );
    root.query_drop("GRANT ALL PRIVILEGES ON *.* TO sq2 WITH GRANT OPTION")
        .await
        .unwrap();
    let mut admin = log_in("sq2", "two", "q_shop").await.unwrap();
    admin
        .query_drop("REVOKE ALL PRIVILEGES, GRANT OPTION FROM sq1")
        .await
        .unwrap();
    assert_eq!(error_of(&mut c, "SELECT * FROM h").await.0, 1142);
    admin
        .query_drop("DROP USER IF EXISTS sq1, nobody_there")
        .await
        .unwrap();
    assert_eq!(log_in("sq1", "new", "q_shop").await.err(), Some(1045));

    // Passwords are visible neither while the statement runs nor afterwards.
    process_lists_hide_passwords(&mut root, ctl.port).await;
    let audit = ctl_ok(ctl, &["audit", "--limit", "100"]);
    assert!(
        audit.contains("user sq2") && !audit.contains("it's"),
        "{audit}"
    );
}

async fn process_lists_hide_passwords(root: &mut Conn, port: u16) {
    let mut slow = crate::harness::cluster::connect(port).await;
    let id = slow.id();
    let sql = "SELECT SLEEP(600), 'IDENTIFIED BY geheim'";
    let waits = tokio::spawn(async move { slow.query_drop(sql).await });
    eventually("the statement is listed", async || {
        let sessions = processlist(root).await;
        sessions.iter().any(|s| s.0 == id && s.1.is_some())
    })
    .await;
    for show in ["SHOW FULL PROCESSLIST", "SHOW PROXY SESSIONS"] {
        let rows: Vec<Row> = root.query(show).await.unwrap();
        let values = rows.into_iter().flat_map(Row::unwrap);
        let all = values.map(|v| v.as_sql(true)).collect::<Vec<_>>().join(" ");
        assert!(!all.contains("geheim"), "{show}: {all}");
    }
    root.query_drop(format!("KILL {id}")).await.unwrap();
    assert!(waits.await.unwrap().is_err());
}

/// Every user may use `information_schema`, even while their privileges change.
#[tokio::test]
async fn a_user_stays_in_information_schema() {
    let (mut root, db) = crate::harness::cluster::database().await;
    for sql in [
        "CREATE USER looker IDENTIFIED BY 'pw'",
        &format!("GRANT SELECT ON {db}.* TO looker"),
    ] {
        root.query_drop(sql).await.unwrap();
    }
    let mut c =
        crate::harness::cluster::connect_as(crate::harness::cluster::shared().port, "looker", "pw")
            .await;
    c.query_drop("USE information_schema").await.unwrap();
    for change in [
        "GRANT INSERT, UPDATE, DELETE",
        "REVOKE INSERT, UPDATE, DELETE",
    ] {
        let to = if change.starts_with('G') {
            "TO"
        } else {
            "FROM"
        };
        root.query_drop(format!("{change} ON {db}.* {to} looker"))
            .await
            .unwrap();
        let name: Option<String> = c.query_first("SELECT DATABASE()").await.unwrap();
        assert_eq!(name.as_deref(), Some("information_schema"));
        c.query_drop("SELECT COUNT(*) FROM engines").await.unwrap();
    }
    root.query_drop("DROP USER looker").await.unwrap();
    root.query_drop(format!("DROP DATABASE {db}"))
        .await
        .unwrap();
}
