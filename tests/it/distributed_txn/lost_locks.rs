//! A distributed transaction commits only with the locks that it took, and holds them until it has committed.

use crate::harness::cluster::{Cluster, connect};
use crate::harness::configured::servers_of;
use crate::harness::wait::eventually;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// A show on the first shard, and its bookings on the second.
pub const SCHEMA: &str = "CREATE DATABASE seats; USE seats; \
    CREATE TABLE shows (id INT PRIMARY KEY, seats INT) SHARD BY SINGLE ON s1; \
    CREATE TABLE booking (id INT PRIMARY KEY) SHARD BY SINGLE ON s2; INSERT INTO shows VALUES (1, 1)";
/// Locks the show.
pub const LOCK: &str = "SELECT seats FROM shows WHERE id = 1 FOR UPDATE";
/// Locks the show with a write that changes no row.
pub const TOUCH: &str = "UPDATE shows SET seats = seats WHERE id = 1";
/// Books a seat.
pub const BOOK: &str = "INSERT INTO booking VALUES (1)";
const PAY: &str = "INSERT INTO payment VALUES (1)";
const READ: &str = "SELECT seats FROM shows WHERE id = 1";
const COPY: &str = "INSERT INTO booking SELECT id + 1 FROM shows";

/// A session of a proxy with three shards, and direct connections to their servers.
pub struct BoxOffice {
    pub client: Conn,
    pub shards: Vec<Conn>,
}

/// Returns the error code of a statement, or `None` if it succeeds.
pub async fn code_of(client: &mut Conn, sql: &str) -> Option<u16> {
    match client.query_drop(sql).await {
        Ok(()) => None,
        Err(mysql_async::Error::Server(error)) => Some(error.code),
        Err(other) => panic!("{sql}: {other}"),
    }
}

/// Returns the threads of the other open transactions. `INNODB_TRX` is a cache that is refreshed only after
/// 100 ms without a reader, so it counts only if it shows the query that reads it.
async fn open_transactions(server: &mut Conn) -> Vec<u32> {
    static QUERIES: AtomicU32 = AtomicU32::new(0);
    let own = server.id();
    let mut threads: Vec<u32> = Vec::new();
    run(server, &["START TRANSACTION WITH CONSISTENT SNAPSHOT"]).await;
    let is_fresh = async || {
        tokio::time::sleep(Duration::from_millis(110)).await;
        let marker = QUERIES.fetch_add(1, Ordering::Relaxed);
        let sql = format!(
            "SELECT trx_mysql_thread_id FROM information_schema.INNODB_TRX \
             WHERE trx_mysql_thread_id <> {own} OR trx_query LIKE '%query {marker}.%'"
        );
        threads = server.query(sql).await.unwrap();
        threads.contains(&own)
    };
    eventually("the list of transactions is up to date", is_fresh).await;
    run(server, &["COMMIT"]).await;
    threads.retain(|thread| ![0, own].contains(thread));
    threads
}

/// Kills the connections that have an open transaction, and waits until they are gone.
async fn kill_transactions(server: &mut Conn) {
    for thread in open_transactions(server).await {
        kill(server, thread).await;
    }
}

async fn kill(server: &mut Conn, thread: u32) {
    // A background task's connection may have closed meanwhile.
    let _ = server.query_drop(format!("KILL {thread}")).await;
    let sql = format!("SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = {thread}");
    let is_gone = async || server.query::<u8, _>(&sql).await.unwrap().is_empty();
    eventually("the connection is closed", is_gone).await;
}

/// Waits until a client's connection is blocked by FLUSH TABLES WITH READ LOCK.
async fn until_blocked(server: &mut Conn) {
    let sql = "SELECT 1 FROM information_schema.PROCESSLIST \
               WHERE DB = 'seats' AND STATE LIKE 'Waiting for % lock'";
    let is_blocked = async || !server.query::<u8, _>(sql).await.unwrap().is_empty();
    eventually("the commit is blocked", is_blocked).await;
}

impl BoxOffice {
    /// Runs all checks in each of the transaction modes.
    pub async fn check(mut self, modes: &[&str]) {
        let payment = "CREATE TABLE payment (id INT PRIMARY KEY) SHARD BY SINGLE ON s3";
        run(&mut self.client, &[SCHEMA, payment]).await;
        let mut failures = Vec::new();
        for mode in modes {
            let set = format!("SET shardwright_transaction_mode = {mode}");
            run(&mut self.client, &[&set]).await;
            let mut found = self.lose_locks_before_commit().await;
            found.extend(self.release_locks_last().await);
            found.extend(self.lose_locks_during_a_statement().await);
            found.extend(self.lose_locks_during_prepare().await);
            found.extend(self.lose_a_plain_read().await);
            failures.extend(found.iter().map(|failure| format!("{mode}: {failure}")));
        }
        assert!(failures.is_empty(), "{failures:#?}");
        self.lose_a_named_lock().await;
    }

    /// The connection with the lock is no branch of the transaction. This closes the session.
    async fn lose_a_named_lock(mut self) {
        run(&mut self.client, &["DO GET_LOCK('seat', 0)", "BEGIN", BOOK]).await;
        let server = &mut self.shards[0];
        let holder = server.query_first("SELECT IS_USED_LOCK('seat')").await;
        kill(server, holder.unwrap().unwrap()).await;
        assert_eq!(code_of(&mut self.client, "COMMIT").await, Some(1053));
    }

