//! The arguments of `shardctl backup`.

use crate::cli::ChangeOptions;
use crate::transfer::parse_rate;
use catalog::DayWindow;
use catalog::backup::{BackupMethod, BackupOptions};
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Take a consistent backup of all shards and the metadata, from replicas where there are any.
    #[command(
        after_help = "Examples:\n  shardctl backup create --to /mnt/backups --wait\n  \
        shardctl backup create --to s3://bucket/prod --key-file /etc/shardwright/backup.key --max-rate 50"
    )]
    Create {
        #[command(flatten)]
        to: DestinationArgs,
        #[command(flatten)]
        copy: CopyArgs,
        /// Show the progress, and return when the backup is complete.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Take periodic backups, archive binlogs for point-in-time recovery, and delete what has expired.
    ///
    /// Replaces the previous schedule. The first backup starts at once if the location has none.
    #[command(
        after_help = "Examples:\n  shardctl backup schedule --to /mnt/backups\n  \
        shardctl backup schedule --every 1week --between 01:00-05:00 --keep 35d\n  \
        shardctl backup schedule --off"
    )]
    Schedule(ScheduleArgs),
    /// List the backups and the times that can be restored.
    List {
        #[command(flatten)]
        from: RepositoryArgs,
    },
    /// Show a backup's shards and positions.
    Show {
        /// Backup name; the last backup by default.
        backup: Option<String>,
        #[command(flatten)]
        from: RepositoryArgs,
    },
    /// Read the stored files, compare their checksums, and look for gaps in the archive.
    Verify {
        /// Backup name; all backups and the archive by default.
        backup: Option<String>,
        #[command(flatten)]
        from: RepositoryArgs,
        /// Read at most this many MiB per second; 0 for no limit.
        #[arg(long, value_name = "MIB", default_value = "0", value_parser = parse_rate)]
        max_rate: u64,
        /// Return once the job has started.
        #[arg(long, conflicts_with = "from")]
        no_wait: bool,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Delete a backup.
    Delete {
        /// Backup name.
        backup: String,
        #[command(flatten)]
        from: RepositoryArgs,
        /// Delete it even if archived restore points need it.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        options: ChangeOptions,
    },
    /// Write one shard's copy to standard output: the first step in restoring a physical backup.
    ///
    /// Start a server on the extracted files, let nothing write to it, and give it to `shardctl restore`.
    #[command(after_help = "MariaDB:\n  \
        shardctl backup extract NAME s1 --from /mnt/backups | mbstream -x -C DATADIR\n  \
        mariadb-backup --prepare --target-dir=DATADIR\n\n\
        MySQL (start the server with --skip-replica-start):\n  \
        shardctl backup extract NAME s1 --from /mnt/backups | tar -x -C DATADIR")]
    Extract {
        /// Backup name, from `shardctl restore --dry-run`.
        backup: String,
        /// Shard name.
        shard: String,
        #[command(flatten)]
        from: RepositoryArgs,
    },
}

#[derive(Debug, Args)]
pub(crate) struct DestinationArgs {
    /// A directory that all proxies share, or s3://BUCKET/PREFIX [default: the last one used].
    #[arg(long, value_name = "LOCATION")]
    pub(super) to: Option<String>,
    /// Encrypt with the key in this file, which every proxy must have (openssl rand -hex 32).
    #[arg(long, value_name = "FILE", requires = "to")]
    pub(super) key_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct RepositoryArgs {
    /// Read this directory or s3://BUCKET/PREFIX directly, without a cluster.
    #[arg(long, value_name = "LOCATION")]
    pub(super) from: Option<String>,
    /// The file with the encryption key.
    #[arg(long, value_name = "FILE", requires = "from")]
    pub(super) key_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct CopyArgs {
    /// `physical` copies data files with the proxies' backup.physical_command.
    #[arg(long, default_value = "logical", value_parser = ["logical", "physical"])]
    method: String,
    /// Read at most this many MiB per second from all shards together; 0 for no limit.
    #[arg(long, value_name = "MIB", default_value = "0", value_parser = parse_rate)]
    max_rate: u64,
}

impl CopyArgs {
    pub(super) fn options(&self) -> BackupOptions {
        BackupOptions {
            method: if self.method == "physical" {
                BackupMethod::Physical
            } else {
                BackupMethod::Logical
            },
            bytes_per_second: self.max_rate,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct ScheduleArgs {
    #[command(flatten)]
    pub(super) to: DestinationArgs,
    /// Time between full backups.
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = humantime::parse_duration)]
    pub(super) every: Duration,
    /// Start periodic backups only in this daily window, in UTC.
    #[arg(long, value_name = "HH:MM-HH:MM")]
    pub(super) between: Option<DayWindow>,
    /// Keep every restore point of this period, and the backups that they need.
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = humantime::parse_duration)]
    pub(super) keep: Duration,
    /// Time between restore points.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = humantime::parse_duration)]
    pub(super) point_interval: Duration,
    /// Do not archive binlogs: only the backups themselves can be restored.
    #[arg(long, conflicts_with = "point_interval")]
    pub(super) no_archive: bool,
    #[command(flatten)]
    pub(super) copy: CopyArgs,
    /// Remove the schedule.
    #[arg(long, conflicts_with_all = ["to", "every", "between", "keep", "point_interval", "no_archive"])]
    pub(super) off: bool,
    #[command(flatten)]
    pub(super) options: ChangeOptions,
}
