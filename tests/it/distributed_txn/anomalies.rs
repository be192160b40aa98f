//! Runs interleavings for Adya's anomalies on two shards and on a plain server, and checks the table in
//! docs/guides/isolation.md against the results. The interleavings follow Kleppmann's Hermitage.

use super::atomic::wait_for;
use super::reads_after_locks::{ON_TWO_SHARDS, empty_sites};
use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::locking::locking_reads::Site;
use crate::schema_change::stored_objects::run;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use std::collections::BTreeSet;

const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

/// What the sessions of one run have seen and done.
#[derive(Debug, Default, PartialEq)]
struct History {
    /// The values of all queries, in the order in which they ran.
    reads: Vec<i64>,
    /// The final values, by id.
    rows: Vec<i64>,
    deadlocks: usize,
}

/// An interleaving on the rows (1, 10) and (2, 20). Odd and even ids are on different shards.
struct Anomaly {
    name: &'static str,
    /// Steps that begin with their session: `r1` reads row 1, `w1=11` writes it, and the rest is SQL.
    steps: &'static str,
    occurs_in: fn(&History) -> bool,
}

static ANOMALIES: [Anomaly; 10] = [
    Anomaly {
        name: "Dirty write (G0)",
        steps: "A w1=11; B w1=12; B w2=22; A w2=21; A COMMIT; B COMMIT",
        occurs_in: |history| history.rows == [12, 21],
    },
    Anomaly {
        name: "Aborted read (G1a)",
        steps: "A w1=11; A w2=21; B r1; B r2; A ROLLBACK; B COMMIT",
        occurs_in: |history| history.reads != [10, 20],
    },
    Anomaly {
        name: "Intermediate read (G1b)",
        steps: "A w1=99; A w2=99; B r1; B r2; A w1=11; A w2=21; A COMMIT; B r2; B COMMIT",
        occurs_in: |history| history.reads.contains(&99),
    },
    Anomaly {
        name: "Circular information flow (G1c)",
        steps: "A w1=11; B w2=22; A r2; B r1; A COMMIT; B COMMIT",
        occurs_in: |history| history.reads == [22, 11],
    },
    Anomaly {
        name: "Observed transaction vanishes (OTV)",
        steps: "A r1; B w1=12; B w2=22; B COMMIT; A r2; A r1; A COMMIT",
        occurs_in: |history| history.reads == [10, 22, 10],
    },
    Anomaly {
        name: "Predicate-many-preceders (PMP)",
        steps: "A SELECT v FROM t WHERE id IN (1, 3) AND v > 20; B INSERT INTO t VALUES (3, 30), (4, 40); \
                B COMMIT; A SELECT v FROM t WHERE v > 20 ORDER BY id; A COMMIT",
        occurs_in: |history| !history.reads.is_empty(),
    },
    Anomaly {
        name: "Lost update (P4)",
        steps: "A r1; A r2; B r1; B r2; A w1=11; A w2=21; B w1=11; B w2=21; A COMMIT; B COMMIT",
        occurs_in: |history| history.deadlocks == 0,
    },
    Anomaly {
        name: "Read skew (G-single)",
        steps: "A r1; B w1=12; B w2=18; B COMMIT; A r2; A COMMIT",
        occurs_in: |history| history.reads == [10, 18],
    },
    Anomaly {
        name: "Write skew (G2-item)",
        steps: "A r1; A r2; B r1; B r2; A w1=11; B w2=21; A COMMIT; B COMMIT",
        occurs_in: |history| history.rows == [11, 21],
    },
    Anomaly {
        name: "Write skew on a predicate (G2)",
        steps: "A SELECT v FROM t WHERE v > 20; B SELECT v FROM t WHERE v > 20; \
                A INSERT INTO t VALUES (3, 30); B INSERT INTO t VALUES (4, 40); A COMMIT; B COMMIT",
        occurs_in: |history| history.rows.len() == 4,
    },
];

struct Step {
    session: usize,
    sql: String,
}

impl Step {
    fn parse(text: &str, table: &str) -> Self {
        let (session, action) = text.split_once(' ').unwrap();
        let sql = match action.split_at(1) {
            ("r", id) => format!("SELECT v FROM t WHERE id = {id}"),
            ("w", assignment) => {
                let (id, value) = assignment.split_once('=').unwrap();
                format!("UPDATE t SET v = {value} WHERE id = {id}")
            }
            _ => action.to_string(),
        };
        Self {
            session: usize::from(session == "B"),
            sql: sql.replace(" t ", &format!(" {table} ")),
        }
    }
}

/// Two sessions and their table.
struct Players {
    sessions: [Conn; 2],
    table: String,
    /// The shards that may have provisional branches.
    shards: Vec<Conn>,
}

impl Players {
    async fn new(site: &Site, table: &str, shard_ports: &[u16]) -> Self {
        let mut players = Self {
            sessions: site.pair().await.into(),
            table: table.to_string(),
            shards: Vec::new(),
        };
        let create = format!("CREATE TABLE {table} (id INT PRIMARY KEY, v INT) {ON_TWO_SHARDS}");
        run(&mut players.sessions[0], &[&create]).await;
        for port in shard_ports {
            players.shards.push(connect(*port).await);
        }
        players
    }

    async fn run_on_both(&mut self, sql: &str) {
        for session in &mut self.sessions {
            run(session, &[sql]).await;
        }
    }

