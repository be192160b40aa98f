//! The job runner completes or ends the DDL and import jobs of a proxy that has died, and `shardctl job`
//! controls them.

use crate::harness::cluster::{Cluster, connect, connect_as};
use crate::harness::configured::{ProxyProcess, servers_of};
use crate::harness::signal::signal;
use crate::harness::wait::{IN_TABLE_LOCK_WAIT, eventually, until_statements};
use crate::operation::peers::MultiProxy;
use crate::operation::shardctl::{ctl_at, ctl_ok, json, refused};
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use tokio::task::JoinHandle;

/// Two shards with the sharded table `bank.t`, the table `bank.u` on the second, and the user `dev`.
struct Fixture {
    proxies: MultiProxy,
    client: Conn,
    shards: Vec<Conn>,
}

impl Fixture {
    async fn start(name: &str) -> Self {
        let proxies = MultiProxy::with_shards(name, 2);
        ctl_ok(
            &proxies.first,
            &["settings", "set", "fence_after_ms", "5000"],
        );
        let mut client = connect(proxies.first.port).await;
        let setup = [
            "CREATE DATABASE bank DEFAULT SHARD s2",
            "USE bank",
            "CREATE TABLE t (k INT PRIMARY KEY, x INT) SHARD BY HASH (k)",
            "INSERT INTO t VALUES (1, 1), (2, 1), (3, 1), (4, 1), (5, 1), (6, 1), (7, 1), (8, 1)",
            "CREATE TABLE u (k INT, x INT)",
            "CREATE USER dev IDENTIFIED BY 'secret'",
            "GRANT ALL ON bank.* TO dev",
        ];
        run(&mut client, &setup).await;
        let mut shards = Vec::new();
        for server in servers_of(&proxies.first, 2) {
            shards.push(connect(server.port).await);
        }
        Self {
            proxies,
            client,
            shards,
        }
    }

    fn cluster(&self) -> &Cluster {
        &self.proxies.first
    }

    /// Starts another proxy, in which `dev` runs `statements`. Returns when the last one waits for a table,
    /// which an open transaction on the second shard uses until [`Self::unblock`].
    async fn blocked(
        &mut self,
        proxy: &str,
        statements: &[&str],
    ) -> (ProxyProcess, JoinHandle<u16>) {
        let proxy = self.proxies.add_with(proxy, "", true);
        run(
            &mut self.shards[1],
            &["BEGIN", "SELECT 1 FROM bank.t, bank.u"],
        )
        .await;
        let mut c = connect_as(proxy.port, "dev", "secret").await;
        let (last, first) = statements.split_last().unwrap();
        run(&mut c, &["USE bank"]).await;
        run(&mut c, first).await;
        let last = last.to_string();
        let code = tokio::spawn(async move {
            match c.query_drop(last).await {
                Err(mysql_async::Error::Server(e)) => e.code,
                Err(_) => 2013,
                Ok(()) => 0,
            }
        });
        until_statements(self.cluster(), "bank", IN_TABLE_LOCK_WAIT, 1).await;
        (proxy, code)
    }

    async fn unblock(&mut self) {
        run(&mut self.shards[1], &["ROLLBACK"]).await;
    }

    /// The newest job, as `shardctl job list` shows it.
    fn job(&self) -> Value {
        json(self.cluster(), &["job", "list"])[0].clone()
    }

    async fn until_state(&self, state: &str) {
        eventually(&format!("the job is {state}"), async || {
            let job = self.job();
            assert!(
                job["state"] == state || job["ended_at_ms"].is_null(),
                "{job}"
            );
            job["state"] == state
        })
        .await;
    }

