//! `shardctl cluster`: manages the nodes of the metadata service.

use crate::CliResult;
use crate::cli::Format;
use crate::client::Client;
use crate::output::{confirm, json, or_dash, table};
use clap::Subcommand;
use meta_client::{ClusterView, MemberChange};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Show the metadata nodes, the leader and each node's log index.
    Status,
    /// Bootstrap the metadata service on a node that was started without --init or --join.
    ///
    /// Connects directly to the node: pass the cluster token with --token-file, and the CA of the node
    /// certificates with --tls-ca.
    #[command(
        after_help = "Example:\n  shardctl --token-file cluster.token cluster init 127.0.0.1:7101"
    )]
    Init {
        /// Host and port of the node (its --listen address).
        node: String,
    },
    /// Add a node as a non-voting learner (`shardwright meta --join` adds and promotes a node).
    Add {
        /// Node id.
        id: u64,
        /// Host and port of the node.
        address: String,
    },
    /// Promote a learner to a voting member.
    Promote {
        /// Node id.
        id: u64,
    },
    /// Remove a node from the metadata service.
    Remove {
        /// Node id.
        id: u64,
        /// Skip the confirmation prompt.
        #[arg(long, short)]
        yes: bool,
    },
}

pub(crate) async fn run(client: &Client, verb: &Verb) -> CliResult {
    let change = match verb {
        Verb::Status => return show_cluster(client, &client.get("/v1/cluster").await?),
        Verb::Init { node } => return show_cluster(client, &client.init(node).await?),
        Verb::Add { id, address } => MemberChange::Add {
            id: *id,
            address: address.clone(),
        },
        Verb::Promote { id } => MemberChange::Promote { id: *id },
        Verb::Remove { id, yes } => {
            confirm(
                &format!("This removes node {id} from the metadata service."),
                *yes,
            )?;
            MemberChange::Remove { id: *id }
        }
    };
    show_cluster(client, &client.post("/v1/members", &change).await?)
}

fn show_cluster(client: &Client, view: &ClusterView) -> CliResult {
    if client.format == Format::Json {
        return json(view);
    }
    let leader = or_dash(&view.leader);
    println!(
        "leader {leader}, term {}, catalog epoch {}",
        view.term, view.epoch
    );
    let row = |m: &meta_client::MemberView| {
        vec![
            m.id.to_string(),
            m.address.clone(),
            m.role.to_string(),
            or_dash(&m.log_index),
        ]
    };
    let rows = view.members.iter().map(row).collect();
    table(&["node", "address", "role", "log index"], rows);
    Ok(0)
}
