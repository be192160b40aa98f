//! A client that still uses a server directly is named before the cutover, and loses no insert after it.

use super::constraint_names::{Ctl, job_when};
use super::run;
use crate::harness::cluster::{Cluster, connect, connect_as, error_of};
use crate::harness::wait::eventually;
use crate::operation::shardctl::ctl_at;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// ER_SIGNAL_EXCEPTION.
const REFUSED: u16 = 1644;
/// An attempt that is aborted after its renames could lose direct writes, so none may run out of time.
const LONG_PAUSE: &str = "--pause-ms-max=30000";
const RULES: [&str; 6] = [
    "--rule",
    "crm.customers",
    "HASH (id) ON (s2)",
    "--rule",
    "crm.invoices",
    "HASH (customer) ON (s2)",
];

/// A cluster with the shards s1 and s2, of which s1 plays the adopted server.
pub struct Adoption<'c> {
    /// A superuser's connection through the proxy.
    pub proxy: Conn,
    /// The ports of s1 and s2.
    pub shard_ports: [u16; 2],
    /// Runs `shardctl`.
    pub ctl: Ctl<'c>,
}

async fn count(c: &mut Conn, from: &str) -> u64 {
    let sql = format!("SELECT COUNT(*) FROM {from}");
    c.query_first(sql).await.unwrap().unwrap()
}

/// Inserts customers, the last one after `stop` is set. Returns the number of acknowledged ones.
async fn insert_customers(mut direct: Conn, stop: Arc<AtomicBool>) -> u64 {
    let mut acknowledged = 0;
    for id in 1_000.. {
        let is_last = stop.load(Ordering::Relaxed);
        let sql = format!("INSERT INTO crm.customers VALUES ({id})");
        let began = Instant::now();
        acknowledged += u64::from(direct.query_drop(sql).await.is_ok());
        if is_last {
            break;
        }
        // On a busy machine, the cutover must still find the table unused.
        tokio::time::sleep(Duration::from_millis(5) + 3 * began.elapsed()).await;
    }
    acknowledged
}

