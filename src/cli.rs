//! Command-line arguments.

use crate::log::LogFormat;
use anyhow::{Result, bail};
use clap::{Args, Parser, Subcommand};
use std::io::{BufRead, IsTerminal, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::LazyLock;

/// Default data directory of a quickstart.
pub(crate) const QUICKSTART_DIR: &str = ".shardwright";
/// Default admin port of a quickstart, which is also shardctl's default endpoint.
pub(crate) const QUICKSTART_ADMIN_PORT: u16 = 8080;
/// First port tried for a quickstart's shards and metadata nodes.
pub(crate) const QUICKSTART_SERVER_PORTS_FROM: u16 = 3311;

/// The text of `--version`. `make build` sets the commit; other builds omit it, so that a new commit does not
/// recompile them.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let version = env!("CARGO_PKG_VERSION");
    match option_env!("SHARDWRIGHT_COMMIT") {
        None | Some("") => version.to_string(),
        Some(commit) => format!("{version} ({commit})"),
    }
});

/// Sharded SQL behind one MySQL endpoint.
#[derive(Debug, Parser)]
#[command(name = "shardwright", version = VERSION.as_str(), about)]
pub(crate) struct Cli {
    /// Log format; overrides log.format in the configuration file.
    #[arg(long, global = true, value_enum, env = "SHARDWRIGHT_LOG_FORMAT")]
    pub(crate) log_format: Option<LogFormat>,
    /// The subcommand to run.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Server roles and tools.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Start a local cluster: MariaDB or MySQL shards, a proxy and a demo database.
    #[command(
        after_help = "Examples:\n  shardwright quickstart --shards 4 --detach\n  \
        shardwright quickstart --load\n  \
        shardwright quickstart --replicas 2\n  \
        shardwright quickstart --server /usr/sbin/mysqld --replicas 1\n  \
        shardwright quickstart --external-user shardwright_manager --external-password-file db1.password\n  \
        shardwright quickstart --add-shards 2 --spread\n  \
        shardwright quickstart --dir drill --restore /mnt/backups --mysql-port 3407 --admin-port 8180\n  \
        shardwright quickstart --stop\n  shardwright quickstart --fresh"
    )]
    Quickstart(QuickstartArgs),
    /// Run the proxy from a configuration file.
    #[command(
        after_help = "Examples:\n  shardwright proxy --config shardwright.toml\n  \
        shardwright proxy --config shardwright.toml --check\n  \
        SHARDWRIGHT_PROXY__LISTEN=127.0.0.1:3308 shardwright proxy --config shardwright.toml"
    )]
    Proxy(ProxyArgs),
    /// Run a resharding worker: a proxy that accepts no clients and takes over resharding jobs from the
    /// others.
    #[command(
        after_help = "Example, with the configuration file of a proxy:\n  shardwright reshard-worker \
        --config shardwright.toml"
    )]
    ReshardWorker(ProxyArgs),
    /// Run a node of the metadata service.
    ///
    /// A new node waits for `shardctl cluster init`, unless it has --init or --join. It serves /healthz,
    /// /readyz and /metrics without a token.
    #[command(after_help = "Example:\n  shardctl pki init --dir pki\n  \
        shardwright meta --id 1 --dir m1 --listen 127.0.0.1:7001 --token-file pki/cluster.token &\n  \
        shardctl cluster init --node 1=127.0.0.1:7001 --cluster-token-file pki/cluster.token")]
    Meta(MetaArgs),
    /// Read a password from standard input and print its hashes for the configuration file.
    #[command(after_help = "Example:\n  printf %s secret | shardwright hash-password")]
    HashPassword,
    /// Print the version and the catalog formats of this build as JSON, for checks before an upgrade.
    ///
    /// This build can join a cluster whose catalog format is at most `format`, beside versions whose `format`
    /// is at least `oldest_format`.
    #[command(after_help = "Example:\n  shardwright compatibility | jq .format")]
    Compatibility,
}

