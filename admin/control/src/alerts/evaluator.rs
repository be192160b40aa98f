//! Evaluates the alert conditions against the current state of the cluster.

use super::config::AlertsConfig;
use super::inspections::Inspections;
use super::instance_checks::InstanceChecks;
use super::server_watch::ServerWatch;
use crate::Cluster;
use crate::alert_state::AlertCondition;
use crate::process_health::METADATA_SERVICE;
use crate::status_board::CURRENT_MS;
use admin_types::counters::CounterList;
use admin_types::report::{Finding, Severity};
use meta_client::clock::now_ms;
use peers::call::{FAILING_TASK, IDLE_TRANSACTION_S, PARTIAL_COMMIT, UNORDERED_IDS};
use shard::HealthStatus;
use stats::LoadTotals;
use stats::failures::FailureKind;
use stats::history::{Selection, TimeRange};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Slow statements per minute that raise an alert.
const SLOW_STATEMENTS_MIN: u64 = 60;
/// Failed logins per minute that raise an alert.
const FAILED_LOGINS_MIN: u64 = 10;
/// Age from which an in-doubt transaction is reported.
const IN_DOUBT_MS: u64 = 5_000;
/// Idle transactions that get an alert each.
const IDLE_TRANSACTIONS_MAX: usize = 5;
/// Age from which an unfinished job is reported.
const JOB_STUCK_MS: u64 = 3_600_000;
/// How long a job may have an error before it is reported.
const JOB_FAILING_MS: u64 = 60_000;
/// Name prefix of the counter of statements waiting for a connection; the shard name follows.
const POOL_WAITING_PREFIX: &str = "pool_waiting_";
/// Window over which rates are computed, in seconds.
const RATE_WINDOW_S: u64 = 60;
/// Minimum number of statements in the window for the error rate to be meaningful.
const STATEMENTS_MIN: u64 = 100;
/// How long an unresponsive proxy is still reported after its removal from the cluster.
const REPORT_REMOVED_MS: u64 = 3_600_000;
/// Failed polls before a proxy is reported; a proxy that is shutting down is briefly unresponsive.
const FAILED_POLLS_MIN: u32 = 2;

/// Evaluates alert conditions. Remembers unresponsive proxies, because a dead proxy soon disappears from the
/// proxy list.
pub(super) struct Evaluator {
    /// By proxy name: the number of failed polls, and the time of the last in milliseconds since the Unix
    /// epoch.
    silent: BTreeMap<String, (u32, u64)>,
    /// Incarnations that responded to the last poll.
    pub(super) responding: Vec<u64>,
    inspections: Inspections,
    servers: ServerWatch,
    instances: InstanceChecks,
}

impl Evaluator {
    /// `interval` is the time between two evaluations.
    pub(super) fn new(cluster: &Cluster, interval: Duration) -> Self {
        Self {
            silent: BTreeMap::new(),
            responding: Vec::new(),
            inspections: Inspections::default(),
            servers: ServerWatch::new(cluster, interval),
            instances: InstanceChecks::default(),
        }
    }

