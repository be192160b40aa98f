//! A core-banking schema is adopted from a live server and sharded by one rules file, without being edited.

use super::global_indexes::states;
use super::{finish, run, start};
use crate::harness::cluster::{Cluster, connect, error_of};
use crate::harness::tier::by_tier;
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_ok;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Row};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const RULES: &str = "
    CREATE SHARDING RULE FOR bank.countries REFERENCE;
    CREATE SHARDING RULE FOR bank.customers HASH (id);
    CREATE SHARDING RULE FOR bank.accounts HASH (customer_id) WITH customers;
    -- A payment does not name its customer.
    CREATE SHARDING RULE FOR bank.payments HASH (account_id) FOREIGN KEY (account_id) NOT ENFORCED;
    CREATE SHARDING RULE FOR bank.journal RANGE (day) (
        PARTITION autumn VALUES LESS THAN ('2026-12-01') ON s1,
        PARTITION winter VALUES LESS THAN (MAXVALUE) ON s2);";
const TABLES: [&str; 4] = ["customers", "accounts", "payments", "journal"];
/// Errors after which an application repeats its transaction: lock wait timeout, deadlock, and a table that
/// has moved since the transaction began.
const RETRYABLE: [u16; 3] = [1205, 1213, 1412];
const CLIENTS: u64 = 2;

/// Loads the schema, with a hundredth of its rows outside the soak tier.
async fn load(server: &mut Conn) {
    let mut script = include_str!("bank.sql").to_string();
    for rows in by_tier(&[400_000, 150_000, 40_000, 20_000][..], &[]) {
        script = script.replace(&rows.to_string(), &(rows / 100).to_string());
    }
    let statements = script.split(';').filter(|sql| !sql.trim().is_empty());
    run(server, &Vec::from_iter(statements)).await;
}

/// Adds one row to each of [`TABLES`], and moves money to the new account from account `client`.
async fn open_account(c: &mut Conn, client: u64, name: &str) -> Result<(), Error> {
    let statements = [
        "BEGIN".to_string(),
        format!("INSERT INTO customers (email, country_id) VALUES ('{name}@example.org', 7)"),
        format!("INSERT INTO accounts VALUES (NULL, LAST_INSERT_ID(), 'YY{name}', 0.01)"),
        format!("UPDATE accounts SET balance = balance - 0.01 WHERE id = {client}"),
        format!("INSERT INTO payments VALUES (NULL, {client}, '{name}', 0.01, 'opening', NOW(6))"),
        format!("INSERT INTO journal (day, what) VALUES ('2026-1{client}-05', '{name}')"),
        "COMMIT".to_string(),
    ];
    for sql in statements {
        c.query_drop(sql).await?;
    }
    run(c, &[&format!("CALL last_payments({client})")]).await;
    Ok(())
}

#[derive(Default)]
struct Application {
    stop: AtomicBool,
    commits: AtomicU64,
}

impl Application {
    async fn client(self: Arc<Self>, port: u16, client: u64) {
        let mut c = connect(port).await;
        run(&mut c, &["USE bank"]).await;
        for n in (0..).take_while(|_| !self.stop.load(Ordering::Relaxed)) {
            match open_account(&mut c, client, &format!("{client}-{n}")).await {
                Ok(()) => drop(self.commits.fetch_add(1, Ordering::Relaxed)),
                Err(Error::Server(e)) if RETRYABLE.contains(&e.code) => {
                    run(&mut c, &["ROLLBACK"]).await
                }
                Err(e) => panic!("client {client}: {e}"),
            }
            // Unpaced writers take the CPU that resharding needs to catch up with them.
            tokio::time::sleep(Duration::from_millis(by_tier(300, 10))).await;
        }
    }

    async fn commit_more(&self) {
        let wanted = self.commits.load(Ordering::Relaxed) + 2 * CLIENTS;
        let has_them = async || self.commits.load(Ordering::Relaxed) >= wanted;
        eventually("the application commits", has_them).await;
    }
}

/// Returns the row counts of [`TABLES`], and the money in all accounts.
async fn totals(c: &mut Conn) -> (Vec<u64>, Option<String>) {
    let mut rows = Vec::new();
    for table in TABLES {
        let count = c.query_first(format!("SELECT COUNT(*) FROM {table}")).await;
        rows.push(count.unwrap().unwrap());
    }
    (
        rows,
        c.query_first("SELECT SUM(total) FROM v_wealth")
            .await
            .unwrap(),
    )
}

