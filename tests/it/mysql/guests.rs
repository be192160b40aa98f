//! Tables move between a server of one kind and a cluster of the other, while that server is written to.

mod application;

use super::{MySql, shard};
use crate::cluster::{Cluster, connect, connect_as, error_of};
use crate::configured::{Configured, Server};
use crate::folder::Folder;
use crate::logins::{PASSWORD, users};
use application::{Writers, accounts, fill, kinds, run};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(90);

const RULES: [[&str; 3]; 5] = [
    ["--rule", "shop.account", "HASH (id)"],
    ["--rule", "shop.entry", "HASH (account)"],
    ["--rule", "shop.kinds", "HASH (id)"],
    ["--rule", "shop.nick", "REFERENCE"],
    ["--rule", "shop.visit", "HASH (town)"],
];

/// A cluster and its guest `old`.
struct Bed {
    admin: u16,
    /// What every call of shardctl needs.
    token: Vec<String>,
    proxy: Conn,
    guest: Conn,
    guest_port: u16,
    /// The guest's, without padding, and what the shards are to have instead.
    collations: &'static str,
}

impl Bed {
    fn ctl(&self, args: &[&str]) -> (i32, String) {
        let token: Vec<_> = self.token.iter().map(String::as_str).collect();
        crate::shardctl::at(self.admin, &[args, &token].concat())
    }

    fn fine(&self, args: &[&str]) -> String {
        let (code, text) = self.ctl(args);
        assert_eq!(code, 0, "{args:?}: {text}");
        text
    }

    /// One refusal has all of these.
    fn refused(&self, args: &[&str], reasons: &[&str]) {
        let (code, text) = self.ctl(args);
        for why in reasons {
            assert!(code == 1 && text.contains(why), "{args:?}: {why}: {text}");
        }
    }

