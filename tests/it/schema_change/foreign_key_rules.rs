//! Foreign keys without the sharding key: declared COLOCATED or NOT ENFORCED, per key or for a database.

use crate::harness::cluster::{Cluster, connect, connect_as, database, error_of, plain};
use crate::operation::dumps::{dump, restore, rows};
use crate::operation::shardctl::{ctl_at, ctl_ok};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const ORDERS: &str = "CREATE TABLE o (id BIGINT AUTO_INCREMENT PRIMARY KEY, uid BIGINT NOT NULL) \
                      SHARD BY HASH (uid)";

async fn run(c: &mut Conn, statements: &[&str]) {
    for sql in statements {
        let done = c.query_drop(*sql).await;
        done.unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
}

async fn definition(c: &mut Conn, table: &str) -> String {
    let shown = c.query_first(format!("SHOW CREATE TABLE {table}")).await;
    let (_, create): (String, String) = shown.unwrap().unwrap();
    create
}

async fn assert_defines(c: &mut Conn, table: &str, parts: &[&str]) {
    let create = definition(c, table).await;
    for part in parts {
        assert_eq!(create.matches(part).count(), 1, "{part}: {create}");
    }
}

/// Runs a statement that is refused for the reason `why`. Returns the statements that the error suggests.
async fn suggestions(c: &mut Conn, sql: &str, why: &str) -> Vec<String> {
    let (code, text) = error_of(c, sql).await;
    assert!(code == 1235 && text.contains(why), "{sql}: {text}");
    let statements = text.split_once("retry: ").map_or("", |(_, rest)| rest);
    let statements = statements.split(';').filter(|s| !s.is_empty());
    statements.map(str::to_string).collect()
}

/// Checks COLOCATED in the session's database, which must be empty.
pub async fn check_colocated(c: &mut Conn) {
    let item = "CREATE TABLE item (id BIGINT AUTO_INCREMENT PRIMARY KEY, uid BIGINT NOT NULL, \
                oid BIGINT NOT NULL, up BIGINT, FOREIGN KEY (oid) REFERENCES o (id) ON DELETE CASCADE) \
                SHARD BY HASH (uid)";
    run(c, &[ORDERS]).await;
    let suggested = suggestions(c, item, "would cross shards").await;
    assert!(suggested[1].ends_with("NOT ENFORCED WITHOUT CASCADE"));
    run(c, &[&suggested[0], item]).await;
    let key = "FOREIGN KEY (`oid`, `uid`) REFERENCES `o` (`id`, `uid`) ON DELETE CASCADE";
    assert_defines(c, "item", &[key]).await;
    let add = "ALTER TABLE item ADD CONSTRAINT tree FOREIGN KEY (up) REFERENCES item (id)";
    let suggested = suggestions(c, add, "would cross shards").await;
    run(c, &[&suggested[0], add]).await;
    let first = [
        "INSERT INTO o (uid) VALUES (7)",
        "INSERT INTO item (uid, oid) SELECT uid, id FROM o",
    ];
    run(c, &first).await;
    for sql in [
        "INSERT INTO item (uid, oid) VALUES (7, 99999)",
        "INSERT INTO item (uid, oid) SELECT 8, id FROM o",
        "INSERT INTO item (uid, oid, up) SELECT uid, id, 99999 FROM o",
    ] {
        assert!([1216, 1452].contains(&error_of(c, sql).await.0), "{sql}");
    }
    run(c, &["DELETE FROM o"]).await;
    assert!(rows(c, "SELECT * FROM item").await.is_empty());
    // A dump that is loaded again creates the parent without its added key.
    run(c, &["SET foreign_key_checks = 0", "DROP TABLE o", ORDERS]).await;
    run(c, &["SET foreign_key_checks = 1"]).await;
    run(c, &first).await;
    for (columns, action, rule, why) in [
        ("uid BIGINT", "", "HASH (uid)", "NOT NULL"),
        (
            "uid BIGINT NOT NULL",
            "ON DELETE SET NULL",
            "HASH (uid)",
            "SET NULL",
        ),
        (
            "uid BIGINT NOT NULL",
            "",
            "HASH (uid) ON (s1)",
            "one table group",
        ),
        ("uid BIGINT NOT NULL", "", "HASH (oid)", "another column"),
        ("uid BIGINT NOT NULL", "", "REFERENCE", "one table group"),
    ] {
        let sql = format!(
            "CREATE TABLE bad ({columns}, oid BIGINT, FOREIGN KEY (oid) REFERENCES o (id) {action}) \
             SHARD BY {rule} FOREIGN KEY (oid) COLOCATED"
        );
        assert_eq!(suggestions(c, &sql, why).await.len(), 1);
    }
}

#[tokio::test]
async fn colocated_keys_are_enforced() {
    check_colocated(&mut database().await.0).await;
}

/// Queries with which tools read the keys and tables of the session's database.
const INTROSPECTION: [&str; 5] = [
    "SELECT k.table_name, k.constraint_name, k.column_name, k.ordinal_position, k.referenced_table_name, \
     k.referenced_column_name, r.update_rule, r.delete_rule, r.unique_constraint_name \
     FROM information_schema.key_column_usage k JOIN information_schema.referential_constraints r \
     USING (constraint_schema, constraint_name) \
     WHERE k.table_schema = DATABASE() AND r.constraint_schema = DATABASE() ORDER BY 1, 2, 4",
    "SELECT constraint_name, constraint_type FROM information_schema.table_constraints \
     WHERE table_schema = DATABASE() AND table_name = 'pay' ORDER BY 1",
    "SELECT table_name, index_name, column_name FROM information_schema.statistics \
     WHERE table_schema = DATABASE() ORDER BY 1, 2, seq_in_index",
    "SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE() ORDER BY 1",
    "SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = DATABASE() \
     ORDER BY 1, 2",
];

const MIGRATIONS: [&str; 13] = [
    "CREATE TABLE acct (id INT PRIMARY KEY, owner INT NOT NULL, code CHAR(4) NOT NULL UNIQUE) \
     /*!999990 SHARD BY HASH (id) */",
    "CREATE TABLE kind (id INT PRIMARY KEY) /*!999990 SHARD BY REFERENCE */",
    "CREATE TABLE pay (id INT PRIMARY KEY, a INT, k INT, c CHAR(4), FOREIGN KEY (a) REFERENCES acct (id), \
     FOREIGN KEY (k) REFERENCES kind (id)) /*!999990 SHARD BY HASH (id) */",
    "CREATE TABLE note (CONSTRAINT first FOREIGN KEY (p) REFERENCES pay (id), p INT, KEY by_pay (p))",
    "ALTER TABLE pay ADD CONSTRAINT by_code FOREIGN KEY (c) REFERENCES acct (code)",
    "ALTER TABLE pay ADD COLUMN b INT, ADD FOREIGN KEY (b) REFERENCES acct (id), ADD COLUMN z INT",
    "ALTER TABLE pay RENAME COLUMN b TO payee",
    "ALTER TABLE acct RENAME COLUMN code TO iban",
    "RENAME TABLE acct TO account",
    "ALTER TABLE pay DROP FOREIGN KEY by_code",
    "ALTER TABLE note DROP CONSTRAINT first, ADD COLUMN q INT",
    "ALTER TABLE note ADD CONSTRAINT second FOREIGN KEY (p) REFERENCES pay (id)",
    "RENAME TABLE pay TO payment",
];

/// Checks that keys which are not enforced look as on a single server. Both sessions are in an empty
/// database `db`.
pub async fn check_not_enforced(c: &mut Conn, theirs: &mut Conn, db: &str) {
    run(
        c,
        &[&format!(
            "CREATE SHARDING RULE FOR DATABASE {db} FOREIGN KEYS NOT ENFORCED"
        )],
    )
    .await;
    for sql in MIGRATIONS {
        run(c, &[sql]).await;
        run(theirs, &[sql]).await;
        for query in INTROSPECTION {
            assert_eq!(
                rows(c, query).await,
                rows(theirs, query).await,
                "{sql}: {query}"
            );
        }
    }
    let sql = "SELECT column_name FROM information_schema.key_column_usage \
               WHERE table_schema = ? AND table_name = ? AND referenced_table_name IS NOT NULL";
    let found: Vec<String> = c.exec(sql, (db, "note")).await.unwrap();
    assert_eq!(found, ["p"]);
    let shown = [
        "CONSTRAINT `second` FOREIGN KEY (`p`) REFERENCES `payment` (`id`)",
        "SHARD BY SINGLE FOREIGN KEY (p) NOT ENFORCED",
    ];
    assert_defines(c, "note", &shown).await;
    run(c, &["INSERT INTO payment (id, a) VALUES (1, 404)"]).await;
    let local = error_of(c, "INSERT INTO payment (id, k) VALUES (2, 404)").await;
    assert!([1216, 1452].contains(&local.0));
    for (sql, why) in [
        ("ALTER TABLE payment DROP COLUMN payee", "needs it"),
        (
            "ALTER TABLE note ADD FOREIGN KEY (q) REFERENCES payment (nothing)",
            "no column",
        ),
        (
            "ALTER TABLE note ADD CONSTRAINT second FOREIGN KEY (q) REFERENCES payment (id)",
            "in use",
        ),
    ] {
        suggestions(c, sql, why).await;
    }
    let cascade = "ALTER TABLE note ADD FOREIGN KEY (q) REFERENCES account (id) ON DELETE CASCADE";
    let suggested = suggestions(c, cascade, "WITHOUT CASCADE").await;
    run(c, &[&suggested[0], cascade]).await;
    assert_defines(c, "note", &["ON DELETE CASCADE", "WITHOUT CASCADE"]).await;
}

#[tokio::test]
async fn keys_that_are_not_enforced_look_like_any_other() {
    // Inspecting the shared cluster would read the tables of all other tests.
    let cluster = Cluster::start("unenforced-keys", 2, &[]);
    let database = async |name: &str| {
        let mut c = connect(cluster.port).await;
        run(
            &mut c,
            &[&format!("CREATE DATABASE {name}"), &format!("USE {name}")],
        )
        .await;
        (c, name.to_string())
    };
    let (mut c, db) = database("unenforced").await;
    let mut theirs = connect(plain().shard_port).await;
    run(
        &mut theirs,
        &[
            &format!("CREATE DATABASE keys_{db}"),
            &format!("USE keys_{db}"),
        ],
    )
    .await;
    check_not_enforced(&mut c, &mut theirs, &db).await;
    let orphan = format!("{db}.account has 1 of the values of (a), such as (404)");
    // The search has a time limit.
    crate::harness::wait::eventually("the inspection finds the orphan", async || {
        ctl_at(cluster.admin, &["inspect"]).1.contains(&orphan)
    })
    .await;
    run(&mut c, &["DELETE FROM payment"]).await;

    let (mut copy, copy_db) = database("restored").await;
    restore(cluster.port, &copy_db, &dump(cluster.port, &db, &[]));
    for table in ["account", "payment", "note"] {
        assert_eq!(
            definition(&mut copy, table).await,
            definition(&mut c, table).await
        );
    }

    let user = format!("stranger_{db}");
    run(
        &mut c,
        &[&format!("CREATE USER {user} IDENTIFIED BY 'secret'")],
    )
    .await;
    let mut stranger = connect_as(cluster.port, &user, "secret").await;
    let sql =
        format!("SELECT * FROM information_schema.key_column_usage WHERE table_schema = '{db}'");
    assert!(rows(&mut stranger, &sql).await.is_empty());
    run(
        &mut c,
        &[&format!("DROP USER {user}"), &format!("DROP DATABASE {db}")],
    )
    .await;
    assert!(ctl_ok(&cluster, &["rule", "list"]).contains(&format!("{db}.*")));
    run(&mut c, &[&format!("DROP SHARDING RULE FOR DATABASE {db}")]).await;
    assert!(!ctl_ok(&cluster, &["rule", "list"]).contains(&format!("{db}.*")));
}

/// Checks a dump of a plain server, whose children precede their parents, in the empty database `db`.
pub async fn check_forward_references(c: &mut Conn, db: &str) {
    let default =
        format!("CREATE SHARDING RULE FOR DATABASE {db} FOREIGN KEYS COLOCATED OR NOT ENFORCED");
    let statements = [
        default.as_str(),
        "CREATE SHARDING RULE FOR item HASH (uid) FOREIGN KEY (oid) COLOCATED",
        "SET foreign_key_checks = 0",
        "CREATE TABLE item (uid BIGINT NOT NULL, oid BIGINT, p INT, KEY of_order (oid), KEY of_product (p), \
         CONSTRAINT of_order FOREIGN KEY (oid) REFERENCES o (id), \
         CONSTRAINT of_product FOREIGN KEY (p) REFERENCES product (id))",
        "INSERT INTO item VALUES (1, 1, 1), (2, 2, 1)",
        ORDERS,
        "CREATE TABLE product (id INT PRIMARY KEY)",
        "SET foreign_key_checks = 1",
        "INSERT INTO item VALUES (3, NULL, 404)",
    ];
    run(c, &statements).await;
    let shown = [
        "`of_order` FOREIGN KEY (`oid`, `uid`) REFERENCES `o` (`id`, `uid`)",
        "`of_product` FOREIGN KEY (`p`) REFERENCES `product` (`id`)",
        "FOREIGN KEY (p) NOT ENFORCED",
    ];
    assert_defines(c, "item", &shown).await;
    let orphan = error_of(c, "INSERT INTO item VALUES (3, 404, NULL)").await;
    assert!([1216, 1452].contains(&orphan.0));
    run(c, &["DROP TABLE item"]).await;
}

#[tokio::test]
async fn forward_references_follow_the_database_default() {
    let (mut c, db) = database().await;
    check_forward_references(&mut c, &db).await;
}