    /// Returns all current conditions, each with the time it must persist before its alert fires.
    pub(super) async fn evaluate_conditions(
        &mut self,
        cluster: &Arc<Cluster>,
        config: &AlertsConfig,
        now_ms: u64,
    ) -> Vec<AlertCondition> {
        let counters = cluster.proxies.counters().await;
        self.responding = counters.proxies.iter().map(|p| p.incarnation).collect();
        let mut out = Vec::new();
        shards(cluster, &mut out);
        replication(cluster, &mut out);
        out.extend(metadata_nodes(cluster));
        let misconfigured = self.instances.findings(cluster, config).iter();
        out.extend(misconfigured.map(|found| condition("InstanceMisconfigured", found)));
        load(cluster, config, &mut out).await;
        in_doubt(&counters, &mut out);
        pools(&counters, &mut out);
        out.extend(idle_transactions(cluster, config, &counters).await);
        out.extend(overload(cluster));
        jobs(cluster, &mut out).await;
        backups(cluster, config, now_ms, &mut out).await;
        out.extend(self.servers.conditions(cluster).await);
        for t in &mut out {
            t.pending_ms += config.pending_period_s.get() * 1_000;
        }
        out.extend(crate::change_stream::alerts::conditions(
            cluster,
            config.replica_lag_s.get(),
            config.pending_period_s.get(),
        ));
        tasks(&counters, &mut out);
        unordered_ids(&counters, &mut out);
        partial_commits(&counters, &mut out);
        let found = self.inspections.critical(cluster, config, now_ms).await;
        out.extend(found.iter().map(|f| {
            let text = format!("{}; {}", f.text, f.advice);
            AlertCondition::critical("InspectionCritical", f.subject.clone(), text)
        }));
        // No pending period: the proxy has failed several polls already and soon leaves the list.
        let mut silent = self.unresponsive_proxies(&counters, now_ms);
        // A proxy can be fenced between two polls.
        for lost in crate::responsiveness::lost_proxies(cluster) {
            silent.retain(|known| known.subject != lost.subject);
            let text = format!("{}; {}", lost.text, lost.advice);
            silent.push(AlertCondition::critical("ProxySilent", lost.subject, text));
        }
        out.extend(silent);
        out
    }

    fn unresponsive_proxies(&mut self, counters: &CounterList, now_ms: u64) -> Vec<AlertCondition> {
        for p in &counters.proxies {
            self.silent.remove(&p.proxy);
        }
        for s in &counters.unreachable {
            let (polls, at_ms) = self.silent.entry(s.proxy.clone()).or_default();
            *polls += 1;
            *at_ms = now_ms;
        }
        self.silent
            .retain(|_, (_, at_ms)| now_ms.saturating_sub(*at_ms) < REPORT_REMOVED_MS);
        let missed = self.silent.iter();
        let missed = missed.filter(|(_, (polls, _))| *polls >= FAILED_POLLS_MIN);
        let text = |name: &String| {
            let why = counters.unreachable.iter().find(|s| s.proxy == *name);
            match why {
                Some(s) => format!("the proxy {}; check its host and its peer port", s.error),
                None => "the proxy stopped responding and was removed from the cluster: restart it"
                    .to_string(),
            }
        };
        let missed = missed.map(|(name, _)| {
            let subject = format!("proxy {name}");
            AlertCondition::critical("ProxySilent", subject, text(name))
        });
        missed.collect()
    }
}

fn shards(cluster: &Cluster, out: &mut Vec<AlertCondition>) {
    for (name, handle) in cluster.shards.all().iter() {
        if handle.health.status() != HealthStatus::Up {
            let why = handle.health.detail().error;
            let text = format!("the shard does not respond: {why}; statements that need it fail");
            out.push(AlertCondition::critical(
                "ShardDown",
                format!("shard {name}"),
                text,
            ));
        }
    }
}

/// Reports the problems that the replication monitor sees.
fn replication(cluster: &Cluster, out: &mut Vec<AlertCondition>) {
    for shard in cluster.catalog().shards.values() {
        let Some(report) = cluster.topology.report(shard.id) else {
            continue;
        };
        for problem in &report.problems {
            let kind = problem.kind;
            let subject = problem.subject(shard);
            let mut text = problem.text.clone();
            if kind == ha::ProblemKind::ReplicaLagging
                && let Some(replica) = problem.instance.and_then(|id| shard.instance(id))
                && let Some(status) = cluster.status.recent(&replica.name, CURRENT_MS)
                && let Some(applier) = status.applier
            {
                text = text.replacen("; ", &format!("; its applier {applier}; "), 1);
            }
            out.push(AlertCondition {
                critical: kind.is_critical(),
                ..AlertCondition::warning(kind.name(), subject, text)
            });
        }
    }
}

