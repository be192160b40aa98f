//! Sends traced statements to a collector (OTLP over HTTP). A collector that is slow or away costs traces,
//! which are counted, and no statement's time: proxies hand them over without waiting.

use stats::TracedStatement;
use stats::trace::otlp;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Statements that may wait for the collector.
pub const WAITING_MAX: usize = 4_096;
/// Statements of one request.
const BATCH_MAX: usize = 512;
/// How long the first of a batch waits for others.
const BATCH_TIME: Duration = Duration::from_millis(500);
/// How long the collector may take.
const SEND_TIME: Duration = Duration::from_secs(5);
/// Pause between two complaints about a collector.
const COMPLAINT_PAUSE: Duration = Duration::from_secs(60);

/// Sends what comes, until nothing can come any more.
pub async fn export(statements: &mut mpsc::Receiver<TracedStatement>, endpoint: &str, proxy: &str) {
    let client = match reqwest::Client::builder().timeout(SEND_TIME).build() {
        Ok(client) => client,
        Err(error) => return tracing::error!(%error, "tracing.endpoint cannot be used"),
    };
    let (mut lost, mut complained) = (0, None::<Instant>);
    loop {
        let mut batch = Vec::new();
        if statements.recv_many(&mut batch, BATCH_MAX).await == 0 {
            return;
        }
        let until = tokio::time::Instant::now() + BATCH_TIME;
        while batch.len() < BATCH_MAX {
            let room = BATCH_MAX - batch.len();
            let more = statements.recv_many(&mut batch, room);
            match tokio::time::timeout_at(until, more).await {
                Ok(1..) => {}
                Ok(0) | Err(_) => break,
            }
        }
        let sent = client.post(endpoint).json(&otlp(proxy, &batch)).send();
        let Err(error) = sent.await.and_then(|answer| answer.error_for_status()) else {
            supervisor::succeeded();
            continue;
        };
        lost += batch.len();
        if complained.is_none_or(|at| at.elapsed() >= COMPLAINT_PAUSE) {
            let error = error.without_url();
            tracing::warn!(%error, lost, "the collector takes no traces (tracing.endpoint)");
            complained = Some(Instant::now());
        }
    }
}