    /// Waits until the only redistribution, or null, is as wanted; gives its number.
    async fn wait(&self, what: &str, is_there: impl Fn(&Value) -> bool) -> String {
        let until = Instant::now() + PATIENCE;
        loop {
            let status = self.fine(&["reshard", "status", "--output", "json"]);
            let all: Value = serde_json::from_str(&status).unwrap();
            if is_there(&all[0]) {
                return all[0]["job"].to_string();
            }
            assert!(Instant::now() < until, "{what}: {all:#}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    async fn wait_for_trouble(&self, text: &str) {
        let has_it = |j: &Value| j["trouble"].as_str().is_some_and(|t| t.contains(text));
        self.wait(text, has_it).await;
    }

    fn has_no_drift(&self) {
        let report = self.ctl(&["inspect"]).1;
        let is_quiet =
            report.contains("tables are as the catalog says") && !report.contains("table shop.");
        assert!(is_quiet, "{report}");
    }

    async fn joins(&mut self, more: &[&str]) {
        fill(&mut self.guest, self.collations.split('=').next().unwrap()).await;
        let port = self.guest_port.to_string();
        let add = ["shard", "add", "old", "127.0.0.1", "--port", &port];
        self.refused(&add, &["--guest"]);
        self.fine(&[&add, more, &["--guest"]].concat());
        run(
            &mut self.proxy,
            &["SET NAMES utf8mb4", "CREATE DATABASE shop", "USE shop"],
        )
        .await;
        for c in [&mut self.proxy, &mut self.guest] {
            run(c, &["CREATE TABLE both_have (id INT)"]).await;
        }
        let notes = self.fine(&["database", "import", "shop", "--from", "old"]);
        assert!(notes.contains("shop.both_have is NOT imported"), "{notes}");
        for c in [&mut self.proxy, &mut self.guest] {
            run(c, &["DROP TABLE both_have"]).await;
        }
    }

    /// Nothing that clients do reaches the guest, or waits for it.
    async fn serves_beside_it(&mut self) {
        for sql in [
            "SELECT * FROM shop.account",
            "INSERT INTO shop.nick VALUES (9, 'x')",
            "SHOW CREATE TABLE shop.account",
            "TRUNCATE shop.entry",
            "DROP TABLE shop.visit",
            "ALTER TABLE shop.nick ADD x INT",
            "CREATE OR REPLACE TABLE shop.nick (id INT)",
            "LOCK TABLES shop.nick READ",
        ] {
            let (code, text) = error_of(&mut self.proxy, sql).await;
            assert!(
                code == 1235 && text.contains("on the guest old"),
                "{sql}: {text}"
            );
        }
        let ordinary = [
            "CREATE DATABASE own",
            "CREATE TABLE shop.spread (id INT PRIMARY KEY, account INT) SHARD BY HASH (id)",
            "CREATE TABLE own.everywhere (id INT PRIMARY KEY) SHARD BY REFERENCE",
            "BEGIN",
            "INSERT INTO shop.spread VALUES (1, 1), (2, 1), (3, 1), (4, 1)",
            "INSERT INTO own.everywhere VALUES (1)",
            "COMMIT",
            "SHOW GLOBAL STATUS",
            "SHOW PROCESSLIST",
            "SHOW TABLE STATUS FROM shop",
        ];
        run(&mut self.proxy, &ordinary).await;
        for sql in [
            "SHOW TABLES FROM shop",
            "SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'shop'",
        ] {
            let tables: Vec<String> = self.proxy.query(sql).await.unwrap();
            assert_eq!(tables, ["spread"], "{sql}");
        }
        let taken = error_of(&mut self.proxy, "ALTER TABLE spread RENAME TO nick").await;
        assert_eq!(taken.0, 1050);
        // The name of a column that is also one of a table on the guest.
        let sum = self
            .proxy
            .query_first("SELECT SUM(account) FROM spread")
            .await;
        assert_eq!(sum.unwrap(), Some(4));
        run(
            &mut self.proxy,
            &["DROP TABLE shop.spread", "DROP DATABASE own"],
        )
        .await;
    }

    /// A table with these columns and keys is refused for all of these reasons at once.
    async fn refuses(&mut self, items: &str, reasons: &[&str]) {
        let create = format!("CREATE TABLE odd (k VARCHAR(9) PRIMARY KEY, p POINT, {items})");
        let trigger = "CREATE TRIGGER stamp BEFORE INSERT ON odd FOR EACH ROW SET NEW.k = 'k'";
        run(&mut self.guest, &[&create, trigger]).await;
        self.fine(&["table", "import", "shop.odd", "SINGLE ON old"]);
        let plan = ["reshard", "plan", "--rule", "shop.odd", "SINGLE ON s1"];
        let of_both = [
            "the trigger stamp",
            "shop.odd.p is of type point",
            "--collation utf8mb4_",
        ];
        self.refused(&plan, &[reasons, &of_both].concat());
        let chosen = [&plan[..], &["--collation", self.collations]].concat();
        self.refused(
            &chosen,
            &["ALTER TABLE shop.odd MODIFY k varchar(9) COLLATE"],
        );
        run(&mut self.guest, &["ALTER TABLE odd ADD later INT"]).await;
        self.refused(&chosen, &["shop.odd was changed on old"]);
        self.fine(&["table", "refresh", "shop.odd"]);
    }

    /// Gives the number of the redistribution.
    async fn moves_in(&mut self) -> String {
        let before = kinds(&mut self.guest).await;
        let writers = Writers::start(self.guest_port).await;
        let start = [
            "reshard",
            "start",
            "--collation",
            self.collations,
            "--pause-ms-max",
            "8000",
        ];
        let notes = self.fine(&[&start, RULES.as_flattened()].concat());
        assert!(
            notes.contains("shop.account.mail is compared by"),
            "{notes}"
        );
        let job = self
            .wait("ready", |j| j["stage"] == "ready to switch")
            .await;
        // Behind the comparison comes a row that the shards take for the one that is there.
        run(&mut self.guest, &["INSERT INTO nick VALUES (2, 'ann ')"]).await;
        self.fine(&["reshard", "cutover", &job]);
        self.wait_for_trouble("shop.nick differ in the row (`id` = 1)")
            .await;
        writers.go_on().await;
        let apart = "UPDATE nick SET nick = 'anne' WHERE id = 1";
        // The next attempt may have the table at this moment.
        let until = Instant::now() + PATIENCE;
        while let Err(e) = self.guest.query_drop(apart).await {
            assert!(Instant::now() < until, "{e}");
        }
        self.wait("the switch", |j| j["phase"] == "switched").await;
        assert_eq!(accounts(&mut self.proxy).await, writers.end().await);
        assert!(kinds(&mut self.proxy).await == before);
        let nicks: Vec<String> = self
            .proxy
            .query("SELECT nick FROM nick ORDER BY id")
            .await
            .unwrap();
        assert_eq!(nicks, ["anne", "ann "]);
        for town in ["riga", "KÖLN"] {
            let sql = format!("SELECT COUNT(*) FROM visit WHERE town = '{town}'");
            assert_eq!(
                self.proxy.query_first(sql).await.unwrap(),
                Some(2),
                "{town}"
            );
        }
        assert_eq!(
            error_of(&mut self.proxy, "INSERT INTO entry VALUES (99999)")
                .await
                .0,
            1452
        );
        assert_eq!(
            error_of(&mut self.guest, "DELETE FROM account").await.0,
            1146
        );
        self.has_no_drift();
        job
    }

    /// The last statement of an attempt is kept waiting: it may still be given up.
    async fn has_no_tables_before_the_decision(&mut self) {
        let waits = "SELECT ID FROM information_schema.PROCESSLIST \
                     WHERE INFO LIKE 'REPLACE INTO shardwright_sys.reshard%there%'";
        let until = Instant::now() + PATIENCE;
        while self
            .guest
            .query_first::<u64, _>(waits)
            .await
            .unwrap()
            .is_none()
        {
            assert!(Instant::now() < until, "no attempt came so far");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let write = "INSERT INTO nick VALUES (9, 'early')";
        assert_eq!(error_of(&mut self.guest, write).await.0, 1146);
    }

    async fn goes_back(&mut self, job: &str) {
        let later = [
            "INSERT INTO account (mail, n) VALUES ('new', 5)",
            "DELETE FROM account WHERE id BETWEEN 100000 AND 100050",
            "UPDATE kinds SET tx = 'later', j = '{\"a\": 1}', f = f / 3 WHERE id < 100",
        ];
        run(&mut self.proxy, &later).await;
        // In the last digit, which MySQL does not show in the text of such a number.
        let sql = "SELECT TABLE_NAME FROM information_schema.COLUMNS \
                   WHERE TABLE_SCHEMA = 'shardwright_move' AND COLUMN_NAME = 'fx'";
        let copy: String = self.guest.query_first(sql).await.unwrap().unwrap();
        let plant = format!(
            "UPDATE shardwright_move.{copy} SET d = d * (1e0 + 3e-16), ts = ts WHERE id = 200"
        );
        run(&mut self.guest, &[&plant]).await;
        assert_eq!(self.guest.affected_rows(), 1);
        let written = accounts(&mut self.proxy).await;
        self.fine(&["reshard", "rollback", job]);
        self.wait_for_trouble("shop.kinds differ in the row (`id` = 200")
            .await;
        let mut values = kinds(&mut self.proxy).await;
        let mut keeper = connect(self.guest_port).await;
        let place = "SELECT * FROM shardwright_sys.reshard WHERE direction = 'there' FOR UPDATE";
        let committed = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED";
        run(&mut keeper, &[committed, "BEGIN", place]).await;
        run(&mut self.proxy, &["DELETE FROM kinds WHERE id = 200"]).await;
        self.has_no_tables_before_the_decision().await;
        run(&mut keeper, &["COMMIT"]).await;
        values.retain(|row| row[0] != mysql_async::Value::Int(200));
        self.wait("the way back", Value::is_null).await;
        assert_eq!(accounts(&mut self.guest).await, written);
        assert!(kinds(&mut self.guest).await == values);
        assert_eq!(
            error_of(&mut self.guest, "INSERT INTO entry VALUES (99999)")
                .await
                .0,
            1452
        );
        self.has_no_drift();
    }

    /// The way from a cluster to the other kind.
    async fn moves_out(&mut self) {
        let table = [
            "CREATE DATABASE away COLLATE utf8mb4_bin",
            "CREATE TABLE away.t (id INT AUTO_INCREMENT PRIMARY KEY, j JSON) SHARD BY HASH (id)",
            "INSERT INTO away.t (j) VALUES ('[1]'), ('[2]'), ('[3]'), ('[4]')",
        ];
        run(&mut self.proxy, &table).await;
        let start = [
            "reshard",
            "start",
            "--auto",
            "--wait",
            "--rule",
            "away.t",
            "SINGLE ON old",
        ];
        self.refused(&start, &["--to-guest"]);
        self.fine(&[&start[..], &["--to-guest"]].concat());
        // The guest gets the table a moment behind the switch.
        let until = Instant::now() + PATIENCE;
        while let Err(e) = self
            .guest
            .query_drop("INSERT INTO away.t (j) VALUES ('[5]')")
            .await
        {
            assert!(Instant::now() < until, "{e}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let rows: Vec<String> = self
            .guest
            .query("SELECT j FROM away.t ORDER BY id")
            .await
            .unwrap();
        assert_eq!(rows, ["[1]", "[2]", "[3]", "[4]", "[5]"]);
        assert_eq!(
            error_of(&mut self.proxy, "SELECT * FROM away.t").await.0,
            1235
        );
    }

    /// With the way back of the last redistribution.
    async fn leaves(&mut self) {
        self.fine(&["shard", "remove", "old", "--yes"]);
        assert!(!self.fine(&["shard", "list"]).contains("old"));
        assert_eq!(
            error_of(&mut self.proxy, "SELECT * FROM shop.account")
                .await
                .0,
            1146
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mysql_guest_of_a_mariadb_cluster() {
    let dir = Folder::new("mysql-guest");
    let guest = MySql::start(&dir, &[]).await;
    let cluster = Cluster::start("has-a-guest", 2, &[]);
    let mut bed = Bed {
        admin: cluster.admin,
        token: Vec::new(),
        proxy: connect(cluster.port).await,
        guest: connect(guest.port).await,
        guest_port: guest.port,
        collations: "utf8mb4_0900_ai_ci=utf8mb4_unicode_520_ci",
    };
    bed.joins(&[]).await;
    bed.serves_beside_it().await;
    let items = "n INT, KEY half ((n / 2)), CHECK (n > 0) NOT ENFORCED";
    bed.refuses(items, &["KEY `half`", "NOT ENFORCED"]).await;
    let job = bed.moves_in().await;

    let cluster = cluster.restart(2, &[]);
    (bed.admin, bed.proxy) = (cluster.admin, connect(cluster.port).await);
    run(&mut bed.proxy, &["SET NAMES utf8mb4", "USE shop"]).await;
    let version: String = bed
        .proxy
        .query_first("SELECT VERSION()")
        .await
        .unwrap()
        .unwrap();
    assert!(version.contains("MariaDB"), "{version}");
    bed.goes_back(&job).await;
    bed.moves_out().await;

    drop(guest);
    bed.serves_beside_it().await;
    // The shards may have the last copies of what went there: these are dropped by order only.
    bed.wait_for_trouble("old").await;
    bed.refused(&["shard", "remove", "old", "--yes"], &["reshard finish"]);
    let job = bed.wait("the job", |job| !job.is_null()).await;
    bed.fine(&["reshard", "finish", &job, "--yes"]);
    bed.leaves().await;
    cluster.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mariadb_guest_of_a_mysql_cluster() {
    let dir = Folder::new("mysql-host");
    let servers = [MySql::start(&dir, &[]).await, MySql::start(&dir, &[]).await];
    let shards: Vec<Server> = servers.iter().map(shard).collect();
    let outside = Cluster::start("is-a-guest", 1, &[]);
    let token = dir.join("token");
    meta_client::token::read_or_make(&token).unwrap();
    let token = token.to_str().unwrap().to_string();
    let open = [("SHARDWRIGHT_ADMIN__TOKEN_FILE", &*token)];
    let config =
        users() + "[new_shards]\nname = \"new\"\nhost = \"any\"\nmanager_user = \"root\"\n";
    let proxy = Configured::start_set("mysql-host-proxy", &shards, &config, &open);
    let mut bed = Bed {
        admin: proxy.admin,
        token: vec!["--token-file".to_string(), token],
        proxy: connect_as(proxy.port, "sha2", PASSWORD).await,
        guest: connect(outside.shard_port).await,
        guest_port: outside.shard_port,
        collations: "utf8mb4_general_nopad_ci=utf8mb4_general_ci",
    };
    // The quickstart that has started it takes it for its own.
    bed.joins(&["--force"]).await;
    bed.serves_beside_it().await;
    let items = "u UUID, a INET6, t TEXT, UNIQUE whole (t)";
    bed.refuses(
        items,
        &["MODIFY u CHAR(36)", "MODIFY a VARCHAR(45)", "KEY `whole`"],
    )
    .await;
    let job = bed.moves_in().await;
    bed.goes_back(&job).await;
    bed.moves_out().await;
    bed.leaves().await;
    let left = bed.guest.query_first("SELECT COUNT(*) FROM away.t").await;
    assert_eq!(left.unwrap(), Some(5));
    outside.stop();
}
