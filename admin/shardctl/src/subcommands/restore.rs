//! `shardctl restore`: restores a cluster or some tables from backups. It does not use the admin API.

mod tables;

use crate::cli::Format;
use crate::output::{confirm, json, table};
use crate::transfer::{ByteBar, destination, size};
use crate::{CliError, CliResult};
use backup::restore::{
    ClusterRestore, MetadataRecoveryOptions, RestoreReport, RestoreServers, RestoredShard,
    parse_time,
};
use backup::restore_points::PointChoice;
use backup::{Repository, TransferProgress};
use clap::Args;
use instance::InstanceLogin;
use stats::UtcTimestamp;
use std::path::PathBuf;

pub(crate) const EXAMPLES: &str = "Examples:\n  \
    shardctl restore --from /mnt/backups --to-time '2027-01-05 14:30:00' --dry-run\n  \
    shardctl restore --from /mnt/backups --to-time '2027-01-05 14:30:00' \\\n    \
    --shard s1=db7:3306 --shard s2=db8:3306 --user dba --password-file dba.pw\n  \
    shardctl restore --from /mnt/backups --to-time '2027-01-05 14:30:00' \\\n    \
    --table shop.orders --as shop.orders_before --scratch db9 --cluster proxy1:3307\n  \
    shardctl restore --from /mnt/backups --metadata-only --user dba --password-file dba.pw";

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The directory or s3://BUCKET/PREFIX with the backups.
    #[arg(long, value_name = "LOCATION")]
    from: String,
    /// The file with the encryption key.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Use the last restore point at or before this time, in UTC unless it has an offset [default: the last].
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    to_time: Option<u64>,
    /// Use the restore point of this backup.
    #[arg(long, value_name = "NAME", conflicts_with = "to_time")]
    backup: Option<String>,
    /// The empty server for a shard; give one for each.
    #[arg(long, value_name = "NAME=HOST[:PORT]", value_parser = parse_server)]
    shard: Vec<(String, (String, u16))>,
    /// An account on those servers: root, or a management account with the privileges for restores.
    #[arg(long, default_value = "root")]
    user: String,
    /// The file with that account's password.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The management account on the servers for PostgreSQL shards, which owns their empty database.
    #[arg(long, value_name = "USER")]
    postgres_user: Option<String>,
    /// The file with that account's password.
    #[arg(long, value_name = "FILE", requires = "postgres_user")]
    postgres_password_file: Option<PathBuf>,
    /// PEM file with the CA of the servers' certificates. Setting it makes TLS required.
    #[arg(long, value_name = "FILE")]
    shard_tls_ca: Option<PathBuf>,
    /// Keep the cluster's shards as they are, and recover only the metadata, after all its nodes were lost.
    #[arg(long, conflicts_with_all = ["shard", "to_time", "backup", "table"])]
    metadata_only: bool,
    /// With --metadata-only: continue although a schema has changed since the last restore point.
    #[arg(long, requires = "metadata_only")]
    force: bool,
    #[command(flatten)]
    tables: tables::TableArgs,
    /// Show the restore point and check the servers, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt of --metadata-only.
    #[arg(long, short)]
    yes: bool,
}

fn parse_server(text: &str) -> Result<(String, (String, u16)), String> {
    let (name, address) = text.split_once('=').ok_or("expected NAME=HOST[:PORT]")?;
    Ok((name.to_string(), parse_address(address)?))
}

/// Parses `DATABASE.TABLE`.
pub(crate) fn parse_table(text: &str) -> Result<catalog::TableName, String> {
    let parts = text
        .split_once('.')
        .filter(|(database, table)| !database.is_empty() && !table.is_empty());
    let (database, table) = parts.ok_or("expected DATABASE.TABLE")?;
    Ok(catalog::TableName::new(database, table))
}

/// Parses `HOST[:PORT]`.
pub(crate) fn parse_address(address: &str) -> Result<(String, u16), String> {
    let (host, port) = match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
        Some((host, port)) => (
            host,
            port.parse().map_err(|_| format!("{port} is not a port"))?,
        ),
        None => (address, 3306),
    };
    Ok((host.trim_matches(['[', ']']).to_string(), port))
}

fn login(
    args: &RestoreArgs,
    user: &str,
    password_file: Option<&PathBuf>,
) -> Result<InstanceLogin, CliError> {
    let read = |path: &PathBuf| {
        std::fs::read_to_string(path).map_err(|e| format!("{}: {e}", path.display()))
    };
    let password = password_file.map(read).transpose()?.unwrap_or_default();
    Ok(InstanceLogin {
        user: user.to_string(),
        password: password.trim_end_matches(['\r', '\n']).to_string(),
        tls_ca: args.shard_tls_ca.clone(),
    })
}

pub(crate) async fn run(format: Format, args: &RestoreArgs) -> CliResult {
    let choice = args
        .to_time
        .map(PointChoice::Time)
        .or(args.backup.clone().map(PointChoice::Backup));
    let repository = Repository::open(&destination(&args.from, &args.key_file)?).await?;
    let restore = ClusterRestore::open(repository, choice.unwrap_or(PointChoice::Latest)).await?;
    let postgres_login = args
        .postgres_user
        .as_ref()
        .map(|user| login(args, user, args.postgres_password_file.as_ref()))
        .transpose()?;
    let mut report = restore.report()?;
    let login = login(args, &args.user, args.password_file.as_ref())?;
    if args.tables.has_tables() {
        return tables::run(format, args, &restore, login).await;
    }
    let point = UtcTimestamp(report.point_ms);
    if args.metadata_only {
        let question = format!("Users, privileges and settings go back to {point}.");
        confirm(&question, args.yes || args.dry_run)?;
        let options = MetadataRecoveryOptions {
            dry_run: args.dry_run,
            force: args.force,
        };
        restore.recover_metadata(&login, options).await?;
    } else if !args.dry_run || !args.shard.is_empty() {
        let addresses = args.shard.iter().cloned().collect();
        let servers = RestoreServers {
            login,
            postgres_login,
            addresses,
        };
        let progress = TransferProgress::new(0);
        report = if args.dry_run {
            restore.dry_run(&servers).await?
        } else {
            ByteBar::new(format)
                .follow(&progress, restore.run(&servers, &progress))
                .await?
        };
    }
    if format == Format::Json {
        return json(&report);
    }
    print(&report, args);
    Ok(0)
}

fn print(report: &RestoreReport, args: &RestoreArgs) {
    let point = UtcTimestamp(report.point_ms);
    if !args.metadata_only {
        let row = |shard: &RestoredShard| {
            let method = shard.method.name().to_string();
            vec![
                shard.name.clone(),
                shard.backup.clone(),
                method,
                size(shard.bytes),
                shard.gtids.clone(),
            ]
        };
        table(
            &["shard", "backup", "method", "size", "GTIDs"],
            report.shards.iter().map(row).collect(),
        );
    }
    report
        .notes
        .iter()
        .for_each(|note| println!("note: {note}"));
    let what = if args.metadata_only {
        "the metadata"
    } else {
        "the cluster"
    };
    if args.dry_run {
        println!("Dry run: would restore {what} as of {point}.");
    } else if args.metadata_only {
        println!("Restored {what} as of {point}.");
        println!(
            "Next, start empty metadata nodes, empty meta.dir of every proxy, and start the proxies."
        );
    } else {
        println!("Restored {what} as of {point}.");
        println!(
            "Next, start a proxy with a new metadata service and these servers as its [[shards]]."
        );
    }
}
