//! The output of MySQL's `mysqldump` can be restored through the proxy with MySQL's `mysql` client.

use super::{MySql, shard};
use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::ProxyProcess;
use crate::operation::dumps::{SOURCE, assert_matches_source, rows};
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;
use std::io::Write;
use std::process::{Command, Stdio};

/// Runs a MySQL client program with `input` on stdin and returns its stdout.
fn client(program: &str, port: u16, arguments: &[&str], input: &[u8]) -> Vec<u8> {
    let mut child = Command::new("tests/servers/mysql.sh")
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .arg("client")
        .arg(std::env::var_os("SHARDWRIGHT_MYSQL").unwrap())
        .args([program, "-h127.0.0.1", &format!("-P{port}")])
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    let out = child.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&out.stderr);
    assert!(out.status.success(), "{program} {arguments:?}: {errors}");
    out.stdout
}

#[tokio::test]
async fn mysqldump_output_is_restored() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-dump");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let mut source = connect(servers[1].port).await;
    let database = "CREATE DATABASE source; USE source";
    source.query_drop(database).await.unwrap();
    for sql in SOURCE {
        source.query_drop(sql).await.unwrap();
    }
    // The GTID set of one server is meaningless on a sharded cluster.
    let dump = |what: &[&str]| {
        let arguments = [&["-uroot", "--set-gtid-purged=OFF"], what].concat();
        client("mysqldump", servers[1].port, &arguments, b"")
    };
    let whole = dump(&["--routines", "--events", "source"]);
    let table = dump(&["source", "zparent"]);

    let proxy = ProxyProcess::start("mysql-dump-proxy", &servers.each_ref().map(shard), &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let before = "CREATE DATABASE single; CREATE DATABASE sharded; USE single; \
                  CREATE SHARDING RULE FOR sharded.zparent HASH (id)";
    c.query_drop(before).await.unwrap();
    let password = format!("-p{PASSWORD}");
    client(
        "mysql",
        proxy.port,
        &["-usha2", &password, "single"],
        &whole,
    );
    client(
        "mysql",
        proxy.port,
        &["-usha2", &password, "sharded"],
        &table,
    );
    assert_matches_source(&mut c, &mut source).await;
    let all = "SELECT * FROM zparent ORDER BY id";
    c.query_drop("USE sharded").await.unwrap();
    assert_eq!(rows(&mut c, all).await, rows(&mut source, all).await);
    let on_one = "SELECT COUNT(*) FROM sharded.zparent";
    let on_one: Option<u32> = source.query_first(on_one).await.unwrap();
    assert!(matches!(on_one, Some(1 | 2)), "{on_one:?} of 3 rows");
}