async fn assert_constraints_hold(c: &mut Conn) {
    // With different sharding keys, some of these rows are on another shard than the original.
    for n in 1..5 {
        for (sql, code, key) in [
            (
                format!("INSERT INTO customers VALUES (NULL, 'U{n}@example.com', '', 1)"),
                1062,
                "uq_email",
            ),
            (
                format!("INSERT INTO accounts VALUES (NULL, {n}, 'XX9', 0)"),
                1062,
                "uq_iban",
            ),
            (
                format!("INSERT INTO accounts VALUES (9, {n}, 'ZZ', 0)"),
                1062,
                "PRIMARY",
            ),
            (
                format!("INSERT INTO payments VALUES (NULL, {n}, MD5(9), 0, '', NOW())"),
                1062,
                "uq_ref",
            ),
            (
                format!("INSERT INTO accounts VALUES (NULL, -{n}, 'ZZ', 0)"),
                1452,
                "fk_customer",
            ),
            (
                "INSERT INTO customers VALUES (NULL, 'z', '', 99)".to_string(),
                1452,
                "fk_country",
            ),
        ] {
            let error = error_of(c, &sql).await;
            assert!(error.0 == code && error.1.contains(key), "{sql}: {error:?}");
        }
    }
    let shown: Option<(String, String)> =
        c.query_first("SHOW CREATE TABLE payments").await.unwrap();
    assert!(shown.unwrap().1.contains("fk_account"));
}

async fn last_payments(c: &mut Conn) -> Vec<Vec<u64>> {
    let mut all = Vec::new();
    for account in 10..16 {
        let ids = c.query_map(format!("CALL last_payments({account})"), |row: Row| {
            row.get("id").unwrap()
        });
        all.push(ids.await.unwrap());
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bank_is_adopted_and_sharded_under_load() {
    let standalone = Cluster::start("bank-server", 1, &[]);
    let mut direct = connect(standalone.shard_port).await;
    load(&mut direct).await;
    let (rows, money) = totals(&mut direct).await;
    let payments = last_payments(&mut direct).await;

    let cluster = Cluster::start("bank-adoption", 2, &[]);
    let port = standalone.shard_port.to_string();
    ctl_ok(
        &cluster,
        &[
            "shard",
            "add",
            "old",
            "127.0.0.1",
            "--port",
            &port,
            "--force",
        ],
    );
    let mut c = connect(cluster.port).await;
    run(
        &mut c,
        &[
            "CREATE DATABASE IF NOT EXISTS bank DEFAULT SHARD old",
            "USE bank",
        ],
    )
    .await;
    ctl_ok(&cluster, &["database", "import", "bank", "--from", "old"]);

    let application = Arc::new(Application::default());
    let clients = (1..=CLIENTS).map(|n| tokio::spawn(application.clone().client(cluster.port, n)));
    let clients = Vec::from_iter(clients);
    application.commit_more().await;
    let rules = cluster.dir.join("bank-rules.sql");
    std::fs::write(&rules, RULES).unwrap();
    let rules = rules.to_str().unwrap();
    start(&cluster, &["bank", "--rules", rules]);
    let mut public = states(&cluster);
    public.retain(|state| state != "PRIMARY:sequence");
    assert_eq!(
        public,
        ["uq_iban:public", "uq_email:public", "uq_ref:public"]
    );
    application.commit_more().await;
    ctl_ok(&cluster, &["index", "verify"]);
    finish(&cluster);
    application.stop.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }

    let commits = application.commits.load(Ordering::Relaxed);
    let rows = Vec::from_iter(rows.iter().map(|before| before + commits));
    assert_eq!(totals(&mut c).await, (rows.clone(), money));
    assert_eq!(last_payments(&mut c).await, payments);
    assert_constraints_hold(&mut c).await;
    let left: Option<u64> = direct
        .query_first("SELECT COUNT(*) FROM payments")
        .await
        .unwrap();
    assert!(left < Some(rows[2] - 1_000), "{left:?}");
    cluster.stop();
    standalone.stop();
}
