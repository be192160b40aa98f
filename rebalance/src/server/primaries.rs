//! Identifies the primaries of a job's shards, so that the job notices a failover or switchover.

use crate::ReshardError;
use crate::server::connections::Servers;
use catalog::ShardId;
use futures_util::future::try_join_all;
use shard::ServerConn;
use std::collections::BTreeMap;
use std::fmt;

/// The primary of each shard at one time, as `server_id@term`. The server id also reveals a failover behind
/// an unchanged address.
#[derive(Debug, Clone)]
pub(crate) struct Primaries(BTreeMap<ShardId, String>);

async fn identify(conn: &mut ServerConn) -> Result<String, ReshardError> {
    let server_id = conn.server_id().await?;
    Ok(format!("{server_id}@{}", conn.term.number()))
}

impl Primaries {
    /// Returns the current primaries.
    pub(crate) async fn read(servers: &Servers, shards: &[ShardId]) -> Result<Self, ReshardError> {
        let each = shards.iter().map(|shard| async move {
            let primary = identify(&mut servers.connect(*shard).await?).await?;
            Ok::<_, ReshardError>((*shard, primary))
        });
        Ok(Self(try_join_all(each).await?.into_iter().collect()))
    }

    /// Fails if `conn` leads to another primary of the shard.
    pub(crate) async fn check(
        &self,
        shard: ShardId,
        conn: &mut ServerConn,
    ) -> Result<(), ReshardError> {
        if self.0.get(&shard) == Some(&identify(conn).await?) {
            return Ok(());
        }
        Err(ReshardError::new(format!(
            "{} has a new primary: the job resumes on it",
            conn.shard
        )))
    }

    /// Returns the shards in the order of their ids.
    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.0.keys().copied()
    }

    /// Returns the server id of a shard's primary; empty for an unknown shard.
    pub(crate) fn server_id(&self, shard: ShardId) -> &str {
        let parts = self
            .0
            .get(&shard)
            .and_then(|primary| primary.split_once('@'));
        parts.map_or("", |(server_id, _)| server_id)
    }

    /// True if `stored`, the text of earlier primaries, is not empty and agrees on every shard.
    pub(crate) fn agree_with(&self, stored: &str) -> bool {
        stored.split(',').all(|entry| {
            entry.split_once('=').is_some_and(|(shard, primary)| {
                let now = shard.parse().ok().and_then(|id| self.0.get(&ShardId(id)));
                now.is_none_or(|now| now == primary)
            })
        })
    }
}

impl fmt::Display for Primaries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.0.iter().map(|(s, id)| format!("{}={id}", s.0));
        f.write_str(&entries.collect::<Vec<_>>().join(","))
    }
}
