//! Shards that are real MySQL servers. `make test-mysql` installs them, names one in SHARDWRIGHT_MYSQL and
//! runs the short suite; `make soak` runs all of these on each version.

mod compared;
mod documents;
mod dump;
mod guests;
mod hints;
mod locks;
mod moves;
mod name_case;
mod on_copies;
mod options;
mod parameters;
mod recovery;
mod smoke;
mod variables;

use crate::cluster::{connect, connect_as};
use crate::compare::{self, Pair};
use crate::configured::{Configured, Server};
use crate::logins::{PASSWORD, users};
use crate::ports::free_port;
use mysql_async::prelude::Queryable;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// A server that ends with the test.
struct MySql {
    port: u16,
    pid: i32,
    /// Its folder; the files beside it have its name.
    data: PathBuf,
}

impl MySql {
    /// Started with these options too.
    async fn start(dir: &Path, options: &[&str]) -> MySql {
        let port = free_port();
        let server = Self::run(dir.join(format!("mysql-{port}")), port, options);
        let mut c = connect(server.port).await;
        let user = format!("'sw'@'%' IDENTIFIED WITH caching_sha2_password BY '{SHARD_PASSWORD}'");
        c.query_drop(format!("CREATE USER {user}")).await.unwrap();
        c.query_drop("GRANT ALL ON *.* TO 'sw'@'%' WITH GRANT OPTION")
            .await
            .unwrap();
        // Off by default there, and one scenario loads a file.
        c.query_drop("SET GLOBAL local_infile = 1").await.unwrap();
        server
    }

    /// Kills it, and starts it again over the same data on another port.
    fn kill_and_start(self) -> MySql {
        let data = self.data.clone();
        drop(self);
        std::fs::remove_file(data.with_extension("pid")).unwrap();
        Self::run(data, free_port(), &[])
    }

    fn run(data: PathBuf, port: u16, options: &[&str]) -> MySql {
        let root = std::env::var_os("SHARDWRIGHT_MYSQL").map(PathBuf::from);
        let root = root.expect("SHARDWRIGHT_MYSQL names the folder of a MySQL server");
        let out = Command::new("tests/servers/mysql.sh")
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .arg("start")
            .args([&root, &data])
            .arg(port.to_string())
            .args(options)
            .output()
            .unwrap();
        let pid = String::from_utf8(out.stdout).unwrap();
        let pid = pid.trim().parse().unwrap_or_else(|_| {
            panic!(
                "MySQL does not start: {}",
                String::from_utf8_lossy(&out.stderr)
            )
        });
        MySql { port, pid, data }
    }
}

