//! Checks a server that is to replace a shard's primary.
//!
//! A dead primary's position is that of its last health check, so this catches a replica that lags. Only
//! lossless semi-synchronous replication proves that nothing is lost.

use crate::Cluster;
use crate::connection::{PROBE_TIMEOUT, connect};
use admin_types::report::{Finding, Severity};
use shard::{Login, ShardError, ShardHandle};
use tokio::time::timeout;

/// The known state of the primary that is being replaced.
#[derive(Default)]
struct FormerPrimary {
    gtids: String,
    /// The primary's `server_id`, if it is running and writable.
    writable_as: Option<String>,
}

/// Returns a reason not to promote `candidate`. The finding is critical if the candidate lacks transactions,
/// or if that cannot be checked.
pub(crate) async fn inspect(
    cluster: &Cluster,
    subject: &str,
    candidate: &Login,
) -> Option<Finding> {
    let former = match cluster.shards.all().get(&*candidate.shard) {
        Some(handle) => former_primary(handle).await,
        None => FormerPrimary::default(),
    };
    let why = if former.gtids.is_empty() {
        "this proxy knows no GTID position of the primary".to_string()
    } else {
        match timeout(PROBE_TIMEOUT, compare(subject, &former, candidate)).await {
            Ok(Ok(finding)) => return finding,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the server does not respond".to_string(),
        }
    };
    let text = format!("cannot verify that the new server has all transactions: {why}");
    let advice = "compare the binlog positions yourself, then use --force";
    Some(Finding::new(Severity::Critical, subject, text, advice))
}

async fn former_primary(handle: &ShardHandle) -> FormerPrimary {
    let login = handle.privileged_login();
    let live = async {
        let mut conn = connect(login).await?;
        let id = conn.global_variable("server_id").await?;
        let writable_as = conn.require_writable().await.is_ok().then_some(id);
        let gtids = conn.logged_gtids().await?;
        Ok::<_, ShardError>(FormerPrimary { gtids, writable_as })
    };
    match timeout(login.timeouts.connect, live).await {
        Ok(Ok(former)) => former,
        _ => FormerPrimary {
            gtids: handle.health.detail().gtids,
            writable_as: None,
        },
    }
}

async fn compare(
    subject: &str,
    former: &FormerPrimary,
    candidate: &Login,
) -> Result<Option<Finding>, ShardError> {
    let mut conn = connect(candidate).await?;
    let missing = conn.missing_gtids(&former.gtids).await?;
    if !missing.is_empty() {
        let text = format!("the new server is behind the primary: it lacks GTID {missing}");
        let advice = "make the primary read-only and let the replica catch up; --force accepts the loss of \
                      these transactions";
        return Ok(Some(Finding::new(
            Severity::Critical,
            subject,
            text,
            advice,
        )));
    }
    let id = conn.global_variable("server_id").await?;
    let other = former.writable_as.as_ref().filter(|other| **other != id);
    Ok(other.map(|_| {
        let text = "the former primary still accepts writes";
        let advice =
            "set read_only on it: transactions that it commits from now on may not reach the new primary";
        Finding::new(Severity::Warning, subject, text, advice)
    }))
}
