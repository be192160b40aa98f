//! Clients that use too many connections, too much memory or too much time do not stop other clients.

use crate::client_protocol::malformed_packets::Raw;
use crate::harness::cluster::{Cluster, connect, connect_as, error_of, plain, try_connect};
use crate::harness::configured::{ProxyProcess, servers_of, verifiers};
use crate::harness::wait::{eventually, processlist, until_executing};
use mysql_async::prelude::Queryable;
use std::time::Duration;
use wire::caps::*;
use wire::compress::put_frames;
use wire::framer::Expect;
use wire::packet::{Header, MAX_PAYLOAD};
use wire::reply::ErrPacket;

pub(super) const CAPABILITIES: u64 =
    CLIENT_PROTOCOL_41 | CLIENT_PLUGIN_AUTH | CLIENT_SECURE_CONNECTION;
pub(super) const PASSWORD: &str = "overload-pw";
/// A query that returns 30 MB of rows.
const LARGE: &str = "SELECT REPEAT('x', 1000) FROM overload.seq_1_to_30000";

pub(super) fn users() -> String {
    let [native, _] = verifiers(PASSWORD);
    let user = |name| format!("[[users]]\nname = \"{name}\"\npassword = [\"{native}\"]\n");
    ["app", "few", "other"].map(user).concat()
}

/// Starts a proxy with low resource limits.
fn proxy() -> ProxyProcess {
    let settings = [
        ("SHARDWRIGHT_PROXY__WORKERS", "1"),
        ("SHARDWRIGHT_PROXY__CLIENT_BUFFERS_BYTES", "25165824"),
        ("SHARDWRIGHT_PROXY__CONNECTIONS_PER_USER_MAX", "40"),
        ("SHARDWRIGHT_POOL__CONNECTIONS_PER_SHARD", "4"),
        ("SHARDWRIGHT_POOL__SLOW_CLIENT_MS", "500"),
        ("SHARDWRIGHT_POOL__WAIT_MS", "6000"),
    ];
    ProxyProcess::start_with_env("overload", &servers_of(plain(), 1), &users(), &settings)
}

#[tokio::test(flavor = "multi_thread")]
async fn greedy_clients_do_not_exhaust_shared_resources() {
    let proxy = proxy();
    let mut c = connect_as(proxy.port, "app", PASSWORD).await;
    c.query_drop("CREATE DATABASE overload").await.unwrap();
    connections_per_user_are_limited(&proxy).await;
    clients_that_read_nothing_do_not_starve_others(&proxy).await;
    incoming_statements_share_one_memory_budget(&proxy).await;
    decompressed_size_counts_against_the_budget(&proxy).await;
}

/// Prepares `SELECT LENGTH(?)` and sends the parameter as long data: `pieces` pieces of 1 MiB and one of a
/// single byte. Returns the statement id.
pub(super) fn send_long_data(r: &mut Raw, pieces: usize) -> [u8; 4] {
    r.send(0, b"\x16SELECT LENGTH(?)");
    let id: [u8; 4] = r.read_response(Expect::Prepare, CAPABILITIES)[0].1[1..5]
        .try_into()
        .unwrap();
    for bytes in std::iter::repeat_n(1 << 20, pieces).chain([1]) {
        r.send(0, &[&[0x18][..], &id, &[0, 0], &vec![b'x'; bytes]].concat());
    }
    id
}

/// Executes the statement and returns the parameter's length, or the error code.
pub(super) fn execute_long(r: &mut Raw, id: [u8; 4]) -> Result<usize, u16> {
    r.send(
        0,
        &[&[0x17][..], &id, &[0, 1, 0, 0, 0], &[0, 1, 252, 0]].concat(),
    );
    match &r.read_response(Expect::Result, CAPABILITIES)[..] {
        [(_, err)] => Err(ErrPacket::decode(err).unwrap().code),
        [.., (_, row), _] => Ok(u32::from_le_bytes(row[2..6].try_into().unwrap()) as usize),
        [] => panic!("no response"),
    }
}

