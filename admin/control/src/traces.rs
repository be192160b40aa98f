//! Exports traced statements to a collector (OTLP over HTTP). Proxies hand traces over without waiting, so a
//! slow or unavailable collector loses traces, which are counted, but never delays a statement.

use stats::TracedStatement;
use stats::trace::otlp;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Capacity of the queue of statements waiting for export.
pub const WAITING_MAX: usize = 4_096;
/// Maximum number of statements per request.
const BATCH_MAX: usize = 512;
/// Maximum time to wait for a batch to fill.
const BATCH_TIME: Duration = Duration::from_millis(500);
/// Timeout for one request to the collector.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum interval between warnings about the collector.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Exports statements in batches until the channel is closed.
pub async fn export(statements: &mut mpsc::Receiver<TracedStatement>, endpoint: &str, proxy: &str) {
    let client = match reqwest::Client::builder().timeout(SEND_TIMEOUT).build() {
        Ok(client) => client,
        Err(error) => return tracing::error!(%error, "tracing.endpoint cannot be used"),
    };
    let mut lost = 0;
    let mut last_warning = None::<Instant>;
    loop {
        let mut batch = Vec::new();
        if statements.recv_many(&mut batch, BATCH_MAX).await == 0 {
            return;
        }
        let until = tokio::time::Instant::now() + BATCH_TIME;
        while batch.len() < BATCH_MAX {
            let capacity = BATCH_MAX - batch.len();
            let more = statements.recv_many(&mut batch, capacity);
            match tokio::time::timeout_at(until, more).await {
                Ok(1..) => {}
                Ok(0) | Err(_) => break,
            }
        }
        let sent = client.post(endpoint).json(&otlp(proxy, &batch)).send();
        let Err(error) = sent.await.and_then(|response| response.error_for_status()) else {
            supervisor::succeeded();
            continue;
        };
        lost += batch.len();
        if last_warning.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            let error = error.without_url();
            tracing::warn!(%error, lost, "cannot send traces to the collector (tracing.endpoint)");
            last_warning = Some(Instant::now());
        }
    }
}
