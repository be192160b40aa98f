//! Commits heartbeats on a reserved connection. It has the proxy's own account, which unlike the management
//! account is refused wherever a client would be.

use super::connect;
use crate::observation::{Probe, ProbeFailure};
use errors::AvailabilityError;
use errors::number::{
    ER_LOCK_DEADLOCK, ER_LOCK_WAIT_TIMEOUT, ER_QUERY_INTERRUPTED, ER_STATEMENT_TIMEOUT,
};
use futures_util::future::LocalBoxFuture;
use shard::{HealthStatus, Heartbeat, Login, ServerConn, ShardError, ShardHandle};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long one round waits for a heartbeat, and for a TCP connection.
const ROUND_TIMEOUT: Duration = Duration::from_millis(1_200);
/// How long a heartbeat is awaited. The next one then waits for its row lock, and leaves no thread behind.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);
/// How often the connection is replaced, which shows that logins work.
const LOGIN_INTERVAL: Duration = Duration::from_secs(8);
/// How often the enabled events are recorded, besides when the shard changes.
const EVENTS_INTERVAL: Duration = Duration::from_secs(30);
/// The errors that locks and overload cause.
const WAITS: [u16; 4] = [
    ER_LOCK_WAIT_TIMEOUT,
    ER_LOCK_DEADLOCK,
    ER_QUERY_INTERRUPTED,
    ER_STATEMENT_TIMEOUT,
];

/// What has become of a heartbeat on the primary.
pub(super) enum WriteOutcome {
    /// It began under this replication version of the shard.
    Committed { heartbeat: Heartbeat, version: u64 },
    /// It has not committed, but load, a lock or a missing acknowledgement may be the cause.
    Delayed(String),
    /// The server refuses it, or is out of reach.
    Failed(String),
}

impl From<ShardError> for WriteOutcome {
    fn from(error: ShardError) -> Self {
        if is_refusal(&error) {
            Self::Failed(error.to_string())
        } else {
            Self::Delayed(error.to_string())
        }
    }
}

fn is_refusal(error: &ShardError) -> bool {
    match error {
        ShardError::Server { err, .. } => !WAITS.contains(&err.code),
        ShardError::Unusable(error) => matches!(error, AvailabilityError::AccountRefused { .. }),
    }
}

/// What one heartbeat leaves for the next.
#[derive(Default)]
struct Reservation {
    conn: Option<ServerConn>,
    logged_in_at: Option<Instant>,
    /// Set if the server had no connection left to replace this one.
    exhaustion: Option<ShardError>,
    events_recorded_at: Option<Instant>,
    version: u64,
}

#[derive(Default)]
pub(super) struct HeartbeatWriter {
    reservation: Reservation,
    listened_at: Option<Instant>,
    /// A heartbeat that has taken more than one round.
    attempt: Option<LocalBoxFuture<'static, (Reservation, WriteOutcome)>>,
}

impl HeartbeatWriter {
    /// Begins a heartbeat, or goes on waiting for one. `probe` is the monitor's latest of the primary.
    pub(super) async fn write(
        &mut self,
        handle: &ShardHandle,
        version: u64,
        probe: Option<&Probe>,
    ) -> WriteOutcome {
        if matches!(
            probe,
            Some(Err((ProbeFailure::Silent | ProbeFailure::Refused, _)))
        ) && let Err(why) = self.check_listens(&handle.login).await
        {
            *self = Self::default();
            return WriteOutcome::Failed(why);
        }
        // The health check uses the management account, and its failure makes the proxy refuse statements.
        if handle.health.status() != HealthStatus::Up
            && matches!(probe, Some(Err((ProbeFailure::Rejected, _))))
            && let Err(error) = log_in(handle.privileged_login()).await
        {
            return error.into();
        }
        let is_starved =
            matches!(probe, Some(Ok(status)) if status.requires_ack && status.ack_clients == 0);
        // A commit would only be stranded.
        if is_starved && self.attempt.is_none() {
            return match log_in(&handle.login).await {
                Ok(()) => WriteOutcome::Delayed("no replica is connected".to_string()),
                Err(error) => error.into(),
            };
        }
        let attempt = self.attempt.get_or_insert_with(|| {
            Box::pin(std::mem::take(&mut self.reservation).attempt(handle.clone(), version))
        });
        let Ok((reservation, outcome)) = timeout(ROUND_TIMEOUT, attempt).await else {
            return unfinished();
        };
        self.attempt = None;
        self.reservation = reservation;
        outcome
    }