    /// Deletes all bookings and payments, and returns their number.
    async fn clear(&mut self) -> u64 {
        let mut rows = 0;
        run(&mut self.client, &["ROLLBACK", "SET autocommit = 1"]).await;
        for sql in [
            "DELETE FROM booking WHERE id > 0",
            "DELETE FROM payment WHERE id > 0",
        ] {
            run(&mut self.client, &[sql]).await;
            rows += self.client.affected_rows();
        }
        rows
    }

    /// Describes the outcome unless the transaction was rolled back with error 1213.
    async fn unless_rolled_back(&mut self, what: &str, code: Option<u16>) -> Option<String> {
        let rows = self.clear().await;
        (code != Some(1213) || rows > 0).then(|| format!("{what}: {code:?}, {rows} rows"))
    }

    async fn lose_locks_before_commit(&mut self) -> Vec<String> {
        let serializable = "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE";
        let shared = format!("{READ} LOCK IN SHARE MODE");
        let ddl = "DROP TABLE IF EXISTS absent";
        let transactions: [&[&str]; 10] = [
            &["BEGIN", LOCK, BOOK, "COMMIT"],
            &["BEGIN", BOOK, LOCK, "COMMIT"],
            &["BEGIN", BOOK, LOCK, PAY, "COMMIT"],
            &["BEGIN", LOCK, BOOK, PAY, "COMMIT"],
            &["BEGIN", BOOK, TOUCH, "COMMIT"],
            &["BEGIN", COPY, "COMMIT"],
            &["BEGIN", &shared, BOOK, "BEGIN"],
            &["BEGIN", LOCK, BOOK, ddl],
            &[serializable, "BEGIN", READ, BOOK, "COMMIT"],
            &["SET autocommit = 0", LOCK, BOOK, "SET autocommit = 1"],
        ];
        let mut failures = Vec::new();
        for transaction in transactions {
            let (commit, statements) = transaction.split_last().unwrap();
            run(&mut self.client, statements).await;
            kill_transactions(&mut self.shards[0]).await;
            let code = code_of(&mut self.client, commit).await;
            failures.extend(self.unless_rolled_back(&transaction.join("; "), code).await);
        }
        failures
    }

    async fn release_locks_last(&mut self) -> Option<String> {
        run(&mut self.client, &["BEGIN", LOCK, BOOK]).await;
        run(&mut self.shards[1], &["FLUSH TABLES WITH READ LOCK"]).await;
        let probe = async {
            until_blocked(&mut self.shards[1]).await;
            let sql = "SELECT id FROM seats.shows FOR UPDATE SKIP LOCKED";
            let free: Vec<u32> = self.shards[0].query(sql).await.unwrap();
            run(&mut self.shards[1], &["UNLOCK TABLES"]).await;
            free
        };
        let (code, free) = tokio::join!(code_of(&mut self.client, "COMMIT"), probe);
        assert_eq!((code, self.clear().await), (None, 1));
        (!free.is_empty()).then(|| "the lock was released before the booking committed".to_string())
    }

    async fn lose_locks_during_prepare(&mut self) -> Option<String> {
        run(&mut self.client, &["BEGIN", BOOK, LOCK, PAY]).await;
        run(&mut self.shards[2], &["FLUSH TABLES WITH READ LOCK"]).await;
        let fault = async {
            until_blocked(&mut self.shards[2]).await;
            kill_transactions(&mut self.shards[0]).await;
            run(&mut self.shards[2], &["UNLOCK TABLES"]).await;
        };
        let (code, ()) = tokio::join!(code_of(&mut self.client, "COMMIT"), fault);
        self.unless_rolled_back("lost during prepare", code).await
    }

    /// An autocommit statement has locked its source rows, and waits to write.
    async fn lose_locks_during_a_statement(&mut self) -> Option<String> {
        run(
            &mut self.shards[1],
            &["BEGIN", "INSERT INTO seats.booking VALUES (2)"],
        )
        .await;
        let fault = async {
            let is_waiting = async || {
                let status = self.shards[1]
                    .query_first("SHOW ENGINE INNODB STATUS")
                    .await;
                let (_, _, status): (String, String, Vec<u8>) = status.unwrap().unwrap();
                String::from_utf8_lossy(&status).contains("TRX HAS BEEN WAITING")
            };
            eventually("the statement waits", is_waiting).await;
            kill_transactions(&mut self.shards[0]).await;
            run(&mut self.shards[1], &["ROLLBACK"]).await;
        };
        let (code, ()) = tokio::join!(code_of(&mut self.client, COPY), fault);
        self.unless_rolled_back("autocommit", code).await
    }

    async fn lose_a_plain_read(&mut self) -> Option<String> {
        run(&mut self.client, &["BEGIN", READ, BOOK]).await;
        kill_transactions(&mut self.shards[0]).await;
        let code = code_of(&mut self.client, "COMMIT").await;
        (self.clear().await != 1).then(|| format!("a plain read was confirmed: {code:?}"))
    }
}

#[tokio::test]
async fn commit_needs_the_locks_of_every_branch() {
    let cluster = Cluster::start("lost-locks", 3, &[]);
    let mut shards = Vec::new();
    for server in servers_of(&cluster, 3) {
        shards.push(connect(server.port).await);
    }
    let client = connect(cluster.port).await;
    BoxOffice { client, shards }
        .check(&["xa", "compensating"])
        .await;
    cluster.stop();
}
