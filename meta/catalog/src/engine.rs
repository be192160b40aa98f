//! Shard engines and their capabilities, and the shards that PostgreSQL tables involve.

use crate::command::Rejected;
use crate::model::{Catalog, Placement, ShardId};
use crate::shard::{PostgresShard, Shard};

/// The database engine of a shard. Callers ask for a capability instead of comparing engines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Engine {
    /// MariaDB or MySQL.
    #[default]
    MySql,
    /// PostgreSQL, behind an adapter that speaks the MySQL protocol.
    Postgres,
}

impl Engine {
    /// True if the server itself defines what SQL means, and so runs stored programs, views, pipelines and
    /// client sessions' state. The other shards rely on the dialect shard for that.
    pub fn is_native(self) -> bool {
        self == Engine::MySql
    }

    /// True if changes are read from a binlog, and replication is managed by the proxies.
    pub fn has_binlog(self) -> bool {
        self == Engine::MySql
    }

    /// True if a branch can commit provisionally with an undo log. Others are always prepared.
    pub fn has_undo_log(self) -> bool {
        self == Engine::MySql
    }
}

impl Shard {
    /// Returns the shard's engine.
    pub fn engine(&self) -> Engine {
        if self.postgres.is_some() {
            Engine::Postgres
        } else {
            Engine::MySql
        }
    }
}

impl Catalog {
    /// Returns the engine of a shard, which may be joining.
    pub fn engine_of(&self, shard: ShardId) -> Engine {
        let found = self.shards.get(&shard).or_else(|| self.joining.get(&shard));
        found.map_or(Engine::MySql, Shard::engine)
    }

    /// Returns true if the shard's server runs MySQL's SQL itself.
    pub fn is_native(&self, shard: ShardId) -> bool {
        self.engine_of(shard).is_native()
    }

    /// Returns the ids of the MariaDB and MySQL shards in ascending order.
    pub fn native_shards(&self) -> Vec<ShardId> {
        self.shards
            .values()
            .filter(|s| s.engine().is_native())
            .map(|s| s.id)
            .collect()
    }

    /// Returns the shard that evaluates SQL for the PostgreSQL shards, and has the definitions of all their
    /// tables. It cannot be removed while there are any.
    pub fn dialect_shard(&self) -> Option<&Shard> {
        self.shards.values().find(|s| s.engine().is_native())
    }

    /// Returns the shard that describes the tables of `shard` in SHOW and information_schema.
    pub fn describing_shard(&self, shard: ShardId) -> ShardId {
        self.dialect_shard()
            .filter(|_| !self.is_native(shard))
            .map_or(shard, |dialect| dialect.id)
    }

    /// Returns the shards on which a table with this placement is defined, the native ones first. A sharded
    /// table is on all of those so that partitions can move, but on PostgreSQL only where it has rows.
    pub fn shards_defining(&self, placement: &Placement) -> Vec<ShardId> {
        match placement {
            Placement::Single(shard) | Placement::View(shard) => self.with_dialect_shard(&[*shard]),
            Placement::Reference => self.with_dialect_shard(&self.shard_ids()),
            Placement::Sharded(sharding) => self.native_shards_and(sharding.shards()),
        }
    }

    /// Returns the native shards, followed by the other ones among `shards`.
    pub fn native_shards_and(&self, shards: &[ShardId]) -> Vec<ShardId> {
        let others = self
            .shards
            .keys()
            .filter(|s| !self.is_native(**s) && shards.contains(s));
        self.native_shards()
            .into_iter()
            .chain(others.copied())
            .collect()
    }

    /// Returns `shards` in the order of a schema change: the native ones first, with the dialect shard if
    /// another one follows.
    pub fn with_dialect_shard(&self, shards: &[ShardId]) -> Vec<ShardId> {
        let (mut native, others): (Vec<_>, Vec<_>) =
            shards.iter().partition(|s| self.is_native(**s));
        let dialect = self.dialect_shard().map(|shard| shard.id);
        native.extend(dialect.filter(|id| !others.is_empty() && !native.contains(id)));
        [native, others].concat()
    }

    /// Returns true if a PostgreSQL shard holds rows of a table with this placement.
    pub fn is_adapted(&self, placement: &Placement) -> bool {
        match placement {
            Placement::Single(shard) | Placement::View(shard) => !self.is_native(*shard),
            Placement::Reference => self.shards.values().any(|s| !s.engine().is_native()),
            Placement::Sharded(sharding) => sharding.shards().iter().any(|s| !self.is_native(*s)),
        }
    }

    /// Adds a PostgreSQL shard, or changes its servers. A new primary starts a new term.
    pub(crate) fn put_postgres_shard(&mut self, shard: &PostgresShard) -> Result<(), Rejected> {
        let name = shard.name.as_str();
        let servers = &shard.servers;
        let host = shard.primary.0.as_str();
        let port = shard.primary.1;
        let invalid = |why: &str| Err(Rejected::Invalid(why.to_string()));
        let mut known = self.shards.values_mut().chain(self.joining.values_mut());
        if let Some(known) = known.find(|s| s.name == name) {
            if known.postgres.is_none() {
                return invalid("a shard cannot change its engine: add a new one, and reshard");
            }
            known.postgres = Some(servers.clone());
            known.move_primary(host, port);
            return Ok(());
        }
        if self.dialect_shard().is_none() {
            return invalid("a cluster needs a MariaDB or MySQL shard before a PostgreSQL shard");
        }
        if !self.jobs.is_empty() {
            // It may be creating a reference table.
            return invalid("a schema change is still in progress (SHOW DDL JOBS)");
        }
        self.add_shard(name, (host, port), Some(servers.clone()))
    }
}
