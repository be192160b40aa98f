//! The Topology page: a picture and lists of shards, instances, proxies and metadata nodes.

use super::access::can_operate;
use super::page::{Layout, html};
use super::topology_diagram::{Node, draw};
use super::{Dashboard, formatting};
use admin_types::instance::InstanceView;
use admin_types::shard::ShardHealth;
use askama::Template;
use axum::extract::State;
use axum::response::Response;
use meta_client::clock::now_ms;
use meta_client::{ClusterView, MemberView, ProxyView};

/// A proxy without a heartbeat for longer than this is shown as unhealthy.
const HEARTBEAT_AGE_MAX_MS: u64 = 3_000;

struct ProxyRow {
    name: String,
    address: String,
    version: String,
    since: String,
    sessions: String,
    state: String,
    is_healthy: bool,
}

struct NodeRow {
    id: u64,
    address: String,
    role: String,
    log: String,
}

#[derive(Template)]
#[template(path = "topology.html")]
struct Topology {
    layout: Layout,
    /// The picture, as HTML.
    diagram: String,
    can_operate: bool,
    shards: Vec<ShardHealth>,
    /// Empty if no shard has a replica.
    instances: Vec<InstanceView>,
    proxies: Vec<ProxyRow>,
    nodes: Vec<NodeRow>,
    /// The error, if the metadata nodes could not be listed.
    nodes_error: Option<String>,
    epoch: u64,
}

pub(super) async fn show(State(dashboard): State<Dashboard>) -> Response {
    let meta = dashboard.controller.meta();
    let every = dashboard.controller.proxies();
    let (cluster, proxies, counters) =
        tokio::join!(meta.cluster(), meta.proxies(), every.counters());
    let epoch = meta.watch().borrow().epoch;
    let layout = dashboard.layout("Topology", "/topology");
    let mut layout = layout.warn_unreachable(&counters.unreachable, counters.stale.as_ref());
    let registered = proxies.unwrap_or_else(|e| {
        layout.warnings.push(format!("registered proxies: {e}"));
        Vec::new()
    });
    let sessions = |name: &str| {
        let found = counters.proxies.iter().find(|c| c.proxy == name);
        found.map_or("–".to_string(), |c| formatting::count(c.sessions))
    };
    let mut rows: Vec<_> = registered
        .iter()
        .map(|p| proxy(p, epoch, sessions(&p.name)))
        .collect();
    // A proxy with an embedded metadata node is not registered.
    let unregistered = counters.proxies.iter();
    let unregistered = unregistered.filter(|c| registered.iter().all(|p| p.name != c.proxy));
    rows.extend(unregistered.map(|c| ProxyRow {
        name: c.proxy.clone(),
        address: c.proxy.clone(),
        version: env!("CARGO_PKG_VERSION").to_string(),
        since: format!("{} ago", formatting::span(c.uptime_s)),
        sessions: formatting::count(c.sessions),
        state: "serving".to_string(),
        is_healthy: true,
    }));
    let (nodes, nodes_error) = match cluster {
        Ok(view) => (nodes(&view), None),
        Err(e) => (Vec::new(), Some(e.to_string())),
    };
    let mut instances = dashboard.controller.instances().await;
    let shards = dashboard.controller.shard_health();
    let proxy_nodes = Vec::from_iter(rows.iter().map(proxy_node));
    let diagram = draw(&shards, &instances, &proxy_nodes, &metadata_nodes(&nodes));
    if instances.iter().all(InstanceView::is_primary) {
        instances.clear();
    }
    html(&Topology {
        layout,
        diagram,
        can_operate: can_operate(),
        shards,
        instances,
        proxies: rows,
        nodes,
        nodes_error,
        epoch,
    })
}

fn proxy(proxy_view: &ProxyView, epoch: u64, sessions: String) -> ProxyRow {
    let heartbeat_age = proxy_view.silent_ms.filter(|ms| *ms > HEARTBEAT_AGE_MAX_MS);
    let state = match (heartbeat_age, proxy_view.draining, proxy_view.epoch) {
        (Some(ms), ..) => format!("no heartbeat for {}", formatting::span(ms / 1_000)),
        (None, true, _) if proxy_view.resharding_worker => "resharding worker".to_string(),
        (None, true, _) => "drained".to_string(),
        (None, false, Some(own)) if own < epoch => format!("still at epoch {own}"),
        _ => "serving".to_string(),
    };
    ProxyRow {
        name: proxy_view.name.clone(),
        address: proxy_view.address.clone(),
        version: proxy_view.version.clone(),
        since: formatting::ago(proxy_view.since_ms, now_ms()),
        sessions,
        is_healthy: heartbeat_age.is_none(),
        state,
    }
}

fn proxy_node(row: &ProxyRow) -> Node {
    let (health, detail) = match row.state.as_str() {
        _ if !row.is_healthy => ("critical", row.state.clone()),
        "serving" => ("good", format!("sessions: {}", row.sessions)),
        "resharding worker" => ("good", row.state.clone()),
        _ => ("warning", row.state.clone()),
    };
    Node {
        name: row.name.clone(),
        role: String::new(),
        detail,
        health,
    }
}

/// Returns the metadata nodes for the picture. `rows` is empty if the service did not respond.
fn metadata_nodes(rows: &[NodeRow]) -> Vec<Node> {
    if rows.is_empty() {
        return vec![Node {
            name: "unavailable".to_string(),
            role: String::new(),
            detail: "no node responds".to_string(),
            health: "critical",
        }];
    }
    let has_leader = rows.iter().any(|row| row.role == "leader");
    let node = |row: &NodeRow| {
        let (health, detail) = match row.role.as_str() {
            _ if !has_leader => ("critical", "there is no leader"),
            "leader" if row.address.is_empty() => ("good", "embedded in the proxy"),
            "leader" => ("good", row.address.as_str()),
            // The service does not report whether a follower is up.
            _ => ("unknown", row.address.as_str()),
        };
        Node {
            name: format!("node {}", row.id),
            role: row.role.clone(),
            detail: detail.to_string(),
            health,
        }
    };
    rows.iter().map(node).collect()
}

fn nodes(view: &ClusterView) -> Vec<NodeRow> {
    let row = |m: &MemberView| NodeRow {
        id: m.id,
        address: m.address.clone(),
        role: if view.leader == Some(m.id) {
            "leader".to_string()
        } else {
            format!("{:?}", m.role).to_lowercase()
        },
        log: m.log_index.map_or("unknown".to_string(), |n| n.to_string()),
    };
    view.members.iter().map(row).collect()
}
