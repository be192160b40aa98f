//! Benchmarks of the metadata service, with three nodes on loopback in one process: commit latency, failover
//! time, and the cost of a large cluster (1,000 shards, 10,000 tables, 200 proxies).
#![allow(clippy::unwrap_used, missing_docs)]

use catalog::*;
use meta::MetaNode;
use meta_client::http::Http;
use meta_client::{MemberChange, MetaService, RemoteConfig, RemoteMeta};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;

const TOKEN: &str = "the-token-of-the-bench";
const SHARDS: u32 = 1_000;
const TABLES: u64 = 10_000;
const PROXIES: usize = 200;

struct Nodes {
    dir: PathBuf,
    addresses: Vec<String>,
    nodes: Vec<MetaNode>,
}

async fn start(what: &str) -> Nodes {
    let dir = std::env::temp_dir().join(format!("shardwright-bench-{what}-{}", std::process::id()));
    let mut out = Nodes {
        dir: dir.clone(),
        addresses: Vec::new(),
        nodes: Vec::new(),
    };
    for id in 1..=3u64 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let http = Http::new(TOKEN, None).unwrap();
        let node = MetaNode::start(id, &dir.join(id.to_string()), Some(http))
            .await
            .unwrap();
        let port = meta::listener::Port {
            tokens: vec![TOKEN.to_string()],
            address: address.clone(),
            tls: None,
        };
        tokio::spawn(meta::listener::serve(node.clone(), listener, port));
        if id == 1 {
            node.bootstrap(&address).await.unwrap();
        } else {
            let first: &MetaNode = &out.nodes[0];
            let address = address.clone();
            first
                .change_members(MemberChange::Add { id, address })
                .await
                .unwrap();
            first
                .change_members(MemberChange::Promote { id })
                .await
                .unwrap();
        }
        out.addresses.push(address);
        out.nodes.push(node);
    }
    out
}

fn put(name: &str, port: u16) -> Change {
    Change::Catalog(Command::PutShard {
        name: name.to_string(),
        host: "127.0.0.1".to_string(),
        port,
    })
}

async fn remote(addresses: &[String], name: usize) -> RemoteMeta {
    let mut endpoints = addresses.to_vec();
    endpoints.rotate_left(name % addresses.len());
    let config = RemoteConfig {
        endpoints,
        token: TOKEN.to_string(),
        tls: None,
        cache: None,
        name: format!("p{name}"),
        address: "127.0.0.1:3307".to_string(),
        version: "bench".to_string(),
        peer: None,
        resharding_worker: false,
    };
    RemoteMeta::start(config).await.unwrap()
}

/// Prints the p50 and p99 of `times` in milliseconds.
fn print_percentiles(what: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let at = |f: f64| times[((times.len() - 1) as f64 * f) as usize].as_secs_f64() * 1e3;
    println!(
        "{what}: p50 {:.2} ms, p99 {:.2} ms ({} samples)",
        at(0.5),
        at(0.99),
        times.len()
    );
}

/// Returns a definition with eight columns, a primary key and another unique key. Each `seed` gives a
/// different one.
fn definition(seed: u64) -> TableDefinition {
    use catalog::definition::{Column, UniqueKey};
    let column = |c: u64| Column {
        name: format!("column_number_{c}"),
        data_type: ["bigint(20)", "varchar(100)", "datetime(6)", "int(11)"][c as usize % 4]
            .to_string(),
        collation: ["", "utf8mb4_general_ci", "", ""][c as usize % 4].to_string(),
        nullable: c > 1,
        default: (c % 4 == 3).then(|| seed.to_string()),
        ..Column::default()
    };
    let unique = |name: &str, columns: &[u64]| UniqueKey {
        name: name.to_string(),
        columns: columns
            .iter()
            .map(|c| format!("column_number_{c}"))
            .collect(),
        partial: Vec::new(),
    };
    TableDefinition {
        columns: (0..8).map(column).collect(),
        unique_keys: vec![unique("PRIMARY", &[0]), unique("by_two", &[0, 1])],
        ..TableDefinition::default()
    }
}