impl Drop for MySql {
    fn drop(&mut self) {
        // At once: a server that ends slowly while its folder goes runs on for ever.
        let pid = self.pid.to_string();
        let _ = Command::new("kill").args(["-9", &pid]).status();
        let until = Instant::now() + Duration::from_secs(10);
        while Path::new("/proc").join(&pid).exists() && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

const SHARD_PASSWORD: &str = "shard-pw";

fn shard(server: &MySql) -> Server {
    Server {
        port: server.port,
        user: "sw",
        password: SHARD_PASSWORD,
        manages: true,
    }
}

#[tokio::test]
async fn mysql_shards_answer_like_one_mysql_server() {
    let dir = crate::folder::Folder::new("mysql");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    crate::definitions::check(servers[2].port, "sw", SHARD_PASSWORD).await;
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = Configured::start("mysql-proxy", &shards, &users());
    let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
    let theirs = connect(servers[2].port).await;
    let mut pair = Pair::between(ours, theirs, "corpus").await;
    pair.corpus(include_str!("../compare/one_shard.sql")).await;
    let sql = "SELECT @@collation_connection, @@version, @@transaction_isolation";
    pair.read(sql).await;
    pair.check(400);
    let mut shard = connect(servers[0].port).await;
    let own = "SELECT User FROM mysql.user WHERE User LIKE 'shardwright\\_%'";
    let own: Option<String> = shard.query_first(own).await.unwrap();
    assert_eq!(own.as_deref(), Some("shardwright_1"));
    drop(pair);
    for seed in crate::random::seeds().take(4) {
        let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
        crate::random::compare(seed, ours, connect(servers[2].port).await).await;
    }
    for driver in crate::clients::DRIVERS {
        crate::clients::run(driver, proxy.port, "sha2", PASSWORD);
    }
    a_shard_of_another_kind_is_not_used(&servers[2]).await;
}

#[tokio::test]
async fn mysql_connections_go_from_account_to_account() {
    let dir = crate::folder::Folder::new("mysql-accounts");
    let server = MySql::start(&dir, &[]).await;
    let small_pool = [
        ("SHARDWRIGHT_PROXY__WORKERS", "1"),
        ("SHARDWRIGHT_POOL__CONNECTIONS_PER_SHARD", "4"),
    ];
    let proxy = Configured::start_set("mysql-turns", &[shard(&server)], &users(), &small_pool);
    let mut root = connect_as(proxy.port, "sha2", PASSWORD).await;
    let mut sessions = crate::many_users::users(&mut root, proxy.port).await;
    crate::many_users::writes_take_turns(&mut sessions, &mut connect(server.port).await).await;
}

/// What one MySQL server answers, several shards answer together.
#[tokio::test]
async fn mysql_shards_answer_together() {
    let dir = crate::folder::Folder::new("mysql-together");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = Configured::start("mysql-together-proxy", &shards, &users());
    let partial_results = crate::reduction::partial_results::corpus();
    for (name, corpus, at_least) in [
        ("partial", &*partial_results, 700),
        ("merged", compare::MERGE, 1_000),
        ("by_key", compare::BY_KEY, 500),
        ("several", compare::SEVERAL, 700),
        ("writes", compare::WRITES, 150),
        ("through_views", crate::views::THROUGH_VIEWS, 150),
        ("ctes", include_str!("../compare/changes_with.sql"), 50),
        ("by_id", crate::locked_by_id::CORPUS, 100),
        ("own", include_str!("../compare/mysql.sql"), 50),
    ] {
        let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
        let theirs = connect(servers[2].port).await;
        let mut pair = Pair::between(ours, theirs, name).await.in_any_order();
        pair.corpus(corpus).await;
        pair.check(at_least);
    }
    let mut ours = connect_as(proxy.port, "sha2", PASSWORD).await;
    // The parameters of a statement stay what they are where a table is read twice.
    let sql = "SELECT a.id, b.id, ? FROM several.u a JOIN several.u b ON b.id = a.id + 1 \
        WHERE a.id > ? AND b.id IN (SELECT id FROM several.u WHERE id < ?) ORDER BY 1";
    let pairs: Vec<(u32, u32, String)> = ours.exec(sql, ("x", 2, 6)).await.unwrap();
    assert_eq!(pairs, [(3, 4, "x".to_string()), (4, 5, "x".to_string())]);
    // A server that lacks a function takes it for a stored one.
    let sql = "SELECT a.id FROM u a JOIN u b ON b.id = a.id + 1 WHERE MD5(a.id) > ''";
    let mut errors = Vec::new();
    for c in [&mut ours, &mut connect(servers[2].port).await] {
        c.query_drop("USE several").await.unwrap();
        errors.push(c.query_drop(sql).await.map_err(|e| e.to_string()));
    }
    assert_eq!(errors[0], errors[1]);
    let sql = "WITH c AS (SELECT RAND() FROM several.u) SELECT COUNT(*) FROM c a JOIN c b";
    let (code, text) = crate::cluster::error_of(&mut ours, sql).await;
    assert!(code == 1235 && text.contains("used twice"), "{text}");
    crate::schemas::on_mysql(ours, connect(servers[2].port).await).await;
}

#[tokio::test]
async fn mysql_shards_copy_what_is_needed() {
    let dir = crate::folder::Folder::new("mysql-reduction");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let config = users() + crate::reduction::LIMITS;
    let proxy = Configured::start("mysql-reduction-proxy", &shards, &config);
    let ours = || connect_as(proxy.port, "sha2", PASSWORD);
    crate::reduction::copies_less_than_a_table(ours().await).await;
    for seed in crate::random::seeds().take(3) {
        crate::reduction::random::compare(seed, ours().await, connect(servers[2].port).await).await;
    }
    let theirs = connect(servers[2].port).await;
    let mut pair = Pair::between(ours().await, theirs, "ahead")
        .await
        .in_any_order();
    // MySQL sorts small copies where it reads the table by its index. The number of warnings is compared.
    let corpus = crate::reduction::sent_ahead::corpus();
    for line in corpus
        .lines()
        .filter(|l| !l.contains("/* MariaDB */") && *l != "SHOW WARNINGS")
    {
        pair.corpus(line).await;
    }
    pair.check(500);
    let mut c = ours().await;
    c.query_drop("CREATE DATABASE sized; USE sized")
        .await
        .unwrap();
    crate::sizes::are_added_up(&mut c).await;
    crate::ids::are_those_of_new_rows(&mut c).await;
    let mut workers = [c, ours().await, ours().await, ours().await];
    for c in &mut workers {
        c.query_drop("USE sized").await.unwrap();
    }
    crate::locks::workers_take_one_job_each(&mut workers).await;
}

#[tokio::test]
async fn mysql_aggregates_are_folded_as_one_server_computes_them() {
    use crate::reduction::folded;
    let dir = crate::folder::Folder::new("mysql-folded");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = Configured::start("mysql-folded-proxy", &shards, &(users() + folded::LIMITS));
    let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
    let pair = Pair::between(ours, connect(servers[2].port).await, "folded").await;
    folded::agrees(pair.in_any_order(), false).await;
    let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
    let pair = Pair::between(ours, connect(servers[2].port).await, "unfolded").await;
    let mut pair = pair.in_any_order();
    pair.corpus(folded::LOOKALIKES).await;
    pair.check(300);
    let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
    let pair = Pair::between(ours, connect(servers[2].port).await, "regrouped").await;
    let mut pair = pair.in_any_order();
    pair.corpus(crate::merge::REGROUPED).await;
    pair.check(200);
}

async fn a_shard_of_another_kind_is_not_used(other: &MySql) {
    let mut shards = crate::configured::servers_of(crate::cluster::plain(), 1);
    shards.push(shard(other));
    let proxy = Configured::start("mixed-kinds", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let shown: Vec<mysql_async::Row> = c.query("SHOW SHARDS").await.unwrap();
    let states: Vec<String> = shown.iter().map(|r| r.get("State").unwrap()).collect();
    assert_eq!(states[0], "up");
    let why = "it is a MySQL server, and the other shards are MariaDB";
    assert!(states[1].contains(why), "{states:?}");
}

#[tokio::test]
async fn deadlocks_over_mysql_shards_are_found() {
    let dir = crate::folder::Folder::new("mysql-deadlocks");
    let options = ["--performance-schema=ON"];
    let servers = [
        MySql::start(&dir, &options).await,
        MySql::start(&dir, &options).await,
    ];
    let shards: Vec<Server> = servers.iter().map(shard).collect();
    let proxy = Configured::start("mysql-deadlocks-proxy", &shards, &users());
    let mut a = connect_as(proxy.port, "sha2", PASSWORD).await;
    let mut b = connect_as(proxy.port, "sha2", PASSWORD).await;
    let table = "CREATE TABLE d.t (id INT PRIMARY KEY, v INT) SHARD BY LIST (id) \
        (PARTITION one VALUES IN (1, 10) ON s1, PARTITION two VALUES IN (2, 20) ON s2)";
    for sql in [
        "CREATE DATABASE d",
        table,
        "BEGIN",
        "INSERT INTO d.t VALUES (1, 0), (10, 0)",
    ] {
        a.query_drop(sql).await.unwrap();
    }
    for sql in ["BEGIN", "INSERT INTO d.t VALUES (2, 0)"] {
        b.query_drop(sql).await.unwrap();
    }
    // Who has inserted a row has no lock on it before somebody else wants one.
    let started = Instant::now();
    let both = async {
        tokio::join!(
            a.query_drop("INSERT INTO d.t VALUES (2, 5)"),
            b.query_drop("INSERT INTO d.t VALUES (1, 5)")
        )
    };
    let (ra, rb) = tokio::time::timeout(Duration::from_secs(10), both)
        .await
        .unwrap();
    println!("found after {:?}", started.elapsed());
    let Err(mysql_async::Error::Server(e)) = rb else {
        panic!("{rb:?}")
    };
    assert_eq!((e.code, &*e.state), (1213, "40001"), "{}", e.message);
    ra.unwrap();
    a.query_drop("COMMIT").await.unwrap();
    let rows: Vec<(u32, u32)> = b.query("SELECT * FROM d.t ORDER BY id").await.unwrap();
    assert_eq!(rows, [(1, 0), (2, 5), (10, 0)]);
}

/// `ctl` runs a verb of `shardctl reshard`.
async fn a_switch_is_checked_and_does_not_queue(
    c: &mut mysql_async::Conn,
    first: &MySql,
    ctl: impl Fn(&[&str]) -> (i32, String),
) {
    let mut first = connect(first.port).await;
    let compress = |to| format!("SET GLOBAL binlog_transaction_compression = {to}");
    first.query_drop(compress("ON")).await.unwrap();
    let (code, text) = ctl(&["plan", "--drain", "s1"]);
    let is_named = text.contains("binlog_transaction_compression is ON on s1");
    assert!(code == 1 && is_named, "{text}");
    first.query_drop(compress("OFF")).await.unwrap();

    let (code, text) = ctl(&["start", "--drain", "s1", "--wait"]);
    assert_eq!(code, 0, "{text}");
    let status: serde_json::Value =
        serde_json::from_str(&ctl(&["status", "--output", "json"]).1).unwrap();
    let job = status[0]["job"].to_string();
    c.query_drop("BEGIN").await.unwrap();
    c.query_drop("SELECT COUNT(*) FROM m.t").await.unwrap();
    let (code, text) = ctl(&["cutover", &job, "--dry-run"]);
    assert!(code == 1 && text.contains("uses the tables"), "{text}");
    // It did not wait for lock_wait_timeout, with all other readers behind it.
    let kills = first
        .query_first("SHOW GLOBAL STATUS LIKE 'Com_kill'")
        .await;
    let (_, kills): (String, u32) = kills.unwrap().unwrap();
    assert!(kills > 0);
    c.query_drop("COMMIT").await.unwrap();
    assert_eq!(ctl(&["cancel", &job]).0, 0);
}

#[tokio::test]
async fn rows_move_between_mysql_servers() {
    let dir = crate::folder::Folder::new("mysql-reshard");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards: Vec<Server> = servers.iter().map(shard).collect();
    let token = dir.join("token");
    meta_client::token::read_or_make(&token).unwrap();
    let token = token.to_str().unwrap().to_string();
    let open = [("SHARDWRIGHT_ADMIN__TOKEN_FILE", &*token)];
    let proxy = Configured::start_set("mysql-reshard-proxy", &shards, &users(), &open);
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let rows: Vec<String> = (1..=3_000)
        .map(|n| format!("({n}, 'é{n}', {n}.25, '[{n}]')"))
        .collect();
    for sql in [
        "CREATE DATABASE m",
        "CREATE TABLE m.t (id INT PRIMARY KEY, v VARCHAR(20), f FLOAT, j JSON) SHARD BY HASH (id)",
        &format!("INSERT INTO m.t VALUES {}", rows.join(",")),
        "UPDATE m.t SET j = JSON_ARRAY(id, 19.95, DATE '2026-01-02') WHERE id <= 50",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let ctl = |args: &[&str]| {
        let all = [&["reshard"], args, &["--token-file", &token]].concat();
        crate::shardctl::at(proxy.admin, &all)
    };
    a_switch_is_checked_and_does_not_queue(&mut c, &servers[0], ctl).await;
    compared::a_copy_with_the_same_text_differs(&mut c, ctl).await;
    let writer = async {
        let mut other = connect_as(proxy.port, "sha2", PASSWORD).await;
        for n in 3_001..=4_000 {
            let sql = format!("INSERT INTO m.t VALUES ({n}, 'é{n}', {n}.25, '[{n}]')");
            other.query_drop(sql).await.unwrap();
        }
    };
    let (admin, file) = (proxy.admin, token.clone());
    let moved = tokio::task::spawn_blocking(move || {
        let args = [
            "reshard",
            "start",
            "--drain",
            "s1",
            "--auto",
            "--wait",
            "--token-file",
            &file,
        ];
        crate::shardctl::at(admin, &args)
    });
    let ((), moved) = tokio::join!(writer, moved);
    let (code, text) = moved.unwrap();
    assert_eq!(code, 0, "{text}");
    let sql =
        "SELECT COUNT(*), SUM(v = CONCAT('é', id) AND f = id + 0.25 AND j->'$[0]' = id) FROM m.t";
    assert_eq!(c.query_first(sql).await.unwrap(), Some((4_000, 4_000)));
    let sql = "SELECT COUNT(*) FROM m.t WHERE JSON_TYPE(j->'$[1]') = 'DECIMAL'";
    assert_eq!(c.query_first(sql).await.unwrap(), Some(50));
    let mut first = connect(servers[0].port).await;
    let left = first.query_first("SELECT COUNT(*) FROM m.t").await.unwrap();
    assert_eq!(left, Some(0));
    let start = |args: &[&str]| {
        let (code, text) = ctl(&[&["start"], args].concat());
        assert_eq!(code, 0, "{text}");
    };
    crate::reshard::unshown::tables_are_made_again(&mut c, start).await;
}
