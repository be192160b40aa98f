//! `shardctl cluster init`: bootstraps the metadata service once, and adds the nodes that it lacks.
//!
//! Each round reads the state of all nodes and takes the next step, so the command can be repeated after any
//! failure.

use crate::cli::Format;
use crate::client::{CONNECT_TIMEOUT, is_loopback};
use crate::output::json;
use crate::{CliError, CliResult};
use clap::Args;
use meta_client::http::{Http, HttpError};
use meta_client::{ClusterStatus, ClusterView, MemberChange, MemberRole, MetaError};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Duration;
use supervisor::Backoff;

/// Timeout for reading the state of a node.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a membership change, which includes replicating the state to a new node.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(70);
/// Delay between rounds while a node is unreachable or there is no leader.
const RETRY_DELAY: Duration = Duration::from_millis(300);

pub(crate) const EXAMPLES: &str = "Example:\n  shardctl cluster init --node 1=meta1:7001 \
    --node 2=meta2:7001 --node 3=meta3:7001 \\\n    \
    --cluster-token-file pki/cluster.token --cluster-ca pki/ca.pem";

/// Arguments of `cluster init`.
#[derive(Debug, Args)]
pub(crate) struct InitArgs {
    /// A node's --id and the address at which the other nodes reach it. List every node of the service.
    #[arg(long = "node", value_name = "ID=HOST:PORT", required = true, num_args = 1..,
        value_parser = listed_node)]
    nodes: Vec<ListedNode>,
    /// File with the cluster token.
    #[arg(long, value_name = "FILE")]
    cluster_token_file: PathBuf,
    /// PEM file with the CA of the nodes' certificates. Enables TLS; required for remote hosts [default:
    /// --tls-ca].
    #[arg(long, value_name = "FILE")]
    cluster_ca: Option<PathBuf>,
    /// How long to wait for unreachable nodes and for a leader.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = humantime::parse_duration)]
    wait: Duration,
    /// Report what the command would do, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Clone)]
struct ListedNode {
    id: u64,
    address: String,
}

fn listed_node(text: &str) -> Result<ListedNode, String> {
    let parse = || {
        let (id, address) = text.split_once('=')?;
        let (host, port) = address.rsplit_once(':')?;
        let id = id.parse().ok().filter(|id| *id > 0)?;
        let address = address.to_string();
        (!host.is_empty() && port.parse::<u16>().is_ok()).then_some(ListedNode { id, address })
    };
    parse().ok_or_else(|| "expected ID=HOST:PORT with an id from 1, such as 1=meta1:7001".into())
}

/// Why a round has not finished the work.
enum Obstacle {
    /// Waiting may help.
    Transient(String),
    /// The operator has to act.
    Permanent(String),
}

impl ListedNode {
    fn label(&self) -> String {
        format!("node {} at {}", self.id, self.address)
    }

    fn obstacle(&self, error: HttpError) -> Obstacle {
        let node = self.label();
        match error {
            HttpError::Refused(MetaError::Unauthorized) => Obstacle::Permanent(format!(
                "{node} refused the token; --cluster-token-file must be the node's --token-file"
            )),
            HttpError::Refused(MetaError::Rejected(why)) => {
                Obstacle::Permanent(format!("{node}: {why}"))
            }
            HttpError::Refused(why) => Obstacle::Transient(format!("{node}: {why}")),
            HttpError::NotSent { why, .. } | HttpError::NoResponse { why, .. } => {
                Obstacle::Transient(format!("{node} is unreachable: {why}"))
            }
        }
    }
}

/// A listed node with its own view of the cluster, or the reason why it is unreachable.
type PolledNode<'a> = (&'a ListedNode, Result<ClusterView, String>);

/// True if the node has Raft state, and so belongs or once belonged to a service.
fn has_state(view: &ClusterView) -> bool {
    !view.members.is_empty() || view.term > 0
}

/// The result of the command.
#[derive(Default, Serialize)]
struct InitOutcome {
    changed: bool,
    dry_run: bool,
    /// The node that bootstrapped the service in this run.
    bootstrapped: Option<u64>,
    /// The other nodes that became voters in this run.
    added: Vec<u64>,
    cluster: Option<ClusterView>,
}

struct Initializer<'a> {
    args: &'a InitArgs,
    http: Http,
    has_tls: bool,
    outcome: InitOutcome,
}

