//! The connection to one instance. An instance that is known to be down never delays a round of probes.

use crate::observation::{Probe, ProbeFailure};
use crate::server::{LOCK_WAIT_S, Liveness, PROBE_TIMEOUT, ReplicationConn};
use catalog::{Instance, Role};
use instance::{InstanceError, InstanceLogin};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The statements of a probe that finds nothing unusual.
const PROBE_ROUND_TRIPS: u32 = 3;
/// Timeout for connecting and a first probe.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The state of the connection to an instance.
pub(super) struct Link {
    address: (String, u16),
    /// The connection, if the last probe succeeded.
    pub server: Option<ReplicationConn>,
    /// The leader for whom the connection holds the server's leader lock; 0 if it does not.
    pub locked_for: u64,
    /// Why the leader lock cannot be taken. A killed holder keeps it until its statement ends, and STOP
    /// REPLICA waits for the applier. The server counts as failed meanwhile, so that it holds up no other.
    pub lock_refusal: Option<String>,
    connecting: Option<JoinHandle<Result<ReplicationConn, InstanceError>>>,
    /// The last failure, if the instance has not responded since.
    failure: Option<Probe>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.connecting.iter().for_each(JoinHandle::abort);
    }
}

/// Awaits a request to an instance for at most `limit`.
pub(super) async fn within<T>(
    limit: Duration,
    request: impl Future<Output = Result<T, InstanceError>>,
) -> Result<T, InstanceError> {
    timeout(limit, request)
        .await
        .unwrap_or(Err(InstanceError::Timeout))
}

impl Link {
    pub(super) fn new(instance: &Instance) -> Self {
        Self {
            address: (instance.host.clone(), instance.port),
            server: None,
            locked_for: 0,
            lock_refusal: None,
            connecting: None,
            failure: None,
        }
    }

    pub(super) fn leads_to(&self, instance: &Instance) -> bool {
        instance.address() == (&self.address.0, self.address.1)
    }

    /// Closes the connection, which may have a request in flight, and with it releases the leader lock.
    pub(super) fn close(&mut self) {
        self.server = None;
        self.locked_for = 0;
    }

    /// Returns the connection, if it may be used for changes.
    pub(super) fn locked_server(&mut self) -> Option<&mut ReplicationConn> {
        self.server.as_mut().filter(|_| self.locked_for != 0)
    }

    /// Takes the server's leader lock, if it is connected. Returns true on success.
    pub(super) async fn lock(&mut self, cluster: &str) -> bool {
        let is_retry = self.lock_refusal.take().is_some();
        let Some(server) = &mut self.server else {
            return false;
        };
        let lock = server.take_leader_lock(cluster, if is_retry { 0 } else { LOCK_WAIT_S });
        match within(Duration::from_secs(u64::from(LOCK_WAIT_S) + 1), lock).await {
            Ok(()) => return true,
            Err(InstanceError::Unexpected(why)) => {
                self.lock_refusal = Some(why);
                self.locked_for = 0;
            }
            Err(error) => {
                tracing::debug!(%error, "cannot take the leader lock of an instance");
                self.close();
            }
        }
        false
    }

    /// Probes the instance, reconnecting if necessary.
    pub(super) async fn probe(&mut self, login: &InstanceLogin) -> Probe {
        let mut status = self.status().await;
        // A demotion kills all sessions, so a closed connection alone is no failure.
        if status
            .as_ref()
            .is_none_or(|s| matches!(s, Err(InstanceError::Driver(_))))
        {
            status = match self.reconnect(login).await {
                Some(Ok(())) => self.status().await,
                Some(Err(error)) => Some(Err(error)),
                None => None,
            };
        }
        let failed = |error: InstanceError| Err((ProbeFailure::from(&error), error.to_string()));
        let probe = match status {
            Some(status) => status.or_else(failed),
            None => self
                .failure
                .take()
                .unwrap_or_else(|| failed(InstanceError::Timeout)),
        };
        self.failure = probe.is_err().then(|| probe.clone());
        match &self.lock_refusal {
            // A stalled disk may be what holds up the earlier change, and must still be detected.
            Some(why) if probe.as_ref().is_ok_and(|s| s.slow_commit.is_none()) => {
                Err((ProbeFailure::Rejected, why.clone()))
            }
            _ => probe,
        }
    }

    /// Runs [`ReplicationConn::check_liveness`]. Returns `None` unless it passes.
    pub(super) async fn check_liveness(
        &mut self,
        role: Role,
        with_position: bool,
    ) -> Option<Liveness> {
        let check = self.server.as_mut()?.check_liveness(role, with_position);
        let error = match within(PROBE_TIMEOUT, check).await {
            Ok(liveness) => return liveness,
            Err(error) => error,
        };
        self.close();
        // The next probe must not wait for a silent server a second time.
        if matches!(error, InstanceError::Timeout) {
            self.failure = Some(Err((ProbeFailure::from(&error), error.to_string())));
        }
        None
    }

    async fn status(&mut self) -> Option<Result<crate::observation::ServerStatus, InstanceError>> {
        let started = std::time::Instant::now();
        let status = within(PROBE_TIMEOUT, self.server.as_mut()?.status()).await;
        if status.is_err() {
            self.close();
        } else if let Some(meter) = shard::budget::Meter::of_task(&self.address.0, self.address.1) {
            meter.charge(started, PROBE_ROUND_TRIPS);
        }
        Some(status)
    }

    /// Connects in the background. Returns `None` while that is still going on.
    async fn reconnect(&mut self, login: &InstanceLogin) -> Option<Result<(), InstanceError>> {
        let task = self.connecting.get_or_insert_with(|| {
            let login = login.clone();
            let (host, port) = self.address.clone();
            tokio::task::spawn_local(within(CONNECT_TIMEOUT, async move {
                let mut server = ReplicationConn::connect(&login, &host, port).await?;
                server.check_no_probe_hangs().await?;
                server.status().await.map(|_| server)
            }))
        });
        let wait = if self.failure.is_some() {
            Duration::ZERO
        } else {
            PROBE_TIMEOUT
        };
        let connected = timeout(wait, task).await.ok()?;
        self.connecting = None;
        Some(connected.ok()?.map(|server| self.server = Some(server)))
    }
}
