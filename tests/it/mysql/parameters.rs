//! Parameters that the proxy turns into literals, on MySQL shards: values of every type against columns of
//! every type.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as, error_of};
use crate::harness::configured::ProxyProcess;
use crate::operation::server_options::run;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Value};

const REFUSED: u16 = 1235;
/// `ER_WRONG_VALUE`, raised for a literal that is not a valid date.
const INVALID_DATE: u16 = 1525;
/// Column types with the values of their rows. None of these values may be refused in `c = ?`.
const COLUMNS: [(&str, &str); 10] = [
    ("BIGINT", "0,'1',-1,9007199254740992,9007199254740993"),
    ("DECIMAL(30,2)", "1.1,9007199254740992,'9007199254740993'"),
    ("DOUBLE", "1,1.1e0,'1.1'"),
    ("DATE", "'2020-01-02',NULL"),
    ("DATETIME", "'2020-01-02','2020-01-02 03:04:05'"),
    ("TIME(1)", "'00:00:01','03:04:05','100:00:00','-1:00:00.5'"),
    ("YEAR", "2001,'2020'"),
    ("BIT(8)", "0,1,49"),
    ("VARCHAR(9)", "1,'01','a'"),
    ("JSON", "'1','1.1'"),
];
const FURTHER_VALUES: &str = "20200102,9007199254740992e0,'1a',_binary'1'";
const CONDITIONS: [&str; 5] = [
    "c = ?",
    "c > ?",
    "COALESCE(c) = ?",
    "c IN (?, ?)",
    "c BETWEEN ? AND ?",
];

/// Returns the ids of the rows that match `condition`, or the error code.
async fn matching_ids(c: &mut Conn, condition: &str, value: &str) -> Result<Vec<u32>, u16> {
    // Prepare again for each value: a server keeps parameter types that an earlier value has changed.
    let prepare = format!("PREPARE p FROM 'SELECT id FROM t WHERE {condition} ORDER BY id'");
    run(c, &[&prepare, &format!("SET @v = {value}")]).await;
    let using = vec!["@v"; condition.matches('?').count()].join(", ");
    match c.query(format!("EXECUTE p USING {using}")).await {
        Err(Error::Server(e)) => Err(e.code),
        rows => Ok(rows.unwrap()),
    }
}

async fn create_table(c: &mut Conn, kind: &str, values: &str) {
    let create =
        format!("CREATE TABLE t (id INT PRIMARY KEY, c {kind}) COMMENT 'shard by hash(id)'");
    let prepare = "PREPARE fill FROM 'INSERT INTO t VALUES (?, ?)'";
    run(c, &["DROP TABLE IF EXISTS t", &create]).await;
    for (id, value) in values.split(',').enumerate() {
        let set = format!("SET @id = {id}, @v = {value}");
        run(c, &[prepare, &set, "EXECUTE fill USING @id, @v"]).await;
    }
}