#[test]
fn long_data_is_complete_or_its_execution_fails() {
    let settings = [
        ("SHARDWRIGHT_PROXY__CLIENT_BUFFERS_BYTES", "25165824"),
        ("SHARDWRIGHT_PROXY__MAX_ALLOWED_PACKET_BYTES", "4000000"),
    ];
    let proxy = ProxyProcess::start_with_env("long", &servers_of(plain(), 1), &users(), &settings);
    let mut r = log_in(proxy.port, CAPABILITIES);
    let too_long = send_long_data(&mut r, 4);
    assert_eq!(execute_long(&mut r, too_long), Err(1105));
    // Run twice to check that executed statements release their buffer space.
    for _ in 0..2 {
        let waiting: Vec<_> = (0..9).map(|_| send_long_data(&mut r, 3)).collect();
        let lengths: Vec<_> = waiting
            .into_iter()
            .map(|id| execute_long(&mut r, id))
            .collect();
        let whole = Ok((3 << 20) + 1);
        assert!(
            lengths.starts_with(&[whole; 4]) && lengths.contains(&Err(1041)),
            "{lengths:?}"
        );
        assert!(
            lengths.iter().all(|l| [whole, Err(1041)].contains(l)),
            "{lengths:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn user_is_limited_to_a_share_of_the_pool() {
    let settings = [
        ("SHARDWRIGHT_PROXY__WORKERS", "1"),
        ("SHARDWRIGHT_POOL__CONNECTIONS_PER_SHARD", "5"),
        ("SHARDWRIGHT_POOL__CONNECTIONS_PER_USER_PERCENT", "50"),
        ("SHARDWRIGHT_POOL__WAIT_MS", "1500"),
    ];
    let proxy = ProxyProcess::start_with_env("share", &servers_of(plain(), 1), &users(), &settings);
    let mut third = connect_as(proxy.port, "app", PASSWORD).await;
    let mut holders = Vec::new();
    for user in ["app", "app", "other", "other"] {
        let mut c = connect_as(proxy.port, user, PASSWORD).await;
        c.query_drop("BEGIN; DO SLEEP(0)").await.unwrap();
        holders.push(c);
        if holders.len() == 2 {
            assert_eq!(error_of(&mut third, "DO SLEEP(0)").await.0, 1226);
        }
    }
    let waits = tokio::spawn(async move { third.query_drop("DO SLEEP(0)").await });
    holders[0].query_drop("COMMIT").await.unwrap();
    waits.await.unwrap().unwrap();
}

/// When all connections to a shard stay in use, clients wait for the pool timeout once, not once per
/// statement.
#[tokio::test(flavor = "multi_thread")]
async fn exhausted_pool_fails_fast_after_a_wait_has_timed_out() {
    let settings = [
        ("SHARDWRIGHT_PROXY__WORKERS", "1"),
        ("SHARDWRIGHT_POOL__CONNECTIONS_PER_SHARD", "2"),
        ("SHARDWRIGHT_POOL__PIPELINES_PER_PROFILE", "0"),
        ("SHARDWRIGHT_POOL__WAIT_MS", "1500"),
    ];
    let [native, _] = verifiers(PASSWORD);
    let user = format!("[[users]]\nname = \"app\"\npassword = [\"{native}\"]\n");
    let proxy = ProxyProcess::start_with_env("stuck", &servers_of(plain(), 1), &user, &settings);
    let client = async || connect_as(proxy.port, "app", PASSWORD).await;
    let mut one = client().await;
    let mut two = client().await;
    let mut first = client().await;
    let mut second = client().await;
    let mut third = client().await;
    for holder in [&mut one, &mut two] {
        holder.query_drop("DO GET_LOCK('stuck', 0)").await.unwrap();
    }
    let (code, _) = error_of(&mut first, "DO 1 + SLEEP(0)").await;
    assert_eq!(code, 1040);
    let id = second.id();
    let waits = tokio::spawn(async move { second.query_drop("DO 1 + SLEEP(0)").await });
    until_executing(&mut first, id, "DO 1 + SLEEP(0)").await;
    let (code, text) = error_of(&mut third, "DO 1 + SLEEP(0)").await;
    assert_eq!(code, 1040, "{text}");
    // Had the third statement queued, the second would have timed out before it.
    assert!(!waits.is_finished(), "{text}");
    // The waiter gets the first connection that becomes free, and later statements are served again.
    one.disconnect().await.unwrap();
    waits.await.unwrap().unwrap();
    third.query_drop("DO 1 + SLEEP(0)").await.unwrap();
}

pub(super) fn log_in(port: u16, capabilities: u64) -> Raw {
    let (r, response) = Raw::log_in_as(port, capabilities, 45, "app", PASSWORD);
    assert_eq!(response[0], 0, "{response:?}");
    r
}

fn query(text: &str) -> Vec<u8> {
    [b"\x03", text.as_bytes()].concat()
}

fn resident_mib(proxy: &ProxyProcess) -> usize {
    let statm = std::fs::read_to_string(format!("/proc/{}/statm", proxy.pid())).unwrap();
    let pages: usize = statm.split(' ').nth(1).unwrap().parse().unwrap();
    (pages * 4096) >> 20
}

async fn clients_that_read_nothing_do_not_starve_others(proxy: &ProxyProcess) {
    let port = proxy.port;
    let mut c = connect_as(port, "app", PASSWORD).await;
    let earlier = processlist(&mut c).await;
    let silent: Vec<Raw> = (0..12)
        .map(|_| {
            let mut r = log_in(port, CAPABILITIES);
            r.send(0, &query(LARGE));
            r
        })
        .collect();
    eventually("no new session is idle", async || {
        let now = processlist(&mut c).await;
        now.iter().all(|s| s.1.is_some() || earlier.contains(s))
    })
    .await;
    // A client that reads slowly but steadily receives all its rows.
    let slow = tokio::task::spawn_blocking(move || {
        let mut r = log_in(port, CAPABILITIES);
        r.send(0, &query(LARGE));
        let mut rows = 0;
        while rows < 30_000 {
            match r.read() {
                Some(packet) if packet.len() > 900 => rows += 1,
                Some(packet) => assert_ne!(packet[0], 0xff, "{packet:?}"),
                None => break,
            }
            if rows % 2_000 == 1_999 {
                std::thread::sleep(Duration::from_millis(50));
            }
        }
        rows
    });
    // A starved statement would fail after `pool.wait_ms`.
    for _ in 0..5 {
        let n: Option<u32> = c.query_first("SELECT SLEEP(0) + 1").await.unwrap();
        assert_eq!(n, Some(1));
    }
    assert_eq!(slow.await.unwrap(), 30_000);
    drop(silent);
}

async fn incoming_statements_share_one_memory_budget(proxy: &ProxyProcess) {
    let port = proxy.port;
    let mut observer = connect_as(port, "app", PASSWORD).await;
    let earlier = processlist(&mut observer).await;
    let before = resident_mib(proxy);
    // Begin statements of 48 MiB, but send only 8 MiB of each.
    let begin = |port| {
        let mut r = log_in(port, CAPABILITIES);
        let head = Header {
            len: MAX_PAYLOAD,
            seq: 0,
        };
        r.send_bytes(&head.bytes());
        for _ in 0..128 {
            r.send_bytes(&[b' '; 65_536]);
        }
        r
    };
    let unfinished =
        tokio::task::spawn_blocking(move || (0..20).map(|_| begin(port)).collect::<Vec<_>>());
    let unfinished = unfinished.await.unwrap();
    let grown = resident_mib(proxy).saturating_sub(before);
    assert!(grown < 100, "{grown} MiB for 20 x 8");
    // Small statements still run, and a rejected client receives an error.
    let mut c = connect_as(port, "app", PASSWORD).await;
    let n: Option<u32> = c.query_first("SELECT 1").await.unwrap();
    assert_eq!(n, Some(1));
    let rejection = tokio::task::spawn_blocking(move || {
        let mut last = unfinished.into_iter().next_back().unwrap();
        last.read()
    });
    if let Some(packet) = rejection.await.unwrap() {
        assert_eq!(ErrPacket::decode(&packet).unwrap().code, 1041);
    }
    // The buffer space is released when those clients disconnect.
    eventually("the unfinished statements are gone", async || {
        let now = processlist(&mut observer).await;
        now.iter().all(|s| s.0 == c.id() || earlier.contains(s))
    })
    .await;
    let long = format!("SELECT LENGTH('{}')", "x".repeat(4 << 20));
    let n: Option<u32> = c.query_first(long).await.unwrap();
    assert_eq!(n, Some(4 << 20));
}

async fn decompressed_size_counts_against_the_budget(proxy: &ProxyProcess) {
    let port = proxy.port;
    let before = resident_mib(proxy);
    let mut packed = Vec::new();
    let mut plain = Header {
        len: MAX_PAYLOAD,
        seq: 0,
    }
    .bytes()
    .to_vec();
    plain.resize(15 << 20, b' ');
    put_frames(&mut packed, &mut 0, &plain);
    assert!(packed.len() < 100_000);
    let sent = tokio::task::spawn_blocking(move || {
        let send = |_| {
            let mut r = log_in(port, CAPABILITIES | CLIENT_COMPRESS);
            r.send_bytes(&packed);
            r
        };
        (0..30).map(send).collect::<Vec<_>>()
    });
    let sent = sent.await.unwrap();
    tokio::time::sleep(Duration::from_millis(1_000)).await;
    let grown = resident_mib(proxy).saturating_sub(before);
    assert!(grown < 100, "{grown} MiB for 30 x 15");
    drop(sent);
}

async fn connections_per_user_are_limited(proxy: &ProxyProcess) {
    let port = proxy.port;
    let mut all = Vec::new();
    for _ in 0..40 {
        all.push(connect_as(port, "few", PASSWORD).await);
    }
    let opts = mysql_async::OptsBuilder::default()
        .ip_or_hostname("127.0.0.1")
        .tcp_port(port)
        .user(Some("few"))
        .pass(Some(PASSWORD))
        .prefer_socket(false);
    match mysql_async::Conn::new(opts).await {
        Err(mysql_async::Error::Server(e)) => assert_eq!(e.code, 1203),
        other => panic!("{other:?}"),
    }
    connect_as(port, "other", PASSWORD)
        .await
        .ping()
        .await
        .unwrap();
    all.pop().unwrap().disconnect().await.unwrap();
    eventually("the user can connect again", async || {
        match try_connect(port, "few", PASSWORD).await {
            Err(mysql_async::Error::Server(e)) if e.code == 1203 => false,
            other => {
                other.unwrap().ping().await.unwrap();
                true
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_quickstart_that_was_killed_starts_again_at_once() {
    let cluster = Cluster::start("killed", 1, &[]);
    let mut c = connect(cluster.port).await;
    c.query_drop("CREATE DATABASE kept").await.unwrap();
    let cluster = tokio::task::spawn_blocking(|| cluster.kill_and_start(1))
        .await
        .unwrap();
    let mut c = connect(cluster.port).await;
    c.query_drop("USE kept").await.unwrap();
    drop(c);
    cluster.stop();
}