pub(crate) async fn run(format: Format, args: &InitArgs, tls_ca: Option<&Path>) -> CliResult {
    let ca = args.cluster_ca.as_deref().or(tls_ca);
    let mut init = Initializer {
        args,
        http: client(args, ca)?,
        has_tls: ca.is_some(),
        outcome: InitOutcome::default(),
    };
    let mut retries = Backoff::fixed(RETRY_DELAY).within(args.wait);
    let mut reported = String::new();
    loop {
        let why = match init.round().await {
            Ok(()) => return print(format, init.outcome, args.dry_run),
            Err(Obstacle::Permanent(why)) => return Err(why.into()),
            Err(Obstacle::Transient(why)) => why,
        };
        let Some(pause) = retries.next_pause() else {
            let waited = humantime::format_duration(args.wait);
            return Err(
                format!("{why}. Gave up after {waited}; the command is safe to repeat").into(),
            );
        };
        if why != reported {
            eprintln!("waiting: {why}");
            reported = why;
        }
        tokio::time::sleep(pause).await;
    }
}

/// Checks the arguments, and builds the client for the nodes.
fn client(args: &InitArgs, ca: Option<&Path>) -> Result<Http, CliError> {
    for (n, node) in args.nodes.iter().enumerate() {
        let mut earlier = args.nodes[..n].iter();
        if let Some(other) = earlier.find(|o| o.id == node.id || o.address == node.address) {
            let one = other.label();
            let other = node.label();
            let text = format!("{one} and {other} have the same id or address");
            return Err(CliError { text, code: 2 });
        }
        if ca.is_none() && !is_loopback(&node.address) {
            let at = &node.address;
            return Err(format!(
                "refusing to send the token unencrypted to {at}, which is not a loopback address: pass \
                 --cluster-ca"
            )
            .into());
        }
    }
    let file = &args.cluster_token_file;
    let tokens = std::fs::read_to_string(file).map_err(|e| format!("{}: {e}", file.display()))?;
    let tls = ca.map(tls::client_config);
    let tls = tls.transpose().map_err(|e| e.to_string())?;
    let token = meta_client::token::first_in(&tokens);
    let http = Http::with_connect_timeout(token, tls, CONNECT_TIMEOUT);
    Ok(http.map_err(|e| e.to_string())?)
}

impl<'a> Initializer<'a> {
    async fn round(&mut self) -> Result<(), Obstacle> {
        let nodes = self.poll().await?;
        let is_member = |node: &PolledNode| node.1.as_ref().is_ok_and(has_state);
        if nodes.iter().any(is_member) {
            let cluster = self.leader_view(&nodes).await?;
            return self.add_missing(&nodes, cluster).await;
        }
        // An unreachable node may be a member, and a second service would split the cluster.
        let unreachable = Vec::from_iter(nodes.iter().filter_map(|node| node.1.clone().err()));
        if !unreachable.is_empty() {
            let why = unreachable.join("; ");
            let why = format!("{why}; a service is bootstrapped only if all nodes respond");
            return Err(Obstacle::Transient(why));
        }
        // Concurrent runs choose the same node.
        let Some(first) = self.args.nodes.iter().min_by_key(|node| node.id) else {
            return Ok(());
        };
        self.outcome.changed = true;
        if self.args.dry_run {
            self.outcome.bootstrapped = Some(first.id);
            let ids = self.args.nodes.iter().map(|node| node.id);
            self.outcome.added = ids.filter(|id| *id != first.id).collect();
            return Ok(());
        }
        let body = serde_json::json!({ "address": first.address });
        let sent = self
            .http
            .post(&first.address, "/v1/init", &body, CHANGE_TIMEOUT);
        let cluster = sent.await.map_err(|error| match first.obstacle(error) {
            // A concurrent run was faster. The next round sees its result.
            Obstacle::Permanent(why) | Obstacle::Transient(why) => Obstacle::Transient(why),
        })?;
        self.outcome.bootstrapped = Some(first.id);
        self.add_missing(&nodes, cluster).await
    }