#[tokio::test]
async fn execute_matches_a_single_mysql_server_or_is_refused() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-parameters");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards = servers.each_ref().map(shard);
    let proxy = ProxyProcess::start("mysql-parameters-proxy", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let mut plain = connect(servers[1].port).await;
    run(&mut c, &["CREATE DATABASE spread", "USE spread"]).await;
    run(&mut plain, &["CREATE DATABASE plain", "USE plain"]).await;
    let lists = COLUMNS.iter().map(|c| c.1).chain([FURTHER_VALUES]);
    let values = std::collections::BTreeSet::from_iter(lists.flat_map(|l| l.split(',')));
    let mut differences = Vec::new();
    for (kind, own) in COLUMNS {
        create_table(&mut c, kind, own).await;
        create_table(&mut plain, kind, own).await;
        for condition in CONDITIONS {
            for value in &values {
                let ours = matching_ids(&mut c, condition, value).await;
                let theirs = matching_ids(&mut plain, condition, value).await;
                let must_run = condition == "c = ?" && own.split(',').any(|v| v == *value);
                if ours != theirs && (must_run || !matches!(ours, Err(REFUSED | INVALID_DATE))) {
                    differences.push(format!("{kind}, {condition}, {value}: {ours:?} {theirs:?}"));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");

    // Parameter types follow the current table definition.
    create_table(&mut c, "BIGINT", "2001").await;
    assert_eq!(matching_ids(&mut c, "c > ?", "1").await, Ok(vec![0]));
    run(&mut c, &["ALTER TABLE t MODIFY c YEAR"]).await;
    assert_eq!(error_of(&mut c, "EXECUTE p USING @v").await.0, REFUSED);
    let set = "PREPARE p FROM 'SET @n = (SELECT COUNT(*) FROM t WHERE c > ?)'";
    run(&mut c, &[set]).await;
    assert_eq!(error_of(&mut c, "EXECUTE p USING @v").await.0, REFUSED);
    run(&mut c, &["SET @v = 2000", "EXECUTE p USING @v"]).await;
    assert_eq!(c.query_first("SELECT @n").await.unwrap(), Some(1));

    check_prepared_set_and_create_table(&mut c, &mut plain).await;
}

/// Runs `sql` over the binary protocol and returns the ids that `read` then finds, or the error code.
async fn binary_protocol_ids(
    c: &mut Conn,
    sql: &str,
    read: &str,
    value: &Value,
) -> Result<Vec<u32>, u16> {
    let statement = c.prep(sql).await.unwrap();
    let values = vec![value.clone(); sql.matches('?').count()];
    let done = c.exec_drop(&statement, values).await;
    c.close(statement).await.unwrap();
    match done {
        Err(Error::Server(e)) => Err(e.code),
        done => Ok(done.and(c.query(read).await).unwrap()),
    }
}

async fn check_prepared_set_and_create_table(c: &mut Conn, plain: &mut Conn) {
    let values: [Value; 10] = [
        1.into(),
        2001.into(),
        1.1f64.into(),
        9007199254740992f64.into(),
        "1".into(),
        "9007199254740993".into(),
        "03:04:05".into(),
        Value::Date(2020, 1, 2, 0, 0, 0, 0),
        Value::Date(2020, 1, 2, 3, 4, 5, 0),
        Value::Time(false, 0, 3, 4, 5, 0),
    ];
    let sets = CONDITIONS.map(|condition| {
        format!("SET @a = ?, @n = (SELECT BIT_OR(1 << id) FROM t WHERE {condition}), @b = ?")
    });
    let create = "CREATE TABLE made (PRIMARY KEY (id)) SELECT id FROM t WHERE c > ?";
    let mut differences = Vec::new();
    for (kind, own) in COLUMNS {
        create_table(c, kind, own).await;
        create_table(plain, kind, own).await;
        let mut statements = Vec::from_iter(sets.iter().map(|set| (&set[..], "SELECT @n")));
        statements.extend((kind == "YEAR").then_some((create, "SELECT id FROM made ORDER BY id")));
        for (sql, read) in statements {
            let mut succeeded = 0;
            for value in &values {
                let ours = binary_protocol_ids(c, sql, read, value).await;
                let theirs = binary_protocol_ids(plain, sql, read, value).await;
                succeeded += usize::from(ours.is_ok());
                if ours != theirs && !matches!(ours, Err(REFUSED | INVALID_DATE)) {
                    differences.push(format!("{kind}, {sql}, {value:?}: {ours:?} {theirs:?}"));
                }
                if sql == create {
                    run(c, &["DROP TABLE IF EXISTS made"]).await;
                    run(plain, &["DROP TABLE IF EXISTS made"]).await;
                }
            }
            let is_refused = kind == "JSON" || kind == "TIME(1)" && sql.contains(" IN (");
            assert!(succeeded > 0 || is_refused, "{kind}, {sql}");
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}
