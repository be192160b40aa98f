//! The epoch barrier: on every proxy, DDL waits for earlier-planned statements on its tables, and for no
//! others.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::configured::servers_of;
use crate::harness::signal::signal;
use crate::harness::wait::{
    DEADLINE, IN_SLEEP, eventually, until_row_lock_waits, until_statements, within_deadline,
};
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::{ctl_ok, json};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Creates tables a, b and c with one row each.
async fn tables(port: u16) -> Conn {
    let mut c = connect(port).await;
    c.query_drop("CREATE DATABASE d").await.unwrap();
    c.query_drop("USE d").await.unwrap();
    for sql in [
        "CREATE TABLE a (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "CREATE TABLE b (id INT PRIMARY KEY) SHARD BY HASH (id)",
        "CREATE TABLE c (id INT PRIMARY KEY)",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    for table in ["a", "b", "c"] {
        c.query_drop(format!("INSERT INTO {table} VALUES (1)"))
            .await
            .unwrap();
    }
    c
}

/// Starts a read of table a that runs until it is killed.
async fn long_read(
    cluster: &Cluster,
    mut c: Conn,
) -> tokio::task::JoinHandle<mysql_async::Result<()>> {
    let sql = "SELECT id, SLEEP(600) FROM d.a WHERE id = 1";
    let running = tokio::spawn(async move { c.query_drop(sql).await });
    until_statements(cluster, "d", IN_SLEEP, 1).await;
    running
}

/// Locks row 1 of table a directly on the shards, bypassing the proxy.
async fn lock_row(cluster: &Cluster) -> Vec<Conn> {
    let mut holders = Vec::new();
    for server in servers_of(cluster, 2) {
        let mut holder = connect(server.port).await;
        let statements = [
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",
            "BEGIN",
            "SELECT id FROM d.a WHERE id = 1 FOR UPDATE",
        ];
        run(&mut holder, &statements).await;
        holders.push(holder);
    }
    holders
}

async fn jobs(c: &mut Conn) -> usize {
    let rows: Vec<mysql_async::Row> = c.query("SHOW DDL JOBS").await.unwrap();
    rows.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ddl_waits_only_for_statements_on_its_table() {
    let cluster = Cluster::start("epochs", 2, &[]);
    cluster.set("slow_log.samples_per_second_max", "10");
    let mut c = tables(cluster.port).await;
    let mut reader = connect(cluster.port).await;
    let id = reader.id();
    let holders = lock_row(&cluster).await;
    let running = tokio::spawn(async move {
        run(&mut reader, &["SELECT id FROM d.a WHERE id = 1 FOR UPDATE"]).await;
        reader
    });
    until_row_lock_waits(&cluster, "d", 1).await;
    // DDL on other tables proceeds, and so does DML on this one.
    c.query_drop("ALTER TABLE b ADD COLUMN v INT")
        .await
        .unwrap();
    c.query_drop("ALTER TABLE c ADD COLUMN v INT")
        .await
        .unwrap();
    c.query_drop("CREATE TABLE e (id INT PRIMARY KEY) SHARD BY HASH (id)")
        .await
        .unwrap();
    c.query_drop("INSERT INTO a VALUES (2), (3)").await.unwrap();
    assert!(!running.is_finished());
    c.query_drop("SET lock_wait_timeout = 1").await.unwrap();
    let (code, text) = error_of(&mut c, "ALTER TABLE a ADD COLUMN v INT").await;
    assert_eq!(code, 1205, "{text}");
    let named = text.contains(&format!("session {id} ")) && text.contains("d.a");
    assert!(named && text.contains("nothing was changed"), "{text}");
    assert_eq!(jobs(&mut c).await, 0);
    let (code, text) = error_of(&mut c, "DROP DATABASE d").await;
    assert!(
        code == 1205 && text.contains("has been using d for"),
        "{code}: {text}"
    );
    c.query_drop("SET lock_wait_timeout = 60").await.unwrap();
    let release = async {
        let mut observer = connect(cluster.port).await;
        eventually("the DDL job exists", async || jobs(&mut observer).await > 0).await;
        let blocked = format!("metadata lock, blocked by session {id} ");
        eventually("the wait is shown with its holder", async || {
            ctl_ok(&cluster, &["session", "list"]).contains(&blocked)
        })
        .await;
        let top = ctl_ok(&cluster, &["top"]);
        assert!(top.contains("table metadata lock on the proxy"), "{top}");
        for mut holder in holders {
            run(&mut holder, &["ROLLBACK"]).await;
        }
    };
    tokio::join!(run(&mut c, &["ALTER TABLE a ADD COLUMN v INT"]), release);
    let mut reader = running.await.unwrap();
    let row: Option<(i32, Option<i32>)> = reader
        .query_first("SELECT * FROM d.a WHERE id = 1")
        .await
        .unwrap();
    assert_eq!(row, Some((1, None)));
    drop((c, reader));
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_ddl_can_be_killed_and_leaves_no_job() {
    let cluster = Cluster::start("epochs-kill", 1, &[]);
    let mut c = tables(cluster.port).await;
    let reader = connect(cluster.port).await;
    let kill_reader = format!("KILL {}", reader.id());
    let running = long_read(&cluster, reader).await;
    for query in [true, false] {
        let mut changing = connect(cluster.port).await;
        let kill = format!(
            "KILL {}{}",
            if query { "QUERY " } else { "" },
            changing.id()
        );
        let change = async {
            changing
                .query_drop("ALTER TABLE d.a ADD COLUMN v INT")
                .await
        };
        let (changed, ()) = tokio::join!(within_deadline("the killed DDL", change), async {
            eventually("the DDL job exists", async || jobs(&mut c).await > 0).await;
            c.query_drop(kill).await.unwrap();
        });
        assert!(changed.is_err());
        eventually("the DDL job is removed", async || jobs(&mut c).await == 0).await;
    }
    assert!(!running.is_finished());
    c.query_drop(kill_reader).await.unwrap();
    c.query_drop("ALTER TABLE d.a ADD COLUMN v INT")
        .await
        .unwrap();
    drop(c);
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ddl_waits_for_and_names_statements_on_other_proxies() {
    let many = MultiProxy::start("epochs-two");
    let second = many.add("second", "");
    let mut c = tables(many.first.port).await;
    let reader = connect_as(second.port, "app", "pw").await;
    let id = reader.id();
    let running = long_read(&many.first, reader).await;
    c.query_drop("SET lock_wait_timeout = 1").await.unwrap();
    let (code, text) = error_of(&mut c, "ALTER TABLE a ADD COLUMN v INT").await;
    let named = format!("session {id} on proxy second has been using d.a");
    assert!(code == 1205 && text.contains(&named), "{code}: {text}");
    c.query_drop("ALTER TABLE b ADD COLUMN v INT")
        .await
        .unwrap();
    // Kill the session that the error names.
    c.query_drop(format!("KILL {id}")).await.unwrap();
    // The KILL reaches the shard a moment later.
    c.query_drop("SET lock_wait_timeout = 10").await.unwrap();
    c.query_drop("ALTER TABLE a ADD COLUMN v INT")
        .await
        .unwrap();
    assert!(running.await.unwrap().is_err());
    drop((c, second));
    many.first.stop();
}

/// State of the id lease requests sent to the metadata node.
#[derive(Clone, Copy, PartialEq)]
enum Leases {
    None,
    Blocked,
    Passing,
}

/// Returns the port of a relay to the node that blocks id lease requests until [`Leases::Passing`].
async fn relay_to_node(node: u16, leases: watch::Sender<Leases>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let relay = move |proxy: TcpStream, leases: watch::Sender<Leases>| async move {
        let (mut from_proxy, mut to_proxy) = proxy.into_split();
        let node = TcpStream::connect(("127.0.0.1", node)).await?;
        let (mut from_node, mut to_node) = node.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_node, &mut to_proxy).await });
        let mut bytes = vec![0; 1 << 16];
        while let n @ 1.. = from_proxy.read(&mut bytes).await? {
            if String::from_utf8_lossy(&bytes[..n]).contains("ClaimSequence") {
                leases.send_modify(|now| {
                    if *now == Leases::None {
                        *now = Leases::Blocked;
                    }
                });
                let mut updates = leases.subscribe();
                updates
                    .wait_for(|now| *now == Leases::Passing)
                    .await
                    .unwrap();
            }
            to_node.write_all(&bytes[..n]).await?;
        }
        std::io::Result::Ok(())
    };
    tokio::spawn(async move {
        while let Ok((proxy, _)) = listener.accept().await {
            tokio::spawn(relay(proxy, leases.clone()));
        }
    });
    port
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ddl_waits_for_an_insert_that_is_leasing_ids() {
    let many = MultiProxy::with_shards("epochs-ids", 2);
    let mut c = tables(many.first.port).await;
    let create = "CREATE TABLE n (id INT AUTO_INCREMENT PRIMARY KEY) SHARD BY HASH (id)";
    c.query_drop(create).await.unwrap();
    let (leases, mut updates) = watch::channel(Leases::None);
    let relay_port = relay_to_node(many.node_port(), leases.clone()).await;
    let second = many.add_via_port("second", "", relay_port, false);
    let mut writer = connect_as(second.port, "app", "pw").await;
    let id = writer.id();
    let insert = "INSERT INTO d.n VALUES (NULL), (NULL), (NULL), (NULL)";
    let insert = tokio::spawn(async move { writer.query_drop(insert).await });
    let blocked = updates.wait_for(|now| *now == Leases::Blocked);
    let blocked = tokio::time::timeout(DEADLINE, blocked).await;
    drop(blocked.unwrap());
    // The INSERT has not reached any shard, and its rows would not fit the altered table.
    let alter = "ALTER TABLE n ADD COLUMN v INT NOT NULL DEFAULT 7";
    c.query_drop("SET lock_wait_timeout = 1").await.unwrap();
    let (code, text) = error_of(&mut c, alter).await;
    let named = format!("session {id} on proxy second has been using d.n");
    assert!(code == 1205 && text.contains(&named), "{code}: {text}");
    leases.send_replace(Leases::Passing);
    insert.await.unwrap().unwrap();
    c.query_drop("SET lock_wait_timeout = 30").await.unwrap();
    c.query_drop(alter).await.unwrap();
    let sum = c.query_first("SELECT SUM(v) FROM n").await.unwrap();
    assert_eq!(sum, Some(28));
    drop((c, second));
    many.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ddl_waits_until_an_open_cursor_is_closed() {
    let cluster = Cluster::start("epochs-cursor", 1, &[]);
    let mut c = tables(cluster.port).await;
    let port = cluster.port;
    let mut raw = tokio::task::spawn_blocking(move || {
        let mut raw = Raw::log_in_at(port);
        raw.send(0, b"\x16SELECT id FROM d.a WHERE id = 1");
        let head = raw.read().unwrap();
        assert_eq!(head[0], 0, "{head:?}");
        // Skip the column definition and the EOF packet.
        let _ = [(); 2].map(|()| raw.read().unwrap());
        // COM_STMT_EXECUTE with a cursor.
        raw.send(0, &[0x17, 1, 0, 0, 0, 1, 1, 0, 0, 0]);
        let packets = [(); 3].map(|()| raw.read().unwrap());
        assert_eq!(packets[2][0], 0xfe, "{packets:?}");
        raw
    })
    .await
    .unwrap();
    c.query_drop("SET lock_wait_timeout = 1").await.unwrap();
    assert_eq!(
        error_of(&mut c, "ALTER TABLE a ADD COLUMN v INT").await.0,
        1205
    );
    c.query_drop("ALTER TABLE b ADD COLUMN v INT")
        .await
        .unwrap();
    raw.send(0, &[0x19, 1, 0, 0, 0]);
    c.query_drop("ALTER TABLE a ADD COLUMN v INT")
        .await
        .unwrap();
    drop((c, raw));
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ddl_waits_for_a_frozen_proxy_until_it_is_fenced() {
    let many = MultiProxy::start("epochs-fence");
    let second = many.add("second", "[peers]\ncatalog_sync_timeout_ms = 600000\n");
    let third = many.add("third", "");
    drop(tables(many.first.port).await);
    let settings = ["settings", "set", "fence_after_ms", "5000"];
    ctl_ok(&many.first, &settings);
    let mut c = connect_as(second.port, "app", "pw").await;
    let is_registered = || {
        let proxies = json(&many.first, &["proxy", "list"]);
        proxies
            .as_array()
            .unwrap()
            .iter()
            .any(|p| p["name"] == "third")
    };
    assert!(is_registered());
    signal("-STOP", third.pid());
    let alter = c.query_drop("ALTER TABLE d.a ADD COLUMN v INT");
    within_deadline("the DDL", alter).await.unwrap();
    assert!(!is_registered(), "the DDL did not wait for the fencing");
    // The proxy resumes, registers again and loads the new schema before it runs any statement.
    signal("-CONT", third.pid());
    let mut d = connect_as(third.port, "app", "pw").await;
    let row: Option<(i32, Option<i32>)> = d.query_first("SELECT * FROM d.a").await.unwrap();
    assert_eq!(row, Some((1, None)));
    drop((c, d, second, third));
    many.first.stop();
}