    /// Asks each listed node for its own view.
    async fn poll(&self) -> Result<Vec<PolledNode<'a>>, Obstacle> {
        let mut polled = Vec::new();
        for node in &self.args.nodes {
            let view = match self.view(node, "/v1/cluster?forwarded=1").await {
                Ok(view) if view.node != node.id => {
                    let at = &node.address;
                    let id = node.id;
                    let why = format!("the node at {at} has the id {}, not {id}", view.node);
                    return Err(Obstacle::Permanent(why));
                }
                Ok(view) => Ok(view),
                Err(Obstacle::Transient(why)) => Err(why),
                Err(permanent) => return Err(permanent),
            };
            polled.push((node, view));
        }
        Ok(polled)
    }

    async fn view(&self, node: &ListedNode, path: &str) -> Result<ClusterView, Obstacle> {
        let view = self.http.get(&node.address, path, READ_TIMEOUT).await;
        view.map_err(|error| match error {
            HttpError::NoResponse { why, .. } if !self.has_tls => Obstacle::Transient(format!(
                "{} did not respond ({why}); if it uses TLS, pass --cluster-ca",
                node.label()
            )),
            other => node.obstacle(other),
        })
    }

    /// Returns the view of the leader, which need not be a listed node.
    async fn leader_view(&self, nodes: &[PolledNode<'_>]) -> Result<ClusterView, Obstacle> {
        for (node, own) in nodes {
            if own.as_ref().is_ok_and(has_state)
                && let Ok(view) = self.view(node, "/v1/cluster").await
                && view.leader == Some(view.node)
                && self.has_majority(node).await
            {
                return Ok(view);
            }
        }
        let why = "the metadata service exists but has no leader; a majority of its nodes must be running";
        Err(Obstacle::Transient(why.to_string()))
    }

    /// True if a linearizable read succeeds. A leader that has lost its majority still calls itself leader.
    async fn has_majority(&self, node: &ListedNode) -> bool {
        let read = self.http.get(&node.address, "/v1/proxies", READ_TIMEOUT);
        read.await.is_ok_and(|_: serde_json::Value| true)
    }

    /// Makes a voter of every listed node that is none yet.
    async fn add_missing(
        &mut self,
        nodes: &[PolledNode<'_>],
        mut cluster: ClusterView,
    ) -> Result<(), Obstacle> {
        let listed = nodes.iter().map(|(node, _)| (node.id, &node.address));
        let members = cluster.members.iter().map(|m| (m.id, &m.address));
        let leader = listed.chain(members).find(|(id, _)| *id == cluster.node);
        let leader = leader.map(|(_, at)| at.clone()).unwrap_or_default();
        for (node, own) in nodes {
            if let Ok(own) = own {
                check_same_service(node, own, &cluster)?;
            }
        }
        let mut unreachable = None;
        for (node, own) in nodes {
            let member = cluster.members.iter().find(|m| m.id == node.id);
            if member.is_some_and(|m| m.role != MemberRole::Learner) {
                continue;
            }
            if let Err(why) = own {
                unreachable = Some(why.clone());
                continue;
            }
            self.outcome.changed = true;
            let id = node.id;
            let address = member.map_or(&node.address, |m| &m.address).clone();
            let steps = [
                MemberChange::Add { id, address },
                MemberChange::Promote { id },
            ];
            for step in steps.iter().filter(|_| !self.args.dry_run) {
                let sent = self.http.post(&leader, "/v1/members", step, CHANGE_TIMEOUT);
                cluster = sent.await.map_err(|error| match MetaError::from(error) {
                    MetaError::Rejected(why) => Obstacle::Permanent(why.to_string()),
                    why => Obstacle::Transient(format!("cannot add {}: {why}", node.label())),
                })?;
            }
            if !self.outcome.added.contains(&id) {
                self.outcome.added.push(id);
            }
        }
        self.outcome.cluster = Some(cluster);
        unreachable.map_or(Ok(()), |why| Err(Obstacle::Transient(why)))
    }
}

/// Fails if a node, whose view is `own`, cannot be or become a member of `cluster`.
fn check_same_service(
    node: &ListedNode,
    own: &ClusterView,
    cluster: &ClusterView,
) -> Result<(), Obstacle> {
    let member = cluster.members.iter().find(|m| m.id == node.id);
    let label = node.label();
    let leader = cluster.node;
    let leads_another = own.leader == Some(node.id) && own.members.iter().all(|m| m.id != leader);
    if has_state(own) && (member.is_none() || leads_another) {
        return Err(Obstacle::Permanent(format!(
            "{label} belongs to another metadata service than node {leader}, or was removed from it; \
             replace it with a node that has an empty data directory"
        )));
    }
    match member {
        Some(m) if !has_state(own) && m.address != node.address => {
            Err(Obstacle::Permanent(format!(
                "the service already has a node {} at {}; give the new node another id",
                m.id, m.address
            )))
        }
        _ => Ok(()),
    }
}

fn print(format: Format, outcome: InitOutcome, dry_run: bool) -> CliResult {
    if format == Format::Json {
        return json(&InitOutcome { dry_run, ..outcome });
    }
    let (bootstrapped, added) = if dry_run {
        ("Would bootstrap", "Would add")
    } else {
        ("Bootstrapped", "Added")
    };
    if let Some(id) = outcome.bootstrapped {
        println!("{bootstrapped} the metadata service on node {id}.");
    }
    for id in &outcome.added {
        println!("{added} node {id}.");
    }
    if !outcome.changed {
        println!("All listed nodes are members already.");
    }
    let show =
        |view: &ClusterView| super::show_cluster(format, &ClusterStatus::new(view.clone(), None));
    outcome.cluster.as_ref().map_or(Ok(0), show)
}
