//! The proxy's configuration: one struct per section, with defaults. Unknown keys are rejected.

use ipnet::IpNet;
use serde::Deserialize;
use shard::{HealthTiming, Timeouts};
use stats::OnlineValue;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

/// How long DDL waits for things other than locks: in-doubt transactions, catalog updates and cleanup.
pub(crate) const DDL_TIMEOUT: Duration = Duration::from_secs(10);

/// `[proxy]`: client-facing settings.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ProxyConfig {
    /// Address that clients connect to. A non-loopback address requires TLS.
    pub listen: SocketAddr,
    /// The proxy's name in lists, alerts and admin commands. Defaults to the host name, or to `listen` if
    /// that is a loopback address.
    pub name: Option<String>,
    /// The load balancers whose connections begin with a PROXY protocol header.
    pub proxy_protocol_networks: Vec<TrustedNetwork>,
    /// Number of worker threads; 0 means one per core.
    pub workers: usize,
    /// The proxy's availability zone, whose replicas it prefers for reads; empty if not specified.
    pub zone: String,
    /// Maximum number of concurrent client connections.
    pub max_connections: OnlineValue,
    /// Maximum size of a statement or a parameter, in bytes.
    pub max_allowed_packet_bytes: usize,
    /// Maximum concurrent client connections per user; 0 means only `max_connections` applies.
    pub connections_per_user_max: OnlineValue,
    /// Total memory for incoming statements and long data of all clients, beyond 64 KiB per session.
    /// Compressed packets count with their uncompressed size, before they are decompressed.
    pub client_buffers_bytes: usize,
    /// How long the proxy still accepts clients after SIGTERM, while load balancers see that it is not ready.
    pub shutdown_delay_s: OnlineValue,
    /// How long open transactions and running statements may take to finish after that delay.
    pub shutdown_timeout_s: OnlineValue,
    /// Timeout for a client's login, and for the headers of a request to the admin port.
    pub handshake_timeout_ms: OnlineValue,
    /// A client that sends nothing for this long is disconnected (wait_timeout).
    pub idle_timeout_s: OnlineValue,
    /// A client that reads nothing for this long is disconnected (net_write_timeout). Half of it applies to
    /// one that does not send a requested file or password (net_read_timeout).
    pub write_timeout_s: OnlineValue,
    /// PEM file with the certificate chain.
    pub tls_cert: Option<PathBuf>,
    /// PEM file with the private key.
    pub tls_key: Option<PathBuf>,
    /// Refuse logins without TLS.
    pub require_tls: bool,
    /// Allow LOAD DATA LOCAL INFILE.
    pub local_infile: bool,
    /// How long a statement is buffered during a resharding cutover before it fails with error 1205.
    pub cutover_wait_ms: OnlineValue,
    /// Allow UPDATE and DELETE without a WHERE clause. Disable this to guard against a forgotten WHERE.
    pub allow_writes_without_where: bool,
}

impl Default for ProxyConfig {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 3307)),
            name: None,
            proxy_protocol_networks: Vec::new(),
            workers: 0,
            zone: String::new(),
            max_connections: 20_000.into(),
            max_allowed_packet_bytes: 64 << 20,
            connections_per_user_max: 0.into(),
            client_buffers_bytes: 1 << 30,
            shutdown_delay_s: 0.into(),
            shutdown_timeout_s: 20.into(),
            handshake_timeout_ms: 10_000.into(),
            idle_timeout_s: 28_800.into(),
            write_timeout_s: 60.into(),
            tls_cert: None,
            tls_key: None,
            require_tls: false,
            local_infile: true,
            cutover_wait_ms: 10_000.into(),
            allow_writes_without_where: true,
        }
    }
}

/// A network in CIDR notation, or a single address.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub struct TrustedNetwork(IpNet);

impl TryFrom<String> for TrustedNetwork {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let single = text.parse::<IpAddr>().map(IpNet::from);
        let network = single.or_else(|_| text.parse()).map(Self);
        network.map_err(|_| format!("{text} is not an IP address or a network such as 10.0.0.0/8"))
    }
}

