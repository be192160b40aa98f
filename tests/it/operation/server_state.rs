//! Server-level information that tools query: accounts, time zones and the status of an individual shard.

use crate::harness::cluster::{connect, connect_as, error_of, shared};
use mysql_async::Row;
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn server_status_is_queried_with_from_shard() {
    let mut c = connect(shared().port).await;
    let sql = "SHOW ENGINE INNODB STATUS";
    let (code, text) = error_of(&mut c, sql).await;
    assert!(code == 1235 && text.contains("FROM SHARD s1"), "{text}");
    let status = c.query_first::<(String, String, String), _>(format!("{sql} FROM SHARD s2"));
    let (kind, _, status) = status.await.unwrap().unwrap();
    assert!(
        kind == "InnoDB" && status.contains("TRANSACTIONS"),
        "{status}"
    );
    let mut ids = Vec::new();
    for shard in ["s1", "s2"] {
        let sql = format!("SHOW GLOBAL VARIABLES FROM SHARD {shard}");
        let all: Vec<(String, String)> = c.query(sql).await.unwrap();
        ids.extend(all.into_iter().filter(|(name, _)| name == "server_id"));
    }
    let server_id = |id: &str| ("server_id".to_string(), id.to_string());
    assert_eq!(ids, [server_id("1"), server_id("2")]);
    let (code, text) = error_of(&mut c, &format!("{sql} FROM SHARD s9")).await;
    assert!(code == 1235 && text.contains("s1, s2"), "{text}");
}

#[tokio::test]
async fn mysql_user_and_db_tables_list_cluster_users() {
    let mut c = connect(shared().port).await;
    for sql in [
        "CREATE DATABASE looked",
        "CREATE USER looker IDENTIFIED BY 'secret'",
        "GRANT SELECT, SHOW VIEW ON looked.* TO looker",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let sql = "SELECT User, Host, Select_priv, authentication_string FROM mysql.user \
               WHERE User IN ('root', 'looker') ORDER BY User";
    let users: Vec<(String, String, String, String)> = c.query(sql).await.unwrap();
    let user = |name: &str, may: &str| (name.into(), "%".into(), may.into(), String::new());
    assert_eq!(users, [user("looker", "N"), user("root", "Y")]);
    let sql = "SELECT d.Db, d.Select_priv, d.Insert_priv FROM mysql.user u JOIN mysql.db AS d USING (User) \
               WHERE mysql.u.User = 'looker'";
    let sql = sql.replace("mysql.u.User", "u.User");
    let grants: Vec<(String, String, String)> = c.query(sql).await.unwrap();
    assert_eq!(grants, [("looked".into(), "Y".into(), "N".into())]);
    // Only superusers may read these tables.
    let mut looker = connect_as(shared().port, "looker", "secret").await;
    let refused = error_of(&mut looker, "SELECT * FROM mysql.user").await;
    assert!([1142, 1227].contains(&refused.0), "{refused:?}");
    c.query_drop("DROP USER looker").await.unwrap();
}

#[tokio::test]
async fn named_time_zones_work() {
    let mut c = connect(shared().port).await;
    let sql = "SELECT CAST(CONVERT_TZ('2026-07-01 12:00:00', 'UTC', 'Europe/Berlin') AS CHAR)";
    let converted: Option<String> = c.query_first(sql).await.unwrap();
    assert_eq!(converted.as_deref(), Some("2026-07-01 14:00:00"));
    c.query_drop("SET time_zone = 'America/New_York', timestamp = 1767225600")
        .await
        .unwrap();
    let now: Option<Row> = c.query_first("SELECT CAST(NOW() AS CHAR)").await.unwrap();
    assert_eq!(
        now.unwrap().get::<String, _>(0).unwrap(),
        "2025-12-31 19:00:00"
    );
}

#[tokio::test]
async fn is_used_lock_does_not_expose_shard_connection_ids() {
    let mut c = connect(shared().port).await;
    let sql = "SELECT GET_LOCK('owned', 0), IS_USED_LOCK('owned') = CONNECTION_ID()";
    assert_eq!(c.query_first(sql).await.unwrap(), Some((1, 1)));
    let mut other = connect(shared().port).await;
    assert_eq!(other.query_first(sql).await.unwrap(), Some((0, 0)));
    assert_eq!(
        error_of(&mut c, "SELECT IS_USED_LOCK('owned')").await.0,
        1235
    );
}
