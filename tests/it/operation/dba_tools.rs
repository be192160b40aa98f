//! What GUI clients and mysqld_exporter ask of a server.

use super::admin_api::http;
use super::server_options::run;
use crate::harness::cluster::{connect, connect_as, database, error_of, shared};
use crate::harness::ports::free_port;
use crate::harness::wait::eventually;
use mysql_async::Row;
use mysql_async::prelude::Queryable;

#[tokio::test]
async fn statements_of_gui_clients_succeed() {
    let (mut c, db) = database().await;
    run(
        &mut c,
        &["CREATE TABLE t (id INT PRIMARY KEY) SHARD BY HASH (id)"],
    )
    .await;
    let mut failed = Vec::new();
    for sql in include_str!("gui_statements.sql")
        .lines()
        .filter(|l| !l.starts_with("--"))
    {
        let done = c.query_drop(sql.replace("{db}", &db)).await;
        failed.extend(done.err().map(|e| format!("{sql}: {e}")));
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

#[tokio::test]
async fn state_of_a_single_server_is_empty_with_a_warning() {
    let mut c = connect(shared().port).await;
    for (sql, advice) in [
        ("SHOW MASTER STATUS", "FROM SHARD"),
        ("SHOW REPLICA STATUS", "SHOW INSTANCES"),
        ("SET profiling = 1", "stays off"),
        ("FLUSH BINARY LOGS", "no binary log was rotated"),
        (
            "SELECT * FROM information_schema.INNODB_CMP",
            "query a shard",
        ),
        ("SELECT name FROM mysql.proc WHERE db = 'sys'", "ROUTINES"),
        (
            "SELECT * FROM performance_schema.setup_actors",
            "database shardwright",
        ),
    ] {
        // A statement that is repeated often enough could be pipelined.
        for _ in 0..5 {
            assert_eq!(c.query::<Row, _>(sql).await.unwrap(), [], "{sql}");
            assert_eq!(c.get_warnings(), 1, "{sql}");
        }
        let warnings: Vec<(String, u16, String)> = c.query("SHOW WARNINGS").await.unwrap();
        assert!(warnings[0].2.contains(advice), "{sql}: {warnings:?}");
    }
    assert_eq!(c.query_first("SELECT @@profiling").await.unwrap(), Some(0));
    let missing = error_of(&mut c, "SELECT * FROM performance_schema.absent").await;
    assert_eq!(missing.0, 1146);
}

#[tokio::test]
async fn processlist_table_lists_the_sessions_that_a_user_may_see() {
    let (mut root, db) = database().await;
    let table = "CREATE TABLE t (id INT PRIMARY KEY)";
    run(&mut root, &[table, "CREATE USER lister IDENTIFIED BY 'pw'"]).await;
    let mut c = connect_as(shared().port, "lister", "pw").await;
    let own = [(c.id(), "lister".to_string())];
    let all = "SELECT id, user FROM information_schema.processlist";
    assert_eq!(c.query::<(u32, String), _>(all).await.unwrap(), own);
    let one = root.exec::<(u32, String), _, _>(format!("{all} WHERE id = ?"), (c.id(),));
    assert_eq!(one.await.unwrap(), own);
    for denied in [
        format!("SELECT 1 FROM information_schema.processlist, {db}.t"),
        "SELECT * FROM information_schema.INNODB_TRX".to_string(),
        "SELECT * FROM performance_schema.threads".to_string(),
    ] {
        let (code, text) = error_of(&mut c, &denied).await;
        assert!([1142, 1227].contains(&code), "{denied}: {text}");
    }
    run(&mut root, &["DROP USER lister"]).await;
}

#[tokio::test]
async fn default_collectors_of_mysqld_exporter_succeed() {
    let mut root = connect(shared().port).await;
    let account = [
        "CREATE USER exporter IDENTIFIED BY 'pw'",
        "GRANT PROCESS ON *.* TO exporter",
    ];
    run(&mut root, &account).await;
    let port = free_port();
    let source = format!("exporter:pw@(127.0.0.1:{})/", shared().port);
    let mut command = tokio::process::Command::new("prometheus-mysqld-exporter");
    command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
    let Ok(_exporter) = command
        .env("DATA_SOURCE_NAME", source)
        .kill_on_drop(true)
        .spawn()
    else {
        eprintln!("NOT TESTED: mysqld_exporter (prometheus-mysqld-exporter is not installed)");
        return;
    };
    let listens = async || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
    eventually("the exporter listens", listens).await;
    // HTTP/1.0 keeps chunk headers out of the text.
    let metrics = http(port, "GET /metrics HTTP/1.0");
    for line in [
        "\nmysql_up 1\n",
        "\nmysql_exporter_last_scrape_error 0\n",
        "\nmysql_global_status_questions ",
        "\nmysql_global_variables_max_connections ",
    ] {
        assert!(metrics.contains(line), "{line}: {metrics}");
    }
    run(&mut root, &["DROP USER exporter"]).await;
}
