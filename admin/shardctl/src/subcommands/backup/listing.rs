//! Prints backups and recoverable windows.

use crate::CliResult;
use crate::cli::Format;
use crate::output::{json, table, time};
use crate::transfer::size;
use backup::overview::{BackupOverview, BackupShardView, BackupView};
use catalog::backup::BackupSchedule;
use humantime::format_duration;
use stats::UtcTimestamp;
use std::time::Duration;

fn took(backup: &BackupView) -> String {
    let seconds = backup
        .point_ms
        .saturating_sub(backup.started_ms)
        .div_ceil(1_000);
    stats::formatting::span(seconds)
}

pub(super) fn describe(schedule: &BackupSchedule) -> String {
    let [every, keep] =
        [schedule.every_s, schedule.keep_s].map(|s| format_duration(Duration::from_secs(s)));
    let points = match schedule.point_interval_ms.map(Duration::from_millis) {
        Some(interval) => format!("a restore point every {}", format_duration(interval)),
        None => "no binlog archive".to_string(),
    };
    let between = match schedule.between {
        always if always == Default::default() => String::new(),
        window => format!(" ({window} UTC)"),
    };
    let method = schedule.options.method.name();
    let rate = match schedule.options.bytes_per_second {
        0 => String::new(),
        bytes => format!(" at up to {}/s", size(bytes)),
    };
    format!("a {method} backup every {every}{between}{rate}, {points}, kept for {keep}")
}

pub(super) fn list(format: Format, overview: &BackupOverview) -> CliResult {
    if format == Format::Json {
        return json(overview);
    }
    let Some(location) = &overview.location else {
        println!("The cluster has no backup. Take one with: shardctl backup create --to DIRECTORY");
        return Ok(0);
    };
    let encryption = if overview.encrypted {
        "encrypted"
    } else {
        "not encrypted"
    };
    println!(
        "Location     {location} ({encryption}; binlog archive {})",
        size(overview.archive_bytes)
    );
    if let Some(schedule) = &overview.schedule {
        println!("Schedule     {}", describe(schedule));
    }
    for window in &overview.windows {
        println!(
            "Recoverable  {} to {}",
            UtcTimestamp(window.from_ms),
            UtcTimestamp(window.to_ms)
        );
    }
    overview
        .damaged
        .iter()
        .for_each(|path| println!("Damaged      {path}"));
    if let Some(warning) = &overview.warning {
        println!("Warning      {warning}");
    }
    println!();
    let row = |backup: &BackupView| {
        vec![
            backup.name.clone(),
            time(backup.point_ms),
            backup.method.name().to_string(),
            backup.shards.len().to_string(),
            size(backup.bytes),
            took(backup),
            if backup.scheduled {
                "expires"
            } else {
                "until deleted"
            }
            .to_string(),
        ]
    };
    let head = [
        "backup",
        "restore point (UTC)",
        "method",
        "shards",
        "size",
        "took",
        "kept",
    ];
    table(&head, overview.backups.iter().map(row).collect());
    Ok(0)
}

pub(super) fn show(format: Format, backup: &BackupView) -> CliResult {
    if format == Format::Json {
        return json(backup);
    }
    println!("Backup         {} ({})", backup.name, backup.method.name());
    println!(
        "Restore point  {} (catalog epoch {})",
        UtcTimestamp(backup.point_ms),
        backup.epoch
    );
    println!(
        "Size           {}, taken in {}",
        size(backup.bytes),
        took(backup)
    );
    let row = |shard: &BackupShardView| {
        vec![
            shard.name.clone(),
            shard.instance.clone(),
            shard.gtids.clone(),
        ]
    };
    table(
        &["shard", "copied from", "GTIDs"],
        backup.shards.iter().map(row).collect(),
    );
    Ok(0)
}