    /// The number of secondary indexes of `t` on each shard.
    async fn indexes(&mut self) -> Vec<u32> {
        let sql = "SELECT COUNT(*) FROM information_schema.STATISTICS \
                   WHERE TABLE_SCHEMA = 'bank' AND TABLE_NAME = 't' AND INDEX_NAME <> 'PRIMARY'";
        let mut counts = Vec::new();
        for shard in &mut self.shards {
            counts.extend(shard.query::<u32, _>(sql).await.unwrap());
        }
        counts
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alter_finishes_by_itself_after_its_proxy_is_killed_and_truncate_does_not() {
    let mut f = Fixture::start("jobs-kill").await;
    // The quotes parse only under the session's sql_mode.
    let alter = r#"ALTER TABLE t ADD "y" INT DEFAULT 7, ADD INDEX (x)"#;
    let (proxy, _) = f
        .blocked("second", &["SET sql_mode = 'ANSI_QUOTES'", alter])
        .await;
    let job = f.job();
    assert!(job["owner"] == "second" && job["user"] == "dev", "{job}");
    signal("-KILL", proxy.pid());
    f.unblock().await;
    f.until_state("completed").await;
    assert_eq!(f.job()["job"], job["job"]);
    assert_eq!(f.indexes().await, [1, 1]);
    let sum: Option<u32> = f.client.query_first("SELECT SUM(y) FROM t").await.unwrap();
    assert_eq!(sum, Some(56));

    let (proxy, _) = f.blocked("third", &["TRUNCATE t"]).await;
    signal("-KILL", proxy.pid());
    f.unblock().await;
    f.until_state("cancelled").await;
    let count: Option<u32> = f
        .client
        .query_first("SELECT COUNT(*) FROM t")
        .await
        .unwrap();
    assert_eq!(count, Some(8));
    f.proxies.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_owner_that_wakes_up_cannot_end_the_job() {
    let mut f = Fixture::start("jobs-frozen").await;
    let (proxy, code) = f.blocked("second", &["ALTER TABLE t ADD INDEX (x)"]).await;
    signal("-STOP", proxy.pid());
    eventually("the job has a new owner", async || {
        f.job()["owner"]
            .as_str()
            .is_some_and(|name| name != "second")
    })
    .await;
    signal("-CONT", proxy.pid());
    assert_ne!(code.await.unwrap(), 0);
    assert_eq!(f.job()["state"], "running");
    f.unblock().await;
    f.until_state("completed").await;
    assert_eq!(f.indexes().await, [1, 1]);
    f.proxies.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn takeover_repeats_nothing_that_discards_later_writes_and_reports_failures() {
    let mut f = Fixture::start("jobs-in-doubt").await;
    let statements = [
        "CREATE OR REPLACE TABLE u (k INT, x INT)",
        "ALTER TABLE u DROP x, ADD x INT",
        "CREATE TRIGGER g BEFORE INSERT ON u FOR EACH ROW SET NEW.nosuch = 1",
    ];
    for (n, sql) in statements.into_iter().enumerate() {
        let (proxy, _) = f.blocked(&format!("owner{n}"), &[sql]).await;
        // The shard runs the statement, but the owner never learns the result.
        signal("-STOP", proxy.pid());
        f.unblock().await;
        run(
            &mut f.shards[1],
            &["DELETE FROM bank.u", "INSERT INTO bank.u VALUES (1, 99)"],
        )
        .await;
        signal("-KILL", proxy.pid());
        if sql.contains("TRIGGER") {
            f.until_state("failed").await;
        } else if sql.starts_with("ALTER") {
            // ALTER TABLE reaches no shard while a transaction uses the table.
            f.until_state("cancelled").await;
        } else {
            f.until_state("paused").await;
            let id = f.job()["job"].to_string();
            ctl_ok(f.cluster(), &["job", "cancel", &id, "--force", "--yes"]);
        }
        let x: Option<u32> = f.client.query_first("SELECT x FROM u").await.unwrap();
        assert_eq!(x, Some(99), "{sql}");
    }
    f.proxies.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shardctl_cancels_a_waiting_alter_and_resumes_a_failed_one() {
    let mut f = Fixture::start("jobs-control").await;
    let (_proxy, code) = f.blocked("second", &["ALTER TABLE t ADD INDEX (x)"]).await;
    let id = f.job()["job"].to_string();
    ctl_ok(f.cluster(), &["job", "cancel", &id]);
    assert_eq!(code.await.unwrap(), 1317);
    f.unblock().await;
    assert_eq!(f.indexes().await, [0, 0]);
    assert!(ctl_ok(f.cluster(), &["job", "show", &id]).contains("cancelled"));
    refused(f.cluster(), &["job", "resume", &id], "does not exist");

    // Only the second shard has a table that needs the index, so it fails after the first has dropped it.
    run(&mut f.client, &["ALTER TABLE t ADD INDEX (x)"]).await;
    run(
        &mut f.shards[1],
        &["CREATE TABLE bank.child (x INT, FOREIGN KEY (x) REFERENCES t (x))"],
    )
    .await;
    assert!(f.client.query_drop("DROP INDEX x ON t").await.is_err());
    f.until_state("paused").await;
    let id = f.job()["job"].to_string();
    refused(
        f.cluster(),
        &["job", "cancel", &id],
        "already applied on s1",
    );
    ctl_ok(f.cluster(), &["job", "resume", &id]);
    f.until_state("paused").await;
    let shown = ctl_ok(f.cluster(), &["job", "show", &id]);
    assert!(
        shown.contains("1 of 2 shards") && shown.contains("'x'"),
        "{shown}"
    );
    run(&mut f.shards[1], &["DROP TABLE bank.child"]).await;
    ctl_ok(f.cluster(), &["job", "resume", &id]);
    f.until_state("completed").await;
    assert_eq!(f.indexes().await, [0, 0]);
    f.proxies.first.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_finishes_by_itself_after_its_proxy_is_killed() {
    let mut f = Fixture::start("jobs-import").await;
    for shard in &mut f.shards {
        run(shard, &["CREATE TABLE bank.old (k INT PRIMARY KEY)"]).await;
    }
    let proxy = f.proxies.add_with("second", "", true);
    run(&mut f.shards[1], &["BEGIN", "DELETE FROM bank.old"]).await;
    let admin = proxy.admin;
    let token = f.proxies.admin_token_file();
    let import = move || {
        let args = [
            "table",
            "import",
            "bank.old",
            "HASH (k)",
            "--token-file",
            &token,
        ];
        ctl_at(admin, &args)
    };
    let import = tokio::task::spawn_blocking(import);
    until_statements(f.cluster(), "bank", IN_TABLE_LOCK_WAIT, 1).await;
    signal("-KILL", proxy.pid());
    assert_ne!(import.await.unwrap().0, 0);
    f.unblock().await;
    f.until_state("completed").await;
    assert_eq!(f.job()["job_type"], "import");
    run(
        &mut f.client,
        &["INSERT INTO old VALUES (1), (2), (3), (4)"],
    )
    .await;
    f.proxies.first.stop();
}