    /// Returns why clients get no further connection, although heartbeats commit on the reserved one.
    pub(super) fn exhaustion(&self) -> Option<&ShardError> {
        self.reservation.exhaustion.as_ref()
    }

    /// Tells a blocked server from an overloaded one, whose kernel still accepts connections.
    async fn check_listens(&mut self, login: &Login) -> Result<(), String> {
        // A connection without a login counts towards `max_connect_errors`.
        if self
            .listened_at
            .is_some_and(|at| at.elapsed() < LOGIN_INTERVAL)
        {
            return Ok(());
        }
        let connected = timeout(
            ROUND_TIMEOUT,
            TcpStream::connect((&*login.host, login.port)),
        )
        .await;
        let connected = connected.map_err(|_| "its host does not respond")?;
        connected.map_err(|error| error.to_string())?;
        self.listened_at = Some(Instant::now());
        Ok(())
    }
}

async fn log_in(login: &Login) -> Result<(), ShardError> {
    connect(login).await?.quit().await;
    Ok(())
}

fn unfinished() -> WriteOutcome {
    WriteOutcome::Delayed("a commit does not finish".to_string())
}

impl Reservation {
    async fn attempt(mut self, handle: ShardHandle, version: u64) -> (Self, WriteOutcome) {
        if std::mem::replace(&mut self.version, version) != version {
            self.events_recorded_at = None;
        }
        let outcome = match timeout(ATTEMPT_TIMEOUT, self.commit(&handle)).await {
            Ok(Ok(heartbeat)) => WriteOutcome::Committed { heartbeat, version },
            Ok(Err(error)) => error.into(),
            Err(_) => unfinished(),
        };
        (self, outcome)
    }

    async fn commit(&mut self, handle: &ShardHandle) -> Result<Heartbeat, ShardError> {
        let was_connected = self.conn.is_some();
        let heartbeat = match self.commit_once(&handle.login).await {
            // The connection may have been closed long ago. Only a new login shows if the server refuses.
            Err(error @ ShardError::Unusable(_)) if was_connected && !is_refusal(&error) => {
                self.commit_once(&handle.login).await?
            }
            committed => committed?,
        };
        if self
            .events_recorded_at
            .is_none_or(|at| at.elapsed() >= EVENTS_INTERVAL)
        {
            self.events_recorded_at = Some(Instant::now());
            let recording = schema::events::record_enabled(handle.privileged_login());
            if let Ok(Err(error)) = timeout(ROUND_TIMEOUT * 2, recording).await {
                tracing::warn!(shard = %handle.login.shard, %error, "cannot record the enabled events");
            }
        }
        Ok(heartbeat)
    }

    async fn commit_once(&mut self, login: &Login) -> Result<Heartbeat, ShardError> {
        let mut conn = self.take_conn(login).await?;
        let heartbeat = conn.commit_heartbeat().await?;
        self.conn = Some(conn);
        Ok(heartbeat)
    }

    async fn take_conn(&mut self, login: &Login) -> Result<ServerConn, ShardError> {
        let is_fresh = self.exhaustion.take().is_none()
            && self
                .logged_in_at
                .is_some_and(|at| at.elapsed() < LOGIN_INTERVAL);
        if let Some(conn) = self.conn.take_if(|_| is_fresh) {
            return Ok(conn);
        }
        self.logged_in_at = Some(Instant::now());
        match (connect(login).await, self.conn.take()) {
            (Ok(mut conn), reserved) => {
                if let Some(reserved) = reserved {
                    reserved.quit().await;
                }
                conn.prepare_for_heartbeats().await.map(|()| conn)
            }
            (Err(error), Some(reserved)) if error.is_exhaustion() => {
                self.exhaustion = Some(error);
                Ok(reserved)
            }
            (Err(error), _) => Err(error),
        }
    }
}
