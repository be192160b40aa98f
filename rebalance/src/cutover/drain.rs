//! Waits until no proxy runs statements on the tables that are being buffered.

use crate::ReshardError;
use crate::server::connections::Servers;
use catalog::TableName;
use catalog::reshard::claims_on;
use peers::{BarrierError, BarrierTarget, BarrierTimeouts, Peers};
use router::analyze::views::Views;
use tokio::time::Instant;

/// Waits until every proxy has reached `epoch` and no statement on the tables that was planned earlier is
/// still running.
pub(crate) async fn wait_for_epoch(
    servers: &Servers,
    peers: &Peers,
    mut tables: Vec<TableName>,
    epoch: u64,
    until: Instant,
) -> Result<(), ReshardError> {
    let catalog = servers.catalog();
    tables.extend(Views::of(&catalog).over(&tables));
    let left = until.saturating_duration_since(Instant::now());
    let wanted = BarrierTarget {
        epoch,
        tables,
        except: None,
    };
    let timeouts = BarrierTimeouts {
        statements: left,
        // Give up early on an unresponsive proxy: it is unlikely to recover in time, and statements are
        // buffered.
        unresponsive: left / 3,
    };
    let reached = peers.wait_for_epoch(&wanted, timeouts).await;
    reached.map_err(|e| ReshardError::new(e.to_string()))
}

/// Waits for the running calls of these routines, which may have been planned before the catalog had them.
pub(crate) async fn wait_for_calls(
    servers: &Servers,
    peers: &Peers,
    routines: Vec<TableName>,
) -> Result<(), ReshardError> {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
    if routines.is_empty() {
        return Ok(());
    }
    let epoch = servers.meta.watch().borrow().epoch;
    wait_for_epoch(servers, peers, routines, epoch, Instant::now() + TIMEOUT).await
}

/// Waits until no session has a table claim, which lets its statements run despite the buffering. Server
/// locks do not reveal claims: a statement can name a table without locking it.
pub(crate) async fn wait_for_claims(
    servers: &Servers,
    peers: &Peers,
    epoch: u64,
    until: Instant,
    ended_by: Instant,
) -> Result<(), ReshardError> {
    let now = Instant::now();
    let wanted = BarrierTarget {
        epoch,
        tables: vec![claims_on(servers.job)],
        except: None,
    };
    let timeouts = BarrierTimeouts {
        statements: ended_by.saturating_duration_since(now),
        unresponsive: until.saturating_duration_since(now) / 3,
    };
    let reached = peers.wait_for_epoch(&wanted, timeouts).await;
    reached.map_err(|e| match e {
        BarrierError::InUse { proxy, .. } => ReshardError::in_use(format!(
            "a transaction on proxy {proxy} still uses the tables"
        )),
        e => ReshardError::new(e.to_string()),
    })
}
