//! What is not as it should be at this moment.

use super::AlertsConfig;
use super::board::Trouble;
use super::inspections::Inspections;
use crate::Cluster;
use crate::traffic::now_ms;
use admin_types::counters::CounterList;
use peers::call::FAILING_TASK;
use shard::Answers;
use stats::LoadSums;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Begins the name of the counter of statements that wait for a connection; the shard's name follows.
const WAITING: &str = "pool_waiting_";
/// Rates are of the last so many seconds.
const RATE_S: u64 = 60;
/// Fewer statements in that time say nothing about a share of errors.
const STATEMENTS_MIN: u64 = 100;
/// A proxy that fell silent is missed for so long after it was taken out of the cluster.
const MISSED_MS: u64 = 3_600_000;
/// A proxy that is stopped is silent for a moment, and is not missed.
const SILENT_LOOKS_MIN: u32 = 2;

/// Looks at the cluster, and remembers who fell silent: a proxy that died is soon not on the list any more.
#[derive(Default)]
pub(super) struct Look {
    /// By name: looks at which it was silent, and the last of them in milliseconds since 1970.
    silent: BTreeMap<String, (u32, u64)>,
    /// Incarnations that answered.
    pub(super) answering: Vec<u64>,
    inspections: Inspections,
}

impl Look {
    /// All troubles, with how long each may last before it is an alert.
    pub(super) async fn at(
        &mut self,
        cluster: &Arc<Cluster>,
        config: &AlertsConfig,
        now_ms: u64,
    ) -> Vec<Trouble> {
        let counters = cluster.proxies.counters().await;
        self.answering = counters.proxies.iter().map(|p| p.incarnation).collect();
        let mut out = Vec::new();
        shards(cluster, &mut out);
        load(cluster, config, &mut out).await;
        in_doubt(&counters, config, &mut out);
        pools(&counters, &mut out);
        jobs(cluster, config, &mut out).await;
        for t in &mut out {
            t.patience_ms += config.patience_s * 1_000;
        }
        tasks(&counters, &mut out);
        let found = self.inspections.critical(cluster, config, now_ms).await;
        out.extend(found.iter().map(|f| {
            let text = format!("{}; {}", f.text, f.advice);
            trouble("InspectionCritical", f.subject.clone(), true, text)
        }));
        // It was asked several times already, and leaves the list before long.
        out.extend(self.silent(&counters, now_ms));
        out
    }

    fn silent(&mut self, counters: &CounterList, now_ms: u64) -> Vec<Trouble> {
        for p in &counters.proxies {
            self.silent.remove(&p.proxy);
        }
        for s in &counters.silent {
            let (looks, at_ms) = self.silent.entry(s.proxy.clone()).or_default();
            (*looks, *at_ms) = (*looks + 1, now_ms);
        }
        self.silent
            .retain(|_, (_, at_ms)| now_ms.saturating_sub(*at_ms) < MISSED_MS);
        let missed = self.silent.iter();
        let missed = missed.filter(|(_, (looks, _))| *looks >= SILENT_LOOKS_MIN);
        let text = |name: &String| {
            let why = counters.silent.iter().find(|s| s.proxy == *name);
            match why {
                Some(s) => format!("it {}", s.why),
                None => "it did not answer, and was taken out of the cluster: start it again"
                    .to_string(),
            }
        };
        let missed = missed.map(|(name, _)| {
            let subject = format!("proxy {name}");
            trouble("ProxySilent", subject, true, text(name))
        });
        missed.collect()
    }
}

fn shards(cluster: &Cluster, out: &mut Vec<Trouble>) {
    for (name, handle) in cluster.shards.all().iter() {
        if handle.health.answers() != Answers::Yes {
            let why = handle.health.detail().error;
            let text = format!("it does not answer: {why}; statements that need it fail");
            out.push(trouble("ShardDown", format!("shard {name}"), true, text));
        }
    }
}

/// Statements wait for connections to a shard, look after look.
fn pools(counters: &CounterList, out: &mut Vec<Trouble>) {
    let mut waiting: BTreeMap<&str, u64> = BTreeMap::new();
    for (name, n) in counters.proxies.iter().flat_map(|p| &p.counts) {
        if let Some(shard) = name.strip_prefix(WAITING).filter(|_| *n > 0) {
            *waiting.entry(shard).or_default() += n;
        }
    }
    for (shard, n) in waiting {
        let text = format!(
            "{n} statements wait for a connection to it: long transactions hold the whole pool \
             (see SHOW PROXY SESSIONS), or the server's max_connections is too low"
        );
        out.push(trouble(
            "PoolExhausted",
            format!("shard {shard}"),
            false,
            text,
        ));
    }
}