impl TrustedNetwork {
    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

/// `[pool]`: connections to shards.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PoolConfig {
    /// Connections to each shard, summed over all workers. 0 means this proxy's share of the server's
    /// `max_connections`.
    pub connections_per_shard: OnlineValue,
    /// Percentage of a shard's connections that one user's sessions may hold for transactions, pinned state
    /// and running statements. Pipelines are shared and not counted.
    pub connections_per_user_percent: OnlineValue,
    /// How long a statement waits for a connection before it fails with error 1040.
    pub wait_ms: OnlineValue,
    /// A client that reads none of its result for this long is disconnected if others are waiting for its
    /// shard connection.
    pub slow_client_ms: OnlineValue,
    /// Pipelines per worker, shard and session profile; 0 disables pipelining.
    pub pipelines_per_profile: usize,
    /// Maximum bytes that one statement may copy to a single shard.
    pub gather_bytes_max: OnlineValue,
    /// Maximum rows that one statement may copy to a single shard.
    pub gather_rows_max: OnlineValue,
    /// Timeout for copying one statement's rows between shards, including lock waits; 0 for no limit.
    pub gather_timeout_ms: OnlineValue,
    /// Maximum bytes that one repartition may put into temporary tables on each shard, unless the user has a
    /// limit of its own.
    pub repartition_bytes_max: OnlineValue,
    /// Maximum number of distinct join keys in a lookup join. With more keys, the other table is fetched
    /// using only its own predicates.
    pub gather_keys_max: usize,
    /// How long a locking statement waits for the extra connections on which it probes for its rows. Without
    /// them, a locking read with LIMIT locks up to LIMIT rows on every shard.
    pub probe_wait_ms: OnlineValue,
    /// Maximum size of a LOAD DATA LOCAL file for a table that spans several shards. Its rows are staged on
    /// one shard before they are distributed.
    pub load_bytes_max: OnlineValue,
    /// Timeout for connecting and logging in to a shard, for a health check and for KILL.
    pub connect_timeout_ms: u64,
    /// Timeout for a shard's response to COMMIT, after which the outcome is unknown. A large transaction
    /// gets more time.
    pub commit_timeout_ms: u64,
    /// Timeout for the proxy's internal statements on a shard: settings, ROLLBACK, savepoints, warnings. The
    /// rollback of a large transaction gets more time.
    pub internal_statement_timeout_ms: u64,
    /// Interval between health checks.
    pub health_interval_ms: u64,
    /// A shard is marked down after its health checks have failed for this long. Statements waiting for it
    /// then fail, and new ones fail immediately.
    pub down_after_ms: u64,
    /// A shard connection is closed when data stays unacknowledged for this long (TCP_USER_TIMEOUT).
    pub tcp_user_timeout_ms: u64,
}

impl PoolConfig {
    /// Returns the timeouts for shard connections.
    pub fn timeouts(&self) -> Timeouts {
        let connect = Duration::from_millis(self.connect_timeout_ms);
        let commit = Duration::from_millis(self.commit_timeout_ms);
        let unacknowledged = Duration::from_millis(self.tcp_user_timeout_ms);
        Timeouts {
            connect,
            // The ping is part of a COMMIT, so patience with commits extends to it.
            ping: connect.max(commit / 20),
            commit,
            own: Duration::from_millis(self.internal_statement_timeout_ms),
            keepalive: unacknowledged.clamp(Duration::from_secs(1), Timeouts::default().keepalive),
            unacknowledged,
        }
    }

    /// Returns the health check intervals and the time after which a shard is marked down.
    pub fn health_timing(&self) -> HealthTiming {
        HealthTiming {
            interval: Duration::from_millis(self.health_interval_ms),
            retry: Duration::from_millis(self.health_interval_ms / 8)
                .min(HealthTiming::default().retry),
            down_after: Duration::from_millis(self.down_after_ms),
        }
    }
}

impl Default for PoolConfig {
    fn default() -> Self {
        Self {
            connections_per_shard: 0.into(),
            connections_per_user_percent: 100.into(),
            wait_ms: 10_000.into(),
            slow_client_ms: 5_000.into(),
            pipelines_per_profile: 1,
            gather_bytes_max: (256 << 20).into(),
            gather_rows_max: 5_000_000.into(),
            gather_timeout_ms: 600_000.into(),
            gather_keys_max: 10_000,
            repartition_bytes_max: (4 << 30).into(),
            probe_wait_ms: 1_000.into(),
            load_bytes_max: (4 << 30).into(),
            connect_timeout_ms: 3_000,
            commit_timeout_ms: 60_000,
            internal_statement_timeout_ms: 10_000,
            health_interval_ms: 2_000,
            down_after_ms: 10_000,
            tcp_user_timeout_ms: 30_000,
        }
    }
}

/// `[[users]]`: users defined in the configuration file.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserConfig {
    /// The user name.
    pub name: String,
    /// Password verifiers as printed by `shardwright hash-password`. An empty list means no password, which
    /// is only allowed on a loopback listener.
    #[serde(default)]
    pub password: Vec<String>,
}

impl std::fmt::Debug for UserConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "user {}", self.name)
    }
}
