//! Network partitions: one of two proxies runs in another network namespace, which is cut off during COMMITs
//! and transfers in both modes at once. Unlike a relay, a real partition acknowledges no packets and delivers
//! no connection close. The proxy must detect it by TCP timeouts, and the shards keep its connections and
//! their locks.

pub mod namespace;

use super::ledger::{Ledger, LoginInfo, TIMEOUT};
use super::testbed::Testbed;
use super::wait_for;
use crate::distributed_txn::coordinator_abort::MODES;
use crate::harness::cluster::connect;
use crate::harness::configured::ProxyProcess;
use crate::operation::shardctl::ctl_ok;
use crate::schema_change::stored_objects::run;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use namespace::{Direction, Link, Links, REMOTE};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tokio::task::JoinHandle;

/// With these settings, only TCP timeouts end the wait for a client's statement or COMMIT before the test
/// times out.
const REMOTE_SETTINGS: &str = "decision_wait_ms = 500\n[pool]\n\
    tcp_user_timeout_ms = 2000\nconnect_timeout_ms = 1000\nhealth_interval_ms = 500\n\
    down_after_ms = 3600000\ncommit_timeout_ms = 3600000\n";
/// Accounts that clients of both proxies use continuously.
const BUSY: [usize; 2] = [0, 1];
/// Accounts whose COMMIT is waiting on the coordinator (the first shard) when the partition starts, each with
/// the statement that then ends the blocking abort record.
const DECIDING: [(usize, &str); 2] = [(2, "ROLLBACK"), (4, "COMMIT")];
/// An account whose COMMIT is sent during the partition.
const OPEN: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NetworkFault {
    /// A two-way partition that heals after the proxy has timed out. The proxy must resolve its own branches.
    CutAndHealed,
    Slow,
    /// This fault and the next two last until the other proxy has obtained the rows.
    Cut,
    RequestsLost,
    ResponsesLost,
    CutAndShardKilled,
    /// Simulates a power loss: the proxy is cut off from everything and killed.
    ProxyVanishes,
}

struct Scenario {
    bed: Testbed,
    links: Links,
    remote: Option<ProxyProcess>,
    /// Logins for the remote proxy and for the quickstart's proxy.
    logins: [LoginInfo; 2],
    ledgers: Vec<Ledger>,
}

/// The running clients.
#[derive(Default)]
struct Clients {
    remote: Vec<JoinHandle<()>>,
    local: Vec<JoinHandle<()>>,
    stop: Arc<AtomicBool>,
    /// Transfers whose COMMIT has not been sent yet.
    open: Vec<(Ledger, Conn, u64)>,
    blockers: Vec<(Conn, &'static str)>,
}

async fn begin_transfer(ledger: &Ledger, login: LoginInfo, n: usize) -> (Conn, u64) {
    let mut c = ledger.log_in(login).await;
    let until = Instant::now() + TIMEOUT;
    loop {
        let tx = ledger.number();
        match ledger.begin(&mut c, tx, n).await {
            Ok(()) => return (c, tx),
            Err(e) => assert!(Instant::now() < until, "{e}"),
        }
        let _ = c.query_drop("ROLLBACK").await;
    }
}

fn commit(ledger: Ledger, mut c: Conn, tx: u64) -> JoinHandle<()> {
    tokio::spawn(async move { drop(ledger.end(&mut c, tx, Ok(())).await) })
}

async fn join_all(clients: Vec<JoinHandle<()>>, what: &str) {
    for client in clients {
        let ended = tokio::time::timeout(TIMEOUT, client).await;
        assert!(ended.is_ok(), "{what}: a client got no response");
        ended.unwrap().unwrap();
    }
}

impl Scenario {
    async fn new() -> Scenario {
        let mut bed = Testbed::without_relays("network", "xa", 2, &[]).await;
        for shard in &mut bed.direct {
            let grant = "GRANT ALL ON *.* TO root@'%' WITH GRANT OPTION";
            let role = "GRANT shardwright_commit TO root@'%' WITH ADMIN OPTION";
            run(shard, &["CREATE USER root@'%'", grant, role]).await;
        }
        let local = LoginInfo {
            host: "127.0.0.1",
            port: bed.cluster.port,
            user: "root",
            password: "",
        };
        let mut ledgers = Vec::new();
        for mode in MODES {
            let ledger = Ledger::new(&bed, mode).await;
            // Create the triggers on both shards while the tables are not in use.
            for n in BUSY {
                ledger
                    .retry_transfer(&mut ledger.log_in(local).await, n)
                    .await;
            }
            ledgers.push(ledger);
        }
        let links = Links::new(&bed.ports);
        let remote = bed.proxy_at(&links.netns(), REMOTE_SETTINGS);
        Scenario {
            logins: [
                LoginInfo {
                    host: REMOTE,
                    port: remote.port,
                    user: "app",
                    password: "pw",
                },
                local,
            ],
            remote: Some(remote),
            bed,
            links,
            ledgers,
        }
    }

    /// Commits a transfer on each of these accounts through a proxy, in both modes.
    async fn assert_serves(&self, login: LoginInfo, accounts: &[usize]) {
        for ledger in &self.ledgers {
            let mut c = ledger.log_in(login).await;
            for n in accounts {
                ledger.retry_transfer(&mut c, *n).await;
            }
        }
    }

