//! Cross-shard statements while the connections to one shard are cut at a pseudo-random byte. A result is
//! complete or an error. A write is on all shards or on none, unless the error reports a partial commit.
//! Later responses are never corrupted.
//!
//! Set `SHARDWRIGHT_LOSSY_ROUNDS=2000` for more rounds.

use crate::harness::cluster::{connect, connect_as, xa_cluster};
use crate::harness::configured::{ProxyProcess, Server, servers_of};
use crate::harness::ports::free_port;
use crate::security::logins::{PASSWORD, users};
use crate::session::pipelines::counter;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Number of rounds in a soak run.
const ROUNDS: u64 = 120;
/// Initial row count of the table.
const ROWS: u64 = 400;
/// ER_ERROR_DURING_COMMIT: some shards committed and some did not.
const PARTIALLY_COMMITTED: u16 = 1180;

/// A TCP relay to a server whose connections can be cut.
#[derive(Clone)]
struct Relay {
    /// Bytes toward the proxy until the cut; negative if no cut is scheduled.
    left: Arc<AtomicI64>,
    cut: watch::Sender<u64>,
}

impl Relay {
    async fn open(to: u16, port: u16) -> Relay {
        let relay = Relay {
            left: Arc::new(AtomicI64::new(-1)),
            cut: watch::Sender::new(0),
        };
        let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
        let own = relay.clone();
        tokio::spawn(async move {
            loop {
                let (client, _) = listener.accept().await.unwrap();
                let Ok(server) = TcpStream::connect(("127.0.0.1", to)).await else {
                    continue;
                };
                client.set_nodelay(true).unwrap();
                server.set_nodelay(true).unwrap();
                let (from_c, to_c) = client.into_split();
                let (from_s, to_s) = server.into_split();
                let relay = own.clone();
                let mut cut = own.cut.subscribe();
                tokio::spawn(async move {
                    tokio::select! {
                        () = pipe(from_c, to_s, None) => {}
                        () = pipe(from_s, to_c, Some(&relay)) => {}
                        _ = cut.changed() => {}
                    }
                });
            }
        });
        relay
    }

    /// Cuts all connections after `bytes` more bytes toward the proxy.
    fn cut_after(&self, bytes: u64) {
        self.left.store(bytes as i64, Ordering::SeqCst);
    }

    /// Accounts for `n` bytes. Returns how many may pass, and whether to cut after them.
    fn pass(&self, n: usize) -> (usize, bool) {
        let left = self.left.load(Ordering::SeqCst);
        if left < 0 {
            return (n, false);
        }
        let passed = n.min(left as usize);
        let cut = left as usize <= n;
        let rest = if cut { -1 } else { left - n as i64 };
        self.left.store(rest, Ordering::SeqCst);
        (passed, cut)
    }
}

async fn pipe(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, relay: Option<&Relay>) {
    let mut buf = vec![0; 16 * 1024];
    loop {
        let n = from.read(&mut buf).await.unwrap_or(0);
        if n == 0 {
            return;
        }
        let (passed, cut) = relay.map_or((n, false), |l| l.pass(n));
        if to.write_all(&buf[..passed]).await.is_err() {
            return;
        }
        if let (true, Some(relay)) = (cut, relay) {
            relay.cut.send_modify(|n| *n += 1);
            return;
        }
    }
}

struct Lcg(u64);

impl Lcg {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }
}

/// Returns the server error code, or 0 for a connection error.
fn code(e: &Error) -> u16 {
    match e {
        Error::Server(e) => e.code,
        _ => 0,
    }
}

struct Round<'a> {
    proxy: &'a ProxyProcess,
    /// Direct connections to the first and second shard.
    shards: &'a mut [Conn; 2],
    number: u64,
    /// Number of partial commits.
    partial_commits: u64,
}

