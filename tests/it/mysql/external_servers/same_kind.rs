//! A live MySQL server moves to MySQL shards with replicas and two proxies, back, and there again.

use super::application::{Writers, accounts, fill, kinds, run};
use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::temp_dir::TestDir;
use crate::mysql::{MySql, SHARD_PASSWORD};
use crate::operation::shardctl::{ctl_at, ctl_ok, json};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

const NEW_CARD: &str = "INSERT INTO shop.card (code, nick) VALUES (UUID(), 1)";

/// Returns the message of a command that must be refused for all of the `reasons`.
fn refusal(cluster: &Cluster, args: &[&str], reasons: &[&str]) -> String {
    let (code, text) = ctl_at(cluster.admin, args);
    assert!(
        code == 1 && reasons.iter().all(|why| text.contains(why)),
        "{args:?}: {text}"
    );
    text
}

fn grants(text: &str) -> Vec<&str> {
    text.lines()
        .map(str::trim)
        .filter(|line| line.starts_with("GRANT "))
        .collect()
}

async fn value(conn: &mut Conn, sql: &str) -> String {
    conn.query_first(sql).await.unwrap().unwrap()
}

async fn definition(conn: &mut Conn) -> String {
    let shown: Option<(String, String)> = conn
        .query_first("SHOW CREATE TABLE shop.card")
        .await
        .unwrap();
    shown
        .unwrap()
        .1
        .split(") ENGINE")
        .next()
        .unwrap()
        .to_string()
}

/// Checks the constraints of `card`, and that its next id is above `last_id`, whose row was deleted.
async fn check_cards(conn: &mut Conn, last_id: &mut u64) {
    for (row, codes) in [
        ("'first', 1", &[1062][..]),
        ("'', 1", &[3819]),
        ("'x', 7", &[1452, 1216]),
    ] {
        let error = error_of(
            conn,
            &format!("INSERT INTO shop.card (code, nick) VALUES ({row})"),
        )
        .await;
        assert!(codes.contains(&error.0), "{row}: {error:?}");
    }
    run(conn, &[NEW_CARD]).await;
    let id = conn.last_insert_id().unwrap();
    assert!(id > *last_id, "{id} follows {last_id}");
    run(conn, &[&format!("DELETE FROM shop.card WHERE id = {id}")]).await;
    *last_id = id;
}

/// Adds the source, where the cluster's account has only the privileges that `shard add` asks for.
async fn add_source(cluster: &Cluster, source: &mut Conn, port: u16) {
    fill(source, "utf8mb4_general_ci").await;
    let setup = [
        "ALTER TABLE kinds DROP mood, DROP smile",
        "CREATE TABLE card (id INT AUTO_INCREMENT PRIMARY KEY, code CHAR(36) UNIQUE, nick INT, \
         CONSTRAINT has_code CHECK (code <> ''), CONSTRAINT of_nick FOREIGN KEY (nick) REFERENCES nick (id))",
        "INSERT INTO card (code, nick) VALUES ('first', 1)",
        "SET GLOBAL binlog_format = MIXED, GLOBAL time_zone = '+03:07', GLOBAL sql_mode = ''",
    ];
    run(source, &setup).await;
    run(
        &mut connect(port).await,
        &["REVOKE ALL, GRANT OPTION FROM CURRENT_USER"],
    )
    .await;
    let port = port.to_string();
    let add = [
        "shard",
        "add",
        "old",
        "127.0.0.1",
        "--external",
        "--port",
        &port,
    ];
    let text = refusal(
        cluster,
        &add,
        &[
            "gtid_mode",
            "binlog_format",
            "time_zone",
            "sql_mode",
            "GRANT SELECT",
        ],
    );
    run(source, &grants(&text)).await;
    let remedies = [
        "SET GLOBAL binlog_format = ROW, GLOBAL time_zone = DEFAULT, GLOBAL sql_mode = DEFAULT",
        "SET GLOBAL enforce_gtid_consistency = ON",
        "SET GLOBAL gtid_mode = OFF_PERMISSIVE",
        "SET GLOBAL gtid_mode = ON_PERMISSIVE",
        "SET GLOBAL gtid_mode = ON",
    ];
    run(source, &remedies).await;
    let own = cluster.shard_port.to_string();
    refusal(
        cluster,
        &[&add[..6], &[own.as_str()]].concat(),
        &["the data of shard s1"],
    );
    ctl_ok(cluster, &add);
}