impl Adoption<'_> {
    /// Runs all checks. The runtime needs several threads.
    pub async fn check(mut self) {
        let mut old = connect(self.shard_ports[0]).await;
        let schema = [
            "CREATE DATABASE crm; CREATE DATABASE archive; USE crm",
            "CREATE TABLE customers (id INT PRIMARY KEY) SHARD BY SINGLE ON s1",
            "CREATE TABLE invoices (customer INT PRIMARY KEY, \
             FOREIGN KEY (customer) REFERENCES customers (id)) SHARD BY SINGLE ON s1",
            "INSERT INTO customers VALUES (1), (2); INSERT INTO invoices VALUES (1)",
        ];
        run(&mut self.proxy, &schema).await;
        let account =
            "CREATE USER forgotten IDENTIFIED BY 'p'; GRANT ALL ON crm.* TO forgotten; USE crm";
        run(&mut old, &[account]).await;
        self.cutover_loses_no_direct_insert(&mut old).await;
        self.later_changes_work(&mut old).await;
        self.inspection_finds_misplaced_rows(&mut old).await;
    }

    fn reshard(&self, args: &[&str]) -> String {
        let (code, output) = (self.ctl)(&[&["reshard"], args].concat());
        assert_eq!(code, 0, "{args:?}: {output}");
        output
    }

    fn job_when(&self, condition: impl Fn(&Value) -> bool) -> String {
        job_when(
            &|args| (self.ctl)(&[&["reshard"], args].concat()),
            condition,
        )
    }

    fn reshard_and_finish(&self, what: &[&str]) {
        self.reshard(&[&["start", "--auto", LONG_PAUSE], what].concat());
        self.reshard(&[
            "finish",
            "--no-wait",
            &self.job_when(|job| !job.is_null()),
            "--yes",
        ]);
        self.job_when(Value::is_null);
    }

    async fn cutover_loses_no_direct_insert(&mut self, old: &mut Conn) {
        let direct = connect_as(self.shard_ports[0], "forgotten", "p").await;
        let stop = Arc::new(AtomicBool::new(false));
        let writer = tokio::spawn(insert_customers(direct, stop.clone()));
        let plan = self.reshard(&[&["plan"], &RULES[..]].concat());
        self.reshard(&[&["start", LONG_PAUSE], &RULES[..]].concat());
        let job = self.job_when(|job| !job.is_null());

        // A table in the way on s2 makes attempts fail after s1 has renamed its tables.
        let mut new = connect(self.shard_ports[1]).await;
        run(&mut new, &["CREATE TABLE crm.invoices (n INT)"]).await;
        let cutover = self.reshard(&["cutover", "--no-wait", &job]);
        self.job_when(|job| job["last_error"].to_string().contains("already exists"));
        run(&mut new, &["DROP TABLE crm.invoices"]).await;
        self.job_when(|job| job["phase"] == "cut_over");
        stop.store(true, Ordering::Relaxed);
        let customers = 2 + writer.await.unwrap();
        let is_served = async || {
            self.proxy
                .query_drop("SELECT 1 FROM customers")
                .await
                .is_ok()
        };
        eventually("the proxy serves the table", is_served).await;
        assert_eq!(count(&mut self.proxy, "customers").await, customers);
        for output in [plan, cutover] {
            assert!(
                output.contains("s1 has direct sessions") && output.contains("forgotten@"),
                "{output}"
            );
        }
        for verb in ["INSERT", "INSERT IGNORE", "REPLACE"] {
            let error = error_of(old, &format!("{verb} INTO invoices VALUES (2)")).await;
            assert!(error.0 == REFUSED && error.1.contains("proxy"), "{error:?}");
        }
        let shown: Vec<mysql_async::Row> = self.proxy.query("SHOW TRIGGERS").await.unwrap();
        assert!(shown.is_empty(), "{shown:?}");

        self.reshard(&["rollback", "--no-wait", &job]);
        self.job_when(Value::is_null);
        run(old, &["INSERT INTO invoices VALUES (2)"]).await;
        assert_eq!(
            error_of(old, "INSERT INTO invoices VALUES (3)").await.0,
            1452
        );
        assert_eq!(count(old, "customers").await, customers);
        assert_eq!(count(&mut self.proxy, "invoices").await, 2);
    }

    async fn later_changes_work(&mut self, old: &mut Conn) {
        let triggers = "information_schema.TRIGGERS WHERE TRIGGER_NAME LIKE '%fence%'";
        self.reshard_and_finish(&RULES);
        let changes = [
            "ALTER TABLE invoices ADD note INT",
            "RENAME TABLE invoices TO bills",
        ];
        run(&mut self.proxy, &changes).await;
        assert_eq!(
            error_of(old, "INSERT INTO bills VALUES (1, 1)").await.0,
            REFUSED
        );

        // Once the shard owns rows again, its inserts pay for no trigger.
        self.reshard_and_finish(&["--key", "crm.customers", "1", "s1"]);
        assert_eq!(count(old, "bills").await, 1);
        assert_eq!(count(old, triggers).await, 0);
        let tables = [
            "CREATE TABLE days (n INT PRIMARY KEY) SHARD BY SINGLE ON s1",
            "CREATE TABLE notes (n INT PRIMARY KEY) SHARD BY SINGLE ON s1",
        ];
        run(&mut self.proxy, &tables).await;
        self.reshard_and_finish(&[
            "--rule",
            "crm.days",
            "RANGE (n) (PARTITION early VALUES LESS THAN (10) ON s2)",
            "--rule",
            "crm.notes",
            "HASH (n) ON (s2)",
        ]);
        assert_eq!(count(old, triggers).await, 2);
        let changes = [
            "ALTER TABLE days ADD PARTITION (PARTITION late VALUES LESS THAN (20) ON s1)",
            "INSERT INTO days VALUES (5), (15)",
            "RENAME TABLE notes TO archive.notes",
        ];
        run(&mut self.proxy, &changes).await;
        assert_eq!(count(old, triggers).await, 0);
    }

    async fn inspection_finds_misplaced_rows(&mut self, old: &mut Conn) {
        let names = [
            "CREATE TABLE names (k VARCHAR(9) COLLATE utf8mb4_general_ci PRIMARY KEY) SHARD BY HASH (k)",
            "INSERT INTO names VALUES ('é'), ('Öl'), ('ñu'), ('Çay'), ('жук'), ('añil'), ('über'), ('z')",
        ];
        run(&mut self.proxy, &names).await;
        let findings = |severity: &str| {
            let report: Value =
                serde_json::from_str(&(self.ctl)(&["inspect", "--output", "json"]).1).unwrap();
            let all = report["findings"].as_array().unwrap().iter();
            let found = all.filter(|finding| finding["severity"] == severity);
            String::from_iter(found.map(|f| format!("{} {}\n", f["subject"], f["text"])))
        };
        let critical = findings("critical");
        assert!(!critical.contains("table "), "{critical}");
        let is_clean = async || findings("ok").contains("no misplaced row");
        eventually("all tables are checked", is_clean).await;
        run(
            old,
            &["INSERT INTO days VALUES (6); INSERT INTO archive.notes VALUES (7), (8)"],
        )
        .await;
        let critical = findings("critical");
        for part in [
            r#"crm.days on s1" "the shard does not own at least 1 of its rows"#,
            "sharding key (6)",
            r#"archive.notes on s1" "the shard does not own at least 2 of its rows"#,
        ] {
            assert!(critical.contains(part), "{critical}");
        }
        run(
            old,
            &["DELETE FROM days WHERE n = 6; DELETE FROM archive.notes; LOCK TABLES days WRITE"],
        )
        .await;
        let warnings = findings("warning");
        assert!(warnings.contains("on s1 were not checked"), "{warnings}");
        run(old, &["UNLOCK TABLES"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn direct_inserts_are_not_lost() {
    let cluster = Cluster::start("direct-clients", 2, &[]);
    let servers = crate::harness::configured::servers_of(&cluster, 2);
    let adoption = Adoption {
        proxy: connect(cluster.port).await,
        shard_ports: [servers[0].port, servers[1].port],
        ctl: &|args| ctl_at(cluster.admin, args),
    };
    adoption.check().await;
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_keeps_a_row_whose_key_was_deleted_on_another_shard() {
    let cluster = Cluster::start("misplaced-key", 2, &[]);
    let servers = crate::harness::configured::servers_of(&cluster, 2);
    let mut adoption = Adoption {
        proxy: connect(cluster.port).await,
        shard_ports: [servers[0].port, servers[1].port],
        ctl: &|args| ctl_at(cluster.admin, args),
    };
    let schema = [
        "CREATE DATABASE crm; USE crm",
        "CREATE TABLE notes (id INT PRIMARY KEY, n INT) SHARD BY SINGLE ON s1",
        "INSERT INTO notes VALUES (1, 0), (2, 0)",
    ];
    run(&mut adoption.proxy, &schema).await;
    let rule = "LIST (id) (PARTITION a VALUES IN (1) ON s1, PARTITION b VALUES IN (2) ON s2)";
    adoption.reshard(&["start", "--auto", LONG_PAUSE, "--rule", "crm.notes", rule]);
    let job = adoption.job_when(|job| !job.is_null());
    let misplaced = "INSERT INTO crm.notes VALUES (2, 7); DELETE FROM crm.notes WHERE id = 2";
    run(&mut connect(servers[0].port).await, &[misplaced]).await;

    adoption.reshard(&["rollback", "--no-wait", &job]);
    let advice = "change the row through a proxy";
    adoption.job_when(|job| job.is_null() || job["last_error"].to_string().contains(advice));
    run(
        &mut adoption.proxy,
        &["UPDATE notes SET n = 1 WHERE id = 2"],
    )
    .await;
    adoption.job_when(Value::is_null);
    assert_eq!(count(&mut adoption.proxy, "notes").await, 2);
}
