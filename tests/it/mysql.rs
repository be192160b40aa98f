//! Tests with real MySQL servers as shards. `make test-mysql` installs the servers, selects one through
//! `SHARDWRIGHT_MYSQL` and runs the short suite; `make soak` runs all of these tests on each version.

mod adoption;
mod backups;
mod corpora;
mod diagnosis;
mod dump;
mod everyday_keys;
mod everyday_problems;
mod external_servers;
mod failover;
mod faults;
mod foreign_key_rules;
mod hints;
mod index_ddl;
mod isolation;
mod json;
mod locks;
mod lost_locks;
mod management_account;
mod metadata_locks;
mod migrations;
mod name_case;
mod parameters;
mod partitions;
mod postgres;
mod privileges;
mod quickstart;
mod recovery;
mod replica_copies;
mod resharding;
mod rotation;
mod server_options;
mod shutdown;
mod smoke;
mod staged_writes;
mod stored_objects;
mod user_variables;
mod verification;

use crate::harness::cluster::{connect, connect_as};
use crate::harness::configured::{ProxyProcess, Server};
use crate::harness::management_account::{TRUST_CREATORS, grant};
use crate::harness::ports::free_port;
use crate::query::compare::Pair;
use crate::security::logins::{PASSWORD, users};
use mysql_async::prelude::Queryable;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// A MySQL server that is killed when dropped.
struct MySql {
    port: u16,
    pid: i32,
    /// The data directory. The server's other files are next to it and share its name.
    data: PathBuf,
}

impl MySql {
    /// Starts a server with the additional command-line `options`.
    async fn start(dir: &Path, options: &[&str]) -> MySql {
        let port = free_port();
        let server = Self::run(dir.join(format!("mysql-{port}")), port, options);
        let mut c = connect(server.port).await;
        let user = format!("'sw'@'%' IDENTIFIED WITH caching_sha2_password BY '{SHARD_PASSWORD}'");
        c.query_drop(format!("CREATE USER {user}")).await.unwrap();
        c.query_drop(grant(Some(&installation()), "sw"))
            .await
            .unwrap();
        // MySQL disables `local_infile` by default, and one scenario loads a file.
        c.query_drop("SET GLOBAL local_infile = 1").await.unwrap();
        server
    }

    /// Kills the server and restarts it with the same data on another port.
    fn kill_and_start(self) -> MySql {
        let data = self.data.clone();
        drop(self);
        std::fs::remove_file(data.with_extension("pid")).unwrap();
        Self::run(data, free_port(), &[])
    }

    fn run(data: PathBuf, port: u16, options: &[&str]) -> MySql {
        let root = installation();
        let out = Command::new("tests/servers/mysql.sh")
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .arg("start")
            .args([&root, &data])
            .arg(port.to_string())
            .arg(TRUST_CREATORS)
            .args(options)
            .output()
            .unwrap();
        let pid = String::from_utf8(out.stdout).unwrap();
        let pid = pid.trim().parse().unwrap_or_else(|_| {
            panic!(
                "MySQL failed to start: {}",
                String::from_utf8_lossy(&out.stderr)
            )
        });
        MySql { port, pid, data }
    }
}

