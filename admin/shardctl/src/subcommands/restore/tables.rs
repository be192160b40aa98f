//! `shardctl restore --table`: brings tables back into the running cluster.

use super::{RestoreArgs, login, parse_address, parse_table};
use crate::CliResult;
use crate::cli::Format;
use crate::output::json;
use crate::transfer::ByteBar;
use backup::TransferProgress;
use backup::restore::{ClusterRestore, ProxyLogin, ScratchServers, TableRestore};
use catalog::TableName;
use clap::Args;
use instance::InstanceLogin;
use stats::UtcTimestamp;
use std::collections::BTreeSet;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub(super) struct TableArgs {
    /// Restore only this table, into the running cluster. Can be repeated.
    #[arg(long, value_name = "DATABASE.TABLE", value_parser = parse_table, requires = "cluster")]
    table: Vec<TableName>,
    /// The name that the table gets; give one for each --table [default: its own, if that is free].
    #[arg(long = "as", value_name = "DATABASE.TABLE", value_parser = parse_table, requires = "table")]
    restore_as: Vec<TableName>,
    /// With --table: an empty server, on which one shard after another is restored.
    #[arg(long, value_name = "HOST[:PORT]", value_parser = parse_address, requires = "table")]
    scratch: Option<(String, u16)>,
    /// With --table: the SQL port of a proxy.
    #[arg(long, value_name = "HOST[:PORT]", value_parser = parse_address, requires = "table")]
    cluster: Option<(String, u16)>,
    /// The SQL account there, which creates and fills the tables.
    #[arg(long, value_name = "USER", default_value = "root")]
    cluster_user: String,
    /// The file with that account's password.
    #[arg(long, value_name = "FILE", requires = "cluster")]
    cluster_password_file: Option<PathBuf>,
    /// PEM file with the CA of the proxy's SQL port. Setting it makes TLS required.
    #[arg(long, value_name = "FILE", requires = "cluster")]
    cluster_tls_ca: Option<PathBuf>,
}

impl TableArgs {
    pub(super) fn has_tables(&self) -> bool {
        !self.table.is_empty()
    }

    /// Pairs each table with the name that it gets.
    fn names(&self) -> Result<Vec<(TableName, TableName)>, String> {
        let new = if self.restore_as.is_empty() {
            &self.table
        } else {
            &self.restore_as
        };
        if BTreeSet::from_iter(new).len() != self.table.len() || new.len() != self.table.len() {
            return Err("each --table needs an --as of its own".to_string());
        }
        Ok(self
            .table
            .iter()
            .cloned()
            .zip(new.iter().cloned())
            .collect())
    }
}

pub(super) async fn run(
    format: Format,
    args: &RestoreArgs,
    restore: &ClusterRestore,
    scratch_login: InstanceLogin,
) -> CliResult {
    let own = &args.tables;
    let request = TableRestore {
        tables: own.names()?,
        scratch: ScratchServers {
            login: scratch_login,
            common: own.scratch.clone(),
            by_shard: args.shard.iter().cloned().collect(),
        },
        proxy: ProxyLogin {
            address: own.cluster.clone().unwrap_or_default(),
            login: InstanceLogin {
                tls_ca: own.cluster_tls_ca.clone(),
                ..login(args, &own.cluster_user, own.cluster_password_file.as_ref())?
            },
        },
        dry_run: args.dry_run,
    };
    let progress = TransferProgress::new(0);
    let work = restore.restore_tables(&request, &progress);
    let (report, tables) = ByteBar::new(format).follow(&progress, work).await?;
    if format == Format::Json {
        return json(&serde_json::json!({
            "point_ms": report.point_ms, "shards": report.shards, "notes": report.notes, "tables": tables,
        }));
    }
    report
        .notes
        .iter()
        .for_each(|note| println!("note: {note}"));
    let point = UtcTimestamp(report.point_ms);
    for table in tables {
        let what = format!("{} of {point} as {}", table.table, table.restored_as);
        match table.rows {
            Some(rows) => println!("Restored {what}: {rows} rows."),
            None => println!("Dry run: would restore {what}."),
        }
    }
    Ok(0)
}