    async fn start_transfers(&self, ledger: &Ledger, clients: &mut Clients) {
        let sides = [&mut clients.remote, &mut clients.local];
        for (login, side) in self.logins.into_iter().zip(sides) {
            let mut c = ledger.log_in(login).await;
            let ledger = ledger.clone();
            let stop = clients.stop.clone();
            side.push(tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let tx = ledger.number();
                    let _ = ledger.transfer(&mut c, tx, BUSY[tx as usize % 2]).await;
                }
            }));
        }
    }

    /// Advances transactions of the remote proxy to the steps at which the fault should hit them.
    async fn start_commits(&mut self, ledger: &Ledger, clients: &mut Clients) {
        let (c, tx) = begin_transfer(ledger, self.logins[0], OPEN).await;
        clients.open.push((ledger.clone(), c, tx));
        for (n, end) in DECIDING {
            let (mut c, tx) = begin_transfer(ledger, self.logins[0], n).await;
            let gid: Option<String> = c.query_first("SELECT @@shardwright_gid").await.unwrap();
            let gid = gid.unwrap();
            let mut blocker = connect(self.bed.ports[0]).await;
            let abort = format!(
                "INSERT INTO shardwright_sys.branch (gid, state) VALUES (X'{gid}', 'aborted')"
            );
            run(&mut blocker, &["BEGIN", &abort]).await;
            clients.remote.push(commit(ledger.clone(), c, tx));
            let waits = format!(
                "SELECT COUNT(*) FROM information_schema.PROCESSLIST \
                 WHERE INFO LIKE '%{gid}%committed%' AND ID <> CONNECTION_ID()"
            );
            wait_for(&mut self.bed.direct[0], &waits, 1).await;
            clients.blockers.push((blocker, end));
        }
    }

    async fn inject(&mut self, fault: NetworkFault) {
        for direction in [Direction::FromRemote, Direction::ToRemote] {
            match (fault, direction) {
                (NetworkFault::Slow, _) => self.links.slow_down(Link::Shards, direction),
                (NetworkFault::RequestsLost, Direction::ToRemote)
                | (NetworkFault::ResponsesLost, Direction::FromRemote) => {}
                _ => self.links.cut(Link::Shards, direction),
            }
        }
        if fault == NetworkFault::CutAndShardKilled {
            self.bed.cluster.kill_shard("s2");
            self.bed.start_dead_servers().await;
        }
        if fault == NetworkFault::ProxyVanishes {
            self.links.cut(Link::Rest, Direction::FromRemote);
            self.links.cut(Link::Rest, Direction::ToRemote);
            self.remote = None;
        }
    }

    async fn run_fault(&mut self, fault: NetworkFault) {
        let what = format!("{fault:?}");
        let mut clients = Clients::default();
        self.assert_serves(self.logins[0], &BUSY).await;
        for ledger in self.ledgers.clone() {
            self.start_transfers(&ledger, &mut clients).await;
        }
        for ledger in self.ledgers.clone() {
            self.start_commits(&ledger, &mut clients).await;
        }
        self.inject(fault).await;
        let began = Instant::now();
        for (ledger, c, tx) in clients.open {
            clients.remote.push(commit(ledger, c, tx));
        }
        for (mut blocker, end) in clients.blockers {
            run(&mut blocker, &[end]).await;
        }
        if fault == NetworkFault::Slow {
            self.assert_serves(self.logins[0], &[OPEN]).await;
        }
        clients.stop.store(true, Ordering::Relaxed);
        match fault {
            // The proxy's clients are cut off too, and have no timeouts.
            NetworkFault::ProxyVanishes => clients.remote.iter().for_each(JoinHandle::abort),
            _ => join_all(clients.remote, &what).await,
        }
        if fault == NetworkFault::CutAndHealed {
            self.links.heal(Link::Shards);
        }
        join_all(clients.local, &what).await;
        let all = [BUSY[0], BUSY[1], DECIDING[0].0, DECIDING[1].0, OPEN];
        self.assert_serves(self.logins[1], &all).await;
        println!("{what}: all rows are free after {:.1?}", began.elapsed());
        self.audit(&what).await;
        if self.remote.is_some() {
            // Delayed packets arrive now, and must change nothing.
            self.links.heal(Link::Shards);
            self.assert_serves(self.logins[0], &all).await;
            self.audit(&what).await;
        }
    }

    async fn audit(&mut self, what: &str) {
        for ledger in &self.ledgers {
            let what = format!("{what}, {}", ledger.mode);
            ledger.audit(&mut self.bed, &what).await;
        }
    }

    fn fence_after(&self, ms: &str) {
        ctl_ok(
            &self.bed.cluster,
            &["settings", "set", "fence_after_ms", ms],
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitioned_proxy_leaves_no_partial_commit_or_locked_row() {
    let name = "partitioned_proxy_leaves_no_partial_commit_or_locked_row";
    if !namespace::enter_namespace(module_path!(), name) {
        return;
    }
    let mut scenario = Scenario::new().await;
    // Keep the other proxy from taking over.
    scenario.fence_after("3600000");
    scenario.run_fault(NetworkFault::CutAndHealed).await;
    scenario.fence_after("5000");
    for fault in [
        NetworkFault::Slow,
        NetworkFault::Cut,
        NetworkFault::RequestsLost,
        NetworkFault::ResponsesLost,
        NetworkFault::CutAndShardKilled,
        NetworkFault::ProxyVanishes,
    ] {
        scenario.run_fault(fault).await;
    }
    scenario.bed.cluster.stop();
}
