//! One of two proxies is in another network, which is cut in the middle of COMMITs and of transfers, in both
//! modes at once. Unlike a relay, a real cut acknowledges nothing and passes on no end of a connection: the
//! proxy has to find out by TCP's timeouts, and the shards keep its connections, with their locks.

mod links;

use super::bed::Bed;
use super::comes_to;
use super::ledger::{Door, Ledger, PATIENCE};
use crate::aborted::MODES;
use crate::cluster::connect;
use crate::configured::Configured;
use crate::objects::run;
use crate::shardctl::fine;
use links::{FAR, Link, Links, Way};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tokio::task::JoinHandle;

/// Nothing but TCP ends a wait for a client's statement or COMMIT before the test's patience does.
const FAR_SETTINGS: &str = "decision_wait_ms = 500\n[pool]\ntcp_keepalive_s = 1\n\
    tcp_user_timeout_ms = 2000\nconnect_timeout_ms = 1000\nhealth_interval_ms = 500\n\
    down_after_ms = 3600000\ncommit_timeout_ms = 3600000\n";
/// Accounts that clients of both proxies use all the time.
const BUSY: [usize; 2] = [0, 1];
/// Accounts whose COMMIT waits for home, the first shard, when the cut comes; and what then becomes of the
/// veto that has held it up.
const DECIDING: [(usize, &str); 2] = [(2, "ROLLBACK"), (4, "COMMIT")];
/// An account whose COMMIT is sent when the cut is there.
const OPEN: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trouble {
    /// Both ways, and over when the proxy has given up: it must end what it has left by itself.
    CutAndHealed,
    Slow,
    /// These three last until the other proxy has got the rows.
    Cut,
    RequestsLost,
    AnswersLost,
    CutAndShardKilled,
    /// As when its machine loses power: it is cut off from everything, and killed.
    ProxyVanishes,
}

struct Scene {
    bed: Bed,
    links: Links,
    far: Option<Configured>,
    /// Of the far proxy, and of the quickstart's own.
    doors: [Door; 2],
    ledgers: Vec<Ledger>,
}

