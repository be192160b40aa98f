//! A worker's connection pools, created on demand for each instance.

use super::failover_buffer::Progress;
use super::{InstancePool, Worker};
use catalog::{Catalog, Instance, InstanceId, Shard, ShardId};
use errors::AvailabilityError;
use shard::{
    ConnClass, InstanceHealth, Lease, PoolCounts, ServerConn, Settings, ShardError, ShardHandle,
    ShardPool,
};
use std::collections::HashMap;
use std::rc::Rc;

impl Worker {
    /// Opens a connection with the proxy's own account, which can access the system tables on the shard.
    pub(crate) async fn own_conn(
        &self,
        catalog: &Catalog,
        shard: ShardId,
    ) -> Result<ServerConn, ShardError> {
        let name = catalog.shard_name(shard);
        let Some(handle) = self.shared.shards().get(name).cloned() else {
            let shard = name.to_string();
            let why = "this proxy has no account for it".to_string();
            return Err(AvailabilityError::Unreachable { shard, why }.into());
        };
        ServerConn::connect(&handle.login, ConnClass::default(), Rc::default(), 1).await
    }

    /// Leases a connection outside any session's branches. Its next request applies the settings and the
    /// database.
    pub(crate) async fn lease(
        &self,
        shard: ShardId,
        class: ConnClass,
        settings: &Rc<Settings>,
        database: Option<&Rc<str>>,
    ) -> Result<Lease, ShardError> {
        let pool = self.ready_pool(shard).await?;
        let mut lease = pool.lease(class, settings, database).await?;
        lease.conn()?.plan_session(settings, database);
        Ok(lease)
    }

    /// Leases a connection with the proxy's own account, which can see every definition.
    pub(crate) async fn own_lease(&self, shard: ShardId) -> Result<Lease, ShardError> {
        self.lease(shard, ConnClass::default(), &self.fresh, None)
            .await
    }

    /// Returns the pool of a shard's primary.
    pub(crate) fn pool(&self, shard: ShardId) -> Result<Rc<ShardPool>, ShardError> {
        let version = self.shared.directory.version();
        if self.pools_version.replace(version) != version {
            self.drop_old_accounts();
        }
        let primary = self.primary_of(shard);
        if let Some(p) = primary.and_then(|id| self.pools.borrow().get(&id).cloned()) {
            return Ok(p.pool);
        }
        let catalog = self.catalog();
        let name = catalog.shard_name(shard);
        if catalog.external_servers.contains_key(&shard) {
            let server = name.to_string();
            return Err(AvailabilityError::OnExternalServer { server }.into());
        }
        let shards = self.shared.shards();
        let unreachable = |why: &str| {
            let shard = name.to_string();
            let why = why.to_string();
            ShardError::from(AvailabilityError::Unreachable { shard, why })
        };
        let handle = shards.get(name).ok_or_else(|| {
            unreachable("it is in the catalog but this proxy has no account for it")
        })?;
        let current = catalog.shards.get(&shard).filter(|s| handle.is_current(s));
        let Some(primary) = current.map(|s| s.primary()) else {
            return Err(unreachable("its address is changing; try again"));
        };
        Ok(self.open_pool(shard, primary.id, handle))
    }

    /// Returns the pool of a replica. Call [`Self::pool`] first, which drops outdated pools.
    pub(super) fn replica_pool(&self, shard: &Shard, replica: &Instance) -> Option<Rc<ShardPool>> {
        if let Some(p) = self.pools.borrow().get(&replica.id) {
            return Some(p.pool.clone());
        }
        let shards = self.shared.shards();
        let primary = shards.get(&shard.name).filter(|h| h.is_current(shard))?;
        let handle = self.shared.replicas.get(primary, replica);
        Some(self.open_pool(shard.id, replica.id, &handle))
    }

    fn open_pool(&self, shard: ShardId, id: InstanceId, handle: &ShardHandle) -> Rc<ShardPool> {
        let shared = self.shared.clone();
        let worker = self.index;
        let limits = move |health: &InstanceHealth| shared.pool_limits(worker, shard, health);
        let login = handle.login.clone();
        let health = handle.health.clone();
        let pool = ShardPool::new(login, health, limits(&handle.health), self.fresh.clone());
        let shared = self.shared.clone();
        pool.follow_health(limits, move || shared.registry.wake_sessions_of(worker));
        let entry = InstancePool {
            shard,
            pool: pool.clone(),
        };
        self.pools.borrow_mut().insert(id, entry);
        pool
    }

    /// Returns true if the shard's primary passed its last health check and is not being replaced.
    pub(crate) fn is_up(&self, shard: ShardId) -> bool {
        self.pool(shard).is_ok_and(|pool| pool.is_up())
            && !self.is_buffering(shard, Progress::Starting)
    }

    /// Returns the instance that executes a shard's statements.
    pub(crate) fn primary_of(&self, shard: ShardId) -> Option<InstanceId> {
        let catalog = self.catalog.borrow();
        Some(catalog.shards.get(&shard)?.primary().id)
    }

    /// Drops the pools of instances that were removed or whose term has ended. Existing leases last until
    /// their statement or transaction ends.
    pub(super) fn drop_moved_instances(&self, new: &Catalog) {
        let catalog = self.catalog();
        for old in catalog.shards.values() {
            let now = new.shards.get(&old.id).filter(|now| now.term == old.term);
            for instance in old.instances() {
                let same = now.and_then(|now| now.instance(instance.id));
                if same.is_none_or(|i| (i.address(), i.role) != (instance.address(), instance.role))
                {
                    self.drop_pool(instance.id);
                }
            }
        }
    }

    /// Drops the pools whose account was replaced or whose term has ended. Existing leases last until their
    /// work ends.
    fn drop_old_accounts(&self) {
        let handles = self.shared.shards();
        let catalog = self.catalog();
        let is_old = |p: &InstancePool| {
            let pool = &p.pool;
            let now = handles.get(catalog.shard_name(p.shard)).map(|h| &h.login);
            pool.login.term.has_ended()
                || now.is_none_or(|l| {
                    (&l.user, &l.password) != (&pool.login.user, &pool.login.password)
                })
        };
        let pools = self.pools.borrow();
        let old: Vec<_> = pools.iter().filter(|(_, p)| is_old(p)).collect();
        let old: Vec<_> = old.into_iter().map(|(id, _)| *id).collect();
        drop(pools);
        old.into_iter().for_each(|id| self.drop_pool(id));
    }

    fn drop_pool(&self, instance: InstanceId) {
        // Dropping a pool may access `pools`, so release the borrow first.
        let pool = self.pools.borrow_mut().remove(&instance);
        self.pipelines.drop_instance(instance);
        drop(pool);
    }

    /// Closes the connections and pipelines that have been idle for too long.
    pub(super) fn close_idle_connections(&self) {
        let pools: HashMap<_, _> = self.pools.borrow().clone();
        for p in pools.values() {
            p.pool.close_idle();
        }
        self.pipelines.close_idle();
        self.cuts.close_idle();
    }

    /// Returns the numbers of connections and waiting statements, by shard.
    pub(crate) fn pool_counts(&self) -> Vec<(ShardId, PoolCounts)> {
        let pools = self.pools.borrow();
        pools.values().map(|p| (p.shard, p.pool.counts())).collect()
    }
}