    async fn history(&mut self, anomaly: &Anomaly, level: &str) -> History {
        // On a busy machine, a cut can expire.
        for _ in 0..10 {
            if let Some(history) = self.attempt(anomaly, level).await {
                return history;
            }
            self.run_on_both("ROLLBACK").await;
        }
        panic!("{} at {level} keeps failing", anomaly.name)
    }

    /// A step that would wait for a lock is repeated when the other transaction has ended. If both would
    /// wait, the second is the deadlock victim. So no result depends on timing.
    async fn attempt(&mut self, anomaly: &Anomaly, level: &str) -> Option<History> {
        let table = self.table.clone();
        let reset = format!(
            "SET innodb_lock_wait_timeout = DEFAULT; DELETE FROM {table} WHERE id > 0; \
             INSERT INTO {table} VALUES (1, 10), (2, 20)"
        );
        run(&mut self.sessions[0], &[&reset]).await;
        // Global row locks end shortly after COMMIT has returned, and would count as a conflict.
        for shard in &mut self.shards {
            wait_for(shard, "SELECT COUNT(*) FROM shardwright_sys.provisional", 0).await;
        }
        self.run_on_both("SET innodb_lock_wait_timeout = 0").await;
        self.run_on_both(&format!("SET TRANSACTION ISOLATION LEVEL {level}; BEGIN"))
            .await;
        let mut history = History::default();
        let mut steps = Vec::from_iter(
            anomaly
                .steps
                .split("; ")
                .map(|text| Step::parse(text, &table)),
        );
        let mut waiting = BTreeSet::new();
        while !steps.is_empty() {
            let next = steps
                .iter()
                .position(|step| !waiting.contains(&step.session))?;
            let session = steps[next].session;
            match self.sessions[session]
                .query::<i64, _>(&steps[next].sql)
                .await
            {
                Ok(values) => {
                    history.reads.extend(values);
                    steps.remove(next);
                }
                Err(Error::Server(error)) if error.message.starts_with("Lock wait timeout") => {
                    waiting.insert(session);
                }
                Err(error) if error.to_string().contains("snapshot_hold_ms") => return None,
                Err(error) => panic!("{} at {level}: {error}", steps[next].sql),
            }
            if waiting.len() == self.sessions.len() {
                run(&mut self.sessions[session], &["ROLLBACK"]).await;
                steps.retain(|step| step.session != session);
                history.deadlocks += 1;
            }
            if steps.iter().all(|step| step.session != session) {
                waiting.clear();
                self.run_on_both("SET innodb_lock_wait_timeout = DEFAULT")
                    .await;
            }
        }
        let rows = self.sessions[0].query(format!("SELECT v FROM {table} ORDER BY id"));
        history.rows = rows.await.unwrap();
        Some(history)
    }
}

/// Returns the anomaly's row of the manual's table, in which bold marks a difference from the plain server.
/// With ON, there must be none in any value.
async fn table_row(anomaly: &Anomaly, mut cluster: Players, mut server: Players) -> String {
    let mut row = format!("| {} |", anomaly.name);
    for level in LEVELS {
        let expected = server.history(anomaly, level).await;
        cluster
            .run_on_both("SET shardwright_consistent_read = ON")
            .await;
        assert_eq!(
            cluster.history(anomaly, level).await,
            expected,
            "{} at {level} with ON",
            anomaly.name
        );
        cluster
            .run_on_both("SET shardwright_consistent_read = DEFAULT")
            .await;
        let history = cluster.history(anomaly, level).await;
        row += match (history == expected, (anomaly.occurs_in)(&history)) {
            (true, false) => " No |",
            (true, true) => " Possible |",
            (false, true) if !(anomaly.occurs_in)(&expected) => " **Possible without `ON`** |",
            _ => panic!(
                "{} at {level}: {history:?} instead of {expected:?}",
                anomaly.name
            ),
        };
    }
    row
}

pub async fn check_manual([cluster, server]: &[Site; 2], compensating_shards: &[u16]) {
    let mut rows = Vec::new();
    let mut running = Vec::new();
    for (n, anomaly) in ANOMALIES.iter().enumerate() {
        let table = format!("anomaly{n}");
        let row = table_row(
            anomaly,
            Players::new(cluster, &table, compensating_shards).await,
            Players::new(server, &table, &[]).await,
        );
        if cluster.is_mysql {
            // Its shortest lock wait takes a second.
            running.push(tokio::spawn(row));
        } else {
            rows.push(row.await);
        }
    }
    for row in running {
        rows.push(row.await.unwrap());
    }
    let table = rows.join("\n");
    let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/guides/isolation.md");
    let manual = std::fs::read_to_string(manual).unwrap();
    assert!(manual.contains(&table), "the manual should have:\n{table}");
}

#[tokio::test]
async fn the_manual_lists_the_anomalies_of_each_level() {
    // Not the shared cluster, where another test's gap lock in the lock table would count as a conflict.
    let cluster = Cluster::start("anomalies", 2, &[]);
    let shards = Vec::from_iter(servers_of(&cluster, 2).iter().map(|server| server.port));
    for mode in super::coordinator_abort::MODES {
        cluster.set("transaction_mode", mode);
        check_manual(
            &empty_sites(cluster.port, cluster.shard_port, mode).await,
            &shards,
        )
        .await;
    }
}