/// Background tasks that have panicked recently, on any proxy.
fn tasks(counters: &CounterList, out: &mut Vec<Trouble>) {
    for proxy in &counters.proxies {
        for (name, restarts) in &proxy.counts {
            let Some(task) = name.strip_prefix(FAILING_TASK) else {
                continue;
            };
            let subject = format!("task {task} of proxy {}", proxy.proxy);
            let text = format!(
                "it panicked and was restarted (restarts: {restarts}); report the proxy's log as a bug"
            );
            out.push(trouble("BackgroundTaskFailing", subject, true, text));
        }
    }
}

fn in_doubt(counters: &CounterList, config: &AlertsConfig, out: &mut Vec<Trouble>) {
    let oldest = counters.proxies.iter().map(|p| p.prepared_oldest_ms).max();
    let oldest = oldest.unwrap_or_default();
    if config.in_doubt_ms > 0 && oldest > config.in_doubt_ms {
        let text = format!(
            "one has waited for its end for {} s: the shard that decides is away, and rows stay locked \
             until it is back",
            oldest / 1_000
        );
        out.push(trouble("TransactionsInDoubt", "transactions", false, text));
    }
    // Each proxy counts those of all shards.
    let blocked = counters.proxies.iter().map(|p| p.blocked).max();
    if let Some(blocked) = blocked.filter(|n| *n > 0) {
        let text = format!(
            "{blocked} of their branches cannot be undone, and stay partially committed: \
             `shardctl txn list` says what is in the way, `shardctl txn resolve` decides"
        );
        out.push(trouble("TransactionsBlocked", "transactions", true, text));
    }
}

async fn jobs(cluster: &Cluster, config: &AlertsConfig, out: &mut Vec<Trouble>) {
    if config.job_minutes == 0 {
        return;
    }
    let catalog = cluster.catalog();
    for id in catalog.jobs.keys() {
        let text =
            "it is not done: SHOW DDL JOBS has its progress, the same statement again resumes it";
        out.push(Trouble {
            patience_ms: config.job_minutes * 60_000,
            ..trouble("JobStuck", format!("job {}", id.0), false, text)
        });
    }
    if catalog.reshards.is_empty() {
        return;
    }
    let state = cluster.meta.state().await;
    for (id, progress) in state.into_iter().flat_map(|s| s.reshards) {
        if !progress.trouble.is_empty() {
            let subject = format!("redistribution {}", id.0);
            let text = format!("it does not get on: {}", progress.trouble);
            out.push(trouble("RedistributionStuck", subject, false, text));
        }
    }
}

/// What the last minute's statements say.
async fn load(cluster: &Cluster, config: &AlertsConfig, out: &mut Vec<Trouble>) {
    let since_s = (now_ms() / 1_000).saturating_sub(RATE_S + 1);
    let seconds = cluster.proxies.load(since_s).await.seconds;
    let mut sum = LoadSums::default();
    seconds.iter().for_each(|s| sum.merge(&s.load));
    let count = sum.latency.count();
    let failed = sum.errors * 100 / count.max(1);
    if config.error_percent > 0 && count >= STATEMENTS_MIN && failed >= config.error_percent {
        let text =
            format!("{failed} % of them fail; the dashboard (Slow SQL by errors) says which");
        out.push(trouble("ManyErrors", "statements", false, text));
    }
    if config.slow_per_minute > 0 && sum.slow >= config.slow_per_minute {
        let text = format!(
            "{} slow ones in a minute; the dashboard (Slow SQL) says which",
            sum.slow
        );
        out.push(trouble("ManySlowStatements", "statements", false, text));
    }
}

fn trouble(
    name: &'static str,
    subject: impl Into<String>,
    critical: bool,
    text: impl Into<String>,
) -> Trouble {
    Trouble {
        name,
        subject: subject.into(),
        critical,
        text: text.into(),
        patience_ms: 0,
    }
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
        let (mut counters, mut out) = (counters(0, 0), Vec::new());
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
    fn a_blocked_branch_and_an_absent_home_are_two_alerts() {
        let alerts = |prepared_oldest_ms, blocked| {
            let (counters, mut out) = (counters(prepared_oldest_ms, blocked), Vec::new());
            in_doubt(&counters, &AlertsConfig::default(), &mut out);
            out.iter().map(|t| (t.name, t.critical)).collect::<Vec<_>>()
        };
        assert_eq!(alerts(0, 0), []);
        assert_eq!(alerts(0, 1), [("TransactionsBlocked", true)]);
        assert_eq!(alerts(3_600_000, 0), [("TransactionsInDoubt", false)]);
    }
}