fn metadata_nodes(cluster: &Cluster) -> Vec<AlertCondition> {
    let named = |found: &Finding| match found.subject.as_str() {
        METADATA_SERVICE => condition("MetadataQuorumLost", found),
        _ => condition("MetadataNodeDown", found),
    };
    cluster.processes.findings().iter().map(named).collect()
}

fn condition(name: &'static str, found: &Finding) -> AlertCondition {
    AlertCondition {
        critical: found.severity == Severity::Critical,
        ..AlertCondition::warning(
            name,
            &found.subject,
            format!("{}; {}", found.text, found.advice),
        )
    }
}

fn overload(cluster: &Cluster) -> Option<AlertCondition> {
    let found = crate::responsiveness::overload(cluster)?;
    let text = format!("{}; {}", found.text, found.advice);
    Some(AlertCondition {
        // Even a brief overload is remembered for this long.
        pending_ms: peers::LATENCY_WINDOW.as_millis() as u64,
        ..AlertCondition::warning("ClusterOverloaded", found.subject, text)
    })
}

/// Reports shards for which statements are waiting for a pooled connection.
fn pools(counters: &CounterList, out: &mut Vec<AlertCondition>) {
    let mut waiting: BTreeMap<&str, u64> = BTreeMap::new();
    for (name, n) in counters.proxies.iter().flat_map(|p| &p.counts) {
        if let Some(shard) = name.strip_prefix(POOL_WAITING_PREFIX).filter(|_| *n > 0) {
            *waiting.entry(shard).or_default() += n;
        }
    }
    for (shard, n) in waiting {
        let text = format!(
            "{n} statements are waiting for a connection to the shard: long transactions hold the whole \
             pool (see SHOW PROXY SESSIONS), or the server's max_connections is too low"
        );
        out.push(AlertCondition::warning(
            "PoolExhausted",
            format!("shard {shard}"),
            text,
        ));
    }
}

/// Reports the longest idle transactions. Sessions are listed only if there is one.
async fn idle_transactions(
    cluster: &Cluster,
    config: &AlertsConfig,
    counters: &CounterList,
) -> Vec<AlertCondition> {
    let limit_s = config.idle_transaction_s;
    let mut proxies = counters.proxies.iter();
    if limit_s == 0 || proxies.all(|p| p.counts.get(IDLE_TRANSACTION_S) < Some(&limit_s)) {
        return Vec::new();
    }
    let mut sessions = cluster.proxies.sessions().await.sessions;
    sessions.retain(|s| s.last_statement.is_some() && s.seconds >= limit_s);
    sessions.sort_by_key(|s| (std::cmp::Reverse(s.seconds), s.id));
    let alerts = sessions.into_iter().take(IDLE_TRANSACTIONS_MAX).map(|s| {
        let text = format!(
            "{} from {} has been idle in a transaction for {}, after `{}`; its locks and snapshot stay until \
             it commits or is killed",
            s.user,
            s.host,
            stats::formatting::span(s.seconds),
            // Alerts leave the cluster.
            sampling::Literals::Hidden.display(&s.last_statement.unwrap_or_default())
        );
        AlertCondition::warning("IdleTransaction", format!("session {}", s.id), text)
    });
    alerts.collect()
}

/// Background tasks that have panicked recently, on any proxy.
fn tasks(counters: &CounterList, out: &mut Vec<AlertCondition>) {
    for proxy in &counters.proxies {
        for (name, restarts) in &proxy.counts {
            let Some(task) = name.strip_prefix(FAILING_TASK) else {
                continue;
            };
            let subject = format!("task {task} of proxy {}", proxy.proxy);
            let text = format!(
                "the task panicked and was restarted (restarts: {restarts}); report a bug with the proxy's \
                 log"
            );
            out.push(AlertCondition::critical(
                "BackgroundTaskFailing",
                subject,
                text,
            ));
        }
    }
}

