//! Shard engines and their capabilities, and the shards that PostgreSQL tables involve.

use crate::command::Rejected;
use crate::model::{Catalog, Placement, ShardId};
use crate::shard::{PostgresShard, Shard};

/// Something that the servers of only some engines have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Capability {
    /// The server itself speaks MySQL's protocol and evaluates its SQL. Otherwise an adapter does, with the
    /// session state and table definitions of the dialect shard.
    NativeSql,
    /// Views, triggers, stored routines and events.
    StoredObjects,
    /// MySQL's system tables and variables describe this server. Otherwise they describe the dialect shard,
    /// and the adapter must be asked.
    SystemTables,
    /// InnoDB's behaviour and diagnostics: locking reads wait for uncommitted rows, and AUTO_INCREMENT
    /// counters cover them.
    InnoDb,
    /// The server's accounts enforce the clients' privileges. Otherwise those of the dialect shard do.
    Grants,
    /// Changes can be read from a binlog, and the proxies can manage replication.
    Binlog,
    /// A branch can commit provisionally with an undo log. Otherwise it is always prepared.
    UndoLog,
}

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
    /// Returns true if the engine's servers have the capability.
    #[inline]
    pub fn has(self, capability: Capability) -> bool {
        match capability {
            Capability::NativeSql
            | Capability::StoredObjects
            | Capability::SystemTables
            | Capability::InnoDb
            | Capability::Grants
            | Capability::Binlog
            | Capability::UndoLog => self == Engine::MySql,
        }
    }
}

impl Shard {
    /// Returns true if the shard's engine has the capability.
    #[inline]
    pub fn has(&self, capability: Capability) -> bool {
        match self.postgres {
            Some(_) => Engine::Postgres.has(capability),
            None => Engine::MySql.has(capability),
        }
    }
}

impl Catalog {
    /// Returns false if the shard, which may be joining, is known to lack the capability.
    pub fn shard_has(&self, shard: ShardId, capability: Capability) -> bool {
        let found = self.shards.get(&shard).or_else(|| self.joining.get(&shard));
        found.is_none_or(|shard| shard.has(capability))
    }

    /// Returns true if each of `shards` has the capability.
    pub fn all_have(&self, shards: &[ShardId], capability: Capability) -> bool {
        shards
            .iter()
            .all(|shard| self.shard_has(*shard, capability))
    }

    /// Returns true if every shard that holds rows of a table with this placement has the capability.
    pub fn placement_has(&self, placement: &Placement, capability: Capability) -> bool {
        match placement {
            Placement::Single(shard) | Placement::View(shard) => self.shard_has(*shard, capability),
            Placement::Reference => self.shards.values().all(|shard| shard.has(capability)),
            Placement::Sharded(sharding) => self.all_have(sharding.shards(), capability),
        }
    }

    /// Returns the shards that have the capability, in ascending order.
    pub fn shards_with(&self, capability: Capability) -> Vec<ShardId> {
        let capable = self.shards.values().filter(|shard| shard.has(capability));
        capable.map(|shard| shard.id).collect()
    }

    /// Returns the shard that evaluates SQL for the PostgreSQL shards, and has the definitions of all their
    /// tables. It cannot be removed while there are any.
    pub fn dialect_shard(&self) -> Option<&Shard> {
        self.shards.values().find(|s| s.has(Capability::NativeSql))
    }

    /// Returns the shard that describes the tables of `shard` in SHOW and information_schema.
    pub fn describing_shard(&self, shard: ShardId) -> ShardId {
        self.dialect_shard()
            .filter(|_| !self.shard_has(shard, Capability::NativeSql))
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
            .filter(|s| !self.shard_has(**s, Capability::NativeSql) && shards.contains(s));
        self.shards_with(Capability::NativeSql)
            .into_iter()
            .chain(others.copied())
            .collect()
    }

    /// Returns `shards` in the order of a schema change: the native ones first, with the dialect shard if
    /// another one follows.
    pub fn with_dialect_shard(&self, shards: &[ShardId]) -> Vec<ShardId> {
        let (mut native, others): (Vec<_>, Vec<_>) = shards
            .iter()
            .partition(|s| self.shard_has(**s, Capability::NativeSql));
        let dialect = self.dialect_shard().map(|shard| shard.id);
        native.extend(dialect.filter(|id| !others.is_empty() && !native.contains(id)));
        [native, others].concat()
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
        self.add_shard(name, host, port, Some(servers.clone()))
    }
}