/// Arguments of `quickstart`.
#[derive(Debug, Clone, Args)]
pub(crate) struct QuickstartArgs {
    /// Number of shards to start.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) shards: u16,
    /// Number of replicas of each shard [default: 0; with --add-shards, as many as the first shard has].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(0..=4))]
    pub(crate) replicas: Option<u16>,
    /// The mysqld or mariadbd that runs the shards; remembered until --fresh [default: mariadbd].
    #[arg(long, value_name = "PATH", conflicts_with_all = ["stop", "add_shards", "start_servers"])]
    pub(crate) server: Option<PathBuf>,
    /// Number of PostgreSQL shards, named pg1, pg2 and so on. Makes READ COMMITTED the default.
    #[arg(long, value_name = "COUNT", default_value_t = 0,
        value_parser = clap::value_parser!(u16).range(0..=16),
        conflicts_with_all = ["stop", "add_shards", "start_servers"])]
    pub(crate) postgres: u16,
    /// Directory for data, logs and PID files.
    #[arg(long, default_value = QUICKSTART_DIR)]
    pub(crate) dir: PathBuf,
    /// Port for MySQL clients, on 127.0.0.1.
    #[arg(long, default_value_t = 3307)]
    pub(crate) mysql_port: u16,
    /// Port for the dashboard, the admin API, /healthz, /readyz and /metrics, on 127.0.0.1.
    #[arg(long, default_value_t = QUICKSTART_ADMIN_PORT)]
    pub(crate) admin_port: u16,
    /// Shards and metadata nodes use the first free ports starting at this one.
    #[arg(long, value_name = "PORT", default_value_t = QUICKSTART_SERVER_PORTS_FROM,
        conflicts_with = "add_shards", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) server_ports_from: u16,
    /// Run in the background, and return once the cluster is ready.
    #[arg(long)]
    pub(crate) detach: bool,
    /// Stop a running quickstart.
    #[arg(long, conflicts_with_all = ["detach", "fresh"])]
    pub(crate) stop: bool,
    /// Start the servers of a running quickstart that were stopped or killed.
    #[arg(long, conflicts_with_all = ["detach", "fresh", "stop", "add_shards"])]
    pub(crate) start_servers: bool,
    /// Start this many more shards and add them to a running quickstart.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["detach", "fresh", "stop"],
        value_parser = clap::value_parser!(u16).range(1..=16))]
    pub(crate) add_shards: Option<u16>,
    /// With --add-shards: rebalance the rows across all shards and show the progress. Ends the rollback
    /// windows of earlier resharding jobs.
    #[arg(long, requires = "add_shards")]
    pub(crate) spread: bool,
    /// Delete the data of an earlier run.
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Start with the backup in this directory or s3://BUCKET/PREFIX, on as many shards as it has.
    #[arg(long, value_name = "LOCATION", conflicts_with_all = ["stop", "add_shards", "start_servers"])]
    pub(crate) restore: Option<String>,
    /// With --restore: use the last restore point at or before this time (UTC) instead of the last one.
    #[arg(long, value_name = "TIME", requires = "restore", value_parser = backup::restore::parse_time)]
    pub(crate) to_time: Option<u64>,
    /// With --restore: the file with the encryption key.
    #[arg(long, value_name = "FILE", requires = "restore")]
    pub(crate) key_file: Option<PathBuf>,
    /// The account on external servers; pass it at every start [default: root, without a password].
    #[arg(long, value_name = "NAME", conflicts_with_all = ["stop", "add_shards", "start_servers"])]
    pub(crate) external_user: Option<String>,
    /// The file with the password of --external-user.
    #[arg(long, value_name = "FILE", requires = "external_user")]
    pub(crate) external_password_file: Option<PathBuf>,
    /// PEM file with the CA of the external servers' certificates; makes TLS to them required.
    #[arg(long, value_name = "FILE", requires = "external_user")]
    pub(crate) external_tls_ca: Option<PathBuf>,
    /// Enable the change stream, so that binlog consumers can attach to the proxy.
    #[arg(long, conflicts_with_all = ["postgres", "stop", "add_shards", "start_servers"])]
    pub(crate) stream: bool,
    /// Do not create the demo database.
    #[arg(long)]
    pub(crate) no_demo: bool,
    /// Run a light workload on the demo database, with slow queries, lock waits and deadlocks for the
    /// dashboard to show.
    #[arg(long, conflicts_with_all = ["no_demo", "restore", "stop", "add_shards", "start_servers"])]
    pub(crate) load: bool,
    /// Maximum samples of running statements per second, for the diagnosis of slow ones; 0 takes none.
    #[arg(long, default_value_t = 10, value_name = "N")]
    pub(crate) samples_per_second: u64,
    /// PEM file with a TLS certificate chain.
    #[arg(long, requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// PEM file with the private key.
    #[arg(long, requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Enable TLS with a generated self-signed certificate.
    #[arg(long, conflicts_with = "tls_cert")]
    pub(crate) tls_self_signed: bool,
    /// Run this many metadata nodes (1, 3 or 5) as separate processes; 0 runs one inside the proxy.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(0..=5))]
    pub(crate) meta: u16,
    /// Number of worker threads; 0 means one per core.
    #[arg(long, default_value_t = 0)]
    pub(crate) workers: usize,
    /// Pipelines per worker, shard and session profile; 0 disables pipelining.
    #[arg(long, default_value_t = 1, hide = true)]
    pub(crate) pipelines_per_profile: usize,
    /// Exit when standard input is closed, and so when the parent process exits.
    #[arg(long, hide = true)]
    pub(crate) until_stdin_closes: bool,
    /// Run only another proxy for the quickstart in this directory, which was started with --meta.
    #[arg(long, value_name = "DIR", hide = true, requires = "until_stdin_closes")]
    pub(crate) join: Option<PathBuf>,
    /// Server option for every shard, such as innodb-buffer-pool-size=4G; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = crate::quickstart::servers::option)]
    pub(crate) shard_option: Vec<String>,
    /// Maximum connections from the proxy to each shard [default: from the server's max_connections].
    #[arg(long)]
    pub(crate) connections: Option<usize>,
}