impl Round<'_> {
    async fn client(&self) -> Conn {
        let mut c = connect_as(self.proxy.port, "both", PASSWORD).await;
        c.query_drop("USE lossy").await.unwrap();
        c
    }

    /// Counts this round's rows on each shard.
    async fn row_counts(&mut self) -> [u64; 2] {
        let sql = format!("SELECT COUNT(*) FROM lossy.t WHERE round = {}", self.number);
        let mut out = [0; 2];
        for (n, shard) in out.iter_mut().zip(self.shards.iter_mut()) {
            *n = shard.query_first(sql.as_str()).await.unwrap().unwrap();
        }
        out
    }

    /// Reads rows from both shards. Returns true if the read succeeded.
    async fn read(&mut self, prepared: bool) -> bool {
        let mut c = self.client().await;
        let sql = "SELECT id FROM t WHERE round = 0";
        let rows: Result<Vec<u64>, Error> = if prepared {
            c.exec(sql, ()).await
        } else {
            c.query(sql).await
        };
        let Ok(mut rows) = rows else {
            return false;
        };
        rows.sort_unstable();
        assert_eq!(rows, (0..ROWS).collect::<Vec<_>>(), "round {}", self.number);
        true
    }

    /// Inserts rows on both shards with one statement, in autocommit mode or in a transaction. Returns true
    /// if it was acknowledged.
    async fn write(&mut self, in_transaction: bool) -> bool {
        let mut c = self.client().await;
        let first = self.number * 1_000;
        let rows: Vec<_> = (first..first + 40)
            .map(|id| format!("({id}, {})", self.number))
            .collect();
        let insert = format!("INSERT INTO t (id, round) VALUES {}", rows.join(", "));
        let done = async {
            if in_transaction {
                c.query_drop("BEGIN").await?;
            }
            c.query_drop(insert).await?;
            if in_transaction {
                c.query_drop("COMMIT").await?;
            }
            Ok::<_, Error>(())
        };
        let outcome = done.await;
        drop(c);
        let stored = self.settled().await;
        let all = stored.iter().sum::<u64>() == 40;
        let none = stored == [0, 0];
        let acknowledged = outcome.is_ok();
        match outcome {
            Ok(()) => assert!(
                all,
                "round {}: acknowledged, but stored {stored:?}",
                self.number
            ),
            // The outcome is unknown to the client.
            Err(e) if code(&e) == 0 => {}
            Err(Error::Server(e)) if e.message.contains("in doubt") => {}
            // The error reports a partial commit and names the shards.
            Err(Error::Server(e)) if e.code == PARTIALLY_COMMITTED => {
                self.check_partially_committed(&e.message, stored);
                self.partial_commits += 1;
            }
            Err(e) => assert!(none, "round {}: {e}, but stored {stored:?}", self.number),
        }
        acknowledged
    }

    /// Checks that a partial commit error reports each shard correctly.
    fn check_partially_committed(&self, text: &str, stored: [u64; 2]) {
        let of = |start: &str, end: &str| {
            let (_, rest) = text.split_once(start).unwrap_or_else(|| panic!("{text}"));
            rest.split_once(end).unwrap_or_else(|| panic!("{text}")).0
        };
        let committed = of("committed on ", "; not committed on ");
        let refused = of("; not committed on ", "; unknown on ");
        let unknown = of("; unknown on ", ". Check the data");
        for (shard, rows) in ["s1", "s2"].iter().zip(stored) {
            let number = self.number;
            let is_in = |list: &str| list.split(", ").any(|s| s == *shard);
            match (is_in(committed), is_in(refused), is_in(unknown)) {
                (true, false, false) => assert!(rows > 0, "round {number}: {text}: {stored:?}"),
                (false, true, false) => assert_eq!(rows, 0, "round {number}: {text}"),
                (false, false, true) => {}
                _ => panic!("round {number}: {shard} in {text}"),
            }
        }
        assert!(!committed.is_empty(), "{text}");
    }

    /// Counts the rows after the servers have rolled back the disconnected branches.
    async fn settled(&mut self) -> [u64; 2] {
        let lock = format!(
            "SELECT id FROM lossy.t WHERE round = {} FOR UPDATE",
            self.number
        );
        for shard in self.shards.iter_mut() {
            shard.query_drop(lock.as_str()).await.unwrap();
        }
        self.row_counts().await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cut_connections_give_complete_results_or_errors() {
    let [one, two] = <[Server; 2]>::try_from(servers_of(xa_cluster(), 2))
        .ok()
        .unwrap();
    let mut shards = [connect(one.port).await, connect(two.port).await];
    let port = free_port();
    let relay = Relay::open(two.port, port).await;
    let relayed = Server { port, ..two };
    let proxy = ProxyProcess::start("lossy", &[one, relayed], &users());
    let mut c = connect_as(proxy.port, "both", PASSWORD).await;
    for sql in [
        "CREATE DATABASE lossy",
        "CREATE TABLE lossy.t (id BIGINT PRIMARY KEY, round BIGINT, KEY (round)) SHARD BY HASH (id)",
    ] {
        c.query_drop(sql).await.unwrap();
    }
    let rows: Vec<_> = (0..ROWS).map(|id| format!("({id}, 0)")).collect();
    let fill = format!("INSERT INTO lossy.t VALUES {}", rows.join(", "));
    c.query_drop(fill).await.unwrap();
    let rounds = crate::harness::tier::count("SHARDWRIGHT_LOSSY_ROUNDS", ROUNDS / 2, ROUNDS);
    let mut rng = Lcg(7);
    let mut successes = 0;
    let mut partial_commits = 0;
    for number in 1..=rounds {
        relay.cut_after(rng.below(if number.is_multiple_of(2) { 3_000 } else { 250 }));
        let mut round = Round {
            proxy: &proxy,
            shards: &mut shards,
            number,
            partial_commits: 0,
        };
        let succeeded = match rng.below(4) {
            0 => round.read(false).await,
            1 => round.read(true).await,
            2 => round.write(false).await,
            _ => round.write(true).await,
        };
        successes += u64::from(succeeded);
        partial_commits += round.partial_commits;
    }
    let cut = rounds - successes;
    assert!(
        cut > rounds / 10 && successes > rounds / 10,
        "{cut} of {rounds} were cut"
    );
    let counted = "shardwright_multi_shard_transactions_total{outcome=\"partially_committed\"}";
    assert_eq!(counter(proxy.admin, counted).await, partial_commits);
    relay.cut_after(u64::MAX >> 2);
    let n: Option<u64> = c
        .query_first("SELECT id FROM lossy.t WHERE id = 1")
        .await
        .unwrap();
    assert_eq!(n, Some(1));
    c.query_drop("DROP DATABASE lossy").await.unwrap();
}
