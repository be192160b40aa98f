//! Measures replication lag for throttling: every copied row is also replicated.

use crate::ClusterShards;
use catalog::ShardId;
use shard::{ConnClass, Login, PrimaryTerm, ServerConn, ShardError};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// How often a primary's replica list is refreshed.
const LIST_INTERVAL: Duration = Duration::from_secs(30);
/// How long a replica may take to report its lag.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

struct Replica {
    login: Login,
    /// `None` while not connected.
    conn: Option<ServerConn>,
    /// The replica did not respond; it is skipped until the list is refreshed.
    is_unreachable: bool,
}

/// Monitors the replicas of one shard.
pub(super) struct Replicas<'s> {
    shards: &'s ClusterShards,
    shard: ShardId,
    known: Vec<Replica>,
    listed_at: Option<Instant>,
    /// The active replicas of the catalog at that time.
    managed: Vec<(String, u16)>,
}

impl<'s> Replicas<'s> {
    pub(super) fn new(shards: &'s ClusterShards, shard: ShardId) -> Self {
        Self {
            shards,
            shard,
            known: Vec::new(),
            listed_at: None,
            managed: Vec::new(),
        }
    }

    /// Returns the address and lag in seconds of a replica that lags by more than `max_s`. `conn` is a
    /// connection to the primary. Unreachable and stopped replicas are ignored.
    pub(super) async fn find_lagging(
        &mut self,
        conn: &mut ServerConn,
        max_s: u32,
    ) -> Option<(String, u64)> {
        let managed = self.shards.replicas(self.shard);
        if managed != self.managed || self.listed_at.is_none_or(|at| at.elapsed() > LIST_INTERVAL) {
            self.managed = managed;
            self.known = self.list(conn).await.unwrap_or_else(|error| {
                let shard = &conn.shard;
                tracing::debug!(%shard, %error, "could not list replicas");
                Vec::new()
            });
            self.listed_at = Some(Instant::now());
        }
        for replica in &mut self.known {
            let lag = replica.lag_s().await;
            if let Some(lag) = lag.filter(|b| *b > u64::from(max_s)) {
                let host = &replica.login.host;
                let port = replica.login.port;
                return Some((format!("{host}:{port}"), lag));
            }
        }
        None
    }

    /// Lists the active replicas in the catalog or, if it has no replica, those that the primary reports.
    async fn list(&self, conn: &mut ServerConn) -> Result<Vec<Replica>, ShardError> {
        let primary = self.shards.login(self.shard)?;
        let catalog = self.shards.catalog();
        if catalog
            .shards
            .get(&self.shard)
            .is_some_and(|shard| !shard.replicas().is_empty())
        {
            let at = |(host, port): &(String, u16)| Replica::at(&primary, host, *port);
            return Ok(self.managed.iter().map(at).collect());
        }
        let sql = if conn.version.contains("MariaDB") {
            "SHOW SLAVE HOSTS"
        } else {
            "SHOW REPLICAS"
        };
        let listed = conn.rows_of(sql).await?;
        // Jobs also read the binlog, with this account. Count its connections only if no other account has
        // any.
        let dumps = "SELECT DISTINCT SUBSTRING_INDEX(HOST, ':', 1), USER = SUBSTRING_INDEX(USER(), '@', 1) \
                     FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%' ORDER BY 2";
        let mut from = conn.rows_of(dumps).await?;
        let first = from.first().and_then(|r| r.get(1)).cloned();
        from.retain(|r| r.get(1) == first.as_ref());
        let mut out = Vec::new();
        for row in &listed {
            // Without report_host a replica is listed without a host; use the address that it connects from.
            let only = from.first().filter(|_| from.len() == 1);
            let named = row.get(1).filter(|host| !host.is_empty());
            let host = named.or_else(|| only?.first());
            let port = row.get(2).and_then(|p| p.parse().ok());
            let (Some(host), Some(port)) = (host, port) else {
                continue;
            };
            out.push(Replica::at(&primary, host, port));
        }
        Ok(out)
    }
}

impl Replica {
    /// A replica accepts the primary's login, because accounts are replicated.
    fn at(primary: &Login, host: &str, port: u16) -> Self {
        let login = Login {
            host: host.into(),
            port,
            // A connection of the primary's term would refuse any other server.
            term: PrimaryTerm::default(),
            ..primary.clone()
        };
        Self {
            login,
            conn: None,
            is_unreachable: false,
        }
    }

    async fn lag_s(&mut self) -> Option<u64> {
        if self.is_unreachable {
            return None;
        }
        match tokio::time::timeout(QUERY_TIMEOUT, self.query_lag()).await {
            Ok(Ok(lag)) => lag,
            failure => {
                let replica = &self.login;
                tracing::debug!(?replica, ?failure, "could not read replication lag");
                self.conn = None;
                self.is_unreachable = true;
                None
            }
        }
    }

    /// Returns the replication lag in seconds, excluding any configured delay.
    async fn query_lag(&mut self) -> Result<Option<u64>, ShardError> {
        let conn = match &mut self.conn {
            Some(conn) => conn,
            free => {
                let class = ConnClass::default();
                free.insert(ServerConn::connect(&self.login, class, Rc::default(), 1).await?)
            }
        };
        let sql = if conn.version.contains("MariaDB") {
            "SHOW SLAVE STATUS"
        } else {
            "SHOW REPLICA STATUS"
        };
        let (columns, rows) = conn.run(sql).await?.rows().map_err(|e| conn.broken(e))?;
        let number = |names: [&str; 2]| {
            let at = columns.iter().position(|c| names.contains(&&*c.name))?;
            let cell = rows.first()?.get(at)?.as_deref()?;
            std::str::from_utf8(cell).ok()?.parse::<u64>().ok()
        };
        let lag = number(["Seconds_Behind_Master", "Seconds_Behind_Source"]);
        let wanted = number(["SQL_Delay", "SQL_Delay"]).unwrap_or_default();
        Ok(lag.map(|b| b.saturating_sub(wanted)))
    }
}
