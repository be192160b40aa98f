//! Catch-up follows cascades over several foreign keys, of which the binlog shows only the top row.

use super::{LONG_PAUSE, finish, jobs, run, wait};
use crate::harness::cluster::{Cluster, connect, plain};
use crate::operation::shardctl::ctl_ok;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row, Value};

const CUSTOMERS: u32 = 300;

const SCHEMA: [&str; 10] = [
    "CREATE DATABASE chains",
    "USE chains",
    "CREATE TABLE users (id INT PRIMARY KEY)",
    "CREATE TABLE orders (id INT PRIMARY KEY, owner INT NOT NULL, total INT, \
     FOREIGN KEY (owner) REFERENCES users (id) ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE items (id INT PRIMARY KEY, owner INT NOT NULL, parent INT NOT NULL, \
     FOREIGN KEY (parent) REFERENCES orders (id) ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE fees (id INT PRIMARY KEY, owner INT NOT NULL, item INT NOT NULL, \
     FOREIGN KEY (item) REFERENCES items (id) ON DELETE CASCADE ON UPDATE CASCADE)",
    // These tables stay unsharded, so their keys can change and be set to NULL.
    "CREATE TABLE team (id INT PRIMARY KEY)",
    "CREATE TABLE project (team INT, name VARCHAR(9), PRIMARY KEY (team, name), \
     FOREIGN KEY (team) REFERENCES team (id) ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE issue (id INT PRIMARY KEY, team INT, project VARCHAR(9), code INT UNIQUE, \
     FOREIGN KEY (team, project) REFERENCES project (team, name) ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE alert (id INT PRIMARY KEY, issue INT, \
     FOREIGN KEY (issue) REFERENCES issue (code) ON DELETE SET NULL ON UPDATE CASCADE)",
];

const RULES: [[&str; 2]; 8] = [
    ["chains.users", "HASH (id)"],
    ["chains.orders", "HASH (owner)"],
    [
        "chains.items",
        "HASH (owner) FOREIGN KEY (parent) COLOCATED",
    ],
    ["chains.fees", "HASH (owner) FOREIGN KEY (item) COLOCATED"],
    ["chains.team", "SINGLE ON s2"],
    ["chains.project", "SINGLE ON s2"],
    ["chains.issue", "SINGLE ON s2"],
    ["chains.alert", "SINGLE ON s2"],
];

/// Returns the statements that insert a row with each id into every table.
fn families(ids: std::ops::Range<u32>) -> Vec<String> {
    let rows = [
        ["users", "(#)"],
        ["orders", "(#, #, 0)"],
        ["items", "(#, #, #)"],
        ["fees", "(#, #, #)"],
        ["team", "(#)"],
        ["project", "(#, 'p')"],
        ["issue", "(#, #, 'p', #)"],
        ["alert", "(#, #)"],
    ];
    let insert = |[table, row]: [&str; 2]| {
        let values = Vec::from_iter(ids.clone().map(|id| row.replace('#', &id.to_string())));
        format!("INSERT INTO {table} VALUES {}", values.join(", "))
    };
    rows.map(insert).to_vec()
}

/// Makes the same changes in the cluster and on a plain server.
struct Writer {
    proxy: Conn,
    model: Conn,
    round: u32,
}

impl Writer {
    async fn write(&mut self, sql: &str) {
        // Catch-up locks the rows that it reads, which can end a statement with a deadlock.
        while let Err(error) = self.proxy.query_drop(sql).await {
            let is_deadlock = matches!(&error, mysql_async::Error::Server(e) if e.code == 1213);
            assert!(is_deadlock, "{sql}: {error}");
        }
        run(&mut self.model, &[sql]).await;
    }