/// Arguments of `meta`.
#[derive(Debug, Clone, Args)]
pub(crate) struct MetaArgs {
    /// Permanent ID of this node.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) id: u64,
    /// Data directory for the log and state.
    #[arg(long)]
    pub(crate) dir: PathBuf,
    /// Listen address for other nodes and proxies; a non-loopback address requires TLS.
    #[arg(long)]
    pub(crate) listen: SocketAddr,
    /// Host and port that other nodes and proxies connect to, if different from --listen.
    #[arg(long)]
    pub(crate) advertise: Option<String>,
    /// File with the cluster token; must be readable only by its owner and group.
    #[arg(long)]
    pub(crate) token_file: PathBuf,
    /// Bootstrap a new metadata service; ignored if this node is already a member of one.
    #[arg(long, conflicts_with = "join")]
    pub(crate) init: bool,
    /// Join the service of the node at host:port; ignored if this node is already a member of one.
    #[arg(long)]
    pub(crate) join: Option<String>,
    /// PEM file with a TLS certificate chain.
    #[arg(long, requires_all = ["tls_key", "tls_ca"])]
    pub(crate) tls_cert: Option<PathBuf>,
    /// PEM file with the private key.
    #[arg(long, requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
    /// PEM file with the CA of the other nodes' certificates.
    #[arg(long, requires = "tls_cert")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Exit when standard input is closed, and so when the parent process exits.
    #[arg(long, hide = true)]
    pub(crate) until_stdin_closes: bool,
}

/// Arguments of `proxy` and `reshard-worker`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ProxyArgs {
    /// The configuration file.
    #[arg(long, short, env = "SHARDWRIGHT_CONFIG")]
    pub(crate) config: PathBuf,
    /// Check the configuration and the certificates, tokens and password files that it names, then exit.
    #[arg(long)]
    pub(crate) check: bool,
}

/// Prints a line. Unlike `println!`, does not panic if the pipe is closed, as after `| head`.
pub(crate) fn print_line(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{text}").and_then(|()| out.flush());
}

/// Prints the version and the catalog formats of this build.
pub(crate) fn compatibility() -> Result<()> {
    let report = serde_json::json!({
        "version": env!("CARGO_PKG_VERSION"),
        "build": *VERSION,
        "format": catalog::format::LATEST_FORMAT,
        "oldest_format": catalog::format::OLDEST_FORMAT,
    });
    print_line(&serde_json::to_string_pretty(&report)?);
    Ok(())
}

/// Reads a password from standard input and prints its verifiers.
pub(crate) fn hash_password() -> Result<()> {
    if std::io::stdin().is_terminal() {
        eprintln!("Type the password and press Enter (input is not hidden):");
    }
    let mut line = String::new();
    std::io::stdin().lock().read_line(&mut line)?;
    let password = line.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        bail!("the password is empty");
    }
    let [native, crypt] = wire::password::verifiers(password)?;
    Ok(writeln!(
        std::io::stdout(),
        "password = [\"{native}\", \"{crypt}\"]"
    )?)
}
