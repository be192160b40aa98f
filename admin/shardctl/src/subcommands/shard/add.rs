//! `shardctl shard add`: adds a shard or an external server, or changes its address.

use crate::CliResult;
use crate::cli::{ChangeOptions, WaitOption};
use crate::client::Client;
use crate::job_wait::{JobCommand, Until};
use crate::subcommands::reshard;
use crate::summary::Summary;
use admin_types::command::AdminCommand;
use admin_types::shard::{PostgresShardRequest, ShardView};
use clap::{Args, ValueEnum};

const MYSQL_PORT: u16 = 3306;
const POSTGRES_PORT: u16 = 5432;
const POSTGRES_DATABASE: &str = "shardwright";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Engine {
    /// MariaDB or MySQL.
    Mysql,
    /// PostgreSQL 15 or later.
    Postgres,
}

#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    /// Shard name.
    name: String,
    /// Host of the primary. For PostgreSQL, the primary and its standbys as HOST:PORT, separated by commas.
    host: String,
    /// Port of the primary [default: 3306, or 5432 for PostgreSQL].
    #[arg(long)]
    port: Option<u16>,
    /// The server's database engine.
    #[arg(long, value_enum, default_value_t = Engine::Mysql)]
    engine: Engine,
    /// For PostgreSQL: the database whose schemas hold the cluster's tables [default: shardwright].
    #[arg(long)]
    database: Option<String>,
    /// For PostgreSQL: use a new primary even though the old one's commits did not wait for a standby.
    #[arg(long)]
    accept_data_loss: bool,
    /// Add the server even if a check reports a critical finding.
    #[arg(long)]
    force: bool,
    /// Add an external server: a MySQL or MariaDB server outside the cluster. Tables can be moved
    /// from and to it, but are not served while they are on it.
    #[arg(long)]
    external: bool,
    #[command(flatten)]
    wait: WaitOption,
    #[command(flatten)]
    options: ChangeOptions,
}

/// Parses `HOST[:PORT],...`, where an IPv6 address with a port is in brackets.
fn parse_hosts(list: &str, port: u16) -> Result<Vec<(String, u16)>, String> {
    let parse = |entry: &str| {
        let (host, port) = match entry.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
                (host, port.parse().ok())
            }
            _ => (entry, Some(port)),
        };
        let host = host.trim_matches(['[', ']']).to_string();
        port.filter(|_| !host.is_empty())
            .map(|port| (host, port))
            .ok_or(format!("{entry:?} is not HOST or HOST:PORT"))
    };
    list.split(',').map(parse).collect()
}

impl AddArgs {
    /// Returns the command, and the address that it names. `known` is the shard if it exists.
    fn command(&self, known: Option<&ShardView>) -> Result<(AdminCommand, String), String> {
        let name = self.name.clone();
        let force = self.force;
        if self.engine == Engine::Mysql {
            if self.database.is_some() || self.accept_data_loss {
                return Err(
                    "--database and --accept-data-loss require --engine postgres".to_string(),
                );
            }
            let host = self.host.clone();
            let port = self.port.unwrap_or(MYSQL_PORT);
            let address = format!("{host}:{port}");
            return Ok((
                AdminCommand::PutShard {
                    name,
                    host,
                    port,
                    force,
                    external: self.external,
                },
                address,
            ));
        }
        if self.external {
            return Err("a PostgreSQL server is added as a shard: omit --external".to_string());
        }
        let hosts = parse_hosts(&self.host, self.port.unwrap_or(POSTGRES_PORT))?;
        let address =
            Vec::from_iter(hosts.iter().map(|(host, port)| format!("{host}:{port}"))).join(",");
        let database = self
            .database
            .as_deref()
            .or(known.and_then(|shard| shard.postgres_database.as_deref()));
        let database = database.unwrap_or(POSTGRES_DATABASE).to_string();
        let request = PostgresShardRequest {
            name,
            hosts,
            database,
            force,
            accept_data_loss: self.accept_data_loss,
        };
        Ok((AdminCommand::PutPostgresShard { shard: request }, address))
    }
}

pub(super) async fn run(client: &Client, args: &AddArgs) -> CliResult {
    let shards: Vec<ShardView> = client.get("/v1/shards").await?;
    let options = &args.options;
    let known = shards.iter().find(|shard| shard.name == args.name);
    let (command, address) = args.command(known)?;
    match known {
        Some(shard) => {
            let question = format!(
                "This changes the address of shard {} from {}:{} to {address}; its data must already be \
                 there.",
                shard.name, shard.host, shard.port
            );
            let summary = Summary::address_change(&shard.name, &address);
            client
                .execute_as(summary, command, options, Some(&question))
                .await
        }
        None if args.external || options.dry_run => client.execute(command, options, None).await,
        None => add(client, command, args.wait, options).await,
    }
}

/// Adds a new shard, which exists only once a job has copied the reference tables to it, if there are any.
async fn add(
    client: &Client,
    command: AdminCommand,
    wait: WaitOption,
    options: &ChangeOptions,
) -> CliResult {
    let added = Summary::of(&command).message(options.dry_run);
    let mut submitted = JobCommand::submit(client, command, options, None).await?;
    // Shards join one at a time.
    let reshards = reshard::list(client).await?;
    if let Some(joining) = reshards.iter().find(|view| view.adds_shard) {
        client.say("The shard can be used once a job has copied the reference tables to it.");
        submitted.jobs = vec![joining.job];
    }
    if !wait.applies(options) {
        return submitted.report(client).await;
    }
    submitted.wait(client, Until::Completed).await?;
    submitted.report_as(client, &added).await
}