    /// Inserts a family, and deletes either that one or an old one from its top row.
    async fn step(&mut self) {
        self.round += 1;
        let new = CUSTOMERS + self.round;
        for sql in families(new..new + 1) {
            self.write(&sql).await;
        }
        let id = if self.round % 5 == 1 { new } else { self.round };
        let deletes = "DELETE FROM users WHERE id = #; DELETE FROM team WHERE id = #";
        let script = match self.round % 4 {
            0 => deletes.to_string(),
            // Catch-up may find the middle row gone before it reads of the deletion.
            1 => format!("UPDATE orders SET total = 1 WHERE owner = #; {deletes}"),
            // The middle row returns without its children.
            2 => format!(
                "{deletes}; INSERT INTO users VALUES (#); INSERT INTO orders VALUES (#, #, 0)"
            ),
            // The middle row is deleted under a parent that its shadow row does not have.
            _ => format!(
                "UPDATE issue SET team = {new} WHERE id = #; DELETE FROM team WHERE id = {new}"
            ),
        };
        for sql in script.replace('#', &id.to_string()).split("; ") {
            self.write(sql).await;
        }
    }

    async fn steps(&mut self) {
        for _ in 0..20 {
            self.step().await;
        }
    }

    /// Writes for as long as a `shardctl reshard` command runs.
    async fn during(&mut self, cluster: &Cluster, args: &[&str]) {
        let admin = cluster.admin;
        let args = Vec::from_iter(["reshard"].iter().chain(args).map(|arg| arg.to_string()));
        let command = std::thread::spawn(move || {
            crate::operation::shardctl::ctl_at(
                admin,
                &Vec::from_iter(args.iter().map(String::as_str)),
            )
        });
        while !command.is_finished() {
            self.step().await;
        }
        let (code, text) = command.join().unwrap();
        assert_eq!(code, 0, "{text}");
    }

    /// Cuts over or rolls back every job under writes, and compares all rows with the model.
    async fn switch(&mut self, cluster: &Cluster, verb: &str) {
        self.steps().await;
        for job in jobs(cluster) {
            self.during(cluster, &[verb, &job["job"].to_string()]).await;
        }
        for [table, _] in RULES {
            let expected = rows(&mut self.model, table).await;
            assert_eq!(
                rows(&mut self.proxy, table).await,
                expected,
                "{table} after the {verb}"
            );
        }
    }
}

async fn rows(conn: &mut Conn, table: &str) -> Vec<Vec<Value>> {
    let rows: Vec<Row> = conn
        .query(format!("SELECT * FROM {table} ORDER BY 1"))
        .await
        .unwrap();
    rows.into_iter().map(Row::unwrap).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletes_of_top_rows_reach_all_descendants_in_both_directions() {
    let cluster = Cluster::start("reshard-chains", 2, &[]);
    let mut writer = Writer {
        proxy: connect(cluster.port).await,
        model: connect(plain().shard_port).await,
        round: 0,
    };
    for sql in SCHEMA
        .map(String::from)
        .into_iter()
        .chain(families(1..CUSTOMERS + 1))
    {
        writer.write(&sql).await;
    }
    let mut start = vec!["start", LONG_PAUSE];
    start.extend(
        RULES
            .into_iter()
            .flat_map(|[table, rule]| ["--rule", table, rule]),
    );
    writer.during(&cluster, &start).await;
    writer.switch(&cluster, "cutover").await;
    // From here on, no verification hides what catch-up misses.
    wait(&cluster, "the rollback window", |jobs| {
        jobs.iter()
            .all(|job| job["stage"] == "done; the rollback window is open")
    });
    writer.switch(&cluster, "rollback").await;
    wait(&cluster, "the end of the rollback", |jobs| jobs.is_empty());

    // A crash in the middle of a large cascade, and then a key update that cascades over two keys.
    ctl_ok(&cluster, &[&["reshard"], &start[..]].concat());
    writer.write("DELETE FROM users WHERE id % 3 = 0").await;
    let cluster = cluster.kill_and_start(2);
    writer.proxy = connect(cluster.port).await;
    writer.write("USE chains").await;
    wait(&cluster, "the verification", |jobs| {
        jobs.iter().all(|job| job["stage"] == "ready for cutover")
    });
    writer
        .write("UPDATE team SET id = -id WHERE id % 2 = 0")
        .await;
    writer
        .write("DELETE FROM team WHERE id < 0 AND id % 4 = 0")
        .await;
    writer.switch(&cluster, "cutover").await;
    finish(&cluster);
    cluster.stop();
}
