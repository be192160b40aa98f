//! The format gate: a change of a new catalog format waits for all metadata nodes and proxies. The tests
//! imitate an older version by sending its messages, and raise the format of an empty catalog by an import.

use crate::harness::binaries::SHARDWRIGHT;
use crate::harness::meta_node::MetaNodes;
use crate::harness::wait::{DEADLINE, eventually};
use catalog::format::{LATEST_FORMAT, OLDEST_FORMAT};
use catalog::{Change, ChangeResult, Fence, State};
use meta_client::http::HttpError;
use meta_client::request::proposal;
use meta_client::{ClusterView, MemberChange};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Returns a change that needs the latest format.
fn new_format() -> Change {
    let mut state = State::default();
    state.catalog.epoch = 1;
    state.catalog.format = LATEST_FORMAT;
    Change::Import(state.into())
}

fn old_registration() -> Change {
    let registration =
        json!({"name": "old", "address": "127.0.0.1:3306", "version": "0.0.1", "format": 1});
    Change::Register(serde_json::from_value(registration).unwrap())
}

/// Submits a change to a node, retrying while there is no leader.
async fn submit(nodes: &MetaNodes, id: usize, change: Change) -> ChangeResult {
    let http = nodes.http();
    let p = proposal("test", change, None).unwrap();
    let mut result = None;
    eventually("the change has a result", async || {
        result = http
            .submit(
                nodes.address(id),
                &p,
                meta_client::http::Forwarding::Allowed,
                DEADLINE,
            )
            .await
            .ok();
        result.is_some()
    })
    .await;
    result.unwrap()
}

#[track_caller]
fn assert_rejected(result: ChangeResult, why: &str) {
    let is_expected = matches!(&result, ChangeResult::Rejected(r) if r.to_string().contains(why));
    assert!(is_expected, "{result:?}");
}

async fn view(nodes: &MetaNodes, id: usize) -> ClusterView {
    let http = nodes.http();
    let path = "/v1/cluster?forwarded=1";
    http.get(nodes.address(id), path, DEADLINE).await.unwrap()
}

async fn change_members(nodes: &MetaNodes, change: MemberChange) -> Result<Value, HttpError> {
    let http = nodes.http();
    http.post(nodes.address(1), "/v1/members", &change, DEADLINE)
        .await
}

/// Imitates node 2 of an older version: it reports format 1, and knows no other path.
async fn serve_old_node(listener: TcpListener) {
    while let Ok((mut socket, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut request = [0; 4096];
            let _ = socket.read(&mut request).await;
            let (status, body) = match &request {
                r if r.starts_with(b"GET /v1/cluster") => (
                    200,
                    r#"{"node":2,"term":0,"epoch":0,"members":[],"info":{"version":"0","format":1}}"#,
                ),
                // Raft would retry an error at once.
                r if r.starts_with(b"POST /raft") => return std::future::pending().await,
                _ => (404, ""),
            };
            let head = format!("HTTP/1.1 {status} -\r\nConnection: close");
            let response = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            let _ = socket.write_all(response.as_bytes()).await;
            let _ = socket.read_to_end(&mut Vec::new()).await;
        });
    }
}

#[tokio::test]
async fn an_old_proxy_blocks_the_new_format_and_is_refused_afterwards() {
    let mut nodes = MetaNodes::new(1, false);
    nodes.start(1).await;
    nodes.init(&[1]);
    let http = nodes.http();
    let at = nodes.address(1);
    let registered = submit(&nodes, 1, old_registration()).await;
    let incarnation = registered.incarnation().unwrap();
    let refused = submit(&nodes, 1, new_format()).await;
    assert_rejected(refused, "proxy old supports only format 1");

    submit(&nodes, 1, Change::Fence(Fence::new(incarnation, "test"))).await;
    let accepted = submit(&nodes, 1, new_format()).await;
    assert_eq!(accepted, ChangeResult::Done { epoch: 1 });
    let refused = submit(&nodes, 1, old_registration()).await;
    assert_rejected(refused, "supports only format 1");
    let path = "/v1/catalog?epoch=99&wait_ms=0";
    let old_path = format!("{path}&format=1");
    let old: Result<Value, _> = http.get(at, &old_path, DEADLINE).await;
    let refusal = old.unwrap_err().to_string();
    assert!(refusal.contains("supports only format 1"), "{refusal}");
    let path = format!("{path}&format={LATEST_FORMAT}");
    let new: Value = http.get(at, &path, DEADLINE).await.unwrap();
    assert_eq!(new["catalog"]["format"], LATEST_FORMAT);
}

#[tokio::test]
async fn an_old_or_unknown_node_blocks_the_new_format_and_cannot_join_afterwards() {
    let mut nodes = MetaNodes::new(2, false);
    nodes.start(1).await;
    nodes.init(&[1]);
    let id = 2;
    let address = nodes.address(2).to_string();
    let add = MemberChange::Add { id, address };
    change_members(&nodes, add.clone()).await.unwrap();
    let unknown = format!("node 2 at {} is unreachable", nodes.address(2));
    assert_rejected(submit(&nodes, 1, new_format()).await, &unknown);

    let listener = TcpListener::bind(nodes.address(2)).await.unwrap();
    tokio::spawn(serve_old_node(listener));
    let is_known = async || view(&nodes, 1).await.members[1].info.is_some();
    eventually("node 2 has reported", is_known).await;
    let refused = submit(&nodes, 1, new_format()).await;
    assert_rejected(refused, "supports only format 1");
    assert_rejected(submit(&nodes, 2, new_format()).await, "older version");

    let removed = change_members(&nodes, MemberChange::Remove { id });
    removed.await.unwrap();
    let accepted = submit(&nodes, 1, new_format()).await;
    assert_eq!(accepted, ChangeResult::Done { epoch: 1 });
    eventually("the old node is refused", async || {
        let refused = change_members(&nodes, add.clone()).await.unwrap_err();
        refused.to_string().contains("supports only format 1")
    })
    .await;
}

#[tokio::test]
async fn a_node_that_was_seen_with_the_new_format_may_be_down() {
    let mut nodes = MetaNodes::new(3, false);
    for id in 1..=3 {
        nodes.start(id).await;
    }
    nodes.init(&[1, 2, 3]);
    for id in [2, 3] {
        let knows_all = async || {
            let members = view(&nodes, id).await.members;
            members.iter().filter(|m| m.info.is_some()).count() == 3
        };
        eventually("the node knows all formats", knows_all).await;
    }
    // The knowledge survives a change of leader, and restarts.
    (1..=3).for_each(|id| nodes.kill(id));
    nodes.start(2).await;
    nodes.start(3).await;
    let accepted = submit(&nodes, 2, new_format()).await;
    assert_eq!(accepted, ChangeResult::Done { epoch: 1 });
    nodes.start(1).await;
    nodes.until_ok(1, "/readyz").await;
    assert_eq!(view(&nodes, 1).await.epoch, 1);
}

#[test]
fn compatibility_reports_the_formats_of_the_build() {
    let mut command = std::process::Command::new(SHARDWRIGHT);
    let out = command.arg("compatibility").output().unwrap();
    let report: Value = serde_json::from_slice(&out.stdout).unwrap();
    assert_eq!(report["version"], env!("CARGO_PKG_VERSION"));
    assert!(report["build"].is_string(), "{report}");
    assert_eq!(report["format"], LATEST_FORMAT);
    assert_eq!(report["oldest_format"], OLDEST_FORMAT);
}