/// Checks that `plan` asks for a refresh once an obstacle has been removed on the source.
async fn check_removed_obstacle(cluster: &Cluster, source: &mut Conn) {
    run(source, &["CREATE TABLE shop.keyless (id INT NOT NULL)"]).await;
    ctl_ok(cluster, &["database", "import", "shop", "--from", "old"]);
    let plan = ["reshard", "plan", "--rule", "shop.keyless", "HASH (id)"];
    refusal(cluster, &plan, &["primary key"]);
    run(source, &["ALTER TABLE shop.keyless ADD PRIMARY KEY (id)"]).await;
    refusal(cluster, &plan, &["shardctl table refresh"]);
    ctl_ok(cluster, &["table", "refresh", "shop.keyless"]);
    ctl_ok(cluster, &plan);
}

/// Starts the migration, and returns the job's id once it is ready.
fn start(cluster: &Cluster) -> String {
    let card = ["reshard", "start", "--rule", "shop.card", "HASH (id)"];
    ctl_ok(cluster, &[&card[..], super::RULES.as_flattened()].concat());
    json(cluster, &["reshard", "status"])[0]["job"].to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_source_moves_to_the_shards_back_and_there_again() {
    let dir = TestDir::new("mysql-source");
    let server = MySql::start(&dir, &["--gtid-mode=OFF"]).await;
    let mysqld = format!(
        "{}/root/bin/mysqld",
        std::env::var("SHARDWRIGHT_MYSQL").unwrap()
    );
    let cluster = Cluster::start(
        "same-kind",
        2,
        &["--server", &mysqld, "--replicas", "1", "--meta", "1"],
    );
    let second = cluster.join("same-kind-proxy", &[]);
    let source = &mut connect_as(server.port, "sw", SHARD_PASSWORD).await;
    add_source(&cluster, source, server.port).await;
    let mut last_id = 0;
    check_cards(source, &mut last_id).await;
    let original = definition(source).await;
    let values = kinds(source).await;

    let logged = value(source, "SELECT @@gtid_executed").await;
    ctl_ok(&cluster, &["database", "import", "shop", "--from", "old"]);
    ctl_ok(&cluster, &["reshard", "cancel", &start(&cluster), "--yes"]);
    let job = start(&cluster);
    let refused = refusal(&cluster, &["reshard", "cutover", &job], &["ON `shop`.*"]);
    assert_eq!(
        grants(&ctl_ok(&cluster, &["reshard", "status"])),
        grants(&refused)
    );
    assert_eq!(value(source, "SELECT @@gtid_executed").await, logged);

    run(source, &grants(&refused)).await;
    let writers = Writers::start(server.port, "sw", SHARD_PASSWORD).await;
    writers.wait_for_progress().await;
    ctl_ok(&cluster, &["reshard", "cutover", &job]);
    let proxy = &mut connect(second.port).await;
    check_cards(proxy, &mut last_id).await;
    assert_eq!(accounts(proxy).await, writers.finish().await);
    let in_window = [
        "USE shop",
        "DELETE FROM account WHERE id BETWEEN 100000 AND 100005",
        "CREATE TABLE later (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "ALTER TABLE later ADD n INT",
        "CREATE FUNCTION one() RETURNS INT DETERMINISTIC RETURN 1",
    ];
    run(proxy, &in_window).await;
    assert_eq!(error_of(proxy, "ALTER TABLE visit ADD n INT").await.0, 1205);
    assert_eq!(
        value(proxy, "SELECT @@collation_database").await,
        "utf8mb4_general_ci"
    );
    let limits = &json(&cluster, &["reshard", "status"])[0]["limits"];
    assert_eq!(limits["rollback_window_s"], u64::MAX);
    let written = accounts(proxy).await;

    ctl_ok(&cluster, &["reshard", "rollback", &job]);
    check_cards(source, &mut last_id).await;
    assert_eq!(accounts(source).await, written);
    assert_eq!(definition(source).await, original);

    let job = start(&cluster);
    ctl_ok(&cluster, &["reshard", "cutover", &job]);
    check_cards(proxy, &mut last_id).await;
    assert_eq!(accounts(proxy).await, written);
    assert!(kinds(proxy).await == values);
    ctl_ok(&cluster, &["reshard", "finish", &job, "--yes"]);
    let left = "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA LIKE 'sh%'";
    assert_eq!(value(source, left).await, "0");
    check_removed_obstacle(&cluster, source).await;
    ctl_ok(&cluster, &["shard", "remove", "old", "--yes"]);
    second.stop();
    cluster.stop();
}