/// Reports the tables for which a proxy has recently generated ids that may be out of order.
fn unordered_ids(counters: &CounterList, out: &mut Vec<AlertCondition>) {
    for proxy in &counters.proxies {
        let names = proxy.counts.keys();
        for table in names.filter_map(|name| name.strip_prefix(UNORDERED_IDS)) {
            let subject = format!("table {table} on proxy {}", proxy.proxy);
            let text = "AUTO_INCREMENT values are unique but may be out of order, and inserts fail when the \
                proxy has none left; check its connections to the metadata service and the other proxies";
            out.push(AlertCondition::warning("IdsUnordered", subject, text));
        }
    }
}

/// Reports the recent commits that may have succeeded on only some of their shards.
fn partial_commits(counters: &CounterList, out: &mut Vec<AlertCondition>) {
    let names = counters
        .proxies
        .iter()
        .flat_map(|proxy| proxy.counts.keys());
    for (session, outcome) in
        names.filter_map(|name| name.strip_prefix(PARTIAL_COMMIT)?.split_once(": "))
    {
        let text =
            format!("a commit was not atomic: {outcome}; check and repair the rows that it wrote");
        out.push(AlertCondition::critical(
            "TransactionsPartiallyCommitted",
            session,
            text,
        ));
    }
}

fn in_doubt(counters: &CounterList, out: &mut Vec<AlertCondition>) {
    let oldest = counters.proxies.iter().map(|p| p.prepared_oldest_ms).max();
    let oldest = oldest.unwrap_or_default();
    if oldest > IN_DOUBT_MS {
        let text = format!(
            "a transaction has been in doubt for {}: its coordinator shard is unavailable, and its rows \
             stay locked until that shard is back",
            stats::formatting::millis(oldest)
        );
        out.push(AlertCondition::warning(
            "TransactionsInDoubt",
            "transactions",
            text,
        ));
    }
    // Each proxy counts the blocked branches of all shards, so do not sum.
    let blocked = counters.proxies.iter().map(|p| p.blocked).max();
    if let Some(blocked) = blocked.filter(|n| *n > 0) {
        let text = format!(
            "{blocked} transaction branches cannot be undone and stay partially committed: `shardctl txn \
             list` shows what blocks them, `shardctl txn resolve` resolves them"
        );
        out.push(AlertCondition::critical(
            "TransactionsBlocked",
            "transactions",
            text,
        ));
    }
}

async fn jobs(cluster: &Cluster, out: &mut Vec<AlertCondition>) {
    let catalog = cluster.catalog();
    for id in catalog.jobs.keys() {
        let text =
            "the job has not finished: shardctl job show reports its progress and its last error";
        out.push(AlertCondition {
            pending_ms: JOB_STUCK_MS,
            ..AlertCondition::warning("JobStuck", format!("job {}", id.0), text)
        });
    }
    if (catalog.reshards.is_empty() && catalog.jobs.is_empty()) || cluster.processes.lacks_quorum()
    {
        return;
    }
    let Ok(state) = cluster.meta.state().await else {
        return;
    };
    for record in state.job_history.iter() {
        if catalog.jobs.contains_key(&record.job) && !record.error.is_empty() {
            let text = format!("the job is making no progress: {}", record.error);
            out.push(AlertCondition {
                pending_ms: JOB_FAILING_MS,
                ..AlertCondition::warning("JobFailing", format!("job {}", record.job.0), text)
            });
        }
    }
    for (id, progress) in state.reshards {
        if !progress.last_error.is_empty() {
            let subject = format!("resharding job {}", id.0);
            let text = format!("the job is making no progress: {}", progress.last_error);
            out.push(AlertCondition::warning("ReshardingStuck", subject, text));
        }
    }
}

async fn backups(
    cluster: &Cluster,
    config: &AlertsConfig,
    now_ms: u64,
    out: &mut Vec<AlertCondition>,
) {
    if let Some(missing) = crate::backups::missing(cluster, config.backup_days, now_ms).await {
        let text = format!("{}; {}", missing.text, missing.advice);
        out.push(AlertCondition::warning(
            "BackupMissing",
            missing.subject,
            text,
        ));
    }
    let problems = crate::backups::problems(cluster, config.restore_point_s.get(), now_ms).await;
    out.extend(
        problems
            .into_iter()
            .map(|(name, text)| AlertCondition::critical(name, "backups", text)),
    );
}