/// Returns a state with 1,000 shards and 10,000 tables, each sharded over four shards.
fn large_state() -> State {
    let mut c = Catalog::default();
    for n in 1..=SHARDS {
        let name = format!("shard{n:04}");
        let host = format!("10.1.{}.{}", n / 250, n % 250);
        let id = ShardId(n);
        let shard = Shard::new(id, &name, InstanceId(n), &host, 3306);
        c.shards.insert(id, shard);
    }
    let database = Database {
        default_shard: ShardId(1),
    };
    let databases = (0..20).map(|d| (format!("database{d:02}"), database.clone()));
    c.databases.extend(databases);
    for n in 0..TABLES {
        let first = (n % u64::from(SHARDS - 4)) as u32 + 1;
        let on: Vec<_> = (first..first + 4).map(ShardId).collect();
        let kind = KeyType::Integer {
            min: i64::MIN.into(),
            max: i64::MAX.into(),
        };
        let key = vec![KeyColumn {
            name: "id".to_string(),
            kind,
        }];
        let sharding = Sharding::new(key, Function::even_hash(&on), GroupId(first.into())).unwrap();
        let table = Table {
            id: TableId(n + 1),
            name: TableName::new(
                format!("database{:02}", n % 20),
                format!("table_number_{n:05}"),
            ),
            placement: Placement::Sharded(Box::new(sharding)),
            definition: definition(n).into(),
            auto_increment: None,
            options: Default::default(),
        };
        c.insert_table(table);
    }
    c.epoch = 1;
    c.last_id = TABLES + 1;
    State {
        catalog: c,
        ..Default::default()
    }
}

async fn commits(nodes: &Nodes) {
    let client = remote(&nodes.addresses, 0).await;
    let mut times = Vec::new();
    for i in 0..500 {
        let started = Instant::now();
        client
            .submit("bench", put("one", i % 1000 + 1), None)
            .await
            .unwrap();
        times.push(started.elapsed());
    }
    print_percentiles("sequential changes through one client", times);
}

async fn large_cluster(nodes: &Nodes) {
    let state = large_state();
    let sealed = meta::encoding::seal(&state).unwrap();
    println!(
        "snapshot of {SHARDS} shards and {TABLES} tables: {:.1} MiB",
        sealed.len() as f64 / f64::from(1 << 20)
    );
    let command = Command::PutShard {
        name: "shard0001".to_string(),
        host: "10.1.0.1".to_string(),
        port: 1,
    };
    let mut times = Vec::new();
    for _ in 0..200 {
        let started = Instant::now();
        std::hint::black_box(state.catalog.apply(&command).unwrap());
        times.push(started.elapsed());
    }
    print_percentiles("applying a change to this catalog in a proxy", times);
    let import = Change::Import(Box::new(state));
    let started = Instant::now();
    nodes.nodes[0].submit("bench", import, None).await.unwrap();
    println!(
        "import of this state: {:.0} ms",
        started.elapsed().as_secs_f64() * 1e3
    );
    let mut proxies = Vec::new();
    for i in 0..PROXIES {
        proxies.push(remote(&nodes.addresses, i).await);
    }
    let epoch = nodes.nodes[0].watch().borrow().epoch;
    let mut times = Vec::new();
    for i in 0..40u16 {
        let mut watches: Vec<_> = proxies.iter().map(MetaService::watch).collect();
        let started = Instant::now();
        nodes.nodes[0]
            .submit("bench", put("shard0002", i + 1), None)
            .await
            .unwrap();
        for w in &mut watches {
            w.wait_for(|c| c.epoch > epoch + u64::from(i))
                .await
                .unwrap();
        }
        times.push(started.elapsed());
    }
    print_percentiles(
        &format!("propagation of a change to all {PROXIES} proxies"),
        times,
    );
}

async fn failover(nodes: Nodes) {
    let client = remote(&nodes.addresses, 1).await;
    let leader = nodes.nodes[0].view().leader.unwrap();
    let old_leader = &nodes.nodes[leader as usize - 1];
    let epoch = client.watch().borrow().epoch;
    let started = Instant::now();
    old_leader.stop().await;
    let mut watch = client.watch();
    client
        .submit("bench", put("shard0003", 1), None)
        .await
        .unwrap();
    watch.wait_for(|c| c.epoch > epoch).await.unwrap();
    let seen = started.elapsed().as_secs_f64();
    println!("leader failover until a proxy sees a new change: {seen:.2} s");
    let _ = std::fs::remove_dir_all(&nodes.dir);
}

fn main() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let n = start("small").await;
        commits(&n).await;
        failover(n).await;
        let n = start("large").await;
        large_cluster(&n).await;
        let _ = std::fs::remove_dir_all(&n.dir);
    });
    // Exit without waiting for the tasks of stopped nodes.
    std::process::exit(0);
}
