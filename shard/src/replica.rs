//! Handles for reading from replicas. They use the accounts that replication brings from the primary, and
//! create nothing: a write on a replica would be an errant transaction.

use crate::{InstanceHealth, Login, ServerKind, ShardHandle};
use catalog::{Instance, InstanceId};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

/// Interval between health checks of a replica.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for a login or a health check. It is short, because the primary can serve the read instead.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The health checks of the replicas that serve reads, shared by all workers of a process.
#[derive(Debug, Default)]
pub struct ReplicaHandles(Mutex<HashMap<InstanceId, (Login, Weak<InstanceHealth>)>>);

impl ReplicaHandles {
    /// Returns a handle for a replica of `primary`. Its health checks run until the primary's term ends or
    /// the last handle is dropped.
    pub fn get(&self, primary: &ShardHandle, replica: &Instance) -> ShardHandle {
        let login = primary.login.for_replica(replica);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (login, health)| health.strong_count() > 0 && !login.term.has_ended());
        let known = all.get(&replica.id).filter(|(l, _)| is_same(l, &login));
        let health = known.and_then(|(_, health)| health.upgrade());
        let health = health.unwrap_or_else(|| {
            let health = Arc::default();
            let weak = Arc::downgrade(&health);
            let login = login.clone();
            let primary = primary.clone();
            all.insert(replica.id, (login.clone(), weak.clone()));
            let checks = async move || keep_checking(&weak, &login, &primary).await;
            supervisor::spawn_local("replica_health_check", checks);
            health
        });
        ShardHandle {
            login,
            manager: None,
            health,
        }
    }
}

impl Login {
    /// Returns this login to a primary for one of its replicas.
    pub fn for_replica(&self, replica: &Instance) -> Self {
        let mut login = Self {
            shard: replica.name.as_str().into(),
            host: replica.host.as_str().into(),
            port: replica.port,
            term: self.term.for_replica(),
            ..self.clone()
        };
        login.timeouts.connect = login.timeouts.connect.min(RESPONSE_TIMEOUT);
        login
    }
}

fn is_same(a: &Login, b: &Login) -> bool {
    (&a.host, a.port, &a.user, &a.password) == (&b.host, b.port, &b.user, &b.password)
}

async fn keep_checking(health: &Weak<InstanceHealth>, login: &Login, primary: &ShardHandle) {
    let mut conn = None;
    while let Some(health) = health.upgrade() {
        if login.term.has_ended() {
            return health.replaced();
        }
        // A replica's settings must match its primary's, but must never get a primary marked down.
        let kind = ServerKind::default();
        let defaults = primary.health.detail().defaults;
        kind.name_case().follow(defaults.has_lower_case_names());
        let _ = kind.admit_defaults(&primary.login.shard, &defaults);
        health.check(login, &mut conn, &kind, Duration::ZERO).await;
        drop(health);
        supervisor::succeeded();
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
