//! `shardctl cluster`: manages the nodes of the metadata service.

pub(crate) mod init;

use crate::CliResult;
use crate::cli::Format;
use crate::client::Client;
use crate::output::{confirm, json, or_dash, table};
use clap::Subcommand;
use meta_client::{ClusterStatus, MemberChange};

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Show the metadata nodes, the leader, and each node's role, log index, version and catalog format.
    Status,
    /// Bootstrap the metadata service, or add the listed nodes that it lacks. Safe to repeat.
    ///
    /// Connects directly to the nodes, which must have been started without --init or --join. A service is
    /// bootstrapped only if all listed nodes respond and none belongs to one. Nodes are never removed.
    #[command(after_help = init::EXAMPLES)]
    Init(init::InitArgs),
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
        Verb::Status => return show_cluster(client.format, &client.get("/v1/cluster").await?),
        Verb::Init(args) => return init::run(client.format, args, None).await,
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
    show_cluster(client.format, &client.post("/v1/members", &change).await?)
}

fn show_cluster(format: Format, status: &ClusterStatus) -> CliResult {
    if format == Format::Json {
        return json(status);
    }
    let view = &status.view;
    let leader = or_dash(&view.leader);
    println!(
        "leader {leader}, term {}, catalog epoch {}",
        view.term, view.epoch
    );
    if status.has_quorum == Some(false) {
        println!(
            "no quorum: there are no failovers and no schema changes until a majority is back"
        );
    }
    let role = |m: &meta_client::MemberView| {
        if status.failed_nodes.contains(&m.id) {
            "down".to_string()
        } else {
            m.role.to_string()
        }
    };
    let row = |m: &meta_client::MemberView| {
        vec![
            m.id.to_string(),
            m.address.clone(),
            role(m),
            or_dash(&m.log_index),
            or_dash(&m.info.as_ref().map(|i| i.version.clone())),
            or_dash(&m.info.as_ref().map(|i| i.format)),
        ]
    };
    let rows = view.members.iter().map(row).collect();
    let head = ["node", "address", "role", "log index", "version", "format"];
    table(&head, rows);
    Ok(0)
}
