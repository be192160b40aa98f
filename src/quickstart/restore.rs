//! `quickstart --restore`: starts new servers and restores a backup onto them.

use super::postgres;
use super::server_program::ServerFlavor;
use super::servers::{self, NAME_FILE};
use crate::cli::{QuickstartArgs, print_line};
use anyhow::{Result, bail};
use backup::restore::{ClusterRestore, RestoreServers};
use backup::restore_points::PointChoice;
use backup::{Repository, TransferProgress};
use catalog::backup::{BackupDestination, BackupMethod};
use stats::UtcTimestamp;
use std::path::Path;
use std::time::Duration;

const REPORT_INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn run(
    args: &QuickstartArgs,
    dir: &Path,
    location: &str,
    flavor: ServerFlavor,
) -> Result<()> {
    if dir.join("meta").exists() {
        bail!(
            "{} already has a cluster: pass another --dir, or --fresh to replace it",
            dir.display()
        );
    }
    let destination = destination(args, location)?;
    let choice = args.to_time.map_or(PointChoice::Latest, PointChoice::Time);
    let restore = ClusterRestore::open(Repository::open(&destination).await?, choice).await?;
    let planned = restore.report()?;
    if planned
        .shards
        .iter()
        .any(|shard| shard.method == BackupMethod::Physical)
    {
        bail!(
            "the backup is physical: restore it with shardctl backup extract and shardctl restore"
        );
    }
    let needed = if restore.is_mariadb()? {
        ServerFlavor::MariaDb
    } else {
        ServerFlavor::MySql
    };
    if flavor != needed {
        bail!(
            "the backup is from {0} shards: name a {0} server with --server PATH",
            needed.name()
        );
    }
    let (adapted, native): (Vec<_>, Vec<_>) =
        planned.shards.iter().partition(|shard| shard.is_postgres);
    let args = &postgres::with_isolation_level(
        &QuickstartArgs {
            postgres: adapted.len().try_into()?,
            ..args.clone()
        },
        dir,
    );
    let started = servers::start(
        dir,
        native.len().try_into()?,
        &args.shard_option,
        print_line,
    )?;
    let mut targets = RestoreServers {
        login: instance::InstanceLogin {
            user: "root".to_string(),
            ..Default::default()
        },
        postgres_login: None,
        addresses: Default::default(),
    };
    for shard in adapted {
        let port = postgres::start_one(dir, shard.name.clone(), print_line)?.port;
        targets
            .addresses
            .insert(shard.name.clone(), ("127.0.0.1".to_string(), port));
        targets.postgres_login = Some(postgres::login(dir)?);
    }
    for (server, shard) in started.iter().zip(native) {
        std::fs::write(server.number.dir(dir).join(NAME_FILE), &shard.name)?;
        targets
            .addresses
            .insert(shard.name.clone(), ("127.0.0.1".to_string(), server.port));
    }
    print_line(&format!(
        "restoring the cluster as of {}",
        UtcTimestamp(planned.point_ms)
    ));
    restore_with_progress(&restore, &targets).await
}

fn destination(args: &QuickstartArgs, location: &str) -> Result<BackupDestination> {
    let absolute = std::path::absolute(location)?.display().to_string();
    Ok(BackupDestination {
        location: if location.contains("://") {
            location.to_string()
        } else {
            absolute
        },
        key_file: args
            .key_file
            .as_ref()
            .map(|path| path.display().to_string()),
    })
}

async fn restore_with_progress(restore: &ClusterRestore, targets: &RestoreServers) -> Result<()> {
    let progress = TransferProgress::new(0);
    let mut work = std::pin::pin!(restore.run(targets, &progress));
    let report = loop {
        if let Ok(report) = tokio::time::timeout(REPORT_INTERVAL, &mut work).await {
            break report?;
        }
        for warning in progress.take_warnings() {
            print_line(&format!("warning: {warning}"));
        }
        let now = progress.get();
        print_line(&format!(
            "{}: {} of {} MiB",
            now.stage,
            now.done_bytes >> 20,
            now.total_bytes >> 20
        ));
    };
    report
        .notes
        .iter()
        .for_each(|note| print_line(&format!("note: {note}")));
    Ok(())
}
