//! PostgreSQL shards: their logins, admission and inspection, and following a new primary.

pub(crate) mod admission;
pub mod primary_watcher;

use crate::connection::PROBE_TIMEOUT;
use crate::{Cluster, PostgresConfig, ShardConfig};
use admin_types::report::{Finding, Severity};
use catalog::{PostgresServers, Shard};
use futures_util::future::join_all;
use meta_client::MetaService;
use postgres_shard::PostgresAdapter;
use postgres_shard::check::{self, Inspection};
use shard::{Login, ShardDirectory, Timeouts};
use std::sync::Arc;

/// A host and port.
type Address = (String, u16);

/// What a login to a PostgreSQL shard is built from.
#[derive(Clone, Copy)]
pub(crate) struct Logins<'a> {
    pub(crate) config: Option<&'a PostgresConfig>,
    pub(crate) meta: &'a dyn MetaService,
    pub(crate) shards: &'a ShardDirectory,
}

impl<'a> Logins<'a> {
    pub(crate) fn of(cluster: &'a Cluster) -> Self {
        Self {
            config: cluster.postgres.as_ref(),
            meta: &*cluster.meta,
            shards: &cluster.shards,
        }
    }

    /// Returns the management account's login for the shard `name` at an address.
    pub(crate) fn manager(
        self,
        name: &str,
        host: &str,
        port: u16,
        database: &str,
        timeouts: Timeouts,
    ) -> Result<Login, String> {
        let missing = "this proxy has no account for PostgreSQL: add [postgres] to the configuration of \
            every proxy";
        let account = ShardConfig {
            name: name.to_string(),
            host: host.to_string(),
            port,
            ..self.config.ok_or(missing)?.account()
        };
        let login = account.privileged_login(timeouts);
        let adapter = PostgresAdapter {
            database: database.to_string(),
            catalog: self.meta.watch(),
            shards: self.shards.lookup(),
        };
        Ok(Login {
            adapter: Some(Arc::new(adapter)),
            ..login.map_err(|e| e.to_string())?
        })
    }

    /// Like [`Self::manager`], for a check that must not take long.
    fn for_check(self, name: &str, host: &str, port: u16, database: &str) -> Result<Login, String> {
        self.manager(
            name,
            host,
            port,
            database,
            Timeouts::connecting_within(PROBE_TIMEOUT),
        )
    }
}

/// Inspects all hosts of a shard at once. Returns the results in the order of the hosts.
async fn inspect_hosts(
    cluster: &Cluster,
    name: &str,
    servers: &PostgresServers,
) -> Vec<Result<Inspection, String>> {
    let inspections = servers.hosts.iter().map(|(host, port)| async move {
        let login = Logins::of(cluster).for_check(name, host, *port, &servers.database)?;
        check::inspect(&login, &servers.database, login.timeouts.connect)
            .await
            .map_err(|error| error.to_string())
    });
    join_all(inspections).await
}

/// Returns the one writable host with its inspection, or what each host is instead.
fn writable_host(
    hosts: &[Address],
    found: Vec<Result<Inspection, String>>,
) -> Result<(Address, Inspection), String> {
    let describe = |((host, port), found): (&Address, &Result<Inspection, String>)| match found {
        Ok(server) if server.is_writable => format!("{host}:{port} is writable"),
        Ok(_) => format!("{host}:{port} is read-only"),
        Err(why) => format!("{host}:{port}: {why}"),
    };
    let states = Vec::from_iter(hosts.iter().zip(&found).map(describe)).join("; ");
    let mut writable = hosts
        .iter()
        .zip(found)
        .filter_map(|(at, found)| Some((at.clone(), found.ok().filter(|s| s.is_writable)?)));
    match (writable.next(), writable.next()) {
        (Some(primary), None) => Ok(primary),
        (None, _) => Err(format!("no host is writable ({states})")),
        _ => Err(format!("several hosts are writable ({states})")),
    }
}

/// Returns the findings of `shardctl inspect` about a PostgreSQL shard's servers.
pub(crate) async fn inspect(
    cluster: &Cluster,
    shard: &Shard,
    servers: &PostgresServers,
) -> Vec<Finding> {
    let subject = format!("shard {}", shard.name);
    let mut out = Vec::new();
    let mut report = |severity, text: String, advice: &str| {
        out.push(Finding::new(severity, &subject, text, advice))
    };
    for ((host, port), found) in servers
        .hosts
        .iter()
        .zip(inspect_hosts(cluster, &shard.name, servers).await)
    {
        match (shard.primary().address() == (host, *port), found) {
            (true, Ok(primary)) => {
                report(
                    Severity::Ok,
                    format!("reachable, version {}", primary.version),
                    "",
                );
                for (text, advice) in &primary.problems {
                    report(Severity::Critical, text.clone(), advice);
                }
                if servers.hosts.len() > 1 && !primary.is_synchronous {
                    let advice = "set synchronous_standby_names: until then, the proxies do not follow a \
                        failover";
                    report(
                        Severity::Warning,
                        "commits do not wait for a standby".to_string(),
                        advice,
                    );
                }
            }
            (true, Err(why)) => report(
                Severity::Critical,
                why,
                &format!("start the server at {host}:{port}, or fix the account"),
            ),
            (false, Ok(other)) if other.is_writable => {
                let advice = "if it is the new primary, repeat shardctl shard add with --accept-data-loss; \
                    otherwise stop it";
                report(
                    Severity::Critical,
                    format!("{host}:{port} is writable, but is not the shard's primary"),
                    advice,
                );
            }
            (false, Ok(_)) => report(Severity::Ok, format!("{host}:{port} is a standby"), ""),
            (false, Err(why)) => report(
                Severity::Warning,
                format!("standby {host}:{port}: {why}"),
                "start it",
            ),
        }
    }
    out
}