impl Drop for MySql {
    fn drop(&mut self) {
        // Use SIGKILL: a server that shuts down gracefully while its directory is removed never exits.
        let pid = self.pid.to_string();
        let _ = Command::new("kill").args(["-9", &pid]).status();
        let until = Instant::now() + Duration::from_secs(10);
        while Path::new("/proc").join(&pid).exists() && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Returns the directory of the MySQL version under test.
fn installation() -> PathBuf {
    let root = std::env::var_os("SHARDWRIGHT_MYSQL").map(PathBuf::from);
    root.expect("SHARDWRIGHT_MYSQL must name the directory of a MySQL server")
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
async fn random_statements_and_drivers_match_a_single_mysql_server() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    crate::schema_change::definitions::check(servers[2].port, "sw", SHARD_PASSWORD).await;
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = ProxyProcess::start("mysql-proxy", &shards, &users());
    let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
    let theirs = connect(servers[2].port).await;
    let mut pair = Pair::between(ours, theirs, "corpus").await;
    let sql = "SELECT @@collation_connection, @@version, @@transaction_isolation";
    pair.read(sql).await;
    pair.check(10);
    let mut shard = connect(servers[0].port).await;
    let own = "SELECT User FROM mysql.user WHERE User LIKE 'shardwright\\_%'";
    let own: Option<String> = shard.query_first(own).await.unwrap();
    assert_eq!(own.as_deref(), Some("shardwright_1"));
    drop(pair);
    let mut tally = crate::query::random::Tally::default();
    for seed in crate::query::random::seeds().take(4) {
        let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
        tally += crate::query::random::compare(seed, ours, connect(servers[2].port).await).await;
    }
    tally.check_refusals(5);
    for driver in crate::client_protocol::clients::DRIVERS {
        crate::client_protocol::clients::run(driver, proxy.port, "sha2", PASSWORD);
    }
    shard_of_another_flavor_is_not_used(&servers[2]).await;
}

#[tokio::test]
async fn random_grants_allow_and_deny_as_on_mysql() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-grants");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = ProxyProcess::start("mysql-grants-proxy", &shards, &users());
    let ports = [proxy.port, servers[2].port];
    let by_tier = crate::harness::tier::by_tier;
    let root = connect_as(proxy.port, "sha2", PASSWORD).await;
    crate::security::revoke_in_session::check(proxy.port, root).await;
    for seed in 1..=by_tier(1, 3) {
        let roots = [
            connect_as(proxy.port, "sha2", PASSWORD).await,
            connect(ports[1]).await,
        ];
        crate::security::random_grants::compare(ports, roots, seed as u64, by_tier(400, 2_000))
            .await;
    }
}

#[tokio::test]
async fn internal_role_does_not_reach_the_next_account_of_a_connection() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-roles");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let small_pool = [
        ("SHARDWRIGHT_PROXY__WORKERS", "1"),
        ("SHARDWRIGHT_POOL__CONNECTIONS_PER_SHARD", "4"),
    ];
    let shards = servers.each_ref().map(shard);
    let proxy = ProxyProcess::start_with_env("mysql-roles-proxy", &shards, &users(), &small_pool);
    let mut root = connect_as(proxy.port, "sha2", PASSWORD).await;
    let schema = "CREATE DATABASE d; \
        CREATE TABLE d.t (id INT PRIMARY KEY, v INT, UNIQUE (v)) SHARD BY HASH (id); \
        CREATE TABLE d.secret (v INT); CREATE PROCEDURE d.peek() SQL SECURITY INVOKER SELECT v FROM d.secret";
    root.query_drop(schema).await.unwrap();
    for n in 0..8 {
        let grants = format!(
            "CREATE USER u{n} IDENTIFIED BY 'p'; GRANT INSERT ON d.t TO u{n}; GRANT EXECUTE ON d.* TO u{n}; \
             GRANT SELECT ON own{n}.* TO u{n}"
        );
        root.query_drop(grants).await.unwrap();
        let mut c = connect_as(proxy.port, &format!("u{n}"), "p").await;
        assert_eq!(
            crate::harness::cluster::error_of(&mut c, "CALL d.peek()")
                .await
                .0,
            1142
        );
        // The failed CALL has pinned its connection.
        let mut c = connect_as(proxy.port, &format!("u{n}"), "p").await;
        let rows = Vec::from_iter((0..8).map(|k| format!("({0}, {0})", n * 8 + k))).join(", ");
        c.query_drop(format!("INSERT INTO d.t VALUES {rows}"))
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn mysql_connections_are_reused_across_accounts() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-accounts");
    let server = MySql::start(&dir, &[]).await;
    let small_pool = [
        ("SHARDWRIGHT_PROXY__WORKERS", "1"),
        ("SHARDWRIGHT_POOL__CONNECTIONS_PER_SHARD", "4"),
    ];
    let proxy =
        ProxyProcess::start_with_env("mysql-turns", &[shard(&server)], &users(), &small_pool);
    let mut root = connect_as(proxy.port, "sha2", PASSWORD).await;
    let mut sessions = crate::security::shared_accounts::users(&mut root, proxy.port).await;
    crate::security::shared_accounts::check_connection_reuse(
        &mut sessions,
        &mut connect(server.port).await,
    )
    .await;
}

#[tokio::test]
async fn whole_schemas_match_a_single_mysql_server() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-together");
    // The schemas mix the default collation with utf8mb4_general_ci, and the default varies by build.
    let options = [
        "--character-set-server=utf8mb3",
        "--collation-server=utf8mb3_general_ci",
    ];
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &options).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = ProxyProcess::start("mysql-together-proxy", &shards, &users());
    let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
    crate::query::schemas::on_mysql(ours, connect(servers[2].port).await).await;
}

#[tokio::test]
async fn mysql_gather_copies_only_the_needed_rows() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-reduction");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let config = users() + crate::query::pushdown::LIMITS;
    let proxy = ProxyProcess::start("mysql-reduction-proxy", &shards, &config);
    let ours = || connect_as(proxy.port, "sha2", PASSWORD);
    crate::query::pushdown::copies_less_than_a_table(ours().await).await;
    for seed in crate::query::random::seeds().take(3) {
        crate::query::pushdown::random::compare(seed, ours().await, connect(servers[2].port).await)
            .await;
    }
    let mut c = ours().await;
    c.query_drop("CREATE DATABASE sized; USE sized")
        .await
        .unwrap();
    crate::operation::table_sizes::check_sizes_are_summed(&mut c).await;
    crate::query::auto_increment::check_upsert_ids(&mut c).await;
    let mut workers = [c, ours().await, ours().await, ours().await];
    for c in &mut workers {
        c.query_drop("USE sized").await.unwrap();
    }
    crate::locking::lock_tables::workers_take_one_job_each(&mut workers).await;
}