/// Clients at work.
#[derive(Default)]
struct Clients {
    far: Vec<JoinHandle<()>>,
    near: Vec<JoinHandle<()>>,
    are_to_stop: Arc<AtomicBool>,
    /// Transfers that lack their COMMIT.
    open: Vec<(Ledger, Conn, u64)>,
    vetoes: Vec<(Conn, &'static str)>,
}

async fn begun(ledger: &Ledger, door: Door, n: usize) -> (Conn, u64) {
    let (mut c, until) = (ledger.log_in(door).await, Instant::now() + PATIENCE);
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

async fn all_end(clients: Vec<JoinHandle<()>>, what: &str) {
    for client in clients {
        let ended = tokio::time::timeout(PATIENCE, client).await;
        assert!(ended.is_ok(), "{what}: a client gets no answer");
        ended.unwrap().unwrap();
    }
}

impl Scene {
    async fn new() -> Scene {
        let mut bed = Bed::without_lines("network", "xa", 2, &[]).await;
        for shard in &mut bed.behind {
            let grant = "GRANT ALL ON *.* TO root@'%' WITH GRANT OPTION";
            let role = "GRANT shardwright_commit TO root@'%' WITH ADMIN OPTION";
            run(shard, &["CREATE USER root@'%'", grant, role]).await;
        }
        let near = ("127.0.0.1", bed.cluster.port, "root", "");
        let mut ledgers = Vec::new();
        for mode in MODES {
            let ledger = Ledger::new(&bed, mode).await;
            // Both shards get their triggers while the tables are not in use.
            for n in BUSY {
                ledger.insist(&mut ledger.log_in(near).await, n).await;
            }
            ledgers.push(ledger);
        }
        let links = Links::new(&bed.ports);
        let far = bed.proxy_at(&links.site(), FAR_SETTINGS);
        Scene {
            doors: [(FAR, far.port, "app", "pw"), near],
            far: Some(far),
            bed,
            links,
            ledgers,
        }
    }

    /// Each of these accounts takes a transfer through a proxy, in both modes.
    async fn serves(&self, door: Door, accounts: &[usize]) {
        for ledger in &self.ledgers {
            let mut c = ledger.log_in(door).await;
            for n in accounts {
                ledger.insist(&mut c, *n).await;
            }
        }
    }

    async fn start_transfers(&self, ledger: &Ledger, clients: &mut Clients) {
        let sides = [&mut clients.far, &mut clients.near];
        for (door, side) in self.doors.into_iter().zip(sides) {
            let mut c = ledger.log_in(door).await;
            let (ledger, is_to_stop) = (ledger.clone(), clients.are_to_stop.clone());
            side.push(tokio::spawn(async move {
                while !is_to_stop.load(Ordering::Relaxed) {
                    let tx = ledger.number();
                    let _ = ledger.transfer(&mut c, tx, BUSY[tx as usize % 2]).await;
                }
            }));
        }
    }

    /// Brings transactions of the far proxy to the steps at which the trouble is to meet them.
    async fn start_commits(&mut self, ledger: &Ledger, clients: &mut Clients) {
        let (c, tx) = begun(ledger, self.doors[0], OPEN).await;
        clients.open.push((ledger.clone(), c, tx));
        for (n, end) in DECIDING {
            let (mut c, tx) = begun(ledger, self.doors[0], n).await;
            let gid: Option<String> = c.query_first("SELECT @@shardwright_gid").await.unwrap();
            let (gid, mut veto) = (gid.unwrap(), connect(self.bed.ports[0]).await);
            let abort = format!(
                "INSERT INTO shardwright_sys.branch (gid, state) VALUES (X'{gid}', 'aborted')"
            );
            run(&mut veto, &["BEGIN", &abort]).await;
            clients.far.push(commit(ledger.clone(), c, tx));
            let waits = format!(
                "SELECT COUNT(*) FROM information_schema.PROCESSLIST \
                 WHERE INFO LIKE '%{gid}%committed%' AND ID <> CONNECTION_ID()"
            );
            comes_to(&mut self.bed.behind[0], &waits, 1).await;
            clients.vetoes.push((veto, end));
        }
    }

    async fn cause(&mut self, trouble: Trouble) {
        for way in [Way::FromFar, Way::ToFar] {
            match (trouble, way) {
                (Trouble::Slow, _) => self.links.slow_down(Link::Shards, way),
                (Trouble::RequestsLost, Way::ToFar) | (Trouble::AnswersLost, Way::FromFar) => {}
                _ => self.links.cut(Link::Shards, way),
            }
        }
        if trouble == Trouble::CutAndShardKilled {
            self.bed.cluster.kill_shard("s2");
            self.bed.start_dead_servers().await;
        }
        if trouble == Trouble::ProxyVanishes {
            self.links.cut(Link::Rest, Way::FromFar);
            self.links.cut(Link::Rest, Way::ToFar);
            self.far = None;
        }
    }

    async fn go_through(&mut self, trouble: Trouble) {
        let (what, mut clients) = (format!("{trouble:?}"), Clients::default());
        self.serves(self.doors[0], &BUSY).await;
        for ledger in self.ledgers.clone() {
            self.start_transfers(&ledger, &mut clients).await;
        }
        for ledger in self.ledgers.clone() {
            self.start_commits(&ledger, &mut clients).await;
        }
        self.cause(trouble).await;
        let began = Instant::now();
        for (ledger, c, tx) in clients.open {
            clients.far.push(commit(ledger, c, tx));
        }
        for (mut veto, end) in clients.vetoes {
            run(&mut veto, &[end]).await;
        }
        if trouble == Trouble::Slow {
            self.serves(self.doors[0], &[OPEN]).await;
        }
        clients.are_to_stop.store(true, Ordering::Relaxed);
        match trouble {
            // Its clients are cut off too, and have no timeouts.
            Trouble::ProxyVanishes => clients.far.iter().for_each(JoinHandle::abort),
            _ => all_end(clients.far, &what).await,
        }
        if trouble == Trouble::CutAndHealed {
            self.links.heal(Link::Shards);
        }
        all_end(clients.near, &what).await;
        let all = [BUSY[0], BUSY[1], DECIDING[0].0, DECIDING[1].0, OPEN];
        self.serves(self.doors[1], &all).await;
        println!("{what}: all rows are free after {:.1?}", began.elapsed());
        self.audit(&what).await;
        if self.far.is_some() {
            // What was on its way arrives now, and must change nothing.
            self.links.heal(Link::Shards);
            self.serves(self.doors[0], &all).await;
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
        fine(
            &self.bed.cluster,
            &["settings", "set", "fence_after_ms", ms],
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_that_is_cut_off_tears_nothing_and_keeps_no_row() {
    let name = "a_proxy_that_is_cut_off_tears_nothing_and_keeps_no_row";
    if !links::is_apart(module_path!(), name) {
        return;
    }
    let mut scene = Scene::new().await;
    // The other proxy does not step in.
    scene.fence_after("3600000");
    scene.go_through(Trouble::CutAndHealed).await;
    scene.fence_after("5000");
    for trouble in [
        Trouble::Slow,
        Trouble::Cut,
        Trouble::RequestsLost,
        Trouble::AnswersLost,
        Trouble::CutAndShardKilled,
        Trouble::ProxyVanishes,
    ] {
        scene.go_through(trouble).await;
    }
    scene.bed.cluster.stop();
}