/// Checks the error rate and the numbers of failed logins and slow statements over the last minute.
async fn load(cluster: &Cluster, config: &AlertsConfig, out: &mut Vec<AlertCondition>) {
    let since_s = (now_ms() / 1_000).saturating_sub(RATE_WINDOW_S + 1);
    let seconds = cluster.proxies.load(since_s).await.seconds;
    let mut sum = LoadTotals::default();
    seconds.iter().for_each(|s| sum.merge(&s.load));
    let count = sum.latency.count();
    let failed = sum.errors * 100 / count.max(1);
    if config.error_percent.get() > 0
        && count >= STATEMENTS_MIN
        && failed >= config.error_percent.get()
    {
        let text = format!("{failed} % of statements fail; see the dashboard (Failures)");
        out.push(AlertCondition::warning("ManyErrors", "statements", text));
    }
    if sum.failed_logins >= FAILED_LOGINS_MIN {
        out.push(failing_logins(cluster, since_s, sum.failed_logins).await);
    }
    if sum.slow >= SLOW_STATEMENTS_MIN {
        let text = format!(
            "{} slow statements in the last minute; see the dashboard (Slow SQL)",
            sum.slow
        );
        out.push(AlertCondition::warning(
            "ManySlowStatements",
            "statements",
            text,
        ));
    }
}

async fn failing_logins(cluster: &Cluster, from_s: u64, count: u64) -> AlertCondition {
    let range = TimeRange {
        from_s,
        to_s: from_s + 2 * RATE_WINDOW_S,
    };
    let history = cluster.proxies.history(range, Selection::Failures).await;
    let mut rows = history.report.failures.into_ranked().into_iter();
    let most =
        rows.find(|row| row.failure.kind == FailureKind::Login && row.last_ms >= from_s * 1_000);
    let mut text = format!("{count} logins failed in the last minute");
    match most.map(|row| row.failure) {
        Some(most) if !most.who.is_empty() => {
            text += &format!(", most by {}: {}", most.who, most.why)
        }
        _ => text += ", under many names",
    }
    AlertCondition::warning("LoginsFailing", "logins", text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_types::counters::ProxyCounters;

    fn counters(prepared_oldest_ms: u64, blocked: u64) -> CounterList {
        let proxies = vec![ProxyCounters {
            proxy: "p1".into(),
            incarnation: 1,
            uptime_s: 1,
            sessions: 0,
            epoch: 1,
            prepared: 1,
            prepared_oldest_ms,
            blocked,
            counts: BTreeMap::new(),
        }];
        CounterList {
            proxies,
            ..CounterList::default()
        }
    }

    #[test]
    fn a_task_that_panicked_is_an_alert() {
        let mut counters = counters(0, 0);
        let mut out = Vec::new();
        let failing = format!("{FAILING_TASK}transaction_recovery");
        counters.proxies[0].counts = [("commands".to_string(), 7), (failing, 2)].into();
        tasks(&counters, &mut out);
        let alerts: Vec<_> = out.iter().map(|t| (t.name, &*t.subject)).collect();
        assert_eq!(
            alerts,
            [(
                "BackgroundTaskFailing",
                "task transaction_recovery of proxy p1"
            )]
        );
    }

    #[test]
    fn a_blocked_branch_and_an_unavailable_coordinator_are_two_alerts() {
        let alerts = |prepared_oldest_ms, blocked| {
            let counters = counters(prepared_oldest_ms, blocked);
            let mut out = Vec::new();
            in_doubt(&counters, &mut out);
            out.iter().map(|t| (t.name, t.critical)).collect::<Vec<_>>()
        };
        assert_eq!(alerts(0, 0), []);
        assert_eq!(alerts(0, 1), [("TransactionsBlocked", true)]);
        assert_eq!(alerts(3_600_000, 0), [("TransactionsInDoubt", false)]);
    }
}