#[tokio::test]
async fn mysql_join_operators_match_a_single_server() {
    use crate::query::pushdown::{operators, random};
    let dir = crate::harness::temp_dir::TestDir::new("mysql-operators");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let config = users() + operators::LIMITS;
    let proxy = ProxyProcess::start("mysql-operators-proxy", &shards, &config);
    let ours = || connect_as(proxy.port, "sha2", PASSWORD);
    let theirs = || connect(servers[2].port);
    operators::everyday_statements_get_their_operators(ours().await, theirs().await).await;
    for seed in crate::query::random::seeds().take(3) {
        random::compare_plans(seed, ours().await, theirs().await).await;
        crate::query::random::compare_writes_with_input(seed, ours().await, theirs().await).await;
    }
}

#[tokio::test]
async fn mysql_folded_aggregates_match_a_single_server() {
    use crate::query::pushdown::folded_aggregates;
    let dir = crate::harness::temp_dir::TestDir::new("mysql-folded");
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(MySql::start(&dir, &[]).await);
    }
    let shards: Vec<Server> = servers[..2].iter().map(shard).collect();
    let proxy = ProxyProcess::start(
        "mysql-folded-proxy",
        &shards,
        &(users() + folded_aggregates::LIMITS),
    );
    let ours = connect_as(proxy.port, "sha2", PASSWORD).await;
    let pair = Pair::between(ours, connect(servers[2].port).await, "folded").await;
    folded_aggregates::agrees(pair.in_any_order()).await;
}

async fn shard_of_another_flavor_is_not_used(other: &MySql) {
    let mut shards = crate::harness::configured::servers_of(crate::harness::cluster::plain(), 1);
    shards.push(shard(other));
    let proxy = ProxyProcess::start("mixed-kinds", &shards, &users());
    let mut c = connect_as(proxy.port, "sha2", PASSWORD).await;
    let shown: Vec<mysql_async::Row> = c.query("SHOW SHARDS").await.unwrap();
    let states: Vec<String> = shown.iter().map(|r| r.get("State").unwrap()).collect();
    assert_eq!(states[0], "up");
    let why = "it is a MySQL server, but the other shards are MariaDB";
    assert!(states[1].contains(why), "{states:?}");
}

#[tokio::test]
async fn deadlocks_across_mysql_shards_are_detected() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-deadlocks");
    let options = ["--performance-schema=ON"];
    let servers = [
        MySql::start(&dir, &options).await,
        MySql::start(&dir, &options).await,
    ];
    let shards: Vec<Server> = servers.iter().map(shard).collect();
    let proxy = ProxyProcess::start("mysql-deadlocks-proxy", &shards, &users());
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
    // The lock on an inserted row is implicit until another transaction requests it.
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

/// `ctl` runs a subcommand of `shardctl reshard`.
async fn cutover_is_checked_and_blocks_no_readers(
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

    let (code, text) = ctl(&["start", "--drain", "s1"]);
    assert_eq!(code, 0, "{text}");
    let status: serde_json::Value =
        serde_json::from_str(&ctl(&["status", "--output", "json"]).1).unwrap();
    let job = status[0]["job"].to_string();
    c.query_drop("BEGIN").await.unwrap();
    c.query_drop("SELECT COUNT(*) FROM m.t").await.unwrap();
    let (code, text) = ctl(&["cutover", &job, "--dry-run"]);
    assert!(code == 1 && text.contains("uses the tables"), "{text}");
    // The cutover did not wait for `lock_wait_timeout` with all other readers queued behind it.
    let kills = first
        .query_first("SHOW GLOBAL STATUS LIKE 'Com_kill'")
        .await;
    let (_, kills): (String, u32) = kills.unwrap().unwrap();
    assert!(kills > 0);
    c.query_drop("COMMIT").await.unwrap();
    assert_eq!(ctl(&["cancel", "--no-wait", &job]).0, 0);
}

#[tokio::test]
async fn rows_move_between_mysql_servers() {
    let dir = crate::harness::temp_dir::TestDir::new("mysql-reshard");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards: Vec<Server> = servers.iter().map(shard).collect();
    let token = dir.join("token");
    meta_client::token::read_or_create(&token).unwrap();
    let token = token.to_str().unwrap().to_string();
    let open = [("SHARDWRIGHT_ADMIN__TOKEN_FILE", &*token)];
    let proxy = ProxyProcess::start_with_env("mysql-reshard-proxy", &shards, &users(), &open);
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
        crate::operation::shardctl::ctl_at(proxy.admin, &all)
    };
    cutover_is_checked_and_blocks_no_readers(&mut c, &servers[0], ctl).await;
    verification::verification_detects_hidden_differences(&mut c, ctl).await;
    let writer = async {
        let mut other = connect_as(proxy.port, "sha2", PASSWORD).await;
        for n in 3_001..=4_000 {
            let sql = format!("INSERT INTO m.t VALUES ({n}, 'é{n}', {n}.25, '[{n}]')");
            other.query_drop(sql).await.unwrap();
        }
    };
    let admin = proxy.admin;
    let file = token.clone();
    let moved = tokio::task::spawn_blocking(move || {
        let args = [
            "reshard",
            "start",
            "--drain",
            "s1",
            "--auto",
            "--token-file",
            &file,
        ];
        crate::operation::shardctl::ctl_at(admin, &args)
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
    crate::reshard::exact_definitions::check_recreated_tables(&mut c, start).await;
}
