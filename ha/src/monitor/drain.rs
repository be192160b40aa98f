//! Waits for the sessions that use a primary, before a switchover demotes it.

use super::Monitor;
use catalog::ShardId;
use catalog::replication::primary_in_use;
use peers::call::epochs::EpochRequest;
use std::time::{Duration, Instant};

/// Maximum wait of one call.
const SLICE: Duration = Duration::from_millis(250);

impl Monitor {
    /// Waits until no session uses the shard's primary that was admitted before `epoch`. The error names one
    /// that still does. Proxies that do not reply are skipped: the demotion kills their connections.
    pub(super) async fn drain(
        &self,
        shard: ShardId,
        epoch: u64,
        limit: Duration,
    ) -> Result<(), String> {
        let until = Instant::now() + limit;
        loop {
            let wait = until.saturating_duration_since(Instant::now()).min(SLICE);
            let request = EpochRequest {
                epoch,
                tables: vec![primary_in_use(shard)],
                except: None,
                wait_ms: wait.as_millis() as u64,
            };
            let replies = self.peers.call_all(request).await.per_proxy.into_iter();
            let mut lagging = replies.filter_map(|r| Some((r.proxy.name, r.result.ok()?)));
            let Some((proxy, lag)) = lagging.find(|(_, lag)| !lag.is_empty()) else {
                return Ok(());
            };
            if Instant::now() >= until {
                let who = match lag.statements.first() {
                    Some(statement) => format!("session {} of proxy {proxy}", statement.session),
                    None => format!("proxy {proxy}"),
                };
                return Err(format!(
                    "{who} was still using the primary after {} ms (switchover_drain_ms); end its \
                     transaction, or pass --force to roll it back",
                    limit.as_millis()
                ));
            }
        }
    }
}
